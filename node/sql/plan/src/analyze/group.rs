//! Planning of GROUP BY and aggregates.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use crdb_sql_expr::Expr;
use crdb_sql_expr::func::agg::AggKind;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::grouping_sets::GroupBy;
use super::raw::{Aggregate, Raw, Unplanned, lower_all, must_run_once};
use super::scope::Scope;
use crate::interrupt::Interrupt;
use crate::logical::{self, ColumnId, ColumnIds, Expand, Node, Op};

/// The columns of the grouped row that have been collected so far.
struct Grouping<'a> {
    scope: &'a Scope,
    ids: &'a mut ColumnIds,
    interrupt: &'a Interrupt,
    group_by: GroupBy,
    /// The column of each key.
    keys: Vec<ColumnId>,
    aggregates: Vec<(ColumnId, Aggregate, Vec<Raw>)>,
    /// The positions in `aggregates`, by the fingerprint of their operands.
    positions: HashMap<u64, Vec<usize>>,
    /// The aggregates that stand for a call of GROUPING over several sets. Their operand is an
    /// array with its value for each set.
    groupings: Vec<ColumnId>,
    /// The tables with columns that are determined by their primary key.
    determined: BTreeSet<u64>,
}

impl Analyzer<'_> {
    /// Groups the rows by `group_by`, and rewrites `exprs` to read the grouped rows.
    pub(super) fn aggregate_stage(
        &mut self,
        plan: Node,
        scope: &Scope,
        mut group_by: GroupBy,
        exprs: Vec<&mut Raw>,
    ) -> Result<Node> {
        let (mut keys, mut seen) = (Vec::new(), Vec::new());
        group_by.keys.retain(|key| {
            match &key.expr {
                Raw::Column(id) if seen.contains(id) => return false,
                Raw::Column(id) if group_by.sets.is_empty() && !key.is_ragged => {
                    seen.push(*id);
                    keys.push(*id);
                }
                _ => keys.push(self.ids.add()),
            }
            true
        });
        let (aggregates, positions, groupings, determined) = Default::default();
        let mut grouping = Grouping {
            scope,
            ids: &mut self.ids,
            interrupt: self.info.interrupt,
            group_by,
            keys,
            aggregates,
            positions,
            groupings,
            determined,
        };
        for (at, e) in exprs.into_iter().enumerate() {
            match grouping.output_key(at, e).or_else(|| grouping.key_column(e)) {
                Some(id) => *e = Raw::Column(id),
                None => e.rewrite_down(&mut |part| grouping.replace(part))?,
            }
        }
        let Grouping { group_by, keys, mut aggregates, groupings, determined, .. } = grouping;
        self.bind(|it| it.grouping_keys.extend(determined));

        let (mut values, is_ragged): (Vec<Raw>, Vec<bool>) =
            group_by.keys.into_iter().map(|key| (key.expr, key.is_ragged)).unzip();
        let plan = self.plan_srfs(plan, &mut Vec::from_iter(&mut values))?;
        let operands = aggregates.iter_mut().flat_map(|(.., operands)| operands);
        let plan = self.plan_subqueries(plan, values.iter_mut().chain(operands))?;
        let aggs = aggregates
            .into_iter()
            .map(|(id, it, operands)| Ok((id, it.call(lower_all(operands)?))));
        let groups = keys.into_iter().zip(lower_all(values)?).collect();
        let mut aggregate = logical::Aggregate { groups, aggs: aggs.collect::<Result<_>>()? };
        let [before, after] = self.strip_keys(&mut aggregate, &is_ragged)?;
        let plan = self.aggregate_sets(plan.then(before), aggregate, group_by.sets, &groupings);
        Ok(plan.then(after))
    }

    /// Groups by the ragged keys without their padding, and shows one of each group's values.
    /// Returns the computations before and after the aggregation.
    fn strip_keys(
        &mut self,
        aggregate: &mut logical::Aggregate,
        is_ragged: &[bool],
    ) -> Result<[Op; 2]> {
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for (group, _) in aggregate.groups.iter_mut().zip(is_ragged).filter(|it| *it.1) {
            let (padded, stripped, any) = (self.ids.add(), self.ids.add(), self.ids.add());
            let (shown, value) =
                std::mem::replace(group, (stripped, self.without_padding(padded)?));
            before.push((padded, value));
            let call = Aggregate::new(AggKind::AnyNotNull, SqlType::Bpchar, SqlType::Bpchar);
            aggregate.aggs.push((any, call.call(vec![Expr::Column(padded)])));
            // A grouping set that lacks the key still has the aggregate.
            let is_absent = Expr::IsNull(Box::new(Expr::Column(stripped)), false);
            let branches = vec![(is_absent, Expr::Const(Datum::Null))];
            after.push((shown, Expr::Case { branches, otherwise: Box::new(Expr::Column(any)) }));
        }
        Ok([before, after].map(Op::Compute))
    }

    /// Adds an aggregation for all grouping sets. `groupings` are its calls of GROUPING.
    fn aggregate_sets(
        &mut self,
        plan: Node,
        mut aggregate: logical::Aggregate,
        sets: Vec<Vec<bool>>,
        groupings: &[ColumnId],
    ) -> Node {
        if sets.is_empty() {
            return plan.then(Op::Aggregate(aggregate));
        }
        let expand = Expand {
            keys: aggregate.groups,
            sets: sets.into(),
            number: self.ids.add(),
            is_real: self.ids.add(),
        };
        for (id, agg) in &mut aggregate.aggs {
            match agg.args.pop_if(|_| groupings.contains(id)) {
                Some(values) => agg
                    .args
                    .push(Expr::Subscript(Box::new(values), Box::new(Expr::Column(expand.number)))),
                None => {
                    agg.filter = Expr::all_of(
                        [Expr::Column(expand.is_real)].into_iter().chain(agg.filter.take()),
                    )
                }
            }
        }
        let groups = expand.keys.iter().map(|(id, _)| *id).chain([expand.number]);
        aggregate.groups = groups.map(|id| (id, Expr::Column(id))).collect();
        plan.then(Op::Expand(Box::new(expand))).then(Op::Aggregate(aggregate))
    }
}

