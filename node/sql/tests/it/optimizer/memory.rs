//! Statements whose intermediate results exceed their memory limit.

use crdb_sql::Limits;

use crate::harness::{Cluster, block_on, rows};

#[test]
fn subqueries_larger_than_the_memory_limit_are_answered() {
    let small = Limits {
        memory_bytes: 1 << 20,
        spill_bytes: 128 << 10,
        batch_rows: 100,
        scan_rows: 100,
        ..Limits::default()
    };
    let cluster = Cluster::with(1, (small, crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    block_on(rows(&mut session, "CREATE TABLE big (k int PRIMARY KEY, s text)"));
    for from in (0..2000).step_by(100) {
        let values = format!(
            "SELECT n, lpad(n::text, 1000, 'x') FROM generate_series({from}, {from} + 99) n"
        );
        block_on(rows(&mut session, &format!("INSERT INTO big {values}")));
    }
    let is_listed = "lpad(n::text, 1000, 'x') IN (SELECT s FROM big)";
    let exists = "EXISTS (SELECT 1 FROM big WHERE s = lpad(n::text, 1000, 'x') OR k = -n)";
    for (condition, count) in
        [(is_listed.to_owned(), "10"), (format!("NOT {is_listed}"), "5"), (exists.to_owned(), "10")]
    {
        let query = format!("SELECT count(*) FROM generate_series(1990, 2004) n WHERE {condition}");
        assert_eq!(block_on(rows(&mut session, &query)), [count], "{query}");
    }
}

#[test]
fn many_windows_do_not_hold_their_arguments_together() {
    let small = Limits { memory_bytes: 2 << 20, batch_rows: 50, ..Limits::default() };
    let cluster = Cluster::with(1, (small, crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    let lags = Vec::from_iter((1..=30).map(|by| format!("lag(n, {by}) OVER (ORDER BY n)")));
    let query = format!(
        "SELECT max(total) FROM (SELECT {} AS total FROM generate_series(1, 1000) n) x",
        lags.join(" + ")
    );
    assert_eq!(block_on(rows(&mut session, &query)), ["29535"]);
}

#[test]
fn a_write_holds_a_row_once_however_many_matches_it_has() {
    let small = Limits { memory_bytes: 1 << 20, batch_rows: 100, ..Limits::default() };
    let cluster = Cluster::with(1, (small, crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE t (id int PRIMARY KEY, g int, n int, s text);
         INSERT INTO t SELECT n, n % 2, 0, repeat('x', 500) FROM generate_series(1, 200) n",
    ));
    for (write, expected) in
        [("UPDATE t SET n = t.n + 1 FROM", "200 198"), ("DELETE FROM t USING", "2 0")]
    {
        block_on(rows(&mut session, &format!("{write} t u WHERE t.g = u.g AND t.id > u.id")));
        assert_eq!(block_on(rows(&mut session, "SELECT count(*), sum(n) FROM t")), [expected]);
    }
}

#[test]
fn a_row_that_is_partly_null_is_compared_with_a_subquery_that_fits_the_limit() {
    let small = Limits { memory_bytes: 4 << 20, batch_rows: 100, ..Limits::default() };
    let cluster = Cluster::with(1, (small, crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    // The subquery takes about two thirds of the limit.
    let query =
        "SELECT (k, s) IN (SELECT n, lpad(n::text, 1000, 'x') FROM generate_series(1, 2400) n)
        FROM (VALUES (NULL::int, 'a'), (7, NULL), (7, lpad('7', 1000, 'x'))) v (k, s)";
    assert_eq!(block_on(rows(&mut session, query)), ["f", "NULL", "t"]);
}
