//! The rows and descriptors that a chain of backups holds.

use std::time::Duration;

use crdb_keys::layout;
use crdb_sql::{BackupMode, BackupScope, BackupSpec, Limits};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::export_fixture::*;
use crate::harness::{Cluster, block_on, rows};

/// Each statement with the tables that exist after it.
const CHANGES: &[(&str, &str)] = &[
    ("CREATE TABLE a (id INT PRIMARY KEY, v INT NOT NULL)", "a"),
    ("INSERT INTO a SELECT i, i FROM generate_series(1, 20) i", "a"),
    ("ALTER TABLE a SPLIT AT VALUES (7), (14)", "a"),
    ("UPDATE a SET v = v + 100 WHERE id % 2 = 0", "a"),
    ("CREATE INDEX ON a (v)", "a"),
    ("CREATE TABLE b (id INT PRIMARY KEY)", "a b"),
    ("INSERT INTO b VALUES (1), (2)", "a b"),
    ("DROP TABLE b", "a"),
    ("DELETE FROM a WHERE id < 5", "a"),
    ("ALTER TABLE a ALTER PRIMARY KEY USING COLUMNS (v)", "a"),
    ("ALTER TABLE a RENAME TO c", "c"),
    ("UPDATE c SET id = -id WHERE id > 10", "c"),
    ("TRUNCATE c", "c"),
    ("INSERT INTO c VALUES (1, 1)", "c"),
];

#[test]
fn a_chain_has_the_rows_of_every_time_that_it_covers() {
    let seed = crdb_testkit::seed();
    for (seed, revision_history) in [(seed, true), (seed.wrapping_add(1), false)] {
        let usual = Limits::default();
        let drawn = |limits| Limits { job_renewal_interval: usual.job_renewal_interval, ..limits };
        let cluster = Cluster::with_changed_limits(2, seed, drawn).upgraded();
        let mut rng = StdRng::seed_from_u64(seed);
        let uri = format!("memory://{revision_history}");
        let collection = crdb_backup::Collection::parse(&[uri], Some("secret".into())).unwrap();
        let spec = BackupSpec {
            revision_history,
            collection,
            ..spec(BackupMode::IncrementalOrFull(None))
        };
        let mut times = Vec::new();
        for (at, (change, tables)) in CHANGES.iter().enumerate() {
            sql(&cluster, change);
            let now = cluster.local.clock().now();
            times.extend(revision_history.then_some((now, *tables)));
            if rng.random_ratio(1, 3) || at + 1 == CHANGES.len() {
                let info = back_up(&cluster, &spec);
                assert_eq!(info.notices, [""; 0]);
                times.push((crdb_keys::Timestamp::new(info.end_nanos, 0), tables));
            }
        }
        for (at, tables) in times {
            assert_eq!(check(&cluster, &spec, Some(at)).join(" "), tables, "at {at}");
        }
    }
}

#[test]
fn an_incremental_backup_holds_only_what_changed() {
    let (cluster, spec) = (small_tasks(), spec(BackupMode::IncrementalOrFull(None)));
    sql(&cluster, TABLE);
    let versions = || latest(&spec).1.last().files.iter().map(|it| it.versions).sum::<u64>();
    assert!(!back_up(&cluster, &spec).incremental);
    assert_eq!(versions(), 200);
    sql(&cluster, "UPDATE t SET v = 'a' WHERE id = 7; UPDATE t SET v = 'b' WHERE id = 7");
    sql(&cluster, "DELETE FROM t WHERE id = 170");
    assert!(back_up(&cluster, &spec).incremental);
    assert_eq!(versions(), 2);
    sql(&cluster, "TRUNCATE t");
    back_up(&cluster, &spec);
    assert_eq!(versions(), 0);
    check(&cluster, &spec, None);
}

#[test]
fn a_backup_of_a_database_has_no_other_rows_no_verifiers_and_no_temporary_tables() {
    let cluster = small_tasks();
    sql(&cluster, "CREATE DATABASE d; CREATE TABLE other (id INT PRIMARY KEY)");
    sql(&cluster, "CREATE USER u PASSWORD 'a long secret'");
    let script = "INSERT INTO other VALUES (1); SET database = d;\
        CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1);\
        CREATE TEMP TABLE temporary (id INT); INSERT INTO temporary VALUES (1)";
    let mut session = cluster.session(0);
    block_on(rows(&mut session, script));
    let id = cluster.nodes[0].runtime.catalog().latest().unwrap().database("d").unwrap().id;
    let spec = BackupSpec { scope: BackupScope::Databases(vec![id]), ..spec(BackupMode::Full) };
    assert_eq!(back_up(&cluster, &spec).rows, 1);
    assert_eq!(check(&cluster, &spec, None), ["t"]);
    let has_settings_and_verifiers = |spec: &BackupSpec| {
        let (repository, chain) = latest(spec);
        let catalog = block_on(repository.catalog_at(&chain, chain.last().end)).unwrap();
        let has_settings = catalog.keys().any(|key| layout::setting_span().contains_key(key));
        (has_settings, catalog.values().any(|it| it.escape_ascii().to_string().contains("SCRAM")))
    };
    assert_eq!(has_settings_and_verifiers(&spec), (false, false));
    let spec = BackupSpec { scope: BackupScope::Cluster, ..spec };
    assert_eq!(back_up(&cluster, &spec).rows, 2);
    assert_eq!(has_settings_and_verifiers(&spec), (true, true));
}

