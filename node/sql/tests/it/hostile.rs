//! Hostile statements that are too long, too deep or too large. Each gets a result or an error, and
//! none crashes the process.

use crdb_sql::{Datum, Limits, SqlState};

use crate::access::{cluster, must};
use crate::harness::{Cluster, block_on, run};

/// Runs a statement and returns its SQLSTATE, or `None` if it succeeds.
fn code(sql: &str) -> Option<SqlState> {
    let cluster = Cluster::new(1);
    let mut session = cluster.session(0);
    block_on(async {
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, s STRING)").await.unwrap();
        run(&mut session, "INSERT INTO t VALUES (1, 'a'), (2, 'b')").await.unwrap();
        run(&mut session, sql).await.err().map(|error| error.code)
    })
}

/// Whether a statement fails on a size or memory limit.
fn exceeds_limit(sql: &str) -> bool {
    matches!(code(sql), Some(SqlState::PROGRAM_LIMIT | SqlState::OUT_OF_MEMORY))
}

#[test]
fn values_do_not_grow_without_bound() {
    let doubled = |step: &str, times: usize| {
        let mut query = "SELECT repeat('x', 1000) AS s".to_owned();
        for _ in 0..times {
            query = format!("SELECT {step} AS s FROM ({query}) AS q");
        }
        format!("SELECT length(s::STRING) FROM ({query}) AS q")
    };
    for step in [
        "s || s",
        "concat(s, s)",
        "format('%s%s', s, s)",
        "replace(s, 'x', 'xx')",
        "regexp_replace(s, '^.*$', '\\&\\&', 'g')",
        "array_to_string(ARRAY[s, s], s)",
    ] {
        assert!(exceeds_limit(&doubled(step, 60)), "{step}");
    }
    let mut query = "SELECT to_jsonb(repeat('x', 1000)) AS s".to_owned();
    for _ in 0..60 {
        query = format!("SELECT jsonb_build_array(s, s) AS s FROM ({query}) AS q");
    }
    assert!(exceeds_limit(&query), "jsonb_build_array");
}

#[test]
fn many_large_values_are_out_of_memory() {
    for sql in [
        "SELECT string_agg('a', repeat('x', 100000)) FROM generate_series(1, 1000)",
        "SELECT array_agg(repeat('x' || g, 100000)) FROM generate_series(1, 1000) AS g",
        "UPDATE t SET s = 'n' RETURNING repeat('x' || id, 3000000)",
    ] {
        let code = code(sql);
        assert_eq!(code, Some(SqlState::OUT_OF_MEMORY), "{sql}");
    }
}

#[test]
fn streamed_large_values_do_not_exhaust_memory() {
    for sql in [
        "SELECT count(*) FROM (SELECT repeat('x' || g, 100000) FROM generate_series(1, 1000) AS g) q",
        "SELECT count(s) FROM (SELECT (SELECT repeat('x' || g, 100000)) AS s FROM generate_series(1, 300) AS g) q",
        "SELECT count(u.s || g) FROM generate_series(1, 300) AS g JOIN (SELECT repeat('x', 100000) AS s) u ON true",
        "SELECT sum(length(s)) FROM generate_series(1, 300) AS g, LATERAL (SELECT repeat('x' || g, 100000) AS s) u",
        "SELECT max(length(s)) FROM (SELECT unnest(ARRAY[repeat('x' || g, 100000), 'y']) AS s FROM generate_series(1, 300) AS g) q",
        "INSERT INTO t SELECT g, repeat('x' || g, 100000) FROM generate_series(11, 210) AS g",
        "SELECT s FROM (SELECT repeat('x' || g, 100000) AS s FROM generate_series(1, 300) AS g) q ORDER BY s DESC LIMIT 2 OFFSET 1",
    ] {
        assert_eq!(code(sql), None, "{sql}");
    }
}

#[test]
fn long_lists_are_served() {
    let cluster = Cluster::new(1);
    let mut session = cluster.session(0);
    block_on(async {
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, s STRING)").await.unwrap();
        run(&mut session, "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')").await.unwrap();
        // Lists of both lengths must select the same rows, whether as point lookups or as a filter.
        for length in [10_000i64, 30_000] {
            let list: Vec<String> = (2..length).map(|i| i.to_string()).collect();
            let sql = format!("SELECT id FROM t WHERE id IN ({})", list.join(", "));
            let rows = run(&mut session, &sql).await.unwrap().rows;
            assert_eq!(rows, [[Datum::Int(2)], [Datum::Int(3)]], "{length}");
            let sql = format!("SELECT id FROM t WHERE id = ANY('{{{}}}')", list.join(","));
            let rows = run(&mut session, &sql).await.unwrap().rows;
            assert_eq!(rows, [[Datum::Int(2)], [Datum::Int(3)]], "{length}");
        }
        let terms = vec!["1"; 5_000].join(" + ");
        match run(&mut session, &format!("SELECT {terms}")).await {
            Ok(result) => assert_eq!(result.rows, [[Datum::Int(5_000)]]),
            Err(error) => assert_eq!(error.code, SqlState("54001"), "{error:?}"),
        }
        let terms = vec!["id = 1"; 5_000].join(" OR ");
        match run(&mut session, &format!("SELECT count(*) FROM t WHERE {terms}")).await {
            Ok(result) => assert_eq!(result.rows, [[Datum::Int(1)]]),
            Err(error) => assert_eq!(error.code, SqlState("54001"), "{error:?}"),
        }
    });
}

