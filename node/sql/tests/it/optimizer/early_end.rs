//! Queries that read only the beginning of an input, whatever its estimate.

use crdb_settings::Version;
use crdb_sql::Limits;

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows};

#[test]
fn a_join_reads_an_endless_recursion_only_as_far_as_it_needs_to() {
    let cluster = Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE ring (src int, dst int); INSERT INTO ring VALUES (1, 2), (2, 3), (3, 1)",
    ));
    let walk =
        "WITH RECURSIVE walk (n) AS (SELECT 1 UNION ALL SELECT dst FROM ring JOIN walk ON src = n)";
    for _with_statistics in [false, true] {
        for (query, expected) in [
            ("src FROM ring WHERE EXISTS (SELECT FROM walk WHERE n = src) ORDER BY 1", "1, 2, 3"),
            ("count(*) FROM ring WHERE NOT EXISTS (SELECT FROM walk WHERE n >= src)", "0"),
            ("EXISTS (SELECT FROM walk WHERE n = src) FROM ring WHERE src = 3", "t"),
            ("dst FROM walk JOIN ring ON src = n LIMIT 4", "2, 3, 1, 2"),
            (
                "n FROM ring, LATERAL (SELECT n FROM walk WHERE n = src) w WHERE src = 3 LIMIT 2",
                "3, 3",
            ),
        ] {
            let found = block_on(rows(&mut session, &format!("{walk} SELECT {query}")));
            assert_eq!(found.join(", "), expected, "{query}");
        }
        block_on(rows(&mut session, "ANALYZE ring"));
    }
}

#[test]
fn min_and_max_read_the_ends_of_a_range_without_statistics() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (a int, b int, PRIMARY KEY (a, b));
         INSERT INTO t SELECT n % 2, n FROM generate_series(1, 1000) n",
    ));
    for (list, expected, read) in [("max(b)", "899", 1), ("min(b), max(b)", "1 899", 2)] {
        let query = format!("SELECT {list} FROM t WHERE a = 1 AND b < 900");
        assert_eq!(block_on(rows(&mut session, &query)), [expected]);
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert_eq!(total(&plan, "rows read"), read, "{plan:#?}");
    }
}

#[test]
fn a_join_in_the_order_of_its_key_starts_from_the_side_whose_rows_all_match() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (p int, n int, PRIMARY KEY (p, n));
         INSERT INTO p SELECT generate_series(1, 1000);
         INSERT INTO c SELECT 1 + n / 2, n FROM generate_series(0, 1499) n; ANALYZE",
    ));
    for (from, key) in [("p JOIN c", "id"), ("p JOIN c", "c.p"), ("c JOIN p", "c.p")] {
        let query = format!("SELECT id FROM {from} ON id = c.p ORDER BY {key} DESC LIMIT 3");
        assert_eq!(block_on(rows(&mut session, &query)), ["750", "750", "749"]);
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(total(&plan, "rows read") <= 15, "{plan:#?}");
    }
}

#[test]
fn a_subquery_for_one_parent_ends_at_its_first_child() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (p int, n int, PRIMARY KEY (p, n));
         INSERT INTO p SELECT generate_series(0, 3);
         INSERT INTO c SELECT n % 4, n FROM generate_series(1, 2000) n; ANALYZE",
    ));
    for test in ["EXISTS (SELECT FROM c WHERE c.p = id)", "id IN (SELECT c.p FROM c)"] {
        let query = format!("SELECT id FROM p WHERE id = 1 AND {test}");
        assert_eq!(block_on(rows(&mut session, &query)), ["1"]);
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(total(&plan, "rows read") <= 6, "{plan:#?}");
    }
}

