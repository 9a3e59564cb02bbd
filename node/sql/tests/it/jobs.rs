//! Schema change jobs: whom they wait for, PAUSE, RESUME and CANCEL, and their adoption.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::layout;
use crdb_proto::kv;
use crdb_sql::{ExecResult, JobInfo, Limits, Session, SqlError, SqlState};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::harness::{Cluster, block_on, poll_for, rows, run};

const ROWS: usize = 200;
const CREATE: &str = "CREATE UNIQUE INDEX i ON t (k)";
/// More polls than any statement needs unless it waits.
const PLENTY: usize = 20_000;

type Statement<'a> = BoxFuture<'a, Result<ExecResult, SqlError>>;

fn cluster() -> Arc<Cluster> {
    let limits = Limits { backfill_rows: 10, ..Limits::default() };
    let cluster =
        Cluster::with(2, (limits, crdb_kv::Limits::default()), Cluster::yielding).upgraded();
    let set_up = format!(
        "CREATE TABLE other (id INT PRIMARY KEY); CREATE TABLE t (id INT PRIMARY KEY, k INT); INSERT INTO t SELECT i, i FROM generate_series(1, {ROWS}) i"
    );
    block_on(rows(&mut cluster.session(0), &set_up));
    cluster
}

fn job(cluster: &Cluster) -> JobInfo {
    let jobs = block_on(cluster.nodes[1].runtime.jobs.jobs(None)).unwrap();
    jobs.into_iter().rfind(|job| job.kind == "SCHEMA CHANGE").unwrap()
}

fn adopt_all(cluster: &Cluster, gateway: usize) {
    let node = &cluster.nodes[gateway];
    while let Some(id) = block_on(node.runtime.jobs.adoptable_jobs()).unwrap().first() {
        block_on(node.adopt_job(*id)).unwrap();
    }
}

/// Counts the keys of `t` outside its first primary index.
fn entries(cluster: &Cluster) -> usize {
    let catalog = cluster.nodes[1].runtime.catalog().latest().unwrap();
    let table = catalog.relation_id(catalog.database("defaultdb").unwrap().id, "t").unwrap();
    let scan = kv::ScanRequest {
        start: layout::index_span(table, 1).end,
        end: layout::table_span(table).end,
        ..Default::default()
    };
    let requests = vec![kv::Request { kind: Some(kv::request::Kind::Scan(scan)) }];
    match cluster
        .local
        .execute(&kv::BatchRequest { header: None, requests })
        .unwrap()
        .responses
        .remove(0)
        .kind
    {
        Some(kv::response::Kind::Scan(scan)) => scan.rows.len(),
        other => panic!("not a scan: {other:?}"),
    }
}

/// Starts the index build, and stops polling it once a checkpoint in the middle is stored.
fn build_half<'a>(cluster: &Cluster, session: &'a mut Session) -> Statement<'a> {
    run_until(cluster, session, CREATE, 0.3)
}

/// Starts a schema change, and stops polling it once its job has passed `fraction`.
fn run_until<'a>(
    cluster: &Cluster,
    session: &'a mut Session,
    sql: &'a str,
    fraction: f64,
) -> Statement<'a> {
    let mut build = run(session, sql).boxed();
    loop {
        assert!(poll_for(&mut build, 5).is_none(), "the build has ended");
        cluster.advance(Duration::from_millis(50));
        block_on(cluster.heartbeat());
        let jobs = block_on(cluster.nodes[1].runtime.jobs.jobs(None)).unwrap();
        if jobs.iter().any(|job| !job.is_finished && job.fraction_completed > fraction) {
            return build;
        }
    }
}

#[test]
fn a_change_waits_only_for_writers_of_its_table_and_names_them() {
    let cluster = cluster();
    let [mut reader, mut writer, mut ddl, mut third] =
        [1, 1, 0, 1].map(|gateway| cluster.session(gateway));
    block_on(rows(&mut reader, "BEGIN; SELECT count(*) FROM t; INSERT INTO other VALUES (1)"));
    let id = block_on(rows(&mut writer, "BEGIN; INSERT INTO t VALUES (0, 0); SHOW session_id"))
        .remove(0);
    block_on(rows(
        &mut ddl,
        "CREATE DATABASE d; CREATE TABLE fresh (a INT UNIQUE); DROP TABLE fresh; DROP DATABASE d",
    ));
    let mut build = run(&mut ddl, CREATE).boxed();
    assert!(poll_for(&mut build, PLENTY).is_none());
    assert_eq!(job(&cluster).running_status, format!("waiting for session {id} on n2"));
    block_on(rows(
        &mut third,
        "UPDATE t SET k = -k WHERE id = 5; UPDATE t SET k = -k WHERE id = 5",
    ));
    block_on(rows(&mut writer, "COMMIT"));
    block_on(build).unwrap();
    assert_eq!((entries(&cluster), job(&cluster).status), (ROWS + 1, "succeeded"));
    // A drop also waits for readers.
    let mut drop = run(&mut ddl, "DROP INDEX i").boxed();
    assert!(poll_for(&mut drop, PLENTY).is_none());
    let refused =
        block_on(run(&mut third, &format!("CANCEL JOB {}", job(&cluster).id))).unwrap_err();
    assert_eq!(refused.code, SqlState::OBJECT_NOT_IN_STATE);
    block_on(rows(&mut reader, "ROLLBACK"));
    block_on(drop).unwrap();
    adopt_all(&cluster, 1);
    assert_eq!(entries(&cluster), 0);
}

