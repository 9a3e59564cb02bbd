//! Statements that choose their own targets, and then wait for a transaction that changes those.

use std::sync::Arc;

use crdb_sqlfront::ast::Statement;
use crdb_value::{Datum, SqlType};
use futures::FutureExt as _;

use crate::access::{cluster, code, must};
use crate::harness::{block_on, poll_for, rows, run};

const BEGIN: &str = "SET autocommit_before_ddl = off; BEGIN";
const TABLES: &str = "CREATE TYPE e AS ENUM ('a'); CREATE TABLE p (id INT PRIMARY KEY);
    CREATE TABLE c (f INT, z e); INSERT INTO p VALUES (1); INSERT INTO c VALUES (1, 'a')";
const ADD_KEY: &str = "ALTER TABLE c ADD CONSTRAINT fk FOREIGN KEY (f) REFERENCES p";
const OWN: &str = "ALTER TABLE c OWNER TO bob";
const SWAP: &str = "ALTER TABLE c RENAME TO old; CREATE TABLE c AS SELECT 2 AS f, 'new' AS z";

/// Runs `statement` while a transaction with `change` commits, alone and in a transaction of its
/// own. Returns each outcome with the rows that `c` has afterwards.
fn race(setup: &str, change: &str, statement: &str) -> [String; 2] {
    race_and_query(setup, change, statement, "TABLE c")
}

/// Like [`race`], with the rows of `query`, or its error code.
fn race_and_query(setup: &str, change: &str, statement: &str, query: &str) -> [String; 2] {
    ["SELECT 1", BEGIN].map(|begin| {
        let (cluster, mut root) = cluster();
        let mut session = cluster.session(1);
        for sql in [TABLES, setup, BEGIN, change] {
            must(&mut root, sql);
        }
        must(&mut session, begin);
        let mut running = run(&mut session, statement).boxed();
        assert!(poll_for(&mut running, 20).is_none(), "{statement} does not wait for {change}");
        let (outcome, _) = block_on(futures::future::join(running, rows(&mut root, "COMMIT")));
        must(&mut session, "COMMIT");
        let outcome = outcome.map_or_else(|error| error.code.0, |_| "ok");
        match block_on(run(&mut root, query)) {
            Ok(_) => format!("{outcome}: {}", must(&mut root, query).join(", ")),
            Err(error) => format!("{outcome}: {}", error.code.0),
        }
    })
}

#[test]
fn a_truncate_follows_the_foreign_keys_that_exist_after_its_wait() {
    let (drop_key, cascade) = ("ALTER TABLE c DROP CONSTRAINT fk", "TRUNCATE p CASCADE");
    assert_eq!(race("SELECT 1", ADD_KEY, "TRUNCATE p"), ["0A000: 1 a", "40001: 1 a"]);
    assert_eq!(race("SELECT 1", ADD_KEY, cascade), ["ok: ", "40001: 1 a"]);
    assert_eq!(race(ADD_KEY, drop_key, cascade), ["ok: 1 a", "40001: 1 a"]);
    assert_eq!(race(ADD_KEY, &format!("LOCK c; {SWAP}"), cascade), ["ok: 2 new", "40001: 2 new"]);
}

#[test]
fn a_dropped_type_spares_a_column_that_has_lost_it() {
    let drop = "DROP TYPE e CASCADE";
    assert_eq!(race("SELECT 1", "ALTER TABLE c ALTER z TYPE TEXT", drop), ["ok: 1 a"; 2]);
    assert_eq!(race("SELECT 1", SWAP, drop), ["ok: 2 new"; 2]);
}

#[test]
fn drop_owned_spares_a_table_that_the_role_has_lost() {
    let (drop, transfer) = ("DROP OWNED BY bob", "LOCK c; ALTER TABLE c OWNER TO root");
    assert_eq!(race(OWN, transfer, drop), ["ok: 1 a", "40001: 1 a"]);
    assert_eq!(race(OWN, SWAP, drop), ["ok: 2 new", "40001: 2 new"]);
}

