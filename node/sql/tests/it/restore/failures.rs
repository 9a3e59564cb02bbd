//! Crashes, damage, CANCEL, late writes and concurrent schema changes during a restore.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crdb_keys::layout;
use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender};
use crdb_proto::kv;
use crdb_sql::{BackupScope, JobCommand, RestoreTargets, SqlState};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::fixture::{
    REGIONS, back_up, backed_up, cluster, cluster_with, collection, database, destination, dump,
    error_of, finish, finish_or_unblock, footprint, job, restore, scan, spec, sql, start, tables,
};
use crate::harness::{Cluster, DESTINATIONS, block_on, poll_for, rows, run, yield_now};

const SET_UP: &str = "CREATE USER u; SET CLUSTER SETTING sql.stats.automatic_collection.enabled = false;\
    CREATE DATABASE d; CREATE TABLE d.t (k INT PRIMARY KEY, v TEXT, INDEX (v)); CREATE TABLE d.other (k SERIAL);\
    INSERT INTO d.t SELECT i, md5(i::text) FROM generate_series(1, 40) i; INSERT INTO d.other DEFAULT VALUES";

fn source() -> (u64, Arc<Cluster>, String) {
    let seed = crdb_testkit::seed();
    let source = cluster_with(seed, SET_UP);
    let name = backed_up(&source);
    (seed, source, name)
}

