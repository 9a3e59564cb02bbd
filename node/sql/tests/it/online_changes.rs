//! Schema changes racing with transactions on every gateway. Afterwards every index must equal its
//! table, and every constraint must hold.

use std::sync::atomic::{AtomicBool, Ordering};

use crdb_sql::{Limits, PlantedSqlBug, Session, SqlState};
use futures::FutureExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::harness::{Cluster, block_on, interleave, poll_for, row_texts, rows, run, yield_now};

const GATEWAYS: u32 = 3;
const SET_UP: &str = "CREATE TABLE parent (id INT PRIMARY KEY); \
CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent ON DELETE CASCADE); \
CREATE TABLE t (id INT NOT NULL, r INT NOT NULL, u INT, k INT, parent INT, INDEX old (r, k)); \
INSERT INTO parent SELECT generate_series(0, 3); \
INSERT INTO t SELECT i, i % 2, i, i % 5, NULL FROM generate_series(0, 11) i";
const CHANGES: &[&str] = &[
    "CREATE INDEX by_k ON t (k) INCLUDE (u)",
    "CREATE UNIQUE INDEX by_u ON t (u)",
    "CREATE INDEX partial ON t ((k + u)) WHERE k > 1",
    "ALTER TABLE t ADD CONSTRAINT small CHECK (k < 9)",
    "ALTER TABLE t ADD CONSTRAINT link FOREIGN KEY (parent) REFERENCES parent ON DELETE SET NULL",
    "ALTER TABLE t ADD PRIMARY KEY (id)",
    "ALTER TABLE t PARTITION BY LIST (r) (PARTITION x VALUES IN (0), PARTITION y VALUES IN (1))",
    "DROP INDEX old",
];
/// For each element, a query that has rows only if it is violated.
const VIOLATIONS: &[(&str, &str)] = &[
    ("by_u", "SELECT u FROM t@primary WHERE u IS NOT NULL GROUP BY u HAVING count(*) > 1"),
    ("small", "SELECT id FROM t@primary WHERE k >= 9"),
    (
        "link",
        "SELECT id FROM t@primary WHERE parent IS NOT NULL AND parent NOT IN (SELECT id FROM parent)",
    ),
    ("PRIMARY KEY", "SELECT id FROM t@primary GROUP BY id HAVING count(*) > 1"),
    ("", "SELECT id FROM child WHERE parent IS NOT NULL AND parent NOT IN (SELECT id FROM parent)"),
];

fn statement(rng: &mut StdRng) -> String {
    let (id, parent, k) = (rng.random_range(0..12), rng.random_range(0..4), rng.random_range(0..6));
    // Values that violate a new constraint are rare, so that most changes succeed.
    let (u, k) = if rng.random_ratio(1, 30) { (id + 1, k + 4) } else { (id, k) };
    match rng.random_range(0..13) {
        0 | 1 => format!("DELETE FROM t WHERE id = {id}"),
        2 | 3 => format!(
            "INSERT INTO t SELECT {id}, {k} % 2, {u}, {k}, NULL WHERE NOT EXISTS (SELECT FROM t WHERE id = {id})"
        ),
        4 => format!("UPDATE t SET k = {k}, u = {u} WHERE id = {id}"),
        5 => format!(
            "UPDATE t SET r = 1 - r, parent = (SELECT id FROM parent WHERE id = {parent}) WHERE id = {id}"
        ),
        6 => format!("DELETE FROM parent WHERE id = {parent}"),
        7 | 8 => format!("INSERT INTO parent VALUES ({parent})"),
        9 => format!("UPSERT INTO child VALUES ({id}, {parent})"),
        10 | 11 => format!(
            "MERGE INTO t USING (VALUES ({id}, {u}), (({id} + 5) % 12, NULL)) s (i, v) ON id = i
             WHEN MATCHED AND v IS NULL THEN DELETE
             WHEN MATCHED THEN UPDATE SET k = {k}, u = v, r = 1 - r
             WHEN NOT MATCHED THEN INSERT VALUES (i, i % 2, v, {k})"
        ),
        _ => format!("UPDATE t SET k = (k + 1) % 5 WHERE r = 0 AND k = {k}"),
    }
}

/// Runs transactions until `stop` is set, and starts none while `pause` is.
async fn writer(mut session: Session, seed: u64, [stop, pause]: &[AtomicBool; 2]) {
    let mut rng = StdRng::seed_from_u64(seed);
    // A waiting job advances the test's clock so fast that the edges of a deadlock expire unseen.
    rows(&mut session, "SET lock_timeout = '200ms'").await;
    while !stop.load(Ordering::SeqCst) {
        if pause.load(Ordering::SeqCst) {
            yield_now().await;
            continue;
        }
        let isolation = ["SERIALIZABLE", "READ COMMITTED"].choose(&mut rng).unwrap();
        let mut statements: Vec<String> =
            (0..rng.random_range(1..4)).map(|_| statement(&mut rng)).collect();
        statements.insert(0, format!("BEGIN ISOLATION LEVEL {isolation}"));
        statements.push("COMMIT".to_owned());
        for sql in statements {
            for _ in 0..rng.random_range(0..6) {
                yield_now().await;
            }
            if let Err(error) = run(&mut session, &sql).await {
                assert!(is_expected(error.code), "seed {seed}: {sql}: {error:?}");
                rows(&mut session, "ROLLBACK").await;
                break;
            }
        }
    }
}

