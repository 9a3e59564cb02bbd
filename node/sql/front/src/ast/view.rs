//! CREATE, ALTER and DROP VIEW.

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
    /// DROP VIEW.
    Drop {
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
            Self::Drop { .. } => "DROP VIEW",
        }
    }
}

impl Display for ViewStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = |written: &bool| if *written { "IF EXISTS " } else { "" };
        match self {
            Self::Create(CreateView {
                name,
                or_replace,
                if_not_exists,
                columns,
                options,
                query,
            }) => {
                let replace = if *or_replace { "OR REPLACE " } else { "" };
                let exists = if *if_not_exists { "IF NOT EXISTS " } else { "" };
                write!(f, "CREATE {replace}VIEW {exists}{name}")?;
                if !columns.is_empty() {
                    f.write_str(" (")?;
                    list(f, columns)?;
                    f.write_str(")")?;
                }
                if *options != ViewOptions::default() {
                    write!(f, " WITH {options}")?;
                }
                write!(f, " AS {query}")
            }
            Self::Alter { name, if_exists, action } => {
                write!(f, "ALTER VIEW {}{name} ", exists(if_exists))?;
                match action {
                    ViewAction::Rename(new) => write!(f, "RENAME TO {new}"),
                    ViewAction::RenameColumn(old, new) => write!(f, "RENAME COLUMN {old} TO {new}"),
                    ViewAction::SetOptions(options) => write!(f, "SET {options}"),
                }
            }
            Self::Drop { names, if_exists, behavior } => {
                write!(f, "DROP VIEW {}", exists(if_exists))?;
                list(f, names)?;
                behavior.fmt(f)
            }
        }
    }
}
