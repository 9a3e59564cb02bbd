//! The rows that common queries read, as EXPLAIN ANALYZE reports them.

use crdb_sql::{Limits, Session};

use crate::harness::{Cluster, block_on, row_texts, rows, run, run_params};

const SCHEMA: &str = "SET dialect = postgresql;
    CREATE TABLE customers (id int PRIMARY KEY, email text UNIQUE);
    CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL, created timestamp NOT NULL,
        day date, shipped int, status text, total int);
    CREATE TABLE items (id int PRIMARY KEY, order_id int, product int);
    CREATE TABLE payments (id int PRIMARY KEY, order_id int);
    CREATE TABLE products (id int PRIMARY KEY, name text);
    CREATE INDEX ON orders (customer, created); CREATE INDEX ON orders (created, id);
    CREATE INDEX ON orders (shipped); CREATE INDEX ON orders (status); CREATE INDEX ON orders (day);
    CREATE INDEX ON items (order_id); CREATE INDEX ON items (product);
    CREATE INDEX ON payments (order_id);
    CREATE VIEW order_lines AS
        SELECT o.customer, i.product FROM orders o JOIN items i ON i.order_id = o.id;
    INSERT INTO customers SELECT n, 'c' || n FROM generate_series(0, 399) n;
    INSERT INTO orders SELECT n, n % 400, timestamp '2020-01-01' + n * interval '1 hour',
        date '2020-01-01' + n, nullif(n % 700, 0), CASE WHEN n % 200 = 0 THEN 'open' ELSE 'done' END,
        n % 97 FROM generate_series(0, 1999) n;
    INSERT INTO items SELECT n, n / 2, n % 500 FROM generate_series(0, 3999) n;
    INSERT INTO payments SELECT n, n FROM generate_series(0, 1989) n;
    INSERT INTO products SELECT n, 'p' FROM generate_series(0, 499) n;
    ANALYZE customers; ANALYZE orders; ANALYZE items; ANALYZE payments; ANALYZE products";

