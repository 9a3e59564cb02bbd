//! Session state across gateways and retries: sequence values, advisory locks, the defaults of a
//! database, and lookups that prefer the gateway's region.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crdb_allocator::StoreInfo;
use crdb_keys::NodeId;
use crdb_kv::{SendError, Sender};
use crdb_proto::kv;
use crdb_sql::{Session, SessionArgs, SqlState};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, select};
use parking_lot::Mutex;

use crate::harness::{Cluster, block_on, interleave, poll_for, rows, run};

fn one(session: &mut Session, script: &str) -> String {
    block_on(rows(session, script)).join(",")
}

#[test]
fn no_sequence_value_is_returned_twice() {
    let seed = crdb_testkit::seed();
    let cluster = Cluster::of_seed(3, seed).upgraded();
    one(
        &mut cluster.session(0),
        "CREATE SEQUENCE s CACHE 3; CREATE TABLE hot (n INT); INSERT INTO hot VALUES (0)",
    );
    let seen = Mutex::new(BTreeSet::new());
    let client = async |gateway| {
        let mut session = cluster.session(gateway);
        for round in 0..20 {
            let end = if round % 3 == 0 { "ROLLBACK" } else { "COMMIT" };
            for sql in [
                "BEGIN",
                "SELECT nextval('s') FROM generate_series(0, (SELECT n % 3 FROM hot))",
                "UPDATE hot SET n = n + 1 + 0 * nextval('s')",
            ] {
                for row in run(&mut session, sql).await.map(|it| it.rows).unwrap_or_default() {
                    assert!(seen.lock().insert(format!("{row:?}")), "seed {seed}: {row:?} again");
                }
            }
            drop(run(&mut session, end).await);
        }
    };
    interleave(seed, (0..3).map(|gateway| client(gateway).boxed()).collect());
    assert!(seen.lock().len() >= 60);
}

#[test]
fn a_replayed_transaction_draws_the_same_values() {
    let cluster = Cluster::new(2).upgraded();
    let (mut first, mut second) = (cluster.session(0), cluster.session(1));
    one(
        &mut first,
        "SET dialect = postgresql; CREATE TABLE t (id SERIAL PRIMARY KEY, before INT); CREATE TABLE hot (id INT PRIMARY KEY, n INT); INSERT INTO hot VALUES (1, 0)",
    );
    assert_eq!(
        one(
            &mut first,
            "INSERT INTO t DEFAULT VALUES; BEGIN; SELECT id FROM hot; INSERT INTO t VALUES (-1, lastval()); INSERT INTO t DEFAULT VALUES RETURNING id"
        ),
        "2"
    );
    one(&mut second, "INSERT INTO t DEFAULT VALUES; UPDATE hot SET n = 1");
    let retries = cluster.nodes.first().unwrap().runtime.auto_retries();
    one(&mut first, "UPDATE hot SET n = n + 1; COMMIT");
    assert!(cluster.nodes.first().unwrap().runtime.auto_retries() > retries);
    assert_eq!(one(&mut first, "SELECT * FROM t ORDER BY id"), "-1 1,1 NULL,2 NULL,3 NULL");
}

#[test]
fn advisory_locks_conflict_across_gateways_by_their_modes() {
    let cluster = Cluster::new(2).upgraded();
    let [mut a, mut b, mut c] = [0, 1, 1].map(|gateway| cluster.session(gateway));
    let tries = "SELECT pg_try_advisory_lock(1), pg_try_advisory_xact_lock(1), pg_try_advisory_xact_lock_shared(1)";
    one(&mut a, "SELECT pg_advisory_lock(1)");
    assert_eq!(one(&mut b, tries), "f f f");
    assert_eq!(one(&mut b, "SELECT pg_advisory_unlock(1), pg_try_advisory_xact_lock(2)"), "f t");
    one(&mut a, "SELECT pg_advisory_lock_shared(1), pg_advisory_unlock(1)");
    assert_eq!(one(&mut b, tries), "f f t");
    // A failed attempt leaves no lock behind, even in a transaction that stays open.
    one(&mut b, "BEGIN; SELECT pg_try_advisory_xact_lock(1)");
    assert_eq!(one(&mut c, "SELECT pg_try_advisory_xact_lock_shared(1)"), "t");
    one(&mut b, "ROLLBACK");
    let mut waiting = run(&mut b, "SELECT pg_advisory_lock(1)").boxed();
    assert!(poll_for(&mut waiting, 100).is_none());
    block_on(a.close());
    block_on(waiting).unwrap();
    let mut waiting = run(&mut c, "SELECT pg_advisory_lock_shared(1)").boxed();
    assert!(poll_for(&mut waiting, 100).is_none());
    one(&mut b, "DISCARD ALL");
    block_on(waiting).unwrap();
}

