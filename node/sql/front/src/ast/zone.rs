//! Statements on zone configurations.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Expr, Pos, ZoneTarget};

/// `ALTER ... CONFIGURE ZONE`.
#[derive(Clone, Debug)]
pub struct ConfigureZone {
    /// The object to configure.
    pub target: ZoneTarget,
    /// The change to its configuration.
    pub action: ZoneAction,
    /// The position of the statement.
    pub pos: Pos,
}

/// A change to a zone configuration.
#[derive(Clone, Debug)]
pub enum ZoneAction {
    /// `USING f = v, ...`.
    Set(Vec<ZoneField>),
    /// `USING DEFAULT`.
    Default,
    /// `DISCARD`, also `= NULL`.
    Discard,
    /// `= '<yaml>'`.
    Yaml(Expr),
}

/// A field of a zone configuration and its new value.
#[derive(Clone, Debug)]
pub struct ZoneField {
    /// The field, lower case, dots kept.
    pub name: String,
    /// The position of the name.
    pub pos: Pos,
    /// The value; `None` for `COPY FROM PARENT`.
    pub value: Option<Expr>,
}

impl Display for ConfigureZone {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER {} CONFIGURE ZONE ", self.target)?;
        match &self.action {
            ZoneAction::Set(fields) => {
                f.write_str("USING ")?;
                list(f, fields)
            }
            ZoneAction::Default => f.write_str("USING DEFAULT"),
            ZoneAction::Discard => f.write_str("DISCARD"),
            ZoneAction::Yaml(text) => write!(f, "= {text}"),
        }
    }
}

impl Display for ZoneField {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "{} = {value}", self.name),
            None => write!(f, "{} = COPY FROM PARENT", self.name),
        }
    }
}
