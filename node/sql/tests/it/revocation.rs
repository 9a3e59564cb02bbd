//! The end of rights: a revocation waits for nobody, and neither the past nor a reused name brings
//! a right back.

use std::sync::Arc;
use std::time::Duration;

use crdb_sql::{Session, SessionArgs};
use futures::FutureExt as _;

use crate::access::{cluster, code, must};
use crate::harness::{Cluster, block_on, interleave, poll_for, rows, yield_now};

#[test]
fn a_revocation_waits_for_no_transaction_of_its_target() {
    let holds = [
        "ALTER USER alice PASSWORD 'x'",
        "CREATE VIEW v AS SELECT k FROM t",
        "LOCK t IN SHARE UPDATE EXCLUSIVE MODE",
        "LOCK t IN ACCESS EXCLUSIVE MODE",
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO bob",
        "GRANT SELECT ON t TO bob",
        "SELECT k FROM t FOR UPDATE",
        "DECLARE c CURSOR FOR SELECT k FROM t",
    ];
    let revocations = [
        "REVOKE ALL ON t FROM readers CASCADE",
        "REVOKE readers FROM alice",
        "REVOKE ALL ON SCHEMA public FROM public",
        "REVOKE CONNECT ON DATABASE defaultdb FROM public",
        "DROP USER alice",
    ];
    for (hold, revocation) in holds.into_iter().flat_map(|it| revocations.map(|other| (it, other)))
    {
        let (cluster, mut root) = cluster();
        must(&mut root, "GRANT ALL ON t TO readers WITH GRANT OPTION; SET lock_timeout = 1");
        must(&mut root, "GRANT CREATE ON SCHEMA public TO public");
        let mut alice = cluster.login(1, "alice", "");
        must(&mut alice, &format!("SET autocommit_before_ddl = off; BEGIN; {hold}"));
        assert_eq!(code(&mut root, revocation), "ok", "{hold}, then {revocation}");
        let ending = code(&mut alice, "COMMIT");
        assert!(["ok", "40001"].contains(&ending), "{hold}, then {revocation}: {ending}");
        let read = code(&mut alice, "SELECT k FROM public.t");
        assert_eq!(read, "42501", "{hold}, then {revocation}");
    }
}

#[test]
fn a_commit_keeps_its_changes_beside_a_concurrent_revocation() {
    let (cluster, mut root) = cluster();
    let mut other = cluster.session(1);
    must(&mut other, "SET autocommit_before_ddl = off; BEGIN; ALTER TABLE t ADD v INT");
    must(&mut other, "ALTER USER alice CREATEDB");
    must(&mut root, "REVOKE SELECT ON t FROM readers; REVOKE readers FROM alice");
    must(&mut other, "COMMIT");
    let state = "SELECT v, has_table_privilege('readers', 't', 'select'), rolcreatedb,
        pg_has_role('alice', 'readers', 'member') FROM t, pg_roles WHERE rolname = 'alice'";
    assert_eq!(must(&mut root, state), ["NULL f t f"]);
}

#[test]
fn a_revoked_admin_cannot_commit_its_rights_back() {
    for change in ["GRANT admin TO bob", "GRANT SYSTEM ALL TO alice", "GRANT ALL ON t TO public"] {
        for revocation in ["REVOKE admin FROM alice", "DROP USER alice"] {
            let (cluster, mut root) = cluster();
            must(&mut root, "GRANT admin TO alice");
            let mut alice = cluster.login(1, "alice", "");
            must(&mut alice, &format!("SET autocommit_before_ddl = off; BEGIN; {change}"));
            must(&mut root, revocation);
            assert_eq!(code(&mut alice, "COMMIT"), "40001", "{change}, then {revocation}");
        }
    }
}