/// Queries with the number of rows that they need. Each may read three times as many rows and
/// index entries.
const QUERIES: &[(u64, &str)] = &[
    (
        10,
        "SELECT id FROM orders WHERE (created, id) > ('2020-03-01', 1440) ORDER BY created, id LIMIT 10",
    ),
    (
        20,
        "SELECT * FROM orders o JOIN customers c ON c.id = o.customer
          ORDER BY o.created DESC, o.id DESC LIMIT 10",
    ),
    (
        20,
        "SELECT * FROM orders o LEFT JOIN customers c ON c.id = o.customer
          ORDER BY o.created DESC, o.id DESC LIMIT 10",
    ),
    (12, "SELECT * FROM orders o JOIN customers c ON c.id = o.customer ORDER BY c.email LIMIT 10"),
    (
        12,
        "SELECT * FROM customers c LEFT JOIN orders o ON c.id = o.customer ORDER BY c.id LIMIT 10",
    ),
    (
        16,
        "SELECT * FROM customers c JOIN orders o ON c.id = o.customer
          JOIN items i ON i.order_id = o.id ORDER BY c.id DESC LIMIT 10",
    ),
    (20, "SELECT * FROM items WHERE id IN (SELECT id FROM products) ORDER BY id DESC LIMIT 10"),
    (
        11,
        "SELECT * FROM orders WHERE total IS NULL
          AND customer IN (SELECT id FROM customers WHERE email = 'c8')",
    ),
    (2, "SELECT * FROM orders WHERE total IS NULL AND id IN (SELECT unnest(ARRAY[7, 8]))"),
    (2, "SELECT max(id) FROM items WHERE id IN (SELECT order_id FROM payments)"),
    (10, "SELECT id FROM orders ORDER BY shipped LIMIT 10"),
    (
        20,
        "SELECT * FROM (SELECT id, row_number() OVER (ORDER BY created) n FROM orders) s
          WHERE n BETWEEN 11 AND 20",
    ),
    (10, "SELECT id, lag(total) OVER (ORDER BY id) FROM orders ORDER BY id LIMIT 10"),
    (12, "SELECT id, lead(id, 2) OVER (ORDER BY created) FROM orders ORDER BY created LIMIT 10"),
    (11, "SELECT id, sum(total) OVER (ORDER BY id) FROM orders ORDER BY id LIMIT 10"),
    (
        11,
        "SELECT id, count(*) OVER (PARTITION BY customer) FROM orders ORDER BY customer LIMIT 10",
    ),
    (11, "SELECT * FROM (SELECT id, rank() OVER (ORDER BY created) n FROM orders) s WHERE n <= 10"),
    (
        11,
        "SELECT * FROM (SELECT dense_rank() OVER (ORDER BY customer) n FROM orders) s WHERE n < 3",
    ),
    (
        1,
        "SELECT id FROM items WHERE product = 7 AND (product, id) > (7, 3007)
          ORDER BY product, id LIMIT 3",
    ),
    (3, "SELECT * FROM orders a JOIN orders b ON b.day = a.created WHERE a.id = 48"),
    (500, "SELECT i.id FROM products p JOIN items i ON i.product = p.id AND name NOT ILIKE 'p%'"),
    (11, "SELECT id FROM customers WHERE email ~ '^c37'"),
    (11, "SELECT id FROM customers WHERE email ~ '^(c37)$'"),
    (
        20,
        "SELECT id, lag(total) OVER (PARTITION BY customer ORDER BY created) FROM orders
          ORDER BY customer, created LIMIT 10",
    ),
    (11, "SELECT id FROM customers WHERE email SIMILAR TO 'c37[0-9]'"),
    (10, "SELECT b.* FROM orders a JOIN orders b ON b.created > a.created WHERE a.id = 1990"),
    (11, "SELECT id FROM customers WHERE starts_with(email, 'c37')"),
    (
        12,
        "SELECT id FROM orders WHERE (shipped, id) > (300, 1000) ORDER BY shipped, id LIMIT 10",
    ),
    (
        12,
        "SELECT id FROM orders WHERE (shipped, id) < (300, 1000)
          ORDER BY shipped DESC, id DESC LIMIT 10",
    ),
    (
        12,
        "SELECT id FROM orders WHERE shipped > 300 OR shipped = 300 AND id > 1000 OR shipped IS NULL
          ORDER BY shipped, id LIMIT 10",
    ),
    (12, "SELECT id FROM orders ORDER BY created DESC, total, id LIMIT 10"),
    (
        10,
        "SELECT * FROM (SELECT id, created FROM orders) s ORDER BY created DESC, id DESC LIMIT 10",
    ),
    (4, "SELECT * FROM (SELECT * FROM orders ORDER BY created DESC LIMIT 1500) s LIMIT 3"),
    (3, "WITH c AS MATERIALIZED (SELECT * FROM items) SELECT * FROM c LIMIT 3"),
    (1, "WITH c AS MATERIALIZED (SELECT 1 / (1 - id) FROM items) SELECT * FROM c LIMIT 1"),
    (11, "SELECT id FROM orders UNION ALL SELECT id FROM items ORDER BY id LIMIT 10"),
    (52, "SELECT customer, count(*) FROM orders GROUP BY customer ORDER BY customer LIMIT 10"),
    (
        11,
        "SELECT * FROM orders o LEFT JOIN payments y ON y.order_id = o.id
          JOIN customers c ON c.id = o.customer WHERE c.email = 'c77'",
    ),
    (6, "SELECT * FROM orders o LEFT JOIN customers c ON c.id = o.customer WHERE c.email = 'c77'"),
    (6, "SELECT * FROM orders o RIGHT JOIN customers c ON c.id = o.customer WHERE c.id = 77"),
    (
        5,
        "SELECT * FROM orders o LEFT JOIN (items i JOIN products p ON p.id = i.product)
         ON i.order_id = o.id WHERE o.id = 77",
    ),
    (
        16,
        "SELECT * FROM orders o
          WHERE EXISTS (SELECT 1 FROM items i WHERE i.order_id = o.id AND i.product = 77)",
    ),
    (
        6,
        "SELECT * FROM (SELECT c.id, email, count(o.id) FROM customers c
          LEFT JOIN orders o ON o.customer = c.id GROUP BY c.id) v WHERE email = 'c77'",
    ),
    (2400, "SELECT * FROM customers c WHERE EXISTS (SELECT 1 FROM orders o WHERE o.total = c.id)"),
    (
        5,
        "SELECT * FROM (SELECT customer, count(*) FROM orders GROUP BY customer) v
         WHERE customer = 77",
    ),
    (
        5,
        "SELECT * FROM (SELECT customer, rank() OVER (PARTITION BY customer ORDER BY total)
         FROM orders) v WHERE customer = 77",
    ),
    (
        5,
        "SELECT * FROM (SELECT DISTINCT ON (customer) * FROM orders ORDER BY customer, total) v
         WHERE customer = 77",
    ),
    (
        3,
        "SELECT * FROM orders o JOIN (SELECT order_id, max(id) FROM items GROUP BY order_id) i
         ON i.order_id = o.id WHERE o.id = 77",
    ),
    (16, "SELECT * FROM customers c JOIN order_lines v ON v.customer = c.id WHERE c.email = 'c77'"),
    (
        12,
        "SELECT * FROM orders o JOIN customers c ON c.id = o.customer
          WHERE c.email = 'c7' AND o.total > 5 OR c.email = 'c8' AND o.total > 50",
    ),
    (
        12,
        "SELECT * FROM orders o, customers c WHERE c.id = o.customer AND c.email = 'c7'
          OR c.id = o.customer AND c.email = 'c8'",
    ),
    (
        20,
        "SELECT * FROM orders a JOIN orders b
          ON b.created BETWEEN a.created AND a.created + interval '2 hours' WHERE a.customer = 77",
    ),
    (46, "SELECT DISTINCT ON (customer) id FROM orders ORDER BY customer, created LIMIT 10"),
    (51, "SELECT DISTINCT ON (customer) id FROM orders ORDER BY customer, created DESC LIMIT 10"),
    (46, "SELECT DISTINCT customer FROM orders ORDER BY customer LIMIT 10"),
    (
        4000,
        "SELECT id FROM orders a WHERE total = 1 OR NOT EXISTS (SELECT FROM orders b
          WHERE b.created::date = a.created::date AND b.total::text = a.status
          AND date_trunc('hour', b.created) = a.created)",
    ),
    (10, "SELECT id, total FROM orders WHERE status = 'open'"),
    (10, "SELECT * FROM orders WHERE 77 IS NULL OR customer = 77"),
    (10, "SELECT * FROM orders WHERE 'user' IN ('admin', 'staff') OR customer = 77"),
    (10, "SELECT * FROM orders WHERE 1 = ANY (ARRAY[2, 3]) OR customer = 77"),
    (10, "SELECT * FROM orders WHERE 1 BETWEEN 2 AND 3 OR customer = 77"),
    (10, "SELECT * FROM orders WHERE nullif(1, 0) IS NULL OR customer = 77"),
    (10, "SELECT * FROM orders WHERE CASE 'own' WHEN 'all' THEN true ELSE customer = 77 END"),
    (
        7,
        "SELECT * FROM customers c LEFT JOIN orders o
          ON o.id = (SELECT max(id) FROM orders WHERE customer = c.id) WHERE c.id = 77",
    ),
    (10, "SELECT * FROM orders WHERE customer = coalesce(77, customer)"),
    (10, "SELECT * FROM orders WHERE CASE WHEN 77 IS NULL THEN true ELSE customer = 77 END"),
    (10, "SELECT * FROM orders WHERE customer = CASE WHEN 77 = 0 THEN customer ELSE 77 END"),
    (10, "SELECT * FROM orders WHERE (customer = 77) = true"),
    (10, "SELECT * FROM orders WHERE (customer IN (7) AND total > 3) IS TRUE"),
    (4, "SELECT * FROM orders WHERE NOT (id > 5 OR id < 2)"),
    (10, "SELECT * FROM orders WHERE NOT (id <> 5 AND customer NOT IN (77))"),
    (
        12,
        "SELECT * FROM orders a JOIN orders b ON b.customer = ANY (ARRAY[a.shipped, a.total])
          WHERE a.id = 177",
    ),
    (3, "SELECT * FROM orders WHERE NOT (id <> ALL (ARRAY[1, 2, 3]))"),
    (101, "SELECT * FROM orders WHERE id BETWEEN 100 AND 200 ORDER BY created DESC LIMIT 1"),
    (40, "SELECT * FROM orders WHERE day > date '2020-01-01' + 1960 ORDER BY id LIMIT 1"),
    (2, "SELECT max(id), max(created) FROM orders"),
    (7, "SELECT * FROM customers c WHERE id = 5 AND EXISTS (SELECT FROM orders WHERE total = c.id)"),
    (
        12,
        "SELECT EXISTS (SELECT FROM orders WHERE total = c.id AND id > c.id - 1) FROM customers c
          WHERE id IN (3, 7)",
    ),
    (3, "SELECT EXISTS (SELECT FROM orders WHERE status = o.status) FROM orders o WHERE id = 1"),
    (
        6,
        "SELECT * FROM orders o JOIN customers c ON random() < 2 AND c.id = o.customer
          WHERE c.email = 'c77'",
    ),
    (
        16,
        "SELECT * FROM items i JOIN orders o ON i.order_id = o.id AND o.created < clock_timestamp()
          JOIN customers c ON c.id = o.customer WHERE c.email = 'c77'",
    ),
    (
        6,
        "SELECT * FROM customers c LEFT JOIN (SELECT * FROM orders WHERE created < clock_timestamp()) o
          ON c.id = o.customer WHERE c.email = 'c77'",
    ),
    (
        16,
        "SELECT * FROM customers c JOIN (SELECT customer FROM orders o, items i
          WHERE i.order_id = o.id AND created < clock_timestamp()) v
          ON v.customer = c.id WHERE c.email = 'c77'",
    ),
    (
        6,
        "SELECT * FROM orders o WHERE EXISTS (SELECT FROM customers c WHERE c.id = o.customer
          AND c.email = 'c77' AND clock_timestamp() - interval '1 day' > '2020-01-01')",
    ),
    (
        6,
        "SELECT * FROM orders WHERE created < clock_timestamp()
          AND customer IN (SELECT id FROM customers WHERE email = 'c77')",
    ),
    (
        6,
        "SELECT * FROM orders o WHERE EXISTS (SELECT FROM customers c WHERE c.id = o.customer
          AND c.id + 1 > 0 AND c.email = 'c77') ORDER BY id LIMIT 10",
    ),
    (
        6,
        "SELECT id FROM orders WHERE (created, id) < (timestamptz '2020-01-05 00:00+00', 96)
          ORDER BY created DESC, id DESC LIMIT 5",
    ),
    (2, "SELECT * FROM orders WHERE created = ANY (ARRAY[timestamptz '2020-01-05 00:00+00'])"),
    (4, "SELECT * FROM orders WHERE day IN (timestamp '2020-01-05', timestamp '2024-01-05')"),
    (10, "SELECT * FROM orders WHERE (day, id) > (timestamp '2025-06-18 12:00', 5)"),
    (0, "SELECT min(id), max(id) FROM orders WHERE total = 1 AND 2 = total"),
    (0, "SELECT EXISTS (SELECT FROM orders WHERE status = 'done' AND status = 'open')"),
    (
        500,
        "DELETE FROM items WHERE product IN (SELECT id FROM products WHERE name NOT ILIKE 'p%')",
    ),
    (11, "SELECT * FROM orders WHERE day > date '2020-01-01' + 1991 - interval '3 days'"),
    (
        16,
        "DELETE FROM payments y
          WHERE EXISTS (SELECT 1 FROM items i WHERE i.order_id = y.order_id AND i.product = 77)",
    ),
];

