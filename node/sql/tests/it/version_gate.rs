//! Tests that no definition is stored that a node of the earlier release cannot analyze.

use std::collections::BTreeSet;

use crdb_settings::{Dialect, Version};
use crdb_sql::SqlType;
use crdb_sql_expr::func::procs;

use crate::access::{code, must};
use crate::harness::{Cluster, block_on, run};

const TABLE: &str = "CREATE TABLE t (k int PRIMARY KEY, f float8, j jsonb, at timestamptz)";

/// Queries that 0.1-10 refuses.
const QUERIES: &[&str] = &[
    "SELECT float8(k) FROM t",
    "SELECT round(f, 1) FROM t",
    "SELECT encode(b'a', 'base64')",
    "SELECT j['a'] FROM t",
    "SELECT row_security_active('t')",
    "SELECT at AT TIME ZONE 'jst' FROM t",
    "SELECT at > '2020-01-01 10:00 PST' FROM t",
    "SELECT (k, k) = (SELECT 1, 1) FROM t",
    "SELECT b.k FROM t a, LATERAL (SELECT a.*) b",
    "SELECT g FROM t, generate_series(1, t.k) g JOIN t u ON u.k = g",
    "SELECT ((SELECT 1) UNION SELECT 1)",
    "SELECT ((SELECT 1) LIMIT 1)",
    "SELECT (VALUES (1))",
    "SELECT current_role",
    "SELECT (k, f) IS DISTINCT FROM (NULL, NULL) FROM t",
    "SELECT k = ANY ((SELECT 1) UNION SELECT 2) FROM t",
    "SELECT k IN ((SELECT 1) + 1, 3) FROM t",
    "SELECT (t.*)::text FROM t",
    "SELECT cube FROM (SELECT 1 AS cube) x GROUP BY cube",
    "WITH unnest AS (SELECT 1) SELECT 1",
    "SELECT f FROM t JOIN (SELECT 1 AS k) x USING (k) GROUP BY k",
    "SELECT to_json(x) FROM (SELECT 1 AS a, 1 AS a) x",
    "SELECT DISTINCT k + (SELECT 1) FROM t ORDER BY k + (SELECT 1)",
    "SELECT (SELECT n + 1 AS k FROM generate_series(1, 1) n GROUP BY k) FROM t",
    "SELECT (SELECT t.k) FROM t GROUP BY (SELECT t.k)",
    "WITH RECURSIVE a AS (SELECT * FROM b), b AS (SELECT 1 AS n) SELECT * FROM a",
    "SELECT grantee FROM information_schema.column_privileges",
    "SELECT notices FROM crdb_internal.jobs",
];

const CHANGES: &[&str] = &[
    "CREATE TABLE u (f float8 DEFAULT float8(1))",
    "CREATE TABLE v (j jsonb, a jsonb AS (j['a']) STORED)",
    "CREATE TABLE w (who text DEFAULT current_user())",
    "CREATE TABLE x (a int4, b int4, CHECK ((a, b) IS DISTINCT FROM (0, 0)))",
    "ALTER TABLE t ADD CHECK (round(f, 1) > 0)",
    "ALTER TABLE t ALTER at SET DEFAULT '2020-01-01 10:00 PST'",
    "ALTER TABLE t ALTER f TYPE float8 USING round(f, 1)",
    "CREATE INDEX ON t (round(f, 2))",
    "CREATE INDEX ON t (k) WHERE j['a'] = '1'",
];

#[test]
fn new_syntax_is_stored_only_after_the_finalization() {
    let cluster = Cluster::new(1);
    cluster.set_version(Version::SCALE);
    let mut session = cluster.session(0);
    must(&mut session, TABLE);
    let views = QUERIES.iter().zip(0..).map(|(query, n)| format!("CREATE VIEW v{n} AS {query}"));
    let gated: Vec<String> = CHANGES.iter().map(|it| (*it).to_owned()).chain(views).collect();
    for sql in &gated {
        assert_eq!(code(&mut session, sql), "55000", "{sql}");
    }
    for sql in QUERIES {
        must(&mut session, sql);
    }
    must(
        &mut session,
        "CREATE VIEW old AS SELECT round(1.25, 1), 'PST', * FROM crdb_internal.jobs",
    );
    must(&mut session, "CREATE VIEW same AS SELECT user, (k, j) IS DISTINCT FROM (k, j) FROM t");
    must(&mut session, "CREATE VIEW keys AS SELECT json_object_keys(j) FROM t, json_each(j)");
    assert_eq!(code(&mut session, "SELECT notices FROM old"), "42703");
    cluster.set_version(Version::V0_2);
    for sql in &gated {
        must(&mut session, sql);
    }
}

