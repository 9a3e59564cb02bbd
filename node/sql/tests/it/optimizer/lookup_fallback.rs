//! The lookups that replace a side of a hash join whose other side was overestimated.

use crdb_sql::Limits;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows};

/// Text has no histogram, so a bound on `name` is estimated to keep a tenth of the rows.
const SCHEMA: &str = "CREATE TABLE p (id int PRIMARY KEY, name text, INDEX (name));
    CREATE TABLE c (id int PRIMARY KEY, parent int, v int, INDEX (parent));
    CREATE TABLE d (a int, b int, v int, PRIMARY KEY (v), INDEX (b, a));
    INSERT INTO p SELECT n, 'p' || (20000 + n) FROM generate_series(-7000, 2999) n;
    INSERT INTO c SELECT n, nullif(n * 7 % 2998, 5), n % 3 FROM generate_series(0, 3999) n;
    INSERT INTO d SELECT n % 2, n / 2, n FROM generate_series(0, 3999) n; ANALYZE";

const QUERIES: &[&str] = &[
    "SELECT p.id, c.* FROM p JOIN c ON c.parent = p.id WHERE name > $ ORDER BY v, c.id",
    "SELECT p.id, c.* FROM c JOIN p ON c.parent = p.id WHERE name > $ ORDER BY c.id",
    "SELECT p.id, c.* FROM p LEFT JOIN c ON c.parent = p.id AND v > 0 WHERE name > $ ORDER BY 1, 2",
    "SELECT c.* FROM c WHERE parent IN (SELECT id FROM p WHERE name > $) ORDER BY id DESC",
    "SELECT id FROM p WHERE name > $ AND NOT EXISTS (SELECT FROM c WHERE parent = p.id AND v > 0 AND id < 3500) ORDER BY 1",
    "SELECT id, EXISTS (SELECT FROM c WHERE parent = p.id AND v > 0 AND id < 3500) FROM p WHERE name > $ ORDER BY 1",
    "SELECT * FROM c WHERE EXISTS (SELECT FROM p WHERE p.id = parent AND name > $ AND p.id + 1 > 0) ORDER BY id",
    "SELECT c.id, count(*) FROM c JOIN p ON c.parent = p.id WHERE name > $ GROUP BY 1 ORDER BY 1",
    "SELECT d.* FROM p JOIN d ON d.a = p.id % 2 AND d.b = p.id - 1000 WHERE name > $ ORDER BY v",
];

#[test]
fn a_hash_join_with_few_rows_on_one_side_looks_up_the_other() {
    let seed = crdb_testkit::seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let limits = Limits {
        batch_rows: rng.random_range(1..200),
        lookup_join_rows: rng.random_range(8..200),
        ..Limits::default()
    };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SCHEMA));
    for query in QUERIES {
        for parents in [0, 7, rng.random_range(8..300), 1000] {
            let bounded = query.replace('$', &format!("'p{}'", 22999 - parents));
            // This form has an exact estimate.
            let exact = query.replace("name > $", &format!("p.id > {}", 2999 - parents));
            let expected = block_on(rows(&mut session, &exact));
            assert_eq!(block_on(rows(&mut session, &bounded)), expected, "seed {seed}: {bounded}");
            let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {bounded}")));
            let read = plan.iter().find_map(|it| it.strip_prefix("total rows read: ")).unwrap();
            assert!(parents > 7 || read.parse::<u64>().unwrap() < 50, "{bounded}: {plan:#?}");
            let has_switched = plan.iter().any(|it| it.ends_with("switched to lookups"));
            assert!(parents != 7 || has_switched, "{bounded}: {plan:#?}");
            assert!(parents != 1000 || !has_switched, "{bounded}: {plan:#?}");
        }
    }
}

/// The first tenant has 80 % of the rows.
const TENANTS: &str = "
    CREATE TABLE a (id int PRIMARY KEY, name text UNIQUE);
    INSERT INTO a SELECT n, 'a' || n FROM generate_series(1, 100) n;
    CREATE TABLE t (a int, id int, day int, v int, PRIMARY KEY (a, id), INDEX (day));
    INSERT INTO t SELECT CASE WHEN n % 10 < 8 THEN 1 ELSE n % 97 + 2 END, n, n / 50, n
        FROM generate_series(1, 5000) n; ANALYZE";