#[test]
fn named_windows_do_not_multiply_without_bound() {
    let open = "(SELECT rank() OVER w + rank() OVER w + rank() OVER w WINDOW w AS (ORDER BY ";
    let nested = |depth| format!("SELECT {}1{}", open.repeat(depth), "))".repeat(depth));
    assert_eq!(code(&nested(2)), None);
    let too_complex = Some(SqlState::STATEMENT_TOO_COMPLEX);
    assert!(crdb_sqlfront::parse(&nested(16)).is_ok());
    assert_eq!(code(&nested(16)), too_complex);
}

#[test]
fn wildcards_do_not_multiply_without_bound() {
    let doubled = |levels: usize| {
        let links = (1..=levels).map(|n| format!(", c{n} AS (SELECT *, * FROM c{})", n - 1));
        format!("WITH c0 AS (SELECT 1 x){} SELECT 1 FROM c{levels}", String::from_iter(links))
    };
    assert_eq!(code(&doubled(10)), None);
    assert_eq!(code(&doubled(30)), Some(SqlState::TOO_MANY_COLUMNS));
}

#[test]
fn a_long_list_is_not_copied_to_every_branch_of_a_union() {
    let (_cluster, mut root) = cluster();
    let filters = |values: usize| {
        let union = ["SELECT k FROM t"; 100].join(" UNION ALL ");
        let list = Vec::from_iter((0..values).map(|it| it.to_string())).join(",");
        format!("EXPLAIN SELECT * FROM ({union}) x WHERE k IN ({list})")
    };
    for (values, is_above) in [(10, false), (5000, true)] {
        let plan = must(&mut root, &filters(values));
        assert_eq!(plan.iter().any(|line| line.contains("• filter")), is_above, "{plan:#?}");
    }
}

#[test]
fn short_statements_do_not_expand_without_bound() {
    let list = |count: usize, item: &dyn Fn(usize) -> String| {
        Vec::from_iter((1..count).map(item)).join(", ")
    };
    let long = format!("id IN ({})", list(20_000, &|n| n.to_string()));
    let joined = |n| format!("c{n} AS (SELECT id FROM c{0} p JOIN c{0} q USING (id))", n - 1);
    let large = list(50, &|n| format!("repeat('x', 15000000 + {n})"));
    // The node's memory would otherwise end before these limits.
    let limits = Limits { uncounted_planning_bytes: usize::MAX, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    must(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)");
    for (sql, expected) in [
        (
            format!("SELECT {long} FROM t GROUP BY {}", list(1000, &|_| "1".to_owned())),
            SqlState::STATEMENT_TOO_COMPLEX,
        ),
        (
            format!("WITH c0 AS (TABLE t), {} SELECT * FROM c39 FOR UPDATE", list(40, &joined)),
            SqlState::TOO_MANY_COLUMNS,
        ),
        (
            format!(
                "WITH c AS NOT MATERIALIZED (SELECT 1 FROM t WHERE {long}) SELECT FROM {}",
                list(200, &|n| format!("c c{n}"))
            ),
            SqlState::STATEMENT_TOO_COMPLEX,
        ),
        (format!("SELECT {large}"), SqlState::PROGRAM_LIMIT),
    ] {
        let error = block_on(run(&mut session, &sql)).unwrap_err();
        assert_eq!(error.code, expected, "{}", &sql[..60]);
    }
}

#[test]
fn a_list_of_large_keys_is_refused() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE named (s TEXT PRIMARY KEY)");
    let list = Vec::from_iter((0..20).map(|n| format!("repeat('x', 15000000 + {n})"))).join(", ");
    let query = format!("SELECT 1 FROM named WHERE s IN ({list})");
    let error = block_on(run(&mut root, &query)).unwrap_err();
    assert!(error.message.ends_with("bytes of keys"), "{error:?}");
}

