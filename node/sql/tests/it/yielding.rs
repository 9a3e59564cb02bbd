//! Checks that every kind of long-running statement yields regularly, and can be cancelled when it
//! does.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crdb_sql::{ExecResult, Limits, Session, SqlError, SqlState};

use crate::harness::{Cluster, block_on, rows, run};

/// The number of rows after which a statement yields in these tests.
const SLICE_ROWS: usize = 32;

/// Statements, each with the minimum number of rows that it processes. The table has 500.
const STATEMENTS: &[(&str, usize)] = &[
    ("SELECT count(k) FROM t", 1_000),
    ("SELECT id FROM t WHERE k < 0 OR s = 'none'", 1_000),
    ("SELECT count(*) FROM generate_series(1, 3000)", 6_000),
    ("SELECT count(*) FROM generate_series(1.5, 4600.5, 1.0)", 9_000),
    ("SELECT count(*) FROM generate_series(TIMESTAMP '2024-01-01', '2024-01-05', '1 min')", 8_640),
    ("SELECT generate_series(1, 8000), generate_series(1, 2000)", 8_000),
    ("SELECT unnest(ARRAY[1, 2]) FROM generate_series(1, 3000)", 9_000),
    ("SELECT g + 1 FROM generate_series(1, 3000) AS g", 9_000),
    ("SELECT g FROM generate_series(1, 3000) AS g WHERE g + 0 < 0", 6_000),
    ("SELECT count(*) FROM t AS a JOIN t AS b ON a.id + b.id < 0", 250_000),
    ("SELECT count(*) FROM t AS a JOIN t AS b ON a.k = b.k", 50_000),
    ("SELECT count(*) FROM t AS a JOIN t AS b ON a.k = b.k AND a.id + b.id < 0", 25_000),
    ("SELECT count(*) FROM t AS a LEFT JOIN t AS b ON a.k = -b.k", 1_500),
    ("SELECT count(k) FROM t FULL JOIN generate_series(1000, 3000) AS g ON id = g", 8_000),
    ("SELECT g FROM generate_series(1, 3000) AS g ORDER BY g * 7919 % 3001", 18_000),
    ("SELECT g FROM generate_series(1, 3000) AS g ORDER BY g", 12_000),
    ("SELECT g, count(*) FROM generate_series(1, 3000) AS g GROUP BY g", 9_000),
    ("SELECT array_agg(g ORDER BY -g) FROM generate_series(1, 3000) AS g", 15_000),
    ("SELECT DISTINCT g / 2 FROM generate_series(1, 3000) AS g", 9_000),
    ("SELECT id FROM t UNION SELECT g FROM generate_series(1, 3000) AS g", 9_500),
    ("SELECT id FROM t EXCEPT SELECT g FROM generate_series(1, 3000) AS g", 7_000),
    ("SELECT id FROM t INTERSECT ALL SELECT g FROM generate_series(1, 3000) AS g", 7_000),
    ("SELECT count(*) FROM generate_series(1, 80) AS g, LATERAL generate_series(1, g)", 9_600),
    (
        "SELECT count(*) FROM t AS a WHERE EXISTS (SELECT 1 FROM t AS b WHERE a.id + b.id < 0)",
        250_000,
    ),
    (
        "SELECT count(*) FROM t AS a WHERE a.k + 10 > ALL (SELECT b.k FROM t AS b WHERE b.id < a.id)",
        250_000,
    ),
    ("SELECT count(*) FROM t WHERE id NOT IN (SELECT g FROM generate_series(1, 4500) AS g)", 9_000),
    ("SELECT (SELECT max(g) FROM generate_series(1, 3000) AS g)", 6_000),
    ("INSERT INTO t SELECT g, 1, 'new' FROM generate_series(1001, 3000) AS g RETURNING id", 10_000),
    ("UPSERT INTO t SELECT g, 1, 'new' FROM generate_series(1, 2000) AS g", 8_000),
    ("INSERT INTO t SELECT g, 1 FROM generate_series(1, 2000) AS g ON CONFLICT DO NOTHING", 8_000),
    ("UPDATE t SET k = k + 1", 1_000),
    ("UPDATE t SET id = id + 1000", 2_000),
    ("DELETE FROM t WHERE k >= 0", 1_500),
    ("DELETE FROM t USING (SELECT g FROM generate_series(1, 500) AS g) AS q WHERE id = g", 2_500),
];

fn cluster() -> Arc<Cluster> {
    let limits = Limits { slice_rows: SLICE_ROWS, ..Limits::default() };
    Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local)
}