#[test]
fn no_statement_uses_an_uncommitted_change_that_is_no_longer_allowed() {
    // Root's preparation, the change of bob's transaction, and root's change after it.
    for (setup, own, published) in [
        ("GRANT admin TO bob", "GRANT readers TO bob", "REVOKE admin FROM bob"),
        ("ALTER ROLE bob CREATEROLE", "GRANT readers TO bob", "ALTER ROLE bob NOCREATEROLE"),
        (
            "ALTER ROLE bob CREATEROLE; GRANT pg_read_all_data TO readers WITH ADMIN OPTION",
            "GRANT readers TO bob; GRANT pg_read_all_data TO bob",
            "REVOKE pg_read_all_data FROM readers",
        ),
        ("ALTER ROLE bob CREATEROLE", "ALTER ROLE alice PASSWORD 'x'", "GRANT admin TO readers"),
        (
            "ALTER TABLE t OWNER TO readers; GRANT readers TO bob",
            "GRANT SELECT ON t TO bob",
            "REVOKE readers FROM bob",
        ),
        (
            "GRANT CREATE ON SCHEMA public TO bob; CREATE VIEW v AS SELECT 1 AS k;
             ALTER VIEW v OWNER TO bob",
            "CREATE OR REPLACE VIEW v AS TABLE t",
            "REASSIGN OWNED BY bob TO root",
        ),
    ] {
        let (cluster, mut root) = cluster();
        must(&mut root, setup);
        let mut bob = cluster.login(1, "bob", "");
        must(&mut bob, &format!("SET autocommit_before_ddl = off; BEGIN; {own}"));
        must(&mut root, published);
        let codes = ["TABLE t", "ROLLBACK", "TABLE t"].map(|sql| code(&mut bob, sql));
        assert_eq!(codes, ["40001", "ok", "42501"], "{own}, then {published}");
    }
}

#[test]
fn a_cursor_that_has_read_its_rows_stops_too() {
    for change in ["REVOKE readers FROM alice", "ALTER POLICY p ON t USING (false)"] {
        let (cluster, mut root) = cluster();
        must(
            &mut root,
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (true)",
        );
        let mut alice = cluster.login(1, "alice", "");
        must(&mut alice, "DECLARE c SCROLL CURSOR WITH HOLD FOR TABLE t");
        must(&mut root, "GRANT SELECT ON t TO bob");
        assert_eq!(must(&mut alice, "FETCH FIRST c"), ["1"]);
        must(&mut root, change);
        assert_eq!(code(&mut alice, "FETCH FIRST c"), "42501", "{change}");
    }
}

#[test]
fn a_cursor_stops_at_a_revocation() {
    let (cluster, mut root) = cluster();
    must(&mut root, "CREATE SEQUENCE s; GRANT ALL ON s TO readers");
    let mut alice = cluster.login(1, "alice", "");
    let query = "SELECT setval('s', g), repeat('x', 1000) FROM generate_series(1, 1000000) g";
    must(&mut alice, &format!("BEGIN; DECLARE c CURSOR FOR {query}; MOVE 1 IN c"));
    must(&mut root, "REVOKE readers FROM alice");
    let before = must(&mut root, "SELECT last_value FROM s");
    assert_eq!(code(&mut alice, "MOVE 50000 IN c"), "42501");
    assert_eq!(must(&mut root, "SELECT last_value FROM s"), before);
}

#[test]
fn the_past_of_a_changed_definition_needs_the_rights_of_that_time() {
    let cases = [
        ("CREATE OR REPLACE VIEW h AS SELECT k, 0 AS v FROM secret", "h", "42501"),
        ("DROP VIEW above, h; ALTER TABLE secret DROP COLUMN v", "secret", "42501"),
        ("DROP VIEW above, h; ALTER TABLE secret ALTER v TYPE TEXT USING ''", "secret", "42501"),
        ("TRUNCATE secret", "secret", "42501"),
        ("TRUNCATE secret", "above", "42501"),
        ("CREATE OR REPLACE VIEW h AS SELECT k, 0 AS v FROM secret", "above", "42501"),
        ("ALTER TABLE secret ADD w INT", "above", "ok"),
        ("ALTER TABLE secret ENABLE ROW LEVEL SECURITY", "secret", "42501"),
        ("ALTER TABLE secret ADD w INT", "secret", "ok"),
    ];
    for (change, relation, expected) in cases {
        let (cluster, mut root) = cluster();
        must(
            &mut root,
            "CREATE TABLE secret (k INT PRIMARY KEY, v INT); INSERT INTO secret VALUES (1, 2)",
        );
        must(&mut root, "CREATE VIEW h AS SELECT k, v FROM secret; CREATE VIEW above AS TABLE h");
        cluster.advance(Duration::from_millis(10));
        let time = must(&mut root, "SELECT cluster_logical_timestamp()").concat();
        must(&mut root, &format!("{change}; GRANT SELECT ON {relation} TO bob"));
        let (mut bob, query) = (cluster.login(1, "bob", ""), format!("SELECT * FROM {relation}"));
        assert_eq!(code(&mut bob, &query), "ok");
        assert_eq!(
            code(&mut bob, &format!("{query} AS OF SYSTEM TIME {time}")),
            expected,
            "{change}"
        );
        must(&mut bob, &format!("BEGIN AS OF SYSTEM TIME {time}"));
        assert_eq!(code(&mut bob, &query), expected, "{change}");
    }
}

