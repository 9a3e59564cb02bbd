//! MERGE beside concurrent writers, and over more rows than fit in memory.

use crdb_sql::Limits;
use futures::FutureExt as _;

use crate::access::{code, must};
use crate::harness::{Cluster, block_on, interleave, poll_for, rows, run};
use crate::spilling;

const DIALECT: &str = "SET dialect = 'postgresql15'";
const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 10)";
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
const ADD_ONE: &str = "WHEN MATCHED THEN UPDATE SET v = v + 1";
const ADD_ONE_IF_SMALL: &str = "WHEN MATCHED AND v < 100 THEN UPDATE SET v = v + 1";

/// Returns a MERGE of the keys 1 and 2, which inserts those that do not match.
fn merge(matched: &str) -> String {
    format!(
        "MERGE INTO t USING generate_series(1, 2) k ON id = k {matched}
         WHEN NOT MATCHED THEN INSERT VALUES (k, 0)"
    )
}

/// Runs a MERGE that waits for a transaction with `change`, and returns the rows after both.
fn rows_after_wait(change: &str, matched: &str) -> String {
    let cluster = Cluster::new(2).upgraded();
    let (mut first, mut second) = (cluster.session(0), cluster.session(1));
    must(&mut first, &format!("{DIALECT}; {TABLE}; {BEGIN}; {change}"));
    must(&mut second, &format!("{DIALECT}; {BEGIN}"));
    let sql = merge(matched);
    let mut running = run(&mut second, &sql).boxed();
    assert!(poll_for(&mut running, 20).is_none(), "{sql} does not wait for {change}");
    let (outcome, _) = block_on(futures::future::join(running, rows(&mut first, "COMMIT")));
    assert_eq!(outcome.err().map(|error| error.message.clone()), None, "{sql} after {change}");
    must(&mut second, "COMMIT; SELECT * FROM t ORDER BY id").join(", ")
}

#[test]
fn a_merge_that_has_waited_chooses_its_action_for_the_new_row() {
    for matched in [ADD_ONE, ADD_ONE_IF_SMALL] {
        assert_eq!(rows_after_wait("UPDATE t SET v = 20", matched), "1 21, 2 0");
        assert_eq!(rows_after_wait("DELETE FROM t", matched), "1 0, 2 0");
        assert_eq!(rows_after_wait("UPDATE t SET id = 3", matched), "1 0, 2 0, 3 10");
    }
    assert_eq!(rows_after_wait("UPDATE t SET v = 100", ADD_ONE_IF_SMALL), "1 100, 2 0");
}

#[test]
fn a_row_without_an_action_is_locked_only_by_a_lookup_of_its_key() {
    let cluster = Cluster::new(2).upgraded();
    let (mut first, mut second) = (cluster.session(0), cluster.session(1));
    must(&mut first, &format!("{DIALECT}; {TABLE}; {BEGIN}"));
    let by_key = merge("WHEN MATCHED AND v > 100 THEN DELETE");
    let by_scan = by_key.replace("id = k", "id + 0 = k");
    for (sql, expected) in [(merge(""), "ok"), (by_scan, "ok"), (by_key, "55P03")] {
        must(&mut first, &sql);
        let lock = "SELECT * FROM t WHERE id = 1 FOR UPDATE NOWAIT";
        assert_eq!(code(&mut second, lock), expected, "{sql}");
    }
}

#[test]
fn concurrent_merges_lose_no_update() {
    let (seed, cluster) = (crdb_testkit::seed(), Cluster::new(2).upgraded());
    let mut root = cluster.session(0);
    must(&mut root, &format!("{TABLE}; INSERT INTO t VALUES (2, 10)"));
    let writer = |(gateway, matched): (usize, &str)| {
        let (mut session, sql) = (cluster.session(gateway), merge(matched));
        async move {
            rows(&mut session, DIALECT).await;
            for _ in 0..10 {
                rows(&mut session, &format!("{BEGIN}; {sql}; COMMIT")).await;
            }
        }
        .boxed()
    };
    interleave(
        seed,
        [(0, ADD_ONE), (1, ADD_ONE_IF_SMALL), (0, ADD_ONE_IF_SMALL)].map(writer).into(),
    );
    assert_eq!(must(&mut root, "SELECT v FROM t"), ["40", "40"]);
}

#[test]
fn a_merge_of_more_rows_than_fit_in_memory_spills() {
    let limits = Limits { memory_bytes: 1 << 20, ..Limits::default() };
    let cluster = spilling::cluster(limits, 1 << 30).upgraded();
    let mut session = cluster.session(0);
    must(
        &mut session,
        "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE, pad TEXT);
         INSERT INTO t SELECT i, i, repeat('x', 500) FROM generate_series(1, 6000) i",
    );
    let sql = "MERGE INTO t USING generate_series(1, 9000) k ON id = k
        WHEN MATCHED AND k % 2 = 0 THEN DELETE
        WHEN MATCHED THEN UPDATE SET u = u + 1
        WHEN NOT MATCHED THEN INSERT VALUES (k, 2 * (k - 6000) - 1, repeat('y', 500))";
    assert_eq!(code(&mut session, sql), "ok");
    let totals = "SELECT count(*), count(DISTINCT u), max(u), sum(length(pad)) FROM t";
    assert_eq!(must(&mut session, totals), ["6000 6000 6000 3000000"]);
    let from_wide_rows = "MERGE INTO t
        USING (SELECT k, repeat('z', 500) || k AS p FROM generate_series(1, 9000) k) s ON id = k
        WHEN MATCHED THEN UPDATE SET pad = p";
    assert_eq!(code(&mut session, from_wide_rows), "ok");
    must(&mut session, "CREATE TABLE small (id INT PRIMARY KEY, pad TEXT)");
    for unmatched in ["", "WHEN NOT MATCHED THEN INSERT VALUES (t.id, t.pad)"] {
        let sql = format!(
            "MERGE INTO small USING t ON small.id = t.u + 0
             WHEN MATCHED THEN UPDATE SET pad = t.pad {unmatched}"
        );
        assert_eq!(code(&mut session, &sql), "ok");
    }
    let repeated = "MERGE INTO t USING generate_series(1, 9001) k ON id = k % 9000
        WHEN MATCHED THEN UPDATE SET pad = pad || 'z'";
    assert_eq!(code(&mut session, repeated), "21000");
}
