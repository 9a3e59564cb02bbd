//! The counters of the `pg_stat_` views, across gateways.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_sql::Session;

use crate::harness::{Cluster, block_on, rows, run};

const WRITES: &str =
    "SELECT relname, n_tup_ins, n_tup_upd, n_tup_del FROM pg_stat_user_tables ORDER BY 1";
const INDEX_SCANS: &str = "SELECT indexrelname, idx_scan FROM pg_stat_user_indexes ORDER BY 1";

/// Returns a cluster with the table `t`, and a session at each of its two nodes.
fn cluster() -> (Arc<Cluster>, [Session; 2]) {
    let cluster = Cluster::new(2).upgraded();
    let mut sessions = [0, 1].map(|node| cluster.session(node));
    for session in &mut sessions {
        must(session, "SET dialect = postgresql15");
    }
    must(&mut sessions[0], "CREATE TABLE t (k int PRIMARY KEY, a int UNIQUE, b int UNIQUE, v int)");
    (cluster, sessions)
}

fn must(session: &mut Session, sql: &str) -> Vec<String> {
    block_on(rows(session, sql))
}

#[test]
fn written_rows_add_up_over_nodes_cascades_and_rollbacks() {
    let (_cluster, [mut first, mut second]) = cluster();
    must(&mut first, "CREATE TABLE c (k int PRIMARY KEY REFERENCES t ON DELETE CASCADE)");
    must(&mut first, "INSERT INTO t (k) SELECT generate_series(1, 10)");
    must(&mut second, "INSERT INTO c VALUES (1), (2), (3)");
    must(&mut second, "INSERT INTO t (k) VALUES (10), (11) ON CONFLICT (k) DO UPDATE SET v = 1");
    must(&mut first, "WITH gone AS (DELETE FROM t WHERE k < 3) UPDATE t SET v = 2 WHERE k = 5");
    must(&mut second, "BEGIN; UPDATE t SET v = 3 WHERE k > 8; ROLLBACK");
    assert_eq!(must(&mut first, WRITES), ["c 3 0 2", "t 11 5 2"]);
    let sums = "SELECT tup_inserted, tup_updated, tup_deleted FROM pg_stat_database \
                WHERE datname = current_database()";
    assert_eq!(must(&mut second, sums), ["14 5 4"]);
}

#[test]
fn a_scan_counts_for_the_index_that_it_reads() {
    let (_cluster, [mut first, mut second]) = cluster();
    must(&mut first, "SELECT * FROM t WHERE k = 1");
    must(&mut first, "SELECT * FROM t WHERE a = 1");
    must(&mut second, "SELECT * FROM t WHERE a = 2");
    must(&mut second, "SELECT * FROM t WHERE v = 1");
    assert_eq!(must(&mut first, INDEX_SCANS), ["t_a_key 2", "t_b_key 0", "t_pkey 1"]);
    assert_eq!(must(&mut first, "SELECT seq_scan, idx_scan FROM pg_stat_user_tables"), ["1 3"]);
}

#[test]
fn transactions_count_for_their_database() {
    let (_cluster, [mut first, mut second]) = cluster();
    let mut counts = || {
        let sql = "SELECT unnest(ARRAY[xact_commit, xact_rollback]) FROM pg_stat_database \
                   WHERE datname = current_database()";
        Vec::from_iter(must(&mut first, sql).iter().map(|it| it.parse::<u64>().unwrap()))
    };
    let before = counts();
    must(&mut second, "BEGIN; INSERT INTO t (k) VALUES (1); SELECT 1; COMMIT");
    must(&mut second, "BEGIN; SELECT 1; ROLLBACK");
    block_on(run(&mut second, "INSERT INTO t (k) VALUES (1)")).unwrap_err();
    // The first reading is a commit too.
    assert_eq!(counts(), [before[0] + 2, before[1] + 2]);
}

#[test]
fn no_partial_sum_is_shown_while_a_node_is_down() {
    let (cluster, [mut first, mut second]) = cluster();
    must(&mut second, "SELECT * FROM t WHERE a = 2");
    cluster.down[1].store(true, Ordering::Relaxed);
    assert_eq!(must(&mut first, INDEX_SCANS), ["t_a_key NULL", "t_b_key NULL", "t_pkey NULL"]);
    assert_eq!(must(&mut first, WRITES), ["t NULL NULL NULL"]);
}
