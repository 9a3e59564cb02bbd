//! An analyzed statement with the columns of its result.

use std::sync::Arc;

use crdb_sqlfront::Parsed;
use crdb_value::SqlType;
use parking_lot::Mutex;

use super::CachedPlan;

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Name.
    pub name: String,
    /// Type.
    pub ty: SqlType,
    /// Type modifier, -1 for none.
    pub typmod: i32,
    /// Object id of the table the column comes from, 0 for none.
    pub table_oid: u32,
    /// Number of the column in that table, 0 for none.
    pub attribute: i16,
}

impl Column {
    /// A column that comes from no table.
    pub fn new(name: impl Into<String>, ty: SqlType) -> Self {
        Self { name: name.into(), ty, typmod: -1, table_oid: 0, attribute: 0 }
    }
}

/// A statement that was analyzed: its parameters and columns are known.
#[derive(Debug)]
pub struct Prepared {
    /// The statement.
    pub parsed: Arc<Parsed>,
    /// Types of `$1`, `$2`, ...
    pub param_types: Vec<SqlType>,
    /// Columns of the result; none for a statement that returns no rows.
    pub columns: Option<Arc<[Column]>>,
    /// The newest plan; replaced when the catalog or the session's settings have changed.
    pub(crate) plan: Mutex<Arc<CachedPlan>>,
    /// What the client sent, if `parsed` is only its template.
    pub(crate) sent: Option<Arc<str>>,
}

impl Prepared {
    pub(crate) fn plan(&self) -> Arc<CachedPlan> {
        Arc::clone(&self.plan.lock())
    }

    pub(crate) fn replace_plan(&self, plan: Arc<CachedPlan>) {
        let old = std::mem::replace(&mut *self.plan.lock(), plan);
        drop(old);
    }
}