pub(super) fn total(lines: &[String], of: &str) -> u64 {
    let total = lines.iter().find_map(|line| line.strip_prefix(&format!("total {of}: ")));
    total.expect("a total").parse().unwrap()
}

fn rows_read_for(session: &mut Session, query: &str, value: &str) -> u64 {
    let result = block_on(run_params(session, &format!("EXPLAIN ANALYZE {query}"), &[Some(value)]));
    total(&row_texts(session, &result.unwrap()), "rows read")
}

#[test]
fn queries_read_few_more_rows_than_they_need() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SCHEMA));
    let mut failures = Vec::new();
    for (needed, query) in QUERIES {
        let lines = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        if !(*needed.min(&1)..=3 * needed).contains(&total(&lines, "rows read")) {
            failures.push(format!("{query}\n{}", lines.join("\n")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));

    for (query, value) in [
        ("SELECT id FROM orders WHERE status LIKE $1 ORDER BY status LIMIT 5", "op%"),
        ("SELECT id FROM orders WHERE starts_with(status, $1) LIMIT 5", "op"),
        ("SELECT * FROM orders WHERE CASE WHEN $1::int > 0 THEN customer = $1 ELSE true END", "7"),
        ("SELECT * FROM orders WHERE id = CASE WHEN $1::int = 0 THEN id ELSE $1 END", "7"),
        ("SELECT * FROM orders WHERE id = coalesce($1::int, id) LIMIT 1", "1900"),
        ("SELECT * FROM orders WHERE $1::int IS NULL OR customer = $1 ORDER BY id LIMIT 5", "7"),
        ("SELECT * FROM orders WHERE id = coalesce($1::int, id)", "7"),
        (
            "SELECT * FROM (SELECT row_number() OVER (ORDER BY id) n FROM orders) s WHERE n <= $1",
            "5",
        ),
    ] {
        assert!(rows_read_for(&mut session, query, value) <= 15, "{query}");
    }

    let query = "SELECT total FROM orders WHERE status = $1";
    assert_eq!(["open", "done"].map(|it| rows_read_for(&mut session, query, it)), [20, 2000]);
    block_on(rows(&mut session, "SET plan_cache_mode = force_generic_plan"));
    assert_eq!(rows_read_for(&mut session, query, "open"), 2000);
}

#[test]
fn the_values_of_a_table_that_is_bound_to_a_region_stay_out_of_its_statistics() {
    let cluster = Cluster::new(1);
    cluster.set_regions(&["eu", "us"]);
    let mut session = cluster.session(0);
    let estimate = "ANALYZE t; EXPLAIN SELECT * FROM t WHERE k < 500";
    block_on(rows(
        &mut session,
        "CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t SELECT generate_series(0, 999)",
    ));
    let mut has_histogram = || {
        let plan = block_on(rows(&mut session, estimate)).join("\n");
        block_on(rows(
            &mut session,
            "ALTER TABLE t CONFIGURE ZONE USING constraints = '[+region=eu]'",
        ));
        let count = plan.rsplit_once("estimated row count: ").expect("an estimate").1;
        (490..=510).contains(&count.lines().next().unwrap().parse().unwrap())
    };
    assert_eq!([has_histogram(), has_histogram()], [true, false]);
}

#[test]
fn a_lookup_join_with_far_more_keys_than_estimated_becomes_a_hash_join() {
    let small = |_| Limits { lookup_join_keys_min: 1, lookup_join_rows: 50, ..Limits::default() };
    let cluster = Cluster::with_changed_limits(1, 0, small).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (k int PRIMARY KEY, v int);
         INSERT INTO t SELECT n, n FROM generate_series(1, 2000) n; ANALYZE t",
    ));
    // The planner cannot know the length of the series.
    let keys = "generate_series(1, (SELECT 3000)) n";
    for (query, count) in [
        (format!("SELECT count(*), sum(v) FROM {keys} JOIN t ON k = n"), "2000 2001000"),
        (format!("SELECT count(*), sum(v) FROM {keys} LEFT JOIN t ON k = n"), "3000 2001000"),
        (
            format!("SELECT count(*) FROM {keys} WHERE NOT EXISTS (SELECT FROM t WHERE k = n)"),
            "1000",
        ),
    ] {
        assert_eq!(block_on(rows(&mut session, &query)), [count], "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(plan.iter().any(|it| it.ends_with("switched to a hash join")), "{plan:#?}");
        assert!(total(&plan, "round trips") < 20, "{plan:#?}");
    }
}

#[test]
fn a_subquery_that_has_become_a_join_fails_only_for_an_outer_row() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE u (id int PRIMARY KEY, a int, s text); CREATE TABLE t (id int PRIMARY KEY, a int);
         INSERT INTO u VALUES (1, 0, '1'), (2, 2, 'x'); INSERT INTO t SELECT n, n FROM generate_series(1, 50) n;
         ANALYZE",
    ));
    let mut ids = |condition: &str| {
        let result = block_on(run(&mut session, &format!("SELECT id FROM t WHERE {condition}")));
        result.map(|it| it.rows.len()).map_err(|error| error.code.0)
    };
    for test in ["a IN (SELECT s::int FROM u)", "EXISTS (SELECT FROM u WHERE s::int = t.a)"] {
        for guard in ["false", "id = 100", "a + id < 0"] {
            assert_eq!(ids(&format!("{guard} AND {test}")), Ok(0), "{guard} AND {test}");
        }
        assert_eq!(ids(test), Err("22P02"), "{test}");
    }
    let second_key = "EXISTS (SELECT FROM u WHERE u.a = t.a - 1 AND s::int = t.a)";
    assert_eq!(ids(&format!("a < 2 AND {second_key}")), Ok(1));
}

