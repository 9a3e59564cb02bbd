//! The literals of dates and times in defaults and CHECK constraints.
//!
//! PostgreSQL reads them once, with the time zone, date style and clock of the session that defines
//! the expression. Each is therefore stored as a text that every session reads as that value.

use crdb_sql_catalog::{CatalogData, dialect_mark};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Category, FormatSettings, Result, SqlState, TypeSpec};

use super::Analyzer;
use super::bindings::Numberer;
use super::context::AnalysisContext;
use super::scope::{Clause, Scope};

/// Returns a session's expression over `scope` with the values that its literals of dates and times
/// have now, if its dialect keeps those. The result is assigned to the type `target`.
pub(super) fn with_fixed_times(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    (mut scope, target): (Scope, TypeSpec),
    e: &ast::Expr,
) -> Result<ast::Expr> {
    let (mark, bare) = dialect_mark::split(e);
    let (dialect, mut numbered) = (mark.unwrap_or(info.env.dialect), bare.clone());
    if info.env.is_detached || !dialect.rules().has_postgres_values {
        return Ok(e.clone());
    }
    numbered.visit(&mut Numberer::default());
    let bindings = Some(Box::default());
    let mut analyzer = Analyzer { dialect, bindings, ..Analyzer::new(info, catalog, Vec::new()) };
    let typed = analyzer.expr(&mut scope, &numbered, Clause::Plain("stored expressions"));
    match typed.and_then(|it| analyzer.coerce(it, target, CastContext::Assignment)) {
        Ok(_) => {}
        // The caller's analysis reports the others, with their positions.
        Err(error) if error.code != SqlState::FEATURE_NOT_SUPPORTED && !is_input(error.code) => {
            return Ok(e.clone());
        }
        Err(error) => return Err(error.with_position(e.pos().0)),
    }
    let values = analyzer.bindings.map(|it| it.values).unwrap_or_default();
    let mut texts = Vec::new();
    numbered.visit(&mut |part: &mut ast::Expr| {
        let ast::Expr::Literal(_, pos) = part else { return };
        let time = values.get(pos).filter(|(ty, _)| ty.element().category() == Category::DateTime);
        texts.push(time.map(|(ty, value)| value.to_text(*ty, &FormatSettings::default())));
    });
    // The original keeps its positions for the errors of later steps.
    let (mut fixed, mut texts) = (e.clone(), texts.into_iter());
    fixed.visit(&mut |part: &mut ast::Expr| {
        if let ast::Expr::Literal(literal, _) = part
            && let Some(text) = texts.next().flatten()
        {
            *literal = ast::Literal::String(text);
        }
    });
    Ok(fixed)
}

/// Whether an error is that of an invalid date or time, which the caller would not read yet.
fn is_input(code: SqlState) -> bool {
    [
        SqlState::INVALID_DATETIME,
        SqlState::DATETIME_OVERFLOW,
        SqlState::INVALID_TIME_ZONE_DISPLACEMENT,
        SqlState::INVALID_PARAMETER_VALUE,
    ]
    .contains(&code)
}