#[test]
fn the_past_of_a_table_needs_past_rights_if_its_policy_reads_a_changed_view() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE VIEW v AS SELECT 1 AS n; GRANT SELECT ON v TO public;
         ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (k IN (SELECT n FROM v))",
    );
    cluster.advance(Duration::from_millis(10));
    let time = must(&mut root, "SELECT cluster_logical_timestamp()").concat();
    must(&mut root, "CREATE OR REPLACE VIEW v AS SELECT 2 AS n; GRANT SELECT ON t TO bob");
    let query = format!("SELECT * FROM t AS OF SYSTEM TIME {time}");
    assert_eq!(
        ["alice", "bob"].map(|it| code(&mut cluster.login(1, it, ""), &query)),
        ["ok", "42501"]
    );
}

#[test]
fn security_invoker_also_holds_for_the_past_of_a_view() {
    let (cluster, mut root) = cluster();
    must(&mut root, "CREATE VIEW v AS TABLE t; GRANT SELECT ON v TO bob");
    cluster.advance(Duration::from_millis(10));
    let time = must(&mut root, "SELECT cluster_logical_timestamp()").concat();
    must(&mut root, "ALTER VIEW v SET (security_invoker)");
    let query = format!("SELECT * FROM v AS OF SYSTEM TIME {time}");
    assert_eq!(code(&mut cluster.login(1, "bob", ""), &query), "42501");
}

#[test]
fn a_new_user_of_the_same_name_inherits_no_session_statement_or_job() {
    let (cluster, mut root) = cluster();
    must(&mut root, "GRANT CREATE ON SCHEMA public TO bob");
    let mut old = cluster.login(1, "bob", "");
    must(&mut old, "CREATE TABLE b (k INT); INSERT INTO b VALUES (1); CREATE INDEX ON b (k)");
    let seen = "SELECT (SELECT count(*) FROM [SHOW JOBS]), (SELECT count(*) FROM [SHOW SESSIONS]),
        (SELECT count(*) FROM crdb_internal.cluster_statement_stats WHERE fingerprint LIKE 'INSERT%')";
    assert_eq!(must(&mut cluster.login(1, "bob", ""), seen), ["1 2 1"]);
    let id = must(&mut old, "SHOW session_id").concat();
    must(&mut root, "DROP OWNED BY bob; DROP USER bob; CREATE USER bob");
    let mut new = cluster.login(1, "bob", "");
    assert_eq!(must(&mut new, seen), ["0 1 0"]);
    assert_eq!(code(&mut new, &format!("CANCEL SESSION '{id}'")), "42501");
}

#[test]
fn the_error_of_a_job_needs_select_on_its_table() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "ALTER TABLE t ADD n TEXT; UPDATE t SET n = '4111-secret'; GRANT pg_monitor TO alice, bob",
    );
    assert_eq!(code(&mut root, "ALTER TABLE t ALTER n TYPE INT USING n::INT"), "22P02");
    let shown = "SELECT error LIKE 'invalid input%' FROM [SHOW JOBS] WHERE status = 'failed'";
    let stored = "SELECT error LIKE '%secret%' FROM [SHOW JOBS] WHERE status = 'failed'";
    assert_eq!(must(&mut root, stored), ["f"]);
    assert_eq!(
        ["alice", "bob"].map(|it| must(&mut cluster.login(1, it, ""), shown)),
        [["t"], ["f"]]
    );
}

#[test]
fn no_hidden_column_changes_the_meaning_of_a_policy() {
    let (_cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE members (k INT NOT VISIBLE, other INT NOT VISIBLE); CREATE TABLE plain (n INT);
         CREATE POLICY p ON t USING (k IN (SELECT k FROM members));
         CREATE VIEW v AS SELECT (SELECT max(k + rowid) FROM plain) FROM t",
    );
    for (change, expected) in [
        ("members RENAME k TO id", "0A000"),
        ("plain ADD k INT NOT VISIBLE", "0A000"),
        ("plain ADD IF NOT EXISTS rowid INT", "0A000"),
        ("members RENAME other TO another", "ok"),
        ("plain ADD k INT", "ok"),
    ] {
        assert_eq!(code(&mut root, &format!("ALTER TABLE {change}")), expected, "{change}");
    }
}