#[test]
fn skip_locked_finds_the_rows_of_each_outer_row() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, a int, b int); CREATE INDEX by_b ON t (b);
         INSERT INTO t VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0)",
    ));
    // The spans are the same for each outer row, and only the filter reads it.
    let query = "SELECT x.id FROM generate_series(1, 3) n, LATERAL (SELECT t.id FROM t u
        LEFT JOIN t@by_b ON u.id = t.id WHERE t.b = 0 AND 6 / t.a = 6 / n) x ORDER BY 1 LIMIT 5";
    for lock in ["", "FOR SHARE", "FOR SHARE NOWAIT", "FOR UPDATE SKIP LOCKED"] {
        let found = block_on(rows(&mut session, &format!("{query} {lock}")));
        assert_eq!(found, ["1", "2", "3"], "{lock}");
    }
}

#[test]
fn the_keys_of_a_join_share_their_round_trips() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SCHEMA));
    for (round_trips, query) in [
        (1, "SELECT * FROM orders WHERE id = 7"),
        (1, "SELECT id FROM orders ORDER BY created DESC, id DESC LIMIT 10"),
        (2, "SELECT * FROM orders WHERE customer = 7"),
        (
            2,
            "SELECT o.id, i.id FROM orders o JOIN items i ON i.order_id = o.id WHERE o.customer = 7",
        ),
        (
            2,
            "SELECT id, (SELECT count(*) FROM items WHERE order_id = o.id) FROM orders o WHERE customer = 7",
        ),
        (
            2,
            "SELECT id FROM orders o WHERE customer = 7 AND EXISTS (SELECT FROM items WHERE order_id = o.id)",
        ),
    ] {
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert_eq!(total(&plan, "round trips"), round_trips, "{plan:#?}");
    }
}

