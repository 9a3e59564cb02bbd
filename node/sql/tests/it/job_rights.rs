//! The control of jobs by users who have lost the rights with which they started them.

use crdb_sql::Session;
use futures::FutureExt as _;

use crate::access::{cluster, code, must};
use crate::harness::{block_on, poll_for, run};

/// Checks that `user` can delay its job only until `revocation`, and can cancel it afterwards.
fn check_control(root: &mut Session, user: &mut Session, revocation: &str) {
    let id = must(user, "SELECT job_id FROM [SHOW JOBS]").concat();
    let control = |verb: &str| code(user, &format!("{verb} JOB {id}"));
    assert_eq!(["PAUSE", "RESUME", "PAUSE"].map(control), ["ok"; 3], "{revocation}");
    must(root, "SELECT pg_advisory_lock(1)");
    let delayed = format!("RESUME JOBS SELECT {id} WHERE pg_advisory_lock(1) IS NOT NULL");
    let mut delayed = run(user, &delayed).boxed();
    assert!(poll_for(&mut delayed, 30).is_none());
    must(root, &format!("{revocation}; SELECT pg_advisory_unlock(1)"));
    assert_eq!(block_on(delayed).unwrap_err().code.0, "42501", "{revocation}");
    must(user, &format!("CANCEL JOB {id}"));
}

#[test]
fn a_former_owner_cannot_continue_its_schema_change() {
    let (cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t OWNER TO readers");
    let [mut writer, mut changer, mut alice] = [(); 3].map(|()| cluster.login(1, "alice", ""));
    must(&mut writer, "BEGIN; INSERT INTO t VALUES (2)");
    let mut change = run(&mut changer, "ALTER TABLE t ALTER k TYPE TEXT").boxed();
    assert!(poll_for(&mut change, 200).is_none());
    check_control(&mut root, &mut alice, "REVOKE readers FROM alice");
    let [trail, _] = cluster.audit_log.take().unwrap();
    assert_eq!(trail.lines.matches("control_job").count(), 4);
}

#[test]
fn a_backup_or_restore_needs_its_rights_to_continue() {
    let backup =
        ("BACKUP ON DATABASE defaultdb", "BACKUP TABLE t INTO 'external://c/own' WITH detached");
    let restore = |what, option| {
        format!("RESTORE {what} FROM LATEST IN 'external://c' WITH detached, {option}")
    };
    let table = ("SYSTEM RESTORE", &*restore("TABLE t", "into_db = 'd'"));
    let database =
        ("SYSTEM RESTORE, CREATEDB", &*restore("DATABASE defaultdb", "new_db_name = 'e'"));
    for ((right, start), revocation) in [
        (backup, "REVOKE BACKUP ON DATABASE defaultdb FROM bob"),
        (backup, "REVOKE USAGE ON EXTERNAL CONNECTION c FROM bob"),
        (table, "REVOKE SYSTEM RESTORE FROM bob"),
        (table, "ALTER DATABASE d OWNER TO alice"),
        (database, "REVOKE SYSTEM CREATEDB FROM bob"),
    ] {
        let (cluster, mut root) = cluster();
        must(
            &mut root,
            "CREATE EXTERNAL CONNECTION c AS 'memory://c'; GRANT USAGE ON EXTERNAL CONNECTION c TO bob;
             BACKUP DATABASE defaultdb INTO 'external://c'; CREATE DATABASE d OWNER bob",
        );
        must(&mut root, &format!("GRANT {right} TO bob"));
        let mut bob = cluster.login(1, "bob", "");
        must(&mut bob, start);
        check_control(&mut root, &mut bob, revocation);
    }
}