#[test]
fn an_owner_cannot_pass_backup_on() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE DATABASE d OWNER alice; CREATE EXTERNAL CONNECTION c AS 'memory://c';
         GRANT USAGE ON EXTERNAL CONNECTION c TO alice, bob; GRANT BACKUP ON DATABASE d TO alice;
         ALTER DATABASE d OWNER TO bob",
    );
    let backup =
        |user| code(&mut cluster.login(1, user, ""), "BACKUP DATABASE d INTO 'external://c'");
    assert_eq!(["alice", "bob"].map(backup), ["ok", "42501"]);
}

fn backend(cluster: &Cluster, gateway: usize, user: &str, number: u64) -> (Session, u64) {
    let session_id = (gateway as u64 + 1) << crdb_sql::PID_SESSION_BITS | number;
    let args =
        SessionArgs { user: user.to_owned(), authenticated: true, session_id, ..<_>::default() };
    (Session::new(Arc::clone(cluster.nodes.get(gateway).unwrap()), args).unwrap(), session_id)
}

#[test]
fn a_backend_is_terminated_from_any_node_by_its_user_or_with_the_privilege() {
    let (cluster, mut root) = cluster();
    let [(alice, of_alice), (admin, of_admin)] =
        [("alice", 1), ("root", 2)].map(|(user, number)| backend(&cluster, 1, user, number));
    let (mut bob, _) = backend(&cluster, 0, "bob", 1);
    let terminate = |pid| format!("SELECT pg_terminate_backend({pid})");
    assert_eq!(code(&mut bob, &terminate(of_alice)), "42501");
    assert_eq!(code(&mut bob, &format!("SELECT pg_cancel_backend({of_alice})")), "42501");
    must(&mut root, "GRANT pg_signal_backend TO bob");
    assert_eq!(code(&mut bob, &terminate(of_admin)), "42501");
    assert_eq!(must(&mut bob, &terminate(of_alice)), ["t"]);
    assert_eq!([alice, admin].map(|it| it.cancel_flag().is_closed()), [true, false]);
}

#[test]
fn the_connection_limit_counts_the_sessions_on_all_nodes() {
    let (cluster, mut root) = cluster();
    must(&mut root, "ALTER USER alice CONNECTION LIMIT 2");
    let connect = |gateway| {
        let mut session = cluster.login(gateway, "alice", "");
        block_on(session.check_database()).map(|()| session).map_err(|it| it.code.0)
    };
    let (first, _second) = (connect(0).unwrap(), connect(1).unwrap());
    assert_eq!(connect(1).err(), Some("53300"));
    drop(first);
    assert_eq!(connect(1).err(), None);
}

#[test]
fn a_cursor_does_not_outlast_the_role_that_its_condition_tests() {
    for relation in ["t", "v"] {
        let (cluster, mut root) = cluster();
        must(
            &mut root,
            "CREATE VIEW v WITH (security_barrier) AS
                SELECT k FROM t WHERE pg_has_role('readers', 'member');
             CREATE POLICY p ON t USING (pg_has_role('readers', 'member'));
             ALTER TABLE t ENABLE ROW LEVEL SECURITY; GRANT SELECT ON t, v TO alice",
        );
        let mut alice = cluster.login(1, "alice", "");
        must(&mut alice, &format!("BEGIN; DECLARE c CURSOR FOR TABLE {relation}"));
        must(&mut root, "GRANT bob TO alice");
        must(&mut alice, "FETCH 1 c");
        must(&mut root, "REVOKE readers FROM alice");
        assert_eq!(code(&mut alice, "FETCH ALL c"), "42501", "{relation}");
    }
}

#[test]
fn a_new_relation_does_not_commit_a_default_privilege_that_was_revoked_meanwhile() {
    for (create, change, ending) in [
        ("TABLE u AS SELECT 1 AS k", "REVOKE SELECT ON TABLES FROM bob", "40001"),
        ("VIEW u AS SELECT 1 AS k", "REVOKE SELECT ON TABLES FROM bob", "40001"),
        ("SEQUENCE u", "REVOKE SELECT ON SEQUENCES FROM bob", "40001"),
        ("SEQUENCE u", "REVOKE SELECT ON TABLES FROM bob", "ok"),
        ("TABLE u ()", "GRANT INSERT ON TABLES TO bob", "ok"),
        ("INDEX ON t (k)", "REVOKE SELECT ON TABLES FROM bob", "ok"),
    ] {
        let (cluster, mut root) = cluster();
        for kind in ["TABLES", "SEQUENCES"] {
            must(&mut root, &format!("ALTER DEFAULT PRIVILEGES GRANT SELECT ON {kind} TO bob"));
        }
        let mut other = cluster.session(1);
        must(&mut other, &format!("SET autocommit_before_ddl = off; BEGIN; CREATE {create}"));
        must(&mut root, &format!("ALTER DEFAULT PRIVILEGES {change}"));
        assert_eq!(code(&mut other, "COMMIT"), ending, "{create}, then {change}");
    }
}

