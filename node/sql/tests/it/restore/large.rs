//! Restores whose plan and descriptors exceed one raft command.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql::catalog::{TableDesc, VersionRecord};
use crdb_sql::{JobCommand, Limits, RestoreTargets, SqlState};
use futures::FutureExt as _;

use super::fixture::{
    backed_up, cluster_with, cluster_with_parts, dump, finish, footprint, job, job_id, restore,
    scan, spec, sql, start,
};
use super::objects::EVERYTHING;
use crate::harness::{Cluster, block_on, interleave, poll_for, put, rows};

const SMALL: &str = "CREATE USER u; CREATE DATABASE d; CREATE TABLE d.a (k INT PRIMARY KEY, v INT UNIQUE);\
    CREATE TABLE d.b (k INT REFERENCES d.a); CREATE TABLE d.c AS SELECT 1 k; INSERT INTO d.a VALUES (1, 1);\
    COMMENT ON TABLE d.a IS 'a comment'; SET CLUSTER SETTING sql.stats.automatic_collection.enabled = false";

fn small_parts(seed: u64) -> Arc<Cluster> {
    cluster_with_parts(seed, 256 + usize::try_from(seed % 64).unwrap())
}

fn set_version(cluster: &Cluster, version: Version) {
    put(&cluster.local, layout::setting_key("version"), version.to_string().into());
    cluster.nodes.iter().for_each(|it| drop(block_on(it.runtime.refresh_settings()).unwrap()));
}

/// Creates a cluster at the version of the previous release.
fn not_upgraded(limits: Limits) -> Arc<Cluster> {
    let cluster = Cluster::with(2, (limits, crdb_kv::Limits::default()), Cluster::yielding);
    set_version(&cluster, Version::SCALE);
    cluster
}

#[test]
fn every_kind_of_object_is_published_in_parts_among_other_schema_changes() {
    let seed = crdb_testkit::seed();
    let (source, target) = (cluster_with(seed, EVERYTHING), small_parts(seed));
    let id = start(&target, spec(&backed_up(&source), RestoreTargets::Cluster)).unwrap();
    assert!(scan(&target, layout::job_detail_span(id)).len() > 5);
    let mut running = target.nodes[0].adopt_job(id).map(drop).boxed();
    while job(&target, id).running_status != "publishing" {
        assert!(poll_for(&mut running, 1).is_none());
    }
    let (mut session, others) =
        (target.session(1), "CREATE USER x1; CREATE USER x2; CREATE USER x3");
    interleave(seed, vec![running, rows(&mut session, others).map(drop).boxed()]);
    assert_eq!(finish(&target, id).status, "succeeded", "seed {seed}");
    sql(&source, others);
    assert_eq!(dump(&target, "d"), dump(&source, "d"));
    for query in ["SHOW ROLES", "SHOW ALL ZONE CONFIGURATIONS"] {
        assert_eq!(sql(&target, query), sql(&source, query));
    }
    assert_eq!(scan(&target, layout::job_detail_span(id)), []);
}

#[test]
fn the_renewals_of_a_job_do_not_fail_its_publication_when_read_spans_are_merged() {
    let source = Cluster::new(2).upgraded();
    sql(&source, SMALL);
    let limits = Limits { catalog_part_bytes: 256, ..Limits::default() };
    let kv_limits =
        crdb_kv::Limits { refresh_spans: 1, flush_bytes: 1, ..crdb_kv::Limits::default() };
    let target = Cluster::with(2, (limits, kv_limits), Cluster::yielding).upgraded();
    restore(&target, spec(&backed_up(&source), RestoreTargets::Cluster));
    assert_eq!(dump(&target, "d"), dump(&source, "d"));
}

#[test]
fn a_crash_between_any_parts_leaves_all_or_nothing() {
    let seed = crdb_testkit::seed();
    let source = cluster_with(seed, SMALL);
    let (spec, expected) = (spec(&backed_up(&source), RestoreTargets::Cluster), dump(&source, "d"));
    let mut polls = usize::try_from(seed % 5).unwrap();
    for cancels in [false, true].into_iter().cycle() {
        let (target, id) = (small_parts(seed), job_id());
        let (empty, node) = (footprint(&target), &target.nodes[0]);
        let started = node.backups.start_restore(id, "root", spec.clone());
        let mut running = started.map(Result::unwrap).then(|()| node.adopt_job(id)).boxed();
        if poll_for(&mut running, polls).is_some() {
            return;
        }
        drop(running);
        target.advance(Duration::from_secs(11));
        block_on(target.heartbeat());
        let databases = sql(&target, "SELECT 1 FROM pg_database WHERE datname = 'd'");
        assert_eq!(databases, sql(&target, "SELECT 1 FROM pg_roles WHERE rolname = 'u'"));
        if block_on(node.runtime.jobs.jobs(Some(id))).unwrap().is_empty() {
            assert_eq!(footprint(&target), empty, "seed {seed}, {polls} polls");
        } else if cancels && block_on(node.runtime.jobs.control_job(id, JobCommand::Cancel)).is_ok()
        {
            assert_eq!(finish(&target, id).status, "canceled");
            assert_eq!(footprint(&target), empty, "seed {seed}, {polls} polls");
        } else {
            assert_eq!(finish(&target, id).status, "succeeded");
            assert_eq!(dump(&target, "d"), expected, "seed {seed}, {polls} polls");
        }
        polls += 5 + polls / 32;
    }
}

