//! The statistics views `pg_stat_*` and `pg_statio_*`. They have a row for each object, in which
//! every counter that no node keeps is NULL. So are all usage counters unless every node reports
//! its own. The system catalogs are computed, so they have no rows.

use std::collections::HashMap;

use crdb_proto::peer::InspectQuery;
use crdb_sql_catalog::{DatabaseDesc, TableDesc};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::usage::{ClusterUsage, UsageCounter, UsageKey};
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::system_names::PG_CATALOG;
use crdb_value::{Datum, Result, Row, SqlType as S};
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};

use super::activity::described_sessions;
use super::pg_catalog::listed;
use super::virtual_table::{Key, Keys, Listing, Rows, VirtualTable, int, oid, table, text};

type Columns = &'static [(&'static str, S)];

const TABLE_STATS: Columns = &[
    ("relid", S::Oid),
    ("schemaname", S::Name),
    ("relname", S::Name),
    ("seq_scan", S::Int8),
    ("seq_tup_read", S::Int8),
    ("idx_scan", S::Int8),
    ("idx_tup_fetch", S::Int8),
    ("n_tup_ins", S::Int8),
    ("n_tup_upd", S::Int8),
    ("n_tup_del", S::Int8),
    ("n_tup_hot_upd", S::Int8),
    ("n_live_tup", S::Int8),
    ("n_dead_tup", S::Int8),
    ("n_mod_since_analyze", S::Int8),
    ("n_ins_since_vacuum", S::Int8),
    ("last_vacuum", S::TimestampTz),
    ("last_autovacuum", S::TimestampTz),
    ("last_analyze", S::TimestampTz),
    ("last_autoanalyze", S::TimestampTz),
    ("vacuum_count", S::Int8),
    ("autovacuum_count", S::Int8),
    ("analyze_count", S::Int8),
    ("autoanalyze_count", S::Int8),
];

const INDEX_STATS: Columns = &[
    ("relid", S::Oid),
    ("indexrelid", S::Oid),
    ("schemaname", S::Name),
    ("relname", S::Name),
    ("indexrelname", S::Name),
    ("idx_scan", S::Int8),
    ("idx_tup_read", S::Int8),
    ("idx_tup_fetch", S::Int8),
];

const TABLE_IO: Columns = &[
    ("relid", S::Oid),
    ("schemaname", S::Name),
    ("relname", S::Name),
    ("heap_blks_read", S::Int8),
    ("heap_blks_hit", S::Int8),
    ("idx_blks_read", S::Int8),
    ("idx_blks_hit", S::Int8),
    ("toast_blks_read", S::Int8),
    ("toast_blks_hit", S::Int8),
    ("tidx_blks_read", S::Int8),
    ("tidx_blks_hit", S::Int8),
];

const INDEX_IO: Columns = &[
    ("relid", S::Oid),
    ("indexrelid", S::Oid),
    ("schemaname", S::Name),
    ("relname", S::Name),
    ("indexrelname", S::Name),
    ("idx_blks_read", S::Int8),
    ("idx_blks_hit", S::Int8),
];

const SEQUENCE_IO: Columns = &[
    ("relid", S::Oid),
    ("schemaname", S::Name),
    ("relname", S::Name),
    ("blks_read", S::Int8),
    ("blks_hit", S::Int8),
];

const DATABASE_STATS: Columns = &[
    ("datid", S::Oid),
    ("datname", S::Name),
    ("numbackends", S::Int4),
    ("xact_commit", S::Int8),
    ("xact_rollback", S::Int8),
    ("blks_read", S::Int8),
    ("blks_hit", S::Int8),
    ("tup_returned", S::Int8),
    ("tup_fetched", S::Int8),
    ("tup_inserted", S::Int8),
    ("tup_updated", S::Int8),
    ("tup_deleted", S::Int8),
    ("conflicts", S::Int8),
    ("temp_files", S::Int8),
    ("temp_bytes", S::Int8),
    ("deadlocks", S::Int8),
    ("checksum_failures", S::Int8),
    ("checksum_last_failure", S::TimestampTz),
    ("blk_read_time", S::Float8),
    ("blk_write_time", S::Float8),
    ("session_time", S::Float8),
    ("active_time", S::Float8),
    ("idle_in_transaction_time", S::Float8),
    ("sessions", S::Int8),
    ("sessions_abandoned", S::Int8),
    ("sessions_fatal", S::Int8),
    ("sessions_killed", S::Int8),
    ("stats_reset", S::TimestampTz),
];

