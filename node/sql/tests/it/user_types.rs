//! Domains and composite types with several sessions, with parameters, and during an upgrade.

use std::sync::Arc;

use crdb_sql::{CancelFlag, Datum, Session, SqlState};
use futures::FutureExt;

use crate::harness::{Cluster, block_on, poll_for, row_texts, rows, run};

fn one(session: &mut Session, script: &str) -> String {
    block_on(rows(session, script)).join(",")
}

fn code(session: &mut Session, sql: &str) -> SqlState {
    block_on(run(session, sql)).unwrap_err().code
}

#[test]
fn they_need_a_finalized_cluster() {
    let cluster = Cluster::new(1);
    cluster.set_version(crdb_settings::Version::MIGRATIONS);
    for sql in ["CREATE DOMAIN d AS INT", "CREATE TYPE c AS (a INT)"] {
        let error = block_on(run(&mut cluster.session(0), sql)).unwrap_err();
        assert!(error.message.contains("version"), "{}", error.message);
    }
}

#[test]
fn an_uncommitted_table_holds_up_a_change_that_its_rows_could_violate() {
    let changes = [
        "ALTER DOMAIN base ADD CHECK (VALUE > 0)",
        "ALTER DOMAIN base SET NOT NULL",
        "ALTER TYPE part ADD ATTRIBUTE more INT",
    ];
    for sql in changes {
        let cluster = Cluster::new(2).upgraded();
        let (mut migration, mut other) = (cluster.session(0), cluster.session(1));
        one(&mut other, "CREATE DOMAIN base AS INT; CREATE DOMAIN derived AS base");
        one(&mut other, "CREATE TYPE part AS (d derived)");
        one(&mut migration, "SET autocommit_before_ddl = off; BEGIN; CREATE TABLE t (p part)");
        one(&mut migration, "INSERT INTO t VALUES ('(0)'), ('()')");
        let mut waiting = run(&mut other, sql).boxed();
        assert!(poll_for(&mut waiting, 100).is_none(), "{sql}");
        one(&mut migration, "COMMIT");
        assert_eq!(block_on(waiting).unwrap_err().code, SqlState::FEATURE_NOT_SUPPORTED, "{sql}");
    }
}

#[test]
fn a_table_that_waited_for_a_new_constraint_enforces_it() {
    let cluster = Cluster::new(2).upgraded();
    let (mut migration, mut other) = (cluster.session(0), cluster.session(1));
    one(&mut other, "CREATE DOMAIN base AS INT; CREATE DOMAIN derived AS base");
    one(&mut migration, "SET autocommit_before_ddl = off; BEGIN");
    one(&mut migration, "ALTER DOMAIN base ADD CHECK (VALUE > 0)");
    let mut waiting = run(&mut other, "CREATE TABLE t AS SELECT 0::derived AS d").boxed();
    assert!(poll_for(&mut waiting, 100).is_none());
    one(&mut migration, "COMMIT");
    assert!(block_on(waiting).is_err());
    assert_eq!(code(&mut other, "TABLE t"), SqlState::UNDEFINED_TABLE);
}

#[test]
fn binary_parameters_are_checked_in_every_field() {
    let cluster = Cluster::new(1).upgraded();
    let mut client = cluster.session(0);
    one(
        &mut client,
        "CREATE DOMAIN pos AS INT4 CHECK (VALUE > 0); CREATE TYPE job AS (n pos, s TEXT)",
    );
    one(&mut client, "CREATE TABLE t (many job[])");
    let statements = [
        ("SELECT n, s FROM unnest($1::job[])", "1 a"),
        ("INSERT INTO t VALUES ($1) RETURNING (many[1]).*", "1 a"),
        ("INSERT INTO t SELECT $1 RETURNING many[1]", "(1,a)"),
    ];
    for (sql, expected) in statements {
        let parsed = Arc::new(crdb_sqlfront::parse(sql).unwrap().remove(0));
        let prepared = Arc::new(block_on(client.prepare(&parsed, &[])).unwrap());
        let (ty, format) = (prepared.param_types[0], client.format_settings().clone());
        let [valid, invalid] = [r#"{"(1,a)"}"#, r#"{"(0,a)"}"#].map(|text| {
            let mut bytes = Vec::new();
            Datum::decode_text(ty, text, &format).unwrap().encode_binary(ty, &format, &mut bytes);
            let params = [Datum::decode_binary(ty, &bytes, &format).unwrap()];
            block_on(client.execute(&prepared, &params, &CancelFlag::new(), true))
        });
        assert_eq!(row_texts(&client, &valid.unwrap()), [expected], "{sql}");
        assert_eq!(invalid.unwrap_err().code, SqlState::CHECK_VIOLATION, "{sql}");
    }
}
