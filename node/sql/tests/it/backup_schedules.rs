//! Schedules on several gateways, with their jobs and their collections.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::sync::Arc;
use std::time::Duration;

use crdb_sql::Session;
use futures::FutureExt as _;

use crate::harness::{Cluster, DESTINATIONS, block_on, interleave, rows, run};

const HOUR: Duration = Duration::from_secs(3600);
const SHOP: &str = "CREATE DATABASE shop; CREATE TABLE shop.t (k INT PRIMARY KEY);
    INSERT INTO shop.t VALUES (1)";
const STATE: &str = "SELECT schedule_status, state FROM [SHOW SCHEDULES]";

/// Has all gateways poll the schedules at once.
fn poll(cluster: &Arc<Cluster>) {
    block_on(cluster.heartbeat());
    let polls = cluster.nodes.iter().map(|node| {
        async move {
            for task in node.backups.poll_schedules().await.unwrap() {
                drop(node.backups.run_schedule_task(task).await);
            }
        }
        .boxed()
    });
    interleave(crdb_testkit::seed(), polls.collect());
}

fn run_jobs(cluster: &Arc<Cluster>) {
    block_on(async {
        for id in cluster.nodes[0].runtime.jobs.adoptable_jobs().await.unwrap() {
            cluster.nodes[0].adopt_job(id).await.unwrap();
        }
    });
}

/// Lets time pass, and then lets the schedules finish all that is due.
pub(crate) fn settle(cluster: &Arc<Cluster>, after: Duration) {
    cluster.advance(after);
    for _ in 0..4 {
        poll(cluster);
        run_jobs(cluster);
    }
}

fn query(session: &mut Session, sql: &str) -> Vec<String> {
    block_on(rows(session, sql))
}

fn statuses(session: &mut Session) -> Vec<String> {
    let id = query(session, "SELECT id FROM [SHOW SCHEDULES]").concat();
    query(session, &format!("SELECT status FROM [SHOW JOBS FOR SCHEDULE {id}]"))
}

fn create(session: &mut Session, uri: &str, rest: &str) {
    query(session, SHOP);
    query(session, &format!("CREATE SCHEDULE s FOR BACKUP DATABASE shop INTO '{uri}' {rest}"));
}

#[test]
fn concurrent_statements_create_one_schedule_of_a_label() {
    let cluster = Cluster::new(3).upgraded();
    query(&mut cluster.session(0), SHOP);
    for round in 0..10 {
        let create = &format!(
            "CREATE SCHEDULE IF NOT EXISTS s{round} FOR BACKUP DATABASE shop \
             INTO 'memory://race' RECURRING '@daily'"
        );
        let mut sessions = [0, 1, 2].map(|node| cluster.session(node));
        let creations = sessions.iter_mut().map(|it| rows(it, create).map(drop).boxed());
        interleave(crdb_testkit::seed().wrapping_add(round), creations.collect());
    }
    let counts = "SELECT count(*), count(DISTINCT label) FROM [SHOW SCHEDULES]";
    assert_eq!(query(&mut cluster.session(0), counts), ["10 10"]);
}

#[test]
fn each_run_starts_once_although_its_node_dies() {
    let cluster = Cluster::new(3).upgraded();
    let session = &mut cluster.session(0);
    let rest = "RECURRING '@hourly' FULL BACKUP '@yearly' WITH SCHEDULE OPTIONS first_run = 'now'";
    create(session, "memory://once", rest);
    // The node stores the run, and never creates the job.
    assert_eq!(block_on(cluster.nodes[1].backups.poll_schedules()).unwrap().len(), 1);
    settle(&cluster, Duration::ZERO);
    assert!(statuses(session).is_empty());
    settle(&cluster, Duration::from_secs(10));
    settle(&cluster, HOUR);
    assert_eq!(statuses(session), ["succeeded", "succeeded"]);
    let kinds = "SELECT backup_type FROM [SHOW BACKUP LATEST IN 'memory://once']
        WHERE object_name = 't'";
    assert_eq!(query(session, kinds), ["full", "incremental"]);
    assert_eq!(query(session, "SELECT count(*) FROM [SHOW JOBS] WHERE job_type = 'BACKUP'"), ["2"]);

    let protections = "SELECT count(*) FROM crdb_internal.protected_timestamps";
    assert_eq!(query(session, protections), ["1"]);
    query(session, "PAUSE SCHEDULES SELECT id FROM [SHOW SCHEDULES]");
    settle(&cluster, HOUR);
    assert_eq!(statuses(session).len(), 2);
    query(session, "RESUME SCHEDULES SELECT id FROM [SHOW SCHEDULES]");
    settle(&cluster, Duration::ZERO);
    assert_eq!(statuses(session).len(), 3);
    query(session, "DROP SCHEDULES SELECT id FROM [SHOW SCHEDULES]");
    assert_eq!(query(session, protections), ["0"]);
}

