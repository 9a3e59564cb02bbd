//! The plan of MERGE.

use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_expr::Expr;

use super::query::{ApplyItem, QueryPlan};
use super::write::{ColumnDefault, PolicyCheck, WriteRules};

/// The plan of a MERGE.
#[derive(Clone, Debug)]
pub struct MergePlan {
    pub table: Arc<TableDesc>,
    pub rules: WriteRules,
    /// Returns the joined rows: the locked target row if an action updates or deletes, the number
    /// of the row's action, and the source columns that the actions read.
    pub query: QueryPlan,
    /// The position of the action's number in the query's row. It is NULL for no action.
    pub action_column: usize,
    pub actions: Vec<MergeAction>,
    pub checks: MergeChecks,
}

/// The action of a WHEN clause other than DO NOTHING.
#[derive(Clone, Debug)]
pub enum MergeAction {
    /// An insert, with the default of each column that it gives no value.
    Insert(MergeValues, Vec<Option<ColumnDefault>>),
    Update(MergeValues),
    Delete,
}

impl MergeAction {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Insert(..) => "insert",
            Self::Update(_) => "update",
            Self::Delete => "delete",
        }
    }
}

/// The values that an action gives to columns.
#[derive(Clone, Debug)]
pub struct MergeValues {
    pub subqueries: Vec<ApplyItem>,
    /// Each column with its value, over the query's row and the results of `subqueries`.
    pub sets: Vec<(usize, Expr)>,
}

impl MergeValues {
    /// Whether the column at this position gets a value.
    pub fn has_column(&self, column: usize) -> bool {
        self.sets.iter().any(|(at, _)| *at == column)
    }
}

/// The row-level security checks of a MERGE.
#[derive(Clone, Debug)]
pub struct MergeChecks {
    pub inserted: Vec<PolicyCheck>,
    pub before_update: Vec<PolicyCheck>,
    pub after_update: Vec<PolicyCheck>,
    pub deleted: Vec<PolicyCheck>,
}
