//! The implementations of functions that describe tables, indexes, constraints and sequences.

use crdb_settings::Dialect;
use crdb_sql_catalog::definition::{Style, column_list};
use crdb_sql_catalog::split_relation_name;
use crdb_value::names::quote_ident;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::builtin::{bool_at, int_at, str_at};
use crate::EvalCtx;

pub(super) fn oid_at(args: &[Datum]) -> u32 {
    u32::try_from(int_at(args, 0)).unwrap_or(0)
}

/// Implements `pg_table_is_visible`: whether a relation's unqualified name resolves to it. An index
/// is visible if its table is. Returns `None` if the relation does not exist.
pub(super) fn table_is_visible(ctx: &EvalCtx<'_>, oid: u32) -> Option<bool> {
    let oid = ctx.env.catalog.as_ref()?.shown_index(oid).map_or(oid, |(table, _)| table.oid());
    let names = ctx.env.format.names.as_ref()?;
    Some(split_relation_name(&names.relation_name(oid)?, ctx.env.dialect).len() == 1)
}

/// Implements `pg_get_indexdef`: the definition of an index, or of one of its columns.
pub(super) fn index_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Option<Datum> {
    let catalog = ctx.env.catalog.as_ref()?;
    let (table, index) = catalog.shown_index(oid_at(args))?;
    let style = Style { dialect: ctx.env.dialect, pretty: bool_at(args, 2) };
    Some(Datum::text(match usize::try_from(int_at(args, 1)) {
        Ok(number @ 1..) => match index.key.get(number - 1) {
            Some(part) => style.key_value(table, part),
            None => column_list(table, &[*index.stored.get(number - 1 - index.key.len())?]),
        },
        _ => style.index((catalog, &ctx.env.path), table, &index),
    }))
}

/// Implements `pg_get_constraintdef`.
pub(super) fn constraint_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Option<Datum> {
    let (catalog, oid) = (ctx.env.catalog.as_ref()?, oid_at(args));
    let style = Style { dialect: ctx.env.dialect, pretty: bool_at(args, 1) };
    let Some(table) = catalog.owning_table(oid) else {
        let check = catalog.domain_check(oid)?;
        let validity = if check.is_not_valid { " NOT VALID" } else { "" };
        let condition = style.domain_condition(&check.expression);
        return Some(Datum::text(format!("CHECK ({condition}){validity}")));
    };
    let constraint = table.shown_constraints(Dialect::CockroachDb).find(|it| it.oid() == oid)?;
    Some(Datum::text(style.constraint((catalog, &ctx.env.path), table, &constraint)))
}

/// Implements `pg_get_expr`. The catalog's columns hold expressions as SQL already.
pub(super) fn expression_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Datum {
    let (stored, dialect) = (str_at(args, 0), ctx.env.dialect);
    if dialect.rules().has_postgres_catalogs && bool_at(args, 2) && stored.starts_with('(') {
        return Datum::text(Style { dialect, pretty: true }.expression(stored));
    }
    Datum::text(stored)
}

/// Implements `pg_get_serial_sequence`: the qualified name of the sequence that a column owns.
pub(super) fn serial_sequence(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let relation = Datum::decode_text(SqlType::Regclass, str_at(args, 0), &ctx.env.format)?;
    let Some(catalog) = &ctx.env.catalog else { return Ok(Datum::Null) };
    let Some(table) = catalog.table_by_id(oid_at(&[relation]).into()) else {
        return Ok(Datum::Null);
    };
    let name = str_at(args, 1);
    let column =
        table.column_index(name).and_then(|at| table.columns.get(at)).ok_or_else(|| {
            let message =
                format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
    let sequence = catalog.serial_sequence(table, column);
    Ok(sequence.map_or(Datum::Null, |it| {
        Datum::text(ctx.env.path.qualified_text(catalog, it.schema(), &it.name))
    }))
}

/// Implements `pg_get_viewdef`, for an OID or a name.
pub(super) fn view_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let oid = match args.first() {
        Some(Datum::Text(name)) => {
            oid_at(&[Datum::decode_text(SqlType::Regclass, name, &ctx.env.format)?])
        }
        _ => oid_at(args),
    };
    let Some(catalog) = &ctx.env.catalog else { return Ok(Datum::Null) };
    let view = catalog.table_by_id(oid.into());
    view.map_or(Ok(Datum::Null), |view| catalog.view_definition(view, ctx.env.dialect))
}

/// Implements `pg_get_partkeydef`.
pub(super) fn partition_key_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Datum {
    let table = ctx.env.catalog.as_ref().and_then(|it| it.table_by_id(oid_at(args).into()));
    table.and_then(|it| it.partition_key_text()).map_or(Datum::Null, Datum::text)
}

/// Implements `pg_get_partition_constraintdef`.
pub(super) fn partition_constraint_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(catalog) = &ctx.env.catalog else { return Ok(Datum::Null) };
    let Some(table) = catalog.table_by_id(oid_at(args).into()) else { return Ok(Datum::Null) };
    Ok(catalog.partition_constraint_text(table, &ctx.env.format)?.map_or(Datum::Null, Datum::text))
}

/// Implements `pg_partition_ancestors`: a partition and its table, a partitioned table alone, or
/// the same for an index.
pub(super) fn partition_ancestors(ctx: &EvalCtx<'_>, args: &[Datum]) -> Vec<Datum> {
    let (Some(catalog), oid) = (&ctx.env.catalog, oid_at(args)) else { return Vec::new() };
    let (table, parent) = match (catalog.table_by_id(oid.into()), catalog.shown_index(oid)) {
        (Some(table), _) => (&**table, catalog.partitioned_table_of(table).map(|it| it.oid())),
        (_, Some((table, _))) => (table, catalog.inherited_from(table, oid)),
        _ => return Vec::new(),
    };
    let own = (parent.is_some() || table.is_partitioned_table()).then_some(oid);
    own.into_iter().chain(parent).map(Datum::Oid).collect()
}

/// Implements `pg_get_ruledef`. The only rules stand for the queries of views, and have their OIDs.
pub(super) fn rule_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(catalog) = &ctx.env.catalog else { return Ok(Datum::Null) };
    let Some(view) = catalog.table_by_id(oid_at(args).into()) else { return Ok(Datum::Null) };
    let name = [catalog.schema_name(view.schema), &view.name].map(quote_ident).join(".");
    Ok(catalog.view_text(view, ctx.env.dialect)?.map_or(Datum::Null, |query| {
        Datum::text(format!("CREATE RULE \"_RETURN\" AS ON SELECT TO {name} DO INSTEAD {query};"))
    }))
}

/// Formats the name of an enum or its array type.
pub(super) fn user_type_text(ctx: &EvalCtx<'_>, oid: u32) -> Option<String> {
    ctx.env.path.type_text(ctx.env.catalog.as_ref()?, oid)
}

/// Implements `pg_type_is_visible`. Returns `None` if the type does not exist.
pub(super) fn type_is_visible(ctx: &EvalCtx<'_>, oid: u32) -> Option<bool> {
    SqlType::from_oid(oid).map(|_| true).or_else(|| {
        let catalog = ctx.env.catalog.as_ref()?;
        Some(ctx.env.path.finds_type(catalog, catalog.type_by_oid(oid)?))
    })
}