#[test]
fn a_revocation_in_a_transaction_neither_awaits_nor_disturbs_an_online_change() {
    for (change, query, expected) in [
        ("TRUNCATE t", "SELECT count(*) FROM t", "0"),
        ("CREATE INDEX i ON t (k DESC)", "SELECT count(*) FROM t@i", "2"),
        ("ALTER TABLE t ALTER k TYPE TEXT", "SELECT max(k || 'x') FROM t", "2x"),
    ] {
        for commits_first in [true, false] {
            let (cluster, mut root) = cluster();
            let [mut writer, mut changer] = [1, 0].map(|it| cluster.session(it));
            must(&mut writer, "BEGIN; INSERT INTO t VALUES (2)");
            let mut changing = rows(&mut changer, change).boxed();
            assert!(poll_for(&mut changing, 200).is_none(), "{change}");
            must(&mut root, "SET autocommit_before_ddl = off; SET lock_timeout = 1; BEGIN");
            must(&mut root, "REVOKE SELECT ON t FROM readers; CREATE TABLE u ()");
            if commits_first {
                must(&mut root, "COMMIT");
            }
            must(&mut writer, "COMMIT");
            block_on(changing);
            if !commits_first {
                must(&mut root, "COMMIT");
            }
            assert_eq!(must(&mut root, query), [expected], "{change}");
            assert_eq!(code(&mut cluster.login(1, "alice", ""), "TABLE t"), "42501", "{change}");
        }
    }
}

#[test]
fn a_change_of_all_present_and_future_relations_does_not_commit_if_it_has_missed_one() {
    let present = "REVOKE SELECT ON ALL TABLES IN SCHEMA public FROM bob";
    let future = "ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM bob";
    let both = &*format!("{future}; {present}");
    let grants = "GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO bob;
        ALTER DEFAULT PRIVILEGES GRANT USAGE ON SEQUENCES TO bob";
    let undone = &*format!("SAVEPOINT s; {present}; ROLLBACK TO s");
    // The transaction's statements before and after another session's CREATE.
    for (before, create, after, ending) in [
        (both, "TABLE u ()", "", "40001"),
        (both, "TABLE u (); ALTER TABLE u OWNER TO alice", "", "40001"),
        (present, "VIEW u AS SELECT 1 AS k", future, "40001"),
        ("DROP OWNED BY bob", "TABLE u ()", "", "40001"),
        (grants, "SEQUENCE u; ALTER SEQUENCE u OWNER TO alice", "", "40001"),
        (both, &*format!("TABLE u (); {future}"), "", "40001"),
        (future, "TABLE u ()", present, "ok"),
        (present, "TABLE u ()", "", "ok"),
        (undone, "TABLE u ()", future, "ok"),
        (both, "SEQUENCE u", "", "ok"),
        (both, &*format!("DATABASE d; USE d; {grants}; CREATE SEQUENCE u"), "", "ok"),
        (both, "TEMP TABLE u ()", "", "ok"),
    ] {
        let (cluster, mut root) = cluster();
        must(&mut root, "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO bob");
        let mut other = cluster.session(1);
        must(&mut other, &format!("SET autocommit_before_ddl = off; BEGIN; {before}"));
        must(&mut root, &format!("CREATE {create}"));
        if !after.is_empty() {
            must(&mut other, after);
        }
        assert_eq!(code(&mut other, "COMMIT"), ending, "{before}, {create}, {after}");
    }
}

#[test]
fn no_schema_change_undoes_a_revocation_that_is_published_during_it() {
    for change in [
        "CREATE INDEX ON t (k DESC)",
        "ALTER TABLE t ADD CHECK (k > 0)",
        "ALTER TABLE t ALTER k TYPE TEXT",
        "ALTER TABLE t ADD n SERIAL",
        "TRUNCATE t",
    ] {
        let staged = format!("SET autocommit_before_ddl = off; BEGIN; {change}; COMMIT");
        for (script, seed) in (0..16).flat_map(|seed| [(change, seed), (&*staged, seed)]) {
            let (cluster, mut root) = cluster();
            let mut other = cluster.session(1);
            let revoke = async {
                for _ in 0..seed * 6 {
                    yield_now().await;
                }
                rows(&mut root, "REVOKE SELECT ON t FROM readers").await;
            };
            interleave(seed, vec![rows(&mut other, script).map(drop).boxed(), revoke.boxed()]);
            let read = code(&mut cluster.login(1, "alice", ""), "TABLE t");
            assert_eq!(read, "42501", "seed {seed}: {script}");
        }
    }
}