#[test]
fn a_transaction_that_unlocked_is_not_replayed() {
    let cluster = Cluster::new(2).upgraded();
    let (mut first, mut second) = (cluster.session(0), cluster.session(1));
    one(
        &mut first,
        "CREATE TABLE hot (id INT PRIMARY KEY, n INT); INSERT INTO hot VALUES (1, 0); SELECT pg_advisory_lock(1), pg_advisory_lock(1)",
    );
    one(&mut first, "BEGIN; SELECT id FROM hot; SELECT pg_advisory_unlock(1)");
    one(&mut second, "UPDATE hot SET n = 1");
    assert_eq!(
        block_on(run(&mut first, "UPDATE hot SET n = 2")).unwrap_err().code,
        SqlState::SERIALIZATION_FAILURE
    );
    assert_eq!(one(&mut second, "SELECT pg_try_advisory_lock(1)"), "f");
}

#[test]
fn the_dialect_comes_from_the_client_then_the_database_then_the_cluster() {
    let cluster = Cluster::new(1).upgraded();
    let dialect = |database: &str, given: Option<&str>| {
        let settings = Vec::from_iter(given.map(|value| ("dialect".to_owned(), value.to_owned())));
        let args =
            SessionArgs { database: database.to_owned(), settings, ..SessionArgs::default() };
        let mut session = Session::new(Arc::clone(cluster.nodes.first().unwrap()), args).unwrap();
        block_on(session.check_database()).unwrap();
        one(&mut session, "RESET ALL; SHOW dialect")
    };
    assert_eq!(dialect("postgres", None), "cockroachdb");
    one(
        &mut cluster.session(0),
        "SET CLUSTER SETTING sql.defaults.dialect = 'postgresql'; ALTER DATABASE defaultdb SET dialect = cockroachdb",
    );
    assert_eq!(dialect("postgres", None), "postgresql");
    assert_eq!(dialect("defaultdb", None), "cockroachdb");
    assert_eq!(dialect("defaultdb", Some("postgresql")), "postgresql");
}

/// A sender that counts gets.
struct CountingSender(Arc<dyn Sender>, Arc<AtomicUsize>);

impl Sender for CountingSender {
    fn send(&self, batch: kv::BatchRequest) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        let gets =
            batch.requests.iter().filter(|it| matches!(it.kind, Some(kv::request::Kind::Get(_))));
        self.1.fetch_add(gets.count(), Ordering::SeqCst);
        self.0.send(batch)
    }
}

#[test]
fn a_lookup_by_a_unique_key_stops_at_a_hit_in_the_own_region() {
    let gets = Arc::new(AtomicUsize::new(0));
    let cluster = Cluster::with_sender(2, |local| {
        Arc::new(CountingSender(Cluster::yielding(local), Arc::clone(&gets)))
    });
    cluster.set_regions(&["eu", "us"]);
    let store = |(id, region): (u32, &str)| StoreInfo {
        locality: vec![("region".to_owned(), region.to_owned())],
        ..StoreInfo::empty(NodeId(id))
    };
    cluster.stores.set([(1, "eu"), (2, "us")].map(store).into()).unwrap();
    one(
        &mut cluster.session(0),
        "CREATE TABLE t (id INT PRIMARY KEY, region TEXT, email TEXT UNIQUE) PARTITION BY LIST (region) (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us')); \
ALTER PARTITION eu OF TABLE t CONFIGURE ZONE USING constraints = '[+region=eu]'; \
ALTER PARTITION us OF TABLE t CONFIGURE ZONE USING constraints = '[+region=us]'; \
INSERT INTO t VALUES (1, 'eu', 'a'), (2, 'us', 'b')",
    );
    block_on(cluster.heartbeat());
    for (gateway, filter, found, keys) in [
        (0, "id = 1", "1", 1),
        (0, "id = 2", "2", 2),
        (1, "id = 2", "2", 1),
        (1, "id = 3", "", 2),
        (0, "email = 'a'", "1", 1),
        (1, "email = 'a'", "1", 2),
        (1, "email = 'b' FOR UPDATE", "2", 2),
    ] {
        let mut session = cluster.session(gateway);
        gets.store(0, Ordering::SeqCst);
        let rows = one(&mut session, &format!("SELECT id FROM t WHERE {filter}"));
        assert_eq!(
            (rows.as_str(), gets.load(Ordering::SeqCst)),
            (found, keys),
            "{filter} on gateway {gateway}"
        );
    }
}

