//! Plans for prefixes and ranges of a text, which depend on its frequent prefixes.

use crdb_sql::Session;

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows};

const FILES: &str = "CREATE TABLE f (id int PRIMARY KEY, path text, owner int, v int,
        INDEX (path), INDEX (owner));
    INSERT INTO f SELECT n, (ARRAY['/img/', '/doc/', '/src/', '/tmp/'])[1 + n % 4] || md5(n::text),
        n % 499, n FROM generate_series(1, 2000) n;
    INSERT INTO f VALUES (0, '/etc/hosts', 1, 0); ANALYZE";

fn estimate(session: &mut Session, condition: &str) -> String {
    let plan = block_on(rows(session, &format!("EXPLAIN SELECT id FROM f WHERE {condition}")));
    plan.iter().find_map(|it| it.trim().strip_prefix("estimated row count: ")).unwrap().to_owned()
}

#[test]
fn a_frequent_prefix_is_told_from_a_rare_one() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, FILES));
    for (condition, expected) in [
        ("path LIKE '/img/%' AND owner IN (5, 6)", "1004, 504"),
        ("starts_with(path, '/img/') AND owner IN (5, 6)", "1004, 504"),
        ("path BETWEEN '/img' AND '/tmp' AND owner = 5", "1502, 504"),
        ("path LIKE '/img/%' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED", "4"),
        ("path LIKE '/etc/%' AND owner < 400", "0"),
    ] {
        let query = format!("SELECT v FROM f WHERE {condition}");
        let mut found = block_on(rows(&mut session, &query));
        found.sort();
        assert_eq!(found.join(", "), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(total(&plan, "rows read") <= 30, "{query}: {plan:#?}");
    }
}

#[test]
fn a_table_with_replica_constraints_stores_no_prefixes() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, FILES));
    assert_eq!(estimate(&mut session, "path LIKE '/img/%'"), "500");
    let constrain = "ALTER TABLE f CONFIGURE ZONE USING constraints = '[+region=here]'; ANALYZE";
    block_on(rows(&mut session, constrain));
    assert_eq!(estimate(&mut session, "path LIKE '/img/%'"), "20");
}

#[test]
fn a_rare_value_is_recognized_through_the_cast_of_its_constant() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run("CREATE TABLE t (id int PRIMARY KEY, c char(3), at timestamptz, v int, INDEX (c), INDEX (at));
         INSERT INTO t SELECT n, 'US', '2024-01-01' FROM generate_series(1, 1000) n;
         INSERT INTO t VALUES (0, 'NZ', '2024-01-02'); ANALYZE t");
    for condition in ["c = 'NZ'", "c IN ('NZ', 'FJ')", "at = date '2024-01-02'"] {
        let plan = run(&format!("EXPLAIN ANALYZE SELECT * FROM t WHERE {condition}"));
        assert_eq!(total(&plan, "rows read"), 2, "{condition}: {plan:#?}");
    }
}
