//! Schema changes racing with transactions on every gateway. Afterwards every index must equal its
//! table, and every constraint must hold.

use std::sync::atomic::{AtomicBool, Ordering};

use crdb_sql::{PlantedSqlBug, Session, SqlState};
use futures::FutureExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

use crate::harness::{Cluster, block_on, interleave, row_texts, rows, run, yield_now};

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
    match rng.random_range(0..11) {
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
        _ => format!("UPDATE t SET k = (k + 1) % 5 WHERE r = 0 AND k = {k}"),
    }
}

async fn writer(mut session: Session, seed: u64, stop: &AtomicBool) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !stop.load(Ordering::SeqCst) {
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
    code.as_str().starts_with("23") || code == SqlState::SERIALIZATION_FAILURE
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
fn race(seed: u64, bug: Option<PlantedSqlBug>) -> Result<usize, String> {
    let cluster = Cluster::of_seed(GATEWAYS, seed).upgraded();
    bug.into_iter().for_each(|bug| cluster.nodes.iter().for_each(|node| node.plant(bug)));
    block_on(rows(&mut cluster.session(0), SET_UP));
    let (stop, mut rng) = (AtomicBool::new(false), StdRng::seed_from_u64(seed));
    let (mut applied, mut found) = (Vec::new(), None);
    let changes = async {
        for sql in CHANGES.choose_multiple(&mut rng, 6) {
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
            found = found.take().or(inconsistency(&mut session, &applied).await);
        }
        stop.store(true, Ordering::SeqCst);
    };
    let writers = (0..4).map(|nth| {
        writer(cluster.session(nth % 3), seed.wrapping_mul(8).wrapping_add(nth as u64), &stop)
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
    let run = |seed| race(seed, None).unwrap_or_else(|found| panic!("seed {seed}: {found}"));
    let applied: usize = (0..seeds).map(|nth| run(first.wrapping_add(nth))).sum();
    assert!(applied > 24, "only {applied} changes succeeded");
}

/// Searches from `first`, a seed that has found the bug before, so that the search is usually
/// short.
fn assert_is_found(bug: PlantedSqlBug, first: u64) {
    let mut seeds = first..first + 300;
    assert!(seeds.any(|seed| race(seed, Some(bug)).is_err()), "no seed finds {bug:?}");
}

#[test]
fn a_skipped_delete_only_state_is_found() {
    assert_is_found(PlantedSqlBug::SkipDeleteOnly, 29);
}

#[test]
fn a_backfill_that_revives_a_deleted_row_is_found() {
    assert_is_found(PlantedSqlBug::BackfillRevivesRows, 7);
}

#[test]
fn a_foreign_key_check_without_validation_is_found() {
    assert_is_found(PlantedSqlBug::UnvalidatedForeignKeys, 7);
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