/// Whether an error is a violated constraint or a conflict.
fn is_expected(code: SqlState) -> bool {
    code.as_str().starts_with("23")
        || [SqlState::SERIALIZATION_FAILURE, SqlState::LOCK_NOT_AVAILABLE].contains(&code)
}

/// Describes the first difference between an index and the table, or the first violated constraint.
async fn inconsistency(session: &mut Session, applied: &[&str]) -> Option<String> {
    let is_applied =
        |element: &str| element.is_empty() || applied.iter().any(|sql| sql.contains(element));
    let violations = VIOLATIONS.iter().filter(|(element, _)| is_applied(element));
    let mut queries: Vec<String> = violations.map(|(_, query)| (*query).to_owned()).collect();
    for (index, columns, filter) in [
        ("by_k", "k, u", "true"),
        ("by_u", "u", "true"),
        ("partial", "1", "k > 1"),
        ("old", "r, k", "true"),
    ] {
        // The index that exists from the start is named by the change that drops it.
        if is_applied(index) != (index == "old") {
            let [a, b] = [index, "primary"]
                .map(|index| format!("SELECT {columns} FROM t@{index} WHERE {filter}"));
            queries.push(format!("({a} EXCEPT ALL {b}) UNION ALL ({b} EXCEPT ALL {a})"));
        }
    }
    while let Some(query) = queries.last() {
        match run(session, query).await {
            Err(error) => {
                assert_eq!(error.code, SqlState::SERIALIZATION_FAILURE, "{query}: {error:?}")
            }
            Ok(result) if result.rows.is_empty() => drop(queries.pop()),
            Ok(result) => return Some(format!("{query}: {:?}", row_texts(session, &result))),
        }
    }
    None
}

/// Runs one history. Returns the number of changes that succeeded, or the first inconsistency.
fn race(seed: u64, changes: &[&str], bug: Option<PlantedSqlBug>) -> Result<usize, String> {
    let cluster = if seed % 4 == 3 {
        // With one key per page, scans also return empty pages.
        let storage = crdb_storage::Limits { scan_keys: 1, ..Default::default() };
        let limits = (Limits::default(), crdb_kv::Limits::default(), storage);
        Cluster::with_storage(GATEWAYS, limits, Cluster::yielding)
    } else {
        Cluster::of_seed(GATEWAYS, seed)
    };
    let cluster = cluster.upgraded();
    bug.into_iter().for_each(|bug| cluster.nodes.iter().for_each(|node| node.runtime.plant(bug)));
    block_on(rows(&mut cluster.session(0), SET_UP));
    let (flags, mut rng) = (<[AtomicBool; 2]>::default(), StdRng::seed_from_u64(seed));
    let [stop, pause] = &flags;
    let (mut applied, mut found) = (Vec::new(), None);
    let changes = async {
        for sql in changes.sample(&mut rng, 6) {
            let mut session = cluster.session(usize::try_from(seed % u64::from(GATEWAYS)).unwrap());
            match run(&mut session, sql).await {
                Ok(_) => applied.push(*sql),
                // A primary key cannot be added to a partitioned table.
                Err(error) => assert!(
                    error.code.as_str().starts_with("23")
                        || error.code == SqlState::FEATURE_NOT_SUPPORTED,
                    "seed {seed}: {sql}: {error:?}"
                ),
            }
            // The clock stands still, so every write is uncertain to the check and restarts it.
            pause.store(true, Ordering::SeqCst);
            found = found.take().or(inconsistency(&mut session, &applied).await);
            pause.store(false, Ordering::SeqCst);
        }
        stop.store(true, Ordering::SeqCst);
    };
    let writers = (0..4).map(|nth| {
        writer(cluster.session(nth % 3), seed.wrapping_mul(8).wrapping_add(nth as u64), &flags)
            .boxed()
    });
    interleave(seed, writers.chain([changes.boxed()]).collect());
    found
        .or(block_on(inconsistency(&mut cluster.session(1), &applied)))
        .map_or(Ok(applied.len()), Err)
}

#[test]
fn indexes_and_constraints_hold_after_changes_under_load() {
    let first = crdb_testkit::seed();
    let seeds = std::env::var("CRDB_INDEX_SEEDS").map_or(12, |count| count.parse().unwrap());
    let run =
        |seed| race(seed, CHANGES, None).unwrap_or_else(|found| panic!("seed {seed}: {found}"));
    let applied: usize = (0..seeds).map(|nth| run(first.wrapping_add(nth))).sum();
    assert!(applied > 24, "only {applied} changes succeeded");
}

