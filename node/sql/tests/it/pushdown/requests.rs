//! Tests of the requests that scans send, and of their place in a transaction.

use crdb_sql::{Limits, SqlState};

use super::fixture::{Fixture, Round};
use crate::harness::{block_on, rows, run, run_params};

const TABLE: &str = "CREATE TABLE t (k INT PRIMARY KEY, g INT, v TEXT);
    INSERT INTO t SELECT k, k % 3, repeat('x', 100) FROM generate_series(0, 399) AS s(k);
    ALTER TABLE t SPLIT AT VALUES (100), (200), (300)";

/// Creates the table in a cluster whose ranges read 50 keys at a time.
fn with_table(limits: Limits) -> Fixture {
    let storage = crdb_storage::Limits { scan_keys: 50, ..Default::default() };
    let mut fixture = Fixture::new((limits, Default::default(), storage));
    fixture.rows(TABLE);
    fixture
}

fn widths(rounds: &[Round]) -> Vec<usize> {
    rounds.iter().map(Vec::len).collect()
}

fn returned_rows(rounds: &[Round]) -> usize {
    rounds.iter().flatten().map(|(_, page)| page.rows.len()).sum()
}

#[test]
fn ranges_are_read_together_after_the_first_page() {
    let mut fixture = with_table(Limits::default());
    for (sql, expected, returned) in [
        ("SELECT count(*) FROM t", &["400"][..], 0),
        ("SELECT sum(k) FROM t", &["79800"], 8),
        ("SELECT g, count(*) FROM t GROUP BY g ORDER BY g", &["0 134", "1 133", "2 133"], 24),
        ("SELECT k FROM t WHERE k % 120 = 5", &["5", "125", "245", "365"], 4),
        ("SELECT k FROM t WHERE k % 120 = 5 ORDER BY k DESC", &["365", "245", "125", "5"], 4),
    ] {
        let (rows, rounds) = fixture.trace(sql);
        assert_eq!(rows, expected);
        assert_eq!((widths(&rounds), returned_rows(&rounds)), (vec![1, 4, 3], returned), "{sql}");
    }
    let mut fixture = with_table(Limits { scan_ranges: 2, ..Limits::default() });
    assert_eq!(widths(&fixture.trace("SELECT sum(k) FROM t").1), [1, 2, 2, 2, 1]);
}

#[test]
fn ranges_that_wait_for_their_turn_read_only_their_share() {
    let mut fixture = with_table(Limits { scan_bytes: 1000, ..Limits::default() });
    let (rows, rounds) = fixture.trace("SELECT v FROM t WHERE g < 3");
    assert_eq!(rows.len(), 400);
    assert_eq!(widths(&rounds[..4]), [1, 4, 1, 1]);
}

#[test]
fn a_limit_ends_the_scan_at_the_last_row_that_it_needs() {
    let mut fixture = with_table(Limits::default());
    let (rows, rounds) = fixture.trace("SELECT k FROM t WHERE k % 60 = 1 LIMIT 2 OFFSET 1");
    assert_eq!(rows, ["61", "121"]);
    let results = rounds.iter().flatten().filter_map(|(_, page)| page.program.as_ref());
    assert_eq!(results.map(|result| result.rows_read).sum::<u64>(), 122);
    // The unneeded column stays on the replica.
    assert!(rounds.iter().flatten().flat_map(|(_, page)| &page.rows).all(|it| it.value.len() == 1));
}

#[test]
fn an_error_is_raised_only_if_the_statement_gets_to_its_row() {
    let mut fixture = with_table(Limits::default());
    let filtered = "SELECT k FROM t WHERE 1 / (k - 5) <= 0";
    assert_eq!(fixture.rows(&format!("{filtered} LIMIT 5")).len(), 5);
    assert_eq!(fixture.rows(&format!("{filtered} AND md5(v) > '' LIMIT 5")).len(), 5);
    assert_eq!(fixture.rows("SELECT count(*) FROM t WHERE md5(v) = '' AND 1 / g > 0"), ["0"]);
    let guarded = "SELECT count(*) FROM t WHERE CASE WHEN g > 5 THEN 1 / $1::INT > 0 END";
    block_on(run_params(&mut fixture.session, guarded, &[Some("0")])).unwrap();
    for (sql, code) in [
        (format!("{filtered} LIMIT 6").as_str(), SqlState::DIVISION_BY_ZERO),
        ("SELECT sum(k * 30000000000000000) FROM t", SqlState::NUMERIC_OUT_OF_RANGE),
    ] {
        assert_eq!(block_on(run(&mut fixture.session, sql)).unwrap_err().code, code, "{sql}");
    }
}

