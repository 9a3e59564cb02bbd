//! Joins that only have to show whether a row has a match, and conditions on a full join's keys.

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows};

/// Half of the events belong to the first tenant, and the tenants with even ids have no other.
const SCHEMA: &str = "SET dialect = postgresql;
    CREATE TABLE tenants (id int PRIMARY KEY, plan int);
    CREATE TABLE events (id int PRIMARY KEY, tenant int, note text, INDEX (tenant));
    INSERT INTO tenants SELECT n, n % 2 FROM generate_series(0, 999) n;
    INSERT INTO events SELECT n, n % 2 * (n % 1000), NULL FROM generate_series(0, 1999) n;
    ANALYZE";

#[test]
fn a_join_that_needs_no_matches_does_not_read_them() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(SCHEMA);
    let joined = "SELECT t.id, e.note FROM tenants t LEFT JOIN events e ON e.tenant = t.id";
    let exists = "EXISTS (SELECT FROM events WHERE tenant = plan)";
    for (query, expected, needed) in [
        (format!("{joined} WHERE e.id IS NULL AND t.id < 5"), &["2 NULL", "4 NULL"][..], 8),
        (format!("{joined} WHERE e.tenant IS NULL ORDER BY 1 LIMIT 2"), &["2 NULL", "4 NULL"], 8),
        (format!("SELECT id FROM tenants WHERE id < 3 AND plan = 0 AND {exists}"), &["0", "2"], 4),
        (
            "SELECT * FROM tenants FULL JOIN events USING (id) WHERE id = 7".into(),
            &["7 1 7 NULL"],
            2,
        ),
    ] {
        assert_eq!(run(&query), expected, "{query}");
        let plan = run(&format!("EXPLAIN ANALYZE {query}"));
        assert!(total(&plan, "rows read") <= 3 * needed, "{query}: {plan:#?}");
    }
}

#[test]
fn a_match_with_null_in_the_tested_column_is_returned() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(&SCHEMA.replace("1999", "1").replace("999", "2"));
    for (right, on, tested) in [
        ("events e", "e.tenant = t.id", "e.note"),
        ("(events e LEFT JOIN tenants o ON false)", "e.tenant = t.id", "o.id"),
        ("(SELECT tenant, ROW(note) r FROM events) e", "e.tenant = t.id AND e.r = e.r", "e.r"),
    ] {
        let query = format!("SELECT t.id FROM tenants t LEFT JOIN {right} ON {on}");
        assert_eq!(run(&format!("{query} WHERE {tested} IS NULL ORDER BY 1")), ["0", "1", "2"]);
    }
}