const CONFLICTS: Columns = &[
    ("datid", S::Oid),
    ("datname", S::Name),
    ("confl_tablespace", S::Int8),
    ("confl_lock", S::Int8),
    ("confl_snapshot", S::Int8),
    ("confl_bufferpin", S::Int8),
    ("confl_deadlock", S::Int8),
];

const ARCHIVER: Columns = &[
    ("archived_count", S::Int8),
    ("last_archived_wal", S::Text),
    ("last_archived_time", S::TimestampTz),
    ("failed_count", S::Int8),
    ("last_failed_wal", S::Text),
    ("last_failed_time", S::TimestampTz),
    ("stats_reset", S::TimestampTz),
];

const BACKGROUND_WRITER: Columns = &[
    ("checkpoints_timed", S::Int8),
    ("checkpoints_req", S::Int8),
    ("checkpoint_write_time", S::Float8),
    ("checkpoint_sync_time", S::Float8),
    ("buffers_checkpoint", S::Int8),
    ("buffers_clean", S::Int8),
    ("maxwritten_clean", S::Int8),
    ("buffers_backend", S::Int8),
    ("buffers_backend_fsync", S::Int8),
    ("buffers_alloc", S::Int8),
    ("stats_reset", S::TimestampTz),
];

const KEYS: Keys = &[("relid", Key::Oid), ("indexrelid", Key::Oid), ("relname", Key::Name)];

pub(super) const TABLES: &[VirtualTable] = &[
    counted(12_201, "pg_stat_all_tables", TABLE_STATS, |it| table_stats(it).boxed()),
    counted(12_202, "pg_stat_user_tables", TABLE_STATS, |it| table_stats(it).boxed()),
    table(12_203, "pg_stat_sys_tables", TABLE_STATS, |_| Ok(Vec::new())),
    counted(12_204, "pg_stat_all_indexes", INDEX_STATS, |it| index_stats(it).boxed()),
    counted(12_205, "pg_stat_user_indexes", INDEX_STATS, |it| index_stats(it).boxed()),
    table(12_206, "pg_stat_sys_indexes", INDEX_STATS, |_| Ok(Vec::new())),
    listed(12_207, "pg_statio_all_tables", TABLE_IO, KEYS, table_io),
    listed(12_208, "pg_statio_user_tables", TABLE_IO, KEYS, table_io),
    table(12_209, "pg_statio_sys_tables", TABLE_IO, |_| Ok(Vec::new())),
    listed(12_210, "pg_statio_all_indexes", INDEX_IO, KEYS, index_io),
    listed(12_211, "pg_statio_user_indexes", INDEX_IO, KEYS, index_io),
    table(12_212, "pg_statio_sys_indexes", INDEX_IO, |_| Ok(Vec::new())),
    listed(12_213, "pg_statio_all_sequences", SEQUENCE_IO, KEYS, sequence_io),
    listed(12_214, "pg_statio_user_sequences", SEQUENCE_IO, KEYS, sequence_io),
    table(12_215, "pg_statio_sys_sequences", SEQUENCE_IO, |_| Ok(Vec::new())),
    VirtualTable {
        schema: PG_CATALOG,
        name: "pg_stat_database",
        oid: 12_216,
        columns: DATABASE_STATS,
        rows: Rows::Fetched(|info| database_stats(info).boxed()),
    },
    table(12_217, "pg_stat_database_conflicts", CONFLICTS, |info| {
        Ok(padded(databases(info).map(database_names).collect(), CONFLICTS))
    }),
    table(12_218, "pg_stat_archiver", ARCHIVER, |_| Ok(padded(vec![Vec::new()], ARCHIVER))),
    table(12_219, "pg_stat_bgwriter", BACKGROUND_WRITER, |_| {
        Ok(padded(vec![Vec::new()], BACKGROUND_WRITER))
    }),
];

