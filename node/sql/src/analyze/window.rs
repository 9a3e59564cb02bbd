//! Analysis of the ranking window functions. Frames and window aggregates are not supported.

use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::raw::{RankingCall, Raw, Typed, Unplanned, lower_all};
use super::scope::{Clause, Scope};
use super::select::Stage;
use crate::expr::SortKey;
use crate::plan::{Plan, Ranking, Window};

impl Analyzer<'_> {
    pub(super) fn window_call(
        &mut self,
        scope: &mut Scope,
        call: &ast::FunctionCall,
        name: &str,
        clause: Clause,
    ) -> Result<Typed> {
        let plain = matches!(&call.args, ast::FunctionArgs::List(args) if args.is_empty())
            && call.filter.is_none();
        let function = match name {
            "row_number" if plain => Ranking::RowNumber,
            "rank" if plain => Ranking::Rank,
            "dense_rank" if plain => Ranking::DenseRank,
            _ => {
                return Err(SqlError::unsupported(format!("window function {name}"))
                    .with_hint("row_number(), rank() and dense_rank() are available."));
            }
        };
        let spec = match &call.over {
            Some(ast::WindowClause::Spec(spec)) if spec.base.is_none() => spec,
            Some(_) => return Err(SqlError::unsupported("named windows")),
            None => {
                return Err(SqlError::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("window function {name} requires an OVER clause"),
                ));
            }
        };
        let keys = spec.partition_by.iter().chain(spec.order_by.iter().map(|key| &key.expr));
        let keys =
            keys.map(|key| Ok(self.expr(scope, key, clause)?.expr)).collect::<Result<_>>()?;
        let partitioning = spec.partition_by.len();
        let mut order = vec![(false, true); partitioning];
        order.extend(spec.order_by.iter().map(|key| (key.descending, self.nulls_first(key))));
        let call = Unplanned::Window(Box::new(RankingCall { function, partitioning, order }));
        Ok(Typed::new(Raw::Unplanned(call, keys), SqlType::Int8))
    }
}

/// Plans each window function of `exprs` as an appended column, and replaces the call with it.
pub(super) fn plan_windows(mut stage: Stage, exprs: &mut [Raw]) -> Result<Stage> {
    let mut calls = Vec::new();
    for e in exprs {
        e.rewrite_down(&mut |part| {
            let Raw::Unplanned(Unplanned::Window(call), keys) = part else { return Ok(false) };
            calls.push(((**call).clone(), lower_all(std::mem::take(keys))?));
            *part = Raw::Column(stage.width + calls.len() - 1);
            Ok(true)
        })?;
    }
    for (RankingCall { function, partitioning, order }, keys) in calls {
        let key = |(expr, (descending, nulls_first))| SortKey { expr, descending, nulls_first };
        let sorted: Vec<SortKey> = keys.iter().cloned().zip(order).map(key).collect();
        let mut input = Box::new(stage.plan);
        if !input.order().satisfies(&sorted) {
            input = Box::new(Plan::Sort { input, keys: sorted });
        }
        stage = Stage {
            plan: Plan::Rank { input, window: Window { function, keys, partitioning } },
            width: stage.width + 1,
        };
    }
    Ok(stage)
}
