//! Policies, privileges and the settings of roles after a restore.

use futures::FutureExt as _;

use crate::access::{cluster, code, must};
use crate::harness::{block_on, poll_for, rows, run};

#[test]
fn a_policy_without_its_other_table_passes_no_row_until_it_is_repaired() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE m AS SELECT 1 AS k; GRANT SELECT ON m TO alice;
         ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY everybody ON t USING (true);
         CREATE POLICY p ON t AS RESTRICTIVE USING (k IN (SELECT k FROM m));
         BACKUP TABLE t INTO 'memory://b'; DROP TABLE t",
    );
    let restore = "RESTORE TABLE t FROM LATEST IN 'memory://b' WITH grants";
    assert_eq!(code(&mut root, restore), "2BP01");
    let restored = block_on(run(&mut root, &format!("{restore}, skip_missing_policies"))).unwrap();
    let mut alice = cluster.login(1, "alice", "");
    assert_eq!(must(&mut alice, "SELECT count(*) FROM t"), ["0"]);
    let clause =
        restored.notices.iter().find_map(|it| it.message.split_once("and was ")).unwrap().1;
    must(&mut root, &format!("ALTER POLICY p ON t {clause}"));
    assert_eq!(must(&mut alice, "TABLE t"), ["1"]);
}

#[test]
fn a_database_is_restored_with_the_defaults_of_its_roles() {
    for backup in ["BACKUP", "BACKUP DATABASE d"] {
        let (_cluster, mut root) = cluster();
        must(&mut root, "CREATE DATABASE d; ALTER ROLE bob IN DATABASE d SET app.tenant = '7'");
        must(&mut root, &format!("GRANT admin TO bob; {backup} INTO 'memory://b'"));
        must(&mut root, "REVOKE admin FROM bob; DROP DATABASE d");
        must(&mut root, "RESTORE DATABASE d FROM LATEST IN 'memory://b' WITH grants");
        let state = "SELECT setconfig, pg_has_role('bob', 'admin', 'member')
            FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase";
        assert_eq!(must(&mut root, state), ["{app.tenant=7} f"], "{backup}");
    }
}

#[test]
fn a_cluster_restore_adds_to_the_connections_and_defaults_of_the_target() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE EXTERNAL CONNECTION c AS 'memory://c'; GRANT USAGE ON EXTERNAL CONNECTION c TO bob;
         GRANT BACKUP ON DATABASE defaultdb TO bob; ALTER ROLE bob SET app.a = '1';
         BACKUP INTO 'memory://b'; DROP TABLE t; REVOKE USAGE ON EXTERNAL CONNECTION c FROM bob;
         ALTER ROLE bob RESET ALL; ALTER ROLE bob SET app.b = '2';
         RESTORE FROM LATEST IN 'memory://b'",
    );
    must(&mut cluster.login(1, "bob", ""), "BACKUP DATABASE defaultdb INTO 'external://c'");
    assert_eq!(must(&mut root, "SELECT setconfig FROM pg_db_role_setting"), ["{app.a=1,app.b=2}"]);
}

#[test]
fn a_restore_names_the_views_that_it_takes_from_their_owners() {
    for (option, expected) in [("", 1), ("WITH grants", 0)] {
        let (_cluster, mut root) = cluster();
        must(
            &mut root,
            "CREATE VIEW own AS TABLE t; CREATE VIEW v AS TABLE t; ALTER VIEW v OWNER TO bob;
             BACKUP TABLE t, own, v INTO 'memory://b'; DROP TABLE t CASCADE",
        );
        let restore = format!("RESTORE TABLE t, own, v FROM LATEST IN 'memory://b' {option}");
        let notices = block_on(run(&mut root, &restore)).unwrap().notices;
        let warnings = notices.iter().filter(|it| it.message.contains("had another owner"));
        assert_eq!(warnings.count(), expected, "{option}");
    }
}

#[test]
fn a_cluster_restore_keeps_a_revocation_on_a_connection_during_its_publication() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE EXTERNAL CONNECTION c AS 'memory://c'; GRANT USAGE ON EXTERNAL CONNECTION c TO alice;
         GRANT BACKUP ON DATABASE defaultdb TO bob; COMMENT ON DATABASE defaultdb IS 'old';
         BACKUP INTO 'memory://b'; DROP TABLE t; COMMENT ON DATABASE defaultdb IS NULL;
         REVOKE USAGE ON EXTERNAL CONNECTION c FROM alice; GRANT USAGE ON EXTERNAL CONNECTION c TO bob",
    );
    let [mut holder, mut restorer] = [1, 0].map(|it| cluster.session(it));
    must(
        &mut holder,
        "SET autocommit_before_ddl = off; BEGIN; COMMENT ON DATABASE defaultdb IS 'x'",
    );
    let mut restore = rows(&mut restorer, "RESTORE FROM LATEST IN 'memory://b'").boxed();
    let publishing = "SELECT 1 FROM [SHOW JOBS] WHERE running_status = 'publishing'";
    while must(&mut root, publishing).is_empty() {
        assert!(poll_for(&mut restore, 20).is_none());
    }
    must(&mut root, "REVOKE USAGE ON EXTERNAL CONNECTION c FROM bob");
    must(&mut holder, "ROLLBACK");
    block_on(restore);
    let backup = "BACKUP DATABASE defaultdb INTO 'external://c'";
    assert_eq!(code(&mut cluster.login(1, "bob", ""), backup), "42501");
}

#[test]
fn the_restore_of_a_user_who_is_dropped_meanwhile_does_not_run_as_root() {
    for polls in (0..24).step_by(2) {
        let (cluster, mut root) = cluster();
        must(
            &mut root,
            "CREATE EXTERNAL CONNECTION c AS 'memory://c'; BACKUP DATABASE defaultdb INTO 'external://c';
             GRANT SYSTEM RESTORE, CREATEDB TO readers; GRANT USAGE ON EXTERNAL CONNECTION c TO readers",
        );
        let mut alice = cluster.login(1, "alice", "");
        let sql = "RESTORE DATABASE defaultdb FROM LATEST IN 'external://c' WITH grants, new_db_name = 'd'";
        let mut restore = run(&mut alice, sql).boxed();
        let outcome = poll_for(&mut restore, polls).unwrap_or_else(|| {
            must(&mut root, "DROP USER alice");
            block_on(restore)
        });
        assert_eq!(outcome.unwrap_err().code.0, "42501", "after {polls} polls");
    }
}
