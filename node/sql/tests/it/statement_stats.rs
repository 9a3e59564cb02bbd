//! Statement statistics across gateways, users and restarts of a statement.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_sql::{Limits, Session, SessionArgs};

use crate::harness::{Cluster, block_on, rows, run};

const TABLE: &str = "crdb_internal.cluster_statement_stats";

fn stats(session: &mut Session, columns: &str, like: &str) -> Vec<String> {
    let sql = format!("SELECT {columns} FROM {TABLE} WHERE fingerprint LIKE '{like}' ORDER BY 1");
    block_on(rows(session, &sql))
}

fn cluster() -> (Arc<Cluster>, Session) {
    let cluster = Cluster::new(2).upgraded();
    let mut session = cluster.session(0);
    let setup = "CREATE TABLE t (k INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 0), (2, 0)";
    block_on(rows(&mut session, setup));
    (cluster, session)
}

#[test]
fn executions_on_all_nodes_add_up_under_their_fingerprint() {
    let (cluster, mut first) = cluster();
    block_on(rows(&mut first, "UPDATE t SET v = 8 / 2 WHERE k > 0"));
    block_on(rows(&mut cluster.session(1), "UPDATE t SET v=6/3 WHERE k>1 /* one row */"));
    block_on(run(&mut first, "UPDATE t SET v = k / 0 WHERE k > 0")).unwrap_err();
    let columns = "fingerprint, node_ids, count, failures, row_count, plan LIKE '• update%'";
    assert_eq!(
        stats(&mut first, columns, "UPDATE%"),
        [
            "UPDATE t SET v = _ / _ WHERE k > _ {1,2} 2 0 3 t",
            "UPDATE t SET v = k / _ WHERE k > _ {1} 1 1 0 t",
        ]
    );
    cluster.down[1].store(true, Ordering::Relaxed);
    assert_eq!(
        stats(&mut first, "fingerprint, node_ids, count", "--%"),
        ["-- n2 is down {2} NULL"]
    );
}

#[test]
fn a_retry_counts_for_the_statement_that_waited_for_it() {
    let (cluster, mut first) = cluster();
    block_on(rows(&mut first, "BEGIN; SELECT count(*) FROM t"));
    block_on(rows(&mut cluster.session(1), "UPDATE t SET v = 1"));
    block_on(rows(&mut first, "UPDATE t SET v = v + 1; COMMIT"));
    let retries = stats(&mut first, "sum(retries)", "%");
    assert!(cluster.nodes[0].runtime.auto_retries() > 0);
    assert_eq!(retries, [cluster.nodes[0].runtime.auto_retries().to_string()]);
}

#[test]
fn only_viewactivity_shows_the_statements_of_others() {
    let (cluster, mut root) = cluster();
    block_on(rows(&mut root, "CREATE USER ann PASSWORD 'secret'"));
    block_on(rows(&mut root, "SELECT * FROM [SHOW RANGE FROM TABLE t FOR ROW (987654)]"));
    let all = stats(&mut root, "fingerprint, plan", "%").concat();
    assert!(all.contains("FOR ROW") && !all.contains("secret") && !all.contains("987654"), "{all}");
    let mut ann = cluster.login(0, "ann", "defaultdb");
    block_on(rows(&mut ann, "SELECT 1"));
    assert_eq!(stats(&mut ann, "DISTINCT user_name", "%"), ["ann"]);
    block_on(rows(&mut root, "GRANT SYSTEM VIEWACTIVITY TO ann"));
    assert_eq!(stats(&mut ann, "DISTINCT user_name", "%"), ["ann", "root"]);
}

#[test]
fn the_least_recent_fingerprints_are_evicted() {
    let limits = Limits { statement_stats: 8, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), Cluster::yielding);
    let mut session = cluster.session(0);
    for at in 0..100 {
        block_on(rows(&mut session, &format!("SELECT 1 AS c{at}; SELECT 1 AS hot")));
        cluster.advance(Duration::from_millis(1));
        assert!(cluster.nodes[0].runtime.statement_stats().len() <= 8);
    }
    assert_eq!(stats(&mut session, "count", "%hot"), ["100"]);
}

#[test]
fn internal_sessions_and_the_setting_turn_them_off() {
    let (cluster, mut session) = cluster();
    let args = SessionArgs { user: "root".to_owned(), internal: true, ..SessionArgs::default() };
    let mut internal = Session::new(std::sync::Arc::clone(&cluster.nodes[0]), args).unwrap();
    block_on(rows(&mut internal, "SELECT 1 AS off"));
    block_on(rows(
        &mut cluster.session(0),
        "SET application_name = '$ internal'; SELECT 1 AS mine",
    ));
    assert_eq!(stats(&mut session, "count", "%mine"), ["1"]);
    block_on(rows(
        &mut session,
        "SET CLUSTER SETTING sql.metrics.statement_details.enabled = false",
    ));
    let before = cluster.nodes[0].runtime.latencies().histogram;
    block_on(rows(&mut session, "SELECT 1 AS off"));
    let after = cluster.nodes[0].runtime.latencies().histogram;
    assert_eq!(after.since(&before).buckets().iter().sum::<u64>(), 1);
    assert!(stats(&mut session, "count", "%off").is_empty());
}

#[test]
fn a_streamed_result_counts_all_its_rows() {
    let limits = Limits { results_bytes: 0, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), Cluster::yielding);
    let mut session = cluster.session(0);
    block_on(rows(&mut session, "SELECT g FROM generate_series(1, 5000) g"));
    block_on(run(&mut session, "SELECT 1 / (5000 - g) FROM generate_series(1, 5000) g"))
        .unwrap_err();
    assert_eq!(stats(&mut session, "row_count, failures", "SELECT g%"), ["5000 0"]);
    assert_eq!(stats(&mut session, "count, failures", "SELECT _ / %"), ["1 1"]);
}