#[test]
fn a_failed_drop_owned_drops_nothing() {
    let (cluster, mut root) = cluster();
    must(&mut root, &format!("{TABLES}; {OWN}; CREATE POLICY hide ON t TO bob USING (false)"));
    assert_eq!(code(&mut cluster.login(1, "bob", ""), "DROP OWNED BY bob"), "42501");
    must(&mut root, "ALTER TYPE e OWNER TO bob; ALTER TABLE p ADD z e");
    assert_eq!(code(&mut root, "DROP OWNED BY bob"), "2BP01");
    assert_eq!(must(&mut root, "TABLE c"), ["1 a"]);
    must(&mut root, "DROP OWNED BY bob CASCADE; DROP USER bob");
    assert_eq!(code(&mut root, "TABLE c"), "42P01");
}

#[test]
fn a_table_from_a_query_has_the_columns_of_its_rows() {
    let copy = |change| race_and_query("SELECT 1", change, "CREATE TABLE n AS TABLE c", "TABLE n");
    assert_eq!(copy("ALTER TABLE c DROP z"), ["ok: 1", "40001: 42P01"]);
    assert_eq!(copy("ALTER TABLE c ALTER f TYPE NUMERIC USING 2.4"), ["ok: 2.4 a", "40001: 42P01"]);
}

#[test]
fn a_change_of_a_counter_follows_the_sequence_as_it_is_after_the_wait() {
    let setup = "CREATE SEQUENCE s OWNED BY c.f; SELECT setval('s', 50)";
    let last = |change, sql| race_and_query(setup, change, sql, "SELECT last_value FROM s");
    let (release, truncate) = ("ALTER SEQUENCE s OWNED BY NONE", "TRUNCATE c RESTART IDENTITY");
    assert_eq!(last(release, truncate), ["ok: 50", "40001: 50"]);
    let restart = "ALTER SEQUENCE s INCREMENT 10 RESTART 100";
    assert_eq!(last(restart, "ALTER SEQUENCE s INCREMENT 1"), ["ok: 100"; 2]);
    assert_eq!(last(restart, "ALTER SEQUENCE s MAXVALUE 60"), ["22023: 100"; 2]);
}

#[test]
fn a_change_of_a_sequence_waits_for_the_alter_table_that_relies_on_it() {
    for (alter, change, expected) in [
        ("c DROP f", "ALTER SEQUENCE s OWNED BY NONE", "42P01"),
        ("p ALTER id SET DEFAULT nextval('s')", "DROP SEQUENCE s", "2BP01"),
        ("p ALTER id SET DEFAULT nextval('s')", "DROP TABLE c", "2BP01"),
    ] {
        let (cluster, mut root) = cluster();
        let (mut first, mut second) = (cluster.session(1), cluster.session(1));
        must(&mut root, &format!("{TABLES}; CREATE SEQUENCE s OWNED BY c.f"));
        must(&mut root, "BEGIN; DELETE FROM c; DELETE FROM p");
        let alter = format!("ALTER TABLE {alter}, ADD n INT DEFAULT 1");
        let mut altering = run(&mut first, &alter).boxed();
        assert!(poll_for(&mut altering, 200).is_none());
        let mut changing = run(&mut second, change).boxed();
        assert!(poll_for(&mut changing, 50).is_none());
        let (altered, changed, _) =
            block_on(futures::future::join3(altering, changing, rows(&mut root, "COMMIT")));
        altered.unwrap();
        assert_eq!(changed.unwrap_err().code.0, expected, "{change}");
    }
}

#[test]
fn a_parameter_does_not_get_the_former_type_of_its_column() {
    let (cluster, mut root) = cluster();
    must(&mut root, TABLES);
    let (text, mut session) = ("UPDATE c SET f = $1", cluster.session(1));
    let (parsed, flag) =
        (Arc::new(crdb_sqlfront::parse(text).unwrap().remove(0)), session.cancel_flag());
    let early = Arc::new(block_on(session.prepare_described(&parsed, &[])).unwrap());
    session.cache(text, &[], &early);
    must(&mut root, &format!("{BEGIN}; ALTER TABLE c ALTER f TYPE TEXT"));
    let mut late = session.prepare_described(&parsed, &[]).boxed();
    assert!(poll_for(&mut late, 20).is_none());
    let (late, _) = block_on(futures::future::join(late, rows(&mut root, "COMMIT")));
    assert_eq!(late.unwrap().param_types, [SqlType::Text]);

    // A named statement keeps its types, but must not pass them on.
    block_on(session.execute(&early, &[Datum::Int(7)], &flag, true)).unwrap();
    assert!(session.cached(text, &[]).is_none());
    session.set_unnamed(Some(&early), &[]);
    let unnamed = block_on(session.execute(&early, &[Datum::Int(7)], &flag, true));
    assert_eq!(unnamed.unwrap_err().code.0, "40001");
}