/// Races the changes that contain `word` against writers until a seed shows the bug.
fn assert_is_found(bug: PlantedSqlBug, word: &str) {
    let changes: Vec<&str> = CHANGES.iter().copied().filter(|it| it.contains(word)).collect();
    let is_found = (0..300).any(|seed| race(seed, &changes, Some(bug)).is_err());
    assert!(is_found, "no seed finds {bug:?}");
}

/// Halts CREATE INDEX after each of its steps. A row is then inserted at its gateway, and deleted
/// at another that may lag by one version. Returns whether an entry ever outlives the row.
fn leaves_an_entry(bug: Option<PlantedSqlBug>) -> bool {
    for polls in 1.. {
        let cluster = Cluster::new(2).upgraded();
        bug.into_iter()
            .for_each(|bug| cluster.nodes.iter().for_each(|node| node.runtime.plant(bug)));
        let [mut builder, mut ahead, mut behind] = [0, 0, 1].map(|at| cluster.session(at));
        block_on(rows(&mut ahead, "CREATE TABLE t (id INT PRIMARY KEY, k INT)"));
        let mut create = run(&mut builder, "CREATE INDEX i ON t (k)").boxed();
        if poll_for(&mut create, polls).is_some() {
            break;
        }
        let mut writes = async {
            rows(&mut ahead, "INSERT INTO t VALUES (1, 1)").await;
            rows(&mut behind, "DELETE FROM t WHERE id = 1").await;
        }
        .boxed();
        // The halted job may hold a lock that the writes need.
        let written = poll_for(&mut writes, 1_000);
        let rest = async move {
            if written.is_none() {
                writes.await;
            }
        };
        block_on(futures::future::join(create, rest)).0.unwrap();
        if block_on(rows(&mut ahead, "SELECT count(*) FROM t@i")) != ["0"] {
            return true;
        }
    }
    false
}

#[test]
fn a_skipped_delete_only_state_is_found() {
    assert!(!leaves_an_entry(None));
    assert!(leaves_an_entry(Some(PlantedSqlBug::SkipDeleteOnly)));
}

#[test]
fn a_backfill_that_revives_a_deleted_row_is_found() {
    assert_is_found(PlantedSqlBug::BackfillRevivesRows, "CREATE INDEX");
}

#[test]
fn a_foreign_key_check_without_validation_is_found() {
    assert_is_found(PlantedSqlBug::UnvalidatedForeignKeys, "FOREIGN KEY");
}

#[test]
fn workers_that_skip_locked_rows_through_an_index_claim_each_job_once() {
    let seed = crdb_testkit::seed();
    let cluster = Cluster::new(2).upgraded();
    let set_up = "CREATE TABLE q (id INT PRIMARY KEY, claims INT DEFAULT 0, INDEX (claims)); INSERT INTO q SELECT generate_series(1, 60)";
    block_on(rows(&mut cluster.session(0), set_up));
    let worker = async |gateway| {
        let mut session = cluster.session(gateway);
        loop {
            let next = "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT id FROM q WHERE claims = 0 LIMIT 1 FOR UPDATE SKIP LOCKED";
            let Some(id) = rows(&mut session, next).await.pop() else { return };
            rows(
                &mut session,
                &format!("UPDATE q SET claims = claims + 1 WHERE id = {id}; COMMIT"),
            )
            .await;
        }
    };
    interleave(seed, [0, 1, 0, 1].map(|gateway| worker(gateway).boxed()).into());
    assert_eq!(
        block_on(rows(&mut cluster.session(0), "SELECT max(claims) FROM q")),
        ["1"],
        "seed {seed}"
    );
}

#[test]
fn a_backfill_finds_the_rows_before_many_deleted_ones() {
    let storage = crdb_storage::Limits { scan_keys: 3, ..Default::default() };
    let limits = (Limits::default(), crdb_kv::Limits::default(), storage);
    let cluster = Cluster::with_storage(1, limits, Cluster::yielding).upgraded();
    let sql = "CREATE TABLE t (id INT PRIMARY KEY, k INT); INSERT INTO t SELECT i, i FROM generate_series(1, 30) i; \
               DELETE FROM t WHERE id > 10; CREATE INDEX i ON t (k); SELECT count(*) FROM t@i";
    assert_eq!(block_on(rows(&mut cluster.session(0), sql)), ["10"]);
}

#[test]
fn no_node_enforces_a_constraint_after_it_has_failed() {
    let cluster = Cluster::new(2).upgraded();
    let (mut first, mut second) = (cluster.session(0), cluster.session(1));
    block_on(async {
        rows(&mut first, "CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (0)").await;
        run(&mut first, "ALTER TABLE t ADD CHECK (k > 0)").await.unwrap_err();
        rows(&mut second, "INSERT INTO t VALUES (-1)").await;
    });
}
