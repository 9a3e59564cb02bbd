//! The protected timestamps of backups.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::time::Duration;

use crdb_keys::{Span, Timestamp, layout};
use crdb_sql::{BackupMode, BackupScope, BackupSpec, KeepProtected};

use super::export_fixture::*;
use crate::harness::{Cluster, block_on};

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
    crate::backup_schedules::settle(&cluster, Duration::from_secs(3600));
    sql(&cluster, "CREATE TABLE later ()");
    let later = layout::table_span(id_of(&cluster, "later"));
    assert_eq!(limit(&cluster, &later), limit(&cluster, &layout::descriptor_span()));
}