#[test]
fn cancel_during_the_publication_wins_or_is_refused() {
    let seed = crdb_testkit::seed();
    let name = backed_up(&cluster_with(seed, SMALL));
    for polls in (0..).step_by(3) {
        let target = small_parts(seed);
        let empty = footprint(&target);
        let id = start(&target, spec(&name, RestoreTargets::Cluster)).unwrap();
        let mut running = target.nodes[0].adopt_job(id).boxed();
        while job(&target, id).running_status != "publishing" {
            assert!(poll_for(&mut running, 1).is_none());
        }
        assert!(poll_for(&mut running, polls).is_none());
        let cancel = target.nodes[1].runtime.jobs.control_job(id, JobCommand::Cancel);
        if block_on(futures::future::join(cancel, running)).0.is_err() {
            return assert_eq!(finish(&target, id).status, "succeeded");
        }
        assert_eq!(finish(&target, id).status, "canceled");
        assert_eq!(footprint(&target), empty, "seed {seed}, {polls} polls");
    }
}

#[test]
fn a_job_of_the_previous_version_has_one_detail_and_finishes_under_either() {
    let source = not_upgraded(Limits::default());
    sql(&source, SMALL);
    let name = backed_up(&source);
    for version in [Version::SCALE, Version::V0_2] {
        let target = not_upgraded(Limits { catalog_part_bytes: 256, ..Limits::default() });
        let id = start(&target, spec(&name, RestoreTargets::Cluster)).unwrap();
        assert_eq!(scan(&target, layout::job_detail_span(id)).len(), 1);
        set_version(&target, version);
        assert_eq!(finish(&target, id).status, "succeeded");
        assert_eq!(dump(&target, "d"), dump(&source, "d"));
    }
}

/// Creates `count` tables like `t` of the script, with its rows. It writes their keys directly,
/// because each CREATE TABLE copies the catalog.
fn with_copies(cluster: Arc<Cluster>, script: &str, count: u64) -> Arc<Cluster> {
    sql(&cluster, script);
    let catalog = cluster.nodes[1].runtime.catalog().latest().unwrap();
    let id = catalog.relation_id(catalog.database("defaultdb").unwrap().id, "t");
    let table = catalog.table_by_id(id.unwrap()).unwrap();
    let (rows, prefix) =
        (scan(&cluster, layout::table_span(table.id)), layout::table_prefix(table.id));
    let mut copy = TableDesc::clone(table);
    for number in 1..count {
        (copy.id, copy.name) = (20_000 + number, format!("t{number}"));
        put(&cluster.local, layout::descriptor_key(copy.id), copy.encode());
        for row in &rows {
            let key = [&layout::table_prefix(copy.id), &row.key[prefix.len()..]].concat();
            put(&cluster.local, key.into(), row.value.clone());
        }
    }
    let mut record: VersionRecord = catalog.record.skipping_to(0, 20_000 + count);
    // The log of changes does not reach back this far, so the nodes read the whole catalog.
    record.version += 1000;
    put(&cluster.local, layout::catalog_version_key(), record.encode());
    block_on(cluster.heartbeat());
    cluster
}

#[test]
fn descriptors_beyond_the_size_of_a_raft_command_come_back_after_the_upgrade() {
    let script =
        format!("CREATE TABLE t AS SELECT 1 k; COMMENT ON TABLE t IS '{}'", "c".repeat(100_000));
    let source = with_copies(not_upgraded(Limits::default()), &script, 300);
    let spec = spec(&backed_up(&source), RestoreTargets::Cluster);
    let target = not_upgraded(Limits::default());
    assert_eq!(start(&target, spec.clone()).unwrap_err().code, SqlState::PROGRAM_LIMIT);
    set_version(&target, Version::V0_2);
    restore(&target, spec);
    let last = "SELECT k, length(obj_description('t299'::regclass, 'pg_class')) FROM t299";
    assert_eq!(sql(&target, last), ["1 100000"]);
}

#[test]
#[ignore = "takes minutes: cargo xtask soak backup"]
fn a_cluster_of_20_000_tables_comes_back() {
    let columns: Vec<_> =
        (0..30).map(|it| format!("column_number_{it} INT DEFAULT {it}")).collect();
    let script = format!(
        "CREATE TABLE t (k INT PRIMARY KEY, {}, INDEX (column_number_0), UNIQUE (column_number_1, k));\
         INSERT INTO t (k) VALUES (1), (2)",
        columns.join(", ")
    );
    let source = with_copies(Cluster::new(2).upgraded(), &script, 20_000);
    let target = Cluster::new(2).upgraded();
    restore(&target, spec(&backed_up(&source), RestoreTargets::Cluster));
    let catalog = target.nodes[1].runtime.catalog().latest().unwrap();
    let tables = catalog.tables(catalog.database("defaultdb").unwrap().id);
    let keys: Vec<_> = tables.map(|it| scan(&target, layout::table_span(it.id)).len()).collect();
    assert_eq!(keys, [6; 20_000]);
    assert_eq!(sql(&target, "SELECT sum(k + column_number_29) FROM t19999"), ["61"]);
}
