//! The names of output columns that have no alias.

use crdb_settings::Dialect;
use crdb_sqlfront::ast;

use super::call::function_name;

/// Returns PostgreSQL's default name for an output column without an alias.
pub(super) fn output_name(e: &ast::Expr, dialect: Dialect) -> String {
    let output_name = |e| output_name(e, dialect);
    let is_exact = dialect.rules().has_postgres_grammar;
    match e {
        // A cast of a literal, a cast or a CASE is named after its type.
        ast::Expr::Cast { expr, ty, .. } if !keeps_name(expr, dialect) => {
            match ty.name.last().as_str() {
                "int" if is_exact => "int4".to_owned(),
                name => name.to_owned(),
            }
        }
        ast::Expr::Column(reference) => reference.column().value.clone(),
        ast::Expr::Function(call) => {
            let name = function_name(&call.name);
            name.rsplit('.').next().unwrap_or(&name).to_owned()
        }
        ast::Expr::Cast { expr, .. } => output_name(expr),
        ast::Expr::Case { otherwise, .. } => match otherwise.as_deref() {
            Some(otherwise) if keeps_name(otherwise, dialect) => output_name(otherwise),
            _ => "case".to_owned(),
        },
        ast::Expr::Array(..) | ast::Expr::ArraySubquery(..) => "array".to_owned(),
        ast::Expr::Exists { negated, .. } if !(*negated && is_exact) => "exists".to_owned(),
        ast::Expr::Literal(ast::Literal::Bool(_), _) if !is_exact => "bool".to_owned(),
        ast::Expr::Collate { expr, .. } | ast::Expr::Subscript { expr, .. } => output_name(expr),
        ast::Expr::AtTimeZone { .. } => "timezone".to_owned(),
        ast::Expr::Field { expr, field } if is_exact && field.value == ast::ALL_FIELDS => {
            output_name(expr)
        }
        ast::Expr::Field { field, .. } => field.value.clone(),
        ast::Expr::Row(..) => "row".to_owned(),
        ast::Expr::Subquery(query, _) => match first_branch(&query.body, is_exact) {
            ast::QueryBody::Values(_) if is_exact => "column1".to_owned(),
            ast::QueryBody::Select(select) => match select.items.first() {
                Some(ast::SelectItem::Expr { alias: Some(alias), .. }) => alias.value.clone(),
                Some(ast::SelectItem::Expr { expr, alias: None }) => output_name(expr),
                _ => "?column?".to_owned(),
            },
            _ => "?column?".to_owned(),
        },
        _ => "?column?".to_owned(),
    }
}

/// Whether an expression is named after the column of its last subquery. For a `*`, only the
/// analysis knows that name.
pub(super) fn is_named_by_subquery(e: &ast::Expr, dialect: Dialect) -> bool {
    match e {
        ast::Expr::Subquery(..) => dialect.rules().has_postgres_grammar,
        ast::Expr::Cast { expr, .. }
        | ast::Expr::Collate { expr, .. }
        | ast::Expr::Subscript { expr, .. }
        | ast::Expr::Case { otherwise: Some(expr), .. } => is_named_by_subquery(expr, dialect),
        _ => false,
    }
}

/// Returns the part of a query that names its columns. Only with `descends` can that be nested.
fn first_branch(mut body: &ast::QueryBody, descends: bool) -> &ast::QueryBody {
    loop {
        body = match body {
            ast::QueryBody::SetOp { left, .. } if descends => left.as_ref(),
            ast::QueryBody::Query(query) if descends => &query.body,
            _ => return body,
        };
    }
}

/// Whether an expression keeps its column name when it is cast.
fn keeps_name(e: &ast::Expr, dialect: Dialect) -> bool {
    let keeps_name = |e| keeps_name(e, dialect);
    match e {
        ast::Expr::Cast { expr, .. } => keeps_name(expr),
        ast::Expr::Case { otherwise, .. } => otherwise.as_deref().is_some_and(keeps_name),
        ast::Expr::Literal(..) => false,
        ast::Expr::Subquery(..) if dialect.rules().has_postgres_grammar => true,
        other => output_name(other, dialect) != "?column?",
    }
}
