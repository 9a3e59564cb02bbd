//! SHOW CLUSTER SETTING and the lists of all settings.

use std::time::Duration;

use crdb_settings::{Definition, Kind, all, find, parse_duration};
use crdb_sql_plan::physical::Column;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Interval, Result, Row, SqlError, SqlState, SqlType as S};

/// The columns of SHOW CLUSTER SETTINGS and `crdb_internal.cluster_settings`.
pub(crate) const COLUMNS: [(&str, S); 7] = [
    ("variable", S::Text),
    ("value", S::Text),
    ("setting_type", S::Text),
    ("public", S::Bool),
    ("description", S::Text),
    ("default_value", S::Text),
    ("origin", S::Text),
];

pub(crate) fn setting(name: &str) -> Result<&'static Definition> {
    find(name).ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unknown cluster setting '{name}'"))
            .with_hint(match name {
                "kv.gc.ttl" => "Use ALTER RANGE default CONFIGURE ZONE USING gc.ttlseconds = ...",
                _ => "SHOW ALL CLUSTER SETTINGS lists the available settings.",
            })
    })
}

/// The column of SHOW CLUSTER SETTING.
pub(super) fn column(name: &str) -> Result<Column> {
    let ty = match setting(name)?.kind {
        Kind::Bool => S::Bool,
        Kind::Int { .. } => S::Int8,
        Kind::Float => S::Float8,
        Kind::Duration { .. } | Kind::DurationUpTo { .. } => S::Interval,
        Kind::ByteSize { .. }
        | Kind::Enum(_)
        | Kind::Version
        | Kind::OptionalVersion
        | Kind::Window
        | Kind::Rules
        | Kind::Names
        | Kind::Networks { .. } => S::Text,
    };
    Ok(Column::new(name, ty))
}

/// The value of a setting, with the type of its column.
pub(super) fn value(info: &SessionInfo, name: &str) -> Result<Datum> {
    let setting = setting(name)?;
    let (text, _) = info.node.settings.display_value(setting);
    Ok(match setting.kind {
        Kind::Bool => Datum::Bool(text == "true"),
        Kind::Int { .. } => Datum::Int(text.parse().unwrap_or_default()),
        Kind::Float => Datum::Float(text.parse().unwrap_or_default()),
        Kind::Duration { .. } | Kind::DurationUpTo { .. } => {
            let micros = parse_duration(&text).as_ref().map_or(0, Duration::as_micros);
            let micros = i64::try_from(micros).unwrap_or(i64::MAX);
            Datum::Interval(Interval { months: 0, days: 0, micros })
        }
        Kind::ByteSize { .. }
        | Kind::Enum(_)
        | Kind::Version
        | Kind::OptionalVersion
        | Kind::Window
        | Kind::Rules
        | Kind::Names
        | Kind::Networks { .. } => Datum::text(text),
    })
}

/// All settings as rows.
pub(crate) fn rows(info: &SessionInfo, also_internal: bool) -> Vec<Row> {
    let listed = all().iter().filter(|setting| also_internal || setting.public);
    let row = |setting: &Definition| {
        let (value, overridden) = info.node.settings.display_value(setting);
        vec![
            Datum::text(setting.name),
            Datum::text(value),
            Datum::text(setting.kind.letter()),
            Datum::Bool(setting.public),
            Datum::text(setting.description),
            Datum::text(setting.default),
            Datum::text(if overridden { "override" } else { "default" }),
        ]
    };
    listed.map(row).collect()
}
