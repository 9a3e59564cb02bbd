//! Restarts of sequences beside statements that draw from them, and with a gateway that dies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;

use crate::harness::{Cluster, block_on, interleave, poll_for, rows, run, yield_now};

const TABLE: &str =
    "CREATE TABLE t (id INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v INT, INDEX i (v));
    SELECT setval('t_id_seq', 1000); INSERT INTO t (v) VALUES (0)";
const TRUNCATE: &str = "TRUNCATE t RESTART IDENTITY";

fn cluster(script: &str) -> Arc<Cluster> {
    let cluster = Cluster::new(2).upgraded();
    sql(&cluster, script);
    cluster
}

fn sql(cluster: &Cluster, script: &str) -> Vec<String> {
    block_on(rows(&mut cluster.session(1), script))
}

/// Runs `change` while another gateway runs `other` repeatedly from `delay` polls on. Returns the
/// rows of the latter.
fn race(cluster: &Cluster, delay: u64, change: &str, (other, times): (&str, usize)) -> Vec<String> {
    let mut found = Vec::new();
    let change = async { drop(rows(&mut cluster.session(0), change).await) };
    let repeat = async {
        for _ in 0..delay {
            yield_now().await;
        }
        for _ in 0..times {
            found.extend(rows(&mut cluster.session(1), other).await);
        }
    };
    interleave(crdb_testkit::seed().wrapping_add(delay), vec![change.boxed(), repeat.boxed()]);
    found
}

#[test]
fn truncate_leaves_no_row_ahead_of_its_sequence() {
    // The zone makes TRUNCATE delete the rows.
    let placed = format!("{TABLE}; ALTER INDEX t@i CONFIGURE ZONE USING gc.ttlseconds = 5000");
    let in_transaction = format!(
        "SET autocommit_before_ddl = off; BEGIN ISOLATION LEVEL READ COMMITTED; {TRUNCATE}; COMMIT"
    );
    for (table, truncate) in [(TABLE, TRUNCATE), (&placed, TRUNCATE), (TABLE, &in_transaction)] {
        for delay in 0..6 {
            let cluster = cluster(table);
            race(&cluster, delay, truncate, ("INSERT INTO t (v) VALUES (1)", 20));
            assert_eq!(sql(&cluster, "SELECT id FROM t WHERE id > 1000"), [""; 0], "{truncate}");
        }
    }
}

#[test]
fn an_interrupted_restart_takes_effect_whole_or_not_at_all() {
    for (change, query, outcomes) in [
        (TRUNCATE, "SELECT count(*), nextval('t_id_seq') FROM t", ["1 1002", "0 1"]),
        (
            "ALTER SEQUENCE t_id_seq INCREMENT 5 RESTART 7",
            "SELECT nextval('t_id_seq'), nextval('t_id_seq')",
            ["1002 1003", "7 12"],
        ),
    ] {
        for polls in (0..).step_by(2) {
            let cluster = cluster(TABLE);
            let done = poll_for(&mut run(&mut cluster.session(0), change).boxed(), polls);
            cluster.advance(Duration::from_secs(30));
            block_on(cluster.heartbeat());
            block_on(cluster.nodes.last().unwrap().schema.maintain_catalog()).unwrap();
            let found = sql(&cluster, query).concat();
            assert!(outcomes.contains(&found.as_str()), "{change} after {polls} polls: {found}");
            if done.is_some() {
                assert_eq!(found, outcomes[1]);
                break;
            }
        }
    }
}

#[test]
fn a_new_increment_of_an_unused_sequence_repeats_no_value() {
    for draw in ["SELECT nextval('s')", "SELECT nextval(name) FROM (VALUES ('s')) v (name)"] {
        for delay in (0..90).step_by(3) {
            let cluster = cluster("CREATE SEQUENCE s");
            let mut values = race(&cluster, delay, "ALTER SEQUENCE s INCREMENT 2", (draw, 2));
            values.extend(sql(&cluster, "SELECT nextval('s') FROM generate_series(1, 4)"));
            assert_eq!(BTreeSet::from_iter(&values).len(), 6, "{draw}: {values:?}");
            assert_eq!(values.first().unwrap(), "1");
        }
    }
}