#[test]
fn a_lock_that_a_savepoint_released_does_not_count_as_held() {
    let cluster = Cluster::new(1).upgraded();
    let (mut first, mut second) = (cluster.session(0), cluster.session(0));
    one(&mut first, "BEGIN; SAVEPOINT s; SELECT pg_advisory_xact_lock(1); ROLLBACK TO s");
    assert_eq!(one(&mut second, "SELECT pg_try_advisory_lock(1)"), "t");
    assert_eq!(one(&mut first, "SELECT pg_try_advisory_lock_shared(1)"), "f");
}

#[test]
fn an_advisory_lock_is_free_when_its_release_returns() {
    let cluster = Cluster::new(2).upgraded();
    let (mut holder, mut other) = (cluster.session(0), cluster.session(1));
    // The holder's background work advances only while one of its statements waits.
    let mut worker = cluster.txns.first().unwrap().run_cleanup().boxed();
    assert!(poll_for(&mut worker, 1).is_none());
    one(&mut other, "CREATE TABLE t (k INT)");
    let scripts = [
        ("SELECT pg_advisory_lock#; SELECT pg_advisory_unlock#", "t"),
        ("SELECT pg_advisory_lock#; SELECT pg_advisory_unlock_all()", "t"),
        ("SELECT pg_advisory_lock#; DISCARD ALL", "t"),
        ("LOCK", "t"),
        ("BEGIN; LOCK; INSERT INTO t VALUES (1); COMMIT", "t"),
        ("BEGIN; LOCK; ROLLBACK", "t"),
        ("BEGIN; LOCK; SELECT missing", "t"),
        ("BEGIN; SAVEPOINT a; SAVEPOINT b; LOCK; RELEASE b; ROLLBACK TO a", "t"),
        ("BEGIN; SAVEPOINT cockroach_restart; LOCK; ROLLBACK TO cockroach_restart", "t"),
        ("BEGIN; LOCK; SAVEPOINT a; LOCK; ROLLBACK TO a", "f"),
        ("BEGIN; SAVEPOINT a; LOCK; RELEASE a; SAVEPOINT b; ROLLBACK TO b", "f"),
    ];
    let mut run_script = |script: &str| {
        for sql in script.split(';') {
            let statement = run(&mut holder, sql).boxed();
            let Either::Left((result, _)) = block_on(select(statement, &mut worker)) else {
                panic!("the worker has stopped");
            };
            assert_eq!(result.is_err(), sql.contains("missing"), "{sql}");
        }
    };
    for (script, is_free) in scripts {
        for call in ["(7)", "_shared(7)"] {
            let script = script.replace("LOCK", "SELECT pg_advisory_xact_lock#").replace('#', call);
            run_script(&script);
            assert_eq!(one(&mut other, "SELECT pg_try_advisory_xact_lock(7)"), is_free, "{script}");
            run_script("ROLLBACK");
        }
    }
    // A refused request leaves nothing behind either.
    one(&mut other, "SELECT pg_advisory_lock_shared(7)");
    run_script("SELECT pg_try_advisory_lock(7)");
    assert_eq!(one(&mut other, "SELECT pg_try_advisory_lock(7)"), "t");
}

#[test]
fn a_read_only_transaction_holds_an_exclusive_advisory_lock_until_its_end() {
    let cluster = Cluster::new(2).upgraded();
    let [mut holder, mut other] = [0, 1].map(|it| cluster.session(it));
    let try_lock = "SELECT pg_try_advisory_xact_lock(1)";
    assert_eq!(one(&mut holder, &format!("BEGIN READ ONLY; {try_lock}")), "t");
    assert_eq!(one(&mut other, try_lock), "f");
    block_on(rows(&mut holder, "COMMIT"));
    assert_eq!(one(&mut other, try_lock), "t");
}