#[test]
fn retention_deletes_only_the_schedules_own_old_chains() {
    let cluster = Cluster::new(2).upgraded();
    let session = &mut cluster.session(0);
    let rest = "RECURRING '@hourly' FULL BACKUP ALWAYS WITH SCHEDULE OPTIONS retention = '90m'";
    create(session, "memory://kept", rest);
    query(session, "BACKUP DATABASE shop INTO 'memory://kept'");
    let manual = query(session, "SHOW BACKUPS IN 'memory://kept'");
    (0..6).for_each(|_| settle(&cluster, HOUR));
    let chains = query(session, "SHOW BACKUPS IN 'memory://kept'");
    assert_eq!((chains.len(), &chains[0]), (4, &manual[0]), "{chains:?}");

    query(session, "DROP DATABASE shop CASCADE");
    (0..4).for_each(|_| settle(&cluster, HOUR));
    let left = query(session, "SHOW BACKUPS IN 'memory://kept'");
    assert_eq!(left, [chains[0].clone(), chains[3].clone()]);
    assert_eq!(query(session, STATE), ["ACTIVE failed: database \"shop\" does not exist"]);
    let health = block_on(cluster.nodes[1].backups.backup_health()).unwrap();
    assert_eq!((health.failing_schedules, health.status.failures), (1, 4));
    assert_eq!(health.stalest_schedule_nanos, Some(health.status.last_success_nanos));
}

#[test]
fn a_run_outlasts_an_outage_at_its_start() {
    let cluster = Cluster::new(2).upgraded();
    let session = &mut cluster.session(0);
    create(session, "memory://away", "RECURRING '@yearly' WITH SCHEDULE OPTIONS first_run = 'now'");
    let files = DESTINATIONS.with(|it| it.memory("away")).unwrap();
    let health = || {
        let health = block_on(cluster.nodes[0].backups.backup_health()).unwrap();
        (health.failing_schedules, health.status.failures)
    };
    files.set_available(false);
    settle(&cluster, Duration::ZERO);
    assert_eq!(health(), (1, 0));
    files.set_available(true);
    settle(&cluster, Duration::from_secs(60));
    assert_eq!(statuses(session), ["succeeded"]);
    assert_eq!(health(), (0, 0));
}

#[test]
fn damage_shows_until_its_chain_is_dropped_and_the_next_run_begins_a_new_one() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    let rest = "RECURRING '@hourly' FULL BACKUP '@yearly' WITH SCHEDULE OPTIONS first_run = 'now'";
    create(session, "memory://hurt", rest);
    settle(&cluster, Duration::ZERO);
    let chain = query(session, "SHOW BACKUPS IN 'memory://hurt'").concat();
    let files = DESTINATIONS.with(|it| it.memory("hurt")).unwrap();
    files.remove(&files.files().pop().unwrap());
    let failing = || block_on(cluster.nodes[0].backups.backup_health()).unwrap().failing_schedules;
    let shown = "SELECT state LIKE 'not restorable: % is missing', restorable_until = last_success,
        notices LIKE 'this is a full backup%' FROM [SHOW SCHEDULES]";
    settle(&cluster, HOUR / 6);
    assert_eq!((query(session, shown).concat().as_str(), failing()), ("t NULL NULL", 1));
    settle(&cluster, HOUR);
    assert_eq!((query(session, shown).concat().as_str(), failing()), ("t t t", 1));
    query(session, &format!("DROP BACKUP '{chain}' IN 'memory://hurt'"));
    settle(&cluster, Duration::ZERO);
    assert_eq!((query(session, shown).concat().as_str(), failing()), ("NULL t t", 0));
}

