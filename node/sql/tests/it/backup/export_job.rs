//! The backup job under PAUSE, CANCEL, failures of nodes and outages of its destination.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_keys::{NodeId, layout};
use crdb_proto::kv::{DeleteRequest, request};
use crdb_sql::{BackupMode, BackupSpec, JobCommand, JobInfo, Limits, SqlError};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::export_fixture::*;
use crate::backup_schedules::settle;
use crate::harness::{Cluster, block_on, poll_for};

type Runner<'a> = BoxFuture<'a, Result<(), SqlError>>;

/// Creates a cluster with [`TABLE`], and starts its backup.
fn started() -> (Arc<Cluster>, i64) {
    let cluster = small_tasks();
    sql(&cluster, TABLE);
    let id = start(&cluster, &spec(BackupMode::Full)).unwrap();
    (cluster, id)
}

fn run_until(cluster: &Cluster, runner: &mut Runner<'_>, id: i64, reached: fn(&JobInfo) -> bool) {
    while !reached(&job(cluster, id)) {
        assert!(poll_for(runner, 10).is_none(), "{:?}", job(cluster, id));
    }
}

fn run_half(cluster: &Cluster, gateway: usize, id: i64) -> Runner<'_> {
    let mut runner = cluster.nodes[gateway].adopt_job(id).boxed();
    run_until(cluster, &mut runner, id, |job| job.fraction_completed >= 0.4);
    runner
}

fn data_files() -> Vec<String> {
    destination("b").files().into_iter().filter(|it| it.ends_with(".data")).collect()
}

/// Checks that a job has ended with this status, and left nothing in the system range.
fn assert_ended(cluster: &Cluster, id: i64, status: &str) {
    let job = job(cluster, id);
    assert_eq!(job.status, status, "{job:?}");
    assert_eq!(stored(cluster, layout::job_detail_span(id), None), []);
    assert_eq!(stored(cluster, layout::protection_span(), None), []);
    if let Some(backup) = job.backup {
        let spec = spec(BackupMode::Full);
        check(cluster, &spec, None);
        assert_eq!(backup.rows, 200, "each row is in one file");
        assert_eq!(data_files().len(), latest(&spec).1.last().files.len());
    }
}

#[test]
fn another_node_continues_from_the_checkpoints_while_the_old_coordinator_goes_on() {
    let (cluster, id) = started();
    let mut old = run_half(&cluster, 1, id);
    let written = data_files();
    sql(&cluster, "ALTER TABLE t SPLIT AT VALUES (175); DELETE FROM t WHERE id > 190");
    cluster.advance(Duration::from_secs(11));
    block_on(cluster.heartbeat());
    let mut new = cluster.nodes[0].adopt_job(id).boxed();
    run_until(&cluster, &mut new, id, |job| job.node_id == Some(1));
    block_on(&mut old).unwrap();
    block_on(new).unwrap();
    assert_ended(&cluster, id, "succeeded");
    let redone = written.iter().filter(|it| !data_files().contains(it)).count();
    assert!(redone <= Limits::default().backup_tasks_per_node && redone < written.len());
}

#[test]
fn a_paused_job_keeps_its_protection_and_resumes() {
    let (cluster, id) = started();
    let runner = run_half(&cluster, 0, id);
    block_on(cluster.nodes[1].runtime.jobs.control_job(id, JobCommand::Pause)).unwrap();
    block_on(runner).unwrap();
    assert_eq!(job(&cluster, id).status, "paused");
    assert_eq!(stored(&cluster, layout::protection_span(), None).len(), 1);
    block_on(cluster.nodes[1].runtime.jobs.control_job(id, JobCommand::Resume)).unwrap();
    finish(&cluster, id);
    assert_ended(&cluster, id, "succeeded");
}

#[test]
fn a_canceled_job_removes_its_files() {
    let (cluster, id) = started();
    let runner = run_half(&cluster, 0, id);
    assert!(!data_files().is_empty());
    block_on(cluster.nodes[1].runtime.jobs.control_job(id, JobCommand::Cancel)).unwrap();
    block_on(runner).unwrap();
    assert_ended(&cluster, id, "canceled");
    assert_eq!(destination("b").files(), [""; 0]);
}

#[test]
fn the_work_of_a_dead_worker_goes_to_another() {
    let (cluster, id) = started();
    cluster.stores.set([1, 2].map(|id| StoreInfo::empty(NodeId(id))).to_vec()).unwrap();
    let runner = run_half(&cluster, 1, id);
    cluster.down[0].store(true, Ordering::Relaxed);
    block_on(runner).unwrap();
    cluster.down[0].store(false, Ordering::Relaxed);
    assert_ended(&cluster, id, "succeeded");
}

#[test]
fn a_job_outlasts_an_outage_of_its_destination_at_any_request() {
    let (cluster, id) = started();
    let mut runner = cluster.nodes[0].adopt_job(id).boxed();
    let mut outages = 0;
    // Each outage begins one request later, so that every step can complete.
    'job: for requests in 0.. {
        destination("b").fail_after(requests);
        let shown = job(&cluster, id).modified_nanos;
        loop {
            if let Some(outcome) = poll_for(&mut runner, 20) {
                outcome.unwrap();
                break 'job;
            }
            let job = job(&cluster, id);
            if job.running_status.starts_with("retrying")
                && job.modified_nanos > shown + 20_000_000_000
            {
                outages += 1;
                break;
            }
        }
    }
    destination("b").set_available(true);
    assert!(outages > 3);
    assert_ended(&cluster, id, "succeeded");
}

