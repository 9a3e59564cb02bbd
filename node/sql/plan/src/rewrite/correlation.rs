//! The separation of a correlated subquery into an uncorrelated one and the conditions of a join.

use crdb_sql_expr::Expr;
use crdb_sql_expr::func::agg::AggKind;
use crdb_value::Datum;
use crdb_value::stack::maybe_grow;

use crate::logical::scalar::{equality, may_fail, reads};
use crate::logical::{Aggregate, ColumnIds, ColumnSet, Definition, Node, Op};
use crate::physical::JoinKind;

/// An uncorrelated subquery, and the conditions that join it with the outer rows.
pub(super) struct Decorrelated {
    pub(super) node: Node,
    pub(super) conditions: Vec<Expr>,
}

/// The state of one separation.
pub(super) struct Decorrelator<'a> {
    /// The columns of the outer rows.
    outer: ColumnSet,
    ids: &'a mut ColumnIds,
}

/// Whether a subquery can run for all outer rows together.
pub(super) fn is_joinable(node: &Node) -> bool {
    !node.is_volatile() && !node.has_locks() && !node.has_virtual_table()
}

/// Whether a subquery can be evaluated for rows that no outer row asks for.
pub(crate) fn cannot_fail(node: &Node) -> bool {
    !node.any(&mut |node| {
        let mut fails =
            !node.items().is_empty() || matches!(node, Node::Unary(Op::ProjectSet(_), _));
        node.each_expr(&mut |e| fails = fails || may_fail(e));
        fails
    })
}

impl<'a> Decorrelator<'a> {
    pub(super) fn new(outer: &Node, ids: &'a mut ColumnIds) -> Self {
        Self { outer: outer.defined(), ids }
    }

    pub(super) fn reads_outer(&self, e: &Expr) -> bool {
        reads(e, |id| self.outer.contains(&id))
    }

    pub(super) fn separate(&mut self, node: &Node) -> Option<Decorrelated> {
        let (mut node, mut conditions) = (node.clone(), Vec::new());
        self.pull_up(&mut node, &mut conditions)?;
        Some(Decorrelated { node, conditions })
    }

    /// Separates an aggregation without GROUP BY, which gets a group for each outer row that has
    /// matches. Also returns the definitions that restore its columns after a left join.
    pub(super) fn separate_aggregate(
        &mut self,
        node: &Node,
    ) -> Option<(Decorrelated, Vec<Definition>)> {
        let Node::Unary(op @ Op::Aggregate(aggregate), input) = node else { return None };
        if !aggregate.groups.is_empty() || self.is_correlated(op) || !cannot_fail(node) {
            return None;
        }
        let Decorrelated { node: input, mut conditions } = self.separate(input)?;
        let mut aggregate = aggregate.clone();
        self.group_by(&mut aggregate, &input, &mut conditions)?;
        let has_other_default = |kind: AggKind| {
            !kind.is_null_without_rows() && !matches!(kind, AggKind::Count | AggKind::CountRows)
        };
        if aggregate.groups.is_empty()
            || reads_index_ends(&aggregate, &input)
            || aggregate.aggs.iter().any(|(_, it)| has_other_default(it.kind))
        {
            return None;
        }
        let mut counts = Vec::new();
        for (id, agg) in &mut aggregate.aggs {
            if matches!(agg.kind, AggKind::Count | AggKind::CountRows) {
                let (outside, inside) = (*id, self.ids.add());
                *id = inside;
                counts.push((
                    outside,
                    Expr::Coalesce(vec![Expr::Column(inside), Expr::Const(Datum::Int(0))]),
                ));
            }
        }
        Some((Decorrelated { node: input.then(Op::Aggregate(aggregate)), conditions }, counts))
    }

    fn is_correlated(&self, op: &Op) -> bool {
        let mut found = false;
        op.each_expr(&mut |e| found = found || self.reads_outer(e));
        found
    }

