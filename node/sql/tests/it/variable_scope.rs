//! The lifetime of SET and SET LOCAL, on which roles and policies depend.

use std::sync::Arc;

use crdb_sql::{CancelFlag, Session};

use crate::access::{cluster, code, must};
use crate::harness::{Cluster, block_on, row_texts};

/// Runs a query string as a connection does, and returns all rows and the SQLSTATE of any error.
fn batch(session: &mut Session, text: &str) -> String {
    let (statements, flag) = (crdb_sqlfront::parse(text).unwrap(), CancelFlag::new());
    let (count, mut out) = (statements.len(), Vec::new());
    let outcome = block_on(async {
        for (number, parsed) in (1..).zip(statements) {
            let prepared = Arc::new(session.prepare(&Arc::new(parsed), &[]).await?);
            let result = session.execute(&prepared, &[], &flag, number == count).await?;
            out.extend(row_texts(session, &result));
        }
        session.finish(&flag).await
    });
    out.extend(outcome.err().map(|it| it.code.to_string()));
    out.join(" ")
}

#[test]
fn variables_last_as_long_as_in_postgresql() {
    // A query string, its output, and the role and the variable afterwards.
    for (text, output, after) in [
        ("SET LOCAL ROLE bob; TABLE t", "42501", "root 0"),
        ("SET LOCAL ROLE bob; SELECT current_user", "bob", "root 0"),
        ("SELECT set_config('role', 'bob', true); DROP TABLE t", "bob 42501", "root 0"),
        ("SELECT 1; SET LOCAL ROLE bob; GRANT admin TO bob", "1 42501", "root 0"),
        ("SET LOCAL a.b = 1; SHOW a.b; COMMIT; SHOW a.b", "1 0", "root 0"),
        ("SET LOCAL a.b = 1; BEGIN; SHOW a.b; COMMIT AND CHAIN; SHOW a.b; END", "1 0", "root 0"),
        ("BEGIN; SET LOCAL ROLE bob; SET ROLE alice; COMMIT", "", "alice 0"),
        ("BEGIN; SET a.b = 1; SET LOCAL a.b = 2; SET LOCAL a.b = 3; COMMIT", "", "root 1"),
        ("BEGIN; SET LOCAL a.b = 1; SAVEPOINT s; SET a.b = 2; ROLLBACK TO s; END", "", "root 0"),
        ("BEGIN; SAVEPOINT s; SET a.b = 1; SET LOCAL a.b = 2; ROLLBACK TO s; END", "", "root 0"),
        ("SET ROLE bob; SET a.b = 1; SELECT 1 / 0", "22012", "root 0"),
        ("SET a.b = 1; COMMIT; SET a.b = 2; TABLE missing", "42P01", "root 1"),
        ("SET TRANSACTION READ ONLY; DROP TABLE t", "25006", "root 0"),
        (r#"SET "a.B" = 1; SET LOCAL "A".b = 2; SHOW "A.B""#, "2", "root 1"),
        (r#"SET "Role" = bob"#, "", "bob 0"),
        ("SET a.b = true", "", "root true"),
        ("SET a.b = 1; ROLLBACK", "", "root 0"),
        ("SET a.b = 1; BEGIN; ROLLBACK", "", "root 0"),
        ("SET a.b = 1; SET ROLE bob", "", "bob 1"),
    ] {
        let (_cluster, mut root) = cluster();
        must(&mut root, "SET a.b = 0");
        assert_eq!(batch(&mut root, text), output, "{text}");
        let state = "SELECT current_user, current_setting('a.b')";
        assert_eq!(batch(&mut root, state), after, "{text}");
    }
}

#[test]
fn new_default_modes_wait_for_the_next_transaction() {
    let cluster = Cluster::new(1).upgraded();
    must(&mut cluster.session(0), "CREATE TABLE t (k INT)");
    let (read_only, serializable) = (
        "SET default_transaction_read_only = on",
        "SET default_transaction_isolation = serializable",
    );
    let (access, level) = ("SHOW transaction_read_only", "SHOW transaction_isolation");
    // A dialect, a query string, its output, and the access mode afterwards.
    for (dialect, text, output, after) in [
        ("postgresql15", format!("{read_only}; INSERT INTO t VALUES (1); {access}"), "off", "on"),
        ("postgresql15", format!("{read_only}; {access}"), "off", "on"),
        ("postgresql15", format!("{read_only}; COMMIT; DELETE FROM t"), "25006", "on"),
        ("postgresql15", format!("{read_only}; COMMIT; {access}"), "on", "on"),
        ("postgresql15", format!("{read_only}; SELECT 1 / 0"), "22012", "off"),
        ("postgresql15", format!("{serializable}; BEGIN; {level}; END"), "read committed", "off"),
        (
            "postgresql15",
            format!("{serializable}; END; BEGIN; {level}; END"),
            "serializable",
            "off",
        ),
        ("postgresql", format!("{read_only}; DELETE FROM t"), "25006", "off"),
    ] {
        let mut session = cluster.session(0);
        must(&mut session, &format!("SET dialect = {dialect}"));
        assert_eq!(batch(&mut session, &text), output, "{text}");
        assert_eq!(batch(&mut session, access), after, "{text}");
    }
}

#[test]
fn a_schema_change_has_the_local_variables_of_the_transaction_that_it_commits() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "CREATE SCHEMA s; SET a.b = 0; BEGIN; SET LOCAL a.b = 1");
    must(&mut root, "SET LOCAL search_path = s; CREATE TABLE c AS SELECT current_setting('a.b')");
    assert_eq!(must(&mut root, "SELECT *, current_setting('a.b') FROM s.c"), ["1 0"]);
}

