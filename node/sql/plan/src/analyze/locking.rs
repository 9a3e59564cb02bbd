//! Analysis of locking clauses such as FOR UPDATE, which mark the scans that lock their rows.

use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::Analyzer;
use crate::logical::{ColumnSet, Locking, Node, Op, Source};
use crate::physical::{LockWait, RowLock};

fn not_allowed_error(clause: &ast::Locking, what: &str) -> SqlError {
    let message = format!("{} is not allowed with {what}", clause.strength);
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_position(clause.pos.0)
}

impl Analyzer<'_> {
    /// Applies a query's locking clauses to the scans of its FROM clause. Returns the tables of
    /// those that were not analyzed as locked, such as those of a WITH query.
    pub(super) fn lock_rows(
        &mut self,
        query: &ast::Query,
        plan: &mut Node,
    ) -> Result<Vec<Arc<TableDesc>>> {
        let mut marked = Marked::default();
        for clause in &query.locking {
            check(query, clause)?;
            let lock = RowLock {
                strength: clause.strength,
                wait: match clause.wait {
                    ast::LockWait::Block => LockWait::Block,
                    ast::LockWait::NoWait => LockWait::Fail,
                    ast::LockWait::SkipLocked => LockWait::Skip,
                },
            };
            self.has_lock_policy |= lock.wait != LockWait::Block;
            if clause.of.is_empty()
                && let Some(what) = self.mark(plan, Target::All, lock, &mut marked).merged
            {
                return Err(not_allowed_error(clause, what));
            }
            for name in &clause.of {
                let columns = self.locked.columns_of(&name.last().value);
                let mut found = self.mark(plan, Target::Item(&columns), lock, &mut marked);
                if let Some(what) = found.merged {
                    return Err(not_allowed_error(clause, what));
                }
                // Unlike PostgreSQL, releases also take the name of a table within an item.
                if !found.scan {
                    found = self.mark(plan, Target::Alias(&name.last().value), lock, &mut marked);
                }
                match found.merged {
                    _ if found.scan => {}
                    Some(what) => return Err(not_allowed_error(clause, what)),
                    None => {
                        let (table, strength) = (&name.last().value, clause.strength);
                        let message = format!(
                            "relation \"{table}\" in {strength} clause not found in FROM clause"
                        );
                        return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message)
                            .with_position(name.pos().0));
                    }
                }
            }
        }
        marked.error.map_or(Ok(()), Err)?;
        let locking =
            Locking { scans: marked.scans, has_limit: query.limit.is_some(), must_spill: false };
        plan.update(|plan| plan.then(Op::Lock(locking)));
        Ok(marked.unchecked)
    }

    fn mark(
        &mut self,
        node: &mut Node,
        target: Target<'_>,
        lock: RowLock,
        marked: &mut Marked,
    ) -> LockTargets {
        let target = match (target, &*node) {
            (Target::Item(_), Node::Join(_) | Node::Unary(Op::Filter(_) | Op::Compute(_), _)) => {
                target
            }
            (Target::Item(columns), node) if node.defined().is_disjoint(columns) => {
                return LockTargets::default();
            }
            // The copy of a WITH query has columns of its own.
            (Target::Item(_), Node::Source { .. }) => Target::All,
            _ => target,
        };
        crdb_value::stack::maybe_grow(|| match node {
            Node::Scan(scan) if !matches!(target, Target::Alias(name) if scan.alias != name) => {
                let unchecked = (!scan.is_lockable).then(|| Arc::clone(&scan.source.table));
                marked.unchecked.extend(unchecked);
                marked.scans.extend(scan.source.lock.is_none().then_some(Expr::Column(scan.first)));
                scan.source.lock = Some(lock.and(scan.source.lock));
                LockTargets { scan: true, merged: None }
            }
            Node::Unary(Op::Aggregate(_) | Op::Expand(_), _) => {
                LockTargets::merged("aggregate functions")
            }
            Node::Unary(Op::Window(..), _) => LockTargets::merged("window functions"),
            Node::Unary(Op::Distinct(_), _) => LockTargets::merged("DISTINCT clause"),
            // The rows that a subquery's LIMIT counts are the locked ones.
            Node::Unary(Op::Limit { limit, .. }, input) => {
                let outer = marked.scans.len();
                let found = self.mark(input, target, lock, marked);
                let (scans, has_limit) = (marked.scans.split_off(outer), limit.is_some());
                input.update(|input| {
                    input.then(Op::Lock(Locking { scans, has_limit, must_spill: false }))
                });
                found
            }
            Node::Unary(_, input) => self.mark(input, target, lock, marked),
            Node::Join(join) => self.mark(&mut join.left, target, lock, marked).and(self.mark(
                &mut join.right,
                target,
                lock,
                marked,
            )),
            Node::SetOp(_) => LockTargets::merged("UNION/INTERSECT/EXCEPT"),
            // This reference gets its own copy of the WITH query, which locks.
            Node::Source {
                source: Source::Shared { number, arguments, is_volatile: false },
                columns,
            } => {
                let Some(shared) = self.shared_queries.get(number) else {
                    return LockTargets::default();
                };
                let mut copy = shared.inlined(arguments, columns, &mut self.ids);
                if let Err(error) = self.count_copy(&copy) {
                    marked.error = Some(error);
                    return LockTargets::default();
                }
                let found = self.mark(&mut copy, target, lock, marked);
                if found.scan {
                    *node = copy;
                }
                found
            }
            Node::Scan(_) | Node::Values { .. } | Node::Source { .. } | Node::Recursive(_) => {
                LockTargets::default()
            }
        })
    }
}

/// The scans that a locking clause asks for.
#[derive(Clone, Copy)]
enum Target<'a> {
    All,
    /// Those within an item of FROM, which defines these columns.
    Item(&'a ColumnSet),
    /// Those with this alias, at any depth.
    Alias(&'a str),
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

/// The scans that the locking clauses of a query have marked.
#[derive(Default)]
struct Marked {
    /// See [`Locking::scans`].
    scans: Vec<Expr>,
    /// The tables of those that were not analyzed as locked.
    unchecked: Vec<Arc<TableDesc>>,
    /// The error that has kept a WITH query from being copied.
    error: Option<SqlError>,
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