/// Joins whose outer rows are far more than estimated, or lack the matches that would end a scan.
const MISESTIMATED: &[(&str, &str)] = &[
    ("SELECT count(*) FROM f WHERE x = 1 AND y = 1 AND z = 1 AND k IN (SELECT k + 0 FROM b)", "25"),
    ("SELECT id FROM f WHERE lower(e) IN (SELECT lower(e) FROM b) ORDER BY id DESC LIMIT 1", "500"),
    (
        "SELECT f.id FROM f JOIN b ON b.id < f.id + 10000 AND b.k = f.k ORDER BY f.id DESC LIMIT 1",
        "500",
    ),
    (
        "SELECT count(*) FROM f JOIN b ON b.id BETWEEN 0 AND f.id + 10000 AND b.k = f.k
         WHERE x = 1 AND y = 1 AND z = 1",
        "25",
    ),
    (
        "SELECT count(*), count(b.id) FROM f LEFT JOIN b ON b.id < f.id + 10000 AND b.k = f.k
         WHERE x = 1 AND y = 1 AND z = 1",
        "200 25",
    ),
    ("SELECT count(*) FROM f WHERE id < 300 AND EXISTS (SELECT FROM b WHERE b.k <> f.k)", "299"),
];

#[test]
fn tables_that_only_seem_small_form_no_cross_product() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SCHEMA));
    for condition in ["o.created > '2030-01-01' AND p.id > 9999", "o.shipped = 1 AND p.name = 'q'"]
    {
        let query = format!(
            "EXPLAIN SELECT 1 FROM orders o, products p, items i
             WHERE i.order_id = o.id AND i.product = p.id AND {condition}"
        );
        let plan = block_on(rows(&mut session, &query));
        assert!(!plan.iter().any(|it| it.ends_with("cross join")), "{plan:#?}");
    }
}

