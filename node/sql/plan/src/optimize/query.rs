//! The entry points, which rewrite and optimize a whole query.

use std::sync::Arc;

use crdb_value::stack::with_room_for;
use crdb_value::{Result, SqlError, SqlState};

use super::cost::{Cost, float};
use super::optimizer::{Optimizer, Settings};
use super::selectivity::LIST_VALUES;
use crate::logical::{ColumnId, ColumnIds, Item, ItemKind, Node, Query};
use crate::physical::{ApplyItem, ParameterUse, Plan, SlotPlan};
use crate::rewrite::{REWRITES, bind_parameters, expand_partitions, fold_tests};

pub(crate) struct PlannedQuery {
    pub(crate) root: Plan,
    pub(crate) slots: Vec<SlotPlan>,
    pub(crate) rows: f64,
    pub(crate) parameters: ParameterUse,
}

/// Runs `work` with enough stack for a query, and fails if that is too deep.
fn with_stack<T>(
    settings: Settings<'_>,
    query: &mut Query,
    work: impl FnOnce(&mut Query) -> Result<T>,
) -> Result<T> {
    let (depth, most) = (query.depth(), settings.limits.plan_depth);
    let result = match depth <= most {
        true => settings.interrupt.check().and_then(|()| with_room_for(depth, || work(query))),
        false => Err(too_deep_error(most)),
    };
    // Dropping the trees as they are would recurse.
    result.inspect_err(|_| {
        query.trees_mut().for_each(|it| it.node.rewrite_up(&mut |node| *node = Node::default()));
    })
}

/// Returns the error for a query with more than `most` operators above each other.
pub(crate) fn too_deep_error(most: usize) -> SqlError {
    let message = format!("the query has more than {most} operators above each other");
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
        .with_hint("Use fewer joins, windows or chained WITH queries.")
}

/// Applies the rewrites. `trace` gets the plan before them, and after each one that changes it.
/// Returns the influence of parameters on the partitions to read.
fn rewrite(
    settings: Settings<'_>,
    query: &mut Query,
    ids: &mut ColumnIds,
    mut trace: Option<&mut Vec<String>>,
) -> Result<ParameterUse> {
    let mut shown = Vec::new();
    let mut show = |name: &str, query: &Query| {
        let Some(trace) = &mut trace else { return };
        let lines = query.lines();
        if lines != shown {
            trace.push(format!("{name}:"));
            trace.extend(lines.iter().map(|line| format!("  {line}")));
            shown = lines;
        }
    };
    show("as written", query);
    if !settings.is_enabled {
        expand_partitions(query, ids, settings.env);
        return Ok(ParameterUse::Negligible);
    }
    if let Some(values) = settings.values {
        bind_parameters(query, settings.env, values);
    }
    fold_tests(query, settings.env);
    for (name, rule) in REWRITES {
        rule(query, ids);
        if settings.interrupt.was_raised() {
            break;
        }
        show(name, query);
    }
    settings.interrupt.check()?;
    let parameters = expand_partitions(query, ids, settings.env);
    show("expand partitioned tables", query);
    Ok(parameters)
}

impl Optimizer<'_> {
    /// Plans the shared queries, each of which reads only the earlier ones.
    fn plan_shared(&mut self, query: &Query) -> Result<()> {
        for (number, shared) in &query.shared {
            self.outer = vec![shared.parameters.clone()];
            let planned = self.subplan(&shared.plan, 1.0)?;
            self.estimator.shared_rows.insert(*number, planned.rows);
            self.shared.insert(*number, Arc::new(planned.plan));
        }
        self.outer.clear();
        Ok(())
    }
}

pub(crate) fn plan_query(
    settings: Settings<'_>,
    mut query: Query,
    ids: &mut ColumnIds,
    trace: Option<&mut Vec<String>>,
) -> Result<PlannedQuery> {
    // The rows of an INSERT leave nothing to choose.
    if let (Node::Values { columns, rows }, [], None) =
        (&mut query.root.node, query.slots.as_slice(), &trace)
        && *columns == query.root.columns
    {
        let (count, root) = (float(rows.len()), Plan::Values(std::mem::take(rows)));
        return Ok(PlannedQuery {
            root,
            slots: Vec::new(),
            rows: count,
            parameters: ParameterUse::Negligible,
        });
    }
    let pruning = with_stack(settings, &mut query, |query| rewrite(settings, query, ids, trace))?;
    let planned = with_stack(settings, &mut query, |query| optimize(settings, query))?;
    Ok(PlannedQuery { parameters: planned.parameters.max(pruning), ..planned })
}

fn optimize(settings: Settings<'_>, query: &Query) -> Result<PlannedQuery> {
    let mut optimizer = Optimizer::new(settings, query.first_slot, query.slots.len());
    optimizer.plan_shared(query)?;
    let (mut slots, mut cost) = (Vec::new(), Cost::default());
    for slot in &query.slots {
        let planned = slot.plan.as_ref().map(|it| optimizer.subplan(it, 1.0)).transpose()?;
        // Without statistics, a list of keys is assumed to be short.
        let is_known = slot.plan.as_ref().is_some_and(|it| it.node.has_statistics());
        let rows = planned.as_ref().map_or(0.0, |it| it.rows);
        optimizer.estimator.slot_rows.1.push(if is_known { rows } else { rows.min(LIST_VALUES) });
        cost += planned.as_ref().map(|it| it.cost).unwrap_or_default();
        slots.push(SlotPlan { kind: slot.kind, plan: planned.map(|it| it.plan) });
    }
    let root = optimizer.subplan(&query.root, 1.0)?;
    let at_stake =
        optimizer.estimator.parameter_rows.get().map(|rows| rows.max((cost + root.cost).work));
    let pays =
        optimizer.has_choices && at_stake >= Some(f64::from(settings.limits.custom_plan_cost));
    let parameters = if pays { ParameterUse::Decisive } else { ParameterUse::Negligible };
    Ok(PlannedQuery { root: root.plan, slots, rows: root.rows, parameters })
}

/// Plans the subqueries and calls of a clause that a write evaluates for each row. Their columns
/// are appended to the row's `layout`. `query` has the shared queries that they may read.
pub(crate) fn plan_items(
    settings: Settings<'_>,
    (items, layout): (Vec<Item>, &mut Vec<ColumnId>),
    mut query: Query,
    ids: &mut ColumnIds,
) -> Result<Vec<ApplyItem>> {
    let mut planned = Vec::new();
    for mut item in items {
        let mut optimizer = Optimizer::new(settings, query.first_slot, 0);
        let mut depth = 0;
        if let ItemKind::Subquery(_, plan) = &mut item.kind {
            std::mem::swap(&mut query.root, plan);
            let mut own = query.clone();
            with_stack(settings, &mut own, |own| rewrite(settings, own, ids, None))?;
            with_stack(settings, &mut own, |own| optimizer.plan_shared(own))?;
            (depth, *plan) = (own.depth(), own.root);
        }
        let items = std::slice::from_ref(&item);
        planned.extend(with_room_for(depth, || optimizer.items(items, layout))?.0);
    }
    Ok(planned)
}
