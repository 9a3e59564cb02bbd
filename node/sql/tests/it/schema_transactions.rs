//! Transactions with schema changes under crashes and under races: all of one takes effect or none,
//! and it leaves no lock behind.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crdb_kv::{SendError, Sender};
use crdb_proto::kv;
use crdb_sql::Session;
use futures::FutureExt as _;
use futures::future::{BoxFuture, pending};
use rand::prelude::*;

use crate::harness::{Cluster, block_on, interleave, poll_for, row_texts, rows, run, run_params};

const BEFORE: &str = "CREATE TABLE kept (k INT PRIMARY KEY, v INT); \
    INSERT INTO kept VALUES (1, 1), (2, 2); \
    CREATE TABLE replaced (k INT PRIMARY KEY); INSERT INTO replaced VALUES (7)";
const MIGRATION: &str = "BEGIN; UPDATE kept SET v = v + 10; CREATE UNIQUE INDEX by_v ON kept (v); \
    DROP TABLE replaced; CREATE TABLE replaced (k SERIAL PRIMARY KEY, r INT REFERENCES kept); \
    INSERT INTO replaced (r) VALUES (1), (2); COMMIT";

fn session(cluster: &Cluster, gateway: usize) -> Session {
    let mut session = cluster.session(gateway);
    block_on(rows(&mut session, "SET dialect = postgresql"));
    session
}

/// The sender of a gateway that crashes after a number of steps. A batch has two: the store gets
/// it, and the gateway gets the response.
struct CrashingSender {
    inner: Arc<dyn Sender>,
    steps_left: Arc<AtomicI64>,
}

impl CrashingSender {
    async fn step(&self) {
        if self.steps_left.fetch_sub(1, Ordering::Relaxed) <= 0 {
            pending().await
        }
    }
}

impl Sender for CrashingSender {
    fn send(&self, batch: kv::BatchRequest) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        async move {
            // A crash before a read equals one after it.
            if !batch.requests.iter().all(is_read) {
                self.step().await;
                let response = self.inner.send(batch).await;
                self.step().await;
                return response;
            }
            self.inner.send(batch).await
        }
        .boxed()
    }
}

fn is_read(request: &kv::Request) -> bool {
    matches!(request.kind, Some(kv::request::Kind::Get(_) | kv::request::Kind::Scan(_)))
}

/// Returns the rows and the schema as one session sees them.
fn state(session: &mut Session) -> Vec<String> {
    let queries = [
        // These come first, because only a statement that uses a table resolves its locks.
        "SELECT * FROM kept ORDER BY v, k",
        "SELECT * FROM replaced ORDER BY k",
        "SELECT relname, attname, atttypid, attnotnull FROM pg_class c JOIN pg_attribute \
         ON attrelid = c.oid WHERE relnamespace = 'public'::regnamespace ORDER BY 1, 2",
        "SELECT conname FROM pg_constraint ORDER BY 1",
    ];
    queries.iter().flat_map(|sql| block_on(rows(session, sql))).collect()
}

/// Opens a transaction of random schema changes and writes. Those that fail, and some others, are
/// rolled back to a savepoint.
async fn begin_random_migration(session: &mut Session, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    rows(session, "BEGIN; ALTER TABLE kept ADD a INT; INSERT INTO replaced VALUES (8)").await;
    for n in 10..20 {
        let table = ["kept", "replaced"].choose(&mut rng).unwrap();
        let column = ["a", "b", "v"].choose(&mut rng).unwrap();
        let statements = [
            format!("ALTER TABLE {table} ADD {column} INT DEFAULT {n}"),
            format!("ALTER TABLE {table} DROP b"),
            format!("ALTER TABLE {table} ALTER {column} TYPE TEXT"),
            format!("ALTER TABLE {table} ALTER {column} SET NOT NULL"),
            format!("ALTER TABLE {table} ADD CHECK (k < {n}0)"),
            format!("ALTER TABLE {table} RENAME a TO b"),
            format!("CREATE INDEX ON {table} ({column})"),
            format!("CREATE TABLE t{n} AS SELECT k FROM {table}"),
            format!("CREATE VIEW v{n} AS SELECT k FROM {table}"),
            format!("INSERT INTO {table} (k) VALUES ({n})"),
            format!("UPDATE {table} SET {column} = k"),
            format!("TRUNCATE {table}"),
        ];
        rows(session, "SAVEPOINT s").await;
        let outcome = run(session, statements.choose(&mut rng).unwrap()).await;
        if outcome.is_err() || rng.random_ratio(1, 5) {
            rows(session, "ROLLBACK TO s").await;
        }
    }
}

