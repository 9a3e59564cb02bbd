//! Backups of rows that are bound to regions. The leaseholder is always the node in `us`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_allocator::StoreInfo;
use crdb_backup::Collection;
use crdb_keys::{NodeId, layout};
use crdb_settings::Version;
use crdb_sql::{BackupMode, BackupSpec};
use futures::FutureExt as _;

use super::export_fixture::*;
use crate::harness::{Cluster, block_on, poll_for, put, run};

const CHECK: &str = "SHOW BACKUP FROM LATEST IN \
    ('memory://b', 'memory://eu?COCKROACH_LOCALITY=region%3Deu') WITH check_files";

fn cluster() -> Arc<Cluster> {
    cluster_at(Version::NEWEST)
}

fn cluster_at(version: Version) -> Arc<Cluster> {
    let cluster = small_tasks();
    cluster.set_regions(&["us", "eu"]);
    put(&cluster.local, layout::setting_key("version"), version.to_string().into());
    cluster.nodes.iter().for_each(|it| drop(block_on(it.runtime.refresh_settings()).unwrap()));
    let store = |(id, region): (u32, &str)| StoreInfo {
        locality: vec![("region".to_owned(), region.to_owned())],
        ..StoreInfo::empty(NodeId(id))
    };
    cluster.stores.set([(1, "us"), (2, "eu")].map(store).to_vec()).unwrap();
    sql(
        &cluster,
        "CREATE TABLE t (region STRING, name STRING, PRIMARY KEY (region, name), INDEX (name)) \
           PARTITION BY LIST (region) \
           (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us'));\
         ALTER PARTITION eu OF TABLE t CONFIGURE ZONE USING constraints = '[+region=eu]';\
         INSERT INTO t SELECT 'eu', 'european' || i FROM generate_series(1, 40) i;\
         INSERT INTO t VALUES ('us', 'american')",
    );
    cluster
}

fn regional() -> BackupSpec {
    let uris = ["memory://b", "memory://eu?COCKROACH_LOCALITY=region%3Deu"];
    BackupSpec { collection: Collection::parse(&uris, None).unwrap(), ..spec(BackupMode::Full) }
}

fn is_european(key: &[u8]) -> bool {
    key.windows(8).any(|it| it == b"european")
}

/// Checks the destination of each version of the newest backup, and counts those in `eu`.
fn european_versions(spec: &BackupSpec) -> usize {
    let ((repository, chain), mut count) = (latest(spec), 0);
    for file in &chain.last().files {
        assert!(!is_european(&file.span.start) && !is_european(&file.span.end));
        let mut reader = block_on(repository.read_file(file)).unwrap();
        while let Some(versions) = block_on(reader.next_batch()).unwrap() {
            assert!(versions.iter().all(|it| is_european(&it.key) == file.locality.is_some()));
            count += versions.len() * usize::from(file.locality.is_some());
        }
    }
    count
}

#[test]
fn rows_their_index_entries_and_their_history_go_only_to_their_region() {
    let cluster = cluster();
    let before = cluster.local.clock().now();
    assert_eq!(back_up(&cluster, &regional()).notices, [""; 0]);
    assert_eq!(european_versions(&regional()), 80);
    check(&cluster, &regional(), None);

    sql(&cluster, "TRUNCATE t; DROP TABLE t");
    let spec = BackupSpec { revision_history: true, ..regional() };
    back_up(&cluster, &spec);
    assert!(european_versions(&spec) >= 80);
    assert_eq!(check(&cluster, &spec, Some(before)), ["t"]);
}

#[test]
fn rows_wait_for_a_node_of_their_region() {
    let cluster = cluster();
    cluster.down[1].store(true, Ordering::Relaxed);
    let id = start(&cluster, &regional()).unwrap();
    let mut runner = cluster.nodes[0].adopt_job(id).boxed();
    assert!(poll_for(&mut runner, 2000).is_none());
    assert!(job(&cluster, id).running_status.contains("n2 did not finish a task"));
    assert!(destination("eu").files().iter().all(|it| !it.ends_with(".data")));
    cluster.down[1].store(false, Ordering::Relaxed);
    block_on(runner).unwrap();
    assert_eq!(european_versions(&regional()), 80);
}

#[test]
fn rows_without_a_destination_give_a_notice_or_an_error() {
    let (cluster, spec) = (cluster(), spec(BackupMode::Full));
    let notices = back_up(&cluster, &spec).notices;
    assert!(matches!(&notices[..], [it] if it.contains("PARTITION eu")), "{notices:?}");
    let started = start(&cluster, &spec).unwrap();
    sql(&cluster, "SET CLUSTER SETTING backup.enforce_residency.enabled = true");
    assert!(start(&cluster, &spec).unwrap_err().message.contains("PARTITION eu"));
    assert_eq!(finish(&cluster, started).status, "failed");
    back_up(&cluster, &regional());
}