#[test]
fn a_wildcard_keeps_its_chain_and_its_retention_when_tables_come_and_go() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    query(session, SHOP);
    let schedule =
        "CREATE SCHEDULE FOR BACKUP TABLE shop.* INTO 'memory://all' WITH revision_history
        RECURRING '@hourly' FULL BACKUP '0 */3 * * *'
        WITH SCHEDULE OPTIONS first_run = 'now', retention = '1h'";
    query(session, schedule);
    settle(&cluster, Duration::ZERO);
    query(session, "CREATE TABLE shop.more (k INT PRIMARY KEY); INSERT INTO shop.t VALUES (2)");
    let time = query(session, "SELECT cluster_logical_timestamp()").concat();
    query(session, "DROP TABLE shop.t");
    settle(&cluster, HOUR);
    let first = query(session, "SHOW BACKUPS IN 'memory://all'");
    assert_eq!(first.len(), 1);
    let from = format!("FROM LATEST IN 'memory://all' AS OF SYSTEM TIME '{time}'");
    query(session, &format!("RESTORE TABLE shop.* {from} WITH into_db = 'defaultdb'"));
    assert_eq!(query(session, "TABLE t UNION ALL TABLE more"), ["1", "2"]);
    (0..4).for_each(|_| settle(&cluster, HOUR));
    assert!(!query(session, "SHOW BACKUPS IN 'memory://all'").contains(&first[0]));
    assert_eq!(query(session, STATE), ["ACTIVE NULL"]);
}

#[test]
fn an_audit_finds_lost_history_and_the_lost_end_of_an_older_chain() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    let rest = "WITH revision_history RECURRING '@hourly' WITH SCHEDULE OPTIONS retention = '9d'";
    create(session, "memory://audited", rest);
    (0..2).for_each(|_| settle(&cluster, HOUR));
    cluster.advance(HOUR / 2);
    block_on(cluster.heartbeat());
    query(session, "DROP DATABASE shop CASCADE; CREATE DATABASE shop");
    settle(&cluster, HOUR / 2);
    assert!(query(session, STATE)[0].starts_with("ACTIVE not restorable: the revision history"));
    settle(&cluster, 2 * HOUR);
    assert!(query(session, STATE)[0].starts_with("ACTIVE the revision history"));
    let old = query(session, "SHOW BACKUPS IN 'memory://audited'").remove(0) + "/000001";
    let files = DESTINATIONS.with(|it| it.memory("audited")).unwrap();
    files.files().iter().filter(|it| it.starts_with(&old)).for_each(|it| files.remove(it));
    settle(&cluster, HOUR / 6);
    assert!(query(session, STATE)[0].contains("has lost backups"));
}

#[test]
fn a_name_that_passes_to_another_object_leaves_a_gap() {
    let swap = "ALTER DATABASE shop RENAME TO old; ALTER DATABASE other RENAME TO shop";
    let recreate = "DROP TABLE shop.t; CREATE TABLE shop.t (k INT)";
    let cases = [
        ("DATABASE shop", swap, true),
        ("TABLE shop.*", swap, true),
        ("TABLE shop.t, other.t", recreate, true),
        ("TABLE shop.*", recreate, false),
    ];
    for (nth, (objects, change, has_gap)) in cases.into_iter().enumerate() {
        let cluster = Cluster::new(1).upgraded();
        let session = &mut cluster.session(0);
        query(session, &format!("{SHOP}; CREATE DATABASE other; CREATE TABLE other.t (k INT)"));
        let rest = "WITH revision_history RECURRING '@hourly' FULL BACKUP ALWAYS";
        query(
            session,
            &format!("CREATE SCHEDULE FOR BACKUP {objects} INTO 'memory://n{nth}' {rest}"),
        );
        settle(&cluster, HOUR);
        query(session, change);
        settle(&cluster, HOUR);
        let state = query(session, STATE).concat();
        assert_eq!(state.contains("not restorable: the revision"), has_gap, "{objects}: {state}");
    }
}

