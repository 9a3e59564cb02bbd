//! Tests of the memory that planning takes, and that plans keep.

use std::sync::Arc;

use crdb_sql::{Limits, Session, SqlState};

use crate::harness::{Cluster, block_on, rows, run};

fn cluster(limits: Limits) -> Arc<Cluster> {
    Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local)
}

/// Returns a query whose plan has a constant of 10 MB for each of `count` columns.
fn with_constants(count: usize) -> String {
    let columns = (0..count).map(|n| format!("repeat('x', {}) AS c{n}", 10_000_000 + n));
    format!("SELECT {} LIMIT 0", columns.collect::<Vec<_>>().join(", "))
}

/// Prepares a query under new names until the node's memory is full, and returns their number.
fn fill(session: &mut Session, query: &str) -> usize {
    let mut results = (0..100).map(|n| block_on(run(session, &format!("PREPARE p{n} AS {query}"))));
    let failed = |it: Result<_, crdb_sql::SqlError>| {
        it.inspect_err(|error| assert_eq!(error.code, SqlState::OUT_OF_MEMORY)).is_err()
    };
    results.position(failed).expect("the node's memory is limited")
}

#[test]
fn planning_stops_at_its_memory_limit() {
    let limits = Limits {
        memory_bytes: 1 << 20,
        planning_bytes: 8 << 20,
        uncounted_plan_bytes: 1 << 20,
        inline_planning_bytes: 0,
        ..Limits::default()
    };
    let cluster = cluster(limits);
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
}

#[test]
fn prepared_statements_hold_the_memory_of_their_plans() {
    let cluster = cluster(Limits::default());
    let (mut first, mut second) = (cluster.session(0), cluster.session(0));
    for constants in [1, 5] {
        let query = with_constants(constants);
        let count = fill(&mut first, &query);
        // The node has 256 MiB, and 32 MiB of each session are not counted.
        assert!((250..=302).contains(&(count * constants * 10)), "{count} of {constants}");
        assert!(fill(&mut second, &query) <= 3);
        assert_eq!(block_on(rows(&mut second, "DEALLOCATE ALL; SELECT 1")), ["1"]);
        block_on(rows(&mut first, "DISCARD ALL"));
        assert_eq!(fill(&mut second, &query), count);
        second = cluster.session(0);
    }
}
