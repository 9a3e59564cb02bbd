//! The second plan of a LIMIT, which takes over from one that reads more than estimated.

use crdb_sql::Limits;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::rows_read::total;
use crate::harness::{Cluster, block_on, rows};

const SCHEMA: &str = "CREATE TABLE parents (id int PRIMARY KEY, kind int);
    CREATE TABLE t (id int PRIMARY KEY, parent int, at int, tag int, v int,
        INDEX (parent), INDEX (at), INDEX (tag));
    INSERT INTO parents SELECT n, n / 20 FROM generate_series(0, 399) n;
    INSERT INTO t SELECT n, n / 10, n, n / 200, n FROM generate_series(0, 3999) n; ANALYZE";

#[test]
fn a_scan_that_does_not_stop_early_is_replaced() {
    let cluster =
        Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SCHEMA));
    let join = "FROM t JOIN parents p ON p.id = parent";
    let page = |condition| format!("SELECT v FROM t WHERE {condition} ORDER BY at LIMIT 2");
    let groups = "SELECT parent, count(*) FROM t WHERE tag = 19 GROUP BY 1 ORDER BY 1 LIMIT 1";
    for (query, expected, switches) in [
        (page("tag = 0"), "0, 1", false),
        (page("tag = 19") + " OFFSET 1", "3801, 3802", true),
        // The first plan finds one row in time, which must not be returned twice.
        (page("tag IN (0, 19) AND v NOT BETWEEN 1 AND 199"), "0, 3800", true),
        (groups.to_owned(), "380 10", true),
        (format!("SELECT max(at) {join} WHERE kind = 0"), "199", true),
        (format!("SELECT v, kind {join} WHERE kind = 19 ORDER BY at LIMIT 1"), "3800 19", true),
    ] {
        assert_eq!(block_on(rows(&mut session, &query)).join(", "), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        let has_switched = plan.iter().any(|it| it.ends_with("switched to a plan for all matches"));
        assert_eq!(has_switched, switches, "{query}: {plan:#?}");
        let read = plan.iter().find_map(|it| it.strip_prefix("total rows read: ")).unwrap();
        assert!(read.parse::<u64>().unwrap() < 4000, "{query}: {plan:#?}");
    }
}

#[test]
fn a_group_that_the_switch_cuts_short_does_not_fail_the_query() {
    let cluster =
        Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, parent int, tag int, INDEX (parent), INDEX (tag));
         INSERT INTO t SELECT n, CASE WHEN n < 2000 THEN 0 ELSE n END, n % 20
             FROM generate_series(0, 3999) n; ANALYZE",
    ));
    // The first group has 100 matches. With fewer, it divides by zero.
    let query = "SELECT parent, count(*) FROM t WHERE tag = 3 GROUP BY 1
        HAVING parent > 0 OR 1 / (count(*) / 100) = 1 ORDER BY 1 LIMIT 1";
    assert_eq!(block_on(rows(&mut session, query)), ["0 100"]);
    let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
    assert!(plan.iter().any(|it| it.ends_with("for all matches")), "{plan:#?}");
}

#[test]
fn random_pages_are_the_same_after_a_switch() {
    let seed = crdb_testkit::seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let limits = Limits {
        limit_fallback_rows_min: 1,
        batch_rows: rng.random_range(1..50),
        scan_rows: rng.random_range(1..50),
        ..Limits::default()
    };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SCHEMA));
    let mut switches = [0; 3];
    for kind in (0..3).cycle().take(150) {
        let tag = rng.random_range(0..20);
        let (limit, offset) = (rng.random_range(1..4), rng.random_range(0..3));
        let mut ids = Vec::from_iter(tag * 200..tag * 200 + 200);
        let direction = if rng.random() { "ASC" } else { "DESC" };
        let (select, order) = match kind {
            0 => (format!("at FROM t WHERE tag = {tag}"), "at"),
            1 => {
                let join = "t JOIN parents p ON p.id = parent";
                (format!("at FROM {join} WHERE kind = {tag}"), "at")
            }
            // A group that the switch has cut short divides by zero.
            _ => {
                ids = Vec::from_iter(tag * 20..tag * 20 + 20);
                let whole = "GROUP BY parent HAVING 1 / (count(*) / 10) <> 0";
                (format!("parent FROM t WHERE tag = {tag} {whole}"), "parent")
            }
        };
        if direction == "DESC" {
            ids.reverse();
        }
        let query =
            format!("SELECT {select} ORDER BY {order} {direction} LIMIT {limit} OFFSET {offset}");
        let expected = Vec::from_iter(ids.iter().skip(offset).take(limit).map(i32::to_string));
        assert_eq!(block_on(rows(&mut session, &query)), expected, "seed {seed}: {query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        switches[kind] += plan.iter().filter(|it| it.ends_with("for all matches")).count();
    }
    assert!(!switches.contains(&0), "seed {seed}: the switches by kind are {switches:?}");
}