#[test]
fn a_restart_ignores_the_counter_of_one_that_was_rolled_back() {
    let cluster = cluster(
        "CREATE SEQUENCE s; SET autocommit_before_ddl = off;
        BEGIN; ALTER SEQUENCE s RESTART 50; SELECT nextval('s'); ROLLBACK",
    );
    assert_eq!(sql(&cluster, "ALTER SEQUENCE s RESTART 3; TABLE s"), ["3 0 f"]);
}

#[test]
fn a_running_statement_keeps_the_old_counter() {
    for name in ["s", "other.public.s"] {
        for change in ["ALTER SEQUENCE @ RESTART 1000", "DROP SEQUENCE @"] {
            let cluster = cluster(&format!("CREATE DATABASE other; CREATE SEQUENCE {name}"));
            let oid = sql(&cluster, &format!("SELECT '{name}'::regclass::oid")).concat();
            let draws = format!(
                "SELECT nextval(id::regclass) FROM (VALUES ({oid})) v (id), generate_series(1, 100)"
            );
            let values = race(&cluster, 0, &change.replace('@', name), (&draws, 1));
            assert_eq!(BTreeSet::from_iter(values).len(), 100, "{change} for {name}");
        }
    }
}

#[test]
fn a_replay_draws_no_value_from_before_a_restart() {
    let cluster = cluster(TABLE);
    let mut session = cluster.session(0);
    block_on(rows(&mut session, "BEGIN; INSERT INTO t (v) SELECT v FROM t"));
    sql(&cluster, "UPDATE t SET v = 1 WHERE id = 1001; ALTER SEQUENCE t_id_seq RESTART; TABLE t");
    assert_eq!(block_on(rows(&mut session, "COMMIT; TABLE t")), ["1 1", "1001 1"]);
}

#[test]
fn truncate_gives_way_to_a_transaction_that_locks_its_sequence() {
    let cluster = cluster(TABLE);
    let [mut reader, mut holder, mut session] = [1, 1, 0].map(|it| cluster.session(it));
    block_on(rows(&mut reader, "BEGIN; TABLE t"));
    let mut truncate = rows(&mut session, TRUNCATE).map(drop).boxed();
    assert!(poll_for(&mut truncate, 60).is_none());
    let hold = async {
        rows(
            &mut holder,
            "SET autocommit_before_ddl = off; BEGIN; ALTER SEQUENCE t_id_seq CACHE 2",
        )
        .await;
        rows(&mut reader, "COMMIT").await;
        assert_eq!(rows(&mut holder, "TABLE t").await, ["1001 0"]);
        rows(&mut holder, "COMMIT").await;
    };
    interleave(crdb_testkit::seed(), vec![truncate, hold.boxed()]);
    assert_eq!(sql(&cluster, "INSERT INTO t (v) VALUES (2); TABLE t"), ["1 2"]);
}

#[test]
fn a_restarted_sequence_is_restored_with_its_counter() {
    let cluster = cluster(&format!("{TABLE}; BACKUP DATABASE defaultdb INTO 'memory://restarts'"));
    for (name, change, next) in [("a", TRUNCATE, "1"), ("b", "INSERT INTO t (v) VALUES (1)", "2")] {
        let script = format!(
            "{change}; BACKUP DATABASE defaultdb INTO LATEST IN 'memory://restarts';
            RESTORE DATABASE defaultdb FROM LATEST IN 'memory://restarts' WITH new_db_name = '{name}';
            USE {name}; INSERT INTO t (v) VALUES (2) RETURNING id"
        );
        assert_eq!(sql(&cluster, &script), [next]);
    }
}

#[test]
fn a_new_increment_does_not_wait_for_currval() {
    let cluster = cluster(&format!("{TABLE}; CREATE SEQUENCE s"));
    let mut idle = cluster.session(0);
    let script = "BEGIN; INSERT INTO t (v) VALUES (1);
        SELECT currval(pg_get_serial_sequence('t', 'id'))";
    assert_eq!(block_on(rows(&mut idle, script)), ["1002"]);
    let mut session = cluster.session(1);
    let mut alter = rows(&mut session, "ALTER SEQUENCE s INCREMENT 50").boxed();
    assert!(poll_for(&mut alter, 10_000).is_some());
}