#[test]
fn lock_timeout_ends_the_wait_and_leaves_nothing() {
    let cluster = cluster();
    let (mut writer, mut ddl) = (cluster.session(1), cluster.session(0));
    block_on(rows(&mut writer, "BEGIN; INSERT INTO t VALUES (0, 0)"));
    block_on(rows(&mut ddl, "SET lock_timeout = '1s'"));
    let error = block_on(run(&mut ddl, CREATE)).unwrap_err();
    assert_eq!(error.code, SqlState::LOCK_NOT_AVAILABLE);
    assert!(error.message.contains("session"), "{error:?}");
    assert_eq!(job(&cluster).status, "failed");
    block_on(rows(&mut writer, "COMMIT"));
    block_on(rows(&mut ddl, CREATE));
}

#[test]
fn a_new_table_is_written_only_after_earlier_writers_of_its_parent() {
    let cluster = cluster();
    let (mut deleter, mut creator) = (cluster.session(1), cluster.session(0));
    block_on(rows(&mut deleter, "BEGIN; DELETE FROM t WHERE id = 1"));
    block_on(rows(&mut creator, "CREATE TABLE child (t INT REFERENCES t); SELECT * FROM child"));
    let mut insert = run(&mut creator, "INSERT INTO child VALUES (1)").boxed();
    assert!(poll_for(&mut insert, 200).is_none());
    block_on(rows(&mut deleter, "INSERT INTO child VALUES (2); COMMIT"));
    assert_eq!(block_on(insert).unwrap_err().code, SqlState::FOREIGN_KEY_VIOLATION);
}

#[test]
fn another_node_resumes_from_the_checkpoint_of_a_dead_one() {
    let cluster = cluster();
    let mut session = cluster.session(0);
    drop(build_half(&cluster, &mut session));
    cluster.down[0].store(true, Ordering::SeqCst);
    let before = job(&cluster);
    assert_eq!((before.status, before.node_id), ("running", Some(1)));
    assert!(block_on(cluster.nodes[1].runtime.jobs.adoptable_jobs()).unwrap().is_empty());
    cluster.advance(Duration::from_secs(11));
    block_on(cluster.heartbeat());
    let begun = cluster.txns[1].counts().begun;
    adopt_all(&cluster, 1);
    let chunks = cluster.txns[1].counts().begun - begun;
    assert!(chunks <= 15, "{chunks} chunks of 20 were processed");
    let after = job(&cluster);
    assert_eq!((after.status, after.node_id, entries(&cluster)), ("succeeded", Some(2), ROWS));
}

#[test]
fn a_paused_job_stands_still_until_it_is_resumed() {
    let cluster = cluster();
    let (mut session, mut admin) = (cluster.session(0), cluster.session(1));
    let mut build = build_half(&cluster, &mut session);
    let id = job(&cluster).id;
    block_on(rows(&mut admin, &format!("PAUSE JOB {id}")));
    cluster.advance(Duration::from_secs(2));
    assert!(poll_for(&mut build, PLENTY).is_none());
    adopt_all(&cluster, 1);
    assert!(job(&cluster).status == "paused" && entries(&cluster) < ROWS);
    block_on(rows(
        &mut admin,
        &format!("DELETE FROM t WHERE id IN (1, {ROWS}); RESUME JOBS SELECT {id}"),
    ));
    block_on(build).unwrap();
    assert_eq!((job(&cluster).status, entries(&cluster)), ("succeeded", ROWS - 2));
}

