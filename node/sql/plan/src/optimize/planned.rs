//! The input and the result of planning one operator.

use crdb_sql_expr::{Expr, SortKey};
use crdb_value::{Result, SqlError};

use super::cost::{BUFFER, Cost, ROW};
use super::order::RowOrder;
use crate::logical::scalar::reads;
use crate::logical::{ColumnId, ColumnSet};
use crate::physical::Plan;

/// The assumed share of the rows that an incremental sort reads beyond those that are wanted.
const GROUP_SHARE: f64 = 0.05;

/// The wishes of an operator's parent.
#[derive(Clone, Copy)]
pub(super) struct Goal<'a> {
    /// The columns that are read further up. It may name more than the operator has.
    pub(super) needed: &'a ColumnSet,
    pub(super) order: &'a [SortKey],
    /// The share of the rows that is read, if they are in that order.
    pub(super) fraction: f64,
}

impl<'a> Goal<'a> {
    /// Returns the goal of reading all rows in any order.
    pub(super) fn all(needed: &'a ColumnSet) -> Self {
        Self { needed, order: &[], fraction: 1.0 }
    }

    /// Returns the goal for the input of an operator that adds the `defined` columns.
    pub(super) fn without(self, defined: &[ColumnId]) -> Self {
        self.with_keys(|key| !reads(key, |id| defined.contains(&id)))
    }

    /// Returns the goal with only the leading keys that may be evaluated on an operator's input.
    pub(super) fn with_keys(self, is_allowed: impl Fn(&Expr) -> bool) -> Self {
        let count = self.order.iter().take_while(|key| is_allowed(&key.expr)).count();
        let order = self.order.get(..count).unwrap_or_default();
        Self { order, fraction: self.fraction_for(count), ..self }
    }

    /// Returns the share of the rows that is read, if they are sorted by that many of the keys.
    pub(super) fn fraction_for(self, sorted: usize) -> f64 {
        match sorted {
            _ if sorted == self.order.len() => self.fraction,
            0 => 1.0,
            _ => (self.fraction + GROUP_SHARE).min(1.0),
        }
    }

    /// Returns the cost of completing the order of `rows` rows, which are sorted by that many keys.
    pub(super) fn sort_cost(self, rows: f64, sorted: usize) -> Cost {
        let per_row = match sorted {
            _ if sorted == self.order.len() => 0.0,
            0 => BUFFER,
            _ => BUFFER / 2.0,
        };
        Cost::work(rows * self.fraction_for(sorted) * per_row)
    }
}

/// A physical plan with its properties.
#[derive(Clone)]
pub(super) struct Planned {
    pub(super) plan: Plan,
    /// The column at each position of its rows.
    pub(super) layout: Vec<ColumnId>,
    pub(super) order: RowOrder,
    pub(super) rows: f64,
    /// The share of the rows that are expected to be read.
    pub(super) fraction: f64,
    /// The cost of reading that share.
    pub(super) cost: Cost,
}

impl Planned {
    /// Returns a plan without a known order, all of whose rows are read.
    pub(super) fn new(plan: Plan, layout: Vec<ColumnId>, rows: f64, cost: Cost) -> Self {
        Self { plan, layout, order: RowOrder::default(), rows, fraction: 1.0, cost }
    }

    /// Puts an operator on top, which costs `per_row` for each row that it reads.
    pub(super) fn then(self, per_row: f64, operator: impl FnOnce(Box<Plan>) -> Plan) -> Self {
        let cost = self.cost + Cost::work(self.rows * self.fraction * per_row);
        Self { plan: operator(Box::new(self.plan)), cost, ..self }
    }

    /// Returns the cost together with the sort that is left for the parent.
    pub(super) fn cost_for(&self, goal: Goal<'_>) -> f64 {
        (self.cost + goal.sort_cost(self.rows, self.order.sorted_prefix(goal.order))).total()
    }

