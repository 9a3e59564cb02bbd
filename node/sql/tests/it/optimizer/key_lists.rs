//! Fetches of rows by lists of composite keys.

use crdb_sql::Limits;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows};

/// A third of the documents belong to the first of 50 tenants, and every twentieth is deleted.
const SCHEMA: &str = "
    CREATE TABLE doc (org int, n int, slug text, deleted int, v int, w int, PRIMARY KEY (org, n),
        INDEX (v, w DESC, n));
    CREATE UNIQUE INDEX ON doc (org, slug) WHERE deleted IS NULL;
    INSERT INTO doc SELECT CASE WHEN n % 3 = 0 THEN 0 ELSE n % 50 END, n, 's' || n,
        CASE WHEN n % 20 = 0 THEN 1 END, nullif(n % 7, 6), nullif(n % 11, 10)
        FROM generate_series(1, 2000) n";

fn list(count: u64, row: impl Fn(u64, u64) -> String) -> String {
    Vec::from_iter((1..=count).map(|n| row(if n % 3 == 0 { 0 } else { n % 50 }, n))).join(", ")
}

#[test]
fn a_list_of_any_length_reads_at_most_three_rows_for_each_key() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(SCHEMA);
    for statistics in ["SELECT 1", "ANALYZE"] {
        run(statistics);
        for count in [2, 19, 65, 100] {
            let keys = list(count, |org, n| format!("({org}, {n})"));
            let slugs = list(count, |org, n| format!("({org}, 's{n}')"));
            let by_slug = format!("FROM doc WHERE deleted IS NULL AND (org, slug) IN ({slugs})");
            assert_eq!(run(&format!("SELECT v {by_slug}")).len() as u64, count - count / 20);
            for statement in [
                format!("SELECT * FROM doc WHERE (org, n) IN ({keys})"),
                format!("UPDATE doc SET w = w WHERE (org, n) IN ({keys})"),
                format!("SELECT * {by_slug}"),
            ] {
                let plan = run(&format!("EXPLAIN ANALYZE {statement}"));
                assert!(total(&plan, "rows read") <= 3 * count, "{statement}: {plan:#?}");
            }
        }
    }
}

#[test]
fn an_or_on_one_index_reads_only_its_spans_and_keeps_the_order() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run("CREATE TABLE t (id int PRIMARY KEY, org int, k int, code char(8), at timestamptz,
             INDEX (k), INDEX (org, k, code), INDEX (code), INDEX (org) WHERE at > '2020-03-23 00:00+00');
         INSERT INTO t SELECT n, n % 4, nullif(n % 1000, 0), 'c' || n,
             timestamptz '2020-01-01 00:00+00' + n * interval '1 hour' FROM generate_series(1, 2000) n;
         ANALYZE");
    let or = |branch: fn(u64) -> String| Vec::from_iter((1..=70).map(branch)).join(" OR ");
    for (count, rest) in [
        (140, or(|n| format!("id BETWEEN {} AND {}", n * 20, n * 20 + 1))),
        (142, or(|n| format!("k = {n}")) + " OR k IS NULL"),
        (70, or(|n| format!("code = 'c{n}' AND id = {n}"))),
        (2, "org IN (1, 2) AND (k, code) IN ((1, 'c1'), (2, 'c2'))".to_owned()),
        (3, "k < 500 OR k > 900 ORDER BY k DESC LIMIT 3".to_owned()),
        (12, "code BETWEEN 'c50' AND 'c51'".to_owned()),
        (20, "(code, id) >= ('c5', 0) ORDER BY code, id LIMIT 20".to_owned()),
        (8, "org = 1 AND at > '2020-03-23 01:00+01'".to_owned()),
    ] {
        let query = format!("SELECT * FROM t WHERE {rest}");
        assert_eq!(run(&query).len() as u64, count, "{query}");
        let plan = run(&format!("EXPLAIN ANALYZE {query}"));
        assert!(total(&plan, "rows read") <= 3 * count, "{query}: {plan:#?}");
    }
}

#[test]
fn the_rows_of_a_list_of_whole_keys_are_not_tested_again() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, &SCHEMA.replace("2000", "10")));
    let keys = list(100, |org, n| format!("({org}, {n})"));
    let query = format!("EXPLAIN SELECT * FROM doc WHERE (org, n) IN ({keys})");
    let plan = block_on(rows(&mut session, &query)).concat();
    assert!(plan.contains("point lookup") && !plan.contains("filter"), "{plan}");
}

#[test]
fn a_list_over_the_limit_on_keys_becomes_a_filter() {
    let change = |_| Limits { points: 150, ..Limits::default() };
    let cluster = Cluster::with_changed_limits(1, crdb_testkit::seed(), change).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(&SCHEMA.replace("2000", "300"));
    for (count, spans) in [(150, "point lookup"), (151, "FULL SCAN")] {
        let keys = list(count, |org, n| format!("({org}, {n})"));
        let query = format!("SELECT n FROM doc@primary WHERE (org, n) IN ({keys}) ORDER BY n");
        let plan = run(&format!("EXPLAIN {query}"));
        assert!(plan.iter().any(|it| it.contains(spans)), "{count}: {plan:#?}");
        assert_eq!(run(&query), Vec::from_iter((1..=count).map(|n| n.to_string())));
    }
}

#[test]
fn lists_find_the_same_rows_as_a_full_scan() {
    let seed = crdb_testkit::seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let mut found = 0;
    for cluster in [Cluster::of_seed(1, seed), Cluster::with_random_limits(1, seed)] {
        let cluster = cluster.upgraded();
        let (mut on, mut off) = (cluster.session(0), cluster.session(0));
        block_on(rows(&mut on, &SCHEMA.replace("2000", "200")));
        block_on(rows(&mut off, "SET enable_optimizer = off"));
        for (columns, hint, rest) in [
            ("org, n", "primary", "true"),
            ("n, org", "primary", "n > 20"),
            ("org, v", "primary", "n IN (3, 6, 9, 10, 11)"),
            ("n, v", "primary", "org IN (0, 1, 2)"),
            ("v, w", "doc_v_w_n_idx", "n BETWEEN 20 AND 150"),
            ("v, n", "doc_v_w_n_idx", "w = 3"),
            ("v, n", "doc_v_w_n_idx", "w IS NULL"),
            ("w, n", "doc_v_w_n_idx", "v = ANY (ARRAY[1, 2, NULL])"),
        ] {
            let mut values = vec!["NULL".to_owned()];
            values.extend((0..12).map(|it| it.to_string()));
            let count = rng.random_range(60..130);
            let mut value = || values.choose(&mut rng).unwrap().clone();
            let keys = Vec::from_iter((0..count).map(|_| format!("({}, {})", value(), value())));
            for order in ["org, n", "v DESC, w, n DESC LIMIT 7"] {
                let query = format!(
                    "SELECT * FROM doc@{hint} WHERE ({columns}) IN ({}) AND {rest} ORDER BY {order}",
                    keys.join(", ")
                );
                let expected = block_on(rows(&mut off, &query));
                assert_eq!(block_on(rows(&mut on, &query)), expected, "{query}");
                found += expected.len();
            }
        }
    }
    assert!(found > 0);
}
