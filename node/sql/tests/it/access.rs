//! Users and privileges across nodes and sessions, and the calls for the rest of the node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use crdb_auth::Verifier;
use crdb_proto::admin::{
    ApplyDatabaseRequest, ApplyUserRequest, DropUserRequest, Grant, GrantTarget,
};
use crdb_sql::{Actor, CancelFlag, Session, SessionArgs, SystemPrivilege};
use futures::FutureExt as _;

use crate::harness::{Cluster, block_on, poll_for, rows, run, run_params};

pub(crate) fn must(session: &mut Session, script: &str) -> Vec<String> {
    block_on(rows(session, script))
}

pub(crate) fn code(session: &mut Session, sql: &str) -> &'static str {
    block_on(run(session, sql)).map_or_else(|error| error.code.0, |_| "ok")
}

/// Returns two nodes, and a session of root on the first. Alice may read `t` through a role.
pub(crate) fn cluster() -> (Arc<Cluster>, Session) {
    let cluster = Cluster::new(2).upgraded();
    let mut root = cluster.session(0);
    must(
        &mut root,
        "CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1); CREATE ROLE readers;
         CREATE USER alice IN ROLE readers; CREATE USER bob; GRANT SELECT ON t TO readers",
    );
    (cluster, root)
}

#[test]
fn a_revocation_holds_at_once_in_an_open_transaction_on_another_node() {
    for revocation in [
        "REVOKE SELECT ON t FROM readers",
        "REVOKE readers FROM alice",
        "REVOKE CONNECT ON DATABASE defaultdb FROM public",
        "DROP USER alice",
        "DROP USER alice; CREATE USER alice IN ROLE readers",
    ] {
        for begin in ["BEGIN", "SET ROLE readers; BEGIN", "BEGIN AS OF SYSTEM TIME '-1ms'"] {
            let (cluster, mut root) = cluster();
            cluster.advance(Duration::from_millis(10));
            let (mut alice, flag) = (cluster.login(1, "alice", ""), CancelFlag::new());
            must(&mut alice, begin);
            let parsed = Arc::new(crdb_sqlfront::parse("SELECT k FROM t").unwrap().remove(0));
            let prepared = Arc::new(block_on(alice.prepare(&parsed, &[])).unwrap());
            block_on(alice.execute(&prepared, &[], &flag, true)).unwrap();
            must(&mut root, revocation);
            let error = block_on(alice.execute(&prepared, &[], &flag, true)).unwrap_err();
            assert_eq!(error.code.0, "42501", "{begin}, then {revocation}");
        }
    }
}

#[test]
fn a_revocation_waits_until_a_node_that_it_cannot_reach_has_expired() {
    let (cluster, mut root) = cluster();
    let mut alice = cluster.login(1, "alice", "");
    cluster.down[1].store(true, Ordering::Relaxed);
    must(&mut root, "REVOKE SELECT ON t FROM readers");
    assert_eq!(code(&mut alice, "SELECT k FROM t"), "57P03");
    assert_eq!(code(&mut alice, "SELECT k FROM t AS OF SYSTEM TIME '-1s'"), "57P03");
}

#[test]
fn a_plan_that_another_user_cached_is_checked_for_each_user() {
    let (cluster, mut root) = cluster();
    let (text, flag) =
        ("SELECT current_user, has_table_privilege('t', 'insert') FROM t", CancelFlag::new());
    let parsed = Arc::new(crdb_sqlfront::parse(text).unwrap().remove(0));
    let prepared = Arc::new(block_on(root.prepare(&parsed, &[])).unwrap());
    root.cache(text, &[], &prepared);
    let outcome = |user| {
        let mut session = cluster.login(0, user, "");
        drop(block_on(session.refresh_names()).unwrap());
        let cached = session.cached(text, &[]).unwrap();
        let result = block_on(session.execute(&cached, &[], &flag, true));
        result.map_or_else(
            |error| error.code.to_string(),
            |it| crate::harness::row_texts(&session, &it).concat(),
        )
    };
    assert_eq!(["alice", "bob", "root"].map(outcome), ["alice f", "42501", "root t"]);
}