#[test]
fn a_recovery_reverts_a_running_or_paused_job_but_not_a_later_one() {
    for pauses in [false, true] {
        let (cluster, change) = (cluster(), "ALTER TABLE t ALTER k TYPE NUMERIC");
        let (mut session, node) = (cluster.session(0), &cluster.nodes[1]);
        let interrupted = run_until(&cluster, &mut session, change, 0.3);
        if pauses {
            block_on(rows(&mut cluster.session(1), &format!("PAUSE JOB {}", job(&cluster).id)));
        }
        block_on(node.revert_schema_changes(1)).unwrap();
        block_on(node.backups.fence_backups(1)).unwrap();
        assert!(block_on(interrupted).unwrap_err().message.contains("loss of quorum"));
        adopt_all(&cluster, 1);
        assert_eq!((job(&cluster).status, entries(&cluster)), ("failed", 0));

        let repeated = run_until(&cluster, &mut session, change, 0.3);
        block_on(node.revert_schema_changes(1)).unwrap();
        block_on(repeated).unwrap();
        assert_eq!(block_on(rows(&mut session, "SELECT count(*) FROM t")), [ROWS.to_string()]);
    }
}

#[test]
fn a_canceled_job_leaves_nothing() {
    let cluster = cluster();
    let (mut session, mut admin) = (cluster.session(0), cluster.session(1));
    let build = build_half(&cluster, &mut session);
    block_on(rows(&mut admin, &format!("CANCEL JOB {}", job(&cluster).id)));
    assert_eq!(block_on(build).unwrap_err().code, SqlState::QUERY_CANCELED);
    adopt_all(&cluster, 1);
    assert_eq!((job(&cluster).status, entries(&cluster)), ("canceled", 0));
    block_on(rows(&mut admin, "INSERT INTO t VALUES (0, 1)"));
}

#[test]
fn a_canceled_statement_cancels_its_job_and_can_be_repeated_at_once() {
    let cluster = cluster();
    let mut session = cluster.session(0);
    let flag = session.cancel_flag();
    let build = build_half(&cluster, &mut session);
    flag.cancel();
    assert_eq!(block_on(build).unwrap_err().code, SqlState::QUERY_CANCELED);
    assert_eq!(job(&cluster).status, "reverting");
    block_on(rows(&mut session, CREATE));
    adopt_all(&cluster, 1);
    assert_eq!(entries(&cluster), ROWS);
}

#[test]
fn a_failed_build_leaves_nothing() {
    let cluster = cluster();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, "UPDATE t SET k = 1 WHERE id = 150"));
    let error = block_on(run(&mut session, CREATE)).unwrap_err();
    assert_eq!(error.fields().detail.as_deref(), Some("Key (k)=(1) is duplicated."));
    assert_eq!((job(&cluster).status, entries(&cluster)), ("failed", 0));
}

#[test]
fn dropping_the_table_ends_its_job() {
    let cluster = cluster();
    let (mut session, mut admin) = (cluster.session(0), cluster.session(1));
    let build = build_half(&cluster, &mut session);
    let (built, dropped) = block_on(futures::future::join(build, run(&mut admin, "DROP TABLE t")));
    dropped.unwrap();
    assert_eq!(
        (built.unwrap_err().code, job(&cluster).status),
        (SqlState::UNDEFINED_TABLE, "failed")
    );
}

#[test]
fn statistics_are_refreshed_after_many_changes() {
    let cluster = cluster();
    let mut session = cluster.session(0);
    let estimate = |session: &mut Session| {
        block_on(cluster.nodes[0].schema.refresh_statistics()).unwrap();
        let plan = block_on(rows(session, "EXPLAIN SELECT * FROM t"));
        plan.iter()
            .find_map(|line| line.trim().strip_prefix("estimated row count: ").map(str::to_owned))
    };
    block_on(rows(&mut session, CREATE));
    assert_eq!(estimate(&mut session), None);
    block_on(rows(&mut session, "INSERT INTO t SELECT i, i FROM generate_series(201, 800) i"));
    assert_eq!(estimate(&mut session).as_deref(), Some("800"));
    block_on(rows(&mut session, "DELETE FROM t WHERE id > 700"));
    assert_eq!(estimate(&mut session).as_deref(), Some("800"));
}

#[test]
fn new_stored_forms_need_the_cluster_version() {
    let cluster = Cluster::new(1);
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id INT PRIMARY KEY, k INT); SET dialect = postgresql",
    ));
    let gated = [
        CREATE,
        "CREATE TABLE u (a INT UNIQUE)",
        "CREATE TABLE u (a SERIAL)",
        "ALTER TABLE t ADD CHECK (k > 0) NOT VALID",
        "CREATE SEQUENCE s",
        "ALTER DATABASE defaultdb SET dialect = postgresql",
        "SELECT pg_advisory_lock_shared(1)",
    ];
    for sql in gated {
        assert_eq!(
            block_on(run(&mut session, sql)).unwrap_err().code,
            SqlState::OBJECT_NOT_IN_STATE,
            "{sql}"
        );
    }
}