/// Starts a restore of the cluster in new targets, and calls `interrupt` when the first node has
/// run it for ever more polls, until it finishes before that.
fn at_many_points(seed: u64, name: &str, interrupt: impl Fn(&Cluster, i64, BoxFuture<'_, ()>)) {
    let mut polls = usize::try_from(seed % 7).unwrap();
    loop {
        let target = cluster(seed);
        let id = start(&target, spec(name, RestoreTargets::Cluster)).unwrap();
        let mut running = target.nodes[0].adopt_job(id).map(drop).boxed();
        if poll_for(&mut running, polls).is_some() {
            return;
        }
        let databases = sql(&target, "SELECT datname FROM pg_database WHERE datname = 'd'");
        let users = sql(&target, "SELECT rolname FROM pg_roles WHERE rolname = 'u'");
        assert_eq!(databases.len(), users.len(), "all objects appear at once");
        interrupt(&target, id, running);
        polls += 7 + polls / 8;
    }
}

#[test]
fn another_node_finishes_after_a_crash_and_the_first_can_do_no_harm() {
    let (seed, source, name) = source();
    let expected = dump(&source, "d");
    at_many_points(seed, &name, |target, id, stalled| {
        let done = finish(target, id);
        assert_eq!((done.status, done.backup.unwrap().rows), ("succeeded", 81), "seed {seed}");
        assert_eq!(dump(target, "d"), expected);
        sql(target, "DELETE FROM d.t");
        // The first node may have finished the job, and not yet deleted its details.
        let details = layout::job_detail_span(id);
        let mut before = footprint(target);
        before.retain(|key| !details.contains_key(key));
        block_on(stalled);
        assert_eq!(footprint(target), before, "seed {seed}");
    });
}

#[test]
fn a_canceled_restore_leaves_nothing_behind() {
    let (seed, _, name) = source();
    let empty = footprint(&cluster(seed));
    at_many_points(seed, &name, |target, id, stalled| {
        if block_on(target.nodes[1].runtime.jobs.control_job(id, JobCommand::Cancel)).is_err() {
            return assert_eq!(finish(target, id).status, "succeeded");
        }
        // The first node is live, so the clean-up waits for a catalog version that it has pinned.
        let mut stalled = Some(stalled);
        let mut resume = || stalled.take().into_iter().for_each(block_on);
        assert_eq!(finish_or_unblock(target, id, &mut resume).status, "canceled");
        resume();
        assert_eq!(footprint(target), empty, "seed {seed}");
    });
}

#[test]
fn each_damaged_or_missing_file_is_named_and_leaves_nothing_behind() {
    let (seed, name) = (crdb_testkit::seed(), destination());
    // The files of the usual size keep the number of cases small.
    let source = Cluster::new(2).upgraded();
    for script in [SET_UP, "UPDATE d.t SET v = 'new' WHERE k < 9"] {
        sql(&source, script);
        back_up(&source, &name, BackupScope::Cluster, false);
    }
    let (files, target) = (DESTINATIONS.with(|it| it.memory(&name)).unwrap(), cluster(seed));
    let empty = footprint(&target);
    // The marker of a complete backup is empty, and only guards against the loss of its manifest.
    for path in files.files().into_iter().filter(|it| !it.ends_with(".done")) {
        let content = files.read(&path).unwrap();
        let mut flipped = content.to_vec();
        flipped[content.len() / 2] ^= 1;
        let truncated = content[..content.len() - 1].to_vec();
        for damage in [Some(flipped), Some(truncated), None] {
            match damage {
                Some(bytes) => files.write(&path, bytes),
                None => files.remove(&path),
            }
            let message = match start(&target, spec(&name, RestoreTargets::Cluster)) {
                Ok(id) => finish(&target, id).error,
                Err(error) => error.message.clone(),
            };
            assert!(message.contains(&path), "{path}: {message}");
            assert_eq!(footprint(&target), empty, "{path}");
        }
        files.write(&path, content);
    }
    restore(&target, spec(&name, RestoreTargets::Cluster));
}

#[test]
fn a_restore_outlasts_an_outage_of_the_destination() {
    let (seed, source, name) = source();
    let files = DESTINATIONS.with(|it| it.memory(&name)).unwrap();
    for requests in 0..6 {
        let target = cluster(seed);
        let id = start(&target, spec(&name, database("d"))).unwrap();
        files.fail_after(requests);
        if block_on(target.nodes[0].adopt_job(id)).is_ok() {
            assert!(requests >= 3, "a restore lists its chain, and reads a manifest and a file");
        } else {
            assert!(job(&target, id).running_status.contains("retrying"), "{:?}", job(&target, id));
        }
        files.set_available(true);
        assert_eq!(finish(&target, id).status, "succeeded");
        assert_eq!(dump(&target, "d"), dump(&source, "d"));
    }
}

#[test]
fn a_restore_continues_after_a_compaction_has_deleted_its_files() {
    let (seed, name) = (crdb_testkit::seed(), destination());
    let source = cluster_with(seed, SET_UP);
    let add_backups = |count| {
        for k in 0..count {
            sql(&source, &format!("UPDATE d.t SET v = v || 'x' WHERE k = {k}"));
            back_up(&source, &name, BackupScope::Cluster, true);
        }
    };
    add_backups(5);
    let (expected, target) = (dump(&source, "d"), cluster(seed));
    let id = start(&target, spec(&name, database("d"))).unwrap();
    let mut running = target.nodes[0].adopt_job(id).boxed();
    while job(&target, id).running_status != "loading rows" {
        assert!(poll_for(&mut running, 1).is_none());
    }
    let destinations = DESTINATIONS.with(Clone::clone);
    let repository = block_on(destinations.open(&collection(&name))).unwrap();
    let (chain, _) = block_on(repository.resolve(None, None)).unwrap();
    for count in [14, 1, 1] {
        add_backups(count);
        block_on(repository.compact(chain.name())).unwrap();
        source.advance(Duration::from_secs(600));
        block_on(source.heartbeat());
    }
    assert!(destinations.memory(&name).unwrap().read(&chain.last().files[0].path).is_none());
    block_on(running).unwrap();
    assert_eq!(job(&target, id).status, "succeeded", "{:?}", job(&target, id));
    assert_eq!(dump(&target, "d"), expected);
}

#[test]
fn the_rate_limit_holds_a_restore_back_until_it_is_lifted() {
    let (seed, _, name) = source();
    let target =
        cluster_with(seed, "CREATE DATABASE d; SET CLUSTER SETTING restore.max_rate = '1 B'");
    block_on(target.nodes[0].runtime.refresh_settings()).unwrap();
    // The limit is shared, so the second restore waits for the bytes of the first.
    let started =
        [tables("d.t"), tables("d.other")].map(|it| start(&target, spec(&name, it)).unwrap());
    let mut running = async {
        for id in started {
            target.nodes[0].adopt_job(id).await.unwrap();
        }
    }
    .boxed();
    let clock = target.txns[0].clock();
    let until = clock.wall_nanos() + crdb_keys::nanos(Duration::from_secs(1000));
    while clock.wall_nanos() < until {
        assert!(poll_for(&mut running, 1).is_none(), "seed {seed}");
    }
    sql(&target, "RESET CLUSTER SETTING restore.max_rate");
    block_on(target.nodes[0].runtime.refresh_settings()).unwrap();
    block_on(running);
    assert!(clock.wall_nanos() < until + crdb_keys::nanos(Duration::from_secs(1000)));
    assert_eq!(started.map(|id| job(&target, id).status), ["succeeded"; 2]);
}

/// The faults of a [`FaultySender`], each for the next batch that writes rows.
#[derive(Default)]
struct Faults {
    /// Drops the batch, and reports success.
    loses: AtomicBool,
    /// Keeps the batch in `delayed`, and reports an unknown outcome.
    delays: AtomicBool,
    delayed: Mutex<Option<kv::BatchRequest>>,
}

struct FaultySender(Arc<LocalSender>, Arc<Faults>);

impl Sender for FaultySender {
    fn send(
        &self,
        mut batch: kv::BatchRequest,
    ) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        async move {
            yield_now().await;
            if let Some(kv::request::Kind::Put(put)) = &mut batch.requests[0].kind
                && layout::tables_span().contains_key(&put.key)
            {
                if self.1.loses.swap(false, Ordering::Relaxed) {
                    let key = put.key.clone();
                    batch.requests[0].kind =
                        Some(kv::request::Kind::Delete(kv::DeleteRequest { key }));
                } else if self.1.delays.swap(false, Ordering::Relaxed) {
                    *self.1.delayed.lock() = Some(batch);
                    return Err(SendError::Ambiguous { message: "delayed".to_owned() });
                }
            }
            self.0.send(batch).await
        }
        .boxed()
    }
}