#[test]
fn the_rows_of_a_large_tenant_are_not_looked_up_if_a_range_has_fewer() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, TENANTS));
    // The second test is overestimated, so its plan is a hash join that may switch to lookups.
    for (test, of_small) in [("name = 'a$'", 20), ("name || '.' ILIKE '%a$.'", 300)] {
        for from in ["t JOIN a ON a.id = t.a AND ?", "a JOIN t ON a.id = t.a AND ?"]
            .into_iter()
            .chain(["t WHERE a IN (SELECT id FROM a WHERE ?)"])
        {
            for (tenant, count, most) in [("1", "80", 300), ("2", "0", of_small)] {
                let from = from.replace('?', &test.replace('$', tenant));
                let query = format!("SELECT count(v) FROM {from} AND day BETWEEN 60 AND 61");
                assert_eq!(block_on(rows(&mut session, &query)), [count], "{query}");
                let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
                assert!(total(&plan, "rows read") <= most, "{query}: {plan:#?}");
            }
        }
    }
}

#[test]
fn a_write_chooses_its_scan_by_the_tenant_that_a_subquery_returns() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(TENANTS);
    for (tenant, count, most) in [("a1", 80, 400), ("a2", 0, 30), ("a93", 1, 30), ("none", 0, 5)] {
        let test = format!("a IN (SELECT id FROM a WHERE name = '{tenant}') AND day IN (60, 61)");
        let expected = run(&format!("SELECT id FROM t WHERE {test} ORDER BY id"));
        assert_eq!(expected.len(), count, "{test}");
        for statement in [
            format!("SELECT id FROM t WHERE {test} FOR UPDATE"),
            format!("UPDATE t SET v = 0 WHERE {test} RETURNING id"),
            // This moves rows ahead in the index of the second scan.
            format!("UPDATE t SET day = day + 1 WHERE {test} RETURNING id"),
            format!("DELETE FROM t WHERE {test} RETURNING id"),
        ] {
            run("BEGIN; SAVEPOINT start");
            let mut found = run(&statement);
            found.sort();
            assert_eq!(found, expected, "{statement}");
            run("ROLLBACK TO start");
            let plan = run(&format!("EXPLAIN ANALYZE {statement}"));
            assert!(total(&plan, "rows read") <= most, "{statement}: {plan:#?}");
            run("ROLLBACK");
        }
    }
}

#[test]
fn a_join_with_a_fixed_large_tenant_keeps_the_order_of_an_index() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, TENANTS));
    for test in ["t.a = 1", "a.id = 1", "t.a IN (1, 2)"] {
        let query =
            format!("SELECT * FROM t JOIN a ON a.id = t.a WHERE {test} ORDER BY day LIMIT 10");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(total(&plan, "rows read") <= 80, "{query}: {plan:#?}");
    }
}

#[test]
fn a_swapped_hash_join_does_not_promise_the_order_that_its_lookups_lack() {
    let cluster = Cluster::new(1).upgraded();
    let (mut session, mut as_written) = (cluster.session(0), cluster.session(0));
    block_on(rows(
        &mut session,
        "CREATE TABLE big (id int, a int, c int, PRIMARY KEY (c, id), INDEX (a));
         CREATE TABLE few (id int PRIMARY KEY, a int, c int);
         CREATE TABLE tags (id int, c int, PRIMARY KEY (c, id));
         INSERT INTO big SELECT n, n % 2 + 2, n % 3 FROM generate_series(1, 12) n;
         INSERT INTO few VALUES (1, 2, 0), (2, 3, 0); INSERT INTO tags VALUES (1, 0), (2, 2)",
    ));
    block_on(rows(&mut as_written, "SET enable_optimizer = off"));
    let joined = "JOIN few ON big.a = few.a AND few.c < few.a";
    let mut switches = 0;
    for query in [
        format!("SELECT big.c FROM big {joined} ORDER BY big.c"),
        "SELECT big.c FROM few JOIN big ON big.a = few.a AND few.c < few.a ORDER BY 1".to_owned(),
        format!("SELECT big.c, count(*) FROM big {joined} GROUP BY 1 ORDER BY 2, 1"),
        format!(
            "SELECT big.c + 0, tags.c FROM big LEFT JOIN tags ON tags.c = big.c {joined}
             AND few.id > coalesce(tags.c, 0) ORDER BY 1, 2"
        ),
    ] {
        let expected = block_on(rows(&mut as_written, &query));
        assert_eq!(block_on(rows(&mut session, &query)), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        switches += plan.iter().filter(|it| it.ends_with("switched to lookups")).count();
    }
    assert!(switches > 0);
}
