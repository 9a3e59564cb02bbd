//! The choice between locking rows in their scan, and after the joins and the sort.
//!
//! A scan that locks saves a round trip, and waits for a contended row before it has read it, so
//! the transaction need not be retried. But it also locks the rows that are dropped further up.

use std::collections::BTreeSet;

use crdb_sql_expr::Expr;
use crdb_value::stack::maybe_grow;
use crdb_value::{Result, SqlError};

use super::cost::{Cost, LOCAL_ROUND_TRIP, SEEK};
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Goal, Planned, position};
use crate::logical::scalar::add_columns;
use crate::logical::{ColumnId, ColumnSet, Locking, Node, Op, TableScan};
use crate::physical::{Join, JoinKind, JoinStrategy, KeyLookup, LockTarget, LockWait, Plan, Scan};
use crate::rewrite::Pushdown;

/// The rows of an operator that do not reach the result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Dropped {
    None,
    /// Those that fail a condition, or that were read ahead of a LIMIT.
    Some,
    /// All but the first few of a sort.
    Most,
}

/// The search for the scans that would lock rows outside the result.
struct ExcessLocks {
    has_limit: bool,
    /// See [`Locking::must_spill`].
    must_spill: bool,
    /// The ids of their tables.
    tables: BTreeSet<u64>,
}

impl ExcessLocks {
    /// `is_keyed` tells whether the plan reads only rows that its join returns.
    fn visit(&mut self, plan: &Plan, dropped: Dropped, is_keyed: bool) {
        let read_ahead = dropped.max(if self.has_limit { Dropped::Some } else { Dropped::None });
        let (input, dropped) = match plan {
            Plan::Scan(_) | Plan::ScanChoice(_) => {
                let excess = plan.scans().iter().filter(|it| is_excess(it, dropped, is_keyed));
                return self.tables.extend(excess.map(|it| it.table.id));
            }
            Plan::Join(join) => return maybe_grow(|| self.visit_join(join, read_ahead)),
            // Only the partitions of a table can lock within a union.
            Plan::SetOp { left, right, .. } => {
                return [left, right].iter().for_each(|it| self.visit_branch(it, read_ahead));
            }
            Plan::Merge { inputs, .. } => {
                return inputs.iter().for_each(|it| self.visit_branch(it, read_ahead));
            }
            Plan::Project { input, .. } | Plan::Lock { input, .. } => (input, dropped),
            Plan::Sort { input, .. } if self.has_limit => (input, Dropped::Most),
            Plan::Sort { input, .. }
            | Plan::Apply { input, .. }
            | Plan::Ordinality(input)
            | Plan::Scope { input, .. } => (input, read_ahead),
            Plan::Filter { input, .. } | Plan::ProjectSet { input, .. } => {
                (input, dropped.max(Dropped::Some))
            }
            _ => return,
        };
        maybe_grow(|| self.visit(input, dropped, is_keyed));
    }

    fn visit_branch(&mut self, plan: &Plan, dropped: Dropped) {
        maybe_grow(|| self.visit(plan, dropped, false));
    }

    fn visit_join(&mut self, join: &Join, dropped: Dropped) {
        // A hash join narrows a full scan that locks to the keys of its other side.
        let is_narrowed = |plan: &Plan, side: fn(&(Expr, Expr)) -> &Expr| {
            matches!(plan, Plan::Scan(scan)
                if scan.is_full() && KeyLookup::new(scan, join.keys.iter().map(side)).is_some())
        };
        let has_only_keys = join.condition.is_none() && join.subquery_filter.is_none();
        let is_exact = dropped == Dropped::None && has_only_keys;
        let keeps_left = join.kind.keeps_left() && join.kind != JoinKind::Anti;
        let of_left = if keeps_left { dropped } else { dropped.max(Dropped::Some) };
        // To narrow its left side, it keeps the whole right side in memory.
        let is_keyed = !self.must_spill
            && !join.kind.keeps_left()
            && is_narrowed(&join.left, |(left, _)| left);
        self.visit(&join.left, of_left, is_exact && is_keyed);
        let is_keyed = match &join.strategy {
            JoinStrategy::Lookup { keys, .. } => keys.len() == join.keys.len(),
            JoinStrategy::Apply(_) => true,
            _ => !join.kind.keeps_right() && is_narrowed(&join.right, |(_, right)| right),
        };
        self.visit(&join.right, dropped.max(Dropped::Some), is_exact && is_keyed);
    }
}

/// Whether a scan must leave its lock to a later operator.
fn is_excess(scan: &Scan, dropped: Dropped, is_keyed: bool) -> bool {
    let (Some(lock), space) = (scan.lock, scan.key_space()) else { return false };
    match dropped {
        Dropped::None => false,
        // With NOWAIT and SKIP LOCKED, a needless lock changes the results of others.
        _ if lock.wait != LockWait::Block => true,
        Dropped::Some => !is_keyed && !scan.constraint.is_point_lookup(space),
        Dropped::Most => !scan.constraint.is_single_key(space),
    }
}