#[test]
fn voter_constraints_bind_rows_without_non_voters() {
    let cluster = cluster();
    sql(
        &cluster,
        "ALTER PARTITION eu OF TABLE t CONFIGURE ZONE USING constraints = '[]', \
           num_replicas = 3, num_voters = 3, voter_constraints = '[+region=eu]'",
    );
    back_up(&cluster, &regional());
    assert_eq!(european_versions(&regional()), 80);
    sql(&cluster, "SET CLUSTER SETTING backup.enforce_residency.enabled = true");
    assert!(start(&cluster, &spec(BackupMode::Full)).unwrap_err().message.contains("PARTITION eu"));
}

#[test]
fn a_regional_file_spans_no_keys_of_another_zone() {
    let cluster = cluster();
    sql(&cluster, "DELETE FROM t WHERE name > 'european1'");
    back_up(&cluster, &regional());
    assert_eq!(european_versions(&regional()), 2);
    let configs = cluster.nodes[0].runtime.catalog().latest().unwrap().span_configs();
    for file in latest(&regional()).1.last().files.iter().filter(|it| it.locality.is_some()) {
        assert_eq!(configs.boundary(&file.span), None);
    }
}

#[test]
fn small_ranges_share_tasks_and_files_unless_they_are_regional() {
    let cluster = cluster();
    for n in 10..18 {
        sql(&cluster, &format!("ALTER TABLE t SPLIT AT VALUES ('eu', 'f{n}'), ('other', 'f{n}')"));
    }
    back_up(&cluster, &regional());
    for (region, name) in [("eu", "european"), ("other", "")] {
        let rows = format!("'{region}', 'f' || i || '{name}' FROM generate_series(10, 17) i");
        sql(&cluster, &format!("INSERT INTO t SELECT {rows}"));
    }
    back_up(&cluster, &BackupSpec { mode: BackupMode::Incremental(None), ..regional() });
    assert_eq!(european_versions(&regional()), 16);
    check(&cluster, &regional(), None);
    let chain = latest(&regional()).1;
    let (bound, other): (Vec<_>, Vec<_>) =
        chain.last().files.iter().partition(|it| it.locality.is_some());
    assert_eq!((bound.len(), other.len()), (9, 2));
}

#[test]
fn regional_files_are_checked_only_by_a_node_of_their_region() {
    let cluster = cluster();
    back_up(&cluster, &regional());
    assert!(!sql(&cluster, CHECK).is_empty());
    let error = || block_on(run(&mut cluster.session(0), CHECK)).unwrap_err().message.clone();

    cluster.down[1].store(true, Ordering::Relaxed);
    assert!(error().contains("n2 did not finish a task"), "{}", error());
    cluster.down[1].store(false, Ordering::Relaxed);

    let file = destination("eu").files().into_iter().rfind(|it| it.ends_with(".data")).unwrap();
    let mut content = destination("eu").read(&file).unwrap().to_vec();
    content[5] ^= 1;
    destination("eu").write(&file, content);
    assert!(error().contains(&file), "{}", error());
}

#[test]
fn a_cluster_of_the_previous_release_gets_no_new_task() {
    let cluster = cluster_at(Version::SCALE);
    back_up(&cluster, &regional());
    assert_eq!(european_versions(&regional()), 80);
    block_on(run(&mut cluster.session(1), CHECK)).unwrap();
    let error = block_on(run(&mut cluster.session(0), CHECK)).unwrap_err();
    assert!(error.message.contains("need version 0.2"), "{error:?}");
}

#[test]
fn a_cluster_of_the_previous_release_stores_no_alternatives() {
    let change = "ALTER TABLE t CONFIGURE ZONE USING constraints = '[+region=eu|ap]'";
    let error = block_on(run(&mut cluster_at(Version::SCALE).session(0), change)).unwrap_err();
    assert!(error.message.contains("need version 0.2"), "{error:?}");
    block_on(run(&mut cluster().session(0), change)).unwrap();
}

#[test]
fn another_regional_destination_begins_a_chain_at_once() {
    let cluster = cluster();
    let uris = |eu: &str| format!("('memory://b', 'memory://{eu}?COCKROACH_LOCALITY=region%3Deu')");
    let settle = || crate::backup_schedules::settle(&cluster, std::time::Duration::from_secs(1));
    let rest = "RECURRING '@daily' WITH SCHEDULE OPTIONS first_run = 'now'";
    sql(&cluster, &format!("CREATE SCHEDULE FOR BACKUP INTO {} {rest}", uris("former")));
    settle();
    let id = sql(&cluster, "SELECT id FROM [SHOW SCHEDULES]").concat();
    sql(&cluster, &format!("ALTER BACKUP SCHEDULE {id} SET INTO {}", uris("eu")));
    settle();
    assert_eq!(sql(&cluster, "SHOW BACKUPS IN 'memory://b'").len(), 2);
    sql(&cluster, CHECK);
}
