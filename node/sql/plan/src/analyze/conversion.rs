//! The planning of the values that writes compute: generated columns, and the converted rows of an
//! ALTER COLUMN TYPE.
//!
//! Invariant: these values depend on the row alone, because index entries are found by computing
//! them again. A conversion therefore runs under the stored settings of its statement's session.

use std::sync::Arc;

use crdb_sql_catalog::alteration::{Alteration, Conversion, ConversionSettings};
use crdb_sql_catalog::dialect_mark::{self, StoredDialect};
use crdb_sql_catalog::{ColumnDesc, Identity, PathSource, SearchPath, TableDesc};
use crdb_sql_expr::{Env, Expr};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::datetime::{DateOrder, parse_zone};
use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::collate::{has_sort_key, stored_order_error};
use super::column::default_mismatch_error;
use super::context::AnalysisContext;
use super::enums::with_qualified_types;
use super::index::parse_stored;
use super::mutability::{
    has_postgres_markings, is_marked_mutable, is_mutable, unmarked_mutability_error,
};
use super::raw::{Typed, Unplanned, lower};
use super::scope::{Clause, stored_scope};
use super::types::has_session_input;
use crate::physical::{ConvertedColumn, RowConversion};

const DATE_ORDERS: [(DateOrder, &str); 3] =
    [(DateOrder::Mdy, "MDY"), (DateOrder::Dmy, "DMY"), (DateOrder::Ymd, "YMD")];

/// Returns the settings of a session that a conversion can depend on.
pub(super) fn conversion_settings(env: &Env) -> Result<ConversionSettings> {
    let order = DATE_ORDERS.iter().find(|(order, _)| *order == env.format.date_order);
    let StoredDialect(is_postgres, dialect_name) = StoredDialect::of(env.dialect);
    Ok(ConversionSettings {
        time_zone: env.vars.get("timezone")?.to_owned(),
        date_order: order.map_or("", |(_, name)| name).to_owned(),
        iso_intervals: env.format.iso_intervals,
        extra_float_digits: env.format.extra_float_digits,
        now_micros: env.format.now_micros,
        is_postgres,
        dialect_name,
        user: env.current_user().to_owned(),
        database: env.database.clone(),
        search_path: env.vars.get("search_path")?.to_owned(),
        role: env.rights.role()?,
        escape_bytes: env.format.escape_bytes,
    })
}

/// Returns the environment of the statement that started an alteration, at the catalog version of
/// `info`.
pub fn statement_env(info: AnalysisContext<'_>, settings: &ConversionSettings) -> Env {
    let mut env = info.neutral_env.clone();
    let order = DATE_ORDERS.iter().find(|(_, name)| *name == settings.date_order);
    let format = &mut env.format;
    parse_zone(&settings.time_zone).into_iter().for_each(|zone| format.zone = zone);
    order.into_iter().for_each(|(order, _)| format.date_order = *order);
    (format.iso_intervals, format.escape_bytes) = (settings.iso_intervals, settings.escape_bytes);
    format.enums = info.env.catalog.clone().map(|it| it as _);
    format.extra_float_digits = settings.extra_float_digits;
    (format.now_micros, env.statement_micros) = (settings.now_micros, settings.now_micros);
    env.set_dialect(StoredDialect(settings.is_postgres, settings.dialect_name.clone()).dialect());
    (env.user, env.database) = (settings.user.clone(), settings.database.clone());
    env.vars.set_fixed("timezone", settings.time_zone.clone());
    env.vars.set_fixed("search_path", settings.search_path.clone());
    (env.catalog, env.changes) = (info.env.catalog.clone(), Arc::default());
    env.identity = Identity::Role(settings.role);
    env.rights = env.catalog.as_ref().map(|it| env.rights_at(it)).unwrap_or_default();
    let source = PathSource {
        database: &settings.database,
        setting: &settings.search_path,
        dialect: env.dialect,
        user: &settings.user,
        rights: &env.rights,
        session: 0,
    };
    env.path = Arc::new(SearchPath::new(env.catalog.as_deref(), source));
    env
}

