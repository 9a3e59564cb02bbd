//! Restored rows are under their constraints from their first write on.

use std::sync::Arc;

use crdb_allocator::StoreInfo;
use crdb_keys::{NodeId, layout};
use crdb_sql::{JobCommand, RestoreSpec, RestoreTargets, SqlState};
use futures::FutureExt as _;

use super::fixture::{
    backed_up, cluster, cluster_with, database, error_of, finish, footprint, job, restore, scan,
    spec, sql, start, tables,
};
use crate::harness::{Cluster, block_on, poll_for};

/// Backs up a table whose rows are in the region eu through the configuration of `target`.
fn pinned(target: &str) -> (u64, String) {
    let script = format!(
        "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY, region TEXT, v INT, INDEX (v)) \
         PARTITION BY LIST (region) (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us'));\
         ALTER {target} CONFIGURE ZONE USING constraints = '[+region=eu]';\
         INSERT INTO d.t VALUES (1, 'eu', 1), (2, 'eu', 2)"
    );
    let seed = crdb_testkit::seed();
    (seed, backed_up(&cluster_with(seed, &script)))
}

/// Gives a cluster two stores. All replicas are on the first, which is in `region`.
fn with_stores(cluster: Arc<Cluster>, region: &str) -> Arc<Cluster> {
    let stores = [(1, region), (2, "eu")].map(|(id, region)| StoreInfo {
        locality: vec![("region".to_owned(), region.to_owned())],
        ..StoreInfo::empty(NodeId(id))
    });
    cluster.stores.set(stores.into()).unwrap();
    cluster
}

/// Counts the stored rows, all of which must be constrained.
fn constrained_rows(cluster: &Cluster) -> usize {
    let configs = cluster.nodes[0].runtime.catalog().latest().unwrap().span_configs();
    let rows = scan(cluster, layout::tables_span());
    assert!(rows.iter().all(|row| configs.at(&row.key).excludes_stores()));
    rows.len()
}

#[test]
fn rows_keep_their_constraints_whichever_object_they_came_from() {
    for owner in ["RANGE default", "DATABASE d", "TABLE d.t", "PARTITION eu OF TABLE d.t"] {
        let (seed, name) = pinned(owner);
        for targets in [RestoreTargets::Cluster, database("d"), tables("d.t")] {
            let target = with_stores(cluster(seed), "eu");
            if matches!(targets, RestoreTargets::Tables { .. }) {
                sql(&target, "CREATE DATABASE d");
            }
            let id = start(&target, spec(&name, targets)).unwrap();
            let mut running = target.nodes[0].adopt_job(id).boxed();
            while poll_for(&mut running, 3).is_none() {
                constrained_rows(&target);
            }
            assert_eq!((finish(&target, id).status, constrained_rows(&target)), ("succeeded", 4));
            assert_eq!(scan(&target, layout::zone_config_span()).len(), 1, "{owner}");
        }
    }
}

#[test]
fn no_row_is_loaded_into_a_range_outside_its_region() {
    let (seed, name) = pinned("PARTITION eu OF TABLE d.t");
    let target = with_stores(cluster(seed), "us");
    let empty = footprint(&target);
    let id = start(&target, spec(&name, database("d"))).unwrap();
    let mut running = target.nodes[0].adopt_job(id).boxed();
    while poll_for(&mut running, 5).is_none() {
        assert_eq!(constrained_rows(&target), 0);
    }
    assert!(finish(&target, id).error.contains("have not reached the nodes"));
    assert_eq!(footprint(&target), empty);
}

#[test]
fn alternatives_exclude_a_region_that_the_source_did_not_have() {
    let script = "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY); INSERT INTO d.t VALUES (1);\
                  ALTER DATABASE d CONFIGURE ZONE USING constraints = '[+region=us|eu]'";
    let seed = crdb_testkit::seed();
    let name = backed_up(&cluster_with(seed, script));
    for (region, status) in [("us", "succeeded"), ("new", "failed")] {
        let target = with_stores(cluster(seed), region);
        let id = start(&target, spec(&name, database("d"))).unwrap();
        drop(block_on(target.nodes[0].adopt_job(id)));
        assert_eq!(finish(&target, id).status, status, "{region}");
    }
}

