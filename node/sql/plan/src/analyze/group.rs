//! Planning of GROUP BY and aggregates.
//!
//! A grouped row holds the GROUP BY keys, the number of its grouping set if there are several, and
//! then the aggregates. Correlated subqueries were analyzed against the columns of FROM, so if one
//! runs after grouping, those columns are prepended again.

use std::collections::BTreeSet;

use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::{AggCall, Expr};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::grouping_sets::GroupBy;
use super::raw::{Aggregate, Raw, Unplanned, lower_all};
use super::scope::Scope;
use super::select::{Stage, plan_srfs};
use crate::physical::Plan;

/// The columns of the grouped row that have been collected so far.
struct Grouping<'a> {
    scope: &'a Scope,
    group_by: GroupBy,
    aggregates: Vec<(Aggregate, Vec<Raw>)>,
    /// The positions of the aggregates that stand for a call of GROUPING over several sets. Their
    /// operand is an array with its value for each set.
    groupings: Vec<usize>,
    /// The FROM columns that subqueries read, at their original positions, with NULL in the gaps.
    front: Vec<Expr>,
    /// The tables with columns that are determined by their primary key.
    determined: BTreeSet<u64>,
}

impl Analyzer<'_> {
    /// Groups the rows by `group_by`, and rewrites `exprs` to read the grouped rows.
    pub(super) fn aggregate_stage(
        &mut self,
        stage: Stage,
        scope: &Scope,
        group_by: GroupBy,
        mut exprs: Vec<&mut Raw>,
    ) -> Result<Stage> {
        let mut grouping = Grouping {
            scope,
            group_by,
            aggregates: Vec::new(),
            groupings: Vec::new(),
            front: Vec::new(),
            determined: BTreeSet::new(),
        };
        for e in &mut exprs {
            match grouping.group_by.keys.iter().position(|key| key == &**e) {
                Some(at) => **e = Raw::Column(at),
                None => e.rewrite_down(&mut |part| grouping.replace(part))?,
            }
        }
        let width = grouping.key_columns() + grouping.aggregates.len();
        let Grouping { group_by, mut aggregates, groupings, mut front, determined, .. } = grouping;
        self.bind(|it| it.grouping_keys.extend(determined));
        let GroupBy { mut keys, sets } = group_by;

        let operands = aggregates.iter_mut().flat_map(|(_, operands)| operands);
        let mut inputs: Vec<&mut Raw> = keys.iter_mut().chain(operands).collect();
        let (plan, grown) = self.plan_subqueries(stage.plan, stage.width, &mut inputs)?;
        let input = Box::new(plan_srfs(plan, stage.width + grown, &mut keys)?);
        let aggs = aggregates.into_iter().map(|(it, operands)| Ok(it.call(lower_all(operands)?)));
        let (groups, aggs) = (lower_all(keys)?, aggs.collect::<Result<_>>()?);
        let plan = match sets.is_empty() {
            true => Plan::Aggregate { input, groups, aggs },
            false => aggregate_sets(input, groups, aggs, sets, &groupings)?,
        };
        if front.is_empty() {
            return Ok(Stage { plan, width });
        }
        for e in exprs {
            e.shift(front.len().cast_signed());
        }
        front.extend((0..width).map(Expr::Column));
        Ok(Stage {
            width: front.len(),
            plan: Plan::Project { input: Box::new(plan), exprs: front },
        })
    }
}

/// Plans the aggregation of several grouping sets. For `groupings`, see [`Grouping`].
fn aggregate_sets(
    input: Box<Plan>,
    mut exprs: Vec<Expr>,
    mut aggs: Vec<AggCall>,
    sets: Vec<Vec<bool>>,
    groupings: &[usize],
) -> Result<Plan> {
    let keys = exprs.len();
    // Aggregates read their own copy of a column, which no set replaces with NULL.
    for agg in &mut aggs {
        let sort_keys = agg.order_by.iter_mut().map(|key| &mut key.expr);
        for operand in agg.args.iter_mut().chain(&mut agg.filter).chain(sort_keys) {
            operand.rewrite(&mut |part| {
                if matches!(part, Expr::Column(_)) {
                    let known = exprs.iter().skip(keys).position(|it| it == part);
                    let at = known.map_or(exprs.len(), |at| keys + at);
                    exprs.extend(known.is_none().then(|| part.clone()));
                    *part = Expr::Column(at);
                }
                Ok(())
            })?;
        }
    }
    let width = exprs.len();
    let (set_number, is_real) = (Expr::Column(width), Expr::Column(width + 1));
    for (at, agg) in aggs.iter_mut().enumerate() {
        match agg.args.pop_if(|_| groupings.contains(&at)) {
            Some(values) => {
                agg.args.push(Expr::Subscript(Box::new(values), Box::new(set_number.clone())));
            }
            None => {
                agg.filter = Expr::all_of([is_real.clone()].into_iter().chain(agg.filter.take()))
            }
        }
    }
    let input = Box::new(Plan::Project { input, exprs });
    let input = Box::new(Plan::Expand { input, sets: sets.into(), width });
    let groups = (0..keys).map(Expr::Column).chain([set_number]).collect();
    Ok(Plan::Aggregate { input, groups, aggs })
}

