//! Rows that a schema change leaves behind keep their zone configuration until they are collected.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Waker};
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_keys::{Key, NodeId, Span, layout};
use crdb_proto::kv;
use crdb_sql::{Session, SqlState};
use crdb_storage::{Family, Reader as _, mvcc};

use crate::harness::{Cluster, block_on, run};

const BY_REGION: &str = "PARTITION BY LIST (region) (\
    PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us'))";
const REWRITE: &str = "ALTER TABLE d.t PARTITION BY LIST (region, tier) (\
    PARTITION eu VALUES IN (('eu', 0)), PARTITION us VALUES IN (('us', 0)))";
const PIN: &str = "CONFIGURE ZONE USING constraints = '[+region=eu]', gc.ttlseconds = 7";
/// The output of [`configs`] for [`PIN`], and below for `RANGE default`.
const PINNED: &str = "[+region=eu] 7";
const FREE: &str = "[] 14400";

fn script(session: &mut Session, script: &str) {
    for sql in script.split(';') {
        block_on(run(session, sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
}

/// A table `d.t` with rows in the region eu, and [`PIN`] on `target`.
fn pinned(target: &str) -> (Arc<Cluster>, Session) {
    let cluster = Cluster::new(2);
    cluster.set_regions(&["eu", "us"]);
    let mut session = cluster.session(1);
    let setup = format!(
        "CREATE DATABASE d;\
         CREATE TABLE d.t (id INT PRIMARY KEY, region STRING, tier INT DEFAULT 0) {BY_REGION};\
         ALTER {target} {PIN};\
         INSERT INTO d.t (id, region) VALUES (1, 'eu'), (2, 'eu')"
    );
    script(&mut session, &setup);
    (cluster, session)
}

/// The keys of all stored versions of rows.
fn stored_keys(cluster: &Cluster) -> BTreeSet<Key> {
    let (start, end) = mvcc::engine_span(&layout::tables_span());
    let mut keys = BTreeSet::new();
    let mut visit = |key: &[u8], _: &[u8]| {
        keys.insert(mvcc::decode_version_key(key)?.0);
        Ok(ControlFlow::Continue(()))
    };
    cluster.local.engine().scan(Family::State, &start, &end, &mut visit).unwrap();
    keys
}

/// The distinct constraints and `gc.ttlseconds` that stores apply to `keys`.
fn configs(cluster: &Cluster, keys: &BTreeSet<Key>) -> Vec<String> {
    let catalog = cluster.nodes.last().unwrap().runtime.catalog();
    block_on(catalog.adopt_latest()).unwrap();
    let configs = catalog.latest().unwrap().span_configs();
    let shown = keys.iter().map(|key| {
        let config = configs.at(key);
        let constraints: Vec<_> = config.constraints.iter().map(ToString::to_string).collect();
        format!("[{}] {}", constraints.join(","), config.gc_ttl.as_secs())
    });
    shown.collect::<BTreeSet<_>>().into_iter().collect()
}

fn stored_configs(cluster: &Cluster) -> Vec<String> {
    configs(cluster, &stored_keys(cluster))
}

/// Advances the clock beyond every schema change timeout, and runs jobs and catalog maintenance.
fn maintain(cluster: &Cluster) {
    cluster.advance(Duration::from_secs(40));
    block_on(cluster.heartbeat());
    let node = cluster.nodes.last().unwrap();
    while let Some(job) = block_on(node.runtime.jobs.adoptable_jobs()).unwrap().first() {
        block_on(node.adopt_job(*job)).unwrap();
    }
    block_on(node.schema.maintain_catalog()).unwrap();
}

/// Garbage collects all tables, as a store's GC queue would, and runs catalog maintenance.
fn collect(cluster: &Cluster) {
    let threshold = Some(cluster.local.clock().now().into());
    maintain(cluster);
    let Span { start, end } = layout::tables_span();
    // The first request may leave tombstones, which are removed only if their keys are listed.
    for bare in [Vec::new(), stored_keys(cluster).into_iter().collect()] {
        let (start, end) = (start.clone(), end.clone());
        let gc = kv::GcRequest { start, end, threshold, bare, ..kv::GcRequest::default() };
        let requests = vec![kv::Request { kind: Some(kv::request::Kind::Gc(gc)) }];
        cluster.local.execute(&kv::BatchRequest { header: None, requests }).unwrap();
    }
    maintain(cluster);
}

/// The number of stored zone configurations and records of retained keys.
fn records(cluster: &Cluster) -> usize {
    let count = |Span { start, end }| {
        let scan = kv::ScanRequest { start, end, ..kv::ScanRequest::default() };
        let requests = vec![kv::Request { kind: Some(kv::request::Kind::Scan(scan)) }];
        let mut reply =
            cluster.local.execute(&kv::BatchRequest { header: None, requests }).unwrap();
        match reply.responses.pop().and_then(|response| response.kind) {
            Some(kv::response::Kind::Scan(scan)) => scan.rows.len(),
            other => panic!("not a scan: {other:?}"),
        }
    };
    count(layout::zone_config_span()) + count(layout::retained_span())
}

/// Returns the zones that have ranges but govern only retained keys.
fn nameless_zones(cluster: &Cluster) -> Vec<String> {
    let report = block_on(cluster.nodes.last().unwrap().schema.conformance(&[])).unwrap();
    let zones = report.zones.into_iter().filter(|(name, it)| name.is_none() && it.ranges.is_some());
    zones.map(|(_, zone)| zone.name).collect()
}

#[test]
fn rows_keep_their_configuration_until_they_are_collected() {
    let targets = ["DATABASE d", "TABLE d.t", "INDEX d.t@t_pkey", "PARTITION eu OF TABLE d.t"];
    let statements = [
        "DROP TABLE d.t".to_owned(),
        "TRUNCATE d.t".to_owned(),
        REWRITE.to_owned(),
        format!("{REWRITE}; ALTER TABLE d.t {BY_REGION}; DROP TABLE d.t"),
        "DELETE FROM d.t; ALTER TABLE d.t PARTITION BY LIST (region) (PARTITION us VALUES IN ('us'))".to_owned(),
        "DELETE FROM d.t; ALTER TABLE d.t PARTITION BY NOTHING".to_owned(),
        "SELECT 1".to_owned(),
    ];
    for (target, statement) in
        targets.iter().flat_map(|it| statements.iter().map(move |sql| (it, sql)))
    {
        let (cluster, mut session) = pinned(target);
        for step in [statement, "DROP DATABASE d CASCADE"] {
            script(&mut session, step);
            assert_eq!(stored_configs(&cluster), [PINNED], "{target}: {statement}: {step}");
            // gc.ttlseconds passes, but nothing is collected.
            maintain(&cluster);
            assert_eq!(stored_configs(&cluster), [PINNED], "{target}: {statement}: {step}");
        }
        assert!(!nameless_zones(&cluster).is_empty(), "{target}: {statement}");
        let keys = stored_keys(&cluster);
        collect(&cluster);
        assert_eq!(stored_keys(&cluster), BTreeSet::new(), "{target}: {statement}");
        assert_eq!(configs(&cluster, &keys), [FREE], "{target}: {statement}");
        assert_eq!(
            (records(&cluster), nameless_zones(&cluster)),
            (0, vec![]),
            "{target}: {statement}"
        );
    }
}

#[test]
fn old_rows_keep_their_configuration_when_a_partition_name_is_reused() {
    let (cluster, mut session) = pinned("PARTITION eu OF TABLE d.t");
    let old = stored_keys(&cluster);
    script(&mut session, REWRITE);
    let new = &stored_keys(&cluster) - &old;
    script(
        &mut session,
        "ALTER PARTITION eu OF TABLE d.t CONFIGURE ZONE USING constraints = '[+region=us]'",
    );
    assert_eq!([&old, &new].map(|keys| configs(&cluster, keys)), [[PINNED], ["[+region=us] 7"]]);
    assert_eq!(nameless_zones(&cluster), ["PARTITION eu OF INDEX d.public.t@t_pkey (old rows)"]);
    collect(&cluster);
    assert_eq!([&old, &new].map(|keys| configs(&cluster, keys)), [[FREE], ["[+region=us] 7"]]);
    assert_eq!(records(&cluster), 1);
}

#[test]
fn a_value_that_is_listed_again_belongs_to_its_new_partition() {
    let (cluster, mut session) = pinned("PARTITION eu OF TABLE d.t");
    let steps = format!(
        "DELETE FROM d.t; ALTER TABLE d.t PARTITION BY LIST (region) (PARTITION us VALUES IN ('us'));\
         ALTER TABLE d.t {BY_REGION}; INSERT INTO d.t (id, region) VALUES (1, 'eu')"
    );
    script(&mut session, &steps);
    assert_eq!(stored_configs(&cluster), [FREE]);
    maintain(&cluster);
    assert_eq!(records(&cluster), 0);
}

#[test]
fn a_dropped_table_still_inherits_from_its_database() {
    let (cluster, mut session) = pinned("DATABASE d");
    script(&mut session, "DROP TABLE d.t; ALTER DATABASE d CONFIGURE ZONE USING gc.ttlseconds = 1");
    assert_eq!(stored_configs(&cluster), ["[+region=eu] 1"]);
    script(&mut session, "DROP DATABASE d; CREATE DATABASE d");
    assert_eq!(nameless_zones(&cluster), ["DATABASE d (dropped)"]);
}

#[test]
fn a_rewrite_that_is_abandoned_at_any_step_leaves_no_row_unconfined() {
    let mut with_copied_rows = 0;
    for steps in 1.. {
        let (cluster, mut session) = pinned("PARTITION eu OF TABLE d.t");
        block_on(cluster.heartbeat());
        let mut gateway = cluster.session(0);
        let mut alter = Box::pin(run(&mut gateway, REWRITE));
        if (0..steps)
            .any(|_| alter.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready())
        {
            break;
        }
        drop(alter);
        cluster.down.first().unwrap().store(true, Ordering::Relaxed);
        with_copied_rows += usize::from(stored_keys(&cluster).len() > 2);
        for _ in 0..3 {
            assert_eq!(stored_configs(&cluster), [PINNED], "after {steps} steps");
            maintain(&cluster);
        }
        collect(&cluster);
        assert_eq!((stored_keys(&cluster).len(), records(&cluster)), (2, 1), "after {steps} steps");
        script(&mut session, "INSERT INTO d.t (id, region) VALUES (3, 'eu')");
        assert_eq!(stored_configs(&cluster), [PINNED], "after {steps} steps");
    }
    assert!(with_copied_rows > 0);
}

#[test]
fn no_row_is_copied_to_a_range_outside_of_its_region() {
    let (cluster, mut session) = pinned("PARTITION eu OF TABLE d.t");
    // All ranges are on the first store, and stay there.
    let stores = [(1, "us"), (2, "eu")].map(|(id, region)| StoreInfo {
        locality: vec![("region".to_owned(), region.to_owned())],
        ..StoreInfo::empty(NodeId(id))
    });
    cluster.stores.set(stores.into()).unwrap();
    let before = stored_keys(&cluster);
    let error = block_on(run(&mut session, REWRITE)).unwrap_err();
    assert_eq!(error.code, SqlState::LOCK_NOT_AVAILABLE, "{error:?}");
    assert!(error.message.contains("partition \"eu\" of table \"t\""), "{error:?}");
    assert_eq!(stored_keys(&cluster), before);
    script(&mut session, "INSERT INTO d.t (id, region) VALUES (3, 'eu')");
    maintain(&cluster);
    assert_eq!(records(&cluster), 1);
}

#[test]
fn index_entries_stay_in_the_region_of_their_rows_until_they_are_collected() {
    let (cluster, mut session) = pinned("PARTITION eu OF TABLE d.t");
    script(&mut session, "CREATE UNIQUE INDEX i ON d.t (tier, id)");
    assert_eq!(
        (stored_keys(&cluster).len(), stored_configs(&cluster)),
        (4, vec![PINNED.to_owned()])
    );
    script(&mut session, &format!("{REWRITE}; DROP INDEX d.t@i"));
    assert_eq!(
        (stored_keys(&cluster).len(), stored_configs(&cluster)),
        (8, vec![PINNED.to_owned()])
    );
    collect(&cluster);
    assert_eq!((stored_keys(&cluster).len(), records(&cluster)), (2, 1));
}

#[test]
fn a_dropped_index_keeps_its_own_zone_until_it_is_collected() {
    let cluster = Cluster::new(2);
    cluster.set_regions(&["eu", "us"]);
    let mut session = cluster.session(1);
    script(
        &mut session,
        &format!(
            "CREATE TABLE t (a INT, INDEX i (a)); ALTER INDEX t@i {PIN}; INSERT INTO t VALUES (1)"
        ),
    );
    let refused = block_on(run(&mut session, "ALTER TABLE t ADD PRIMARY KEY (a)")).unwrap_err();
    assert_eq!(refused.code, SqlState::FEATURE_NOT_SUPPORTED);
    script(&mut session, "DROP INDEX i");
    maintain(&cluster);
    assert_eq!(stored_configs(&cluster), [PINNED, FREE]);
    collect(&cluster);
    assert_eq!((stored_configs(&cluster), records(&cluster)), (vec![FREE.to_owned()], 0));
}