impl Analyzer<'_> {
    /// Analyzes a USING expression over the row of `table`.
    pub(super) fn transform_expression(
        &mut self,
        table: &Arc<TableDesc>,
        e: &ast::Expr,
    ) -> Result<Typed> {
        self.home = Some(table.database);
        self.expr(&mut stored_scope(table), e, Clause::Plain("transform expressions"))
    }

    /// Plans `conversions` of the rows of `table` to the types in `target`, if there are any.
    pub(super) fn row_conversion(
        &self,
        (table, target): (&Arc<TableDesc>, &TableDesc),
        alteration: &Alteration,
        conversions: &[Conversion],
    ) -> Result<Option<Arc<RowConversion>>> {
        let Some(settings) = alteration.settings.as_ref().filter(|_| !conversions.is_empty())
        else {
            return Ok(None);
        };
        let info = AnalysisContext { env: &statement_env(self.info, settings), ..self.info };
        let (mut analyzer, mut columns) =
            (Analyzer::new(info, self.snapshot, Vec::new()), Vec::new());
        for (at, column) in target.columns.iter().enumerate() {
            let Some(own) = conversions.iter().find(|it| it.column == column.id) else { continue };
            let value = if let Some(sql) = &column.generated {
                analyzer.generation_expression(table, column, &parse_stored(sql)?, false)?
            } else {
                let typed =
                    analyzer.transform_expression(table, &parse_stored(&own.expression)?)?;
                lower(analyzer.coerce(typed, column.spec, CastContext::Assignment)?)?
            };
            let key_name = own.keeps_values.then(|| column.name.clone());
            columns.push(ConvertedColumn { at, value, key_name });
        }
        Ok(Some(Arc::new(RowConversion { env: info.env.clone(), columns })))
    }

    /// Analyzes the expression of a generated column of `table`. A new one must be immutable.
    pub(super) fn generation_expression(
        &mut self,
        table: &Arc<TableDesc>,
        column: &ColumnDesc,
        e: &ast::Expr,
        is_new: bool,
    ) -> Result<Expr> {
        let region_type = self.snapshot.region_type(table.database);
        let (mark, e) = dialect_mark::split(e);
        let qualified = match e {
            // The assignment below would read it with the session's settings.
            ast::Expr::Literal(ast::Literal::String(_), _) if has_session_input(column.spec.ty) => {
                parse_stored(&format!("{e}::{}", column.spec.ty.format_name()))?
            }
            ast::Expr::Case { .. }
                if region_type.is_some_and(|it| it.is_used_by(column.spec.ty)) =>
            {
                let e = super::locality::with_region_literals(e.clone())?;
                with_qualified_types(self.info, self.snapshot, table.database, &e)?
            }
            _ => with_qualified_types(self.info, self.snapshot, table.database, e)?,
        };
        let qualified = dialect_mark::marked(qualified, mark);
        let typed =
            self.stored_expression(table, &qualified, "column generation expressions", is_new)?;
        let invalid = |message: &str| SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message);
        if typed.expr.has(|part| matches!(part, Unplanned::Subquery(_))) {
            let message = "cannot use subquery in column generation expression";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if has_sort_key(&typed.expr) {
            return Err(stored_order_error("generated columns"));
        }
        let (found, goes_by_markings) = (typed.ty(), has_postgres_markings(mark));
        let not_immutable = || invalid("generation expression is not immutable");
        // PostgreSQL does not look at the cast to the column's type.
        if is_new && goes_by_markings && is_marked_mutable(table, &typed.expr) {
            return Err(not_immutable());
        }
        let value = self
            .as_stored(&qualified, |it, _| it.coerce(typed, column.spec, CastContext::Assignment));
        let value = value.map_err(|error| default_mismatch_error(error, column, found))?;
        if is_new && found != SqlType::Unknown && is_mutable(table, &value) {
            return Err(match goes_by_markings {
                true => unmarked_mutability_error("generated columns"),
                false => not_immutable(),
            });
        }
        let (value, mut read) = (lower(value)?, Vec::new());
        value.columns(&mut read);
        let mut read = read.into_iter().filter_map(|at| table.columns.get(at));
        let Some(other) = read.find(|it| it.generated.is_some()) else { return Ok(value) };
        let name = &other.name;
        Err(invalid(&format!(
            "cannot use generated column \"{name}\" in column generation expression"
        ))
        .with_detail("A generated column cannot reference another generated column."))
    }

    /// Plans the generated columns of a table, each with its position.
    pub(super) fn generated_columns(
        &mut self,
        table: &Arc<TableDesc>,
    ) -> Result<Vec<(usize, Expr)>> {
        let mut planned = Vec::new();
        for (at, column) in table.columns.iter().enumerate() {
            let Some(sql) = &column.generated else { continue };
            planned
                .push((at, self.generation_expression(table, column, &parse_stored(sql)?, false)?));
        }
        Ok(planned)
    }
}
