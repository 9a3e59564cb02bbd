//! Tests of the memory that planning takes.

use crdb_sql::{Limits, SqlState};

use crate::harness::{Cluster, block_on, rows, run};

#[test]
fn planning_stops_at_its_memory_limit() {
    let limits = Limits {
        memory_bytes: 1 << 20,
        planning_bytes: 8 << 20,
        uncounted_planning_bytes: 1 << 20,
        inline_planning_bytes: 0,
        ..Limits::default()
    };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    // The plan has one column, so only the memory that is freed again can exceed the limit.
    let doubled = |times| {
        let inner = (0..times)
            .fold("SELECT 1 AS a".to_owned(), |query, _| format!("SELECT *, * FROM ({query}) t"));
        format!("SELECT count(*) FROM ({inner}) t")
    };
    let error = block_on(run(&mut session, &doubled(17))).unwrap_err();
    assert_eq!(error.code, SqlState::OUT_OF_MEMORY, "{error:?}");
    assert_eq!(block_on(rows(&mut session, &doubled(5))), ["1"]);
    let reserved = "SELECT sum(alloc_bytes) FROM crdb_internal.node_sessions";
    assert_eq!(block_on(rows(&mut session, reserved)), ["0"]);
}