#[test]
fn a_page_for_a_long_prefix_starts_with_its_matches() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE p (id int PRIMARY KEY, name text, INDEX (name));
         CREATE TABLE c (id int PRIMARY KEY, parent int, INDEX (parent));
         INSERT INTO p SELECT n, 'p' || (10000 + n) FROM generate_series(0, 4999) n;
         INSERT INTO c SELECT n, n % 5000 FROM generate_series(0, 4999) n; ANALYZE",
    ));
    for condition in ["LIKE 'p14000%'", "BETWEEN 'p14000' AND 'p14001'"] {
        let query = format!(
            "EXPLAIN ANALYZE SELECT c.id FROM c JOIN p ON p.id = parent WHERE name {condition}
             ORDER BY c.id LIMIT 1"
        );
        let plan = block_on(rows(&mut session, &query));
        let read = plan.iter().find_map(|it| it.strip_prefix("total rows read: ")).unwrap();
        assert!(read.parse::<u64>().unwrap() < 10, "{query}: {plan:#?}");
    }
}

#[test]
fn a_page_of_far_fewer_matches_than_estimated_switches_early() {
    let cluster =
        Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE p (id int PRIMARY KEY, name text, v int, INDEX (name));
         CREATE TABLE c (id int PRIMARY KEY, parent int, INDEX (parent));
         INSERT INTO p SELECT n, 'p' || (10000 + n), n FROM generate_series(0, 9999) n;
         INSERT INTO c SELECT n, n FROM generate_series(0, 9999) n; ANALYZE",
    ));
    for from in ["c.id FROM c JOIN p ON p.id = parent", "v FROM p"] {
        let order = if from.starts_with('c') { "c.id" } else { "id" };
        // The second bound has too many matches for the probe, so the first plan starts over.
        for (first, most) in [(9997, 1000), (1000, 5000)] {
            let bound = format!("name >= 'p{}'", 10000 + first);
            let query = format!("SELECT {from} WHERE {bound} ORDER BY {order} LIMIT 2");
            let expected = [first, first + 1].map(|it| it.to_string());
            assert_eq!(block_on(rows(&mut session, &query)), expected, "{query}");
            let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
            let read = plan.iter().find_map(|it| it.strip_prefix("total rows read: ")).unwrap();
            assert!(read.parse::<u64>().unwrap() < most, "{query}: {plan:#?}");
            assert!(plan.iter().any(|it| it.ends_with("count of the matches")), "{plan:#?}");
        }
    }
}

/// A table with far more matches than estimated. Those of `/old/` and of tenant 2 have low ids. The
/// statistics are from before the paths got these prefixes.
const SKEWED: &str = "CREATE TABLE tenants (id int PRIMARY KEY, plan text);
    CREATE TABLE docs (id int PRIMARY KEY, path text, size int, tenant int, v int,
        INDEX (path), INDEX (size), INDEX (tenant));
    INSERT INTO tenants SELECT n, 'p' || n FROM generate_series(1, 300) n;
    INSERT INTO docs SELECT n, n::text, n * 7 % 1000,
        CASE WHEN n <= 1000 THEN 2 WHEN n % 10 > 0 THEN 1 ELSE 3 + n / 10 % 298 END, n
        FROM generate_series(1, 4000) n; ANALYZE;
    UPDATE docs SET path = CASE WHEN id <= 1000 THEN '/old/' ELSE '/new/' END || path";

#[test]
fn a_sort_of_far_more_matches_than_estimated_takes_turns_with_a_scan() {
    let cluster =
        Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SKEWED));
    for (condition, expected, most) in [
        ("path LIKE '/new/%'", "4000, 3999", 500),
        ("size BETWEEN (SELECT 1) AND (SELECT 999)", "3999, 3998", 1000),
        ("tenant IN (SELECT id FROM tenants WHERE plan = 'p1')", "3999, 3998", 1500),
        // The scan loses, and all turns together read at most three times the sort's 2,000 rows.
        ("path LIKE '/old/%'", "1000, 999", 6000),
        ("v / (id - 4000) <= 0 AND path LIKE '/old/%'", "1000, 999", 6000),
    ] {
        let query = format!("SELECT v FROM docs WHERE {condition} ORDER BY id DESC LIMIT 2");
        assert_eq!(block_on(rows(&mut session, &query)).join(", "), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(total(&plan, "rows read") <= most, "{query}: {plan:#?}");
        assert!(plan.iter().any(|it| it.ends_with("tried a scan in order")), "{plan:#?}");
    }
}