#[test]
fn a_job_fails_after_the_retry_timeout() {
    let (cluster, id) = started();
    let runner = run_half(&cluster, 0, id);
    destination("b").set_available(false);
    block_on(runner).unwrap();
    assert_ended(&cluster, id, "failed");
    assert!(job(&cluster, id).error.starts_with("no progress for 900 s"));
}

#[test]
fn starting_a_job_again_has_no_effect() {
    let (cluster, id) = started();
    finish(&cluster, id);
    block_on(cluster.nodes[1].backups.start_backup(id, "root", spec(BackupMode::Full))).unwrap();
    assert_ended(&cluster, id, "succeeded");
}

#[test]
fn an_incremental_backup_that_is_overtaken_at_any_step_follows_the_winner() {
    let (cluster, full) = started();
    finish(&cluster, full);
    let spec = spec(BackupMode::Incremental(None));
    let mut polls = usize::try_from(crdb_testkit::seed() % 4).unwrap();
    loop {
        sql(&cluster, "UPDATE t SET v = v || 'a' WHERE id % 20 = 0");
        let id = start(&cluster, &spec).unwrap();
        let mut slow = cluster.nodes[1].adopt_job(id).boxed();
        if poll_for(&mut slow, polls).is_some() {
            break;
        }
        sql(&cluster, "UPDATE t SET v = v || 'b' WHERE id % 30 = 0");
        back_up(&cluster, &spec);
        sql(&cluster, "UPDATE t SET v = v || 'c' WHERE id % 40 = 0");
        block_on(slow).unwrap();
        assert_eq!(job(&cluster, id).status, "succeeded", "{:?}", job(&cluster, id));
        check(&cluster, &spec, None);
        polls += 1 + polls / 2;
    }
    let listed: usize = latest(&spec).1.backups().iter().map(|it| 2 + it.files.len()).sum();
    assert_eq!(destination("b").files().len(), listed, "no marker or data file is left over");
    assert_eq!(stored(&cluster, layout::protection_span(), None), []);
}

#[test]
fn an_evicted_receipt_ends_no_other_chain() {
    let limits = Limits { backup_receipts: 3, ..Limits::default() };
    let cluster =
        Cluster::with(1, (limits, crdb_kv::Limits::default()), Cluster::yielding).upgraded();
    for collection in ["rare", "b", "b", "b", "rare"] {
        sql(&cluster, &format!("BACKUP INTO 'memory://{collection}'"));
    }
    assert!(back_up(&cluster, &spec(BackupMode::IncrementalOrFull(None))).incremental);
}

fn lose_receipts(cluster: &Cluster) {
    for (key, _) in stored(cluster, layout::backup_receipt_span(), None) {
        execute(cluster, None, request::Kind::Delete(DeleteRequest { key }));
    }
}

#[test]
fn an_older_copy_pauses_its_schedules_before_they_write() {
    let (cluster, hour) = (small_tasks(), Duration::from_secs(3600));
    sql(&cluster, "CREATE SCHEDULE FOR BACKUP INTO 'memory://b' RECURRING '@hourly'");
    settle(&cluster, hour);
    let files = destination("b").files();
    lose_receipts(&cluster);
    settle(&cluster, hour);
    let state = || sql(&cluster, "SELECT schedule_status, state FROM [SHOW SCHEDULES]").concat();
    assert!(state().starts_with("PAUSED failed: paused because"), "{}", state());
    assert_eq!(destination("b").files(), files);
    sql(&cluster, "RESUME SCHEDULES SELECT id FROM [SHOW SCHEDULES]");
    settle(&cluster, Duration::ZERO);
    assert_eq!(state(), "ACTIVE NULL");
}

#[test]
fn a_backup_of_another_copy_is_neither_restored_nor_hidden_without_a_notice() {
    let cluster = small_tasks();
    sql(&cluster, "CREATE DATABASE d; BACKUP INTO 'memory://b'");
    lose_receipts(&cluster);
    sql(&cluster, "RESTORE DATABASE d FROM LATEST IN 'memory://b' WITH new_db_name = 'e'");
    sql(&cluster, "BACKUP INTO 'memory://b'");
    let warned = "SELECT job_type FROM [SHOW JOBS] WHERE notices LIKE '%do not know%' ORDER BY 1";
    assert_eq!(sql(&cluster, warned), ["BACKUP", "RESTORE"]);
}

#[test]
fn an_older_copy_ends_the_chains_once() {
    let cluster = small_tasks();
    sql(&cluster, "BACKUP INTO 'memory://other'; BACKUP INTO 'memory://b'");
    lose_receipts(&cluster);
    let spec = spec(BackupMode::IncrementalOrFull(None));
    assert!(!back_up(&cluster, &spec).incremental);
    sql(&cluster, "BACKUP INTO 'memory://other'");
    assert!(back_up(&cluster, &spec).incremental);
}

#[test]
fn a_backup_by_hand_inherits_history_in_a_chain_that_began_without_a_series() {
    let cluster = small_tasks();
    sql(&cluster, "BACKUP INTO 'memory://b' WITH revision_history");
    let chain = sql(&cluster, "SHOW BACKUPS IN 'memory://b'").pop();
    let by_hand = spec(BackupMode::Incremental(chain));
    let series = "schedule".to_owned();
    back_up(&cluster, &BackupSpec { series, revision_history: true, ..by_hand.clone() });
    assert_ne!(back_up(&cluster, &by_hand).history_from_nanos, 0);
}