#[test]
fn depth_is_refused() {
    for (open, inner, close) in [
        ("(", "1", ")"),
        ("abs(", "1", ")"),
        ("- ", "1", ""),
        ("NOT ", "true", ""),
        ("ARRAY[", "1", "]"),
        ("CASE WHEN true THEN ", "1", " END"),
        ("(SELECT ", "1", ")"),
        ("CAST(", "1", " AS INT)"),
        ("1 + (", "1", ")"),
    ] {
        for depth in [1_000, 100_000] {
            let sql = format!("SELECT {}{inner}{}", open.repeat(depth), close.repeat(depth));
            let error = crdb_sqlfront::parse(&sql).map(|_| ()).unwrap_err();
            let state = error.kind.sqlstate();
            assert!(matches!(state, "54001" | "42601"), "{open}: {error:?}");
        }
    }
    let from = format!("SELECT * FROM {}t{}", "(".repeat(50_000), ")".repeat(50_000));
    assert!(crdb_sqlfront::parse(&from).is_err());
    let casts = format!("SELECT 1{}", "::INT".repeat(50_000));
    assert!(crdb_sqlfront::parse(&casts).is_err());
    let joins = format!("SELECT * FROM t{}", " JOIN t ON true".repeat(50_000));
    assert!(crdb_sqlfront::parse(&joins).is_err());
    let unions = vec!["SELECT 1"; 20_000].join(" UNION ALL ");
    assert!(crdb_sqlfront::parse(&unions).is_err());
}

#[test]
fn long_flat_statements_do_not_overflow_the_stack() {
    let list = |count: usize, separator, item: &dyn Fn(usize) -> String| {
        Vec::from_iter((1..count).map(item)).join(separator)
    };
    let chain = |count| {
        let links = list(count, ", ", &|n| format!("w{n} AS (SELECT x + 1 AS x FROM w{})", n - 1));
        let last = count - 1;
        format!("WITH w0 AS (SELECT id AS x FROM t), {links} SELECT * FROM w{last} WHERE x > 0")
    };
    let absent = |n| format!("NOT EXISTS (SELECT FROM t b WHERE b.id = a.id + {n})");
    let counted = |n| format!("(SELECT count(*) FROM t b WHERE b.id = a.id + {n})");
    let windows = |count| list(count, ", ", &|n| format!("lag(id, {n}) OVER ()"));
    for sql in [
        chain(1900),
        format!("SELECT 1 FROM t WHERE ({0}) > ({0})", list(500, ", ", &|_| "id".to_owned())),
        format!("SELECT 1 FROM t WHERE ({0}) > ({0})", list(5000, ", ", &|_| "id".to_owned())),
        format!(
            "DELETE FROM t WHERE (id, s) IN ({})",
            list(3000, ", ", &|n| format!("({n}, 'a')"))
        ),
        format!(
            "SELECT 1 FROM t WHERE {}",
            list(3000, " OR ", &|n| format!("id = {n} AND s = '{n}'"))
        ),
        format!("SELECT {}id{} FROM t", "nullif(".repeat(40), ", 5)".repeat(40)),
        format!(
            "WITH c0 AS (SELECT id FROM t), {} TABLE c39",
            list(40, ", ", &|n| format!(
                "c{n} AS (SELECT id FROM c{0} p JOIN c{0} q USING (id))",
                n - 1
            ))
        ),
        chain(900).replace("AS (", "AS MATERIALIZED ("),
        format!("SELECT 1 FROM t a WHERE {}", list(600, " AND ", &absent)),
        format!("SELECT {} FROM t a", list(600, ", ", &counted)),
        format!("SELECT {} FROM t", windows(1000)),
    ] {
        assert_eq!(code(&sql), None, "{}", &sql[..80]);
    }
    for sql in [
        chain(2100),
        format!("EXPLAIN (FORMAT JSON) SELECT {} FROM t", windows(1000)),
        format!("SELECT {} FROM t", windows(2100)),
        format!("SELECT 1 FROM {}", list(50_000, ", ", &|n| format!("t t{n}"))),
    ] {
        assert_eq!(code(&sql), Some(SqlState::STATEMENT_TOO_COMPLEX), "{}", &sql[..80]);
    }
}

#[test]
fn wide_rows_compare_by_their_first_differing_field() {
    const WIDTH: usize = 450;
    let (_cluster, mut root) = cluster();
    let ones = ["k"; WIDTH].join(", ");
    for at in [0, 111, 112, 224, 225, WIDTH - 1] {
        for (field, later, expected) in [
            ("2", "0", "true true"),
            ("0", "2", "false false"),
            ("NULL", "2", "NULL NULL"),
            ("1", "1", "false true"),
        ] {
            let other =
                [vec!["1"; at], vec![field], vec![later; WIDTH - at - 1]].concat().join(",");
            let shown = |op| format!("coalesce((({ones}) {op} ({other}))::TEXT, 'NULL')");
            let query = format!("SELECT {} || ' ' || {} FROM t", shown("<"), shown("<="));
            assert_eq!(must(&mut root, &query), [expected], "{field} at {at}");
        }
    }
}