#[test]
fn random_pages_are_the_same_after_turns() {
    let seed = crdb_testkit::seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let limits = Limits {
        limit_fallback_rows_min: rng.random_range(1..100),
        batch_rows: rng.random_range(1..200),
        scan_rows: rng.random_range(20..500),
        ..Limits::default()
    };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local).upgraded();
    let (mut session, mut as_written) = (cluster.session(0), cluster.session(0));
    block_on(rows(&mut session, SKEWED));
    block_on(rows(&mut as_written, "SET enable_optimizer = off"));
    let shared = "WITH w AS MATERIALIZED (SELECT id FROM tenants)";
    let mut turns = 0;
    for condition in [
        "path LIKE '/old/%'",
        "path LIKE '/new/%' AND tenant IN (SELECT id FROM w)",
        "path LIKE '/new/%' AND NOT EXISTS (SELECT FROM w WHERE w.id = size)",
        "path LIKE '/old/%' AND v > (SELECT max(t.id) FROM tenants t WHERE t.id = tenant LIMIT 1)",
        "path LIKE '/old/%' OR path LIKE '/new/2%'",
        "tenant IN (SELECT id FROM tenants WHERE plan = 'p2')",
    ] {
        for direction in ["ASC", "DESC"] {
            let (limit, offset) = (rng.random_range(1..30), rng.random_range(0..3));
            let query = format!(
                "{shared} SELECT v FROM docs WHERE {condition}
                 ORDER BY id {direction} LIMIT {limit} OFFSET {offset}"
            );
            let expected = block_on(rows(&mut as_written, &query));
            assert_eq!(block_on(rows(&mut session, &query)), expected, "seed {seed}: {query}");
            let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
            turns += plan.iter().filter(|it| it.ends_with("tried a scan in order")).count();
        }
    }
    assert!(turns >= 4, "seed {seed}: only {turns} queries took turns");
}

#[test]
fn a_correlated_subquery_without_a_match_does_not_scan_its_table() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run("CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a SELECT generate_series(1, 300);
         CREATE TABLE x (id int PRIMARY KEY, src int, dst int, g int, v int,
             INDEX (src), INDEX (dst), INDEX (g));
         INSERT INTO x SELECT n, n * 7 % 199 + 1, n * 13 % 197 + 1, n % 12, n
             FROM generate_series(1, 8000) n; ANALYZE");
    for (test, most) in [
        ("NOT EXISTS (SELECT FROM x WHERE src = a.id OR dst = a.id)", 20),
        ("(SELECT v FROM x WHERE src = a.id OR dst = a.id LIMIT 1) IS NULL", 20),
        ("(SELECT v FROM x WHERE g = a.id ORDER BY id DESC LIMIT 1) IS NULL", 1200),
    ] {
        let query =
            |first| format!("SELECT count(*) FROM a WHERE id IN ({first}, {first} + 1) AND {test}");
        assert_eq!([run(&query(1)), run(&query(250))], [["0"], ["2"]], "{test}");
        let plan = run(&format!("EXPLAIN ANALYZE {}", query(250)));
        assert!(total(&plan, "rows read") <= most, "{test}: {plan:#?}");
    }
}

#[test]
fn a_filtered_parent_drives_a_join_in_the_order_of_its_key() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run("CREATE TABLE a (id int PRIMARY KEY, is_new bool);
         INSERT INTO a SELECT n, n > 200 FROM generate_series(1, 300) n;
         CREATE TABLE x (id int PRIMARY KEY, src int, INDEX (src));
         INSERT INTO x SELECT n, n % 199 + 1 FROM generate_series(1, 8000) n; ANALYZE");
    let query = "SELECT * FROM a JOIN x ON src = a.id WHERE is_new ORDER BY a.id DESC LIMIT 1";
    let plan = run(&format!("EXPLAIN ANALYZE {query}"));
    assert!(total(&plan, "rows read") <= 400, "{plan:#?}");
}

#[test]
fn a_correlated_subquery_does_not_sort_all_rows_of_a_large_tenant() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run("CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a SELECT generate_series(1, 300);
         CREATE TABLE x (id int PRIMARY KEY, few int, many int, v int, INDEX (few), INDEX (many));
         INSERT INTO x SELECT n, n % 2 * (n % 59) + 1, n % 2 * (n % 293) + 1, n
             FROM generate_series(1, 8000) n; ANALYZE");
    for key in ["few", "many"] {
        let first = format!("SELECT v FROM x WHERE {key} = a.id ORDER BY id LIMIT 1");
        let query = format!("SELECT ({first}) FROM a WHERE id IN (1, 4, 300) ORDER BY id");
        assert_eq!(run(&query), ["2", "3", "NULL"], "{query}");
        let plan = run(&format!("EXPLAIN ANALYZE {query}"));
        assert!(total(&plan, "rows read") <= 2500, "{plan:#?}");
    }
}
