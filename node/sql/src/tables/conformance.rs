//! The tables about conformance and residency. Each read is a fresh check of the whole cluster.

use crdb_proto::admin::{ResidencyVerdict, ZoneConformance};
use crdb_sql_schema::SchemaChanger;
use crdb_value::system_names::{CRDB_INTERNAL, SYSTEM};
use crdb_value::{Datum, Result, Row, SqlType as S};
use crdb_zoneconfig::residency::METHOD;
use crdb_zoneconfig::split_zone_id;
use futures::FutureExt as _;

use super::virtual_table::{Rows, VirtualTable, int, text};

pub(super) const OF_SYSTEM: &[VirtualTable] = &[
    VirtualTable {
        schema: SYSTEM,
        name: "replication_stats",
        oid: 14_102,
        columns: &[
            ("zone_id", S::Int8),
            ("subzone_id", S::Int8),
            ("target", S::Text),
            ("total_ranges", S::Int8),
            ("unavailable_ranges", S::Int8),
            ("under_replicated_ranges", S::Int8),
            ("over_replicated_ranges", S::Int8),
            ("violating_ranges", S::Int8),
            ("applied_at", S::TimestampTz),
            ("ranges_to_go", S::Int8),
            ("unsatisfiable", S::Text),
        ],
        rows: Rows::Reported(|node, _| rows(&node.schema, stats).boxed()),
    },
    VirtualTable {
        schema: SYSTEM,
        name: "replication_constraint_stats",
        oid: 14_103,
        columns: &[
            ("zone_id", S::Int8),
            ("subzone_id", S::Int8),
            ("target", S::Text),
            ("type", S::Text),
            ("config", S::Text),
            ("violating_ranges", S::Int8),
            ("range_ids", S::Array(&S::Int8)),
            ("explanation", S::Text),
        ],
        rows: Rows::Reported(|node, _| rows(&node.schema, constraint_stats).boxed()),
    },
    VirtualTable {
        schema: SYSTEM,
        name: "replication_critical_localities",
        oid: 14_104,
        columns: &[
            ("zone_id", S::Int8),
            ("subzone_id", S::Int8),
            ("target", S::Text),
            ("locality", S::Text),
            ("at_risk_ranges", S::Int8),
        ],
        rows: Rows::Reported(|node, _| rows(&node.schema, critical_localities).boxed()),
    },
];

pub(super) const OF_CRDB_INTERNAL: &[VirtualTable] = &[
    VirtualTable {
        schema: CRDB_INTERNAL,
        name: "zone_residency",
        oid: 14_051,
        columns: &[
            ("zone_id", S::Int8),
            ("subzone_id", S::Int8),
            ("target", S::Text),
            ("verdict", S::Text),
            ("inside_since", S::TimestampTz),
            ("recorded_since", S::TimestampTz),
            ("summary", S::Text),
            ("method", S::Text),
        ],
        rows: Rows::Reported(|node, _| rows(&node.schema, residency).boxed()),
    },
    VirtualTable {
        schema: CRDB_INTERNAL,
        name: "zone_residency_history",
        oid: 14_052,
        columns: &[
            ("zone_id", S::Int8),
            ("subzone_id", S::Int8),
            ("target", S::Text),
            ("ordinal", S::Int8),
            ("kind", S::Text),
            ("started", S::TimestampTz),
            ("ended", S::TimestampTz),
            ("actor", S::Text),
            ("node_id", S::Int8),
            ("range_ids", S::Array(&S::Int8)),
            ("detail", S::Text),
        ],
        rows: Rows::Reported(|node, _| rows(&node.schema, history).boxed()),
    },
    VirtualTable {
        schema: CRDB_INTERNAL,
        name: "database_survival",
        oid: 14_190,
        columns: super::regions::SURVIVAL_COLUMNS,
        rows: Rows::Reported(|node, _| super::regions::survival_rows(&node.schema).boxed()),
    },
];

/// Returns the rows that `of` builds for each zone, prefixed by the columns that identify the zone.
async fn rows(schema: &SchemaChanger, of: fn(ZoneConformance) -> Vec<Row>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (_, zone) in schema.conformance(&[]).await?.zones {
        let (id, subzone) = split_zone_id(zone.zone_id);
        let name = [int(id), int(subzone), text(zone.name.as_str())];
        rows.extend(of(zone).into_iter().map(|row| name.iter().cloned().chain(row).collect()));
    }
    Ok(rows)
}

fn stats(zone: ZoneConformance) -> Vec<Row> {
    let Some(ranges) = zone.ranges else { return Vec::new() };
    vec![vec![
        int(ranges.total),
        int(ranges.unavailable),
        int(ranges.under_replicated),
        int(ranges.over_replicated),
        int(ranges.constraint_violations),
        time(zone.applied_at_nanos),
        int(zone.ranges_to_go),
        text_or_null(zone.unsatisfiable),
    ]]
}

fn constraint_stats(zone: ZoneConformance) -> Vec<Row> {
    let violations = zone.violations.into_iter().filter(|it| !it.constraint.is_empty());
    violations
        .map(|it| {
            let why = text_or_null(it.explanation);
            vec![text(it.kind), text(it.constraint), int(it.ranges), ids(it.range_ids), why]
        })
        .collect()
}

fn critical_localities(zone: ZoneConformance) -> Vec<Row> {
    zone.critical_localities.into_iter().map(|it| vec![text(it.locality), int(it.ranges)]).collect()
}

fn residency(zone: ZoneConformance) -> Vec<Row> {
    let residency = zone.residency.unwrap_or_default();
    let verdict = match residency.verdict() {
        ResidencyVerdict::ResidencyUnknown => "unknown",
        ResidencyVerdict::Unconstrained => "unconstrained",
        ResidencyVerdict::AlwaysInside => "always inside",
        ResidencyVerdict::Inside => "inside",
        ResidencyVerdict::Outside => "outside",
    };
    vec![vec![
        text(verdict),
        time(residency.inside_since_nanos),
        time(residency.recorded_since_nanos),
        text(residency.summary),
        text(METHOD),
    ]]
}

fn history(zone: ZoneConformance) -> Vec<Row> {
    let events = zone.residency.unwrap_or_default().history.into_iter().enumerate();
    let rows = events.map(|(at, event)| {
        let node = if event.node_id == 0 { Datum::Null } else { int(event.node_id) };
        vec![
            int(at + 1),
            text(event.kind),
            time(event.from_nanos),
            time(event.until_nanos),
            text_or_null(event.actor),
            node,
            ids(event.range_ids),
            text(event.detail),
        ]
    });
    rows.collect()
}

fn time(nanos: u64) -> Datum {
    let micros = i64::try_from(nanos / 1000).ok().filter(|_| nanos > 0);
    micros.map_or(Datum::Null, |it| Datum::TimestampTz(it.into()))
}

fn text_or_null(value: String) -> Datum {
    if value.is_empty() { Datum::Null } else { text(value) }
}

fn ids(ids: Vec<u64>) -> Datum {
    Datum::array(S::Int8, ids.into_iter().map(int).collect())
}
