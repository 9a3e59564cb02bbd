//! The verification of a successor before its predecessor is deleted.

use std::sync::Arc;
use std::time::Duration;

use crdb_proto::admin::{BackupCollection, BackupRequest, PruneBackupSeriesRequest};
use crdb_sql::Limits;

use super::export_fixture::{destination, finish, flip_bit, sql};
use crate::backup_schedules::settle;
use crate::harness::{Cluster, block_on, run};

const HOUR: Duration = Duration::from_secs(3600);
const ROWS: &str = "CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1)";

fn damage_newest_chain(name: &str) {
    let files = destination(name);
    flip_bit(&files, &files.files().pop().unwrap());
}

fn chains(cluster: &Arc<Cluster>, name: &str) -> Vec<String> {
    sql(cluster, &format!("SHOW BACKUPS IN 'memory://{name}'"))
}

#[test]
fn a_schedule_keeps_its_last_intact_chain_and_fails() {
    let cluster = Cluster::new(2).upgraded();
    sql(&cluster, ROWS);
    let schedule = "CREATE SCHEDULE FOR BACKUP INTO 'memory://rot' RECURRING '@hourly'
        FULL BACKUP ALWAYS WITH SCHEDULE OPTIONS retention = '5m'";
    sql(&cluster, schedule);
    (0..2).for_each(|_| settle(&cluster, HOUR));
    let both = chains(&cluster, "rot");
    damage_newest_chain("rot");
    let failing = || block_on(cluster.nodes[0].backups.backup_health()).unwrap().failing_schedules;
    (0..2).for_each(|_| settle(&cluster, HOUR / 10));
    assert_eq!((both.len(), chains(&cluster, "rot"), failing()), (2, both, 1));
    settle(&cluster, HOUR * 8 / 10);
    settle(&cluster, HOUR / 10);
    assert_eq!((chains(&cluster, "rot").len(), failing()), (1, 0));
}

#[test]
fn drop_backup_keeps_the_last_intact_chain() {
    let cluster = Cluster::new(1).upgraded();
    sql(&cluster, ROWS);
    (0..2).for_each(|_| drop(sql(&cluster, "BACKUP INTO 'memory://drop'")));
    damage_newest_chain("drop");
    let drop = format!("DROP BACKUP '{}' IN 'memory://drop'", chains(&cluster, "drop")[0]);
    assert_eq!(block_on(run(&mut cluster.session(0), &drop)).unwrap_err().code.0, "XX001");
    assert_eq!(chains(&cluster, "drop").len(), 2);
}

#[test]
fn a_large_successor_is_verified_between_two_calls() {
    let limits = Limits { prune_inline_files: 0, ..Limits::default() };
    let cluster =
        Cluster::with(1, (limits, crdb_kv::Limits::default()), Cluster::yielding).upgraded();
    sql(&cluster, ROWS);
    let uris = vec!["memory://queued".to_owned()];
    let collection = || Some(BackupCollection { uris: uris.clone(), passphrase: String::new() });
    let (node, series) = (&cluster.nodes[0], || "s".to_owned());
    let back_up = |job_id| {
        let (collection, series) = (collection(), series());
        let request = BackupRequest { job_id, collection, series, ..BackupRequest::default() };
        block_on(node.backups.admin_backup("root", request)).unwrap();
        finish(&cluster, job_id).backup.unwrap().chain
    };
    let prune = || {
        block_on(cluster.heartbeat());
        let request = PruneBackupSeriesRequest {
            collection: collection(),
            keep_from_nanos: cluster.local.clock().wall_nanos(),
            series: series(),
            adopted_chains: Vec::new(),
        };
        let outcome = block_on(node.backups.admin_prune_backup_series(request));
        outcome.map(|it| it.deleted_chains).map_err(|it| it.code.0)
    };
    let verify = || block_on(node.backups.run_queued_verification());

    let [first, _] = [1, 2].map(back_up);
    assert_eq!([prune(), prune()], [Ok(Vec::new()), Ok(Vec::new())]);
    verify();
    cluster.advance(limits.prune_verification_ttl);
    assert_eq!(prune(), Ok(Vec::new()), "the outcome has expired");
    destination("queued").set_available(false);
    verify();
    destination("queued").set_available(true);
    assert_eq!([prune(), prune()], [Err("57P03"), Err("57P03")]);
    verify();
    back_up(3);
    damage_newest_chain("queued");
    assert_eq!([prune(), prune()], [Ok(vec![first]), Ok(Vec::new())]);
    verify();
    assert_eq!([prune(), prune()], [Err("XX001"), Ok(Vec::new())]);
    assert_eq!(chains(&cluster, "queued").len(), 2);
}

