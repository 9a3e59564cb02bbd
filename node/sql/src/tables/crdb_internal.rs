//! The `crdb_internal` tables, which show the state of ranges, nodes and sessions.

use crdb_sql_expr::func::{CRDB_VERSION, version_text};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::Activity;
use crdb_value::system_names::CRDB_INTERNAL;
use crdb_value::{Datum, Result, Row, SqlType as S};
use futures::FutureExt as _;

use super::activity::{QUERIES, SESSIONS, TRANSACTIONS, table_rows};
use super::roles::audit_settings;
use super::virtual_table::{Rows, VirtualTable};
use super::{backups, jobs, nodes, protections, settings, statement_stats, zones};
use crate::tables::locks;
use crate::tables::ranges::{INTERNAL, internal_rows};

/// The number of columns of `ranges_no_leases`, which are the leading columns of `ranges`.
const WITHOUT_LEASES: usize = 11;

const fn table(
    oid: u32,
    name: &'static str,
    columns: &'static [(&'static str, S)],
    rows: Rows,
) -> VirtualTable {
    VirtualTable { schema: CRDB_INTERNAL, name, oid, columns, rows }
}

/// The columns of `ranges_no_leases`.
const RANGES: [(&str, S); WITHOUT_LEASES] = [
    ("range_id", S::Int8),
    ("start_key", S::Bytea),
    ("start_pretty", S::Text),
    ("end_key", S::Bytea),
    ("end_pretty", S::Text),
    ("replicas", S::Array(&S::Int8)),
    ("replica_localities", S::Array(&S::Text)),
    ("voting_replicas", S::Array(&S::Int8)),
    ("non_voting_replicas", S::Array(&S::Int8)),
    ("learner_replicas", S::Array(&S::Int8)),
    ("split_enforced_until", S::Timestamp),
];

const RANGES_WITH_LEASES: [(&str, S); WITHOUT_LEASES + 2] = {
    let mut columns = [("", S::Int8); WITHOUT_LEASES + 2];
    let (front, _) = columns.split_at_mut(WITHOUT_LEASES);
    front.copy_from_slice(&RANGES);
    columns[WITHOUT_LEASES] = ("lease_holder", S::Int8);
    columns[WITHOUT_LEASES + 1] = ("range_size", S::Int8);
    columns
};

const SETTINGS: [(&str, S); settings::COLUMNS.len()] = {
    let mut columns = settings::COLUMNS;
    columns[2] = ("type", S::Text);
    columns
};

/// Builds the row source of a table of sessions, queries or transactions.
macro_rules! activity {
    ($what:ident, $local:literal) => {
        Rows::Fetched(|info| table_rows(info, Activity::$what, $local).map(Ok).boxed())
    };
}

pub(super) const TABLES: &[VirtualTable] = &[
    table(14_005, "cluster_queries", QUERIES, activity!(Queries, false)),
    table(14_006, "cluster_sessions", SESSIONS, activity!(Sessions, false)),
    table(14_007, "cluster_transactions", TRANSACTIONS, activity!(Transactions, false)),
    table(14_008, "node_queries", QUERIES, activity!(Queries, true)),
    table(14_009, "node_sessions", SESSIONS, activity!(Sessions, true)),
    table(14_010, "node_transactions", TRANSACTIONS, activity!(Transactions, true)),
    table(
        14_004,
        "cluster_locks",
        &locks::COLUMNS,
        Rows::Fetched(|info| locks::rows(info).boxed()),
    ),
    table(
        14_071,
        "cluster_lock_waits",
        &locks::WAIT_COLUMNS,
        Rows::Fetched(|info| locks::wait_rows(info).boxed()),
    ),
    table(
        14_072,
        "cluster_statement_stats",
        &statement_stats::COLUMNS,
        Rows::Fetched(|info| statement_stats::rows(info).map(Ok).boxed()),
    ),
    table(
        14_003,
        "cluster_settings",
        &SETTINGS,
        Rows::Computed(|info| Ok(settings::rows(info, true))),
    ),
    table(
        14_016,
        "node_build_info",
        &[("node_id", S::Int8), ("field", S::Text), ("value", S::Text)],
        Rows::Computed(build_info),
    ),
    table(
        14_073,
        "audit_settings",
        &[("kind", S::Text), ("name", S::Text), ("reads", S::Bool), ("writes", S::Bool)],
        Rows::Computed(|info| Ok(audit_settings(info))),
    ),
    table(
        14_074,
        "external_connection_grants",
        &[("connection_name", S::Text), ("grantee", S::Text)],
        Rows::Reported(|node, info| backups::connection_grants(&node.backups, info).boxed()),
    ),
    table(14_017, "jobs", &jobs::COLUMNS, Rows::Fetched(|info| jobs::rows(info, None).boxed())),
    table(
        14_070,
        "protected_timestamps",
        &protections::COLUMNS,
        Rows::Reported(|node, info| protections::rows(&node.backups, info).boxed()),
    ),
    table(14_011, "zones", &zones::INTERNAL, Rows::Computed(|info| Ok(zones::internal_rows(info)))),
    table(14_012, "gossip_nodes", &nodes::GOSSIP_NODES, Rows::Computed(nodes::gossip_nodes)),
    table(
        14_013,
        "gossip_liveness",
        &nodes::GOSSIP_LIVENESS,
        Rows::Computed(nodes::gossip_liveness),
    ),
    table(14_014, "kv_node_status", &nodes::KV_NODE_STATUS, Rows::Computed(nodes::kv_node_status)),
    table(
        14_015,
        "kv_store_status",
        &nodes::KV_STORE_STATUS,
        Rows::Computed(nodes::kv_store_status),
    ),
    table(
        14_001,
        "ranges",
        &RANGES_WITH_LEASES,
        Rows::Fetched(|info| internal_rows(info, &INTERNAL).boxed()),
    ),
    table(
        14_002,
        "ranges_no_leases",
        &RANGES,
        Rows::Fetched(|info| {
            internal_rows(info, INTERNAL.get(..WITHOUT_LEASES).unwrap_or(&INTERNAL)).boxed()
        }),
    ),
];

/// Returns the build information in the fields that CockroachDB's tools expect. `Version` is that
/// of the SQL dialect.
fn build_info(info: &SessionInfo) -> Result<Vec<Row>> {
    let node = &info.node;
    let row = |field: &str, value: &str| {
        vec![Datum::Int(i64::from(node.node_id.get())), Datum::text(field), Datum::text(value)]
    };
    Ok(vec![
        row("Build", &version_text(&node.env.build_tag)),
        row("ClusterID", &node.env.cluster_id),
        row("Name", "CockroachDB"),
        row("Organization", ""),
        row("Tag", &node.env.build_tag),
        row("Version", CRDB_VERSION),
    ])
}
