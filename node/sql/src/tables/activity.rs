//! The lists of sessions, statements and transactions in SHOW and `crdb_internal`.
//!
//! An unreachable node gets one row with its id, and with `-- ` and the error in place of the
//! statement text.

use crdb_keys::NodeId;
use crdb_proto::peer::{SqlSession, SqlStatement, SqlTransaction};
use crdb_sql_plan::physical::Column;
use crdb_sql_runtime::activity::format_id;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{Activity, SystemPrivilege};
use crdb_value::{Datum, Row, SqlType as S};
use futures::future::join_all;

use super::virtual_table::text;

type Columns = &'static [(&'static str, S)];

/// The columns of `node_sessions` and `cluster_sessions`.
pub(crate) const SESSIONS: Columns = &[
    ("node_id", S::Int8),
    ("session_id", S::Text),
    ("user_name", S::Text),
    ("client_address", S::Text),
    ("application_name", S::Text),
    ("active_queries", S::Text),
    ("last_active_query", S::Text),
    ("num_txns_executed", S::Int8),
    ("session_start", S::TimestampTz),
    ("active_query_start", S::TimestampTz),
    ("kv_txn", S::Text),
    ("alloc_bytes", S::Int8),
    ("max_alloc_bytes", S::Int8),
    ("status", S::Text),
    ("session_end", S::TimestampTz),
    ("pg_backend_pid", S::Int8),
];

/// The columns of `node_queries` and `cluster_queries`.
pub(crate) const QUERIES: Columns = &[
    ("query_id", S::Text),
    ("txn_id", S::Uuid),
    ("node_id", S::Int8),
    ("session_id", S::Text),
    ("user_name", S::Text),
    ("start", S::TimestampTz),
    ("query", S::Text),
    ("client_address", S::Text),
    ("application_name", S::Text),
    ("distributed", S::Bool),
    ("phase", S::Text),
    ("full_scan", S::Bool),
    ("plan_gist", S::Text),
    ("database", S::Text),
];

/// The columns of `node_transactions` and `cluster_transactions`.
pub(crate) const TRANSACTIONS: Columns = &[
    ("id", S::Uuid),
    ("node_id", S::Int8),
    ("session_id", S::Text),
    ("start", S::TimestampTz),
    ("txn_string", S::Text),
    ("application_name", S::Text),
    ("num_stmts", S::Int8),
    ("num_retries", S::Int8),
    ("num_auto_retries", S::Int8),
    ("last_auto_retry_reason", S::Text),
    ("isolation_level", S::Text),
    ("priority", S::Text),
];

/// Returns the names of the table's columns that SHOW displays.
fn show_columns(what: Activity) -> &'static [&'static str] {
    match what {
        Activity::Sessions => &[
            "node_id",
            "session_id",
            "user_name",
            "client_address",
            "application_name",
            "active_queries",
            "last_active_query",
            "session_start",
            "active_query_start",
            "num_txns_executed",
        ],
        Activity::Queries => &[
            "query_id",
            "node_id",
            "session_id",
            "user_name",
            "start",
            "query",
            "client_address",
            "application_name",
            "distributed",
            "full_scan",
            "phase",
        ],
        Activity::Transactions => {
            &["node_id", "id", "application_name", "num_stmts", "num_retries", "num_auto_retries"]
        }
    }
}

fn table(what: Activity) -> Columns {
    match what {
        Activity::Sessions => SESSIONS,
        Activity::Queries => QUERIES,
        Activity::Transactions => TRANSACTIONS,
    }
}

/// Returns the positions in the table of the columns that SHOW displays.
fn show_column_positions(what: Activity) -> impl Iterator<Item = usize> {
    show_columns(what)
        .iter()
        .filter_map(move |name| table(what).iter().position(|(column, _)| column == name))
}

/// The columns of SHOW SESSIONS, QUERIES or TRANSACTIONS.
pub(crate) fn columns(what: Activity) -> Vec<Column> {
    let column = |(name, ty): &(&'static str, S)| {
        // Plain `id` would be ambiguous next to the other id columns.
        let name = if *name == "id" { "txn_id" } else { name };
        Column::new(name, *ty)
    };
    show_column_positions(what).filter_map(|at| table(what).get(at).map(column)).collect()
}

/// Returns the rows of SHOW. Internal sessions are included only with `all`.
pub(crate) async fn rows(info: &SessionInfo, what: Activity, local: bool, all: bool) -> Vec<Row> {
    let listed = sessions(info, local).await;
    let theirs = |session: &SqlSession| all || !session.internal;
    let rows = session_rows(what, &listed, theirs);
    let places: Vec<usize> = show_column_positions(what).collect();
    let pick = |row: Row| places.iter().filter_map(|at| row.get(*at).cloned()).collect();
    rows.into_iter().map(pick).collect()
}

/// The rows of a table of `crdb_internal`.
pub(crate) async fn table_rows(info: &SessionInfo, what: Activity, local: bool) -> Vec<Row> {
    session_rows(what, &sessions(info, local).await, |_| true)
}

/// The rows of [`SESSIONS`] for the whole cluster, each with its session unless its node is
/// unreachable.
pub(super) async fn described_sessions(info: &SessionInfo) -> Vec<(Row, Option<SqlSession>)> {
    let mut rows = Vec::new();
    for (node, response) in sessions(info, false).await {
        match response {
            Err(reason) => rows.push((unreachable_row(Activity::Sessions, node, &reason), None)),
            Ok(all) => rows.extend(all.into_iter().map(|it| (session_row(node, &it), Some(it)))),
        }
    }
    rows
}

