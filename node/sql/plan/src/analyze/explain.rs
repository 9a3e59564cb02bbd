//! Analysis of EXPLAIN.

use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlType};

use super::Analyzer;
use super::write::Output;
use crate::physical::{Column, Explain, ExplainFormat, StatementPlan};

impl Analyzer<'_> {
    pub(super) fn explain(&mut self, explain: &ast::Explain) -> Result<Output> {
        let has = |option: &str| explain.options.iter().any(|it| it == option);
        let rules = self.info.env.dialect.rules();
        let (format, ty) = match (has("FORMAT JSON") || has("JSON"), rules.has_json_type) {
            (true, true) => (ExplainFormat::JsonText, SqlType::Json),
            (true, false) => (ExplainFormat::Json, SqlType::Jsonb),
            (false, _) => (ExplainFormat::Text, SqlType::Text),
        };
        if has("REWRITES") && (explain.analyze || format != ExplainFormat::Text) {
            return Err(SqlError::unsupported("EXPLAIN (REWRITES) with ANALYZE or FORMAT JSON"));
        }
        self.trace = has("REWRITES").then(Vec::new);
        let (plan, _) = self.statement(&explain.statement)?;
        let mut explained = |plan| Box::new(Explain { plan, format, rewrites: self.trace.take() });
        let plan = match plan {
            // The session puts the named statement in its place.
            plan if matches!(*explain.statement, ast::Statement::Execute(_)) => plan,
            plan if !explain.analyze => StatementPlan::Explain(explained(plan)),
            StatementPlan::Utility
            | StatementPlan::Explain(_)
            | StatementPlan::ExplainAnalyze(_) => {
                return Err(SqlError::unsupported("EXPLAIN ANALYZE of this statement")
                    .with_hint("It takes a query, INSERT, UPSERT, UPDATE, DELETE or MERGE."));
            }
            plan => StatementPlan::ExplainAnalyze(explained(plan)),
        };
        let name = if rules.has_version_15_catalogs { "QUERY PLAN" } else { "info" };
        Ok((plan, Some(vec![Column::new(name, ty)])))
    }
}