#[test]
fn a_wrong_estimate_makes_no_equality_join_quadratic() {
    let limits = Limits { lookup_join_keys_min: 1, scan_rows: 500, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |it| it).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE b (id int PRIMARY KEY, k int, e text);
         CREATE TABLE f (id int PRIMARY KEY, k int, x int, y int, z int, e text);
         INSERT INTO b SELECT n, n, 'u' || n FROM generate_series(1, 2000) n;
         INSERT INTO f SELECT n, n + 1500, n % 20, n % 20, n % 20, 'U' || n + 1500
         FROM generate_series(1, 4000) n",
    ));
    for statistics in ["SELECT 1", "ANALYZE b; ANALYZE f"] {
        block_on(rows(&mut session, statistics));
        for (query, expected) in MISESTIMATED {
            assert_eq!(block_on(rows(&mut session, query)), [*expected], "{query}");
            let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
            assert!(total(&plan, "rows read") <= 15_000, "{statistics}: {query}: {plan:#?}");
        }
    }
}

#[test]
fn a_table_that_has_grown_from_one_row_keeps_its_indexes() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, k int, v int, INDEX (k));
         CREATE TABLE plain (id int PRIMARY KEY);
         INSERT INTO t VALUES (0, 0, 0); INSERT INTO plain VALUES (0); ANALYZE t; ANALYZE plain;
         INSERT INTO t SELECT n, n, n FROM generate_series(1, 999) n;
         INSERT INTO plain SELECT generate_series(1, 999)",
    ));
    for query in [
        "SELECT max(id) FROM t",
        "SELECT * FROM t WHERE k = 5",
        "SELECT * FROM t WHERE k IN (1, 2, 3)",
        "SELECT * FROM t ORDER BY k LIMIT 3",
        "SELECT (SELECT min(id) FROM plain p WHERE p.id > t.id) FROM t WHERE id < 5",
    ] {
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(total(&plan, "rows read") <= 20, "{query}: {plan:#?}");
    }
    block_on(cluster.nodes[0].schema.refresh_statistics()).unwrap();
    let plan = block_on(rows(&mut session, "EXPLAIN SELECT * FROM plain"));
    assert!(plan.iter().any(|it| it.ends_with("estimated row count: 1000")), "{plan:#?}");
}