#[test]
fn a_schedule_without_revision_history_misses_none() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    create(session, "memory://points", "RECURRING '@hourly' FULL BACKUP '@yearly'");
    for _ in 0..2 {
        settle(&cluster, HOUR);
        query(
            session,
            "BACKUP DATABASE shop INTO LATEST IN 'memory://points' WITH revision_history",
        );
    }
    settle(&cluster, HOUR / 6);
    assert_eq!(query(session, STATE), ["ACTIVE NULL"]);
}

#[test]
fn an_altered_schedule_keeps_its_chains_until_it_moves() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    create(session, "memory://first", "RECURRING '@hourly' FULL BACKUP ALWAYS");
    (0..3).for_each(|_| settle(&cluster, HOUR));
    let id = query(session, "SELECT id FROM [SHOW SCHEDULES]").concat();
    let mut alter = |changes: &str| {
        query(session, &format!("ALTER BACKUP SCHEDULE {id} {changes}"));
        settle(&cluster, HOUR / 10);
        assert_eq!(query(session, STATE), ["ACTIVE NULL"], "{changes}");
        ["first", "second"]
            .map(|it| query(session, &format!("SHOW BACKUPS IN 'memory://{it}'")).len())
    };
    assert_eq!(alter("SET RECURRING '@yearly', SET SCHEDULE OPTION retention = '30m'"), [2, 0]);
    assert_eq!(alter("SET SCHEDULE OPTION retention = 'forever', EXECUTE IMMEDIATELY"), [3, 0]);
    assert_eq!(alter("SET WITH encryption_passphrase = 'x', revision_history"), [4, 0]);
    assert_eq!(alter("SET SCHEDULE OPTION retention = '20m'"), [3, 0]);
    assert_eq!(alter("SET SCHEDULE OPTION retention = '1d', SET INTO 'memory://first/'"), [3, 0]);
    assert_eq!(alter("SET INTO 'memory://second', SET LABEL moved"), [3, 1]);
    let shown = "moved BACKUP DATABASE shop INTO 'memory://second' \
                 WITH encryption_passphrase = 'redacted', revision_history";
    assert_eq!(query(session, "SELECT label, command FROM [SHOW SCHEDULES]"), [shown]);
    let wrong = format!("ALTER BACKUP SCHEDULE {id} SET LABEL lost, SET RECURRING 'often'");
    assert_eq!(block_on(run(session, &wrong)).unwrap_err().code.0, "22023");
    assert_eq!(query(session, "SELECT label FROM [SHOW SCHEDULES]"), ["moved"]);
}

#[test]
fn an_audit_finds_damage_under_a_former_passphrase() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    create(session, "memory://keys", "RECURRING '@yearly' WITH SCHEDULE OPTIONS first_run = 'now'");
    settle(&cluster, Duration::ZERO);
    let id = query(session, "SELECT id FROM [SHOW SCHEDULES]").concat();
    for new in ["a", "b"] {
        let change = format!("SET WITH encryption_passphrase = '{new}'");
        query(session, &format!("ALTER BACKUP SCHEDULE {id} {change}"));
        settle(&cluster, HOUR);
    }
    assert_eq!(query(session, STATE), ["ACTIVE NULL"]);
    let files = DESTINATIONS.with(|it| it.memory("keys")).unwrap();
    let data = Vec::from_iter(files.files().into_iter().filter(|it| it.ends_with(".data")));
    for path in &data[..2] {
        files.remove(path);
        settle(&cluster, HOUR);
        assert!(query(session, STATE)[0].contains(path));
    }
}