/// The work of the gateway that crashes.
#[derive(Clone, Copy)]
enum Migration {
    /// All of [`MIGRATION`].
    Fixed,
    /// The commit of the random transaction with this seed.
    Random(u64),
}

/// Runs a migration on a gateway that crashes after `steps`. Returns the states before and after,
/// and whether the commit was acknowledged.
fn migrate(migration: Migration, steps: i64) -> (Vec<String>, Vec<String>, bool) {
    let (steps_left, is_first) = (Arc::new(AtomicI64::new(i64::MAX)), AtomicBool::new(true));
    let cluster = Cluster::with_sender(2, |local| {
        let inner = Cluster::yielding(local);
        if !is_first.swap(false, Ordering::Relaxed) {
            return inner;
        }
        Arc::new(CrashingSender { inner, steps_left: Arc::clone(&steps_left) })
    })
    .upgraded();
    let (mut doomed, mut other) = (session(&cluster, 0), session(&cluster, 1));
    block_on(rows(&mut other, BEFORE));
    let before = state(&mut other);

    let script = match migration {
        Migration::Fixed => MIGRATION,
        Migration::Random(seed) => {
            block_on(begin_random_migration(&mut doomed, seed));
            "COMMIT"
        }
    };
    steps_left.store(steps, Ordering::Relaxed);
    let mut migration = rows(&mut doomed, script).boxed();
    let mut is_acknowledged = false;
    while !is_acknowledged && steps_left.load(Ordering::Relaxed) >= 0 {
        is_acknowledged = poll_for(&mut migration, 1).is_some();
    }
    drop(migration);
    cluster.down.first().unwrap().store(true, Ordering::Relaxed);
    // Nothing of the dead gateway has expired yet, and the catalog already shows the outcome.
    let columns = "SELECT attrelid, attname FROM pg_attribute WHERE attname IN ('a', 'b', 'r') \
        ORDER BY 1, 2";
    let at_once = poll_for(&mut rows(&mut other, columns).boxed(), 100_000);
    cluster.advance(Duration::from_secs(60));
    block_on(cluster.heartbeat());
    let after = state(&mut other);
    assert_eq!(at_once, Some(block_on(rows(&mut other, columns))), "step {steps}");

    block_on(cluster.nodes.last().unwrap().schema.maintain_catalog()).unwrap();
    block_on(rows(&mut other, "BEGIN; LOCK kept, replaced NOWAIT; COMMIT"));
    assert_eq!(state(&mut other), after, "step {steps}: the cleanup has changed the outcome");
    (before, after, is_acknowledged)
}

/// Crashes at each step in turn, and returns the number of steps.
fn crash_at_each_step(migration: Migration) -> i64 {
    let (none, all, _) = migrate(migration, i64::MAX);
    assert_ne!(none, all);
    let (mut has_committed, mut steps) = (false, 0);
    loop {
        let (_, found, is_acknowledged) = migrate(migration, steps);
        has_committed |= found == all;
        assert_eq!(&found, if has_committed { &all } else { &none }, "step {steps}");
        if is_acknowledged {
            assert!(has_committed, "step {steps}");
            return steps;
        }
        steps += 1;
    }
}