#[test]
fn an_apply_join_of_each_kind_keeps_its_rows_when_it_becomes_a_hash_join() {
    let limits = Limits { lookup_join_keys_min: 1, batch_rows: 7, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |it| it).upgraded();
    let (mut session, mut as_written) = (cluster.session(0), cluster.session(0));
    block_on(rows(
        &mut session,
        "CREATE TABLE b (id int PRIMARY KEY, k int);
         CREATE TABLE f (id int PRIMARY KEY, k int, top int, x int, y int, z int);
         INSERT INTO b SELECT n, nullif(n / 2, 7) FROM generate_series(1, 1000) n;
         INSERT INTO f SELECT n, nullif(n, 21), 700 + n % 3, n % 20, n % 20, n % 20
         FROM generate_series(1, 600) n; ANALYZE b; ANALYZE f",
    ));
    block_on(rows(&mut as_written, "SET enable_optimizer = off"));
    let (on, few) = ("b.id BETWEEN 0 AND f.top AND b.k = f.k", "x = 1 AND y = 1 AND z = 1");
    for query in [
        format!("SELECT f.id, b.id FROM f JOIN b ON {on} WHERE {few}"),
        format!("SELECT f.id, b.id FROM f LEFT JOIN b ON {on} WHERE {few}"),
        format!("SELECT id, 0 FROM f WHERE {few} AND EXISTS (SELECT FROM b WHERE {on})"),
        format!("SELECT id, 0 FROM f WHERE {few} AND NOT EXISTS (SELECT FROM b WHERE {on})"),
        format!("SELECT id, EXISTS (SELECT FROM b WHERE {on}) FROM f WHERE {few}"),
    ] {
        let query = format!("{query} ORDER BY 1, 2");
        let expected = block_on(rows(&mut as_written, &query));
        assert_eq!(block_on(rows(&mut session, &query)), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}"))).join("\n");
        assert!(plan.contains("apply join") && plan.contains("switched to a hash join"), "{plan}");
    }
}

#[test]
fn a_limit_does_not_scan_a_table_for_the_children_of_one_parent() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE parents (id int PRIMARY KEY, slug text NOT NULL UNIQUE);
         CREATE TABLE events (id int PRIMARY KEY, parent int NOT NULL, v int, INDEX (parent));
         CREATE TABLE keyed (parent int, id int, v int, PRIMARY KEY (parent, id));
         INSERT INTO parents SELECT n, 'p' || n FROM generate_series(0, 100) n;
         INSERT INTO events SELECT n, n / 40, n FROM generate_series(0, 3999) n;
         INSERT INTO keyed SELECT parent, id, v FROM events; ANALYZE",
    ));
    for (table, slug) in [("events", "p99"), ("events", "p100"), ("keyed", "p99")] {
        let join = format!("FROM parents p JOIN {table} e ON parent = p.id WHERE slug = '{slug}'");
        for query in [
            format!("SELECT e.* {join} ORDER BY e.id LIMIT 2"),
            format!("SELECT e.* {join} LIMIT 1"),
            format!("SELECT min(e.id) {join}"),
            format!("SELECT EXISTS (SELECT {join})"),
        ] {
            let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
            assert!(total(&plan, "rows read") <= 120, "{query}: {plan:#?}");
        }
    }
}
