//! Deadlocks between transactions and online schema changes.

use std::sync::Arc;

use crdb_sql::Session;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::harness::{Cluster, block_on, interleave, poll_for, rows, run};

fn cluster() -> Arc<Cluster> {
    let cluster = Cluster::new(2).upgraded();
    let tables = "CREATE TYPE e AS ENUM ('a'); CREATE TABLE t (k INT PRIMARY KEY, a INT, x e); \
        CREATE TABLE u (k INT PRIMARY KEY, a INT, x INT)";
    block_on(rows(&mut cluster.session(0), tables));
    cluster
}

fn begin(cluster: &Cluster, gateway: usize, script: &str) -> Session {
    let mut session = cluster.session(gateway);
    block_on(rows(&mut session, &format!("SET autocommit_before_ddl = off; BEGIN; {script}")));
    session
}

/// Runs an online change, which must succeed, until all gateways know its first step.
fn start_change<'a>(cluster: &Cluster, sql: &'a str) -> BoxFuture<'a, ()> {
    let version = || cluster.nodes.first().unwrap().runtime.catalog().version();
    let (mut session, before) = (cluster.session(0), version());
    let mut change = async move { drop(rows(&mut session, sql).await) }.boxed();
    while version() == before {
        assert!(poll_for(&mut change, 1).is_none(), "{sql}");
    }
    block_on(cluster.heartbeat());
    change
}

/// Runs the first statement of each transaction, starts the changes, and then runs the second
/// statements together. Returns their errors.
fn errors(seed: u64, txns: &[(&str, &str)], changes: &[&str]) -> Vec<&'static str> {
    let (cluster, errors) = (cluster(), Mutex::new(Vec::new()));
    let mut tasks = Vec::new();
    for (n, (first, second)) in txns.iter().enumerate() {
        let (mut session, errors) = (begin(&cluster, (n + 1) % 2, first), &errors);
        let task = async move {
            let outcome = run(&mut session, second).await;
            errors.lock().extend(outcome.err().map(|error| error.code.0));
            rows(&mut session, "ROLLBACK").await;
        };
        tasks.push(task.boxed());
    }
    tasks.extend(changes.iter().map(|sql| start_change(&cluster, sql)));
    interleave(seed, tasks);
    errors.into_inner()
}

const WRITE_T: &str = "INSERT INTO t VALUES (1)";
const WRITE_U: &str = "INSERT INTO u VALUES (1)";
const INDEX_T: &str = "CREATE INDEX ON t (a)";

#[test]
fn a_transaction_fails_if_it_waits_for_a_change_that_waits_for_it() {
    for (first, change, second) in [
        (WRITE_T, INDEX_T, "ALTER TABLE t DROP COLUMN x"),
        (WRITE_T, INDEX_T, "DROP TABLE t"),
        (WRITE_T, INDEX_T, "DROP TYPE e CASCADE"),
        ("LOCK t IN ROW EXCLUSIVE MODE", INDEX_T, "LOCK t"),
        (WRITE_T, "ALTER TABLE u ADD FOREIGN KEY (a) REFERENCES t", "ALTER TABLE t ADD y INT"),
        (WRITE_T, "CREATE TABLE c (k INT REFERENCES t)", "LOCK c"),
        ("TABLE t", "TRUNCATE t", "ALTER TABLE t ADD y INT"),
        ("TABLE t", "TRUNCATE t, u", "LOCK u"),
        ("TABLE t", "TRUNCATE t", "SHOW COLUMNS FROM t"),
        ("TABLE t", "DROP TABLE t", "CREATE TABLE t (k INT)"),
    ] {
        let found = errors(crdb_testkit::seed(), &[(first, second)], &[change]);
        assert_eq!(found, ["40P01"], "{second} during {change}");
    }
}

#[test]
fn a_longer_cycle_through_changes_has_one_victim() {
    let (alter_t, alter_u) = ("ALTER TABLE t DROP x", "ALTER TABLE u DROP x");
    for (with_u, with_t, changes) in [
        (alter_u, alter_t, &[INDEX_T, "CREATE INDEX ON u (a)"][..]),
        ("LOCK u", alter_t, &[INDEX_T]),
        ("TABLE u", "TABLE t", &["TRUNCATE t", "TRUNCATE u"]),
        ("LOCK u", "INSERT INTO c VALUES (NULL)", &["CREATE TABLE c (k INT REFERENCES t)"]),
    ] {
        let found = errors(crdb_testkit::seed(), &[(WRITE_T, with_u), (WRITE_U, with_t)], changes);
        assert_eq!(found, ["40P01"], "{changes:?}");
    }
}

#[test]
fn a_change_that_waits_for_another_transaction_is_no_deadlock() {
    let cluster = cluster();
    let (_writer, mut reader) = (begin(&cluster, 0, WRITE_T), begin(&cluster, 1, "TABLE t"));
    let _change = start_change(&cluster, INDEX_T);
    block_on(rows(&mut reader, "SET lock_timeout = '5s'"));
    let error = block_on(run(&mut reader, "ALTER TABLE t DROP x")).unwrap_err();
    assert_eq!(error.code.0, "55P03");
}

#[test]
fn a_job_that_waits_for_a_row_is_part_of_a_cycle() {
    let cluster = cluster();
    let mut change = start_change(&cluster, "ALTER TABLE t ADD CHECK (a > 0)");
    // The transaction knows the constraint. Its advisory lock flushes the buffered row.
    let mut writer = begin(&cluster, 1, &format!("{WRITE_T}; SELECT pg_advisory_xact_lock(1)"));
    while cluster.local.store().contended_locks(Default::default()).is_empty() {
        assert!(poll_for(&mut change, 1).is_none());
    }
    let error = block_on(run(&mut writer, "ALTER TABLE t DROP x")).unwrap_err();
    assert_eq!(error.code.0, "40P01");
    block_on(change);
}
