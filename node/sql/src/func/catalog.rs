//! The implementations of functions that describe tables, indexes, constraints and sequences.

use crdb_settings::Dialect;
use crdb_value::names::quote_ident;
use crdb_value::system_names::PUBLIC;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::builtin::{bool_at, int_at, str_at};
use crate::catalog::definition::{Style, column_list};
use crate::expr::EvalCtx;

pub(super) fn oid_at(args: &[Datum]) -> u32 {
    u32::try_from(int_at(args, 0)).unwrap_or(0)
}

/// Implements `pg_table_is_visible`: whether a relation's unqualified name resolves to it. An index
/// is visible if its table is. Returns `None` if the relation does not exist.
pub(super) fn table_is_visible(ctx: &EvalCtx<'_>, oid: u32) -> Option<bool> {
    let oid = ctx.env.catalog.as_ref()?.shown_index(oid).map_or(oid, |(table, _)| table.oid());
    let names = ctx.env.format.names.as_ref()?;
    Some(names.relation_oid(&names.relation_name(oid)?) == Some(oid))
}

/// Implements `pg_get_indexdef`: the definition of an index, or of one of its columns.
pub(super) fn index_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Option<Datum> {
    let (table, index) = ctx.env.catalog.as_ref()?.shown_index(oid_at(args))?;
    let style = Style { dialect: ctx.env.dialect, pretty: bool_at(args, 2) };
    Some(Datum::text(match usize::try_from(int_at(args, 1)) {
        Ok(number @ 1..) => match index.key.get(number - 1) {
            Some(part) => style.key_value(table, part),
            None => column_list(table, &[*index.stored.get(number - 1 - index.key.len())?]),
        },
        _ => style.index(&ctx.env.database, table, &index),
    }))
}

/// Implements `pg_get_constraintdef`.
pub(super) fn constraint_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Option<Datum> {
    let (catalog, oid) = (ctx.env.catalog.as_ref()?, oid_at(args));
    let table = catalog.owning_table(oid)?;
    let constraint = table.shown_constraints(Dialect::CockroachDb).find(|it| it.oid() == oid)?;
    let style = Style { dialect: ctx.env.dialect, pretty: bool_at(args, 1) };
    Some(Datum::text(style.constraint(catalog, table, &constraint)))
}

/// Implements `pg_get_expr`. The catalog's columns hold expressions as SQL already.
pub(super) fn expression_text(ctx: &EvalCtx<'_>, args: &[Datum]) -> Datum {
    let (stored, dialect) = (str_at(args, 0), ctx.env.dialect);
    if dialect == Dialect::PostgreSql && bool_at(args, 2) && stored.starts_with('(') {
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
    let column = table.columns.iter().find(|column| column.name == name).ok_or_else(|| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })?;
    let sequence = catalog.serial_sequence(table, column);
    Ok(sequence
        .map_or(Datum::Null, |it| Datum::text(format!("{PUBLIC}.{}", quote_ident(&it.name)))))
}
