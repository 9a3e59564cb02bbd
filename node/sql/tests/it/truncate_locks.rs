//! The table lock of a TRUNCATE inside a transaction, in the dialect `postgresql15`.

use std::sync::Arc;

use crdb_sql::{Session, SqlState};
use futures::FutureExt as _;

use crate::harness::{Cluster, block_on, poll_for, rows, run};

fn cluster() -> (Arc<Cluster>, [Session; 2]) {
    let cluster = Cluster::new(2).upgraded();
    let mut sessions = [0, 1].map(|node| cluster.session(node));
    for session in &mut sessions {
        block_on(rows(session, "SET dialect = postgresql15"));
    }
    block_on(rows(&mut sessions[0], "CREATE TABLE t (v text)"));
    (cluster, sessions)
}

/// Runs `first` in a transaction, which `second` has to wait for, and returns the rows at the end.
fn rows_after(first: &str, second: &str) -> Vec<String> {
    let (_cluster, [mut a, mut b]) = cluster();
    block_on(rows(&mut a, &format!("BEGIN; {first}")));
    let script = format!("BEGIN; {second}; COMMIT");
    let mut waiting = rows(&mut b, &script).boxed();
    assert!(poll_for(&mut waiting, 200).is_none(), "{second} did not wait for {first}");
    block_on(async { futures::join!(rows(&mut a, "COMMIT"), waiting) });
    block_on(rows(&mut a, "TABLE t"))
}

#[test]
fn of_two_reloads_only_the_later_one_stays() {
    let reload = |value| format!("TRUNCATE t; INSERT INTO t VALUES ('{value}')");
    assert_eq!(rows_after(&reload("a"), &reload("b")), ["b"]);
}

#[test]
fn truncate_waits_for_writers_and_readers() {
    assert_eq!(rows_after("INSERT INTO t VALUES ('a')", "TRUNCATE t"), [""; 0]);
    assert_eq!(rows_after("TABLE t", "TRUNCATE t"), [""; 0]);
}

#[test]
fn a_writer_waits_for_truncate() {
    assert_eq!(rows_after("TRUNCATE t", "INSERT INTO t VALUES ('b')"), ["b"]);
}

#[test]
fn the_wait_obeys_lock_timeout() {
    let (_cluster, [mut a, mut b]) = cluster();
    block_on(rows(&mut a, "BEGIN; TABLE t"));
    block_on(rows(&mut b, "SET lock_timeout = '10ms'; BEGIN"));
    let error = block_on(run(&mut b, "TRUNCATE t")).unwrap_err();
    assert_eq!(error.code, SqlState::LOCK_NOT_AVAILABLE);
}

#[test]
fn a_transaction_truncates_a_table_that_it_has_created_or_written() {
    let (_cluster, [mut a, _]) = cluster();
    let script = "BEGIN; CREATE TABLE u AS SELECT 1 AS k; INSERT INTO t VALUES ('a'); \
                  TRUNCATE t, u; TRUNCATE t; INSERT INTO u VALUES (2); COMMIT";
    block_on(rows(&mut a, script));
    assert_eq!(block_on(rows(&mut a, "SELECT k, (SELECT count(*) FROM t) FROM u")), ["2 0"]);
}
