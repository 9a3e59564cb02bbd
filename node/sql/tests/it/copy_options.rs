//! Options of COPY with the features of the current cluster version, which the scripts of the wire
//! protocol lack.

use crdb_sql::{CancelFlag, Session, SqlError, SqlState};
use crdb_sqlfront::ast::Statement;

use crate::harness::{Cluster, block_on, rows};

/// Runs a COPY in the session's dialect. `data` is the input of a COPY FROM.
async fn copy(session: &mut Session, sql: &str, data: &str) -> Result<(), SqlError> {
    let Statement::Copy(copy) = session.parse(sql)?.remove(0).statement else {
        panic!("not a COPY: {sql}")
    };
    let flag = CancelFlag::new();
    if !copy.from {
        return Box::pin(session.copy_out(&copy, &flag, true)).await.map(drop);
    }
    let mut input = session.copy_in(&copy).await?;
    session.copy_data(&mut input, data.as_bytes(), &flag).await?;
    session.copy_done(input, &flag).await.map(drop)
}

#[test]
fn nulls_are_forced_before_partitions_and_domains_see_them() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(async {
        for sql in [
            "SET dialect = postgresql15",
            "CREATE DOMAIN required AS text NOT NULL",
            "CREATE TABLE p (k text, v required) PARTITION BY LIST (k)",
            "CREATE TABLE p_null PARTITION OF p FOR VALUES IN (NULL)",
            "BEGIN",
        ] {
            rows(&mut session, sql).await;
        }
        let sql = "COPY p FROM STDIN CSV FORCE NULL k FORCE NOT NULL v";
        copy(&mut session, sql, "\"\",\n").await.unwrap();
        assert_eq!(rows(&mut session, "SELECT length(v) FROM p_null").await, ["0"]);
        let refused = copy(&mut session, "COPY p FROM STDIN CSV FORCE NULL v", ",\"\"\n").await;
        assert_eq!(refused.unwrap_err().code, SqlState("23502"));
    });
}

#[test]
fn misused_options_fail_as_in_postgresql() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(async {
        rows(&mut session, "CREATE TABLE t (a INT, g INT AS (a + 1) STORED)").await;
        // Each statement with its SQLSTATE in the dialects `cockroachdb` and `postgresql15`.
        let cases = [
            ("COPY t FROM STDIN CSV FORCE NULL g", ["42P10", "42P10"]),
            ("COPY t TO STDOUT CSV FORCE QUOTE g", ["42P10", "42P10"]),
            ("COPY (SELECT g FROM t) TO STDOUT CSV FORCE QUOTE g", ["00000", "00000"]),
            ("COPY t TO STDOUT CSV FORCE QUOTE a FORCE QUOTE *", ["42601", "42601"]),
            ("COPY t TO STDOUT (FORMAT text, FORMAT csv)", ["00000", "42601"]),
            ("COPY BINARY t TO STDOUT CSV", ["00000", "42601"]),
            ("COPY t (a, a) TO STDOUT", ["00000", "42701"]),
            ("COPY t TO STDOUT CSV NULL '\"'", ["0A000", "0A000"]),
            ("COPY t TO STDOUT DELIMITER 'A'", ["00000", "00000"]),
            ("COPY t TO STDOUT (HEADER '1')", ["00000", "42601"]),
            ("COPY t TO STDOUT (HEADER 1, FORMAT CSV)", ["00000", "00000"]),
            ("COPY t TO STDOUT (FORMAT 'CSV')", ["00000", "22023"]),
        ];
        for (at, dialect) in ["cockroachdb", "postgresql15"].into_iter().enumerate() {
            rows(&mut session, &format!("SET dialect = {dialect}")).await;
            for (sql, expected) in cases {
                let error = copy(&mut session, sql, "").await.err();
                assert_eq!(error.map_or("00000", |it| it.code.0), expected[at], "{dialect}: {sql}");
            }
        }
    });
}

#[test]
fn an_end_marker_inside_a_line_is_refused_in_postgresql15() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(async {
        rows(&mut session, "CREATE TABLE t (a TEXT)").await;
        // Each input with its rows or SQLSTATE in the dialects `cockroachdb` and `postgresql15`.
        let cases = [
            ("b\\.\nc\n", ["b. c", "0A000"]),
            ("\\.x\n", [".x", "22P04"]),
            ("b\\\\.\n\\.\n", ["b\\.", "b\\."]),
            ("b\\", ["b\\", "b"]),
            ("\\0\n", ["22P04", "22021"]),
            ("\\060\\x00\n", ["22P04", "22021"]),
            ("\\060\\\\0\n", ["0\\0", "0\\0"]),
        ];
        for (at, dialect) in ["cockroachdb", "postgresql15"].into_iter().enumerate() {
            rows(&mut session, &format!("SET dialect = {dialect}")).await;
            for (data, expected) in cases {
                rows(&mut session, "DELETE FROM t").await;
                let found = match copy(&mut session, "COPY t FROM STDIN", data).await {
                    Ok(()) => rows(&mut session, "SELECT a FROM t ORDER BY a").await.join(" "),
                    Err(error) => error.code.0.to_owned(),
                };
                assert_eq!(found, expected[at], "{dialect}: {data:?}");
            }
        }
    });
}

#[test]
fn empty_lines_are_the_rows_of_a_table_without_columns() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    block_on(async {
        for sql in ["SET dialect = postgresql15", "CREATE TABLE t ()", "BEGIN"] {
            rows(&mut session, sql).await;
        }
        copy(&mut session, "COPY t FROM STDIN", &"\n".repeat(2500)).await.unwrap();
        copy(&mut session, "COPY t FROM STDIN CSV HEADER", "\n\n").await.unwrap();
        assert_eq!(rows(&mut session, "SELECT count(*) FROM t").await, ["2501"]);
        let refused = copy(&mut session, "COPY t FROM STDIN", "x\n").await;
        assert_eq!(refused.unwrap_err().code, SqlState("22P04"));
    });
}
