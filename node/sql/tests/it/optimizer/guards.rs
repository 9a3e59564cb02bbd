//! Expressions that may fail stay behind the WHERE clause of the view or subquery that they read.

use crdb_sql::{Limits, SqlState};

use crate::harness::{Cluster, block_on, rows, run};

#[test]
fn a_cast_sees_only_the_rows_of_its_view_or_subquery() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE attr (id int PRIMARY KEY, k int, val text); CREATE TABLE ok (id int PRIMARY KEY);
         CREATE TABLE own (id int PRIMARY KEY, k int);
         INSERT INTO attr VALUES (1, 10, '10'), (2, 2, 'x'); INSERT INTO ok VALUES (1);
         INSERT INTO own VALUES (10, 0);
         CREATE VIEW counted AS SELECT * FROM attr WHERE (SELECT count(*) FROM ok WHERE ok.id = attr.id) > 0;
         CREATE VIEW unmatched AS SELECT attr.* FROM attr LEFT JOIN own ON own.id = attr.id * 5
             WHERE own.id IS NULL;
         CREATE VIEW matched AS SELECT attr.* FROM attr LEFT JOIN ok ON ok.id = attr.id
             WHERE ok.id IS NOT NULL",
    ));
    let mut queries = Vec::new();
    for subquery in [
        "(SELECT val::int e FROM attr a WHERE a.k = o.id) y WHERE e > 1",
        "(SELECT val FROM attr a WHERE a.k = o.id) y WHERE val::int > 1",
        "(SELECT val FROM attr a WHERE a.k = o.id) y JOIN ok ON val::int > ok.id",
    ] {
        queries.push(format!("SELECT count(*) FROM own o WHERE EXISTS (SELECT FROM {subquery})"));
    }
    for view in ["counted", "unmatched"] {
        queries.push(format!("SELECT count(*) FROM own JOIN {view} v ON v.val::int = own.id"));
        queries.push(format!(
            "SELECT count(*) FROM {view} v WHERE NOT EXISTS (SELECT FROM ok WHERE ok.id = v.val::int)"
        ));
    }
    queries.push("SELECT count(*) FROM own JOIN matched v ON v.val::int = own.id".to_owned());
    let unowned = "NOT EXISTS (SELECT FROM own WHERE own.id = v.val::int)";
    queries.push(format!("SELECT 1 + count(*) FROM matched v WHERE {unowned}"));
    for _with_statistics in [false, true] {
        for query in &queries {
            assert_eq!(block_on(rows(&mut session, query)), ["1"], "{query}");
        }
        block_on(rows(&mut session, "ANALYZE"));
    }
}

#[test]
fn a_branch_of_an_or_fails_only_for_a_row_that_reaches_it() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, k int UNIQUE, v int);
         INSERT INTO t VALUES (1, 1, 0), (2, 2, 0)",
    ));
    for (column, access) in [("k", "index union"), ("id", "for an OR")] {
        let condition = format!("id > 0 OR {column} = (SELECT id FROM t)");
        let explain = format!("EXPLAIN SELECT * FROM t WHERE {condition}");
        let plan = block_on(rows(&mut session, &explain));
        assert!(plan.concat().contains(access), "{plan:#?}");
        for (statement, expected) in [
            (format!("SELECT id FROM t WHERE {condition} ORDER BY id DESC"), ["2", "1"]),
            (format!("UPDATE t SET v = 1 WHERE {condition} RETURNING id"), ["1", "2"]),
        ] {
            assert_eq!(block_on(rows(&mut session, &statement)), expected, "{statement}");
        }
        let reached = format!("SELECT id FROM t WHERE id > 1 OR {column} = (SELECT id FROM t)");
        let error = block_on(run(&mut session, &reached)).expect_err("row 1 reaches the subquery");
        assert_eq!(error.code, SqlState::CARDINALITY);
    }
}

#[test]
fn each_branch_of_an_or_obeys_the_limit_on_keys() {
    let limits = Limits { points: 10, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |it| it).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, k int UNIQUE);
         INSERT INTO t SELECT n, n FROM generate_series(0, 20) n",
    ));
    for (column, access) in [("k", "index union"), ("id", "point lookup")] {
        let query = |keys: u32| {
            format!(
                "SELECT * FROM t WHERE {column} = 0
                 OR id = ANY (ARRAY(SELECT generate_series(1, {keys}))::int[])"
            )
        };
        let plan = block_on(rows(&mut session, &format!("EXPLAIN {}", query(11))));
        assert!(plan.concat().contains(access), "{plan:#?}");
        assert_eq!(block_on(rows(&mut session, &query(10))).len(), 11);
        let error = block_on(run(&mut session, &query(11))).expect_err("the list has 11 keys");
        assert_eq!(error.code, SqlState::PROGRAM_LIMIT);
    }
}

#[test]
fn a_lateral_item_sees_only_the_rows_that_the_earlier_joins_keep() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let mut run = |sql: &str| block_on(rows(&mut session, sql));
    run(r#"CREATE TABLE e (id int PRIMARY KEY, kind int, body jsonb, INDEX (kind));
        INSERT INTO e SELECT n, n % 3, CASE WHEN n % 3 = 0 THEN '[1, 2]' ELSE '{"a": 1}' END::jsonb
            FROM generate_series(1, 90) n;
        CREATE TABLE s (id int PRIMARY KEY, kind int);
        INSERT INTO s SELECT n, 0 FROM generate_series(1, 10) n;
        CREATE TABLE k (kind int PRIMARY KEY); INSERT INTO k VALUES (0), (1), (2); ANALYZE"#);
    for joins in [
        "e JOIN s USING (kind)",
        "s JOIN e USING (kind)",
        "e JOIN k USING (kind) JOIN s ON s.kind <= k.kind AND s.kind >= k.kind",
    ] {
        for lateral in [
            ", jsonb_array_elements(e.body) x",
            "LEFT JOIN LATERAL jsonb_array_elements(e.body) x ON true",
            ", generate_series(1, jsonb_array_length(e.body)) x",
            ", LATERAL (SELECT FROM k LIMIT jsonb_array_length(e.body)) x",
        ] {
            let query = format!("SELECT count(*) FROM {joins} {lateral}");
            assert_eq!(run(&query), ["600"], "{query}");
        }
    }
}