#[test]
fn only_an_admin_reads_the_past_of_a_dropped_table() {
    let (cluster, mut root) = cluster();
    cluster.advance(Duration::from_millis(10));
    let time = must(&mut root, "SELECT cluster_logical_timestamp()").concat();
    let (query, mut alice) =
        (format!("SELECT k FROM t AS OF SYSTEM TIME {time}"), cluster.login(1, "alice", ""));
    assert_eq!(code(&mut alice, &query), "ok");
    must(&mut root, "DROP TABLE t");
    assert_eq!([code(&mut alice, &query), code(&mut root, &query)], ["42501", "ok"]);
}

#[test]
fn a_schema_change_is_authorized_at_the_version_that_it_changes() {
    let mut outcomes = std::collections::BTreeSet::new();
    for polls in 0..40 {
        let (cluster, mut root) = cluster();
        let mut bob = cluster.login(1, "bob", "");
        let mut dropping = run(&mut bob, "DROP TABLE IF EXISTS new").boxed();
        let early = poll_for(&mut dropping, polls);
        must(&mut root, "CREATE TABLE new (k INT)");
        outcomes.insert(early.unwrap_or_else(|| block_on(dropping)).is_ok());
        assert_eq!(code(&mut root, "SELECT k FROM new"), "ok", "after {polls} polls");
    }
    assert_eq!(outcomes.len(), 2, "the DROP ended both before and after the CREATE");
}

#[test]
fn a_name_without_a_role_has_all_rights_only_without_authentication() {
    let (cluster, mut root) = cluster();
    let insecure = |user: &str| {
        let args = SessionArgs { user: user.to_owned(), ..SessionArgs::default() };
        Session::new(Arc::clone(&cluster.nodes[1]), args).unwrap()
    };
    let (mut guest, mut secure) = (insecure("guest"), cluster.login(1, "guest", ""));
    let owner = "CREATE TABLE u (k INT); SELECT tableowner FROM pg_tables WHERE tablename = 'u'";
    assert_eq!(must(&mut guest, owner), ["root"]);
    assert_eq!(code(&mut guest, "CREATE DATABASE d OWNER postgres"), "ok");
    assert_eq!(code(&mut insecure("bob"), "SELECT k FROM t"), "42501");
    assert_eq!(code(&mut secure, "SELECT 1"), "42501");
    must(&mut root, "CREATE USER guest");
    assert_eq!(code(&mut guest, "SELECT k FROM t"), "42501");
    must(&mut root, "GRANT readers TO guest");
    assert_eq!(code(&mut secure, "SELECT k FROM t"), "42501");
}

#[test]
fn a_password_is_stored_as_a_verifier_and_shown_nowhere() {
    let (cluster, mut root) = cluster();
    let login = |user| cluster.nodes[1].schema.login(user);
    let matches =
        |user, password| login(user).unwrap().verifier.is_some_and(|it| it.matches(password));
    must(&mut root, "ALTER USER alice PASSWORD 'hunter2' VALID UNTIL '1970-01-02 00:00:00+00'");
    let texts =
        "SELECT last_active_query FROM [SHOW SESSIONS] UNION ALL SELECT info FROM system.eventlog";
    let shown = must(&mut cluster.session(1), texts).concat();
    assert_eq!(shown.matches("PASSWORD '*****'").count(), 2, "{shown}");
    assert!(!shown.contains("hunter2") && !shown.contains("SCRAM"), "{shown}");
    assert!(matches("alice", "hunter2") && !matches("alice", "hunter3"));
    let day = SystemTime::UNIX_EPOCH + Duration::from_secs(86_400);
    assert_eq!(login("alice").unwrap().valid_until, Some(day));
    let hashed = Verifier::new("hashed", [7; 16]).to_text();
    for (given, password) in [("plain", "plain"), (&hashed, "hashed")] {
        block_on(run_params(&mut root, "ALTER USER root PASSWORD $1 LOGIN", &[Some(given)]))
            .unwrap();
        assert!(matches("root", password) && login("root").unwrap().is_admin);
    }
    must(&mut root, "ALTER USER alice PASSWORD NULL; DROP USER bob");
    assert!(login("alice").unwrap().verifier.is_none() && !login("readers").unwrap().can_login);
    assert!(["bob", "Alice", "public", "node"].into_iter().all(|user| login(user).is_none()));
}

