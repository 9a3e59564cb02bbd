//! The end of temporary tables, and the forms of CREATE TABLE AS that a script cannot show.

use std::sync::atomic::Ordering;

use crdb_sql::{Session, SqlState};

use crate::harness::{Cluster, block_on, rows, run, run_params};

const CREATE: &str = "CREATE TEMP TABLE t AS SELECT 1 AS k; CREATE TEMP SEQUENCE s";

fn one(session: &mut Session, script: &str) -> String {
    block_on(rows(session, script)).join(",")
}

/// Runs the maintenance of a gateway, and counts the tables that are left in `defaultdb`.
fn left_after_maintenance(cluster: &Cluster, gateway: usize) -> usize {
    let node = cluster.nodes.get(gateway).unwrap();
    block_on(cluster.heartbeat());
    block_on(node.schema.maintain_catalog()).unwrap();
    let catalog = block_on(node.runtime.catalog().pin()).unwrap();
    catalog.tables(catalog.database("defaultdb").unwrap().id).count()
}

#[test]
fn a_session_takes_its_tables_along() {
    let cluster = Cluster::new(2).upgraded();
    let (mut closed, mut lost) = (cluster.session(0), cluster.session(0));
    one(&mut closed, CREATE);
    one(&mut lost, CREATE);
    assert_eq!(left_after_maintenance(&cluster, 0), 2);
    one(&mut closed, "BEGIN; INSERT INTO t VALUES (2)");
    block_on(closed.close());
    assert_eq!(left_after_maintenance(&cluster, 1), 1);
    drop(lost);
    assert_eq!(left_after_maintenance(&cluster, 1), 1, "only its node knows the session");
    assert_eq!(left_after_maintenance(&cluster, 0), 0);
}

#[test]
fn the_tables_of_a_dead_node_are_dropped_after_a_grace_period() {
    let cluster = Cluster::new(2).upgraded();
    let mut session = cluster.session(0);
    one(&mut session, CREATE);
    cluster.down[0].store(true, Ordering::Relaxed);
    let grace = crdb_sql::Limits::default().temporary_schema_grace;
    cluster.advance(grace / 2);
    assert_eq!(left_after_maintenance(&cluster, 1), 1);
    cluster.advance(grace);
    assert_eq!(left_after_maintenance(&cluster, 1), 0);
}

#[test]
fn other_sessions_cannot_name_a_temporary_table() {
    let cluster = Cluster::new(1).upgraded();
    let (mut owner, mut other) = (cluster.session(0), cluster.session(0));
    one(&mut owner, CREATE);
    let schema = one(&mut owner, "SELECT pg_my_temp_schema()::regnamespace");
    for sql in ["SELECT * FROM $.t", "DROP TABLE $.t", "CREATE TABLE $.u (k INT)"] {
        let error = block_on(run(&mut other, &sql.replace('$', &schema))).unwrap_err();
        assert_eq!(error.code, SqlState::FEATURE_NOT_SUPPORTED, "{sql}");
    }
}

#[test]
fn the_query_of_a_new_table_takes_parameters() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let sql = "CREATE TABLE t AS SELECT n FROM generate_series(1, 5) AS n WHERE n > $1";
    let result = block_on(run_params(&mut session, sql, &[Some("3")])).unwrap();
    assert_eq!(result.tag, "SELECT 2");
    assert_eq!(one(&mut session, "SELECT sum(n) FROM t"), "9");
}
