//! `crdb_internal.cluster_locks`, which asks every range for its locks, and `cluster_lock_waits`,
//! which asks every node for the requests that wait.

use bytes::Bytes;
use crdb_keys::encoding::next_key;
use crdb_keys::{Span, Timestamp, layout};
use crdb_proto::kv;
use crdb_proto::kv::{Isolation, LockInfo, LockStrength, request, response};
use crdb_proto::peer::InspectQuery;
use crdb_sql_catalog::CatalogData;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::ranges::{RangeInfo, load, pretty};
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::{Datum, Interval, Result, Row, SqlError, SqlType as S};
use futures::future::join_all;

use super::range_columns::{TableSpans, micros};
use super::virtual_table::{int, text};

/// The columns of `cluster_locks`.
pub(crate) const COLUMNS: [(&str, S); 16] = [
    ("range_id", S::Int8),
    ("table_id", S::Int8),
    ("database_name", S::Text),
    ("schema_name", S::Text),
    ("table_name", S::Text),
    ("index_name", S::Text),
    ("lock_key", S::Bytea),
    ("lock_key_pretty", S::Text),
    ("txn_id", S::Uuid),
    ("ts", S::Timestamp),
    ("lock_strength", S::Text),
    ("durability", S::Text),
    ("granted", S::Bool),
    ("contended", S::Bool),
    ("duration", S::Interval),
    ("isolation_level", S::Text),
];

/// The columns of `cluster_lock_waits`.
pub(crate) const WAIT_COLUMNS: [(&str, S); 9] = [
    ("range_id", S::Int8),
    ("database_name", S::Text),
    ("schema_name", S::Text),
    ("table_name", S::Text),
    ("lock_key_pretty", S::Text),
    ("waiting_txn_id", S::Uuid),
    ("holding_txn_id", S::Uuid),
    ("lock_strength", S::Text),
    ("duration", S::Interval),
];

fn catalog_of(info: &SessionInfo) -> Result<&CatalogData> {
    info.env.catalog.as_deref().ok_or_else(|| SqlError::internal("locks without a catalog"))
}

/// Returns a lock as the user may see it. The locks of a table that the user may not read need
/// VIEWACTIVITY, and their keys have no values.
fn visible(info: &SessionInfo, mut lock: LockInfo) -> Option<LockInfo> {
    let (rights, table) = (&info.env.rights, layout::parse_table_key(&lock.key));
    let is_visible = rights.has_system(SystemPrivilege::ViewActivity)
        || table.is_some_and(|(table, ..)| rights.may_read(table));
    lock.key.truncate(rights.visible_key(&lock.key).len());
    is_visible.then_some(lock)
}

/// Returns, for each lock, a row for its holder followed by one per waiter.
pub(crate) async fn rows(info: &SessionInfo) -> Result<Vec<Row>> {
    let catalog = catalog_of(info)?;
    let all = Span::new(layout::KEY_MIN, layout::KEY_MAX);
    let ranges = load(&info.node, &all, false).await?;
    let mut out = Vec::new();
    for range in ranges.iter().filter(|range| range.status.is_some()) {
        let locks = locks_of(&info.node, range).await?.into_iter();
        locks.filter_map(|it| visible(info, it)).for_each(|it| lock_rows(catalog, &it, &mut out));
    }
    Ok(out)
}

/// Returns a row for each waiter and holder of a lock. An unreachable node gets one row, with `-- `
/// and the error in place of the key.
pub(crate) async fn wait_rows(info: &SessionInfo) -> Result<Vec<Row>> {
    let catalog = catalog_of(info)?;
    let peers = info.node.peers().ok_or_else(|| SqlError::internal("lock waits without peers"))?;
    let query = || InspectQuery { lock_waits: true, ..InspectQuery::default() };
    let nodes = peers.nodes().into_iter().chain([info.node.node_id]);
    let mut out = Vec::new();
    for report in join_all(nodes.map(|node| peers.inspect(node, query()))).await {
        let locks = report.map(|it| it.locks).unwrap_or_else(|reason| {
            let cell = |(name, _): &(&str, S)| match *name {
                "lock_key_pretty" => text(format!("-- {reason}")),
                _ => Datum::Null,
            };
            out.push(WAIT_COLUMNS.iter().map(cell).collect());
            Vec::new()
        });
        for lock in locks.into_iter().filter_map(|lock| visible(info, lock)) {
            out.extend(lock.waiters.iter().map(|waiter| wait_row(catalog, &lock, waiter)));
        }
    }
    Ok(out)
}

fn wait_row(catalog: &CatalogData, lock: &LockInfo, waiter: &kv::LockWaiter) -> Row {
    let names =
        object(catalog, &lock.key).map(|it| [it.database, it.schema, it.table.name.clone()]);
    let ([waiting, _], [holding, _]) =
        (transaction(waiter.txn.as_ref()), transaction(lock.holder.as_ref()));
    let mut row = vec![int(lock.range_id)];
    row.extend(names.map_or([const { Datum::Null }; 3], |names| names.map(text)));
    row.extend([text(pretty(&lock.key)), waiting, holding]);
    row.extend([strength(waiter.strength()), duration(waiter.waiting_nanos)]);
    row
}