#[test]
fn a_job_refuses_to_read_what_only_its_session_knows() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t ADD s TEXT DEFAULT 'root'; SET a.b = 1");
    for action in [
        "ALTER s TYPE TEXT USING current_setting('a.b', true) || s",
        "ADD g TEXT DEFAULT current_setting('a.b', true) || random()::TEXT",
        "ADD CHECK (s = current_setting('a.b', true))",
        "ADD CHECK (s <> current_user)",
    ] {
        assert_eq!(code(&mut root, &format!("ALTER TABLE t {action}")), "0A000", "{action}");
    }
    must(&mut root, "ALTER TABLE t ADD g TEXT DEFAULT current_setting('a.b')");
    must(&mut root, "ALTER TABLE t ALTER s TYPE TEXT USING s || current_user");
    assert_eq!(must(&mut root, "TABLE t"), ["1 rootroot 1"]);
}

#[test]
fn side_effects_are_those_of_the_returned_rows_and_taken_branches() {
    // A query, its output, and the variable and the sequence's next value afterwards.
    for (text, output, after) in [
        ("SELECT set_config('a.b', u, false) FROM m ORDER BY u LIMIT 1", "x", "x 1"),
        ("SELECT set_config('a.b', u, false) FROM m ORDER BY u DESC LIMIT 1", "z", "z 1"),
        ("SELECT set_config('a.b', u, false) FROM m WHERE u > '' LIMIT 1", "z", "z 1"),
        ("SELECT set_config('a.b', u, false) FROM m ORDER BY u", "x y z", "z 1"),
        ("SELECT (SELECT set_config('a.b', u, false)) FROM m ORDER BY u LIMIT 1", "x", "x 1"),
        ("SELECT * FROM (SELECT nextval('q') n FROM m) s WHERE n > 1 LIMIT 1", "2", "0 3"),
        ("SELECT u || nextval('q') FROM m ORDER BY -k LIMIT 1 OFFSET 1", "x2", "0 3"),
        ("SELECT u || nextval('q') FROM m ORDER BY (SELECT u) LIMIT 2", "x1 y2", "0 3"),
        ("SELECT nextval('q') FROM m ORDER BY 1 DESC LIMIT 1", "3", "0 4"),
        ("SELECT k FROM m WHERE nextval('q') > 1 ORDER BY k LIMIT 1", "2", "0 3"),
        ("SELECT CASE WHEN k > 9 THEN (SELECT nextval('q')) ELSE 0 END FROM m", "0 0 0", "0 1"),
        ("SELECT CASE WHEN k > 1 THEN (SELECT nextval('q')) ELSE 0 END FROM m", "0 1 1", "0 2"),
        ("SELECT (k = 2 AND nextval('q') > 0)::int FROM m", "0 1 0", "0 2"),
        ("SELECT k FROM m WHERE k < 3 OR nextval('q') > 1", "1 2", "0 2"),
        ("SELECT k FROM m WHERE (SELECT true WHERE k = 2) AND nextval('q') = 1", "2", "0 2"),
        ("SELECT coalesce(NULL, (SELECT nextval('q'))) + (SELECT currval('q'))", "2", "0 2"),
        ("SELECT ((SELECT nextval('q')) BETWEEN 1 AND 1)::int", "1", "0 2"),
        ("SELECT CASE WHEN random() < 2 THEN 0 ELSE (SELECT nextval('q') FROM m) END", "0", "0 1"),
        ("SELECT k FROM m WHERE nextval('q') > 0 ORDER BY k DESC LIMIT 1", "3", "0 2"),
        ("VALUES (coalesce((SELECT 7), (SELECT nextval('q'))))", "7", "0 1"),
        (
            "SELECT coalesce((SELECT set_config('a.b', 'x', false)), \
             (SELECT set_config('a.b', 'y', false)))",
            "x",
            "x 1",
        ),
    ] {
        let (_cluster, mut root) = cluster();
        for setup in [
            "SET a.b = 0",
            "CREATE SEQUENCE q",
            "CREATE TABLE m (k INT PRIMARY KEY, u TEXT)",
            "INSERT INTO m VALUES (1, 'z'), (2, 'x'), (3, 'y')",
        ] {
            must(&mut root, setup);
        }
        assert_eq!(batch(&mut root, text), output, "{text}");
        assert_eq!(batch(&mut root, "SHOW a.b; SELECT nextval('q')"), after, "{text}");
    }
}
