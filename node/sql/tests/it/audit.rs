//! The records of the audit log.

use std::sync::Arc;

use crdb_sql::CancelFlag;
use crdb_sqlfront::ast::Statement;
use crdb_value::Json;
use expect_test::expect;

use crate::access::{cluster, code, must};
use crate::harness::{Cluster, block_on};

/// Takes the records, and shows the fields that do not change from run to run.
fn records(cluster: &Cluster) -> String {
    let [trail, _] = cluster.audit_log.take().unwrap_or_default();
    let line = |line: &str| {
        let Ok(Json::Object(mut fields)) = crdb_value::json::parse(line) else { panic!("{line}") };
        for field in
            ["Timestamp", "SessionID", "ClientAddress", "DatabaseName", "Statement", "Role"]
        {
            assert!(fields.remove(field).is_some(), "{line} has no {field}");
        }
        format!("{}\n", Json::Object(fields)).replace(['"', '{', '}'], "")
    };
    trail.lines.lines().map(line).collect()
}

#[test]
fn changes_and_refusals_name_their_roles_objects_and_privileges() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "GRANT SELECT (k), UPDATE ON t TO CURRENT_USER, public; ALTER TABLE t RENAME TO u",
    );
    must(&mut root, "CREATE DATABASE d; DROP DATABASE d; TRUNCATE u; CREATE INDEX i ON u (k)");
    must(&mut root, "SET autocommit_before_ddl = off; BEGIN; CREATE TABLE undone (); ROLLBACK");
    must(
        &mut root,
        "BEGIN; CREATE TABLE kept (); REVOKE CONNECT ON DATABASE defaultdb FROM public; COMMIT",
    );
    assert!(block_on(cluster.login(1, "bob", "").check_database()).is_err());
    must(&mut root, "GRANT CONNECT ON DATABASE defaultdb TO bob");
    for sql in ["DELETE FROM u", "DROP TABLE u", "CREATE USER x PASSWORD 'secret'"] {
        assert_eq!(code(&mut cluster.login(1, "bob", ""), sql), "42501");
    }
    expect![[r#"
        EventType: ddl, Objects: [defaultdb.public.t], Tag: CREATE TABLE, User: root
        CreatedRoles: [readers], EventType: create_role, Roles: [readers], User: root
        CreatedRoles: [alice], EventType: create_role, GrantedRoles: [readers], Roles: [alice, readers], User: root
        CreatedRoles: [bob], EventType: create_role, Roles: [bob], User: root
        Action: GRANT, EventType: change_table_privilege, Objects: [defaultdb.public.t], Privileges: [SELECT], Roles: [readers], User: root
        Action: GRANT, EventType: change_table_privilege, Objects: [defaultdb.public.t], Privileges: [SELECT (k), UPDATE], Roles: [public, root], User: root
        EventType: ddl, Objects: [defaultdb.public.t, defaultdb.public.u], Tag: ALTER TABLE, User: root
        EventType: ddl, Objects: [d], Tag: CREATE DATABASE, User: root
        EventType: ddl, Objects: [d], Tag: DROP DATABASE, User: root
        EventType: ddl, Objects: [defaultdb.public.u], Tag: TRUNCATE, User: root
        EventType: ddl, Objects: [defaultdb.public.u], Tag: CREATE INDEX, User: root
        ChangeType: ddl, EventType: uncommitted_change, Objects: [defaultdb.public.undone], Tag: CREATE TABLE, User: root
        Action: REVOKE, EventType: change_database_privilege, Objects: [defaultdb], Privileges: [CONNECT], Roles: [public], User: root
        EventType: ddl, Objects: [defaultdb.public.kept], Tag: CREATE TABLE, User: root
        ErrorText: permission denied for database defaultdb, EventType: connection_denied, Objects: [defaultdb], Privileges: [CONNECT], SQLSTATE: 42501, User: bob
        Action: GRANT, EventType: change_database_privilege, Objects: [defaultdb], Privileges: [CONNECT], Roles: [bob], User: root
        ErrorText: permission denied for table u, EventType: statement_denied, Objects: [defaultdb.public.u], Privileges: [DELETE], SQLSTATE: 42501, User: bob
        ErrorText: must be owner of table u, EventType: statement_denied, Objects: [defaultdb.public.u], Privileges: [OWNER], SQLSTATE: 42501, User: bob
        ErrorText: permission denied to manage roles, EventType: statement_denied, Privileges: [CREATEROLE], SQLSTATE: 42501, User: bob
    "#]].assert_eq(&records(&cluster));
}

#[test]
fn drops_by_owner_and_interrupted_changes_are_recorded() {
    let (cluster, mut root) = cluster();
    must(&mut root, "CREATE TABLE b (); ALTER TABLE b OWNER TO bob");
    drop(records(&cluster));
    must(&mut cluster.login(1, "bob", ""), "DROP OWNED BY bob");
    let mut reader = cluster.session(1);
    must(&mut reader, "BEGIN; TABLE t");
    must(&mut root, "SET statement_timeout = '1s'");
    assert_ne!(code(&mut root, "DROP TABLE t"), "ok");
    expect![[r#"
        EventType: ddl, Objects: [defaultdb.public.b], Tag: DROP OWNED, User: bob
        EventType: ddl, Objects: [defaultdb.public.t], SQLSTATE: 40003, Tag: DROP TABLE, User: root
    "#]]
    .assert_eq(&records(&cluster));
}

#[test]
fn restores_keep_audit_settings() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "ALTER TABLE t AUDIT SET READ; ALTER ROLE root AUDIT SET WRITE; BACKUP INTO 'memory://b'",
    );
    must(&mut root, "RESTORE TABLE t FROM LATEST IN 'memory://b' WITH new_table_name = 'u'");
    let audited = "SELECT name FROM crdb_internal.audit_settings ORDER BY 1";
    assert_eq!(must(&mut root, audited), ["defaultdb.public.t", "defaultdb.public.u", "root"]);
    must(
        &mut root,
        "DROP TABLE t, u; DROP USER alice, bob, readers; ALTER ROLE root AUDIT SET READ",
    );
    must(&mut root, "RESTORE FROM LATEST IN 'memory://b'");
    assert_eq!(must(&mut root, audited), ["defaultdb.public.t", "root"]);
    assert_eq!(must(&mut root, "TABLE crdb_internal.audit_settings")[0], "role root t t");
    drop(cluster);
}

#[test]
fn a_long_statement_hides_no_grantee_and_a_refused_one_no_password() {
    let (cluster, mut root) = cluster();
    let padding = "p".repeat(63);
    must(&mut root, &format!("CREATE ROLE {padding}"));
    assert_eq!(
        code(&mut cluster.login(1, "bob", ""), "ALTER USER alice PASSWORD 'hunter2'"),
        "42501"
    );
    assert!(!cluster.audit_log.take().unwrap()[0].lines.contains("hunter2"));
    must(&mut root, &format!("GRANT admin TO {} bob", format!("{padding},").repeat(300)));
    assert!(records(&cluster).contains(&format!("Roles: [admin, bob, {padding}]")));
    let logged =
        "SELECT info::JSONB->'Roles'->>1 FROM system.eventlog WHERE \"eventType\" = 'grant_role'";
    assert_eq!(must(&mut root, logged), ["bob"]);
}

#[test]
fn the_accesses_of_chosen_tables_and_roles_are_recorded() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE child (k INT REFERENCES t ON DELETE CASCADE); CREATE VIEW v AS TABLE child;
         GRANT readers TO bob; CREATE ROLE watched; GRANT watched TO bob;
         ALTER TABLE child AUDIT SET READ WRITE; ALTER ROLE watched AUDIT SET READ;
         ALTER TABLE child OWNER TO alice; ALTER TABLE child ADD w INT",
    );
    let settings = must(&mut root, "TABLE crdb_internal.audit_settings");
    assert_eq!(settings, ["role watched t f", "table defaultdb.public.child t t"]);
    drop(records(&cluster));
    must(&mut cluster.login(1, "alice", ""), "TABLE t; INSERT INTO child VALUES (1)");
    must(&mut cluster.login(1, "bob", ""), "SET ROLE readers; TABLE t");
    must(&mut root, "TABLE v; DELETE FROM t; ALTER TABLE child AUDIT SET OFF; TABLE v");
    expect![[r#"
        Access: [WRITE], EventType: table_access, Objects: [defaultdb.public.child], Privileges: [INSERT], User: alice
        Access: [READ], EventType: table_access, Objects: [defaultdb.public.t], Privileges: [SELECT], User: bob
        Access: [READ], EventType: table_access, Objects: [defaultdb.public.child], Privileges: [SELECT], User: root
        Access: [WRITE], EventType: table_access, Objects: [defaultdb.public.child], User: root
        EventType: change_audit_setting, Objects: [defaultdb.public.child], User: root
    "#]].assert_eq(&records(&cluster));
}

#[test]
fn the_record_of_an_execute_has_the_prepared_statement() {
    let (cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t AUDIT SET READ; PREPARE p AS SELECT k FROM t WHERE k = $1");
    drop(records(&cluster));
    must(&mut root, "EXECUTE p (1); TABLE t");
    expect![[r#"
        Access: [READ], EventType: table_access, Objects: [defaultdb.public.t], PreparedStatement: PREPARE p AS SELECT k FROM t WHERE k = $1, Privileges: [SELECT], User: root
        Access: [READ], EventType: table_access, Objects: [defaultdb.public.t], Privileges: [SELECT], User: root
    "#]].assert_eq(&records(&cluster));
}

#[test]
fn a_row_in_an_error_is_a_read() {
    let (cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t AUDIT SET READ");
    drop(records(&cluster));
    assert_eq!(
        ["2", "NULL"].map(|it| code(&mut root, &format!("UPDATE t SET k = {it}"))),
        ["ok", "23502"]
    );
    expect![[r#"
        Access: [READ], EventType: table_access, Objects: [defaultdb.public.t], Privileges: [SELECT], User: root
    "#]].assert_eq(&records(&cluster));
}

#[test]
fn an_uncommitted_change_hides_no_access_and_is_recorded() {
    for (audited, change) in [
        ("TABLE t", "ALTER TABLE t AUDIT SET OFF; TABLE t"),
        ("TABLE t", "ALTER TABLE t RENAME TO u; TABLE u"),
        ("ROLE readers", "ALTER ROLE readers AUDIT SET OFF; TABLE t"),
        ("ROLE readers", "REVOKE readers FROM alice; TABLE t"),
    ] {
        for end in ["ROLLBACK", "ROLLBACK TO s; COMMIT"] {
            let (cluster, mut root) = cluster();
            must(&mut root, &format!("GRANT admin TO alice; ALTER {audited} AUDIT SET READ"));
            drop(records(&cluster));
            let mut alice = cluster.login(1, "alice", "");
            must(&mut alice, "SET autocommit_before_ddl = off; BEGIN; SAVEPOINT s");
            must(&mut alice, &format!("{change}; {end}"));
            let all = records(&cluster);
            for part in ["table_access, Objects: [defaultdb.public.t", "uncommitted_change"] {
                assert_eq!(all.matches(part).count(), 1, "{change}; {end}: {all}");
            }
        }
    }
}

#[test]
fn a_revalidation_records_its_refusal_and_no_access() {
    let (cluster, mut root) = cluster();
    let (mut alice, flag) = (cluster.login(1, "alice", ""), CancelFlag::new());
    let parsed = Arc::new(crdb_sqlfront::parse("TABLE t").unwrap().remove(0));
    let prepared = block_on(alice.prepare(&parsed, &[])).unwrap();
    must(&mut root, "ALTER TABLE t AUDIT SET READ WRITE");
    drop(records(&cluster));
    block_on(alice.revalidate(&prepared, &flag)).unwrap();
    assert_eq!(records(&cluster), "");
    must(&mut root, "REVOKE readers FROM alice");
    assert!(block_on(alice.revalidate(&prepared, &flag)).is_err());
    assert_eq!(records(&cluster).matches("statement_denied").count(), 1);
}

#[test]
fn the_error_of_a_deferred_key_counts_as_a_read() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE p (s TEXT PRIMARY KEY); INSERT INTO p VALUES ('secret');
         CREATE TABLE c (s TEXT REFERENCES p DEFERRABLE INITIALLY DEFERRED);
         INSERT INTO c TABLE p; ALTER TABLE p AUDIT SET READ; BEGIN; DELETE FROM p",
    );
    assert!(!records(&cluster).contains("table_access"));
    assert_eq!(code(&mut root, "COMMIT"), "23503");
    assert!(records(&cluster).contains("table_access, Objects: [defaultdb.public.p]"));
}

#[test]
fn a_failed_change_of_a_connection_is_recorded_without_its_secret() {
    let (cluster, mut root) = cluster();
    must(&mut root, "CREATE EXTERNAL CONNECTION c AS 'memory://c'");
    let again = "CREATE EXTERNAL CONNECTION c AS 'memory://c?AWS_SECRET_ACCESS_KEY=s3cret'";
    let code = code(&mut root, again);
    let [trail, _] = cluster.audit_log.take().unwrap();
    let last = trail.lines.lines().last().unwrap();
    assert!(last.contains(&format!("\"{code}\"")) && !last.contains("s3cret"), "{last}");
}

#[test]
fn a_row_in_the_error_of_a_nested_write_is_a_read() {
    let (cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t AUDIT SET READ");
    let create = "CREATE TABLE x AS WITH u AS (UPDATE t SET k = NULL RETURNING 1 AS n) TABLE u";
    assert_eq!(code(&mut root, create), "23502");
    assert!(records(&cluster).contains("table_access, Objects: [defaultdb.public.t]"));
}

#[test]
fn a_copy_is_checked_and_recorded_before_its_first_row() {
    let (cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t ADD v INT; GRANT INSERT (k) ON t TO bob");
    must(&mut root, "ALTER TABLE t AUDIT SET WRITE");
    for (column, event) in [("k", "table_access"), ("v", "statement_denied")] {
        drop(records(&cluster));
        let parsed = crdb_sqlfront::parse(&format!("COPY t ({column}) FROM STDIN")).unwrap();
        let Statement::Copy(copy) = &parsed[0].statement else { panic!("not a COPY") };
        assert_eq!(block_on(cluster.login(1, "bob", "").copy_in(copy)).is_ok(), column == "k");
        assert!(records(&cluster).contains(event), "{column}");
    }
}