fn faulty_cluster() -> (Arc<Cluster>, Arc<Faults>) {
    let faults = Arc::new(Faults::default());
    let cluster =
        Cluster::with_sender(2, |local| Arc::new(FaultySender(local, Arc::clone(&faults))));
    cluster.set_regions(REGIONS);
    (cluster, faults)
}

#[test]
fn a_batch_that_arrives_after_the_publication_is_refused() {
    let ((_, _, name), (target, faults)) = (source(), faulty_cluster());
    faults.delays.store(true, Ordering::Relaxed);
    restore(&target, spec(&name, database("d")));
    let late = target.local.execute(&faults.delayed.lock().take().unwrap());
    assert!(matches!(late, Err(SendError::DeadlineExceeded { .. })), "{late:?}");
}

#[test]
fn verification_notices_a_lost_row() {
    let ((_, _, name), (target, faults)) = (source(), faulty_cluster());
    faults.loses.store(true, Ordering::Relaxed);
    let failed = finish(&target, start(&target, spec(&name, database("d"))).unwrap());
    assert!(failed.error.contains("differ from those of the backup"), "{failed:?}");
    assert_eq!(scan(&target, layout::tables_span()), []);
}

#[test]
fn names_are_reserved_until_the_end() {
    let (seed, _, name) = source();
    let target = cluster_with(seed, "CREATE DATABASE d; CREATE TABLE d.old (k INT)");
    let mut early = target.session(0);
    block_on(rows(&mut early, "SET autocommit_before_ddl = off; BEGIN; CREATE TABLE d.t (k INT)"));
    let id = start(&target, spec(&name, tables("d.t"))).unwrap();
    assert_eq!(block_on(run(&mut early, "COMMIT")).unwrap_err().code, SqlState::OBJECT_IN_USE);
    for statement in
        ["CREATE VIEW d.t AS SELECT 1", "CREATE SEQUENCE d.t", "ALTER TABLE d.old RENAME TO t"]
    {
        let mut session = target.login(1, "root", "d");
        assert_eq!(
            block_on(run(&mut session, statement)).unwrap_err().code,
            SqlState::OBJECT_IN_USE
        );
    }
    assert_eq!(
        start(&target, spec(&name, tables("d.t"))).unwrap_err().code,
        SqlState::OBJECT_IN_USE
    );
    assert_eq!(error_of(&target, "SELECT FROM d.t").code, SqlState::UNDEFINED_TABLE);
    block_on(target.nodes[1].runtime.jobs.control_job(id, JobCommand::Cancel)).unwrap();
    finish(&target, id);
    sql(&target, "CREATE TABLE d.t (k INT)");
}

#[test]
fn a_restore_into_a_dropped_database_fails() {
    let (seed, _, name) = source();
    let target = cluster(seed);
    let empty = footprint(&target);
    sql(&target, "CREATE DATABASE d");
    let id = start(&target, spec(&name, tables("d.*"))).unwrap();
    sql(&target, "DROP DATABASE d");
    assert!(finish(&target, id).error.contains("\"d\" was changed or dropped"));
    assert_eq!(footprint(&target), empty);
}

#[test]
fn a_recovery_fails_a_running_restore_but_not_a_later_one() {
    let seed = crdb_testkit::seed();
    let script = "CREATE DATABASE d; CREATE TABLE d.t AS SELECT generate_series(1, 50) AS k";
    let name = backed_up(&cluster_with(seed, script));
    let target = cluster(seed);
    let id = start(&target, spec(&name, database("d"))).unwrap();
    // The machine that has made the plan may have a clock that is ahead.
    let epoch = target.local.clock().wall_nanos() + 3_600_000_000_000;
    block_on(target.nodes[0].backups.fence_backups(epoch)).unwrap();
    let job = finish(&target, id);
    assert_eq!(job.status, "failed");
    assert!(format!("{job:?}").contains("recovered from a loss of quorum"), "{job:?}");

    restore(&target, spec(&name, database("d")));
    assert_eq!(sql(&target, "SELECT count(*) FROM d.t"), ["50"]);
}