    /// Returns exactly these columns.
    pub(super) fn select(self, columns: &[ColumnId]) -> Result<Self> {
        let exprs = positions(&self.layout, columns)?.into_iter().map(Expr::Column).collect();
        Ok(self.project(exprs, columns.to_vec()))
    }

    /// Drops the columns that are not needed.
    pub(super) fn narrowed(self, needed: &ColumnSet) -> Self {
        let (exprs, layout) = self.passed(needed);
        self.project(exprs, layout)
    }

    /// Returns the expressions and the ids of the needed columns.
    pub(super) fn passed(&self, needed: &ColumnSet) -> (Vec<Expr>, Vec<ColumnId>) {
        let columns = self.layout.iter().enumerate().filter(|(_, id)| needed.contains(id));
        columns.map(|(at, id)| (Expr::Column(at), *id)).unzip()
    }

    /// Computes the columns `layout` by `exprs`.
    pub(super) fn project(mut self, exprs: Vec<Expr>, layout: Vec<ColumnId>) -> Self {
        let is_identity = exprs.iter().cloned().eq((0..self.layout.len()).map(Expr::Column));
        self.layout = layout;
        if is_identity {
            return self;
        }
        if let Plan::Project { exprs: below, .. } = &mut self.plan
            && let Some(composed) = composed(&exprs, below)
        {
            *below = composed;
            return self;
        }
        self.then(ROW, |input| Plan::Project { input, exprs })
    }
}

/// Combines two projections into one, unless that repeats or drops any work.
fn composed(above: &[Expr], below: &[Expr]) -> Option<Vec<Expr>> {
    let is_trivial = |e: &Expr| matches!(e, Expr::Column(_) | Expr::Const(_) | Expr::Param(_));
    let mut picks = vec![0; below.len()];
    for e in above {
        if let Expr::Column(at) = e {
            *picks.get_mut(*at)? += 1;
        }
    }
    let only_picks = || {
        above.iter().all(is_trivial)
            && below.iter().zip(picks).all(|(e, picks)| picks == 1 || is_trivial(e))
    };
    if !below.iter().all(is_trivial) && !only_picks() {
        return None;
    }
    let mut exprs = above.to_vec();
    for e in &mut exprs {
        e.replace(&mut |part| {
            if let Expr::Column(at) = part { below.get(*at).cloned() } else { None }
        });
    }
    Some(exprs)
}

pub(super) fn position(layout: &[ColumnId], id: ColumnId) -> Option<usize> {
    // Most layouts are sorted.
    layout.binary_search(&id).ok().or_else(|| layout.iter().position(|it| *it == id))
}

pub(super) fn positions(layout: &[ColumnId], ids: &[ColumnId]) -> Result<Vec<usize>> {
    ids.iter().map(|id| position(layout, *id).ok_or_else(|| missing_column_error(*id))).collect()
}

fn missing_column_error(id: ColumnId) -> SqlError {
    SqlError::internal(format!("the plan reads column {id}, which its input lacks"))
}

/// Replaces the column ids of an expression with positions: in the row, for which `own` returns
/// them, or in the `outer` rows, which have the nearest last.
pub(super) fn bind(
    e: &mut Expr,
    own: &dyn Fn(ColumnId) -> Option<usize>,
    outer: &[Vec<ColumnId>],
) -> Result<()> {
    let mut missing = None;
    e.replace(&mut |part| {
        let Expr::Column(id) = part else { return None };
        let in_outer = || {
            let mut rows = (1..).zip(outer.iter().rev());
            rows.find_map(|(level, row)| Some(Expr::Outer { level, column: position(row, *id)? }))
        };
        let found = own(*id).map(Expr::Column).or_else(in_outer);
        missing = missing.or(found.is_none().then_some(*id));
        found
    });
    missing.map_or(Ok(()), |id| Err(missing_column_error(id)))
}

/// Binds an expression that reads no outer row to rows with this layout.
pub(crate) fn bind_to(mut e: Expr, layout: &[ColumnId]) -> Result<Expr> {
    bind(&mut e, &|id| position(layout, id), &[]).map(|()| e)
}
