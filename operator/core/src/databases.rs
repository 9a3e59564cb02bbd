//! Plans and reports the databases of `spec.databases` that the operator creates.
//!
//! Invariants:
//! 1. Nothing is ever dropped, and an entry without `create` causes no call.
//! 2. A database is created even if its owner is missing, because the owner's grants may name it.

use crdb_api::conditions::{self, State};
use crdb_api::v1alpha1::{
    CrdbClusterSpec, CrdbClusterStatus, Database, DatabaseState, DatabaseStatus,
};

use crate::reason::Reason;

fn created(spec: &CrdbClusterSpec) -> impl Iterator<Item = &Database> {
    spec.databases.iter().filter(|database| database.create)
}

/// Returns the status row of `database` in the given state.
pub fn row(database: &Database, state: DatabaseState, message: String) -> DatabaseStatus {
    let Database { name, owner, dialect, sql_dialect, multi_region, .. } = database.clone();
    let survival_problems = Vec::new();
    DatabaseStatus {
        name,
        state,
        message,
        owner,
        dialect,
        sql_dialect,
        multi_region,
        survival_problems,
    }
}

/// Returns the row that describes this very declaration, and not an earlier one of its name.
fn find<'a>(rows: &'a [DatabaseStatus], database: &Database) -> Option<&'a DatabaseStatus> {
    rows.iter().find(|row| {
        (&row.name, &row.owner, row.dialect) == (&database.name, &database.owner, database.dialect)
            && row.sql_dialect == database.sql_dialect
            && row.multi_region == database.multi_region
    })
}

/// Returns the databases to apply: those that are not applied yet, or all if it is time to undo
/// changes made by SQL.
pub(crate) fn due(
    spec: &CrdbClusterSpec,
    status: &CrdbClusterStatus,
    applied_recently: bool,
) -> Vec<Database> {
    let is_applied = |database: &Database| {
        let row = find(&status.databases, database);
        row.is_some_and(|it| it.state == DatabaseState::Applied && it.survival_problems.is_empty())
    };
    created(spec).filter(|it| !applied_recently || !is_applied(it)).cloned().collect()
}

/// Returns the status rows. A call that failed for a passing reason says nothing about a database
/// that was applied before.
pub(crate) fn rows(
    spec: &CrdbClusterSpec,
    before: &[DatabaseStatus],
    results: &[DatabaseStatus],
) -> Vec<DatabaseStatus> {
    let rows = created(spec).map(|database| {
        let known = find(before, database);
        let was_applied = known.is_some_and(|row| row.state == DatabaseState::Applied);
        let result = find(results, database);
        let result = result.filter(|row| row.state != DatabaseState::Pending || !was_applied);
        let pending = || row(database, DatabaseState::Pending, "not applied yet".to_owned());
        result.or(known).cloned().unwrap_or_else(pending)
    });
    rows.collect()
}

/// Returns the condition DatabasesReady, or `None` if the operator creates no database.
pub(crate) fn condition(rows: &[DatabaseStatus]) -> Option<(&'static str, State, Reason, String)> {
    let (state, reason) = match rows.iter().map(|row| row.state).min()? {
        DatabaseState::Rejected => (State::False, Reason::DatabaseRejected),
        DatabaseState::OwnerMissing => (State::False, Reason::OwnerMissing),
        DatabaseState::Pending => (State::False, Reason::Pending),
        DatabaseState::Applied if rows.iter().any(|it| !it.survival_problems.is_empty()) => {
            (State::False, Reason::SurvivalGoalNotMet)
        }
        DatabaseState::Applied => (State::True, Reason::AsExpected),
    };
    let open = rows.iter().filter(|row| row.state != DatabaseState::Applied);
    let mut messages = Vec::from_iter(open.map(|it| format!("{:?}: {}", it.name, it.message)));
    let at_risk = rows.iter().filter(|it| !it.survival_problems.is_empty());
    messages
        .extend(at_risk.map(|it| format!("{:?}: {}", it.name, it.survival_problems.join(", "))));
    Some((conditions::DATABASES_READY, state, reason, messages.join("; ")))
}