#[test]
fn a_transaction_is_not_replayed_while_it_holds_an_advisory_lock() {
    for (first, expected) in [("1", None), ("pg_advisory_xact_lock(1)", Some("40001"))] {
        let cluster = Cluster::new(2).upgraded();
        let [mut holder, mut other] = [0, 1].map(|gateway| cluster.session(gateway));
        one(&mut other, "CREATE TABLE t (k INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 0)");
        one(&mut holder, &format!("BEGIN; SELECT {first}; SELECT k FROM t"));
        one(&mut other, "UPDATE t SET v = 5");
        let mut rest = ["UPDATE t SET v = v + 1", "COMMIT"].into_iter();
        let error = rest.find_map(|sql| block_on(run(&mut holder, sql)).err());
        assert_eq!(error.map(|it| it.code.0), expected, "{first}");
    }
}

#[test]
fn a_higher_priority_waits_for_an_advisory_lock() {
    for function in ["lock", "lock_shared", "xact_lock", "xact_lock_shared"] {
        let cluster = Cluster::new(2).upgraded();
        let [mut holder, mut other] = [0, 1].map(|gateway| cluster.session(gateway));
        one(&mut holder, &format!("BEGIN PRIORITY LOW; SELECT pg_advisory_{function}(1)"));
        one(&mut other, "BEGIN PRIORITY HIGH");
        let mut lock = run(&mut other, "SELECT pg_advisory_xact_lock(1)").boxed();
        assert!(poll_for(&mut lock, 200).is_none(), "{function}");
        one(&mut holder, "COMMIT; SELECT pg_advisory_unlock_all()");
        block_on(lock).unwrap();
    }
}

#[test]
fn a_statement_after_missed_heartbeats_renews_an_advisory_lock_or_fails() {
    for is_taken in [false, true] {
        let cluster = Cluster::new(2).upgraded();
        let [mut holder, mut other] = [0, 1].map(|gateway| cluster.session(gateway));
        one(&mut holder, "SELECT pg_advisory_lock(1)");
        cluster.advance(std::time::Duration::from_secs(6));
        if is_taken {
            one(&mut other, "SELECT pg_advisory_lock(1)");
        }
        let error = block_on(run(&mut holder, "SELECT 1")).err().map(|it| it.code);
        assert_eq!(error, is_taken.then_some(SqlState::ADMIN_SHUTDOWN));
        assert_eq!(one(&mut cluster.session(1), "SELECT pg_try_advisory_lock(1)"), "f");
    }
}

#[test]
fn a_running_statement_does_not_commit_after_its_advisory_lock_was_lost() {
    for is_taken in [false, true] {
        let cluster = Cluster::new(2).upgraded();
        let [mut holder, mut other] = [0, 1].map(|gateway| cluster.session(gateway));
        one(&mut holder, "CREATE TABLE t (k INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 0)");
        one(&mut holder, "SELECT pg_advisory_lock(1)");
        one(&mut other, "BEGIN; SELECT k FROM t FOR UPDATE");
        let mut update = run(&mut holder, "UPDATE t SET v = 1 WHERE k = 1").boxed();
        assert!(poll_for(&mut update, 20).is_none());
        cluster.advance(std::time::Duration::from_secs(6));
        if is_taken {
            one(&mut other, "SELECT pg_advisory_lock(1)");
        }
        one(&mut other, "ROLLBACK");
        let error = block_on(update).err().map(|it| it.code);
        assert_eq!(error, is_taken.then_some(SqlState::ADMIN_SHUTDOWN));
        assert_eq!(one(&mut other, "SELECT v FROM t"), if is_taken { "0" } else { "1" });
    }
}

#[test]
fn the_activity_of_a_session_has_its_database_and_transaction() {
    let (cluster, mut root) = crate::access::cluster();
    let mut bob = cluster.login(0, "bob", "");
    block_on(rows(&mut bob, "BEGIN"));
    let query = "SELECT datname, state FROM pg_stat_activity JOIN pg_database USING (datname)
        WHERE usename = 'bob' AND datid = oid AND xact_start IS NOT NULL";
    assert_eq!(block_on(rows(&mut root, query)), ["defaultdb idle in transaction"]);
}