#[test]
fn a_crash_at_any_step_leaves_all_of_a_migration_or_none() {
    assert!(crash_at_each_step(Migration::Fixed) > 20);
}

#[test]
fn a_crash_at_any_step_of_a_random_commit_leaves_all_or_none() {
    assert!(crash_at_each_step(Migration::Random(crdb_testkit::seed())) >= 2);
}

#[test]
fn a_statement_during_a_commit_sees_its_rows_only_with_its_schema() {
    let query = "SELECT count(*), to_regclass('fresh') IS NOT NULL FROM migrations";
    let mut reads = 0;
    for polls in 0.. {
        let cluster = Cluster::new(2).upgraded();
        let (mut writer, mut reader) = (session(&cluster, 0), session(&cluster, 1));
        let script = "CREATE TABLE migrations (v INT); CREATE TABLE other (v INT)";
        block_on(rows(&mut writer, script));
        let script = "BEGIN; CREATE TABLE fresh (k INT); INSERT INTO migrations VALUES (1)";
        block_on(rows(&mut writer, script));
        let catalog = cluster.nodes.last().unwrap().runtime.catalog();
        block_on(catalog.adopt_latest()).unwrap();
        let before = catalog.version();
        let mut commit = rows(&mut writer, "COMMIT").map(drop).boxed();
        if poll_for(&mut commit, polls).is_some() {
            return assert!(reads > 3);
        }
        // The reader's node does not know of the commit yet.
        if catalog.version() == before {
            continue;
        }
        reads += 1;
        let unrelated = poll_for(&mut rows(&mut reader, "TABLE other").boxed(), 100_000);
        assert_eq!(unrelated, Some(Vec::new()), "after {polls} polls");

        let mut read = rows(&mut reader, query).boxed();
        let early = poll_for(&mut read, 30);
        block_on(commit);
        let found = early.unwrap_or_else(|| block_on(read)).concat();
        assert!(["0 f", "1 t"].contains(&found.as_str()), "after {polls} polls: {found}");
    }
}

#[test]
fn a_cycle_of_table_locks_has_one_victim() {
    for seed in 0..4 {
        let cluster = Cluster::new(3).upgraded();
        let mut sessions = [0, 1, 2].map(|gateway| session(&cluster, gateway));
        for (n, session) in sessions.iter_mut().enumerate() {
            block_on(rows(session, &format!("CREATE TABLE t{n} (k INT); BEGIN; TABLE t{n}")));
        }
        let errors = Mutex::new(Vec::new());
        let tasks = sessions.iter_mut().enumerate().map(|(n, session)| {
            let errors = &errors;
            async move {
                let locked = run(session, &format!("LOCK t{}", (n + 1) % 3)).await;
                errors.lock().unwrap().extend(locked.err().map(|error| error.code.0));
                run(session, "COMMIT").await.unwrap();
            }
            .boxed()
        });
        interleave(seed, tasks.collect());
        assert_eq!(*errors.lock().unwrap(), ["40P01"], "seed {seed}");
    }
}

#[test]
fn preparing_a_query_waits_for_the_new_columns() {
    let cluster = Cluster::new(2).upgraded();
    let (mut migration, mut reader) = (session(&cluster, 0), session(&cluster, 1));
    block_on(rows(&mut migration, "CREATE TABLE t (k INT); BEGIN; DROP TABLE t"));
    let mut query = run_params(&mut reader, "SELECT * FROM t WHERE k = $1", &[Some("1")]).boxed();
    assert!(poll_for(&mut query, 1000).is_none());
    let rest = "CREATE TABLE t (k INT, v TEXT); INSERT INTO t VALUES (1, 'new'); COMMIT";
    let commit = rows(&mut migration, rest);
    let (result, _) = block_on(futures::future::join(query, commit));
    assert_eq!(row_texts(&reader, &result.unwrap()), ["1 new"]);
}