#[test]
fn the_rows_of_a_canceled_restore_stay_constrained_until_they_are_collected() {
    let (seed, name) = pinned("DATABASE d");
    let target = cluster(seed);
    let id = start(&target, spec(&name, database("d"))).unwrap();
    let mut running = target.nodes[0].adopt_job(id).boxed();
    while constrained_rows(&target) == 0 {
        assert!(poll_for(&mut running, 1).is_none());
    }
    let key = scan(&target, layout::tables_span()).remove(0).key;
    block_on(target.nodes[1].runtime.jobs.control_job(id, JobCommand::Cancel)).unwrap();
    drop(block_on(running));
    assert_eq!((finish(&target, id).status, constrained_rows(&target)), ("canceled", 0));
    assert!(
        target.nodes[0]
            .runtime
            .catalog()
            .latest()
            .unwrap()
            .span_configs()
            .at(&key)
            .excludes_stores()
    );
    assert!(!sql(&target, "SHOW ALL ZONE CONFIGURATIONS").concat().contains("region=eu"));
}

#[test]
fn ranges_that_are_out_of_place_during_the_load_do_not_undo_it() {
    let (seed, name) = pinned("DATABASE d");
    let target = cluster(seed);
    let id = start(&target, spec(&name, database("d"))).unwrap();
    let mut running = target.nodes[0].adopt_job(id).boxed();
    while constrained_rows(&target) == 0 {
        assert!(poll_for(&mut running, 1).is_none());
    }
    drop(running);
    let (loaded, target) = (constrained_rows(&target), with_stores(target, "us"));
    target.advance(std::time::Duration::from_secs(60));
    block_on(target.heartbeat());
    let error = block_on(target.nodes[1].adopt_job(id)).unwrap_err();
    assert!(error.message.contains("have not reached the nodes"), "{error:?}");
    assert_eq!((job(&target, id).status, constrained_rows(&target)), ("running", loaded));
}

#[test]
fn constraints_that_the_cluster_cannot_meet_need_an_option() {
    let (_, name) = pinned("TABLE d.t");
    for skips_zones in [false, true] {
        let (target, mut spec): (_, RestoreSpec) =
            (Cluster::new(2).upgraded(), spec(&name, database("d")));
        assert_eq!(start(&target, spec.clone()).unwrap_err().code, SqlState::CHECK_VIOLATION);
        (spec.options.skip_zone_configs, spec.options.skip_localities_check) =
            (skips_zones, !skips_zones);
        restore(&target, spec);
        assert_eq!(scan(&target, layout::zone_config_span()).is_empty(), skips_zones);
    }
}

#[test]
fn a_declared_zone_does_not_silently_replace_a_constraint() {
    let (seed, name) = pinned("RANGE default");
    let target = cluster_with(seed, "ALTER RANGE default CONFIGURE ZONE USING num_replicas = 5");
    let error = start(&target, spec(&name, RestoreTargets::Cluster)).unwrap_err();
    assert_eq!(error.code, SqlState::CHECK_VIOLATION, "{error:?}");
}

#[test]
fn a_missing_regional_uri_fails_before_the_job_exists() {
    let script = "CREATE DATABASE d; CREATE TABLE d.a AS SELECT 1 k; CREATE TABLE d.pinned AS SELECT 2 k;\
        CREATE TABLE d.z AS SELECT 3 k; ALTER TABLE d.pinned CONFIGURE ZONE USING constraints = '[+region=eu]'";
    let seed = crdb_testkit::seed();
    let source = with_stores(cluster_with(seed, script), "eu");
    let uris = "('memory://all', 'memory://eu?COCKROACH_LOCALITY=region%3Deu')";
    sql(&source, &format!("BACKUP INTO {uris}; BACKUP INTO LATEST IN {uris}"));
    let target = cluster_with(seed, "CREATE DATABASE d");
    let error = error_of(&target, "RESTORE TABLE d.* FROM LATEST IN 'memory://all' WITH detached");
    assert_eq!(error.message, "the backup needs a URI with COCKROACH_LOCALITY=region=eu");
    assert_eq!(block_on(target.nodes[1].runtime.jobs.jobs(None)).unwrap(), []);
    restore(&target, spec("all", tables("d.a d.z")));
    sql(&target, &format!("RESTORE TABLE d.pinned FROM LATEST IN {uris}"));
    assert_eq!(sql(&target, "SELECT * FROM d.a, d.pinned, d.z"), ["1 2 3"]);
}