#[test]
fn groups_that_do_not_shrink_the_rows_are_left_to_the_gateway() {
    let mut fixture = with_table(Limits { pushdown_sample_rows: 50, ..Limits::default() });
    let programs = |rounds: Vec<Round>| -> Vec<usize> {
        let mut sizes: Vec<_> = rounds.concat().iter().map(|(it, _)| it.program.len()).collect();
        sizes.dedup();
        sizes
    };
    let (rows, rounds) = fixture.trace("SELECT count(*) FROM t GROUP BY k + 1");
    assert_eq!(rows, ["1"; 400]);
    assert!(matches!(programs(rounds)[..], [grouping, projection] if grouping > projection));
    assert_eq!(programs(fixture.trace("SELECT count(*) FROM t GROUP BY g + 1").1).len(), 1);
}

#[test]
fn a_change_of_a_row_that_a_program_dropped_fails_the_commit() {
    let mut fixture = with_table(Limits { retries: 0, ..Limits::default() });
    assert_eq!(fixture.rows("BEGIN; SELECT count(*) FROM t WHERE g = 7"), ["0"]);
    // The later read makes the transaction commit after the update.
    let mut other = fixture.cluster.session(0);
    block_on(rows(&mut other, "UPDATE t SET g = 7 WHERE k = 333; SELECT * FROM t WHERE k = 1000"));
    fixture.rows("INSERT INTO t VALUES (1000)");
    let error = block_on(run(&mut fixture.session, "COMMIT")).unwrap_err();
    assert_eq!(error.code, SqlState::SERIALIZATION_FAILURE);
}

#[test]
fn only_the_ranges_with_buffered_writes_return_all_their_rows() {
    let mut fixture = with_table(Limits::default());
    fixture.rows("BEGIN; UPDATE t SET g = 1000 WHERE k = 3; DELETE FROM t WHERE k = 199");
    let (rows, rounds) = fixture.trace("SELECT count(*), max(g) FROM t WHERE g >= 0");
    assert_eq!((rows, returned_rows(&rounds)), (vec!["399 1000".to_owned()], 155));
}

#[test]
fn no_program_is_sent_before_the_upgrade_or_above_its_size_limit() {
    let small = Limits { pushdown_bytes: 10, ..Limits::default() };
    let old = Fixture::of_first_version(Default::default());
    for mut fixture in [old, Fixture::new((small, Default::default(), Default::default()))] {
        fixture.rows(TABLE);
        let (rows, rounds) = fixture.trace("SELECT sum(g) FROM t WHERE g = 1");
        assert_eq!((rows, returned_rows(&rounds)), (vec!["133".to_owned()], 400));
        assert!(rounds.iter().flatten().all(|(scan, _)| scan.program.is_empty()));
    }
}

#[test]
fn conditions_that_read_no_column_combine_in_any_position() {
    let mut fixture = Fixture::new(Default::default());
    fixture.rows("CREATE TABLE t (k INT PRIMARY KEY, g INT); INSERT INTO t VALUES (1, 1), (2, 1)");
    let values = [Some("1"), Some("0"), None];
    for params in values.into_iter().flat_map(|a| values.map(|b| [a, b])) {
        for sql in [
            "SELECT k FROM t WHERE $1 > 0 AND $2 > 0",
            "SELECT k FROM t WHERE $1 > 0 AND $2 > 0 AND $1 < 9 AND g = 1",
            "SELECT k FROM t WHERE g = 1 AND ($1 > 0 AND $2 > 0)",
            "SELECT k FROM t WHERE $1 > 0 AND g::TEXT ~ '1' AND $2 > 0",
            "SELECT sum(g) FROM t WHERE $1 > 0 AND $2 > 0 GROUP BY k % 2",
        ] {
            let found = block_on(run_params(&mut fixture.session, sql, &params)).unwrap();
            let expected = if params == [Some("1"); 2] { 2 } else { 0 };
            assert_eq!(found.rows.len(), expected, "{sql} with {params:?}");
        }
    }
    assert!(fixture.rows("SELECT k FROM t WHERE 1 = 1 AND 1 > NULL").is_empty());
}