#[test]
fn no_function_that_the_release_lacks_is_stored_before_the_finalization() {
    let released = include_str!("../../../../compat/interfaces/0.1-10/sql.txt");
    let released = Vec::from_iter(released.lines().filter_map(|it| it.strip_prefix("function ")));
    let cluster = Cluster::new(1);
    cluster.set_version(Version::SCALE);
    let mut session = cluster.session(0);
    let argument = |oid: &u32| match SqlType::from_oid(*oid) {
        Some(ty) => format!("NULL::{}", ty.json_as_jsonb().format_name()),
        None => "NULL".to_owned(),
    };
    let procs = [Dialect::CockroachDb, Dialect::PostgreSql15].into_iter().flat_map(procs::all);
    // The release's list has no set-returning functions.
    let calls =
        procs.filter(|it| !it.returns_set && !released.contains(&it.name.as_str())).map(|it| {
            format!("{}({})", it.name, Vec::from_iter(it.args.iter().map(argument)).join(", "))
        });
    let calls = BTreeSet::from_iter(calls);
    assert!(calls.contains("json_typeof(NULL::jsonb)"));
    let is_stored = |(call, n): &(&String, u32)| {
        block_on(run(&mut session, &format!("CREATE VIEW v{n} AS SELECT {call}"))).is_ok()
    };
    assert_eq!(Vec::from_iter(calls.iter().zip(0..).filter(is_stored)), []);
}

#[test]
fn the_finalization_keeps_the_type_of_a_stored_digest() {
    let cluster = Cluster::new(1);
    cluster.set_version(Version::SCALE);
    let mut session = cluster.session(0);
    must(&mut session, "SET dialect = postgresql");
    must(&mut session, "CREATE TABLE t (k int, h varchar(64) DEFAULT sha256('a'))");
    must(&mut session, "CREATE VIEW v AS SELECT k FROM t WHERE h = sha256('a')");
    cluster.set_version(Version::V0_2);
    must(&mut session, "INSERT INTO t (k) VALUES (1)");
    assert_eq!(must(&mut session, "TABLE v"), ["1"]);
}

#[test]
fn a_long_list_of_rows_is_stored_only_after_the_finalization() {
    let cluster = Cluster::new(1);
    cluster.set_version(Version::SCALE);
    let mut session = cluster.session(0);
    must(&mut session, TABLE);
    let test = |rows: usize| format!("(k, f) IN ({})", vec!["(1, 2)"; rows].join(", "));
    let definitions = |rows: usize| {
        [
            format!("CREATE VIEW v{rows} AS SELECT k FROM t WHERE {}", test(rows)),
            format!("ALTER TABLE t ADD CHECK ({})", test(rows)),
        ]
    };
    for (short, long) in definitions(1000).iter().zip(definitions(1001)) {
        must(&mut session, short);
        assert_eq!(code(&mut session, &long), "55000");
    }
    cluster.set_version(Version::V0_2);
    for long in definitions(1001) {
        must(&mut session, &long);
    }
}

/// Checks that each statement fails before the finalization, and succeeds after it.
fn check_gated(setup: &str, statements: &[&str]) {
    let cluster = Cluster::new(1);
    cluster.set_version(Version::SCALE);
    let mut session = cluster.session(0);
    must(&mut session, setup);
    for sql in statements {
        assert_eq!(code(&mut session, sql), "55000", "{sql}");
    }
    cluster.set_version(Version::V0_2);
    for sql in statements {
        must(&mut session, sql);
    }
}

#[test]
fn a_new_dialect_is_chosen_only_after_the_finalization() {
    check_gated(
        "SET dialect = postgresql; SET dialect = cockroachdb",
        &[
            "CREATE TABLE marked (n int4 CHECK (crdb_internal.postgresql15(n > 0)))",
            "ALTER DATABASE defaultdb SET dialect = postgresql15",
            "SET CLUSTER SETTING sql.defaults.dialect = 'postgresql15'",
            "SELECT set_config('dialect', 'postgresql15', false)",
            "SET dialect = postgresql15",
        ],
    );
}

#[test]
fn a_column_has_a_new_type_only_after_the_finalization() {
    for ty in ["timetz", "inet", "cidr", "bit(3)", "varbit", "jsonpath", "inet[]"] {
        check_gated(
            "CREATE TABLE t (k int PRIMARY KEY, s text)",
            &[
                &format!("CREATE TABLE u (v {ty})"),
                &format!("CREATE TABLE w AS SELECT NULL::{ty} AS v"),
                &format!("CREATE VIEW x AS SELECT NULL::{ty} AS v"),
                &format!("ALTER TABLE t ADD v {ty}"),
                &format!("ALTER TABLE t ALTER s TYPE {ty} USING NULL"),
            ],
        );
    }
}