#[test]
fn a_recovery_pauses_schedules_once_and_fails_their_running_backups() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    create(session, "memory://lost", "RECURRING '@hourly' WITH SCHEDULE OPTIONS first_run = 'now'");
    poll(&cluster);
    let epoch = cluster.local.clock().wall_nanos();
    block_on(cluster.nodes[0].backups.fence_backups(epoch)).unwrap();
    settle(&cluster, HOUR);
    assert_eq!(statuses(session), ["failed"]);
    assert!(query(session, STATE)[0].starts_with("PAUSED failed: paused by a recovery"));
    let earlier = format!("BACKUP INTO 'memory://lost' AS OF SYSTEM TIME {}", epoch - 1);
    assert!(block_on(run(session, &earlier)).unwrap_err().message.contains("may lack writes"));
    query(session, "RESUME SCHEDULES SELECT id FROM [SHOW SCHEDULES]");
    block_on(cluster.nodes[0].backups.fence_backups(epoch)).unwrap();
    settle(&cluster, Duration::ZERO);
    assert_eq!(query(session, STATE), ["ACTIVE NULL"]);
}

#[test]
fn a_new_schedule_checks_its_destination_and_its_residency() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    let sql = "CREATE SCHEDULE FOR BACKUP INTO 'memory://checked' RECURRING '@hourly'";
    let files = DESTINATIONS.with(|it| it.memory("checked")).unwrap();
    files.set_full(true);
    assert!(block_on(run(session, sql)).unwrap_err().message.contains("cannot write"));
    files.set_full(false);
    query(session, SHOP);
    query(session, "ALTER TABLE shop.t CONFIGURE ZONE USING constraints = '[+region=here]'");
    for sql in [sql, "BACKUP INTO 'memory://checked' WITH detached"] {
        let notices = block_on(run(session, sql)).unwrap().notices;
        assert!(format!("{notices:?}").contains("without a destination"), "{sql}");
    }
    settle(&cluster, HOUR);
    for (list, count) in [("JOBS", "2"), ("SCHEDULES", "1")] {
        let sql =
            format!("SELECT count(*) FROM [SHOW {list}] WHERE notices LIKE '%shop.public.t%'");
        assert_eq!(query(session, &sql), [count]);
    }
}

#[test]
fn a_backup_by_hand_continues_a_schedule_only_with_its_wildcards() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    query(session, "CREATE DATABASE d; CREATE TABLE d.a (k INT)");
    query(
        session,
        "CREATE SCHEDULE FOR BACKUP TABLE d.* INTO 'memory://narrow' WITH revision_history
         RECURRING '@hourly' WITH SCHEDULE OPTIONS first_run = 'now'",
    );
    settle(&cluster, Duration::from_secs(60));
    query(session, "CREATE TABLE d.b (k INT)");
    for tables in ["d.a", "d.public.*"] {
        let backup = format!("BACKUP TABLE {tables} INTO LATEST IN 'memory://narrow'");
        let error = block_on(run(session, &backup)).unwrap_err();
        assert_eq!(error.code.0, "55000", "{tables}: {error:?}");
    }
    query(session, "BACKUP TABLE d.* INTO LATEST IN 'memory://narrow'");
}

#[test]
fn a_backup_is_canceled_at_its_deadline() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    let rest = "RECURRING '@yearly' WITH SCHEDULE OPTIONS first_run = 'now', deadline = '1h'";
    create(session, "memory://late", rest);
    poll(&cluster);
    query(session, "PAUSE JOBS SELECT job_id FROM [SHOW JOBS] WHERE job_type = 'BACKUP'");
    settle(&cluster, HOUR);
    assert_eq!(statuses(session), ["canceled"]);
    let state = "ACTIVE failed: the backup did not finish before its deadline";
    assert_eq!(query(session, STATE), [state]);
    assert_eq!(block_on(cluster.nodes[0].backups.backup_health()).unwrap().status.failures, 1);
}

