//! Each form of ALTER TABLE racing with writers on every gateway. Afterwards the table must have
//! exactly the committed writes, every index must equal it, and the form's promise must hold.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use crdb_sql::{Limits, Session, SqlError, SqlState};
use futures::FutureExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::harness::{Cluster, block_on, interleave, poll_for, rows, run, yield_now};

const GATEWAYS: u32 = 3;
/// `tag` identifies a row, while writers move it to other values of `id`.
const SET_UP: &str = "CREATE TABLE t (id INT4 PRIMARY KEY, tag INT NOT NULL UNIQUE, \
n INT NOT NULL DEFAULT 0, v INT DEFAULT 1, old INT DEFAULT 2, INDEX by_n (n, old) STORING (v)); \
INSERT INTO t (id, tag) SELECT i, i FROM generate_series(0, 11) i";

/// The actions of each form, with a condition on all rows that holds once they have succeeded.
const FORMS: &[(&str, &str)] = &[
    ("ADD c INT NOT NULL DEFAULT 7", "bool_and(c = 7)"),
    ("ADD c UUID NOT NULL DEFAULT gen_random_uuid()", "count(DISTINCT c) = count(*)"),
    ("ADD c INT GENERATED ALWAYS AS IDENTITY UNIQUE", "count(DISTINCT c) = count(*)"),
    (
        "ADD c INT GENERATED ALWAYS AS (n + id) STORED",
        "count(*) FILTER (WHERE c = n + id) = count(*)",
    ),
    ("ADD c INT DEFAULT 3 CHECK (c > 0), ALTER v SET NOT NULL", "count(v) = count(*)"),
    ("DROP old", "true"),
    ("RENAME old TO new", "bool_and(new = 2)"),
    ("ALTER old SET DEFAULT 3, ALTER n DROP NOT NULL, ALTER id TYPE INT8", "true"),
    ("ALTER old TYPE INT USING old + tag", "true"),
    ("ALTER id TYPE DECIMAL, ALTER n TYPE DECIMAL", "bool_and(id % 100 = tag)"),
    (
        "ALTER old DROP DEFAULT, ALTER old TYPE UUID USING gen_random_uuid()",
        "count(old) = count(DISTINCT old)",
    ),
    ("DROP CONSTRAINT t_pkey", "true"),
    ("DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (tag)", "count(DISTINCT tag) = count(*)"),
    ("ALTER PRIMARY KEY USING COLUMNS (tag)", "count(DISTINCT id) = count(*)"),
    // These fail at their end, and must leave the table as it was.
    ("ADD c SERIAL, DROP old, ADD UNIQUE (v)", "false"),
    ("ALTER id TYPE INT USING id % 2", "false"),
];

/// The committed changes of the row count and of the sum of `n`, and the flag that stops writers.
#[derive(Default)]
struct Totals {
    rows: AtomicI64,
    sum: AtomicI64,
    stop: AtomicBool,
}

/// Runs one write, and returns its changes of the row count and the sum.
async fn write(session: &mut Session, rng: &mut StdRng) -> Result<(i64, i64), (String, SqlState)> {
    let (tag, block) = (rng.random_range(0..12), rng.random_range(0..3) * 100);
    let (sql, rows, sum) = match rng.random_range(0..20) {
        0..3 => (format!("DELETE FROM t WHERE tag = {tag} AND tag > 3 AND n = 0"), -1, 0),
        3..7 => {
            let insert = format!("INSERT INTO t (id, tag) VALUES ({}, {tag})", block + tag);
            (format!("{insert} ON CONFLICT (tag) DO NOTHING"), 1, 0)
        }
        7..13 => (format!("UPDATE t SET id = {} WHERE tag = {tag}", block + tag), 0, 0),
        13 => (format!("UPDATE t SET v = nullif({block}, 0) WHERE tag = {tag} AND tag > 9"), 0, 0),
        14 => ("UPDATE t SET n = n + 1 WHERE id < 3".to_owned(), 0, 1),
        _ => (format!("UPDATE t SET n = n + 1 WHERE tag = {tag} % 6"), 0, 1),
    };
    let result = run(session, &sql).await.map_err(|it| (format!("{sql}: {it:?}"), it.code))?;
    let count: i64 = result.tag.rsplit(' ').next().unwrap().parse().unwrap();
    Ok((rows * count, sum * count))
}