#[test]
fn sessions_jobs_locks_and_keys_are_shown_only_to_those_who_may_see_them() {
    let (cluster, mut root) = cluster();
    let mut bob = cluster.login(1, "bob", "");
    must(&mut root, "CREATE INDEX ON t (k); ALTER TABLE t SPLIT AT VALUES (4711)");
    must(&mut root, "BEGIN; INSERT INTO t VALUES (4712); SELECT k FROM t FOR UPDATE");
    let mut admin = cluster.session(0);
    let lists = [
        "SELECT usename FROM pg_stat_activity WHERE usename = 'root'",
        "SELECT job_id FROM [SHOW JOBS]",
    ];
    assert!(lists.iter().all(|list| must(&mut bob, list).is_empty()));
    assert!(must(&mut bob, "SELECT * FROM crdb_internal.cluster_locks").is_empty());
    must(&mut admin, "GRANT SYSTEM VIEWACTIVITY, VIEWJOB, VIEWCLUSTERMETADATA, CANCELQUERY TO bob");
    assert!(cluster.nodes[1].schema.has_system_privilege("bob", SystemPrivilege::ViewJob));
    assert!(!cluster.nodes[1].schema.has_system_privilege("bob", SystemPrivilege::ControlJob));
    assert!(lists.iter().all(|list| !must(&mut bob, list).is_empty()));
    for keys in [
        "SELECT start_pretty FROM crdb_internal.ranges_no_leases",
        "SELECT start_key FROM [SHOW RANGES FROM TABLE t]",
        "SELECT lock_key_pretty FROM crdb_internal.cluster_locks",
    ] {
        let (hidden, shown) = (must(&mut bob, keys), must(&mut admin, keys));
        assert!(
            shown.concat().contains("471") && !hidden.concat().contains("471"),
            "{shown:?} {hidden:?}"
        );
        assert_eq!(hidden.len(), shown.len());
    }
    // The range of a new table starts inside the previous one.
    must(&mut admin, "CREATE TABLE u (k INT PRIMARY KEY); ALTER TABLE u SPLIT AT VALUES (4713)");
    must(&mut admin, "CREATE TABLE own (k INT PRIMARY KEY); ALTER TABLE own OWNER TO bob");
    let scatter = "ALTER TABLE own SCATTER";
    assert!(must(&mut admin, scatter).concat().contains("/4713"));
    assert!(!must(&mut bob, scatter).concat().contains("/4713"));
    let id = must(&mut admin, "SHOW session_id").concat();
    assert_eq!(code(&mut bob, &format!("CANCEL SESSION '{id}'")), "42501");
}

