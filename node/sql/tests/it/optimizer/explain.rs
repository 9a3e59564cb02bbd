//! The figures of EXPLAIN ANALYZE.

use crate::harness::{Cluster, block_on, rows};

#[test]
fn the_top_node_in_json_has_the_actual_rows_also_with_a_subquery() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, "CREATE TABLE t AS SELECT generate_series(1, 10) k"));
    for condition in ["k > 7", "k > (SELECT max(k) - 3 FROM t)"] {
        let explain = format!("EXPLAIN (ANALYZE, FORMAT JSON) SELECT k FROM t WHERE {condition}");
        let plan = block_on(rows(&mut session, &explain)).concat();
        let member = format!("SELECT '{plan}'::jsonb->0->'Plan'->>'Actual Rows'");
        assert_eq!(block_on(rows(&mut session, &member)), ["3"], "{plan}");
    }
}

#[test]
fn a_scan_that_a_hash_join_has_narrowed_is_no_full_scan() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, "CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t VALUES (6)"));
    let query = "EXPLAIN ANALYZE SELECT k FROM t JOIN pg_namespace ON k = length(nspname)";
    let plan = block_on(rows(&mut session, query)).join("\n");
    assert!(plan.contains("spans: narrowed to the join keys") && !plan.contains("FULL"), "{plan}");
}
