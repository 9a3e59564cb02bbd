//! Checks that operators that exploit the order of a scan return the same rows as those that do
//! not.
//!
//! Each query runs twice: with the optimizer, and without it, which ignores the order of keys. Of
//! equal values that print differently (0 and -0), either may be returned. `CRDB_SEED` repeats a
//! run.

#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]
#![expect(clippy::print_stdout, reason = "a failed test shows the tables that were drawn")]

use crdb_sql::{Datum, Session};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Cluster, block_on, run};

type Type = (&'static str, &'static [&'static str]);

/// Key types with sample values, including extremes and equal values that print differently.
const TYPES: &[Type] = &[
    ("INT", &["-300", "-1", "0", "1", "2", "300"]),
    ("TEXT", &["''", "'a'", "'A'", "'aa'", "'b'", "'ä'"]),
    ("FLOAT", &["'NaN'", "'-Infinity'", "'-0'", "0", "1.5", "'Infinity'"]),
    ("DECIMAL", &["'NaN'", "-10", "0", "1.0", "1.00", "10"]),
    ("INTERVAL", &["'24 hours'", "'1 day'", "'30 days'", "'1 month'", "'0'", "'-1 day'"]),
    ("DATE", &["'2024-02-29'", "'1969-12-31'", "'2000-01-01'"]),
    ("BYTES", &[r"'\x00'", r"'\x'", r"'\x0001'", r"'\xff'"]),
    // Must be last, because it has no `min` or `max`.
    ("BOOL", &["true", "false"]),
];

/// Words in EXPLAIN output that show a hash or sort operator.
const HASH_OR_SORT_OPERATORS: &[&str] = &["hash", "sort"];

fn rows(session: &mut Session, sql: &str) -> Vec<Vec<Datum>> {
    let result = block_on(run(session, sql));
    result.unwrap_or_else(|error| panic!("{sql}: {error:?}")).rows
}

fn plan(session: &mut Session, sql: &str) -> String {
    let result = block_on(run(session, &format!("EXPLAIN {sql}"))).unwrap();
    let line = |row: &Vec<Datum>| match row.first() {
        Some(Datum::Text(line)) => line.to_string(),
        other => panic!("{other:?}"),
    };
    result.rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Runs a query both ways.
fn check(session: &mut Session, query: &str, in_order: bool) {
    let plan = plan(session, query);
    assert!(!HASH_OR_SORT_OPERATORS.iter().any(|word| plan.contains(word)), "{query}\n{plan}");
    let mut found = rows(session, query);
    rows(session, "SET enable_optimizer = off");
    let mut expected = rows(session, query);
    rows(session, "SET enable_optimizer = on");
    if !in_order {
        found.sort();
        expected.sort();
    }
    assert_eq!(found, expected, "{query}\n{plan}");
}

struct Table {
    first: &'static [&'static str],
    descending: [bool; 2],
}

fn pick<'a>(rng: &mut StdRng, from: &[&'a str]) -> &'a str {
    from[rng.random_range(0..from.len())]
}

/// Creates two tables with the same schema and different rows.
fn tables(session: &mut Session, rng: &mut StdRng, types: &[Type]) -> Table {
    let [first, second] = [0, 1].map(|_| types[rng.random_range(0..types.len())]);
    let descending = [rng.random(), rng.random()];
    let order = descending.map(|descending| if descending { "DESC" } else { "ASC" });
    for name in ["t", "u"] {
        let create = format!(
            "CREATE TABLE {name} (a {}, v INT, b {}, PRIMARY KEY (a {}, b {}))",
            first.0, second.0, order[0], order[1]
        );
        println!("{create}");
        block_on(run(session, &create)).unwrap();
        for value in 0..rng.random_range(0..40) {
            let (a, b) = (pick(rng, first.1), pick(rng, second.1));
            let value = if rng.random_ratio(1, 8) { "NULL".to_owned() } else { value.to_string() };
            let insert =
                format!("INSERT INTO {name} VALUES ({a}, {value}, {b}) ON CONFLICT DO NOTHING");
            block_on(run(session, &insert)).unwrap();
        }
    }
    Table { first: first.1, descending }
}