#[test]
fn a_write_to_one_parent_ends_its_subquery_at_the_first_child() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE p (id int PRIMARY KEY, v int); CREATE TABLE c (p int, n int, PRIMARY KEY (p, n));
         INSERT INTO p SELECT n, 0 FROM generate_series(0, 4) n;
         INSERT INTO c SELECT n % 4, n FROM generate_series(1, 2000) n; ANALYZE",
    ));
    let children = "EXISTS (SELECT FROM c WHERE c.p = id)";
    for id in [1, 4] {
        for write in ["UPDATE p SET v = 1 WHERE", "DELETE FROM p WHERE NOT"] {
            let explain = format!("EXPLAIN ANALYZE {write} {children} AND id = {id}");
            let plan = block_on(rows(&mut session, &explain));
            assert!(total(&plan, "rows read") <= 6, "{plan:#?}");
        }
    }
    let left = block_on(rows(&mut session, "SELECT * FROM p ORDER BY id"));
    assert_eq!(left, ["0 0", "1 1", "2 0", "3 0"]);
}

#[test]
fn a_queue_is_polled_through_the_index_that_skips_its_finished_rows() {
    for (index, version) in [("", Version::V0_2), ("WHERE state <> 'done'", Version::SCALE)] {
        let cluster = Cluster::new(1);
        cluster.set_version(version);
        let mut session = cluster.session(0);
        block_on(rows(
            &mut session,
            &format!(
                "CREATE TABLE q (id int PRIMARY KEY, state text, v int); CREATE INDEX ON q (state) {index};
                 INSERT INTO q SELECT n, CASE WHEN n < 1000 THEN 'done' ELSE 'new' END, n
                     FROM generate_series(0, 1999) n; ANALYZE"
            ),
        ));
        for lock in ["", "FOR UPDATE SKIP LOCKED"] {
            let query = format!("SELECT v FROM q WHERE state = 'new' ORDER BY id LIMIT 1 {lock}");
            assert_eq!(block_on(rows(&mut session, &query)), ["1000"]);
            let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
            assert!(total(&plan, "rows read") <= 6, "{plan:#?}");
        }
    }
}

#[test]
fn a_lookup_for_one_large_parent_ends_at_the_limit() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT generate_series(0, 100);
         CREATE TABLE c (id int PRIMARY KEY, p int, v int, INDEX (p));
         INSERT INTO c SELECT n, CASE WHEN n <= 2000 THEN 1 ELSE 2 + n % 99 END, n
             FROM generate_series(1, 2500) n; ANALYZE",
    ));
    for (from, expected) in [
        ("p JOIN c ON c.p = p.id AND v > 2 WHERE p.id > 0", "3, 4, 5"),
        ("p LEFT JOIN c ON c.p = p.id AND v > p.id WHERE p.id > 0", "2, 3, 4"),
    ] {
        let query = format!("SELECT v FROM {from} ORDER BY p.id LIMIT 3");
        assert_eq!(block_on(rows(&mut session, &query)).join(", "), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(total(&plan, "rows read") <= 100, "{plan:#?}");
    }
}

#[test]
fn an_order_under_a_limit_is_not_worth_a_cross_product() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE a (id int PRIMARY KEY, b int, c int, INDEX (b), INDEX (c));
         INSERT INTO a SELECT n, n / 10, n FROM generate_series(1, 2500) n;
         CREATE TABLE l (id int PRIMARY KEY, a int, b int);
         INSERT INTO l SELECT n, n, n + 200 FROM generate_series(1, 60) n; ANALYZE",
    ));
    let query = "EXPLAIN SELECT y.id FROM a
        JOIN LATERAL (SELECT * FROM l WHERE l.a = a.id ORDER BY id DESC LIMIT 1) x ON true
        JOIN a y ON y.b = x.b ORDER BY y.c LIMIT 1";
    let plan = block_on(rows(&mut session, query)).join("\n");
    assert!(!plan.contains("cross join"), "{plan}");

    let query = "EXPLAIN ANALYZE SELECT * FROM a, l ORDER BY a.id LIMIT 1";
    let plan = block_on(rows(&mut session, query));
    assert!(plan.concat().contains("cross join") && total(&plan, "rows read") < 100, "{plan:#?}");
}