#[test]
fn a_schedule_stops_when_its_owner_loses_the_privilege() {
    let cluster = Cluster::new(1).upgraded();
    let root = &mut cluster.session(0);
    query(root, "CREATE USER ann CREATEDB; GRANT SYSTEM BACKUP TO ann");
    query(root, "CREATE EXTERNAL CONNECTION c AS 'memory://owned'");
    create(&mut cluster.login(0, "ann", "defaultdb"), "external://c", "RECURRING '@hourly'");
    let dropped = block_on(run(root, "DROP EXTERNAL CONNECTION c"));
    assert_eq!(dropped.unwrap_err().code.0, "2BP01");
    settle(&cluster, HOUR);
    query(root, "REVOKE SYSTEM BACKUP FROM ann");
    settle(&cluster, HOUR);
    assert_eq!(statuses(root), ["succeeded"]);
    let state = "ACTIVE failed: user ann does not have BACKUP system privilege";
    assert_eq!(query(root, STATE), [state]);
    query(root, "ALTER TABLE shop.t OWNER TO root; ALTER DATABASE shop OWNER TO root");
    query(root, "DROP USER ann");
    settle(&cluster, HOUR / 6);
    assert!(query(root, STATE)[0].contains("the owner of the schedule was dropped"));
    let id = query(root, "SELECT id FROM [SHOW SCHEDULES]").concat();
    query(root, &format!("ALTER BACKUP SCHEDULE {id} EXECUTE IMMEDIATELY"));
    settle(&cluster, Duration::ZERO);
    assert_eq!(query(root, "SELECT owner, state FROM [SHOW SCHEDULES]"), ["root NULL"]);
}

#[test]
fn a_restored_schedule_is_paused() {
    let (source, target) = (Cluster::new(1).upgraded(), Cluster::new(1).upgraded());
    let (session, restored) = (&mut source.session(0), &mut target.session(0));
    create(session, "memory://source", "RECURRING '@hourly'");
    query(session, "BACKUP INTO 'memory://cluster'");
    query(restored, "RESTORE FROM LATEST IN 'memory://cluster'");
    settle(&target, HOUR);
    assert_eq!(query(restored, STATE), ["PAUSED restored from a backup"]);
    query(restored, "RESUME SCHEDULES SELECT id FROM [SHOW SCHEDULES]");
    settle(&target, Duration::ZERO);
    assert_eq!(statuses(restored), ["succeeded"]);
}

#[test]
fn a_cluster_does_not_take_the_backup_of_its_clone_for_latest() {
    let source = Cluster::new(1).upgraded();
    query(&mut source.session(0), &format!("{SHOP}; BACKUP INTO 'memory://cloned'"));
    let clone = source.successor();
    query(&mut clone.session(0), "RESTORE FROM LATEST IN 'memory://cloned'");
    query(&mut clone.session(0), "BACKUP INTO 'memory://cloned'");
    let restore = "RESTORE DATABASE shop FROM LATEST IN 'memory://cloned' WITH new_db_name = 'c'";
    let refused = block_on(run(&mut source.session(0), restore)).unwrap_err();
    assert!(refused.message.contains("is of another cluster"), "{refused}");
    query(&mut clone.session(0), restore);
}

#[test]
fn wrong_schedules_are_refused() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    for (rest, expected) in [
        ("'often'", "22023"),
        ("'0 0 31 2 *'", "22023"),
        ("'@daily' FULL BACKUP 'seldom'", "22023"),
        ("'@daily' WITH SCHEDULE OPTIONS retention = '-1 day'", "22023"),
        ("'@daily' WITH SCHEDULE OPTIONS first_run = 'soon'", "22023"),
        ("'@daily' WITH SCHEDULE OPTIONS on_execution_failure = 'ignore'", "22023"),
        ("'@daily' WITH SCHEDULE OPTIONS on_previous_running = 'start'", "0A000"),
    ] {
        let sql = format!("CREATE SCHEDULE FOR BACKUP INTO 'memory://wrong' RECURRING {rest}");
        assert_eq!(block_on(run(session, &sql)).unwrap_err().code.0, expected, "{sql}");
    }
    let sql = "CREATE SCHEDULE IF NOT EXISTS s FOR BACKUP INTO 'memory://wrong' RECURRING '@daily'";
    assert_eq!([query(session, sql).len(), query(session, sql).len()], [1, 0]);
    assert_eq!(query(session, "SELECT full_recurrence FROM [SHOW SCHEDULES]"), ["@weekly"]);
}