async fn transaction(
    session: &mut Session,
    rng: &mut StdRng,
) -> Result<(i64, i64), (String, SqlState)> {
    let isolation = ["SERIALIZABLE", "READ COMMITTED"].choose(rng).unwrap();
    rows(session, &format!("BEGIN ISOLATION LEVEL {isolation}")).await;
    let mut total = (0, 0);
    for _ in 0..rng.random_range(1..3) {
        let (rows, sum) = write(session, rng).await?;
        total = (total.0 + rows, total.1 + sum);
        for _ in 0..rng.random_range(0..6) {
            yield_now().await;
        }
    }
    run(session, "COMMIT").await.map(|_| total).map_err(|it| (format!("{it:?}"), it.code))
}

async fn writer(mut session: Session, seed: u64, form: &str, totals: &Totals) {
    let mut rng = StdRng::seed_from_u64(seed);
    // A waiting job advances the test's clock so fast that the edges of a deadlock expire unseen.
    rows(&mut session, "SET lock_timeout = '200ms'").await;
    while !totals.stop.load(Ordering::SeqCst) {
        match transaction(&mut session, &mut rng).await {
            Ok((rows, sum)) => {
                totals.rows.fetch_add(rows, Ordering::SeqCst);
                totals.sum.fetch_add(sum, Ordering::SeqCst);
            }
            Err((error, code)) => {
                let is_violation = match code {
                    SqlState::NOT_NULL_VIOLATION => form.contains("SET NOT NULL"),
                    SqlState::UNIQUE_VIOLATION => {
                        form.contains("UNIQUE (v)") || form.contains("% 2")
                    }
                    _ => false,
                };
                let is_conflict =
                    [SqlState::SERIALIZATION_FAILURE, SqlState::LOCK_NOT_AVAILABLE].contains(&code);
                assert!(is_violation || is_conflict, "seed {seed}: {form}: {error}");
                rows(&mut session, "ROLLBACK").await;
            }
        }
        yield_now().await;
    }
}

/// Compares each secondary index of `t` with the primary one, in all columns.
async fn check_indexes(session: &mut Session, context: &str) {
    let indexes = rows(session, "SELECT DISTINCT index_name FROM [SHOW INDEXES FROM t]").await;
    for index in indexes {
        let columns =
            format!("SELECT column_name FROM [SHOW INDEXES FROM t] WHERE index_name = '{index}'");
        let columns = rows(session, &columns).await.join(", ");
        let [a, b] = [index.as_str(), "primary"].map(|it| format!("SELECT {columns} FROM t@{it}"));
        let query = format!("({a} EXCEPT ALL {b}) UNION ALL ({b} EXCEPT ALL {a})");
        assert_eq!(rows(session, &query).await, [""; 0], "{context}: {query}");
    }
}

/// Runs a statement in a transaction, again after each conflict.
async fn run_in_transaction(session: &mut Session, sql: &str) -> Result<(), SqlError> {
    loop {
        rows(session, "SET autocommit_before_ddl = off; BEGIN").await;
        let outcome = run(session, sql).await;
        match outcome.and(run(session, "COMMIT").await) {
            Err(error) if error.code == SqlState::SERIALIZATION_FAILURE => {}
            outcome => return outcome.map(drop),
        }
    }
}

/// Runs one form under load, and returns whether it succeeded.
fn race(seed: u64, (form, promise): (&str, &str), in_transaction: bool) -> bool {
    let limits = Limits { backfill_rows: 1 + seed % 4, ..Limits::default() };
    let limits = (limits, crdb_kv::Limits::default(), crdb_storage::Limits::default());
    let cluster = Cluster::with_storage(GATEWAYS, limits, Cluster::yielding).upgraded();
    block_on(rows(&mut cluster.session(0), SET_UP));
    let (totals, context) = (Totals::default(), format!("seed {seed}: {form}"));
    let mut outcome = Ok(());
    let change = async {
        let (mut session, alter) = (cluster.session(0), format!("ALTER TABLE t {form}"));
        outcome = match in_transaction {
            true => run_in_transaction(&mut session, &alter).await,
            false => run(&mut session, &alter).await.map(drop),
        };
        // The writers also run for a moment under the new definition.
        for _ in 0..100 {
            yield_now().await;
        }
        totals.stop.store(true, Ordering::SeqCst);
    };
    let writers = (0..3).map(|nth| {
        let seed = seed.wrapping_mul(4).wrapping_add(nth as u64);
        writer(cluster.session(nth), seed, form, &totals).boxed()
    });
    interleave(seed, writers.chain([change.boxed()]).collect());
    let mut session = cluster.session(1);
    let [count, sum] = [totals.rows, totals.sum].map(AtomicI64::into_inner);
    let promise = match &outcome {
        Ok(()) => promise,
        Err(error) => {
            assert!(error.code.as_str().starts_with("23"), "{context}: {error:?}");
            "bool_and(old = 2)"
        }
    };
    let query = format!("SELECT count(*) = 12 + {count}, sum(n) = {sum}, {promise} FROM t@primary");
    let found = block_on(rows(&mut session, &query)).concat();
    assert!(!found.contains(['f', 'N']), "{context}: {query}: {found}");
    block_on(check_indexes(&mut session, &context));
    outcome.is_ok()
}

