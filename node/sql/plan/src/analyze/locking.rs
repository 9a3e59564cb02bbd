//! Analysis of locking clauses such as FOR UPDATE, which mark the scans that lock their rows.

use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::LockStrength;
use crdb_value::{Result, SqlError, SqlState};

use crate::physical::{LockWait, Plan, RowLock};

fn not_allowed_error(clause: &ast::Locking, what: &str) -> SqlError {
    let message = format!("{} is not allowed with {what}", clause.strength);
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_position(clause.pos.0)
}

/// The items of a FROM clause whose rows a locking clause locks.
#[derive(Clone, Default)]
pub(super) struct LockedItems {
    all: bool,
    names: Vec<String>,
}

impl LockedItems {
    /// Returns the items of `query`, given those that the query around it has left.
    pub(super) fn with_clauses_of(&self, query: &ast::Query) -> Self {
        let named = query.locking.iter().flat_map(|it| &it.of).map(|it| it.last().value.clone());
        Self {
            all: self.all || query.locking.iter().any(|it| it.of.is_empty()),
            names: self.names.iter().cloned().chain(named).collect(),
        }
    }

    /// Returns the items within the subquery or view of this name: all, or none.
    pub(super) fn within(&self, name: Option<&ast::Ident>) -> Self {
        let is_named = name.is_some_and(|it| self.names.contains(&it.value));
        Self { all: self.all || is_named, names: Vec::new() }
    }

    pub(super) fn is_all(&self) -> bool {
        self.all
    }
}

/// Applies a query's locking clauses to the scans of its FROM clause. Returns the tables of those
/// that were not analyzed as locked, such as those of a WITH query.
pub(super) fn lock_rows(query: &ast::Query, plan: &mut Plan) -> Result<Vec<Arc<TableDesc>>> {
    let mut tables = Vec::new();
    for clause in &query.locking {
        check(query, clause)?;
        let lock = RowLock {
            exclusive: clause.strength >= LockStrength::NoKeyUpdate,
            wait: match clause.wait {
                ast::LockWait::Block => LockWait::Block,
                ast::LockWait::NoWait => LockWait::Fail,
                ast::LockWait::SkipLocked => LockWait::Skip,
            },
        };
        if clause.of.is_empty() {
            if let Some(what) = mark(plan, None, lock, &mut tables).merged {
                return Err(not_allowed_error(clause, what));
            }
            continue;
        }
        for name in &clause.of {
            let found = mark(plan, Some(&name.last().value), lock, &mut tables);
            match found.merged {
                _ if found.scan => {}
                Some(what) => return Err(not_allowed_error(clause, what)),
                None => {
                    return Err(SqlError::new(
                        SqlState::UNDEFINED_TABLE,
                        format!(
                            "relation \"{}\" in {} clause not found in FROM clause",
                            name.last().value,
                            clause.strength
                        ),
                    )
                    .with_position(name.pos().0));
                }
            }
        }
    }
    Ok(tables)
}

/// Rejects locking in a query whose output rows do not correspond to table rows.
fn check(query: &ast::Query, clause: &ast::Locking) -> Result<()> {
    match &query.body {
        ast::QueryBody::Select(select) => {
            if !matches!(select.distinct, ast::Distinct::All) {
                return Err(not_allowed_error(clause, "DISTINCT clause"));
            }
            if !select.group_by.is_empty() {
                return Err(not_allowed_error(clause, "GROUP BY clause"));
            }
            if select.having.is_some() {
                return Err(not_allowed_error(clause, "HAVING clause"));
            }
            Ok(())
        }
        ast::QueryBody::SetOp { .. } => Err(not_allowed_error(clause, "UNION/INTERSECT/EXCEPT")),
        ast::QueryBody::Values(_) => Err(not_allowed_error(clause, "VALUES")),
        ast::QueryBody::Query(_) => Ok(()),
    }
}

/// The result of searching a plan for scans to lock.
#[derive(Clone, Copy, Default)]
struct LockTargets {
    /// Whether a scan was marked as locking.
    scan: bool,
    /// The name of an operation that prevents locking, such as DISTINCT, for the error message.
    merged: Option<&'static str>,
}

impl LockTargets {
    fn merged(what: &'static str) -> Self {
        Self { scan: false, merged: Some(what) }
    }

    fn and(self, other: Self) -> Self {
        Self { scan: self.scan || other.scan, merged: self.merged.or(other.merged) }
    }
}

fn mark(
    plan: &mut Plan,
    name: Option<&str>,
    lock: RowLock,
    tables: &mut Vec<Arc<TableDesc>>,
) -> LockTargets {
    match plan {
        Plan::Scan(scan) if name.is_none_or(|name| scan.alias == name) => {
            tables.extend((!scan.is_lockable).then(|| Arc::clone(&scan.table)));
            scan.lock = Some(lock.and(scan.lock));
            LockTargets { scan: true, merged: None }
        }
        Plan::Filter { input, .. }
        | Plan::Project { input, .. }
        | Plan::ProjectSet { input, .. }
        | Plan::Barrier(input)
        | Plan::Ordinality(input)
        | Plan::Sort { input, .. }
        | Plan::Limit { input, .. }
        | Plan::Apply { input, .. } => mark(input, name, lock, tables),
        Plan::Join(join) => {
            mark(&mut join.left, name, lock, tables).and(mark(&mut join.right, name, lock, tables))
        }
        Plan::LateralJoin(join) => {
            mark(&mut join.left, name, lock, tables).and(mark(&mut join.right, name, lock, tables))
        }
        Plan::Aggregate { .. } | Plan::Expand { .. } => LockTargets::merged("aggregate functions"),
        Plan::Window { .. } => LockTargets::merged("window functions"),
        Plan::Distinct { .. } => LockTargets::merged("DISTINCT clause"),
        Plan::SetOp { .. } => LockTargets::merged("UNION/INTERSECT/EXCEPT"),
        Plan::Scan(_)
        | Plan::Values(_)
        | Plan::Virtual(_)
        | Plan::Show(_)
        | Plan::Enclosing { .. }
        | Plan::Recursive(_)
        | Plan::WorkTable(_)
        | Plan::Shared { .. } => LockTargets::default(),
    }
}
