//! GROUP BY and aggregates: what follows them reads groups.

use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::select::{Stage, expand_sets};
use super::{Analyzer, Scope};
use crate::expr::{AggCall, Expr};
use crate::func::agg::AggKind;
use crate::plan::Plan;

/// Stand-ins for columns whose place is known only after all expressions were seen.
const AGGREGATE: usize = 1 << 20;
const DEPENDENT: usize = 1 << 24;
/// Stand-ins for lifted subqueries, as parameters no statement has.
const LIFTED: usize = 1 << 20;

impl Analyzer<'_> {
    /// Groups the rows; what follows reads groups and aggregates.
    pub(super) fn aggregate_stage(
        &mut self,
        stage: Stage,
        scope: &Scope,
        groups: &mut Vec<Expr>,
        mut exprs: Vec<&mut Expr>,
    ) -> Result<Stage> {
        let mut plan = stage.plan;
        // Correlated subqueries may only read grouped columns; so their value is the same in a
        // group and can be computed before grouping, as one more key.
        let mut lifted: Vec<Expr> = Vec::new();
        for e in &mut exprs {
            lift_correlated(e, groups, scope, &mut lifted)?;
        }
        let mut all: Vec<&mut Expr> = lifted.iter_mut().collect();
        all.extend(groups.iter_mut());
        let (applied, grown) = self.attach(plan, stage.width, &mut all)?;
        plan = applied;
        // What stands for a lifted subquery is a column behind the groups.
        let own_groups = groups.len();
        groups.append(&mut lifted);
        let mut aggs: Vec<AggCall> = Vec::new();
        let mut dependent: Vec<Expr> = Vec::new();
        let key_columns = grouped_by_key(&plan, groups);
        for e in &mut exprs {
            e.rewrite_down(&mut |part| {
                if let Expr::Param(n) = part
                    && *n >= LIFTED
                {
                    *part = Expr::Column(own_groups + (*n - LIFTED));
                    return Ok(true);
                }
                if let Some(at) = groups.iter().position(|g| g == part) {
                    *part = Expr::Column(at);
                    return Ok(true);
                }
                match part {
                    Expr::Aggregate(call) => {
                        let at = aggs.iter().position(|a| *a == **call).unwrap_or_else(|| {
                            aggs.push((**call).clone());
                            aggs.len() - 1
                        });
                        *part = Expr::Column(AGGREGATE + at);
                        Ok(true)
                    }
                    // All of the key is grouped: any other column has one value in the group.
                    Expr::Column(c) if key_columns => {
                        let c = Expr::Column(*c);
                        let at = dependent.iter().position(|d| *d == c).unwrap_or_else(|| {
                            dependent.push(c);
                            dependent.len() - 1
                        });
                        *part = Expr::Column(DEPENDENT + at);
                        Ok(true)
                    }
                    Expr::Column(c) => Err(ungrouped(scope, *c)),
                    _ => Ok(false),
                }
            })?;
        }
        let base = groups.len();
        let first_dependent = base + aggs.len();
        for e in &mut exprs {
            e.rewrite(&mut |part| {
                if let Expr::Column(c) = part {
                    if *c >= DEPENDENT {
                        *c = *c - DEPENDENT + first_dependent;
                    } else if *c >= AGGREGATE {
                        *c = *c - AGGREGATE + base;
                    }
                }
                Ok(())
            })?;
        }
        aggs.extend(dependent.into_iter().map(|column| AggCall {
            kind: AggKind::AnyNotNull,
            args: vec![column],
            arg_type: SqlType::Text,
            result: SqlType::Text,
            distinct: false,
            filter: None,
            order_by: Vec::new(),
        }));
        self.attach_to_aggregates(&mut aggs, stage.width)?;
        let width = base + aggs.len();
        let mut groups = std::mem::take(groups);
        let plan = expand_sets(plan, stage.width + grown, &mut groups)?;
        Ok(Stage { plan: Plan::Aggregate { input: Box::new(plan), groups, aggs }, width })
    }

    /// Takes the subqueries out of the arguments of aggregates.
    fn attach_to_aggregates(&mut self, aggs: &mut [AggCall], width: usize) -> Result<()> {
        for agg in aggs {
            let mut parts: Vec<&mut Expr> = agg.args.iter_mut().collect();
            parts.extend(agg.filter.as_mut());
            let (_, grown) = self.attach(Plan::one_row(), width, &mut parts)?;
            if grown > 0 {
                return Err(SqlError::unsupported("a correlated subquery inside an aggregate"));
            }
        }
        Ok(())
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

fn lift_correlated(
    e: &mut Expr,
    groups: &[Expr],
    scope: &Scope,
    lifted: &mut Vec<Expr>,
) -> Result<()> {
    e.rewrite_down(&mut |part| {
        if matches!(part, Expr::Aggregate(_)) {
            return Ok(true);
        }
        let Expr::Subquery(sub) = part else { return Ok(false) };
        if !sub.correlated {
            return Ok(false);
        }
        for column in &sub.outer_columns {
            if !groups.contains(&Expr::Column(*column)) {
                return Err(ungrouped(scope, *column));
            }
        }
        if sub.outer_columns.is_empty() {
            return Err(SqlError::unsupported(
                "a subquery of a grouped query that reads only further enclosing queries",
            ));
        }
        let stand_in = Expr::Param(LIFTED + lifted.len());
        lifted.push(std::mem::replace(part, stand_in));
        Ok(true)
    })
}

/// Whether the groups hold the whole primary key of the only table.
fn grouped_by_key(plan: &Plan, groups: &[Expr]) -> bool {
    match plan {
        Plan::Scan(scan) => {
            scan.table.declared_key().iter().all(|k| groups.contains(&Expr::Column(k.column)))
        }
        Plan::Filter { input, .. } | Plan::Apply { input, .. } => grouped_by_key(input, groups),
        _ => false,
    }
}