impl Grouping<'_> {
    fn key_column(&self, e: &Raw) -> Option<ColumnId> {
        self.group_by.keys.iter().zip(&self.keys).find(|(key, _)| key.expr == *e).map(|(_, id)| *id)
    }

    /// Returns the column of the key that names the output column `at`, whose expression is `e`.
    fn output_key(&self, at: usize, e: &Raw) -> Option<ColumnId> {
        let mut keys = self.group_by.keys.iter().zip(&self.keys);
        keys.find(|(key, _)| key.output == Some(at) && key.expr == *e).map(|(_, id)| *id)
    }

    /// Replaces a subexpression with its column of the grouped row. Returns false if the caller
    /// must descend into its operands instead.
    fn replace(&mut self, part: &mut Raw) -> Result<bool> {
        self.interrupt.check()?;
        if let Some(id) = self.column_for(part)? {
            *part = Raw::Column(id);
            return Ok(true);
        }
        let Raw::Unplanned(Unplanned::Subquery(sub), _) = part else { return Ok(false) };
        for column in &mut sub.outer_columns {
            let aggregate =
                self.scope.aggregates.iter().find(|(id, _)| id == column).map(|(_, it)| it);
            let old = *column;
            *column = self.column_for(aggregate.unwrap_or(&Raw::Column(old)))?.unwrap_or(old);
            if *column != old {
                Arc::make_mut(&mut sub.plan).node.rename(&|id| (id == old).then_some(*column));
            }
        }
        Ok(false)
    }

    fn column_for(&mut self, part: &Raw) -> Result<Option<ColumnId>> {
        let has_sets = !self.group_by.sets.is_empty();
        // A constant inside an expression keeps its value in the sets that lack it as a key.
        if let Some(id) = self.key_column(part).filter(|_| !matches!(part, Raw::Const(_))) {
            return Ok(Some(id));
        }
        let any_value = |ty| Aggregate::new(AggKind::AnyNotNull, ty, ty);
        let (call, operands) = match part {
            Raw::Unplanned(Unplanned::Grouping, arguments) => {
                let values = self.group_by.grouping_values(arguments)?.into_iter().map(Datum::Int);
                let values = Datum::array(SqlType::Int4, values.collect());
                (
                    any_value(SqlType::Int4),
                    vec![Raw::Const(if has_sets { values } else { Datum::Int(0) })],
                )
            }
            Raw::Unplanned(Unplanned::Aggregate(it), operands) => {
                ((**it).clone(), operands.clone())
            }
            Raw::Column(column) => {
                let table = self
                    .determining_table(*column)
                    .ok_or_else(|| ungrouped(self.scope, *column))?;
                self.determined.insert(table);
                (any_value(SqlType::Text), vec![part.clone()])
            }
            _ => return Ok(None),
        };
        // Two calls with volatile operands have two values, however they are written.
        let may_share = !operands.iter().any(must_run_once);
        let similar = self.positions.entry(Raw::fingerprint(&operands)).or_default();
        let id = similar
            .iter()
            .filter_map(|at| self.aggregates.get(*at))
            .find(|(_, a, b)| *a == call && *b == operands)
            .map(|(id, ..)| *id)
            .unwrap_or_else(|| {
                let id = self.ids.add();
                similar.extend(may_share.then_some(self.aggregates.len()));
                self.aggregates.push((id, call, operands));
                id
            });
        if has_sets && matches!(part, Raw::Unplanned(Unplanned::Grouping, _)) {
            self.groupings.push(id);
        }
        Ok(Some(id))
    }

    /// Returns the id of the column's table if every set includes its primary key, which makes the
    /// column functionally dependent on the keys.
    fn determining_table(&self, column: ColumnId) -> Option<u64> {
        let (position, column) = self.scope.column(column)?;
        let (table, at) = column.origin.as_ref().filter(|(table, _)| !table.is_view())?;
        let is_key = |part: usize| {
            let column = self.scope.columns.get(position - at + part);
            column.is_some_and(|it| self.group_by.is_always_key(&Raw::Column(it.id)))
        };
        table.declared_key().iter().all(|part| is_key(part.column)).then_some(table.id)
    }
}

fn ungrouped(scope: &Scope, column: ColumnId) -> SqlError {
    let name = scope.column(column).map_or_else(String::new, |(_, c)| match &c.table {
        Some(table) => format!("{table}.{}", c.name),
        None => c.name.clone(),
    });
    SqlError::new(
        SqlState::GROUPING_ERROR,
        format!(
            "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"
        ),
    )
}