#[test]
fn a_sequence_that_enters_the_scope_brings_its_old_counter() {
    let cluster = small_tasks();
    sql(&cluster, "CREATE TABLE t (id INT PRIMARY KEY); CREATE SEQUENCE s; SELECT nextval('s')");
    let scope = BackupScope::Tables(vec![id_of(&cluster, "t")]);
    let spec = BackupSpec { scope, ..spec(BackupMode::IncrementalOrFull(None)) };
    assert_eq!(back_up(&cluster, &spec).rows, 0);
    sql(&cluster, "ALTER SEQUENCE s OWNED BY t.id");
    assert!(back_up(&cluster, &spec).incremental);
    let (backup, span) = (latest(&spec), layout::table_span(id_of(&cluster, "s")));
    assert_eq!(backed_up(&backup, &span, backup.1.last().end), stored(&cluster, span, None));
}

#[test]
fn a_counter_is_not_behind_a_row_that_commits_below_its_increment() {
    let (cluster, spec) = (small_tasks(), spec(BackupMode::Full));
    sql(&cluster, "CREATE SEQUENCE s; CREATE TABLE t (id INT PRIMARY KEY DEFAULT nextval('s'))");
    let mut session = cluster.session(1);
    block_on(rows(&mut session, "BEGIN; SELECT * FROM t"));
    let id = start(&cluster, &spec).unwrap();
    block_on(rows(&mut session, "INSERT INTO t DEFAULT VALUES; COMMIT"));
    finish(&cluster, id);
    let (backup, span) = (latest(&spec), layout::table_span(id_of(&cluster, "s")));
    assert_eq!(backed_up(&backup, &span, backup.1.last().end), stored(&cluster, span, None));
}

#[test]
fn a_counter_that_is_deleted_during_a_backup_keeps_its_last_value() {
    for change in ["ALTER SEQUENCE s RESTART", "DROP SEQUENCE s"] {
        let (cluster, spec) = (small_tasks(), spec(BackupMode::Full));
        sql(&cluster, "CREATE SEQUENCE s");
        let (id, span) =
            (start(&cluster, &spec).unwrap(), layout::table_span(id_of(&cluster, "s")));
        cluster.advance(Duration::from_secs(1));
        sql(&cluster, "SELECT nextval('s'); SELECT nextval('s')");
        let last = stored(&cluster, span.clone(), None);
        sql(&cluster, change);
        assert_eq!(stored(&cluster, span.clone(), None), []);
        finish(&cluster, id);
        let backup = latest(&spec);
        assert_eq!(backed_up(&backup, &span, backup.1.last().end), last, "{change}");
    }
}

#[test]
fn a_backup_includes_a_write_from_a_clock_that_is_ahead() {
    let (cluster, spec) = (small_tasks(), spec(BackupMode::Full));
    let began = cluster.local.clock().now();
    let offset = crdb_keys::nanos(cluster.local.clock().max_offset());
    assert!(back_up(&cluster, &spec).end_nanos > began.wall_nanos + offset);
}

#[test]
fn the_history_begins_at_the_gc_threshold() {
    let cluster = small_tasks();
    sql(&cluster, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)");
    cluster.advance(Duration::from_secs(1));
    let threshold = collect(&cluster);
    let spec = BackupSpec { revision_history: true, ..spec(BackupMode::Full) };
    back_up(&cluster, &spec);
    assert_eq!(latest(&spec).1.last().history_start, Some(threshold));
    check(&cluster, &spec, Some(threshold));
}

#[test]
fn a_chain_that_cannot_be_continued_is_refused_or_replaced() {
    let (cluster, incremental) = (small_tasks(), spec(BackupMode::Incremental(None)));
    sql(&cluster, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)");
    let refused = |reason: &str| {
        let error = start(&cluster, &incremental).unwrap_err();
        assert!(error.message.contains(reason), "{error:?}");
        let info = back_up(&cluster, &spec(BackupMode::IncrementalOrFull(None)));
        assert!(!info.incremental);
        info.notices.concat()
    };
    assert_eq!(refused("has no full backup"), "");
    collect(&cluster);
    assert!(refused("garbage collection").starts_with("this is a full backup"));
    let scope = BackupScope::Tables(vec![id_of(&cluster, "t")]);
    let error = start(&cluster, &BackupSpec { scope, ..incremental.clone() }).unwrap_err();
    assert!(error.message.contains("other databases or tables"), "{error:?}");
    let files = destination("b").files();
    destination("b").remove(files.iter().rfind(|it| it.ends_with(".data")).unwrap());
    refused("is missing");
    assert!(back_up(&cluster, &incremental).incremental);
}