impl Grouping<'_> {
    /// Returns the number of columns before the aggregates.
    fn key_columns(&self) -> usize {
        self.group_by.keys.len() + usize::from(!self.group_by.sets.is_empty())
    }

    /// Replaces a subexpression with its column of the grouped row. Returns false if the caller
    /// must descend into its operands instead.
    fn replace(&mut self, part: &mut Raw) -> Result<bool> {
        if let Some(at) = self.column_for(part)? {
            *part = Raw::Column(at);
            return Ok(true);
        }
        let Raw::Unplanned(Unplanned::Subquery(sub), _) = part else { return Ok(false) };
        for column in sub.outer_columns.iter().copied() {
            let aggregate = column
                .checked_sub(self.scope.columns.len())
                .and_then(|at| self.scope.aggregates.get(at));
            let at = self.column_for(aggregate.unwrap_or(&Raw::Column(column)))?;
            self.front.resize(self.front.len().max(column + 1), Expr::Const(Datum::Null));
            if let Some((slot, at)) = self.front.get_mut(column).zip(at) {
                *slot = Expr::Column(at);
            }
        }
        Ok(false)
    }

    fn column_for(&mut self, part: &Raw) -> Result<Option<usize>> {
        let has_sets = !self.group_by.sets.is_empty();
        // A constant inside an expression keeps its value in the sets that lack it as a key.
        if let Some(at) = self.group_by.keys.iter().position(|key| key == part)
            && !matches!(part, Raw::Const(_))
        {
            return Ok(Some(at));
        }
        let call = match part {
            Raw::Unplanned(Unplanned::Grouping, arguments) => {
                let values = self.group_by.grouping_values(arguments)?.into_iter().map(Datum::Int);
                let values = Datum::array(SqlType::Int4, values.collect());
                let operand = Raw::Const(if has_sets { values } else { Datum::Int(0) });
                (Aggregate::new(AggKind::AnyNotNull, SqlType::Int4, SqlType::Int4), vec![operand])
            }
            Raw::Unplanned(Unplanned::Aggregate(it), operands) => {
                ((**it).clone(), operands.clone())
            }
            Raw::Column(column) if self.depends_on_keys(*column) => {
                let origin = self.scope.columns.get(*column).and_then(|it| it.origin.as_ref());
                self.determined.extend(origin.map(|(table, _)| table.id));
                (
                    Aggregate::new(AggKind::AnyNotNull, SqlType::Text, SqlType::Text),
                    vec![part.clone()],
                )
            }
            Raw::Column(column) => return Err(ungrouped(self.scope, *column)),
            _ => return Ok(None),
        };
        let at = self.aggregates.iter().position(|known| *known == call).unwrap_or_else(|| {
            self.aggregates.push(call);
            self.aggregates.len() - 1
        });
        if has_sets && matches!(part, Raw::Unplanned(Unplanned::Grouping, _)) {
            self.groupings.push(at);
        }
        Ok(Some(self.key_columns() + at))
    }

    /// Whether every set includes the primary key of the column's table, which makes the column
    /// functionally dependent on the keys.
    fn depends_on_keys(&self, column: usize) -> bool {
        let origin = self.scope.columns.get(column).and_then(|it| it.origin.as_ref());
        origin.filter(|(table, _)| !table.is_view()).is_some_and(|(table, at)| {
            let first = column - at;
            table
                .declared_key()
                .iter()
                .all(|key| self.group_by.is_always_key(&Raw::Column(first + key.column)))
        })
    }
}

fn ungrouped(scope: &Scope, column: usize) -> SqlError {
    let name = scope.columns.get(column).map_or_else(String::new, |c| match &c.table {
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