#[test]
fn a_nested_query_does_not_run_with_the_former_type_of_a_parameter() {
    for outer in ["CREATE TABLE n AS", "DECLARE n CURSOR WITH HOLD FOR"] {
        for (ty, expected) in [("NUMERIC", "40001"), ("INT4", "ok")] {
            let (cluster, mut root) = cluster();
            must(&mut root, TABLES);
            let (text, mut session) =
                (format!("{outer} SELECT coalesce($1, f) FROM c"), cluster.session(1));
            let parsed = Arc::new(crdb_sqlfront::parse(&text).unwrap().remove(0));
            let prepared = Arc::new(block_on(session.prepare_described(&parsed, &[])).unwrap());
            session.set_unnamed(Some(&prepared), &[]);
            must(&mut root, &format!("ALTER TABLE c ALTER f TYPE {ty}"));
            let flag = session.cancel_flag();
            let ran = block_on(session.execute(&prepared, &[Datum::Int(7)], &flag, true));
            assert_eq!(ran.map_or_else(|error| error.code.0, |_| "ok"), expected, "{outer}");
        }
    }
}

#[test]
fn new_rows_under_renamed_labels_wait_for_the_users_of_the_old_labels() {
    let (cluster, mut root) = cluster();
    let mut reader = cluster.session(1);
    must(&mut root, TABLES);
    must(&mut reader, "BEGIN; SELECT z FROM c, p");
    must(&mut root, &format!("{BEGIN}; UPDATE p SET id = 2; ALTER TYPE e RENAME VALUE 'a' TO 'b'"));
    let mut commit = rows(&mut root, "COMMIT").boxed();
    assert!(poll_for(&mut commit, 500).is_none());
    block_on(futures::future::join(commit, rows(&mut reader, "COMMIT")));
    assert_eq!(must(&mut reader, "SELECT id, z FROM c, p"), ["2 b"]);
}

#[test]
fn a_copy_writes_only_the_columns_for_which_it_reads_its_input() {
    for (change, expected) in [
        ("ALTER TABLE u ALTER k TYPE TEXT", "40001"),
        ("ALTER TABLE u ALTER d TYPE TIMESTAMP", "40001"),
        ("ALTER TABLE u RENAME d TO old; ALTER TABLE u ADD d DATE", "40001"),
        ("ALTER TABLE u RENAME TO old; CREATE TABLE u (k INT4, d DATE)", "40001"),
        ("ALTER TABLE u ALTER k TYPE INT2", "22003"),
        ("ALTER TABLE u ALTER k TYPE INT8, ADD n INT", "ok"),
    ] {
        let (cluster, mut root) = cluster();
        must(&mut root, "CREATE TABLE u (k INT4 PRIMARY KEY, d DATE UNIQUE)");
        let statement = crdb_sqlfront::parse("COPY u FROM STDIN").unwrap().remove(0).statement;
        let Statement::Copy(copy) = statement else { panic!("not a COPY") };
        let mut session = cluster.session(1);
        let (flag, mut copying) =
            (session.cancel_flag(), block_on(session.copy_in(&copy)).unwrap());
        must(&mut root, change);
        let copied = block_on(async {
            session.copy_data(&mut copying, b"70000\t2020-01-02 03:04\n", &flag).await?;
            session.copy_done(copying, &flag).await
        });
        assert_eq!(copied.map_or_else(|error| error.code.0, |_| "ok"), expected, "{change}");
    }
}