#[test]
fn arrays_and_jsonb_are_keys_only_after_the_finalization() {
    for ty in ["int[]", "jsonb"] {
        check_gated(
            &format!("CREATE TABLE t (k int PRIMARY KEY, v {ty} NOT NULL, s text UNIQUE)"),
            &[
                &format!("CREATE TABLE u (v {ty} PRIMARY KEY)"),
                &format!("CREATE TABLE w (v {ty} UNIQUE)"),
                &format!("ALTER TABLE t ALTER s TYPE {ty} USING NULL"),
                "CREATE INDEX ON t (v)",
                "CREATE INDEX ON t (coalesce(v, v))",
                "ALTER TABLE t ALTER PRIMARY KEY USING COLUMNS (v)",
            ],
        );
    }
}

#[test]
fn an_array_of_two_dimensions_is_written_only_after_the_finalization() {
    check_gated(
        "CREATE TABLE t (k int PRIMARY KEY, a int[], s text);
         INSERT INTO t VALUES (1, '{1}', '{{1}}')",
        &[
            "INSERT INTO t VALUES (2, '{{1,2},{3,4}}')",
            "UPSERT INTO t VALUES (3, ARRAY[ARRAY[1]])",
            "UPDATE t SET a[0] = 1 WHERE k = 1",
            "CREATE TABLE u AS SELECT '{{1}}'::int[] AS a",
            "ALTER TABLE t ADD b int[] DEFAULT '{{1}}'",
            "ALTER TABLE t ALTER s TYPE int[] USING s::int[]",
        ],
    );
}

#[test]
fn a_late_timestamp_is_stored_only_after_the_finalization() {
    check_gated(
        "CREATE TABLE t (k timestamp PRIMARY KEY, z timestamptz, a timestamp[], d date);
         INSERT INTO t VALUES ('294247-01-09', 'infinity', '{infinity}', '294260-01-01');
         CREATE TABLE p (k timestamp PRIMARY KEY);
         CREATE TABLE e (k date PRIMARY KEY);
         CREATE INDEX ON e ((k::timestamp))",
        &[
            "INSERT INTO t (k) VALUES ('294260-01-01')",
            "UPDATE t SET z = '294260-01-01'",
            "UPDATE t SET a = '{2020-01-01,294260-01-01}'",
            "INSERT INTO e VALUES ('294260-01-01')",
            "CREATE INDEX ON t ((d::timestamp))",
            "CREATE TABLE u AS SELECT d::timestamp FROM t",
            "ALTER TABLE t ADD b timestamp DEFAULT date '294260-01-01'",
            "ALTER TABLE t ADD CHECK (k < '294276-01-01')",
            "CREATE VIEW v AS SELECT timestamp '294247-01-10' AS at",
            "ALTER TABLE p PARTITION BY RANGE (k)
             (PARTITION early VALUES FROM (MINVALUE) TO ('294260-01-01'))",
        ],
    );
}

#[test]
fn a_definition_has_a_new_literal_or_cast_only_after_the_finalization() {
    check_gated(
        "CREATE TABLE t (a int[] CHECK (a <> '{}'), s text[] DEFAULT '{\"{\"}', i interval);
         CREATE VIEW old AS SELECT interval '1' day AS i, '{{1}}' AS s",
        &[
            "ALTER TABLE t ADD CHECK (a <> '{ {1} }')",
            "ALTER TABLE t ALTER a SET DEFAULT '[0:0]={1}'",
            "CREATE VIEW v AS SELECT '{{1}}'::int[] AS a",
            "ALTER TABLE t ADD CHECK (i::interval day = i)",
        ],
    );
}

#[test]
fn a_definition_has_the_collation_of_a_language_only_after_the_finalization() {
    check_gated(
        "CREATE TABLE t (k int PRIMARY KEY, s text)",
        &[
            r#"CREATE TABLE u (s text COLLATE "en-x-icu")"#,
            r#"CREATE TABLE c AS SELECT s COLLATE "en-x-icu" FROM t"#,
            r#"ALTER TABLE t ADD CHECK (s COLLATE "en-x-icu" < 'b')"#,
            r#"ALTER TABLE t ADD e text COLLATE "en-x-icu""#,
            r#"ALTER TABLE t ALTER s TYPE text COLLATE "en-x-icu""#,
            r#"CREATE VIEW v AS SELECT k FROM t ORDER BY s COLLATE "en-x-icu""#,
        ],
    );
}

#[test]
fn expressions_are_printed_as_the_earlier_release_parses_them() {
    for (given, printed) in [
        (r#"s::text COLLATE "C""#, r#"(s::text) COLLATE "C""#),
        ("(a[1:2])[1:1]", "(a[1:2])[1:1]"),
        ("trim + exists", r#""trim" + "exists""#),
    ] {
        assert_eq!(crdb_sqlfront::parse_expression(given).unwrap().to_string(), printed);
    }
}
