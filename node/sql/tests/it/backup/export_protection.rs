//! The protected timestamps of backups.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Span, Timestamp, layout};
use crdb_proto::kv::{GcRequest, request};
use crdb_sql::{BackupMode, BackupScope, BackupSpec, KeepProtected};

use super::export_fixture::*;
use crate::backup_schedules::settle;
use crate::harness::{Cluster, block_on, put};

const OWNERS: &str = "SELECT owner_type, expires IS NULL FROM crdb_internal.protected_timestamps";

fn limit(cluster: &Cluster, span: &Span) -> Timestamp {
    block_on(cluster.nodes[1].backups.protections()).unwrap().threshold_limit(span)
}

#[test]
fn a_job_protects_its_tables_and_the_catalog_and_may_leave_that_to_the_next() {
    let cluster = small_tasks();
    sql(&cluster, "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE other (id INT PRIMARY KEY)");
    let [own, other] = ["t", "other"].map(|name| id_of(&cluster, name));
    let duration = Duration::from_secs(3600);
    let spec = BackupSpec {
        scope: BackupScope::Tables(vec![own]),
        keep_protected: Some(KeepProtected { schedule: None, duration }),
        ..spec(BackupMode::IncrementalOrFull(None))
    };
    let limits = || {
        let spans = [layout::table_span(own), layout::descriptor_span()];
        spans.map(|span| limit(&cluster, &span).wall_nanos)
    };
    let id = start(&cluster, &spec).unwrap();
    cluster.advance(Duration::from_secs(2));
    assert_eq!(sql(&cluster, OWNERS), ["job t"]);
    let during = limits();
    let first = finish(&cluster, id).backup.unwrap().end_nanos;
    assert_eq!((during, limits()), ([first; 2], [first; 2]));
    assert!(limit(&cluster, &layout::table_span(other)).wall_nanos > first);

    let id = start(&cluster, &spec).unwrap();
    assert_eq!(sql(&cluster, OWNERS), ["job t", "collection f"]);
    let second = finish(&cluster, id).backup.unwrap().end_nanos;
    assert_eq!(limits(), [second; 2]);
    assert_eq!(sql(&cluster, OWNERS), ["collection f"]);

    cluster.advance(duration);
    assert!(limits().iter().all(|it| *it > second));
    assert_eq!(stored(&cluster, layout::protection_span(), None), []);
}

#[test]
fn a_job_fails_if_its_versions_are_collected_nevertheless() {
    let cluster = small_tasks();
    sql(&cluster, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)");
    let id = start(&cluster, &spec(BackupMode::Full)).unwrap();
    collect(&cluster);
    let job = finish(&cluster, id);
    assert!(job.status == "failed" && job.error.contains("garbage collection"), "{job:?}");
    assert_eq!(sql(&cluster, OWNERS), [""; 0]);
    assert_eq!(destination("b").files(), [""; 0]);
}

#[test]
fn a_schedule_of_a_database_protects_its_later_tables() {
    let cluster = Cluster::new(2).upgraded();
    sql(
        &cluster,
        "CREATE SCHEDULE FOR BACKUP DATABASE defaultdb INTO 'memory://b' RECURRING '@hourly'",
    );
    settle(&cluster, Duration::from_secs(3600));
    sql(&cluster, "CREATE TABLE later ()");
    let later = layout::table_span(id_of(&cluster, "later"));
    assert_eq!(limit(&cluster, &later), limit(&cluster, &layout::descriptor_span()));
}

/// Collects the garbage of all tables as far as the protections allow it for the table `name`.
fn collect_as_for(cluster: &Cluster, name: &str) {
    // A command that removes nothing leaves the threshold as it is.
    for _ in 0..2 {
        put(&cluster.local, layout::table_prefix(0).into(), Bytes::new());
    }
    let threshold = limit(cluster, &layout::table_span(id_of(cluster, name)));
    cluster.advance(Duration::from_secs(40));
    block_on(cluster.heartbeat());
    let Span { start, end } = layout::tables_span();
    let gc = GcRequest { start, end, threshold: Some(threshold.into()), ..GcRequest::default() };
    execute(cluster, None, request::Kind::Gc(gc));
}

#[test]
fn a_schedule_of_a_partitioned_table_covers_its_later_partitions() {
    let created = "CREATE TABLE two PARTITION OF p DEFAULT";
    let attached = "ALTER TABLE p ATTACH PARTITION old DEFAULT";
    for (has_history, gain, name) in [
        (false, created, "two"),
        (false, attached, "old"),
        (true, created, "two"),
        (true, attached, "old"),
    ] {
        let (cluster, uri) = (Cluster::new(2).upgraded(), format!("memory://{name}{has_history}"));
        let options = if has_history { "WITH revision_history" } else { "" };
        let set_up = format!(
            "CREATE TABLE p (k INT) PARTITION BY LIST (k); CREATE TABLE old (k INT);
            CREATE TABLE one PARTITION OF p FOR VALUES IN (1); INSERT INTO p VALUES (1);
            CREATE SCHEDULE FOR BACKUP TABLE p INTO '{uri}' {options}
                RECURRING '@hourly' FULL BACKUP '@yearly'"
        );
        sql(&cluster, &set_up);
        settle(&cluster, Duration::from_secs(3600));
        sql(&cluster, &format!("{gain}; INSERT INTO p VALUES (2), (3)"));
        let before = Timestamp::new(cluster.local.clock().now().wall_nanos + 1_000_000, 0).utc();
        cluster.advance(Duration::from_secs(1));
        sql(&cluster, "DELETE FROM p WHERE k = 3");
        collect_as_for(&cluster, name);
        settle(&cluster, Duration::from_secs(3600));
        let restored = |time: &str| {
            sql(&cluster, "DROP TABLE p");
            sql(&cluster, &format!("RESTORE TABLE p FROM LATEST IN '{uri}' {time}"));
            sql(&cluster, "SELECT k FROM p ORDER BY k")
        };
        assert_eq!(restored(""), ["1", "2"], "{uri}");
        if has_history {
            assert_eq!(
                restored(&format!("AS OF SYSTEM TIME '{before}'")),
                ["1", "2", "3"],
                "{uri}"
            );
        }
    }
}
