//! The `pg_catalog` tables that PostgreSQL's tools query about sessions, locks and
//! tablespaces.

use std::collections::HashMap;

use crdb_proto::peer::SqlSession;
use crdb_sql_catalog::role::role_oid;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::Activity;
use crdb_value::system_names::{PG_CATALOG, ROOT_OID};
use crdb_value::{Datum, Result, Row, SqlType as S};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::activity::{SESSIONS, described_sessions, table_rows};
use super::locks;
use super::pg_catalog::{DEFAULT_TABLESPACE, oid, table};
use super::virtual_table::{Rows, VirtualTable, text};

pub(super) const TABLES: &[VirtualTable] = &[
    table(
        1213,
        "pg_tablespace",
        &[
            ("oid", S::Oid),
            ("spcname", S::Name),
            ("spcowner", S::Oid),
            ("spcacl", S::Array(&S::Text)),
            ("spcoptions", S::Array(&S::Text)),
        ],
        |_| {
            Ok(vec![vec![
                oid(DEFAULT_TABLESPACE),
                text("pg_default"),
                oid(ROOT_OID),
                Datum::Null,
                Datum::Null,
            ]])
        },
    ),
    VirtualTable {
        schema: PG_CATALOG,
        name: "pg_stat_activity",
        oid: 12_012,
        columns: &[
            ("datid", S::Oid),
            ("datname", S::Name),
            ("pid", S::Int4),
            ("usesysid", S::Oid),
            ("usename", S::Name),
            ("application_name", S::Text),
            ("client_addr", S::Text),
            ("client_port", S::Int4),
            ("backend_start", S::TimestampTz),
            ("xact_start", S::TimestampTz),
            ("query_start", S::TimestampTz),
            ("state_change", S::TimestampTz),
            ("wait_event_type", S::Text),
            ("wait_event", S::Text),
            ("state", S::Text),
            ("query", S::Text),
            ("backend_type", S::Text),
        ],
        rows: Rows::Fetched(activity),
    },
    VirtualTable {
        schema: PG_CATALOG,
        name: "pg_locks",
        oid: 12_090,
        columns: &[
            ("locktype", S::Text),
            ("database", S::Oid),
            ("relation", S::Oid),
            ("page", S::Int4),
            ("tuple", S::Int2),
            ("virtualxid", S::Text),
            ("transactionid", S::Int8),
            ("classid", S::Oid),
            ("objid", S::Oid),
            ("objsubid", S::Int2),
            ("virtualtransaction", S::Text),
            ("pid", S::Int4),
            ("mode", S::Text),
            ("granted", S::Bool),
            ("fastpath", S::Bool),
            ("waitstart", S::TimestampTz),
        ],
        rows: Rows::Fetched(|info| all_locks(info).boxed()),
    },
];

/// Returns the rows of `pg_stat_activity` for the whole cluster. Columns that are not tracked are
/// NULL.
fn activity(info: &SessionInfo) -> BoxFuture<'_, Result<Vec<Row>>> {
    async move {
        let sessions = described_sessions(info).await;
        Ok(sessions
            .iter()
            .map(|(row, session)| activity_row(info, row, session.as_ref()))
            .collect())
    }
    .boxed()
}

fn activity_row(info: &SessionInfo, row: &[Datum], session: Option<&SqlSession>) -> Row {
    let of = |name| cell(SESSIONS, row, name);
    let txn = session.and_then(|it| it.transaction.as_ref());
    let database = info.env.catalog.as_ref().and_then(|it| it.database(&session?.database));
    let (address, port) = match of("client_address").as_str().and_then(|at| at.rsplit_once(':')) {
        Some((host, port)) => (text(host), port.parse().map_or(Datum::Null, Datum::Int)),
        None => (Datum::Null, Datum::Null),
    };
    let user = of("user_name");
    let role = info.env.catalog.as_ref().and_then(|it| it.roles.find(user.as_str()?));
    let running = of("active_queries");
    let is_running = running.as_str().is_some_and(|query| !query.is_empty());
    let state = match (is_running, txn.is_none()) {
        (true, _) => "active",
        (false, true) => "idle",
        (false, false) => "idle in transaction",
    };
    vec![
        database.and_then(|it| it.id.try_into().ok()).map_or(Datum::Null, oid),
        session.map_or(Datum::Null, |it| text(it.database.as_str())),
        of("pg_backend_pid"),
        role.map_or(Datum::Null, |it| oid(role_oid(it.id))),
        of("user_name"),
        of("application_name"),
        address,
        port,
        of("session_start"),
        txn.map_or(Datum::Null, |it| Datum::TimestampTz(it.started_micros.into())),
        of("active_query_start"),
        Datum::Null,
        Datum::Null,
        Datum::Null,
        text(state),
        if is_running { running } else { of("last_active_query") },
        text("client backend"),
    ]
}

fn cell(columns: &[(&str, S)], row: &[Datum], name: &str) -> Datum {
    let at = columns.iter().position(|(column, _)| *column == name);
    at.and_then(|at| row.get(at)).cloned().unwrap_or_default()
}

/// Returns the rows of `pg_locks`.
async fn all_locks(info: &SessionInfo) -> Result<Vec<Row>> {
    let mut rows = row_locks(info).await?;
    if info.env.dialect.rules().has_postgres_locks {
        rows.extend(super::advisory_locks::rows(info).await);
    }
    Ok(rows)
}

/// Returns the holders and waiters of row locks, with their sessions.
async fn row_locks(info: &SessionInfo) -> Result<Vec<Row>> {
    let sessions = table_rows(info, Activity::Sessions, false).await;
    let shown = |txn: Datum| txn.to_text(S::Uuid, &info.env.format);
    let pids: HashMap<String, Datum> = sessions
        .iter()
        .map(|it| (shown(cell(SESSIONS, it, "kv_txn")), cell(SESSIONS, it, "pg_backend_pid")))
        .collect();
    let row = |lock: &Row| {
        let of = |name| cell(&locks::COLUMNS, lock, name);
        let Datum::Int(table) = of("table_id") else { return None };
        let table = info.env.catalog.as_ref()?.table_by_id(table.cast_unsigned())?;
        let txn = shown(of("txn_id"));
        let pid = pids.get(&txn).filter(|_| !txn.is_empty()).cloned().unwrap_or_default();
        let mode = if of("lock_strength").as_str() == Some("Exclusive") {
            "ExclusiveLock"
        } else {
            "ShareLock"
        };
        let mut row = vec![text("tuple"), oid(table.database.try_into().ok()?), oid(table.oid())];
        // The columns from `page` to `objsubid` are NULL, because a row has no address but its key.
        row.extend(std::iter::repeat_n(Datum::Null, 7));
        row.extend([text(txn), pid, text(mode), of("granted"), Datum::Bool(false), Datum::Null]);
        Some(row)
    };
    Ok(locks::rows(info).await?.iter().filter_map(row).collect())
}
