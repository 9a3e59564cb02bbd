//! The statements about views and materialized views.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{DropBehavior, Ident, ObjectName, Query};

/// A statement about views.
#[derive(Clone, Debug)]
pub enum ViewStatement {
    /// CREATE VIEW.
    Create(CreateView),
    /// ALTER VIEW.
    Alter {
        /// The view.
        name: ObjectName,
        /// `IF EXISTS`.
        if_exists: bool,
        /// The change.
        action: ViewAction,
    },
    /// CREATE MATERIALIZED VIEW.
    CreateMaterialized {
        /// The definition, without `OR REPLACE` and options.
        create: CreateView,
        /// False for `WITH NO DATA`.
        with_data: bool,
    },
    /// REFRESH MATERIALIZED VIEW.
    Refresh(RefreshView),
    /// ALTER MATERIALIZED VIEW.
    AlterMaterialized {
        /// The materialized view.
        name: ObjectName,
        /// `IF EXISTS`.
        if_exists: bool,
        /// The change, which is a rename.
        action: ViewAction,
    },
    /// DROP VIEW or DROP MATERIALIZED VIEW.
    Drop {
        /// `MATERIALIZED`.
        is_materialized: bool,
        /// The views.
        names: Vec<ObjectName>,
        /// `IF EXISTS`.
        if_exists: bool,
        /// `CASCADE` or `RESTRICT`.
        behavior: DropBehavior,
    },
}

/// CREATE VIEW. A recursive view has become a query with WITH RECURSIVE.
#[derive(Clone, Debug)]
pub struct CreateView {
    /// The name.
    pub name: ObjectName,
    /// `OR REPLACE`.
    pub or_replace: bool,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// The names of the first columns.
    pub columns: Vec<Ident>,
    /// The options after `WITH`.
    pub options: ViewOptions,
    /// The query.
    pub query: Box<Query>,
}

/// REFRESH MATERIALIZED VIEW.
#[derive(Clone, Debug)]
pub struct RefreshView {
    /// The materialized view.
    pub name: ObjectName,
    /// `CONCURRENTLY`.
    pub concurrently: bool,
    /// False for `WITH NO DATA`.
    pub with_data: bool,
}

/// The change that an ALTER VIEW makes.
#[derive(Clone, Debug)]
pub enum ViewAction {
    /// `RENAME TO name`.
    Rename(Ident),
    /// `RENAME COLUMN old TO new`.
    RenameColumn(Ident, Ident),
    /// `SET (options)`, and `RESET`, which sets them to false.
    SetOptions(ViewOptions),
}

/// The options of a view. Those that were not written are `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ViewOptions {
    /// Whether the reader's conditions are kept away from the rows that the view hides.
    pub security_barrier: Option<bool>,
    /// Whether the view's query runs with the rights of its reader.
    pub security_invoker: Option<bool>,
}

impl Display for ViewOptions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let all = [("barrier", self.security_barrier), ("invoker", self.security_invoker)];
        let all = all.into_iter().filter_map(|(name, it)| Some(format!("security_{name}={}", it?)));
        write!(f, "({})", Vec::from_iter(all).join(", "))
    }
}

impl ViewStatement {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create(_) => "CREATE VIEW",
            Self::Alter { .. } => "ALTER VIEW",
            Self::CreateMaterialized { .. } => "CREATE MATERIALIZED VIEW",
            Self::Refresh(_) => "REFRESH MATERIALIZED VIEW",
            Self::AlterMaterialized { .. } => "ALTER MATERIALIZED VIEW",
            Self::Drop { is_materialized: true, .. } => "DROP MATERIALIZED VIEW",
            Self::Drop { .. } => "DROP VIEW",
        }
    }
}

impl CreateView {
    /// Writes the part of the statement after `VIEW`.
    fn write_definition(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if self.if_not_exists { "IF NOT EXISTS " } else { "" };
        write!(f, "{exists}{}", self.name)?;
        if !self.columns.is_empty() {
            f.write_str(" (")?;
            list(f, &self.columns)?;
            f.write_str(")")?;
        }
        if self.options != ViewOptions::default() {
            write!(f, " WITH {}", self.options)?;
        }
        write!(f, " AS {}", self.query)
    }
}

impl Display for ViewStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = |written: &bool| if *written { "IF EXISTS " } else { "" };
        let data = |with_data: &bool| if *with_data { "" } else { " WITH NO DATA" };
        let tag = self.tag();
        match self {
            Self::Create(create) => {
                write!(f, "CREATE {}VIEW ", if create.or_replace { "OR REPLACE " } else { "" })?;
                create.write_definition(f)
            }
            Self::CreateMaterialized { create, with_data } => {
                write!(f, "{tag} ")?;
                create.write_definition(f)?;
                f.write_str(data(with_data))
            }
            Self::Refresh(RefreshView { name, concurrently, with_data }) => {
                let mode = if *concurrently { "CONCURRENTLY " } else { "" };
                write!(f, "{tag} {mode}{name}{}", data(with_data))
            }
            Self::Alter { name, if_exists, action }
            | Self::AlterMaterialized { name, if_exists, action } => {
                write!(f, "{tag} {}{name} ", exists(if_exists))?;
                match action {
                    ViewAction::Rename(new) => write!(f, "RENAME TO {new}"),
                    ViewAction::RenameColumn(old, new) => write!(f, "RENAME COLUMN {old} TO {new}"),
                    ViewAction::SetOptions(options) => write!(f, "SET {options}"),
                }
            }
            Self::Drop { names, if_exists, behavior, .. } => {
                write!(f, "{tag} {}", exists(if_exists))?;
                list(f, names)?;
                behavior.fmt(f)
            }
        }
    }
}
