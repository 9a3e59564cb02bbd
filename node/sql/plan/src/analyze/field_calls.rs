//! Calls that are written as fields. In PostgreSQL, `t.f` and `(t).f` mean `f(t)` if `t` has no
//! column `f`.

use crdb_sql_expr::func::{agg, procs};
use crdb_sqlfront::ast::{self, ALL_FIELDS};
use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::raw::Typed;
use super::scope::{Clause, Scope};

/// PostgreSQL's functions that take a row as their only argument. Any other name after a row, even
/// that of a type such as `name`, is a missing column.
const ROW_FUNCTIONS: &str = "array_agg concat count cume_dist dense_rank first_value hash_record \
    json_agg json_build_array json_build_object jsonb_agg jsonb_build_array jsonb_build_object lag \
    last_value lead mode num_nonnulls num_nulls percent_rank pg_collation_for \
    pg_column_compression pg_column_size pg_typeof quote_literal quote_nullable rank record_out \
    record_send row_to_json to_json to_jsonb";

fn takes_row(name: &str) -> bool {
    ROW_FUNCTIONS.split_whitespace().any(|it| it == name)
}

/// Whether a function or a type has this name. GREATEST and LEAST are syntax in PostgreSQL.
fn is_callable(name: &str) -> bool {
    takes_row(name)
        || name == "unnest"
        || agg::is_aggregate(name)
        || SqlType::from_name(name).is_some()
        || !matches!(name, "greatest" | "least") && !procs::candidates(name).is_empty()
}

/// Whether an expression is a column or a whole row, whose analysis can be repeated.
fn is_reference(e: &ast::Expr) -> bool {
    match e {
        ast::Expr::Field { expr, field } => field.value == ALL_FIELDS && is_reference(expr),
        other => matches!(other, ast::Expr::Column(_)),
    }
}

impl Analyzer<'_> {
    /// Analyzes `t.f`, which names no column, as a call. Returns `None` if no function fits.
    pub(super) fn column_as_call(
        &mut self,
        scope: &mut Scope,
        reference: &ast::ColumnRef,
        clause: Clause,
    ) -> Result<Option<Typed>> {
        let (table, name) = (reference.qualifier(), reference.column());
        if !self.has_postgres_overloads() || table.is_empty() || !is_callable(name.as_str()) {
            return Ok(None);
        }
        let Ok(Some(row)) = self.whole_row(scope, table) else { return Ok(None) };
        // Without the `*`, a column that has the name of its table would be meant.
        let arg = ast::Expr::Field {
            expr: Box::new(ast::Expr::Column(ast::ColumnRef { parts: table.to_vec() })),
            field: ast::Ident::synthetic(ALL_FIELDS),
        };
        self.field_as_call(scope, (&arg, row.ty()), name, clause)
    }

    /// Analyzes `(arg).name`, which names no field of type `ty`, as a call. Returns `None` if no
    /// function fits.
    pub(super) fn field_as_call(
        &mut self,
        scope: &mut Scope,
        (arg, ty): (&ast::Expr, SqlType),
        name: &ast::Ident,
        clause: Clause,
    ) -> Result<Option<Typed>> {
        let may_fit =
            if ty.is_row() { takes_row(name.as_str()) } else { is_callable(name.as_str()) };
        if !self.has_postgres_overloads() || !may_fit {
            return Ok(None);
        }
        let refused = |place: &str| {
            SqlError::unsupported(format!("a function that is written as a field {place}"))
                .with_hint(format!("Write {}(...).", name.value))
                .with_position(name.pos.0)
        };
        if !is_reference(arg) {
            return Err(refused("of an expression"));
        }
        // A stored text would change its meaning when a column gets that name.
        let is_stored = self.bindings.is_some()
            || self.home.is_some()
            || self.views.is_definition
            || !self.views.open.is_empty();
        let call = ast::FunctionCall::new(
            ast::ObjectName::unqualified(name.clone()),
            ast::FunctionArgs::List(vec![arg.clone()]),
        );
        match self.function_call(scope, &call, clause) {
            Err(error) if error.code == SqlState::UNDEFINED_FUNCTION && !ty.is_row() => Ok(None),
            Ok(_) if is_stored => Err(refused("in a stored definition")),
            result => result.map(Some),
        }
    }
}
