//! `pg_timezone_names`, the zones of the time zone database with their current offsets.

use crdb_sql_runtime::context::SessionInfo;
use crdb_value::civil::SECOND;
use crdb_value::datetime::{is_daylight_saving, named_zones, offset_seconds, zone_abbreviation};
use crdb_value::{Datum, Interval, Result, Row, SqlType as S};

use super::virtual_table::{VirtualTable, table, text};

pub(super) const TABLES: &[VirtualTable] = &[table(
    12_223,
    "pg_timezone_names",
    &[("name", S::Text), ("abbrev", S::Text), ("utc_offset", S::Interval), ("is_dst", S::Bool)],
    names,
)];

fn names(info: &SessionInfo) -> Result<Vec<Row>> {
    let now = info.env.statement_micros;
    let rows = named_zones().map(|(name, zone)| {
        let micros = i64::from(offset_seconds(&zone, now)) * SECOND;
        vec![
            text(name),
            text(zone_abbreviation(&zone, now)),
            Datum::Interval(Interval { months: 0, days: 0, micros }),
            Datum::Bool(is_daylight_saving(&zone, now)),
        ]
    });
    Ok(rows.collect())
}
