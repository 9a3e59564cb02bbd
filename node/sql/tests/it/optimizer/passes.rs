//! The lookups of a semi, anti or mark join, which read each key only up to its first match.

use crdb_sql::Limits;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows};

/// The first of 300 parents has a third of the children, and every tenth has none.
const SCHEMA: &str = "
    CREATE TABLE p (id int PRIMARY KEY, g int, least int);
    INSERT INTO p SELECT n, n % 4 + 1, n * n * 37 % 3500 FROM generate_series(1, 300) n;
    CREATE TABLE c (id int PRIMARY KEY, p int, at int, v int, INDEX (p, at));
    INSERT INTO c SELECT n, CASE WHEN n % 3 = 0 THEN 1 WHEN n % 10 > 0 THEN n % 100 END, n, n % 50
        FROM generate_series(1, 3000) n";

#[test]
fn the_children_after_the_first_match_are_not_read() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(SCHEMA);
    for statistics in ["SELECT 1", "ANALYZE"] {
        run(statistics);
        for test in ["EXISTS (?)", "NOT EXISTS (?)", "(g = 1) = EXISTS (?)"] {
            for filter in ["v <> 3", "at <> p.id", "v >= p.g"] {
                let test = test.replace('?', &format!("SELECT FROM c WHERE p = p.id AND {filter}"));
                let plan =
                    run(&format!("EXPLAIN ANALYZE SELECT id FROM p WHERE id < 6 AND {test}"));
                assert!(total(&plan, "rows read") <= 150, "{test}: {plan:#?}");
            }
        }
    }
}

#[test]
fn passes_of_any_size_find_the_same_matches() {
    let seed = crdb_testkit::seed();
    let mut rng = StdRng::seed_from_u64(seed);
    // Few bytes end the passes early.
    for lookup_bytes in [1 << 20, rng.random_range(300..1500)] {
        let (first_pass_rows, pass_rows_max) = (rng.random_range(1..6), rng.random_range(5..2000));
        let change = |limits| Limits { first_pass_rows, pass_rows_max, lookup_bytes, ..limits };
        let cluster = Cluster::with_changed_limits(1, seed, change).upgraded();
        let (mut on, mut off) = (cluster.session(0), cluster.session(0));
        block_on(rows(&mut on, &SCHEMA.replace("3000", "900").replace("3500", "1100")));
        block_on(rows(&mut off, "SET enable_optimizer = off"));
        for test in ["EXISTS (?)", "NOT EXISTS (?)", "(g = 1) = EXISTS (?)"] {
            // Several parents share a value of `g`, and only some of them have a match.
            for filter in
                ["p = p.id AND v = 6", "p = p.g AND at + v > p.least", "p = p.g AND v = p.id"]
            {
                let test = test.replace('?', &format!("SELECT FROM c WHERE {filter}"));
                let query = format!("SELECT id FROM p WHERE id < 13 AND {test} ORDER BY id");
                let expected = block_on(rows(&mut off, &query));
                assert_eq!(block_on(rows(&mut on, &query)), expected, "{query}");
            }
        }
    }
}

#[test]
fn a_large_parent_without_an_early_match_is_looked_for_in_another_index() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(&SCHEMA.replace("3000", "9000").replace("(p, at)", "(p, v, at), INDEX (at)"));
    run("UPDATE c SET v = 99 WHERE at > 8900; ANALYZE");
    let query = "SELECT id FROM p WHERE id < 4 AND id IN (SELECT p FROM c WHERE at > 8900)";
    assert_eq!(run(query), ["1", "2", "3"]);
    let plan = run(&format!("EXPLAIN ANALYZE {query}"));
    assert!(total(&plan, "rows read") <= 900, "{plan:#?}");
}
