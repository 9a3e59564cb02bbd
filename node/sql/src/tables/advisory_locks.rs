//! The rows of `pg_locks` for advisory locks, which every node lists with its sessions.

use crdb_keys::encoding::decode_int_asc;
use crdb_keys::layout;
use crdb_proto::peer::{AdvisoryLock, SqlSession};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Row};

use super::activity::described_sessions;
use super::virtual_table::{int, oid, text};

/// Returns a row for each holder and waiter among the sessions that the user may see.
pub(super) async fn rows(info: &SessionInfo) -> Vec<Row> {
    let mut rows = Vec::new();
    for session in described_sessions(info).await.into_iter().filter_map(|(_, session)| session) {
        rows.extend(session.advisory_locks.iter().filter_map(|lock| row(&session, lock)));
    }
    rows
}

fn row(session: &SqlSession, lock: &AdvisoryLock) -> Option<Row> {
    let (_, count, mut rest) = layout::parse_table_key(&lock.key)?;
    let mut next = || decode_int_asc(&mut rest).ok();
    let (database, first) = (next()?, next()?);
    // One 64-bit number is shown as its two halves.
    let (class, object) = if count == 1 { (first >> 32, first) } else { (first, next()?) };
    let low_half = |number: i64| oid(u32::try_from(number & 0xffff_ffff).unwrap_or(0));
    let mut row = vec![text("advisory"), low_half(database)];
    row.extend(std::iter::repeat_n(Datum::Null, 5));
    row.extend([low_half(class), low_half(object), int(count), Datum::Null]);
    row.push(int(session.backend_pid));
    row.push(text(if lock.shared { "ShareLock" } else { "ExclusiveLock" }));
    row.extend([Datum::Bool(lock.granted), Datum::Bool(false), Datum::Null]);
    Some(row)
}