#[test]
fn a_duplicate_that_is_deleted_during_a_key_change_takes_no_other_entry_along() {
    let cluster = cluster();
    let (mut session, mut other) = (cluster.session(0), cluster.session(1));
    let set_up = format!(
        "CREATE TABLE loose (a INT, c INT, last BOOL, INDEX i (c)); INSERT INTO loose SELECT i, 5, false FROM generate_series(1, {ROWS}) i; INSERT INTO loose VALUES (1, 5, true)"
    );
    block_on(rows(&mut session, &set_up));
    let alter = run_until(&cluster, &mut session, "ALTER TABLE loose ADD PRIMARY KEY (a)", 0.05);
    block_on(rows(&mut other, "DELETE FROM loose WHERE last"));
    block_on(alter).unwrap();
    assert_eq!(block_on(rows(&mut other, "SELECT count(*) FROM loose@i")), [ROWS.to_string()]);
}

#[test]
fn a_load_in_a_transaction_refreshes_the_statistics_after_its_commit() {
    for (end, expected) in [("COMMIT", Some("800")), ("ROLLBACK; BEGIN; COMMIT", None)] {
        let cluster = cluster();
        let mut session = cluster.session(0);
        let refresh = || block_on(cluster.nodes[0].schema.refresh_statistics()).unwrap();
        block_on(rows(&mut session, CREATE));
        let load = "BEGIN; INSERT INTO t SELECT i, i FROM generate_series(201, 800) i";
        block_on(rows(&mut session, load));
        refresh();
        block_on(rows(&mut session, end));
        refresh();
        assert_eq!(analyzed_rows(&mut session, "t").as_deref(), expected, "{end}");
    }
}

fn analyzed_rows(session: &mut Session, table: &str) -> Option<String> {
    let plan = block_on(rows(session, &format!("EXPLAIN SELECT * FROM {table}")));
    plan.iter().find_map(|it| it.trim().strip_prefix("estimated row count: ")).map(str::to_owned)
}

#[test]
fn a_write_in_with_refreshes_the_statistics() {
    let cluster = cluster();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, CREATE));
    let load = "WITH n AS (INSERT INTO t SELECT i, i FROM generate_series(201, 800) i RETURNING k)
        SELECT count(*) FROM n";
    block_on(rows(&mut session, load));
    block_on(cluster.nodes[0].schema.refresh_statistics()).unwrap();
    assert_eq!(analyzed_rows(&mut session, "t").as_deref(), Some("800"));
}

#[test]
fn analyze_in_a_transaction_neither_waits_for_it_nor_misses_its_rows() {
    // The rows are buffered, or are intents of a locked table or of another.
    for change in ["SELECT 1", "ALTER TABLE t ADD z INT", "ALTER TABLE other ADD z INT"] {
        let cluster = cluster().upgraded();
        let mut session = cluster.session(0);
        block_on(rows(&mut session, "SET dialect = postgresql"));
        for statement in ["BEGIN", "INSERT INTO t VALUES (900, 900)", change, "ANALYZE t", "COMMIT"]
        {
            block_on(rows(&mut session, statement));
        }
        block_on(cluster.nodes[0].schema.refresh_statistics()).unwrap();
        assert_eq!(analyzed_rows(&mut session, "t").as_deref(), Some("201"), "{change}");
    }
}

#[test]
fn an_open_transaction_delays_only_the_statistics_of_its_tables() {
    let cluster = cluster().upgraded();
    let (mut session, mut open) = (cluster.session(0), cluster.session(0));
    let refresh = || block_on(cluster.nodes[0].schema.refresh_statistics()).unwrap();
    block_on(rows(&mut session, "CREATE TABLE u (k INT PRIMARY KEY)"));
    block_on(rows(&mut session, "ANALYZE t; ANALYZE u"));
    block_on(rows(&mut session, "INSERT INTO t SELECT i, i FROM generate_series(201, 800) i"));
    block_on(rows(&mut session, "INSERT INTO u SELECT generate_series(1, 600)"));
    // The schema change turns the buffered row into an intent.
    let change = "BEGIN; INSERT INTO t VALUES (900, 900); ALTER TABLE other ADD z INT";
    block_on(rows(&mut open, "SET dialect = postgresql"));
    block_on(rows(&mut open, change));
    refresh();
    refresh();
    let mut counts = || ["t", "u"].map(|it| analyzed_rows(&mut session, it).unwrap());
    assert_eq!(counts(), ["200", "600"]);
    block_on(rows(&mut open, "COMMIT"));
    refresh();
    assert_eq!(counts(), ["801", "600"]);
}