#[test]
fn changes_of_zones_and_settings_are_audited() {
    let (_cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t CONFIGURE ZONE USING gc.ttlseconds = 600");
    let set = "SET CLUSTER SETTING sql.defaults.dialect = $1";
    block_on(run_params(&mut root, set, &[Some("postgresql")])).unwrap();
    let events = "SELECT \"eventType\", info::JSONB->>'User', info::JSONB->>'Value' \
                  FROM system.eventlog WHERE \"eventType\" LIKE 'set%' ORDER BY 1";
    assert_eq!(
        must(&mut root, events),
        ["set_cluster_setting root postgresql", "set_zone_config root NULL"]
    );
}

#[test]
fn users_need_the_cluster_version() {
    let cluster = Cluster::new(1);
    assert_eq!(code(&mut cluster.session(0), "CREATE USER alice"), "55000");
    let owner = "CREATE TABLE t (k INT); SELECT tableowner FROM pg_tables";
    assert_eq!(must(&mut cluster.login(0, "admin", ""), owner), ["root"]);
}

#[test]
fn the_record_of_a_managed_user_changes_only_with_a_call_that_succeeds() {
    let (cluster, _root) = cluster();
    let actor = Actor { user: "root".to_owned(), address: "10.0.0.1:5".to_owned() };
    let apply = |by: &str, adopt, record: Option<&str>| {
        let request = ApplyUserRequest {
            name: "managed".to_owned(),
            managed_by: by.to_owned(),
            adopt,
            managed_record: record.map(str::to_owned),
            ..ApplyUserRequest::default()
        };
        let applied = block_on(cluster.nodes[0].schema.apply_user(&request, &actor));
        applied.map(|it| it.managed_record.unwrap()).map_err(|error| error.code.0)
    };
    assert_eq!(apply("me", false, None).unwrap(), "");
    assert_eq!(apply("me", false, Some("admin")).unwrap(), "admin");
    assert_eq!(apply("you", false, Some("")), Err("42710"));
    assert_eq!(apply("you", true, None).unwrap(), "admin");
    assert_eq!(apply("you", false, Some("")).unwrap(), "");
}

#[test]
fn the_admin_calls_are_idempotent_and_take_names_as_data() {
    let (cluster, mut root) = cluster();
    let (node, name) = (&cluster.nodes[0], "o'; DROP \"x");
    let actor = |user: &str| Actor { user: user.to_owned(), address: "10.0.0.1:5".to_owned() };
    let grant = |target: GrantTarget, privilege: &str, database: &str| Grant {
        privileges: vec![privilege.to_owned()],
        target: target.into(),
        database: database.to_owned(),
        ..Grant::default()
    };
    let mut request = ApplyUserRequest {
        name: name.to_owned(),
        verifier: Some(Verifier::new("secret", [1; 16]).to_text()),
        managed_by: "me".to_owned(),
        grant_roles: vec!["readers".to_owned(), "absent".to_owned()],
        grants: vec![
            grant(GrantTarget::AllTables, "insert", "defaultdb"),
            grant(GrantTarget::Database, "ALL", "gone"),
            grant(GrantTarget::System, "VIEWJOB", ""),
            grant(GrantTarget::AllTables, "select", "system"),
        ],
        ..ApplyUserRequest::default()
    };
    let apply = |request: &ApplyUserRequest, by| {
        let applied = block_on(node.schema.apply_user(request, &actor(by)));
        applied.map(|it| (it.changed, it.missing.len())).map_err(|error| error.code.0)
    };
    assert_eq!(["bob", "dropped"].map(|it| apply(&request, it)), [Err("42501"); 2]);
    assert_eq!([apply(&request, "node"), apply(&request, "root")], [Ok((true, 3)), Ok((false, 3))]);
    must(&mut root, "CREATE TABLE later (k INT)");
    let mut user = cluster.login(1, name, "");
    must(&mut user, "SELECT k FROM t; INSERT INTO t VALUES (2); INSERT INTO later VALUES (1)");
    request.revokes = request.grants.drain(..2).collect();
    let mut misspelled = request.clone();
    misspelled.revokes[0].privileges.extend(["FLY", "CONNECT"].map(str::to_owned));
    misspelled.revokes.push(grant(GrantTarget::System, "FLY", ""));
    misspelled.revoke_roles.push("public".to_owned());
    assert_eq!(apply(&misspelled, "root"), Ok((true, 2)));
    misspelled.revokes[0].privileges.clear();
    assert_eq!(apply(&misspelled, "root"), Err("22023"));
    assert!(block_on(node.schema.apply_user(&request, &actor("root"))).is_ok_and(|it| !it.changed));
    assert_eq!(code(&mut user, "INSERT INTO later VALUES (1)"), "42501");
    let other =
        |name: &str, adopt| ApplyUserRequest { name: name.to_owned(), adopt, ..request.clone() };
    assert_eq!(apply(&other("bob", false), "root"), Err("42710"));
    must(&mut root, "ALTER USER bob VALID UNTIL '2020-01-01'");
    assert_eq!(apply(&other("bob", true), "root"), Ok((true, 2)));
    assert_eq!(node.schema.login("bob").unwrap().valid_until, None);
    assert_eq!(apply(&other("root", true), "root"), Err("42939"));

    let database = |owner: &str| {
        let (name, dialect) = ("my db".to_owned(), "postgresql".to_owned());
        let request =
            ApplyDatabaseRequest { name, owner: owner.to_owned(), dialect, regions: None };
        let applied = block_on(node.schema.apply_database(&request, &actor("root"))).unwrap();
        (applied.changed, applied.owner_missing)
    };
    assert_eq!(["absent", name, name].map(database), [(true, true), (true, false), (false, false)]);
    let mut user = cluster.login(1, name, "my db");
    block_on(user.check_database()).unwrap();
    assert_eq!(must(&mut user, "CREATE TABLE own (k INT); SHOW dialect"), ["postgresql"]);

    let drop_user = |by: &str| {
        let request = DropUserRequest { name: name.to_owned(), managed_by: by.to_owned() };
        let dropped = block_on(node.schema.drop_user(&request, &actor("root")));
        dropped.map(|it| it.changed).map_err(|error| error.code.0)
    };
    assert_eq!(["you", "me"].map(drop_user), [Ok(false), Err("2BP01")]);
    must(&mut root, "DROP DATABASE \"my db\"");
    request.grants = std::mem::take(&mut request.revokes);
    assert_eq!(apply(&request, "root"), Ok((true, 2)));
    assert_eq!(["me", "me"].map(drop_user), [Ok(true), Ok(false)]);
    assert!(cluster.nodes[1].schema.login(name).is_none());
}

/// Changes the privileges of the managed user `u`.
fn manage(cluster: &Cluster, grants: Vec<Grant>, revokes: Vec<Grant>) {
    let [name, managed_by, user, address] = ["u", "me", "root", ""].map(str::to_owned);
    let managed_record = Some(String::new());
    let request = ApplyUserRequest {
        name,
        managed_by,
        managed_record,
        grants,
        revokes,
        ..Default::default()
    };
    block_on(
        cluster
            .nodes
            .first()
            .expect("a node")
            .schema
            .apply_user(&request, &Actor { user, address }),
    )
    .expect("the call succeeds");
}

/// Returns a grant on the table `t`, or on what contains it.
fn grant_on(target: GrantTarget, privileges: &[&str]) -> Grant {
    let [database, schema, name] = ["defaultdb", "public", "t"].map(str::to_owned);
    let privileges = privileges.iter().copied().map(str::to_owned).collect();
    Grant { privileges, target: target.into(), database, schema, name }
}

#[test]
fn the_event_of_a_managed_user_tells_its_creation_and_each_change_of_password() {
    let (cluster, mut root) = cluster();
    let verifier = Verifier::with_seed("secret", b"salt").to_text();
    for (verifier, roles) in
        [("", None), (&verifier, None), (&verifier, Some("readers")), ("", None)]
    {
        let [name, managed_by, user, address] = ["u", "me", "root", ""].map(str::to_owned);
        let (verifier, grant_roles) =
            (Some(verifier.to_owned()), Vec::from_iter(roles.map(str::to_owned)));
        let request =
            ApplyUserRequest { name, managed_by, verifier, grant_roles, ..Default::default() };
        block_on(cluster.nodes[0].schema.apply_user(&request, &Actor { user, address })).unwrap();
    }
    let events = must(&mut root, "SELECT info FROM system.eventlog WHERE info LIKE '%apply_user%'");
    let count = |text| events.iter().filter(|it| it.contains(text)).count();
    let texts =
        ["apply_user", r#""CreatedRoles": ["u"]"#, r#""PasswordChangedFor": ["u"]"#, "SCRAM"];
    assert_eq!(texts.map(count), [4, 1, 2, 0], "{events:?}");
}

#[test]
fn a_managed_grant_includes_backup_only_if_it_names_it() {
    let (cluster, mut root) = cluster();
    for (privileges, count) in [(&["ALL"][..], 0), (&["ALL", "BACKUP"], 1)] {
        manage(&cluster, vec![grant_on(GrantTarget::Database, privileges)], Vec::new());
        let grants = must(&mut root, "SHOW GRANTS ON DATABASE defaultdb FOR u");
        assert_eq!(grants.iter().filter(|it| it.contains("BACKUP")).count(), count, "{grants:?}");
    }
}

#[test]
fn a_managed_revocation_covers_the_grants_of_other_roles() {
    for target in [GrantTarget::Table, GrantTarget::AllTables] {
        let (cluster, mut root) = cluster();
        manage(&cluster, vec![grant_on(target, &["SELECT"])], Vec::new());
        must(
            &mut root,
            "GRANT ALL ON t TO bob WITH GRANT OPTION; SET ROLE bob;
             GRANT SELECT, SELECT (k), INSERT ON t TO u; RESET ROLE",
        );
        manage(&cluster, Vec::new(), vec![grant_on(target, &["SELECT"])]);
        must(&mut root, "SET ROLE u; INSERT INTO t VALUES (2)");
        assert_eq!(code(&mut root, "SELECT k FROM t"), "42501");
        must(&mut root, "SET ROLE bob; SELECT k FROM t");
    }
}

#[test]
fn a_managed_grant_is_revoked_after_its_object_was_renamed() {
    let renames = [
        "SET database = defaultdb; ALTER DATABASE d RENAME TO e; CREATE DATABASE d; SET database = e; SET search_path = s",
        "ALTER SCHEMA s RENAME TO r; SET search_path = r",
    ];
    for (rename, target) in renames.into_iter().zip([GrantTarget::AllTables, GrantTarget::Table]) {
        let (cluster, mut root) = cluster();
        must(
            &mut root,
            "CREATE DATABASE d; SET database = d; CREATE SCHEMA s; CREATE TABLE s.t ()",
        );
        let [database, schema, name, select] = ["d", "s", "t", "SELECT"].map(str::to_owned);
        let grant =
            Grant { privileges: vec![select], target: target.into(), database, schema, name };
        let held = "SELECT 1 WHERE has_table_privilege('u', 't', 'SELECT')";
        manage(&cluster, vec![grant.clone()], Vec::new());
        must(&mut root, rename);
        assert_eq!(must(&mut root, held).len(), 1);
        manage(&cluster, Vec::new(), vec![grant]);
        assert_eq!(must(&mut root, held).len(), 0, "{rename}");
    }
}

#[test]
fn reassign_owned_leaves_the_schemas_of_other_owners_databases() {
    let (cluster, mut root) = cluster();
    must(&mut root, "CREATE DATABASE d OWNER alice; CREATE DATABASE other; SET database = other");
    must(&mut root, "ALTER SCHEMA public OWNER TO alice");
    let (mut alice, reassign) =
        (cluster.login(1, "alice", ""), "REASSIGN OWNED BY alice TO readers");
    must(&mut alice, reassign);
    let owner = "SELECT pg_get_userbyid(nspowner) FROM pg_namespace WHERE nspname = 'public'";
    assert_eq!(must(&mut root, owner), ["alice"]);
}

#[test]
fn a_revocation_finds_the_grant_of_its_author_under_any_role() {
    for (privileges, holder, change) in [
        ("INSERT, SELECT (k)", "alice", "SELECT 1"),
        ("SELECT", "alice", "ALTER TABLE t OWNER TO readers"),
        ("SELECT", "alice", "GRANT admin TO alice"),
        ("SELECT", "readers", "GRANT ALL ON t TO alice WITH GRANT OPTION"),
    ] {
        let (cluster, mut root) = cluster();
        let [mut alice, mut bob] = ["alice", "bob"].map(|user| cluster.login(1, user, ""));
        must(&mut root, &format!("GRANT {privileges} ON t TO {holder} WITH GRANT OPTION"));
        must(&mut alice, &format!("GRANT {privileges} ON t TO bob"));
        must(&mut root, change);
        assert_eq!(must(&mut bob, "TABLE t"), ["1"]);
        must(&mut alice, "REVOKE ALL ON t FROM bob");
        assert_eq!(code(&mut bob, "TABLE t"), "42501", "{privileges}, {change}");
    }
}

#[test]
fn removing_one_form_of_createdb_warns_of_the_other() {
    let (attribute, privilege) = ("ALTER ROLE bob NOCREATEDB", "REVOKE SYSTEM ALL FROM bob");
    for removals in [[attribute, privilege], [privilege, attribute]] {
        let (_cluster, mut root) = cluster();
        must(&mut root, "ALTER ROLE bob CREATEDB; GRANT SYSTEM CREATEDB TO bob");
        let warnings = removals.map(|sql| block_on(run(&mut root, sql)).unwrap().notices.len());
        assert_eq!(warnings, [1, 0], "{removals:?}");
    }
}

#[test]
fn the_sequence_of_a_new_column_needs_create_on_its_schema() {
    let (cluster, mut root) = cluster();
    must(&mut root, "ALTER TABLE t OWNER TO bob");
    let (mut bob, add) =
        (cluster.login(1, "bob", ""), "ALTER TABLE t ADD n INT GENERATED ALWAYS AS IDENTITY");
    assert_eq!(code(&mut bob, add), "42501");
    must(&mut root, "GRANT CREATE ON SCHEMA public TO bob");
    assert_eq!(code(&mut bob, add), "ok");
}