fn race_all(in_transaction: bool) {
    let first = crdb_testkit::seed();
    let seeds = std::env::var("CRDB_ALTER_SEEDS").map_or(1, |count| count.parse().unwrap());
    for (seed, form) in (0..seeds).flat_map(|nth| FORMS.iter().map(move |it| (nth, it))) {
        let may_fail = form.1 == "false" || form.0.contains("SET NOT NULL");
        let seed = first.wrapping_add(seed);
        assert!(race(seed, *form, in_transaction) || may_fail, "seed {seed}: {} failed", form.0);
    }
}

#[test]
fn online_changes_keep_all_writes_and_indexes() {
    race_all(false);
}

#[test]
fn changes_in_a_transaction_keep_all_writes_and_indexes() {
    race_all(true);
}

/// Kills the gateway of a conversion after every few of its requests. Another node must be able to
/// write the table in whichever stage that leaves it, and then finish the job.
#[test]
fn another_node_finishes_the_change_of_a_dead_one() {
    const ALTER: &str = "ALTER TABLE t ADD c SERIAL, DROP old, ALTER v TYPE STRING USING 'v' || v";
    const STRIDE: u64 = 7;
    let first = usize::try_from(crdb_testkit::seed() % STRIDE).unwrap();
    for polls in (first..).step_by(usize::try_from(STRIDE).unwrap()) {
        let limits = (Limits::default(), crdb_kv::Limits::default());
        let cluster = Cluster::with(2, limits, Cluster::yielding).upgraded();
        let [mut dying, mut session] = [0, 1].map(|gateway| cluster.session(gateway));
        block_on(rows(&mut session, SET_UP));
        if poll_for(&mut run(&mut dying, ALTER).boxed(), polls).is_some() {
            return;
        }
        cluster.down[0].store(true, Ordering::SeqCst);
        cluster.advance(Duration::from_secs(11));
        block_on(cluster.heartbeat());
        block_on(rows(&mut session, "UPDATE t SET id = id + 100 WHERE tag = 3"));
        let node = &cluster.nodes[1];
        while let Some(id) = block_on(node.runtime.jobs.adoptable_jobs()).unwrap().first() {
            block_on(node.adopt_job(*id)).unwrap();
        }
        let is_begun = block_on(node.runtime.jobs.jobs(None))
            .unwrap()
            .iter()
            .any(|it| it.kind == "SCHEMA CHANGE");
        let count = match is_begun {
            true => "SELECT count(DISTINCT c) FROM t WHERE v = 'v1'",
            false => "SELECT count(old) FROM t WHERE v = 1",
        };
        assert_eq!(block_on(rows(&mut session, count)), ["12"], "after {polls} polls");
        block_on(check_indexes(&mut session, &format!("after {polls} polls")));
    }
}

#[test]
fn a_running_conversion_shows_a_writer_no_value_that_it_cannot_read() {
    const ALTER: &str = "ALTER TABLE t ALTER s TYPE INT USING s::INT";
    let limits = (Limits::default(), crdb_kv::Limits::default());
    let cluster = Cluster::with(2, limits, Cluster::yielding).upgraded();
    let mut root = cluster.session(0);
    let set_up = "CREATE TABLE t (k INT PRIMARY KEY, s TEXT, n INT); CREATE USER u;
        INSERT INTO t VALUES (1, 'secret', 0); GRANT UPDATE (n) ON t TO u";
    block_on(rows(&mut root, set_up));
    let (mut writer, is_over) = (cluster.login(1, "u", ""), AtomicBool::new(false));
    let change = run(&mut root, ALTER).map(|_| is_over.store(true, Ordering::SeqCst));
    let writes = async {
        while !is_over.load(Ordering::SeqCst) {
            match run(&mut writer, "UPDATE t SET n = 1").await {
                Err(error) if error.code.as_str() == "22P02" => return format!("{error:?}"),
                _ => yield_now().await,
            }
        }
        panic!("no write has met the conversion");
    };
    let ((), error) = block_on(futures::future::join(change, writes));
    assert!(!error.contains("secret"), "{error}");
}
