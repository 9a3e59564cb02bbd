//! Results that exceed the results buffer: they are streamed in little memory, and show the data as
//! of the start of their statement.

use std::sync::Arc;
use std::time::Duration;

use crdb_kv::Sender;
use crdb_kv::local::LocalSender;
use crdb_sql::{
    CancelFlag, Datum, Execution, Limits, RemainingRows, Row, Session, SqlError, SqlState,
};

use crate::harness::{Cluster, block_on, run};

/// Rows of the table `t`, each of a kilobyte.
const ROWS: i64 = 2_000;

/// Creates gateways with no results buffer and small scan pages, and the table `t`.
fn cluster(limits: Limits) -> Arc<Cluster> {
    cluster_with_sender(limits, |local| local)
}

fn cluster_with_sender(
    limits: Limits,
    sender: fn(Arc<LocalSender>) -> Arc<dyn Sender>,
) -> Arc<Cluster> {
    let scan_rows = limits.scan_rows.min(100);
    let limits = Limits { results_bytes: 0, scan_rows, ..limits };
    with_table(Cluster::with(2, (limits, crdb_kv::Limits::default()), sender))
}

fn with_table(cluster: Arc<Cluster>) -> Arc<Cluster> {
    let mut session = cluster.session(0);
    ok(&mut session, "CREATE TABLE t (k INT PRIMARY KEY, v INT, s STRING)");
    let rows = format!(
        "INSERT INTO t SELECT g, 0, repeat('x', 1000) FROM generate_series(1, {ROWS}) AS g"
    );
    ok(&mut session, &rows);
    cluster
}

