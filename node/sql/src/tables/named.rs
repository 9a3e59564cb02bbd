//! `pg_cursors` and `pg_prepared_statements`, which list the objects of the reading session.

use std::sync::atomic::Ordering;

use crdb_sql_plan::named::NamedStatement;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::pg_catalog::table;
use super::virtual_table::{VirtualTable, int, oid, text};

pub(super) const TABLES: &[VirtualTable] = &[
    table(
        12_077,
        "pg_cursors",
        &[
            ("name", S::Text),
            ("statement", S::Text),
            ("is_holdable", S::Bool),
            ("is_binary", S::Bool),
            ("is_scrollable", S::Bool),
            ("creation_time", S::TimestampTz),
        ],
        cursors,
    ),
    table(
        12_095,
        "pg_prepared_statements",
        &[
            ("name", S::Text),
            ("statement", S::Text),
            ("prepare_time", S::TimestampTz),
            ("parameter_types", S::Array(&S::Regtype)),
            ("from_sql", S::Bool),
            ("generic_plans", S::Int8),
            ("custom_plans", S::Int8),
        ],
        |info| Ok(info.effects.statements.list().into_iter().map(statement_row).collect()),
    ),
];

fn cursors(info: &SessionInfo) -> Result<Vec<Row>> {
    let rows = info.effects.cursors.list().into_iter().map(|cursor| {
        vec![
            text(cursor.name.as_str()),
            text(cursor.statement.as_str()),
            Datum::Bool(cursor.is_holdable),
            Datum::Bool(cursor.is_binary),
            Datum::Bool(cursor.is_scrollable),
            Datum::TimestampTz(cursor.micros.into()),
        ]
    });
    Ok(rows.collect())
}

fn statement_row((name, statement): (String, NamedStatement)) -> Row {
    let NamedStatement { prepared, prepare_text, micros, executions } = statement;
    let types = prepared.iter().flat_map(|it| &it.param_types).map(|ty| oid(ty.oid()));
    // Other sessions may share the statement.
    let custom =
        prepared.as_ref().map_or(0, |it| it.custom_plans.load(Ordering::Relaxed)).min(executions);
    let own_text = prepared.as_ref().map_or("", |it| &it.parsed.text);
    vec![
        text(name),
        text(prepare_text.as_deref().unwrap_or(own_text)),
        Datum::TimestampTz(micros.into()),
        Datum::array(S::Regtype, types.collect()),
        Datum::Bool(prepare_text.is_some()),
        int(executions - custom),
        int(custom),
    ]
}