fn check_all(session: &mut Session, rng: &mut StdRng) {
    let table = tables(session, rng, TYPES);
    let one = pick(rng, table.first);
    for query in [
        "SELECT DISTINCT a FROM t",
        "SELECT DISTINCT b, a FROM t",
        "SELECT DISTINCT a, v, b FROM t WHERE v > 3",
        "SELECT a, count(*), count(v), array_agg(v), count(DISTINCT b) FROM t GROUP BY a",
        "SELECT a, string_agg(v::TEXT, ',' ORDER BY v DESC) FROM t GROUP BY a HAVING count(*) > 1",
        "SELECT b, a, sum(v) FROM t GROUP BY b, a",
        "SELECT a, count(*) FROM (SELECT * FROM t WHERE v > 5) s GROUP BY a",
    ] {
        check(session, query, true);
    }
    check(session, &format!("SELECT b, sum(v) FROM t WHERE a = {one} GROUP BY b"), true);
    check(session, &format!("SELECT DISTINCT b, a FROM t WHERE a = {one}"), true);
    let order = |turn: bool| {
        let word = |descending: bool| if descending != turn { "DESC" } else { "ASC" };
        table.descending.map(word)
    };
    for [a, b] in [order(false), order(true)] {
        for query in [
            format!("SELECT DISTINCT a FROM t ORDER BY a {a}"),
            format!("SELECT DISTINCT ON (a) a, b, v FROM t ORDER BY a {a}, b {b}"),
            format!("SELECT a, b, v FROM t ORDER BY a {a}, b {b} LIMIT 7"),
        ] {
            check(session, &query, true);
        }
    }
    let [a, _] = order(false);
    check(session, &format!("SELECT a, max(v) FROM t GROUP BY a ORDER BY a {a}"), true);
    check_joins(session);
}

fn check_joins(session: &mut Session) {
    for kind in ["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"] {
        for on in [
            "t.a = u.a",
            "t.a = u.a AND t.b = u.b",
            "u.b = t.b AND u.a = t.a",
            "t.a = u.a AND t.v < u.v",
        ] {
            let query = format!("SELECT t.a, t.b, t.v, u.a, u.b, u.v FROM t {kind} u ON {on}");
            check(session, &query, false);
        }
    }
    check(session, "SELECT * FROM t, u WHERE t.a = u.a AND t.v > 3 AND u.v < 20", false);
    let thrice = "SELECT t.v, u.v, w.v FROM t JOIN u ON t.a = u.a JOIN t w ON t.a = w.a";
    check(session, thrice, false);
}

fn seeds() -> impl Iterator<Item = u64> {
    let first = crdb_testkit::seed();
    (0..12).map(move |offset| first.wrapping_add(offset))
}

#[test]
fn results_are_the_same_with_and_without_known_order() {
    for seed in seeds() {
        let cluster = Cluster::with_random_limits(1, seed);
        let mut rng = StdRng::seed_from_u64(seed);
        check_all(&mut cluster.session(0), &mut rng);
    }
}

/// Checks `min` and `max` of a key column, with its order known and hidden.
#[test]
fn min_and_max_of_a_key_match_a_full_scan() {
    for seed in seeds() {
        let cluster = Cluster::with_random_limits(1, seed);
        let (mut session, mut rng) = (cluster.session(0), StdRng::seed_from_u64(seed));
        let table = tables(&mut session, &mut rng, &TYPES[..TYPES.len() - 1]);
        let one = pick(&mut rng, table.first);
        for query in [
            "SELECT min(a) FROM t".to_owned(),
            "SELECT max(a) FROM t".to_owned(),
            "SELECT max(a), min(a), max(a) FROM t HAVING min(a) IS NOT NULL".to_owned(),
            "SELECT max(a), min(a) FROM t WHERE v % 3 = 1".to_owned(),
            format!("SELECT min(b), max(b) FROM t WHERE a = {one}"),
            format!("SELECT min(a), max(a) FROM t WHERE a > {one}"),
            "SELECT v, (SELECT max(u.b) FROM u WHERE u.a = t.a) FROM t".to_owned(),
        ] {
            check(&mut session, &query, true);
        }
    }
}

#[test]
fn a_pushed_down_count_matches_a_row_count() {
    for seed in seeds() {
        let cluster = Cluster::with_random_limits(1, seed);
        let (mut session, mut rng) = (cluster.session(0), StdRng::seed_from_u64(seed));
        let table = tables(&mut session, &mut rng, TYPES);
        let one = pick(&mut rng, table.first);
        // Count once without and once with uncommitted writes of the same transaction.
        for change in
            ["UPDATE t SET v = v", "DELETE FROM t WHERE v % 3 = 1", "UPSERT INTO t SELECT * FROM u"]
        {
            for query in [
                "SELECT count(*), count(a), count(v) FROM t".to_owned(),
                "SELECT count(*), count(a) FROM t".to_owned(),
                format!("SELECT count(a) FROM t WHERE a >= {one}"),
                format!("SELECT count(a) FROM t WHERE a IN ({one}, {one}) AND b = b"),
                "SELECT v, (SELECT count(u.b) FROM u WHERE u.a = t.a) FROM t".to_owned(),
            ] {
                check(&mut session, &query, true);
            }
            block_on(run(&mut session, "BEGIN")).unwrap();
            block_on(run(&mut session, change)).unwrap();
            check(&mut session, "SELECT count(a) FROM t", true);
            check(&mut session, &format!("SELECT count(b) FROM t WHERE a = {one}"), true);
            block_on(run(&mut session, "COMMIT")).unwrap();
        }
    }
}