fn ok(session: &mut Session, sql: &str) -> Vec<Row> {
    block_on(run(session, sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}")).rows
}

/// Advances the clock while the nodes keep heartbeating.
fn advance_clock(cluster: &Cluster, seconds: u64) {
    for _ in 0..seconds {
        cluster.advance(Duration::from_secs(1));
        block_on(cluster.heartbeat());
    }
}

/// Starts a query whose result must be streamed.
fn begin(session: &mut Session, sql: &str) -> (Vec<Row>, RemainingRows) {
    let parsed = Arc::new(crdb_sqlfront::parse(sql).unwrap().remove(0));
    let prepared = Arc::new(block_on(session.prepare(&parsed, &[])).unwrap());
    match block_on(session.execute_streaming(&prepared, &[], &CancelFlag::new(), true)).unwrap() {
        Execution::Partial(result, rest) => (result.rows, rest),
        Execution::Complete(result) => panic!("{sql}: all {} rows came at once", result.rows.len()),
    }
}

fn fetch_more(
    session: &mut Session,
    rest: &mut RemainingRows,
) -> Result<Option<Vec<Row>>, SqlError> {
    block_on(session.fetch(rest, &CancelFlag::new()))
}

/// Reads the remaining rows.
fn all(session: &mut Session, (mut rows, mut rest): (Vec<Row>, RemainingRows)) -> Vec<Row> {
    while let Some(next) = fetch_more(session, &mut rest).unwrap() {
        rows.extend(next);
    }
    rows
}

/// `k` and `v` of the rows.
fn pairs(rows: &[Row]) -> Vec<(i64, i64)> {
    let pair = |row: &Row| match row.as_slice() {
        [Datum::Int(k), Datum::Int(v), ..] => (*k, *v),
        other => panic!("{other:?}"),
    };
    rows.iter().map(pair).collect()
}

fn original_rows() -> Vec<(i64, i64)> {
    (1..=ROWS).map(|k| (k, 0)).collect()
}

#[test]
fn a_result_larger_than_memory_is_streamed() {
    let cluster = cluster(Limits { memory_bytes: 1 << 20, ..Limits::default() });
    let node = &cluster.nodes[0];
    let mut session = cluster.session(0);
    for begin_with in ["SELECT 1", "BEGIN"] {
        ok(&mut session, begin_with);
        let (mut rows, mut rest) = begin(&mut session, "SELECT k, v, s FROM t");
        let mut most = 0;
        while let Some(next) = fetch_more(&mut session, &mut rest).unwrap() {
            most = most.max(node.runtime.memory_used());
            rows.extend(next);
        }
        assert_eq!(pairs(&rows), original_rows());
        assert!(most <= 256 << 10, "{most} bytes were held");
        drop(rest);
        block_on(session.finish(&CancelFlag::new())).unwrap();
        drop(rows);
        assert_eq!(node.runtime.memory_used(), 0, "{begin_with}");
    }
    ok(&mut session, "COMMIT");
    // A query that must buffer all rows fails, and the error names the limit.
    let error = block_on(run(&mut session, "SELECT array_agg(s) FROM t")).unwrap_err();
    assert_eq!(error.code, SqlState::OUT_OF_MEMORY);
    assert!(error.message.contains("1048576"), "{error:?}");
    assert!(error.fields().hint.unwrap().contains("--max-sql-memory"));
    assert_eq!(node.runtime.memory_used(), 0);
}

#[test]
fn a_result_does_not_see_what_its_transaction_writes_later() {
    let cluster = cluster(Limits::default());
    let mut session = cluster.session(0);
    for level in ["SERIALIZABLE", "READ COMMITTED"] {
        ok(&mut session, &format!("BEGIN TRANSACTION ISOLATION LEVEL {level}"));
        let first = begin(&mut session, "SELECT k, v FROM t");
        let second = begin(&mut session, "SELECT k, v FROM t ORDER BY k DESC");
        ok(&mut session, "UPDATE t SET v = 1");
        ok(&mut session, "SAVEPOINT s");
        let third = begin(&mut session, "SELECT k, v FROM t");
        ok(&mut session, "DELETE FROM t WHERE k > 1000");
        let fourth = begin(&mut session, "SELECT k, v FROM t");
        ok(&mut session, "ROLLBACK TO SAVEPOINT s");
        assert_eq!(pairs(&all(&mut session, first)), original_rows());
        let mut down = pairs(&all(&mut session, second));
        down.reverse();
        assert_eq!(down, original_rows());
        let ones: Vec<(i64, i64)> = (1..=ROWS).map(|k| (k, 1)).collect();
        assert_eq!(pairs(&all(&mut session, third)), ones);
        assert_eq!(pairs(&all(&mut session, fourth)), ones[..1000]);
        ok(&mut session, "ROLLBACK");
        assert_eq!(cluster.nodes[0].runtime.memory_used(), 0, "{level}");
    }
}

#[test]
fn a_result_too_large_for_memory_is_buffered_in_temporary_storage() {
    let cluster = cluster(Limits { memory_bytes: 1 << 20, ..Limits::default() });
    let (node, mut session) = (&cluster.nodes[0], cluster.session(0));
    ok(&mut session, "BEGIN");
    let (mut rows, mut rest) = begin(&mut session, "SELECT k, v, s FROM t");
    let (_, unread) = begin(&mut session, "SELECT k, v, s FROM t");
    ok(&mut session, "UPDATE t SET v = 1");
    assert!(node.runtime.memory_used() < 3 << 19 && node.runtime.temp_usage().current > 2 << 20);
    while let Some(next) = fetch_more(&mut session, &mut rest).unwrap() {
        rows.extend(next);
    }
    assert_eq!(pairs(&rows), original_rows());
    ok(&mut session, "ROLLBACK");
    assert_eq!(node.runtime.temp_usage().current, 0, "{unread:?}");
}

#[test]
fn a_result_too_large_to_buffer_fails_only_when_fetched() {
    let limits =
        Limits { memory_bytes: 1 << 20, results_bytes: 0, scan_rows: 100, ..Limits::default() };
    let cluster = with_table(crate::spilling::cluster(limits, 0));
    let mut session = cluster.session(0);
    ok(&mut session, "BEGIN");
    let (_, mut rest) = begin(&mut session, "SELECT k, v, s FROM t");
    // The write succeeds, and a client that reads no further sees no error.
    ok(&mut session, "UPDATE t SET v = 1 WHERE k = 1");
    assert!(cluster.nodes[0].runtime.memory_used() < 1 << 18, "the result's memory is released");
    ok(&mut session, "COMMIT");
    ok(&mut session, "BEGIN");
    assert_eq!(
        fetch_more(&mut session, &mut rest).unwrap_err().code,
        SqlState::INVALID_CURSOR_NAME
    );
    let (_, mut rest) = begin(&mut session, "SELECT k, v, s FROM t");
    ok(&mut session, "UPDATE t SET v = 2 WHERE k = 1");
    let error = fetch_more(&mut session, &mut rest).unwrap_err();
    assert_eq!(error.code, SqlState::OUT_OF_MEMORY, "{error:?}");
    ok(&mut session, "ROLLBACK");
    assert_eq!(pairs(&ok(&mut session, "SELECT k, v FROM t WHERE k = 1")), [(1, 1)]);
    assert_eq!(cluster.nodes[0].runtime.memory_used(), 0);
}

#[test]
fn a_result_is_one_snapshot_whatever_others_write() {
    let cluster = cluster(Limits::default());
    let (mut reader, mut writer) = (cluster.session(0), cluster.session(1));
    for level in ["SERIALIZABLE", "READ COMMITTED"] {
        ok(&mut reader, &format!("BEGIN TRANSACTION ISOLATION LEVEL {level}"));
        let first = begin(&mut reader, "SELECT k, v FROM t");
        advance_clock(&cluster, 1);
        ok(&mut writer, "UPDATE t SET v = v + 1");
        let same = begin(&mut reader, "SELECT k, v FROM t");
        let first = pairs(&all(&mut reader, first));
        let same = pairs(&all(&mut reader, same));
        assert!(first.iter().all(|(_, v)| *v == first[0].1), "{level}");
        assert_eq!(first == same, level == "SERIALIZABLE");
        ok(&mut reader, "COMMIT");
    }
}

#[test]
fn a_conflict_after_the_first_rows_is_reported_to_the_client() {
    for begin_with in [None, Some("BEGIN")] {
        let cluster = cluster(Limits::default());
        let (mut reader, mut writer) = (cluster.session(0), cluster.session(1));
        if let Some(begin_with) = begin_with {
            ok(&mut reader, begin_with);
        }
        let (rows, mut rest) = begin(&mut reader, "SELECT k, v FROM t");
        assert_eq!(rows.len(), 100);
        // A write just after the reader's start falls in its uncertainty interval.
        ok(&mut writer, "UPDATE t SET v = 1 WHERE k = 1 OR k = 2000");
        let error = loop {
            match fetch_more(&mut reader, &mut rest) {
                Ok(Some(_)) => {}
                Ok(None) => panic!("the reader saw half of a transaction"),
                Err(error) => break error,
            }
        };
        assert_eq!(error.code, SqlState::SERIALIZATION_FAILURE, "{error:?}");
        if begin_with.is_some() {
            ok(&mut reader, "ROLLBACK");
        }
        assert_eq!(pairs(&ok(&mut reader, "SELECT k, v FROM t")).len(), 2000);
    }
}

/// Streams the first 60 rows, and returns the sum of their values and their number.
async fn sum(session: &mut Session) -> Result<(i64, usize), SqlError> {
    let rows = run(session, "SELECT k, v FROM t WHERE k <= 60").await?.rows;
    Ok((pairs(&rows).iter().map(|(_, v)| *v).sum(), rows.len()))
}

#[test]
fn streamed_results_are_consistent_under_concurrent_writes() {
    let (mut whole, mut lost) = (0, 0);
    for seed in 0..12 {
        let cluster =
            cluster_with_sender(Limits { scan_rows: 5, ..Limits::default() }, Cluster::yielding);
        let cluster = &cluster;
        let mut tasks: Vec<futures::future::BoxFuture<'_, ()>> = Vec::new();
        for writer in 0..2 {
            tasks.push(Box::pin(async move {
                let mut session = cluster.session(writer);
                for step in 0..8_u64 {
                    let (from, to) = (1 + (seed + step * 7) % 60, 1 + (seed * 5 + step * 31) % 60);
                    let change = format!(
                        "UPDATE t SET v = v + CASE WHEN k = {from} THEN -1 ELSE 1 END \
                         WHERE k IN ({from}, {to}) AND {from} <> {to}"
                    );
                    run(&mut session, &change).await.unwrap();
                }
            }));
        }
        let outcomes = Arc::new(std::sync::Mutex::new(Vec::new()));
        for reader in 0..2 {
            let outcomes = Arc::clone(&outcomes);
            tasks.push(Box::pin(async move {
                let mut session = cluster.session(reader);
                for _ in 0..6 {
                    let outcome = sum(&mut session).await;
                    outcomes.lock().unwrap().push(outcome);
                }
            }));
        }
        crate::harness::interleave(seed, tasks);
        for outcome in outcomes.lock().unwrap().drain(..) {
            match outcome {
                Ok(sum) => {
                    assert_eq!(sum, (0, 60), "seed {seed}");
                    whole += 1;
                }
                Err(error) => {
                    assert_eq!(error.code, SqlState::SERIALIZATION_FAILURE, "seed {seed}");
                    lost += 1;
                }
            }
        }
    }
    assert!(whole > 20 && lost > 0, "{whole} were read whole, {lost} lost a race");
}

#[test]
fn a_streamed_result_obeys_timeout_and_cancellation() {
    let cluster = cluster(Limits::default());
    let mut session = cluster.session(0);
    ok(&mut session, "SET statement_timeout = '10s'");
    for begin_with in ["SELECT 1", "BEGIN"] {
        ok(&mut session, begin_with);
        let (_, mut rest) = begin(&mut session, "SELECT k, v FROM t");
        advance_clock(&cluster, 6);
        assert!(fetch_more(&mut session, &mut rest).unwrap().is_some());
        // The timeout restarts when a client resumes a paused result.
        rest.pause();
        advance_clock(&cluster, 6);
        assert!(fetch_more(&mut session, &mut rest).unwrap().is_some());
        advance_clock(&cluster, 11);
        let error = fetch_more(&mut session, &mut rest).unwrap_err();
        assert_eq!(error.message, "canceling statement due to statement timeout");
        assert_eq!(
            fetch_more(&mut session, &mut rest).unwrap_err().code,
            SqlState::INVALID_CURSOR_NAME
        );
        drop(block_on(run(&mut session, "ROLLBACK")));

        ok(&mut session, begin_with);
        let (_, mut rest) = begin(&mut session, "SELECT k, v FROM t");
        let flag = session.cancel_flag();
        flag.cancel();
        let error = block_on(session.fetch(&mut rest, &flag)).unwrap_err();
        assert_eq!(error.code, SqlState::QUERY_CANCELED);
        drop(block_on(run(&mut session, "ROLLBACK")));
        assert_eq!(cluster.nodes[0].runtime.memory_used(), 0);
    }
}

#[test]
fn locks_of_a_result_last_as_long_as_its_transaction() {
    let cluster = cluster(Limits::default());
    let (mut reader, mut writer) = (cluster.session(0), cluster.session(1));
    ok(&mut writer, "SET lock_timeout = '10ms'");
    let update = "UPDATE t SET v = 1 WHERE k = 1";
    let rows = begin(&mut reader, "SELECT k, v FROM t FOR UPDATE");
    let error = block_on(run(&mut writer, update)).unwrap_err();
    assert_eq!(error.code, SqlState::LOCK_NOT_AVAILABLE, "{error:?}");
    assert_eq!(all(&mut reader, rows).len(), 2000);
    assert!(reader.is_unfinished());
    block_on(reader.finish(&CancelFlag::new())).unwrap();
    ok(&mut writer, update);
    // The locks are also released if the client stops reading.
    drop(begin(&mut reader, "SELECT k, v FROM t FOR UPDATE"));
    block_on(reader.fail());
    ok(&mut writer, update);
}

#[test]
fn a_transaction_ends_although_a_cancel_drops_its_rollback_halfway() {
    // There is no background task here, so the session waits for its own cleanup, as it does on a
    // node whose cleanup queue is full.
    let cluster = cluster_with_sender(Limits::default(), Cluster::yielding);
    let (mut session, mut other) = (cluster.session(0), cluster.session(0));
    let flag = CancelFlag::new();
    let prepare = |session: &mut Session, sql: &str| {
        let parsed = Arc::new(crdb_sqlfront::parse(sql).unwrap().remove(0));
        Arc::new(block_on(session.prepare(&parsed, &[])).unwrap())
    };
    ok(&mut session, "SET application_name = 'before'");
    for sql in ["SELECT v FROM t WHERE k = 1", "SET application_name = 'within'"] {
        let statement = prepare(&mut session, sql);
        block_on(session.execute(&statement, &[], &flag, false)).unwrap();
    }
    let query = prepare(&mut session, "SELECT * FROM t FOR UPDATE");
    let answer = block_on(session.execute_streaming(&query, &[], &flag, true)).unwrap();
    let Execution::Partial(_, mut rest) = answer else { panic!("all rows came at once") };

    flag.cancel();
    assert!(futures::FutureExt::now_or_never(session.fetch(&mut rest, &flag)).is_none());
    drop(rest);
    block_on(session.fail());

    let open = "SELECT count(*) FROM [SHOW TRANSACTIONS] WHERE application_name <> ''";
    assert_eq!(ok(&mut other, open), [[Datum::Int(0)]]);
    assert_eq!(ok(&mut session, "SHOW application_name"), [[Datum::text("before")]]);
}
