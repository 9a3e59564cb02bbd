//! Plans without statistics, and the collection of those that a large query lacks.

use std::sync::Arc;

use crdb_settings::Version;
use crdb_sql::{Limits, Session};

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows, run};

fn cluster(version: Version) -> (Arc<Cluster>, Session) {
    let cluster = Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local);
    cluster.set_version(version);
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE devices (id int PRIMARY KEY); INSERT INTO devices VALUES (0), (1), (2), (3);
         CREATE TABLE events (device int, at int, v int, PRIMARY KEY (device, at));
         INSERT INTO events SELECT n % 4, n, n % 3 FROM generate_series(1, 4000) n",
    ));
    (cluster, session)
}

fn rows_read(session: &mut Session, query: &str) -> u64 {
    total(&block_on(rows(session, &format!("EXPLAIN ANALYZE {query}"))), "rows read")
}

/// Runs the automatic refresh, and returns whether it has stored any statistics.
fn refresh(cluster: &Cluster) -> bool {
    let node = cluster.nodes.first().unwrap();
    let before = node.runtime.catalog().version();
    block_on(node.schema.refresh_statistics()).unwrap();
    node.runtime.catalog().version() > before
}

#[test]
fn a_lateral_subquery_is_looked_up() {
    let (_cluster, mut session) = cluster(Version::V0_2);
    let query = "SELECT count(v)
        FROM devices, LATERAL (SELECT * FROM events WHERE device = id AND at > 3990) e";
    assert_eq!(block_on(rows(&mut session, query)), ["10"]);
    assert_eq!(rows_read(&mut session, query), 14);
}

#[test]
fn a_large_query_gets_the_statistics_of_all_its_tables() {
    let (cluster, mut session) = cluster(Version::V0_2);
    let query = "SELECT id FROM devices
        WHERE EXISTS (SELECT FROM events WHERE device = id AND v = 1)";
    block_on(rows(&mut session, "SELECT * FROM events LIMIT 100"));
    assert!(!refresh(&cluster));
    block_on(rows(&mut session, "SELECT count(*) FROM devices JOIN events ON device = id"));
    assert!(refresh(&cluster));
    for table in ["devices", "events"] {
        let statistics = format!("SHOW STATISTICS FOR TABLE {table}");
        assert!(!block_on(rows(&mut session, &statistics)).is_empty(), "{table}");
    }
    let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
    assert!(total(&plan, "rows read") < 100, "{plan:#?}");
}

#[test]
fn each_kind_of_statement_asks_for_statistics_once() {
    for statement in [
        "SELECT sum(v) FROM events",
        "EXPLAIN ANALYZE SELECT sum(v) FROM events",
        "DELETE FROM events WHERE v = 7",
        "BEGIN; SELECT sum(v) FROM events; ROLLBACK",
        "SELECT 1 / (count(v) - 4000) FROM events",
    ] {
        let (cluster, mut session) = cluster(Version::V0_2);
        for is_first in [true, false] {
            for part in statement.split(';') {
                assert_eq!(block_on(run(&mut session, part)).is_err(), part.contains('/'));
            }
            assert_eq!(refresh(&cluster), is_first, "{statement}");
        }
    }
}

#[test]
fn statistics_without_a_sample_are_replaced_after_the_finalization() {
    let (cluster, mut session) = cluster(Version::SCALE);
    block_on(rows(&mut session, "ANALYZE events; SELECT sum(v) FROM events"));
    assert!(!refresh(&cluster));
    cluster.set_version(Version::V0_2);
    assert!(refresh(&cluster));
    block_on(rows(&mut session, "SELECT sum(v) FROM events"));
    assert!(!refresh(&cluster));
}

#[test]
fn the_setting_turns_the_collection_off() {
    let (cluster, mut session) = cluster(Version::V0_2);
    block_on(rows(
        &mut session,
        "SET CLUSTER SETTING sql.stats.automatic_collection.enabled = off",
    ));
    block_on(rows(&mut session, "SELECT sum(v) FROM events"));
    assert!(!refresh(&cluster));
}
