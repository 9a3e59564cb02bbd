//! Planning of GROUP BY and aggregates.
//!
//! A grouped row holds the GROUP BY keys, then the aggregates. Correlated subqueries were analyzed
//! against the columns of FROM, so if one runs after grouping, those columns are prepended again.

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::raw::{Aggregate, Raw, Unplanned, lower_all};
use super::scope::Scope;
use super::select::{Stage, plan_srfs};
use crate::expr::Expr;
use crate::func::agg::AggKind;
use crate::plan::Plan;

/// The columns of the grouped row that have been collected so far.
struct Grouping<'a> {
    scope: &'a Scope,
    keys: Vec<Raw>,
    aggregates: Vec<(Aggregate, Vec<Raw>)>,
    /// The FROM columns that subqueries read, at their original positions, with NULL in the gaps.
    front: Vec<Expr>,
}

impl Analyzer<'_> {
    /// Groups the rows by `keys`, and rewrites `exprs` to read the grouped rows.
    pub(super) fn aggregate_stage(
        &mut self,
        stage: Stage,
        scope: &Scope,
        keys: Vec<Raw>,
        mut exprs: Vec<&mut Raw>,
    ) -> Result<Stage> {
        let mut grouping = Grouping { scope, keys, aggregates: Vec::new(), front: Vec::new() };
        for e in &mut exprs {
            e.rewrite_down(&mut |part| grouping.replace(part))?;
        }
        let Grouping { mut keys, mut aggregates, mut front, .. } = grouping;
        let width = keys.len() + aggregates.len();

        let operands = aggregates.iter_mut().flat_map(|(_, operands)| operands);
        let mut inputs: Vec<&mut Raw> = keys.iter_mut().chain(operands).collect();
        let (plan, grown) = self.plan_subqueries(stage.plan, stage.width, &mut inputs)?;
        let input = Box::new(plan_srfs(plan, stage.width + grown, &mut keys)?);
        let aggs = aggregates.into_iter().map(|(it, operands)| Ok(it.call(lower_all(operands)?)));
        let plan =
            Plan::Aggregate { input, groups: lower_all(keys)?, aggs: aggs.collect::<Result<_>>()? };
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

impl Grouping<'_> {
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
        if let Some(at) = self.keys.iter().position(|key| key == part) {
            return Ok(Some(at));
        }
        let call = match part {
            Raw::Unplanned(Unplanned::Aggregate(it), operands) => {
                ((**it).clone(), operands.clone())
            }
            Raw::Column(column) if self.depends_on_keys(*column) => (
                Aggregate::new(AggKind::AnyNotNull, SqlType::Text, SqlType::Text),
                vec![part.clone()],
            ),
            Raw::Column(column) => return Err(ungrouped(self.scope, *column)),
            _ => return Ok(None),
        };
        let at = self.aggregates.iter().position(|known| *known == call).unwrap_or_else(|| {
            self.aggregates.push(call);
            self.aggregates.len() - 1
        });
        Ok(Some(self.keys.len() + at))
    }

    /// Whether the keys include the primary key of the column's table, which makes the column
    /// functionally dependent on them.
    fn depends_on_keys(&self, column: usize) -> bool {
        let origin = self.scope.columns.get(column).and_then(|it| it.origin.as_ref());
        origin.is_some_and(|(table, at)| {
            let first = column - at;
            table
                .declared_key()
                .iter()
                .all(|key| self.keys.contains(&Raw::Column(first + key.column)))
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
