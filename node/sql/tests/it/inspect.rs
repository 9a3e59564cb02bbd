//! INSPECT on damaged tables, their repair as the manual describes it, and healthy tables in use.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crdb_keys::layout;
use crdb_sql::Limits;
use futures::FutureExt as _;

use crate::harness::{Cluster, block_on, interleave, poll_for, put, rows, run};
use crate::restore::scan;

const TABLES: &str = "CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1);
    CREATE TABLE t (k INT PRIMARY KEY, u INT, v INT, w INT, INDEX by_w (w) INCLUDE (u) WHERE w > 0);
    INSERT INTO t VALUES (1, 7, 1, 1), (2, 7, 9, NULL);
    CREATE TABLE r (k INT PRIMARY KEY, at TEXT NOT NULL, u INT UNIQUE) PARTITION BY LIST (at)
        (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us')); INSERT INTO r VALUES (1, 'eu', 1)";

fn cluster(script: &str) -> Arc<Cluster> {
    let cluster = Cluster::with_changed_limits(2, crdb_testkit::seed(), |drawn| Limits {
        backfill_rows: drawn.backfill_rows,
        lookup_keys: drawn.lookup_keys,
        lookup_bytes: drawn.lookup_bytes,
        scan_rows: drawn.scan_rows,
        inspect_result_bytes: 16 << 10,
        ..Limits::default()
    })
    .upgraded();
    sql(&cluster, script);
    cluster
}

fn sql(cluster: &Cluster, script: &str) -> Vec<String> {
    block_on(rows(&mut cluster.session(0), script))
}

/// Runs a change, and then writes the earlier keys of one index again, as a late write would.
fn damage(cluster: &Cluster, table: &str, index: u64, change: &str) {
    let id = sql(cluster, &format!("SELECT '{table}'::regclass::oid")).concat().parse().unwrap();
    let before = scan(cluster, layout::index_span(id, index));
    sql(cluster, change);
    before.into_iter().for_each(|old| put(&cluster.local, old.key, old.value));
}

/// Overwrites the stored values of a table's rows with those of another's.
fn copy_values(cluster: &Cluster, from: &str, to: &str) {
    let [from, to] = [from, to].map(|table| {
        let id = sql(cluster, &format!("SELECT '{table}'::regclass::oid")).concat();
        scan(cluster, layout::index_span(id.parse().unwrap(), 1))
    });
    from.into_iter().zip(to).for_each(|(from, to)| put(&cluster.local, to.key, from.value));
}

fn problems(cluster: &Cluster) -> Vec<String> {
    let found = sql(cluster, "INSPECT DATABASE defaultdb");
    found.iter().map(|it| it.strip_prefix("defaultdb public ").unwrap().to_owned()).collect()
}

fn assert_problems(cluster: &Cluster, starts: &[&str]) {
    let found = problems(cluster);
    let is_same = found.iter().zip(starts).all(|(it, start)| it.starts_with(start));
    assert!(is_same && found.len() == starts.len(), "{found:#?} instead of {starts:#?}");
}

#[test]
fn a_row_that_got_past_a_new_element_is_found_and_can_be_repaired() {
    let set = |assignment| format!("UPDATE t SET {assignment} WHERE k = '2'");
    for (change, problem, repair) in [
        ("ADD FOREIGN KEY (v) REFERENCES p", "t_v_fkey foreign_key_violation", "v = 1"),
        ("ADD CHECK (v < 5)", "t_v_check check_violation", "v = 1"),
        ("ALTER w SET NOT NULL", "w not_null_violation", "w = 1"),
        (
            "ADD g INT GENERATED ALWAYS AS (nullif(v, 1)) STORED",
            "g missing_generated_value",
            "v = v",
        ),
    ] {
        let cluster = cluster(TABLES);
        damage(&cluster, "t", 1, &format!("DELETE FROM t WHERE k = 2; ALTER TABLE t {change}"));
        assert_problems(&cluster, &[&format!("t {problem} k = '2' ")]);
        sql(&cluster, &set(repair));
        assert_problems(&cluster, &[]);
    }
}

#[test]
fn a_wrong_generated_value_is_found_and_does_not_fail_a_restore() {
    let cluster = cluster(
        "CREATE TABLE g (k INT PRIMARY KEY, a INT, b INT AS (a * 2) STORED);
         CREATE TABLE plain (k INT PRIMARY KEY, a INT, b INT);
         INSERT INTO g VALUES (1, 1), (2, 2); INSERT INTO plain VALUES (1, 1, 2), (2, 2, 5);
         CREATE TABLE sound (a FLOAT8, r FLOAT4 AS (a / 3) STORED, n NUMERIC(5, 1) AS (a) STORED,
             c CHAR(4) AS ('x') STORED); INSERT INTO sound VALUES (1.26), ('NaN'), (NULL)",
    );
    copy_values(&cluster, "plain", "g");
    // A backfill must not correct the value behind its index.
    sql(&cluster, "CREATE INDEX ON g (b); ALTER TABLE g ADD r FLOAT8 DEFAULT random()");
    assert_problems(&cluster, &["g b wrong_generated_value k = '2' "]);
    sql(&cluster, "BACKUP TABLE g INTO 'memory://g'; DROP TABLE g");
    sql(&cluster, "RESTORE TABLE g FROM LATEST IN 'memory://g' WITH verify; UPDATE g SET a = a");
    assert_problems(&cluster, &[]);
}

#[test]
fn a_value_of_another_type_is_found_and_can_be_repaired() {
    for (old, new) in [("TEXT", "INT8"), ("INT8", "INT2"), ("INT8", "TEXT")] {
        let cluster = cluster(&format!(
            "CREATE TABLE old (k INT PRIMARY KEY, v {old}); INSERT INTO old VALUES (1, '99999');
             CREATE TABLE t (k INT PRIMARY KEY, v {new}); INSERT INTO t VALUES (1, '7')"
        ));
        copy_values(&cluster, "old", "t");
        assert_problems(&cluster, &["t v type_violation k = '1' "]);
        sql(&cluster, "UPDATE t SET v = '7'");
        assert_problems(&cluster, &[]);
    }
}

#[test]
fn a_value_of_each_type_passes_also_after_a_restore() {
    let cluster = cluster(
        r#"CREATE DATABASE d; SET database = d; CREATE TYPE e AS ENUM ('a');
        CREATE TABLE t AS SELECT true, 1::INT2, 1::FLOAT4, 1::NUMERIC, 'a'::VARCHAR, 'a'::NAME,
            'a'::CHAR(2) AS padded, 'a'::"char", 'a'::BYTEA, now(), now()::DATE AS d,
            now()::TIME AS t, now()::TIMESTAMP AS ts, '1s'::INTERVAL, gen_random_uuid(),
            '1'::JSONB, 1::OID, 'a'::e, '{a,NULL}'::e[] AS labels, ARRAY[1];
        ALTER TABLE t ADD later e DEFAULT 'a', ADD n NUMERIC DEFAULT 1;
        BACKUP DATABASE d INTO 'memory://d';
        RESTORE DATABASE d FROM LATEST IN 'memory://d' WITH verify, new_db_name = 'copy'"#,
    );
    assert_eq!(sql(&cluster, "INSPECT DATABASE copy"), [""; 0]);
}

#[test]
fn a_duplicate_names_both_rows_and_a_rebuild_completes_its_repair() {
    let cluster = cluster(TABLES);
    damage(
        &cluster,
        "t",
        1,
        "DELETE FROM t WHERE k = 2; ALTER TABLE t ADD CONSTRAINT one UNIQUE (u)",
    );
    let duplicate = "t one duplicate_key k = '2' index \"one\" has a duplicate key: (u)=(7), also in the row with k = '1'";
    assert_eq!(problems(&cluster), [duplicate]);
    let before = sql(&cluster, "SELECT cluster_logical_timestamp()").concat();
    sql(
        &cluster,
        "CREATE TABLE child (u INT REFERENCES t (u)); DELETE FROM t@primary WHERE k = '2'",
    );
    assert_problems(&cluster, &["t one missing_index_entry k = '1'"]);
    sql(
        &cluster,
        "ALTER TABLE t ADD CONSTRAINT two UNIQUE (u);
        ALTER TABLE t DROP CONSTRAINT one; ALTER TABLE t RENAME CONSTRAINT two TO one",
    );
    assert_problems(&cluster, &[]);
    assert_eq!(
        sql(&cluster, &format!("INSPECT TABLE t, p, t AS OF SYSTEM TIME {before}")).len(),
        1
    );
}

#[test]
fn entries_are_compared_with_rows_in_both_directions() {
    let dangling = "t by_w dangling_index_entry k = '1'";
    let cases: &[(&str, u64, &str, &[&str])] = &[
        ("t", 2, "DELETE FROM t", &[dangling]),
        ("t", 2, "UPDATE t SET w = 0", &[dangling]),
        ("t", 1, "UPDATE t SET w = w + 1", &["t by_w missing_index_entry k = '1'", dangling]),
        ("t", 2, "UPDATE t SET u = 0", &["t by_w wrong_index_entry k = '1'"]),
        (
            "t",
            1,
            "UPDATE t SET v = 1; CREATE INDEX e ON t ((1 % (v - 9)))",
            &["t e unindexable_row k = '2'", "t e dangling"],
        ),
        // The entry of a deleted row is no duplicate.
        ("r", 2, "UPDATE r SET k = 2", &["r r_u_key missing", "r r_u_key dangling"]),
        ("r", 2, "UPDATE r SET at = 'us'", &["r r_u_key dangling"]),
        ("r", 1, "UPDATE r SET at = 'us', k = 2", &["r r_u_key missing", "r r_u_key duplicate"]),
    ];
    for (table, index, change, expected) in cases {
        let cluster = cluster(TABLES);
        damage(&cluster, table, *index, change);
        assert_problems(&cluster, expected);
    }
}

#[test]
fn rows_are_compared_across_partitions() {
    let cluster = cluster(&format!("{TABLES}; ALTER TABLE r DROP u"));
    damage(&cluster, "r", 1, "UPDATE r SET at = 'us'");
    assert_problems(&cluster, &["r r_pkey duplicate_key"; 2]);
    sql(&cluster, "DELETE FROM r WHERE at = 'us' AND k = '1'");
    damage(
        &cluster,
        "r",
        1,
        "DELETE FROM r; ALTER TABLE r PARTITION BY LIST (at) (PARTITION us VALUES IN ('us'))",
    );
    assert_problems(&cluster, &["r r_pkey partition_violation"]);
    sql(&cluster, "ALTER TABLE r PARTITION BY LIST (at) (PARTITION us VALUES IN ('us', 'eu'))");
    assert_problems(&cluster, &[]);
}

#[test]
fn a_row_that_cannot_be_decoded_does_not_end_the_check() {
    let cluster = cluster("CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)");
    let id = sql(&cluster, "SELECT 't'::regclass::oid").concat().parse().unwrap();
    for row in scan(&cluster, layout::index_span(id, 1)) {
        put(&cluster.local, row.key, "damaged".into());
    }
    assert_problems(&cluster, &["t t_pkey undecodable_row k = "; 2]);
}

#[test]
fn problems_beyond_the_limit_are_counted() {
    let cluster = cluster(
        "CREATE TABLE t (v INT, INDEX i (v)); INSERT INTO t SELECT generate_series(1, 200)",
    );
    damage(&cluster, "t", 1, "DELETE FROM t");
    let mut found = problems(&cluster);
    let last = found.pop().unwrap();
    let rest = format!("t i missing_index_entry NULL {} not listed", 200 - found.len());
    assert!(last.starts_with(&rest), "{last}");
}

#[test]
fn it_reports_what_it_skips_or_refuses() {
    let cluster = cluster(&format!(
        "{TABLES}; ALTER TABLE t ADD CHECK (v < 0) NOT VALID; CREATE VIEW view AS TABLE t"
    ));
    let mut session = cluster.session(0);
    let result = block_on(run(&mut session, "INSPECT TABLE t")).unwrap();
    assert!(result.rows.is_empty());
    assert!(matches!(&result.notices[..], [it] if it.message.ends_with("it is NOT VALID")));
    for (statement, code) in [
        ("INSPECT TABLE view", Some("42809")),
        ("INSPECT TABLE missing", Some("42P01")),
        ("INSPECT DATABASE missing", Some("3D000")),
        ("INSPECT TABLE t WITH OPTIONS DETACHED", Some("0A000")),
        ("BEGIN", None),
        ("INSPECT TABLE t", Some("25001")),
    ] {
        let error = block_on(run(&mut session, statement)).err();
        assert_eq!(error.map(|it| it.code.0), code, "{statement}");
    }
}

#[test]
fn it_holds_up_neither_writers_nor_schema_changes() {
    for polls in (1..).step_by(3) {
        let cluster = cluster(TABLES);
        let mut session = cluster.session(1);
        let mut inspect = rows(&mut session, "INSPECT DATABASE defaultdb").boxed();
        if poll_for(&mut inspect, polls).is_some() {
            break;
        }
        sql(&cluster, "UPDATE t SET k = k + 5, w = 3; DROP INDEX by_w; TRUNCATE r");
        assert_eq!(block_on(inspect), [""; 0], "after {polls} polls");
    }
}

#[test]
fn a_schema_change_in_progress_is_no_problem() {
    let (cluster, is_done) = (cluster(TABLES), AtomicBool::new(false));
    let change = async {
        let script = "ALTER TABLE t ADD z UUID NOT NULL DEFAULT gen_random_uuid() UNIQUE;
            ALTER TABLE t DROP v, ALTER u TYPE TEXT; ALTER TABLE t ALTER PRIMARY KEY USING COLUMNS (z)";
        rows(&mut cluster.session(0), script).await;
        is_done.store(true, Ordering::SeqCst);
    };
    let inspect = async {
        while !is_done.load(Ordering::SeqCst) {
            assert_eq!(rows(&mut cluster.session(1), "INSPECT TABLE t").await, [""; 0]);
        }
    };
    interleave(crdb_testkit::seed(), vec![change.boxed(), inspect.boxed()]);
}

#[test]
fn a_table_is_inspected_while_its_truncation_waits() {
    let cluster = cluster(TABLES);
    let [mut reader, mut session] = [0, 1].map(|it| cluster.session(it));
    block_on(rows(&mut reader, "BEGIN; TABLE t"));
    let mut truncate = rows(&mut session, "TRUNCATE t").boxed();
    assert!(poll_for(&mut truncate, 60).is_none());
    assert_eq!(sql(&cluster, "INSPECT TABLE t"), [""; 0]);
}