    /// Moves the conditions that read the outer rows to `pulled`. Fails if anything else does.
    fn pull_up(&mut self, node: &mut Node, pulled: &mut Vec<Expr>) -> Option<()> {
        if !node.reads_any(&self.outer) {
            return Some(());
        }
        if node.subplans().iter().any(|it| it.node.reads_any(&self.outer)) {
            return None;
        }
        let below = pulled.len();
        maybe_grow(|| match node {
            Node::Unary(Op::Filter(conditions), input) => {
                self.pull_up(input, pulled)?;
                self.take_correlated(conditions, pulled, below);
                Some(())
            }
            Node::Unary(op, _) if self.is_correlated(op) => None,
            // It would also be computed for the rows that the pulled conditions reject.
            Node::Unary(Op::Compute(columns), _) if columns.iter().any(|(_, e)| may_fail(e)) => {
                None
            }
            Node::Unary(Op::Compute(_) | Op::Apply(_), input) => self.pull_up(input, pulled),
            Node::Unary(Op::Aggregate(aggregate), input) if !aggregate.groups.is_empty() => {
                let mut own = Vec::new();
                self.pull_up(input, &mut own)?;
                self.group_by(aggregate, input, &mut own)?;
                pulled.append(&mut own);
                cannot_fail(node).then_some(())
            }
            Node::Join(join) if join.subquery_filter.is_none() && !join.kind.keeps_right() => {
                self.pull_up(&mut join.left, pulled)?;
                if join.kind == JoinKind::Inner {
                    self.pull_up(&mut join.right, pulled)?;
                    self.take_correlated(&mut join.conditions, pulled, below);
                    return Some(());
                }
                let stays = join.right.reads_any(&self.outer)
                    || join.conditions.iter().any(|it| self.reads_outer(it));
                (!stays).then_some(())
            }
            _ => None,
        })
    }

    /// The `pulled` conditions from the index `below` on come from the input, and guard these.
    fn take_correlated(&self, conditions: &mut Vec<Expr>, pulled: &mut Vec<Expr>, below: usize) {
        let mut guard = Expr::all_of(pulled.iter().skip(below).cloned());
        for condition in std::mem::take(conditions) {
            let has_own_failure =
                || condition.any(&mut |part| !self.reads_outer(part) && may_fail(part));
            match &guard {
                _ if self.reads_outer(&condition) && (guard.is_none() || !has_own_failure()) => {
                    guard.get_or_insert_with(|| condition.clone());
                    pulled.push(condition);
                }
                // Together with its guard it stays in the join, and sees only the matching rows.
                Some(guard) if may_fail(&condition) => {
                    pulled.extend(Expr::all_of([guard.clone(), condition]));
                }
                _ => conditions.push(condition),
            }
        }
    }

    /// Adds the inner operand of each condition to the groups. Fails unless all are equalities, or
    /// read only the outer rows.
    fn group_by(
        &mut self,
        aggregate: &mut Aggregate,
        input: &Node,
        conditions: &mut [Expr],
    ) -> Option<()> {
        for condition in conditions.iter_mut().filter(|it| input.is_read_by(it)) {
            let (inner, outer) =
                equality(condition, |id| input.defines(id), |id| self.outer.contains(&id))?;
            let key = self.ids.add();
            aggregate.groups.push((key, inner.clone()));
            *condition = Expr::compare(crdb_sql_expr::CmpOp::Eq, Expr::Column(key), outer.clone());
        }
        Some(())
    }
}

/// Whether an index gives each `min` and `max` of a group from a single row. A subquery for each
/// outer row then reads less than the whole groups.
fn reads_index_ends(aggregate: &Aggregate, mut input: &Node) -> bool {
    while let Node::Unary(Op::Filter(_), below) = input {
        input = below;
    }
    let Node::Scan(scan) = input else { return false };
    let secondary = scan.source.indexes.iter().map(|it| it.layout.key.as_slice());
    secondary.chain([scan.source.table.declared_key()]).any(|key| {
        let place =
            |e: &Expr| key.iter().position(|part| *e == Expr::Column(scan.first + part.column));
        aggregate.groups.iter().all(|(_, e)| place(e).is_some())
            && aggregate.aggs.iter().all(|(_, agg)| {
                agg.kind.is_extreme()
                    && agg
                        .args
                        .iter()
                        .all(|e| place(e).is_some_and(|at| at >= aggregate.groups.len()))
            })
    })
}