#[test]
fn drop_backup_tells_a_renamed_database_from_a_new_one_of_its_name() {
    let cluster = Cluster::new(1).upgraded();
    let create = "CREATE DATABASE a; BACKUP DATABASE a INTO 'memory://named'";
    sql(&cluster, &format!("{create}; ALTER DATABASE a RENAME TO b; {create}"));
    let drop = format!("DROP BACKUP '{}' IN 'memory://named'", chains(&cluster, "named")[0]);
    assert_eq!(block_on(run(&mut cluster.session(0), &drop)).unwrap_err().code.0, "55000");
    sql(&cluster, &format!("BACKUP DATABASE b INTO 'memory://named'; {drop}"));
}

#[test]
fn retention_waits_for_a_restore_of_an_expired_chain() {
    let cluster = Cluster::new(1).upgraded();
    sql(&cluster, ROWS);
    let schedule = "CREATE SCHEDULE FOR BACKUP INTO 'memory://used' RECURRING '@hourly'
        FULL BACKUP ALWAYS WITH SCHEDULE OPTIONS retention = '5m'";
    sql(&cluster, schedule);
    settle(&cluster, HOUR);
    let restore =
        "RESTORE TABLE t FROM LATEST IN 'memory://used' WITH new_table_name = 'u', detached";
    let job = sql(&cluster, restore).concat();
    sql(&cluster, &format!("PAUSE JOB {job}"));
    settle(&cluster, HOUR);
    settle(&cluster, HOUR / 10);
    sql(&cluster, &format!("RESUME JOB {job}"));
    (0..2).for_each(|_| settle(&cluster, HOUR / 10));
    assert_eq!((sql(&cluster, "TABLE u").len(), chains(&cluster, "used").len()), (1, 1));
}

#[test]
fn drop_backup_keeps_a_damaged_chain_that_has_no_successor() {
    let cluster = Cluster::new(1).upgraded();
    sql(&cluster, ROWS);
    (0..2).for_each(|_| drop(sql(&cluster, "BACKUP INTO 'memory://last'")));
    destination("last").remove(&destination("last").files().pop().unwrap());
    let drop = format!("DROP BACKUP '{}' IN 'memory://last'", chains(&cluster, "last")[1]);
    assert_eq!(block_on(run(&mut cluster.session(0), &drop)).unwrap_err().code.0, "55000");
}

#[test]
fn the_loss_of_a_backup_by_hand_in_a_schedules_chain_is_damage() {
    let cluster = Cluster::new(1).upgraded();
    sql(&cluster, "CREATE SCHEDULE FOR BACKUP INTO 'memory://end' RECURRING '@hourly'");
    settle(&cluster, HOUR);
    sql(&cluster, "BACKUP INTO LATEST IN 'memory://end'");
    let files = destination("end");
    files.files().iter().filter(|it| it.contains("/000001")).for_each(|it| files.remove(it));
    settle(&cluster, HOUR / 6);
    assert_eq!(block_on(cluster.nodes[0].backups.backup_health()).unwrap().failing_schedules, 1);
    let gaps = "SELECT problem FROM [SHOW BACKUP TIMES IN 'memory://end'] WHERE NOT restorable";
    assert!(sql(&cluster, gaps).concat().contains("has lost backups"));
    let show = "SHOW BACKUP FROM LATEST IN 'memory://end'";
    assert!(sql(&cluster, show).concat().contains("has lost its newest backup"));
    let check = format!("{show} WITH check_files");
    assert_eq!(block_on(run(&mut cluster.session(0), &check)).unwrap_err().code.0, "55000");
}