#[test]
fn changes_that_are_valid_only_apart_do_not_both_commit() {
    for (own, published) in [
        ("GRANT SELECT ON t TO bob; DROP SCHEMA s", "ALTER TABLE t SET SCHEMA s"),
        ("GRANT SELECT ON t TO bob; CREATE TABLE u ()", "ALTER TABLE t RENAME TO u"),
        ("COMMENT ON TABLE t IS 'x'; DROP ROLE bob", "GRANT SELECT ON t TO bob"),
        ("GRANT SELECT ON t TO alice; DROP ROLE bob", "CREATE POLICY p ON t TO bob USING (true)"),
        ("ALTER ROLE alice NOLOGIN; DROP ROLE bob", "GRANT bob TO alice"),
        (
            "REVOKE ALL ON t FROM readers; DROP ROLE readers",
            "CREATE POLICY p ON t TO readers USING (true)",
        ),
        ("GRANT ALL ON q TO alice; ALTER TABLE t OWNER TO bob", "ALTER SEQUENCE q OWNED BY t.k"),
        ("GRANT alice TO bob", "GRANT bob TO readers"),
        ("ALTER TABLE t OWNER TO bob", "ALTER TABLE t ADD n INT GENERATED ALWAYS AS IDENTITY"),
    ] {
        let (cluster, mut root) = cluster();
        must(&mut root, "CREATE SCHEMA s; CREATE SEQUENCE q");
        let mut other = cluster.session(1);
        must(&mut other, &format!("SET autocommit_before_ddl = off; BEGIN; {own}"));
        must(&mut root, published);
        assert_eq!(code(&mut other, "COMMIT"), "40001", "{own}, then {published}");
    }
}

#[test]
fn schedules_of_one_label_belong_to_their_users_and_need_their_connection() {
    let (cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE EXTERNAL CONNECTION c AS 'memory://c'; GRANT BACKUP ON DATABASE defaultdb TO alice, bob;
         GRANT USAGE ON EXTERNAL CONNECTION c TO alice, bob",
    );
    let create = |user| {
        let sql = format!(
            "CREATE SCHEDULE IF NOT EXISTS s FOR BACKUP DATABASE defaultdb INTO 'external://c/{user}'
             RECURRING '@daily'"
        );
        must(&mut cluster.login(1, user, ""), &sql).len()
    };
    assert_eq!(["alice", "bob", "bob", "root"].map(create), [1, 1, 0, 0]);
    let mut bob = cluster.login(1, "bob", "");
    let id = must(&mut bob, "SELECT id FROM [SHOW SCHEDULES]").concat();
    must(&mut root, "REVOKE USAGE ON EXTERNAL CONNECTION c FROM bob");
    assert_eq!(code(&mut bob, &format!("ALTER BACKUP SCHEDULE {id} SET LABEL 'x'")), "42501");
}

#[test]
fn a_cursor_on_a_virtual_table_stops_when_its_user_loses_a_right() {
    for (right, source) in [
        ("pg_monitor", "pg_stat_activity"),
        ("USAGE ON SEQUENCE s", "pg_sequences"),
        ("SYSTEM VIEWJOB", "[SHOW JOBS]"),
        ("SELECT ON t", "[SHOW RANGES FROM TABLE t]"),
    ] {
        let (cluster, mut root) = cluster();
        must(&mut root, &format!("CREATE SEQUENCE s; GRANT {right} TO bob"));
        let mut bob = cluster.login(1, "bob", "");
        must(
            &mut bob,
            &format!("BEGIN; DECLARE c CURSOR FOR SELECT 1 UNION ALL SELECT 2 FROM {source}"),
        );
        must(&mut root, "CREATE TABLE u (); REVOKE readers FROM alice");
        assert_eq!(must(&mut bob, "FETCH 1 c"), ["1"]);
        must(&mut root, &format!("REVOKE {right} FROM bob"));
        assert_eq!(code(&mut bob, "FETCH ALL c"), "42501", "{right}");
    }
}