/// Lists the locks of a range page by page, so the result is not a consistent snapshot.
async fn locks_of(node: &NodeRuntime, range: &RangeInfo) -> Result<Vec<LockInfo>> {
    let mut out = Vec::new();
    let mut start = range.start().clone();
    let mut max_locks = node.limits.locks_per_request;
    let mut before = 0;
    while start < *range.end() {
        let mut batch = Batch::new();
        batch.push(request::Kind::QueryLocks(kv::QueryLocksRequest {
            start: start.clone(),
            end: range.end().clone(),
            max_locks,
        }));
        let reply = sql(node.kv.send(batch, None, None).await)?;
        let Some(response::Kind::QueryLocks(mut found)) =
            reply.responses.into_iter().next().and_then(|response| response.kind)
        else {
            return Err(SqlError::internal("a range returned the wrong type of response"));
        };
        match next_page(&mut found.locks, before) {
            NextPage::End => return Ok(out),
            NextPage::From(next) => start = next,
            NextPage::Larger => {
                before = found.locks.len();
                max_locks = max_locks.saturating_mul(2);
                continue;
            }
        }
        before = 0;
        out.append(&mut found.locks);
    }
    Ok(out)
}

/// The request that follows a page of locks.
enum NextPage {
    /// All locks have been listed.
    End,
    From(Bytes),
    /// Repeat the request with a larger limit.
    Larger,
}

/// Decides how to continue after a page, which the range may have cut anywhere, even among the
/// holders of one key. The last key is therefore left to the next page. If it is the only key, it
/// is requested again with a larger limit, until the page is no longer than `before`.
fn next_page(locks: &mut Vec<LockInfo>, before: usize) -> NextPage {
    let Some(last) = locks.last().map(|lock| lock.key.clone()) else { return NextPage::End };
    if locks.first().is_some_and(|first| first.key < last) {
        locks.retain(|lock| lock.key != last);
        return NextPage::From(last);
    }
    if locks.len() > before { NextPage::Larger } else { NextPage::From(next_key(&last).into()) }
}

fn duration(nanos: u64) -> Datum {
    let micros = i64::try_from(nanos / 1000).unwrap_or(i64::MAX);
    Datum::Interval(Interval { months: 0, days: 0, micros })
}

fn strength(strength: LockStrength) -> Datum {
    text(match strength {
        LockStrength::LockNone => "None",
        LockStrength::LockShared => "Shared",
        LockStrength::LockExclusive => "Exclusive",
    })
}

/// The table that a key belongs to.
fn object(catalog: &CatalogData, key: &[u8]) -> Option<TableSpans> {
    let (table, _, _) = layout::parse_table_key(key)?;
    let table = catalog.table_by_id(table)?;
    catalog.database_by_id(table.database).map(|_| TableSpans::new(catalog, table))
}

fn lock_rows(catalog: &CatalogData, lock: &LockInfo, out: &mut Vec<Row>) {
    let contended = !lock.waiters.is_empty();
    let key = lock_key(catalog, lock);
    let mut row = |txn: Option<&kv::TxnMeta>, of: LockStrength, granted: bool, nanos: u64| {
        let mut row = key.clone();
        row.extend(transaction(txn));
        let durability = if lock.replicated { "Replicated" } else { "Unreplicated" };
        row.extend([
            strength(of),
            text(durability),
            Datum::Bool(granted),
            Datum::Bool(contended),
            duration(nanos),
            text(match txn.map(kv::TxnMeta::isolation) {
                Some(Isolation::ReadCommitted) => "READ COMMITTED",
                _ => "SERIALIZABLE",
            }),
        ]);
        out.push(row);
    };
    if lock.holder.is_some() {
        row(lock.holder.as_ref(), lock.strength(), true, lock.held_nanos);
    }
    for waiter in &lock.waiters {
        row(waiter.txn.as_ref(), waiter.strength(), false, waiter.waiting_nanos);
    }
}

/// Returns the leading columns, from `range_id` to `lock_key_pretty`.
fn lock_key(catalog: &CatalogData, lock: &LockInfo) -> Row {
    let object = object(catalog, &lock.key);
    let id = i64::try_from(lock.range_id).unwrap_or(i64::MAX);
    let named = match &object {
        None => vec![Datum::Null; 5],
        Some(object) => vec![
            Datum::Int(i64::try_from(object.table.id).unwrap_or(i64::MAX)),
            text(object.database.as_str()),
            text(object.schema.as_str()),
            text(object.table.name.as_str()),
            text(object.table.primary.name.as_str()),
        ],
    };
    let mut row = vec![Datum::Int(id)];
    row.extend(named);
    row.extend([Datum::Bytes((*lock.key).into()), Datum::text(pretty(&lock.key))]);
    row
}

/// Returns a transaction's id and timestamp, or NULLs for a non-transactional request.
fn transaction(txn: Option<&kv::TxnMeta>) -> [Datum; 2] {
    let Some(txn) = txn else { return [Datum::Null, Datum::Null] };
    let id = <[u8; 16]>::try_from(&*txn.id).map_or(Datum::Null, Datum::Uuid);
    let at = txn.write_timestamp.or(txn.min_timestamp).map(Timestamp::from);
    [id, at.map_or(Datum::Null, micros)]
}