fn session_with_rows(cluster: &Cluster) -> Session {
    let mut session = cluster.session(0);
    block_on(async {
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, k INT, s STRING)").await.unwrap();
        let rows = "INSERT INTO t SELECT g, g % 10, 'old' FROM generate_series(1, 500) AS g";
        run(&mut session, rows).await.unwrap();
    });
    session
}

/// Runs a statement, and cancels it at yield number `cancel_at`. Returns the number of yields and
/// the result.
fn count_yields(
    session: &mut Session,
    sql: &str,
    cancel_at: Option<usize>,
) -> (usize, Result<ExecResult, SqlError>) {
    let mut parsed = crdb_sqlfront::parse(sql).unwrap();
    let prepared = Arc::new(block_on(session.prepare(&Arc::new(parsed.remove(0)), &[])).unwrap());
    let flag = session.cancel_flag();
    let mut statement = Box::pin(session.execute(&prepared, &[], &flag, true));
    let mut turns = 0;
    loop {
        if let Poll::Ready(result) =
            statement.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            return (turns, result);
        }
        turns += 1;
        if cancel_at == Some(turns) {
            flag.cancel();
        }
    }
}

#[test]
fn a_long_statement_yields_regularly() {
    let mut failures = Vec::new();
    for (sql, rows) in STATEMENTS {
        let cluster = cluster();
        let mut session = session_with_rows(&cluster);
        let (turns, result) = count_yields(&mut session, sql, None);
        result.unwrap();
        if turns < rows / SLICE_ROWS {
            failures.push(format!("{turns} turns of {SLICE_ROWS} rows: {sql}"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn a_cancelled_statement_stops_at_its_next_yield() {
    for (sql, rows) in STATEMENTS {
        let cluster = cluster();
        let mut session = session_with_rows(&cluster);
        // In the middle, and just before the end.
        for at in [rows / SLICE_ROWS / 2, rows / SLICE_ROWS] {
            let (turns, result) = count_yields(&mut session, sql, Some(at));
            assert_eq!(result.unwrap_err().code, SqlState::QUERY_CANCELED, "{sql}");
            assert_eq!(turns, at, "{sql}");
            session.cancel_flag().reset();
        }
    }
}

#[test]
fn a_long_statement_obeys_its_timeout() {
    for (sql, _) in STATEMENTS {
        let cluster = cluster();
        let mut session = session_with_rows(&cluster);
        block_on(run(&mut session, "SET statement_timeout = '1s'")).unwrap();
        let (_, result) = count_yields(&mut session, sql, None);
        let error = result.unwrap_err();
        assert_eq!(error.message, "canceling statement due to statement timeout", "{sql}");
    }
}

#[test]
fn a_copy_yields_while_it_parses_lines() {
    let cluster = cluster();
    let mut session = session_with_rows(&cluster);
    let mut parsed = crdb_sqlfront::parse("COPY t FROM STDIN").unwrap();
    let crdb_sqlfront::ast::Statement::Copy(copy) = parsed.remove(0).statement else {
        panic!("it is a COPY")
    };
    let mut copying = block_on(session.copy_in(&copy)).unwrap();
    let lines: String = (1000..3000).map(|id| format!("{id}\t1\tnew\n")).collect();
    let flag = session.cancel_flag();
    let mut taking = Box::pin(session.copy_data(&mut copying, lines.as_bytes(), &flag));
    let mut turns = 0;
    while taking.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        turns += 1;
        if turns == 2_000 / SLICE_ROWS {
            flag.cancel();
        }
    }
    assert_eq!(turns, 2_000 / SLICE_ROWS);
    drop(taking);
    let result = block_on(session.copy_done(copying, &flag));
    assert_eq!(result.unwrap_err().code, SqlState::QUERY_CANCELED);
}

#[test]
fn long_planning_ends_at_a_cancellation_and_at_the_transaction_timeout() {
    let limits = Limits { planning_slice: Duration::ZERO, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local);
    let mut session = session_with_rows(&cluster);
    let query = Arc::new(crdb_sqlfront::parse("SELECT * FROM t").unwrap().remove(0));
    let error = |session: &mut Session| {
        block_on(session.prepare(&query, &[])).err().map(|it| it.message.to_string())
    };
    assert_eq!(error(&mut session), None);

    session.cancel_flag().cancel();
    assert_eq!(error(&mut session).unwrap(), "canceling statement due to user request");
    session.cancel_flag().reset();

    block_on(rows(&mut session, "SET transaction_timeout = '1s'; BEGIN"));
    cluster.advance(Duration::from_secs(2));
    assert_eq!(error(&mut session).unwrap(), "canceling statement due to transaction timeout");
}