/// Defines a view of tables or indexes with their usage counters.
const fn counted(
    oid: u32,
    name: &'static str,
    columns: Columns,
    rows: for<'a> fn(&'a Listing<'a>) -> BoxFuture<'a, Result<Vec<Row>>>,
) -> VirtualTable {
    VirtualTable {
        schema: PG_CATALOG,
        name,
        oid,
        columns,
        rows: Rows::ListedAndFetched(KEYS, rows),
    }
}

/// Adds up the usage counters of all nodes. Returns `None` if one does not report them, because a
/// partial sum could make an index look unused.
async fn cluster_usage(info: &SessionInfo) -> Option<ClusterUsage> {
    let mut usage = ClusterUsage::default();
    usage.add(&info.node.usage.report());
    if let Some(peers) = info.node.peers() {
        let ask = |id| peers.inspect(id, InspectQuery { usage: true, ..InspectQuery::default() });
        for inspection in join_all(peers.nodes().into_iter().map(ask)).await {
            usage.add(&inspection.ok()?.usage?);
        }
    }
    Some(usage)
}

/// Returns the sum of some counters, or NULL without `usage`.
fn sum(usage: Option<&ClusterUsage>, keys: impl IntoIterator<Item = UsageKey>) -> Datum {
    usage.map_or(Datum::Null, |it| int(keys.into_iter().map(|key| it.get(key)).sum::<u64>()))
}

/// Fills the columns that rows lack with NULL.
fn padded(mut rows: Vec<Row>, columns: Columns) -> Vec<Row> {
    rows.iter_mut().for_each(|row| row.resize(columns.len(), Datum::Null));
    rows
}

/// Returns `relid`, `schemaname` and `relname`.
fn table_names(listing: &Listing<'_>, table: &TableDesc) -> Row {
    vec![oid(table.oid()), listing.schema(table.schema), text(table.name.as_str())]
}

async fn table_stats(listing: &Listing<'_>) -> Result<Vec<Row>> {
    let usage = cluster_usage(listing.info).await;
    let row = |table: &&TableDesc| {
        let may_read = listing.info.env.rights.may_read(table.id);
        let statistics = table.elements.statistics.as_ref().filter(|_| may_read);
        let usage = usage.as_ref().filter(|_| may_read);
        let count = |counter| sum(usage, [UsageKey::new(counter, table.id)]);
        let mut row = table_names(listing, table);
        let counters = TABLE_STATS.iter().skip(row.len());
        row.extend(counters.map(|(name, _)| match (*name, statistics) {
            ("seq_scan", _) => count(UsageCounter::FullScans),
            ("idx_scan", _) => {
                let indexes = table.shown_indexes(listing.dialect());
                sum(usage, indexes.map(|it| index_scans(table, it.id, it.oid)))
            }
            ("n_tup_ins", _) => count(UsageCounter::InsertedRows),
            ("n_tup_upd", _) => count(UsageCounter::UpdatedRows),
            ("n_tup_del", _) => count(UsageCounter::DeletedRows),
            ("n_live_tup", Some(it)) => int(it.rows),
            ("last_analyze", Some(it)) => {
                Datum::TimestampTz((it.collected_nanos / 1000).cast_signed().into())
            }
            _ => Datum::Null,
        }));
        row
    };
    Ok(listing.tables.iter().map(row).collect())
}

/// Returns the key that counts the scans of an index.
fn index_scans(table: &TableDesc, id: u64, oid: u32) -> UsageKey {
    match id == table.primary.id {
        true => UsageKey::new(UsageCounter::IndexScans, table.id),
        false => UsageKey::secondary_index(table.id, oid),
    }
}