/// A node's sessions, or the error from requesting them.
type NodeSessions = (NodeId, Result<Vec<SqlSession>, String>);

/// Collects the sessions of this node and, unless `local` is set, of all others, in node order.
/// Those of other users need VIEWACTIVITY.
async fn sessions(info: &SessionInfo, local: bool) -> Vec<NodeSessions> {
    let (node, rights) = (&info.node, &info.env.rights);
    let mut listed: Vec<NodeSessions> = Vec::new();
    if let Some(peers) = node.peers().filter(|_| !local) {
        let asked =
            peers.nodes().into_iter().map(|id| async move { (id, peers.sessions(id).await) });
        listed = join_all(asked).await;
    }
    listed.push((node.node_id, Ok(node.sessions())));
    listed.sort_by_key(|(id, _)| *id);
    if !rights.has_system(SystemPrivilege::ViewActivity) {
        let sessions = listed.iter_mut().filter_map(|(_, response)| response.as_mut().ok());
        sessions.for_each(|sessions| sessions.retain(|it| rights.acts_as(&it.user, it.user_id)));
    }
    listed
}

fn session_rows(
    what: Activity,
    listed: &[NodeSessions],
    wanted: impl Fn(&SqlSession) -> bool,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for (node, response) in listed {
        match response {
            Err(reason) => rows.push(unreachable_row(what, *node, reason)),
            Ok(sessions) => {
                let wanted = sessions.iter().filter(|session| wanted(session));
                rows.extend(wanted.filter_map(|session| row(what, *node, session)));
            }
        }
    }
    rows
}

/// Returns the placeholder row for an unreachable node.
fn unreachable_row(what: Activity, node: NodeId, reason: &str) -> Row {
    let cell = |(name, _): &(&str, S)| match *name {
        "node_id" => number(node.get()),
        "active_queries" | "query" | "txn_string" => Datum::text(format!("-- {reason}")),
        _ => Datum::Null,
    };
    table(what).iter().map(cell).collect()
}

fn row(what: Activity, node: NodeId, session: &SqlSession) -> Option<Row> {
    Some(match what {
        Activity::Sessions => session_row(node, session),
        Activity::Queries => query_row(node, session, session.statement.as_ref()?),
        Activity::Transactions => transaction_row(node, session, session.transaction.as_ref()?),
    })
}

fn session_row(node: NodeId, session: &SqlSession) -> Row {
    let statement = session.statement.as_ref();
    let kv_txn = session.transaction.as_ref().and_then(|txn| uuid::Uuid::from_slice(&txn.id).ok());
    vec![
        number(node.get()),
        id(&session.id),
        text(session.user.as_str()),
        text(session.client_address.as_str()),
        text(session.application_name.as_str()),
        text(statement.map_or("", |statement| &statement.text)),
        text(session.last_statement.as_str()),
        number(session.txns_executed),
        Datum::TimestampTz(session.started_micros.into()),
        statement.map_or(Datum::Null, |running| Datum::TimestampTz(running.started_micros.into())),
        kv_txn.map_or(Datum::Null, |txn| Datum::text(txn.to_string())),
        number(session.memory_bytes),
        number(session.memory_bytes_most),
        text(if statement.is_some() { "ACTIVE" } else { "IDLE" }),
        Datum::Null,
        number(session.backend_pid),
    ]
}

fn query_row(node: NodeId, session: &SqlSession, statement: &SqlStatement) -> Row {
    let txn = session.transaction.as_ref().map_or(Datum::Null, |txn| uuid(&txn.id));
    vec![
        id(&statement.id),
        txn,
        number(node.get()),
        id(&session.id),
        text(session.user.as_str()),
        Datum::TimestampTz(statement.started_micros.into()),
        text(statement.text.as_str()),
        text(session.client_address.as_str()),
        text(session.application_name.as_str()),
        // Statements are never distributed.
        if statement.preparing { Datum::Null } else { Datum::Bool(false) },
        text(if statement.preparing { "preparing" } else { "executing" }),
        Datum::Null,
        Datum::Null,
        text(session.database.as_str()),
    ]
}

fn transaction_row(node: NodeId, session: &SqlSession, txn: &SqlTransaction) -> Row {
    vec![
        uuid(&txn.id),
        number(node.get()),
        id(&session.id),
        Datum::TimestampTz(txn.started_micros.into()),
        Datum::Null,
        text(session.application_name.as_str()),
        number(txn.statements),
        number(txn.retries),
        number(txn.auto_retries),
        text(txn.last_retry_reason.as_str()),
        text(txn.isolation.as_str()),
        text(txn.priority.as_str()),
    ]
}

fn number(value: impl TryInto<i64>) -> Datum {
    Datum::Int(value.try_into().unwrap_or(i64::MAX))
}

fn uuid(bytes: &[u8]) -> Datum {
    <[u8; 16]>::try_from(bytes).map_or(Datum::Null, Datum::Uuid)
}

fn id(bytes: &[u8]) -> Datum {
    let id = <[u8; 16]>::try_from(bytes).map(u128::from_be_bytes);
    id.map_or(Datum::Null, |id| Datum::text(format_id(id)))
}