impl Optimizer<'_> {
    /// Plans a query with a locking clause. Its own ORDER BY is in `input`. The order of an outer
    /// query is neither pursued nor provided, or a LIMIT there would leave rows unlocked.
    pub(super) fn lock(
        &mut self,
        locking: &Locking,
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Planned> {
        let planned = self.place_locks(locking, input, goal.with_keys(|_| false))?;
        Ok(Planned { order: RowOrder::default(), ..planned })
    }

    /// Plans an input of a join. A join narrows a bare scan to its keys, but a subquery with a
    /// locking clause must also lock its rows that have no match.
    pub(super) fn join_input(&mut self, node: &Node, goal: Goal<'_>) -> Result<Planned> {
        let planned = self.plan(node, goal)?;
        if !matches!(planned.plan, Plan::Scan(_)) || !node.has_locking_clause() {
            return Ok(planned);
        }
        let exprs = (0..planned.layout.len()).map(Expr::Column).collect();
        Ok(planned.then(0.0, |input| Plan::Project { input, exprs }))
    }

    fn place_locks(&mut self, locking: &Locking, input: &Node, goal: Goal<'_>) -> Result<Planned> {
        if input.is_filtered_scan() && self.settings.is_enabled {
            return self.plan(input, goal);
        }
        // Even without rewrites, the conditions must reach the scan, or it would lock all rows.
        if input.is_filtered_scan() {
            let mut input = input.clone();
            input.rewrite_up(&mut |node| {
                if let Node::Unary(Op::Filter(conditions), below) = node {
                    let pushdown = Pushdown::new(self.estimator.first_key_slot);
                    pushdown.push(below, std::mem::take(conditions));
                    *node = std::mem::take(&mut **below);
                }
            });
            return self.plan(&input, goal);
        }
        // Without the effort for two plans, all locks are deferred.
        let mut excess = None;
        if self.may_explore() {
            let planned = self.plan(input, goal)?;
            let Locking { has_limit, must_spill, .. } = *locking;
            let mut found = ExcessLocks { has_limit, must_spill, tables: BTreeSet::new() };
            found.visit(&planned.plan, Dropped::None, false);
            if found.tables.is_empty() {
                return Ok(planned);
            }
            excess = Some(found.tables);
        }
        let (mut input, mut scans, mut partitions) = (input.clone(), Vec::new(), Vec::new());
        let is_locked = |first: &ColumnId| locking.scans.contains(&Expr::Column(*first));
        let defer = |node: &mut Node| match node {
            Node::Scan(scan)
                if excess.as_ref().is_none_or(|it| it.contains(&scan.source.table.id)) =>
            {
                let locking = TableScan::clone(scan);
                scan.source.deferred_lock = scan.source.lock.take();
                Some(locking)
            }
            _ => None,
        };
        input.rewrite_up(&mut |node| match node {
            Node::Scan(scan) if is_locked(&scan.first) => scans.extend(defer(node)),
            Node::SetOp(union) if union.columns.first().is_some_and(is_locked) => {
                let columns = union.columns.clone();
                node.rewrite_up(&mut |it| {
                    partitions.extend(defer(it).map(|it| (it.source, columns.clone())));
                });
            }
            _ => {}
        });
        self.lock_late((&scans, &partitions), &input, goal)
    }

    /// Plans `input`, whose `scans` and `partitions` do not lock, and an operator on top that does.
    /// Each partition comes with the columns of its union.
    fn lock_late(
        &mut self,
        (scans, partitions): (&[TableScan], &[(Scan, Vec<ColumnId>)]),
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Planned> {
        // The operator compares every column that the query has used with the locked row.
        let mut used = ColumnSet::new();
        input.each_node(&mut |node| node.each_expr(&mut |e| add_columns(e, &mut used)));
        let mut needed = goal.needed.clone();
        for scan in scans {
            let is_key = |id: usize| scan.source.table.is_key_column(id - scan.first);
            needed.extend(scan.columns().filter(|id| used.contains(id) || is_key(*id)));
        }
        needed.extend(partitions.iter().flat_map(|(_, columns)| columns));
        let mut planned = self.plan(input, Goal { needed: &needed, ..goal })?;
        let target = |logical: &TableScan| {
            let place = |id| position(&planned.layout, id).filter(|_| needed.contains(&id));
            let positions: Vec<Option<usize>> = logical.columns().map(place).collect();
            let needed = positions.iter().map(Option::is_some).collect();
            LockTarget {
                scan: Scan { needed, ..logical.source.clone() },
                positions,
                tableoid: None,
            }
        };
        let mut targets: Vec<LockTarget> = scans.iter().map(target).collect();
        for (scan, ids) in partitions {
            let place = |at: &usize| position(&planned.layout, *ids.get(*at)?);
            let columns = scan.partition_columns.as_deref();
            let (columns, tableoid) = (columns.zip(columns.and_then(|it| place(&it.tableoid))))
                .ok_or_else(|| SqlError::internal("a locked partition is not in its rows"))?;
            targets.push(LockTarget {
                scan: Scan { needed: vec![true; columns.positions.len()], ..scan.clone() },
                positions: columns.positions.iter().map(place).collect(),
                tableoid: Some(tableoid),
            });
        }
        if targets.is_empty() {
            return Ok(planned);
        }
        planned.cost += Cost { work: 0.0, latency: LOCAL_ROUND_TRIP };
        Ok(planned.then(SEEK, |input| Plan::Lock { input, targets }))
    }
}