async fn index_stats(listing: &Listing<'_>) -> Result<Vec<Row>> {
    let usage = cluster_usage(listing.info).await;
    let rows = indexes(listing).into_iter().map(|(mut row, key)| {
        let may_read = listing.info.env.rights.may_read(key.object);
        row.push(sum(usage.as_ref().filter(|_| may_read), [key]));
        row
    });
    Ok(padded(rows.collect(), INDEX_STATS))
}

fn index_io(listing: &Listing<'_>) -> Vec<Row> {
    padded(indexes(listing).into_iter().map(|(row, _)| row).collect(), INDEX_IO)
}

fn table_io(listing: &Listing<'_>) -> Vec<Row> {
    padded(listing.tables.iter().map(|it| table_names(listing, it)).collect(), TABLE_IO)
}

/// Returns the columns from `relid` to `indexrelname` for each index, and the key of its scans.
fn indexes(listing: &Listing<'_>) -> Vec<(Row, UsageKey)> {
    let mut rows = Vec::new();
    for table in &listing.tables {
        for index in table.shown_indexes(listing.dialect()) {
            let mut row = table_names(listing, table);
            row.insert(1, oid(index.oid));
            row.push(text(index.name.as_str()));
            rows.push((row, index_scans(table, index.id, index.oid)));
        }
    }
    rows
}

fn sequence_io(listing: &Listing<'_>) -> Vec<Row> {
    let sequences = listing.sequences.iter();
    let rows = sequences
        .map(|it| vec![oid(it.oid()), listing.schema(it.schema()), text(it.name.as_str())]);
    padded(rows.collect(), SEQUENCE_IO)
}

fn databases(info: &SessionInfo) -> impl Iterator<Item = &DatabaseDesc> {
    info.env.catalog.iter().flat_map(|it| it.databases()).map(|it| &**it)
}

/// Returns `datid` and `datname`.
fn database_names(database: &DatabaseDesc) -> Row {
    vec![oid(u32::try_from(database.id).unwrap_or(u32::MAX)), text(database.name.as_str())]
}

/// Counts the sessions by database, if the user sees all of them.
async fn session_counts(info: &SessionInfo) -> Option<HashMap<String, u64>> {
    if !info.env.rights.has_system(SystemPrivilege::ViewActivity) {
        return None;
    }
    let mut counts = HashMap::new();
    for (_, session) in described_sessions(info).await {
        if let Some(session) = session.filter(|it| !it.internal) {
            *counts.entry(session.database).or_default() += 1;
        }
    }
    Some(counts)
}

/// Returns the rows of `pg_stat_database`.
async fn database_stats(info: &SessionInfo) -> Result<Vec<Row>> {
    let (sessions, usage) = futures::join!(session_counts(info), cluster_usage(info));
    let usage = usage.as_ref();
    let row = |database: &DatabaseDesc| {
        let count = |counter| sum(usage, [UsageKey::new(counter, database.id)]);
        let count_rows = |counter| {
            let tables = info.env.catalog.iter().flat_map(|it| it.all_tables(database.id));
            sum(usage, tables.map(|it| UsageKey::new(counter, it.id)))
        };
        let mut row = database_names(database);
        let counters = DATABASE_STATS.iter().skip(row.len());
        row.extend(counters.map(|(name, _)| match (*name, &sessions, usage) {
            ("numbackends", Some(it), _) => int(it.get(&database.name).copied().unwrap_or(0)),
            ("xact_commit", ..) => count(UsageCounter::Commits),
            ("xact_rollback", ..) => count(UsageCounter::Rollbacks),
            ("tup_inserted", ..) => count_rows(UsageCounter::InsertedRows),
            ("tup_updated", ..) => count_rows(UsageCounter::UpdatedRows),
            ("tup_deleted", ..) => count_rows(UsageCounter::DeletedRows),
            ("stats_reset", _, Some(it)) => {
                Datum::TimestampTz(it.since_micros.cast_signed().into())
            }
            _ => Datum::Null,
        }));
        row
    };
    Ok(databases(info).map(row).collect())
}