#[test]
fn an_alteration_that_is_rolled_back_leaves_the_counter_alone() {
    for change in [
        "ALTER SEQUENCE s INCREMENT 5; SELECT setval('s', 6, false)",
        "ALTER SEQUENCE s INCREMENT -1; SELECT nextval('s') FROM generate_series(1, 3)",
        "ALTER SEQUENCE s MAXVALUE 5 CYCLE; SELECT nextval('s')",
    ] {
        let cluster = cluster("CREATE SEQUENCE s; SELECT nextval('s') FROM generate_series(1, 5)");
        let script = format!("SET autocommit_before_ddl = off; BEGIN; {change}; ROLLBACK");
        sql(&cluster, &script);
        assert_eq!(sql(&cluster, "SELECT nextval('s')"), ["6"], "{change}");
    }
}

#[test]
fn setval_waits_for_an_open_change_of_the_increment() {
    let cluster = cluster("CREATE SEQUENCE s INCREMENT 50; SELECT nextval('s'), nextval('s')");
    let [mut holder, mut other] = [0, 1].map(|it| cluster.session(it));
    let script = "SET autocommit_before_ddl = off; BEGIN; ALTER SEQUENCE s INCREMENT 1; TABLE s";
    assert_eq!(block_on(rows(&mut holder, script)), ["51 0 t"]);
    let mut setval = rows(&mut other, "SELECT setval('s', 102, false)").boxed();
    assert!(poll_for(&mut setval, 30).is_none());
    block_on(rows(&mut holder, "COMMIT"));
    block_on(setval);
    assert_eq!(sql(&cluster, "SELECT nextval('s')"), ["102"]);
}

#[test]
fn truncate_waits_for_an_id_that_is_drawn_but_not_inserted() {
    let cluster = cluster(TABLE);
    let [mut early, mut late, mut session] = [1, 1, 0].map(|it| cluster.session(it));
    let draw = "BEGIN; SELECT nextval('t_id_seq')";
    assert_eq!(block_on(rows(&mut early, draw)), ["1002"]);
    let mut truncate = rows(&mut session, TRUNCATE).boxed();
    assert!(poll_for(&mut truncate, 60).is_none());
    let mut second = rows(&mut late, draw).boxed();
    assert!(poll_for(&mut second, 30).is_none());

    block_on(rows(&mut early, "INSERT INTO t OVERRIDING SYSTEM VALUE VALUES (1002, 1); COMMIT"));
    block_on(truncate);
    assert_eq!(block_on(second), ["1"]);
    assert_eq!(sql(&cluster, "SELECT count(*) FROM t"), ["0"]);
}

#[test]
fn a_dump_reads_the_counter_that_belongs_to_its_rows() {
    for (change, last) in [
        (TRUNCATE.to_owned(), "1001"),
        (format!("INSERT INTO t (v) VALUES (1); {TRUNCATE}"), "1002"),
        ("DROP TABLE t".to_owned(), "1001"),
    ] {
        let cluster = cluster(TABLE);
        cluster.advance(Duration::from_secs(2));
        let mut dump = cluster.session(0);
        let begin = "BEGIN AS OF SYSTEM TIME '-1s'; SELECT max(id) FROM t";
        assert_eq!(block_on(rows(&mut dump, begin)), ["1001"]);
        sql(&cluster, &change);
        let state = "SELECT last_value, is_called FROM t_id_seq";
        assert_eq!(block_on(rows(&mut dump, state)), [format!("{last} t")], "{change}");
        assert_eq!(block_on(rows(&mut dump, "SELECT last_value FROM pg_sequences")), [last]);
    }
}

#[test]
fn an_id_from_a_computed_name_is_not_inserted_after_a_restart() {
    let in_transaction = format!("SET autocommit_before_ddl = off; BEGIN; {TRUNCATE}; COMMIT");
    let draw = "SELECT nextval(pg_get_serial_sequence('t', 'id'))";
    let insert = "INSERT INTO t OVERRIDING SYSTEM VALUE VALUES (1002, 0)";
    for truncate in [TRUNCATE, &in_transaction] {
        let cluster = cluster(TABLE);
        let mut session = cluster.session(0);
        assert_eq!(block_on(rows(&mut session, &format!("BEGIN; {draw}"))), ["1002"]);
        sql(&cluster, truncate);
        assert_eq!(block_on(run(&mut session, insert)).unwrap_err().code.0, "40001", "{truncate}");
    }
    // A transaction's own restart is no conflict.
    let own = format!("BEGIN; {draw}; {TRUNCATE}; {draw}; {insert}; COMMIT");
    sql(&cluster(TABLE), &format!("SET autocommit_before_ddl = off; {own}"));
}
