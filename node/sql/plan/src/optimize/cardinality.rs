//! Estimates of the numbers of rows and of distinct values in a logical plan.

use crdb_sql_expr::{CmpOp, Expr, SrfKind};
use crdb_value::Datum;
use crdb_value::stack::maybe_grow;

use super::cost::float;
use super::graph::Graph;
use super::selectivity::{
    ColumnEstimate, DEFAULT_ROWS, Estimator, LIST_VALUES, OTHER_SHARE, estimate_of, table_rows,
};
use crate::logical::scalar::{definition, reads};
use crate::logical::{ColumnId, Node, Op, Source, TableScan};
use crate::physical::SetKind;

/// The assumed number of distinct values of a computed grouping key.
const DEFAULT_GROUPS: f64 = 200.0;

/// Returns the estimate of a column of a tree, or `None` if the tree does not define it.
pub(super) fn column_of(node: &Node, id: ColumnId) -> Option<ColumnEstimate<'_>> {
    maybe_grow(|| match node {
        Node::Scan(scan) => scan_column(scan, id),
        Node::Unary(op, input) => {
            let computed = match op {
                Op::Compute(columns) => definition(columns, id),
                Op::Aggregate(it) => definition(&it.groups, id),
                _ => None,
            };
            match computed {
                Some(e) => Some(estimate_of(e, &|id| column_of(input, id))),
                None => column_of(input, id)
                    .or_else(|| op.defined().contains(&id).then(ColumnEstimate::default)),
            }
        }
        Node::Join(join) => column_of(&join.right, id)
            .or_else(|| column_of(&join.left, id))
            .or((join.mark == Some(id)).then(ColumnEstimate::default)),
        Node::SetOp(set) => {
            let at = set.columns.iter().position(|it| *it == id)?;
            let [first, _] = &set.inputs;
            let column = first.columns.get(at).and_then(|id| column_of(&first.node, *id));
            Some(column.unwrap_or_default().without_values())
        }
        Node::Values { columns, .. } | Node::Source { columns, .. } => {
            columns.contains(&id).then(ColumnEstimate::default)
        }
        Node::Recursive(it) => it.columns.contains(&id).then(ColumnEstimate::default),
    })
}

fn scan_column(scan: &TableScan, id: ColumnId) -> Option<ColumnEstimate<'_>> {
    ColumnEstimate::of(&scan.source, id.checked_sub(scan.first)?, scan.policy.is_some())
}

/// Returns the rows of a set-returning function.
fn function_rows(kind: SrfKind, args: &[Expr]) -> f64 {
    match (kind, args) {
        (SrfKind::Series, [Expr::Const(Datum::Int(from)), Expr::Const(Datum::Int(to))]) => {
            float(to.saturating_sub(*from)) + 1.0
        }
        (SrfKind::Unnest, [Expr::Const(Datum::Array(array))]) => float(array.items.len()),
        _ => LIST_VALUES,
    }
}

impl Estimator<'_> {
    /// Estimates the rows of a tree, as at least one.
    pub(super) fn rows(&self, node: &Node) -> f64 {
        let rows = maybe_grow(|| match node {
            Node::Values { rows, .. } => float(rows.len()),
            Node::Scan(scan) => {
                let conditions = scan.policy.iter().flatten().chain(&scan.conditions);
                table_rows(&scan.source.table)
                    * self.shares(conditions, &|id| scan_column(scan, id))
            }
            Node::Source { source: Source::WorkTable(_), .. } => LIST_VALUES,
            Node::Source { source: Source::Shared { number, .. }, .. } => {
                self.shared_rows.get(number).copied().unwrap_or(LIST_VALUES)
            }
            Node::Source { .. } => DEFAULT_ROWS,
            Node::Unary(op, input) => self.rows_after(op, input, self.rows(input)),
            Node::Join(join) => Graph::new(self, join, true).written_rows(),
            Node::SetOp(set) => {
                let [left, right] = set.inputs.each_ref().map(|it| self.rows(&it.node));
                if set.kind == SetKind::Union { left + right } else { left * OTHER_SHARE }
            }
            Node::Recursive(it) => {
                it.inputs.iter().map(|it| self.rows(&it.node)).sum::<f64>() * LIST_VALUES
            }
        });
        rows.clamp(1.0, 1e30)
    }

    /// Estimates the rows of an operator whose input has `rows` rows.
    pub(super) fn rows_after(&self, op: &Op, input: &Node, rows: f64) -> f64 {
        let groups = |keys: &mut dyn Iterator<Item = &Expr>| {
            keys.map(|e| self.distinct(input, e).unwrap_or(DEFAULT_GROUPS))
                .product::<f64>()
                .min(rows)
        };
        let rows = match op {
            Op::Filter(conditions) => rows * self.shares(conditions, &|id| column_of(input, id)),
            Op::ProjectSet(calls) => {
                rows * calls
                    .iter()
                    .map(|(_, kind, args)| function_rows(*kind, args))
                    .fold(1.0, f64::max)
            }
            Op::Expand(it) => rows * float(it.sets.len()),
            Op::Aggregate(it) => groups(&mut it.groups.iter().map(|(_, e)| e)),
            Op::Distinct(on) => groups(&mut on.iter()),
            Op::Limit { limit: Some(limit), .. } => rows.min(self.count(limit)),
            _ => rows,
        };
        rows.max(1.0)
    }

    /// Returns the number of rows that a LIMIT or an OFFSET is assumed to have.
    pub(super) fn count(&self, e: &Expr) -> f64 {
        match e {
            Expr::Const(Datum::Int(rows)) => float(*rows),
            Expr::Const(_) => f64::INFINITY,
            e => {
                self.note_guess(e, 0.0);
                LIST_VALUES
            }
        }
    }

    /// Estimates the number of values that the conditions on an expression itself leave to it.
    pub(super) fn distinct(&self, node: &Node, e: &Expr) -> Option<f64> {
        let distinct = estimate_of(e, &|id| column_of(node, id)).distinct?;
        let Expr::Column(id) = e else { return Some(distinct) };
        let mut conditions = node.conditions_on(*id);
        conditions.retain(|(it, named)| !reads(it, |id| id != *named && node.defines(id)));
        let conditions = conditions.iter().map(|(it, _)| *it);
        let share = self.shares(conditions.clone(), &|id| column_of(node, id));
        // A most common value has a large share of the rows, but is still one value.
        let listed = conditions.filter(|it| {
            matches!(it, Expr::Compare(CmpOp::Eq, ..) | Expr::InList { negated: false, .. })
        });
        let of_listed = self.shares(listed, &|id| Some(column_of(node, id)?.without_values()));
        Some((distinct * share.min(of_listed)).max(1.0))
    }
}
