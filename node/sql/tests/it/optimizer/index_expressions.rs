//! The matching of a query's conditions with the predicates and the expressions of indexes.

use crate::harness::{Cluster, block_on, rows, run};

#[test]
fn a_query_that_repeats_the_predicate_of_a_partial_index_uses_it() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, a int, b int, d date);
         INSERT INTO t SELECT n, n % 2, n, date '2020-01-01' + n FROM generate_series(1, 500) n",
    ));
    for predicate in [
        "a = 1 AND b < 4 OR a = 1 AND b = 9",
        "b = 1 OR (b = 2 OR b > 499)",
        "d < timestamp '2020-01-04 12:00'",
        "NOT (b > 3)",
        "NOT (b > 3 OR a IS NULL)",
        "NOT (b > 2 AND b < 500)",
        "(b < 4) = true",
    ] {
        let query = format!("SELECT id FROM t WHERE {predicate} ORDER BY id");
        let expected = block_on(rows(&mut session, &query));
        block_on(rows(&mut session, &format!("CREATE UNIQUE INDEX i ON t (b) WHERE {predicate}")));
        assert_eq!(block_on(rows(&mut session, &query)), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(plan.iter().any(|it| it.ends_with("t@i (partial index)")), "{query}: {plan:#?}");
        let insert = format!(
            "INSERT INTO t SELECT 0, a, b, d FROM t WHERE id = 1
             ON CONFLICT (b) WHERE {predicate} DO NOTHING RETURNING id"
        );
        assert!(block_on(rows(&mut session, &insert)).is_empty(), "{insert}");
        block_on(rows(&mut session, "DROP INDEX i CASCADE"));
    }
}

#[test]
fn a_hint_for_a_partial_index_needs_conditions_that_imply_its_predicate() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, "CREATE TABLE t (id int PRIMARY KEY, a int, b int, f bool)"));
    for (predicate, condition, is_implied) in [
        ("a IN (1, 2)", "a = ANY ('{2, 1, NULL}')", true),
        ("a IN (1, 2)", "a = ANY ('{2, 3}')", false),
        ("a IN (1, 2)", "a = ALL ('{}')", false),
        ("a = ANY (ARRAY[1, 2])", "a = 2", true),
        ("a = ANY (ARRAY[1, 2])", "a > 2", false),
        ("a <> 1", "1 <> a", true),
        ("a <> 1", "a NOT IN (2, 1)", true),
        ("a <> 1", "a <> ALL ('{2, 1}')", true),
        ("a <> 1", "a <> ALL ('{}')", false),
        ("a <> 1", "a <> 2", false),
        ("a NOT IN (1, 2)", "a > 1 AND a <> 2", true),
        ("a NOT IN (1, 2)", "a NOT IN (1, 3)", false),
        ("a NOT IN (1, NULL)", "a > 1", false),
        ("a IS NOT NULL", "NOT (a IS NULL)", true),
        ("a IS NOT NULL", "NOT (a IS NOT NULL)", false),
        ("a IS NOT NULL", "a < 1.5", true),
        ("f", "NOT (f = false)", true),
        ("f", "f <> true", false),
        ("(a > 1 OR b > 1) IS NOT NULL", "a > 1 OR b > 1", true),
        ("((a, b) <> (1, 2)) IS NOT NULL", "(a, b) <> (1, 2)", true),
        ("(a > 1 AND b > 1) IS NOT NULL", "a > 1", false),
    ] {
        block_on(rows(&mut session, &format!("CREATE INDEX i ON t (id) WHERE {predicate}")));
        let result = block_on(run(&mut session, &format!("SELECT * FROM t@i WHERE {condition}")));
        let expected = (!is_implied).then_some("42809");
        assert_eq!(result.err().map(|it| it.code.0), expected, "{predicate}: {condition}");
        block_on(rows(&mut session, "DROP INDEX i"));
    }
}

#[test]
fn a_query_that_tests_an_indexed_boolean_expression_uses_the_index() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, a int, b int, c int);
         INSERT INTO t SELECT n, nullif(n % 7, 0), nullif(n % 5, 0) FROM generate_series(1, 500) n;
         ANALYZE t",
    ));
    for e in ["a > b", "a > 1 AND b > 1", "a > 5 OR b IS NULL", "NOT (a = b)", "a IN (1, b)"] {
        let queries = ["(?) = true", "(?) IS TRUE", "NOT (?)", "(?) = false", "(?) AND id > 9"]
            .map(|it| format!("SELECT * FROM t WHERE {} ORDER BY -id", it.replace('?', e)))
            .map(|query| (block_on(rows(&mut session, &query)), query));
        block_on(rows(&mut session, &format!("CREATE INDEX i ON t (({e}))")));
        for (expected, query) in queries {
            assert_eq!(block_on(rows(&mut session, &query)), expected, "{query}");
            let plan = block_on(rows(&mut session, &format!("EXPLAIN {query}")));
            assert!(plan.iter().any(|it| it.ends_with("t@i")), "{query}: {plan:#?}");
        }
        block_on(rows(&mut session, "DROP INDEX i"));
    }
}

#[test]
fn an_indexed_expression_has_statistics() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (k int PRIMARY KEY, email text, data jsonb, n int);
         INSERT INTO t SELECT k, 'U' || k, jsonb_build_object('kind', least(k, 3), 'id', k), k % 2
             FROM generate_series(1, 2000) k;
         CREATE INDEX ON t ((data->>'kind'), ((data->>'id')::int));
         CREATE INDEX ON t ((k / n)) WHERE n <> 0; ANALYZE t;
         CREATE INDEX ON t (lower(email))",
    ));
    for (condition, expected) in [
        ("data->>'kind' = '1'", 1..=1),
        ("data->>'kind' = '3'", 1990..=2000),
        ("(data->>'id')::int > 1500", 450..=550),
        ("n <> 0 AND k / n = 7", 1..=1),
        // This index is newer than the statistics.
        ("lower(email) = 'u7'", 1..=1),
    ] {
        let plan =
            block_on(rows(&mut session, &format!("EXPLAIN SELECT * FROM t WHERE {condition}")));
        let count = plan.iter().find_map(|it| it.split_once("estimated row count: "));
        assert!(expected.contains(&count.unwrap().1.parse().unwrap()), "{condition}: {plan:#?}");
    }
}

#[test]
fn a_subquery_on_an_indexed_expression_drives_its_outer_query() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE p (id int PRIMARY KEY, data jsonb, INDEX ((data->>'k')), INDEX (((data->>'k')::int)));
         CREATE TABLE c (parent int, n int, PRIMARY KEY (parent, n));
         INSERT INTO p SELECT n, jsonb_build_object('k', n) FROM generate_series(1, 1000) n;
         INSERT INTO c SELECT n / 2, n FROM generate_series(1, 2000) n; ANALYZE",
    ));
    for condition in [
        "parent IN (SELECT id FROM p WHERE data->>'k' = '700')",
        "parent IN (SELECT id FROM p WHERE (data->>'k')::int = 700)",
        "EXISTS (SELECT FROM p WHERE id = parent AND data->>'k' = '700')",
    ] {
        let query = format!("SELECT n FROM c WHERE {condition}");
        assert_eq!(block_on(rows(&mut session, &query)), ["1400", "1401"]);
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        assert!(super::rows_read::total(&plan, "rows read") < 10, "{query}: {plan:#?}");
    }
}
