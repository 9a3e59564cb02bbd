//! The planning of set operations and recursive queries.

use crdb_sql_expr::SortKey;
use crdb_value::Result;

use super::cost::{BUFFER, Cost, ROW};
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Goal, Planned};
use super::selectivity::{LIST_VALUES, OTHER_SHARE};
use crate::logical::scalar::{reads, rename};
use crate::logical::{ColumnSet, Recursive, SetOp, Subplan};
use crate::physical::{self, Plan, SetKind};

/// A planned input of a UNION ALL, with the wanted order in its own columns.
struct Branch {
    planned: Planned,
    needed: ColumnSet,
    order: Vec<SortKey>,
}

impl Optimizer<'_> {
    pub(super) fn set_operation(&mut self, set: &SetOp, goal: Goal<'_>) -> Result<Planned> {
        if set.is_union_all() {
            return self.union_all(set, goal);
        }
        let [left, right] = set.inputs.each_ref().map(|input| self.subplan(input, 1.0));
        let (left, right) = (left?, right?);
        let rows = if set.kind == SetKind::Union {
            left.rows + right.rows
        } else {
            left.rows * OTHER_SHARE
        };
        let cost = left.cost + right.cost + Cost::work((left.rows + right.rows) * BUFFER);
        let (left, right) = (Box::new(left.plan), Box::new(right.plan));
        Ok(Planned::new(
            Plan::SetOp { kind: set.kind, all: set.all, left, right },
            set.columns.clone(),
            rows.max(1.0),
            cost,
        ))
    }

    fn branch(&mut self, set: &SetOp, input: &Subplan, goal: Goal<'_>) -> Result<Branch> {
        let own = |id| Some(*input.columns.get(set.columns.iter().position(|it| *it == id)?)?);
        let mut order = goal.order.to_vec();
        order.iter_mut().for_each(|key| rename(&mut key.expr, &own));
        let needed = input.columns.iter().copied().collect();
        let planned = self.plan(&input.node, Goal { needed: &needed, order: &order, ..goal })?;
        Ok(Branch { planned, needed, order })
    }

    /// Plans a UNION ALL, which merges its inputs if they can be read in the wanted order.
    fn union_all(&mut self, set: &SetOp, goal: Goal<'_>) -> Result<Planned> {
        let is_own = |key: &&SortKey| {
            !key.expr.is_volatile() && !reads(&key.expr, |id| !set.columns.contains(&id))
        };
        let own = goal.order.iter().take_while(is_own).count();
        let goal = Goal {
            order: goal.order.get(..own).unwrap_or_default(),
            fraction: goal.fraction_for(own),
            ..goal
        };
        let [left, right] = set.inputs.each_ref().map(|input| self.branch(set, input, goal));
        let branches = [left?, right?];
        let sorted = branches.each_ref().map(|it| it.planned.order.sorted_prefix(&it.order));
        let merges = own > 0
            && self.settings.is_enabled
            && (sorted == [own; 2] || goal.fraction < 1.0 && sorted != [0; 2]);
        let [left, right] = branches;
        let [of_left, of_right] = &set.inputs;
        let [left, right] = [(left, of_left), (right, of_right)].map(|(it, input)| {
            let below =
                Goal { needed: &it.needed, order: if merges { &it.order } else { &[] }, ..goal };
            self.sorted(it.planned, below)?.select(&input.columns)
        });
        let (left, right) = (left?, right?);
        let (rows, fraction) =
            (left.rows + right.rows, goal.fraction_for(if merges { own } else { 0 }));
        let cost = left.cost + right.cost + Cost::work(rows * fraction * ROW);
        let (plan, order) = if merges {
            let keys = self.bind_keys(goal.order, &set.columns)?;
            (
                Plan::Merge { inputs: Box::new([left.plan, right.plan]), keys },
                RowOrder::of(goal.order),
            )
        } else {
            let (left, right) = (Box::new(left.plan), Box::new(right.plan));
            (Plan::SetOp { kind: SetKind::Union, all: true, left, right }, RowOrder::default())
        };
        Ok(Planned { plan, layout: set.columns.clone(), order, rows, fraction, cost })
    }

    pub(super) fn recursive(&mut self, recursive: &Recursive, rows: f64) -> Result<Planned> {
        let [first, step] = recursive.inputs.each_ref().map(|input| self.subplan(input, 1.0));
        let (first, step) = (first?, step?);
        let cost = first.cost + step.cost.repeated(LIST_VALUES);
        let plan = physical::Recursive {
            number: recursive.number,
            first: first.plan,
            step: step.plan,
            all: recursive.all,
        };
        Ok(Planned::new(Plan::Recursive(Box::new(plan)), recursive.columns.clone(), rows, cost))
    }
}