#[test]
fn a_backup_by_hand_that_does_not_start_counts_as_failed() {
    let cluster = Cluster::new(1).upgraded();
    let backup = "BACKUP INTO LATEST IN 'memory://empty'";
    block_on(crate::harness::run(&mut cluster.session(0), backup)).unwrap_err();
    assert_eq!(block_on(cluster.nodes[0].backups.backup_health()).unwrap().status.failures, 1);
}

#[test]
fn the_next_run_does_not_hide_a_loss_in_the_current_chain() {
    for (name, lost) in [("whole", "/"), ("end", "/000001")] {
        let cluster = Cluster::new(1).upgraded();
        let session = &mut cluster.session(0);
        create(session, &format!("memory://{name}"), "RECURRING '@hourly'");
        (0..2).for_each(|_| settle(&cluster, HOUR));
        let lost = query(session, &format!("SHOW BACKUPS IN 'memory://{name}'")).remove(0) + lost;
        let files = DESTINATIONS.with(|it| it.memory(name)).unwrap();
        files.files().iter().filter(|it| it.starts_with(&lost)).for_each(|it| files.remove(it));
        let restore = format!(
            "RESTORE DATABASE shop FROM LATEST IN 'memory://{name}' WITH new_db_name = 'x'"
        );
        block_on(crate::harness::run(session, &restore)).unwrap_err();
        settle(&cluster, HOUR);
        settle(&cluster, HOUR / 6);
        assert!(query(session, STATE)[0].contains("has lost backups"), "{name}");
    }
}

#[test]
fn a_run_that_outlives_its_schedule_leaves_no_protection() {
    let cluster = Cluster::new(1).upgraded();
    let (session, node) = (&mut cluster.session(0), &cluster.nodes[0]);
    create(session, "memory://gone", "RECURRING '@hourly' WITH SCHEDULE OPTIONS first_run = 'now'");
    let task = block_on(node.backups.poll_schedules()).unwrap().remove(0);
    query(session, "DROP SCHEDULES SELECT id FROM [SHOW SCHEDULES]");
    drop(block_on(node.backups.run_schedule_task(task)));
    run_jobs(&cluster);
    assert_eq!(query(session, "SHOW BACKUPS IN 'memory://gone'").len(), 1);
    assert_eq!(query(session, "SELECT count(*) FROM crdb_internal.protected_timestamps"), ["0"]);
}

#[test]
fn a_backup_by_hand_has_the_history_that_its_schedule_was_just_given() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    create(session, "memory://set", "RECURRING '@hourly'");
    settle(&cluster, HOUR);
    let id = query(session, "SELECT id FROM [SHOW SCHEDULES]").concat();
    query(session, &format!("ALTER BACKUP SCHEDULE {id} SET WITH revision_history"));
    cluster.advance(Duration::from_secs(1));
    let at = query(session, "SELECT now()").concat();
    query(session, "BACKUP DATABASE shop INTO LATEST IN 'memory://set'");
    let restore = "RESTORE DATABASE shop FROM LATEST IN 'memory://set' AS OF SYSTEM TIME";
    query(session, &format!("{restore} '{at}' WITH new_db_name = 'old'"));
    assert_eq!(query(session, "TABLE old.t"), ["1"]);
}

#[test]
fn a_retention_covers_the_longest_year_and_month() {
    let cluster = Cluster::new(1).upgraded();
    let session = &mut cluster.session(0);
    let rest = "RECURRING '@daily' WITH SCHEDULE OPTIONS retention = '1 year 1 month 1 day'";
    create(session, "memory://year", rest);
    assert_eq!(query(session, "SELECT retention = '398 days' FROM [SHOW SCHEDULES]"), ["t"]);
}
