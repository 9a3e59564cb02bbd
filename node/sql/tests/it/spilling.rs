//! Spilling to temporary storage: it changes no result, keeps memory within the limit, and leaves
//! nothing behind.

use std::io;
use std::sync::Arc;

use crdb_sql::{Limits, MemoryTempStorage, Session, SqlError, SqlState, TempBlock, TempStorage};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::harness::{Cluster, block_on, poll_for, rows, run, show, yield_now};

/// Creates a gateway with `temp_bytes` of temporary storage.
pub(crate) fn cluster(limits: Limits, temp_bytes: u64) -> Arc<Cluster> {
    cluster_on(limits, Arc::new(SlowStorage), temp_bytes)
}

fn cluster_on(limits: Limits, storage: Arc<dyn TempStorage>, temp_bytes: u64) -> Arc<Cluster> {
    let limits = (limits, crdb_kv::Limits::default(), crdb_storage::Limits::default());
    Cluster::with_temp(1, limits, (storage, temp_bytes), |local| local)
}

fn one_mebibyte() -> Limits {
    Limits { memory_bytes: 1 << 20, ..Limits::default() }
}

/// Storage that yields before each write.
struct SlowStorage;

impl TempStorage for SlowStorage {
    fn write(&self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<Box<dyn TempBlock>>> {
        yield_now().then(|()| MemoryTempStorage.write(bytes)).boxed()
    }
}

struct FailingStorage(io::ErrorKind);

impl TempStorage for FailingStorage {
    fn write(&self, _bytes: Vec<u8>) -> BoxFuture<'_, io::Result<Box<dyn TempBlock>>> {
        async { Err(self.0.into()) }.boxed()
    }
}

fn error_of(session: &mut Session, sql: &str) -> SqlError {
    block_on(run(session, sql)).err().unwrap_or_else(|| panic!("no error: {sql}"))
}

/// Queries over the tables `a` and `b`, each of which has an operator that can spill. Few have an
/// ORDER BY, because spilling keeps even the order that SQL leaves open.
const QUERIES: &[&str] = &[
    "SELECT * FROM a ORDER BY k",
    "SELECT * FROM a ORDER BY n DESC NULLS LAST, length(s)",
    "SELECT id FROM a ORDER BY s || k DESC LIMIT 7 OFFSET 3",
    "SELECT id FROM a ORDER BY id + 0",
    "SELECT a, ARRAY[a, NULL], (s, (k, n)), ARRAY[n], jsonb_build_object(s, n), k / 3::float8, \
     k > 2, s::bytea, '2020-02-29'::date + k::int4, k * interval '1 day 1 s', md5(s)::uuid \
     FROM a ORDER BY 3",
    "SELECT id, rank() OVER (PARTITION BY k ORDER BY n), sum(n) OVER (ORDER BY s) FROM a",
    "SELECT *, count(*) OVER (), lag(s) OVER (PARTITION BY k) FROM a",
    "SELECT k, n, count(DISTINCT s), grouping(k, n) FROM a GROUP BY CUBE (k, n)",
    "SELECT DISTINCT k, n FROM a",
    "SELECT DISTINCT ON (k % 7, s) id, k FROM a",
    "SELECT n FROM a UNION SELECT n FROM b",
    "SELECT k, n FROM a INTERSECT SELECT k, n FROM b",
    "SELECT n FROM a INTERSECT ALL SELECT n FROM b",
    "SELECT k, n FROM a EXCEPT SELECT k, n FROM b",
    "SELECT k FROM a EXCEPT ALL SELECT k FROM b",
    "SELECT k, count(*), sum(n), avg(id / 7::float8), min(s), max(n) FROM a GROUP BY k",
    "SELECT n, length(s), string_agg(s, ','), array_agg(id), jsonb_agg(k) FROM a GROUP BY 1, 2",
    "SELECT k % 3, count(DISTINCT s), array_agg(DISTINCT n), array_agg(id ORDER BY s DESC), \
     string_agg(DISTINCT s, '' ORDER BY s) FILTER (WHERE n > 1) FROM a GROUP BY 1",
    "SELECT count(DISTINCT k), sum(DISTINCT n), array_agg(id ORDER BY n) FROM a",
    "SELECT k, count(DISTINCT n), array_agg(id ORDER BY n) FROM (SELECT * FROM a ORDER BY k) q \
     GROUP BY k",
    "WITH q AS (SELECT id, s, random() < 2 AS r FROM a) SELECT * FROM q UNION ALL SELECT * FROM q",
    "SELECT id, (SELECT count(DISTINCT b.n) FROM b WHERE b.id > a.id) FROM a WHERE id < 4",
    "SELECT a.id, b.s FROM a JOIN b ON b.id = a.k WHERE a.id IN (1, 2, 3, 5, 8, 13)",
    "SELECT a.id, b.s FROM a LEFT JOIN b ON b.id = a.k FOR SHARE OF a",
    "SELECT a.id, b.id FROM a JOIN b ON a.k = b.k ORDER BY a.id",
];

/// The tables and conditions of joins: hash joins, nested loops and a merge join.
const JOINS: &[(&str, &str, &str)] = &[
    ("a", "b", "a.k = b.k AND a.id % 5 < b.id % 3"),
    ("a", "b", "a.n = b.n AND a.s || a.k = b.s || b.k"),
    ("a", "b", "a.id < 6 AND a.n > b.n"),
    ("(SELECT * FROM a ORDER BY k) a", "(SELECT * FROM b ORDER BY k) b", "a.k = b.k AND a.n < b.n"),
];

/// Returns statements that fill a table with duplicates, NULLs and often one key in most rows.
fn random_table(name: &str, rng: &mut StdRng) -> String {
    let (count, keys, skew) =
        (rng.random_range(20..70), rng.random_range(3..60), rng.random_range(0.0..0.8));
    let row = |id: i32| {
        let k = if rng.random_bool(skew) { 1 } else { rng.random_range(0..keys) };
        // Equal numbers are written differently, which shows which of them an operator kept.
        let n = format!("{}.{}", rng.random_range(0..9), "0".repeat(rng.random_range(0..3)));
        let s = ["x", "y", "é"].map(|it| it.repeat(rng.random_range(0..3))).concat();
        let padding = if rng.random_bool(0.05) { "z".repeat(300) } else { String::new() };
        let [k, n] =
            [k.to_string(), n].map(|it| if rng.random_bool(0.1) { "NULL".into() } else { it });
        format!("({id}, {k}, {n}, '{s}{padding}')")
    };
    let values: Vec<String> = (1..=count).map(row).collect();
    format!(
        "CREATE TABLE {name} (id INT PRIMARY KEY, k INT, n NUMERIC, s TEXT); \
         INSERT INTO {name} VALUES {}",
        values.join(", ")
    )
}

#[test]
fn spilling_changes_neither_the_rows_nor_their_order() {
    let mut rng = StdRng::seed_from_u64(crdb_testkit::seed());
    let joins = JOINS.iter().flat_map(|(a, b, on)| {
        let query = move |kind| format!("SELECT a.id, a.s, b.* FROM {a} {kind} JOIN {b} ON {on}");
        ["INNER", "LEFT", "RIGHT", "FULL"].map(query)
    });
    let queries: Vec<String> = QUERIES.iter().map(|it| (*it).to_owned()).chain(joins).collect();
    for most_bytes in [200, 2000, 6000] {
        let limits = Limits {
            spill_bytes: rng.random_range(1..most_bytes),
            spill_block_bytes: 1 << rng.random_range(3..12),
            spill_fan_out: rng.random_range(2..6),
            batch_rows: rng.random_range(1..40),
            ..Limits::default()
        };
        let (spilling, in_memory) = (cluster(limits, 1 << 30), cluster(limits, 0));
        let mut sessions = [spilling.session(0), in_memory.session(0)];
        let tables = ["a", "b"].map(|name| random_table(name, &mut rng)).join(";");
        for session in &mut sessions {
            block_on(rows(session, &tables));
        }
        for sql in &queries {
            let [actual, expected] = sessions.each_mut().map(|session| {
                let result = block_on(run(session, sql));
                assert!(result.is_ok(), "{sql}: {result:?}");
                show(session, &result)
            });
            assert_eq!(actual, expected, "{sql} with {}", limits.changed());
        }
        let usage = spilling.nodes[0].runtime.temp_usage();
        assert!(usage.current == 0 && usage.read > 0, "{usage:?}");
    }
}

/// Runs a query, and returns its rows and the most memory that its node had reserved meanwhile.
fn rows_and_memory(cluster: &Cluster, sql: &str) -> (String, usize) {
    let (mut session, mut most) = (cluster.session(0), 0);
    let mut query = rows(&mut session, sql).boxed();
    loop {
        if let Some(rows) = poll_for(&mut query, 1) {
            return (rows.join("\n"), most);
        }
        most = most.max(cluster.nodes.first().unwrap().runtime.memory_used());
    }
}

#[test]
fn operators_stay_within_the_memory_limit_whatever_the_skew() {
    // 4 MB in rows of 2 kB, of which nine in ten have the key 0.
    let table = "t AS (SELECT g, CASE WHEN g % 10 = 0 THEN g ELSE 0 END AS k, \
                 repeat('x', 2000) || g AS s FROM generate_series(1, 2000) AS g)";
    let (spilling, in_memory) = (cluster(one_mebibyte(), 1 << 30), cluster(one_mebibyte(), 0));
    for (query, count) in [
        ("SELECT s FROM t ORDER BY k, s", 2000),
        ("SELECT s FROM t ORDER BY s DESC LIMIT 1000", 1000),
        ("SELECT s FROM (SELECT s, sum(g) OVER (PARTITION BY k) AS n FROM t) w WHERE n > 0", 2000),
        ("SELECT DISTINCT s FROM t", 2000),
        ("SELECT s FROM t EXCEPT ALL SELECT s FROM t WHERE k = 0", 200),
        ("SELECT s FROM t GROUP BY s", 2000),
        ("SELECT string_agg(s, '') AS s FROM t GROUP BY g % 50", 50),
        ("SELECT max(CASE WHEN g > 1000 THEN s END) AS s FROM t GROUP BY g % 1000", 1000),
        ("SELECT count(DISTINCT s) AS s FROM t GROUP BY k HAVING count(DISTINCT s) = 1800", 1),
        ("SELECT s FROM generate_series(0, 9999) AS l LEFT JOIN t ON l = k AND l <= 20", 1802),
        ("SELECT s FROM generate_series(1, 2) AS l FULL JOIN t ON l < g", 3998),
        (
            "SELECT s FROM (SELECT 0 AS k ORDER BY k) l FULL JOIN (SELECT * FROM t ORDER BY k) r \
             USING (k)",
            2000,
        ),
        ("WITH r AS (SELECT s, random() FROM t) SELECT s FROM r UNION ALL SELECT s FROM r", 4000),
    ] {
        let sql = format!("WITH {table} SELECT count(s) FROM ({query}) AS q");
        assert_eq!(
            error_of(&mut in_memory.session(0), &sql).code,
            SqlState::OUT_OF_MEMORY,
            "{sql}"
        );
        let (result, memory) = rows_and_memory(&spilling, &sql);
        assert_eq!(result, count.to_string(), "{query}");
        assert!(memory <= 768 << 10, "{query}: {memory} bytes");
    }
    let node = &spilling.nodes[0];
    assert_eq!((node.runtime.memory_used(), node.runtime.temp_usage().current), (0, 0));
}

#[test]
fn rows_of_a_quarter_of_the_memory_limit_spill() {
    // The same ratio as that of the largest stored row to the smallest default limit.
    let table = "t AS (SELECT g, repeat('x', 250000) || g % 6 AS s FROM generate_series(1, 12) g)";
    let cluster = cluster(one_mebibyte(), 1 << 30);
    for (query, count) in [
        ("SELECT s FROM t ORDER BY s || '.' DESC", 12),
        ("SELECT DISTINCT s FROM t", 6),
        ("SELECT max(s) AS s FROM t GROUP BY s", 6),
        ("SELECT l.s FROM t l FULL JOIN t r ON l.s = r.s ORDER BY r.s", 24),
    ] {
        let sql = format!("WITH {table} SELECT count(s) FROM ({query}) AS q");
        assert_eq!(rows_and_memory(&cluster, &sql).0, count.to_string(), "{query}");
    }
}

const LARGE_SORT: &str = "SELECT repeat('x', 10000) FROM generate_series(1, 300) AS g ORDER BY -g";

#[test]
fn a_statement_fails_at_the_limit_of_temporary_storage_and_frees_it() {
    let cluster = cluster(one_mebibyte(), 2 << 20);
    let error = error_of(&mut cluster.session(0), LARGE_SORT);
    assert_eq!(error.code, SqlState::DISK_FULL, "{error:?}");
    assert!(error.message.ends_with("temporary storage of 2097152 bytes"), "{error:?}");
    assert!(error.fields().hint.unwrap().contains("--max-disk-temp-storage"));
    assert_eq!(cluster.nodes[0].runtime.temp_usage().current, 0);
}

#[test]
fn a_failed_write_fails_only_its_statement() {
    for (kind, code) in [(io::ErrorKind::StorageFull, "53100"), (io::ErrorKind::Other, "58030")] {
        let cluster = cluster_on(one_mebibyte(), Arc::new(FailingStorage(kind)), 1 << 30);
        let mut session = cluster.session(0);
        assert_eq!(error_of(&mut session, LARGE_SORT).code, SqlState(code));
        assert_eq!(cluster.nodes[0].runtime.temp_usage().current, 0);
        assert_eq!(block_on(rows(&mut session, "SELECT 1 ORDER BY 1")), ["1"]);
    }
}

#[test]
fn a_cancelled_statement_frees_its_temporary_storage() {
    let cluster = cluster(one_mebibyte(), 1 << 30);
    let (node, mut session) = (&cluster.nodes[0], cluster.session(0));
    let flag = session.cancel_flag();
    let mut sort = run(&mut session, LARGE_SORT).boxed();
    while node.runtime.temp_usage().current < 1 << 20 {
        assert!(poll_for(&mut sort, 1).is_none());
    }
    flag.cancel();
    assert_eq!(block_on(sort).unwrap_err().code, SqlState::QUERY_CANCELED);
    assert_eq!((node.runtime.memory_used(), node.runtime.temp_usage().current), (0, 0));
}

#[test]
fn explain_analyze_shows_the_bytes_that_each_operator_spilled() {
    let cluster = cluster(one_mebibyte(), 1 << 30);
    let sql = format!("EXPLAIN ANALYZE SELECT count(q.*) FROM ({LARGE_SORT}) AS q");
    let plan = block_on(rows(&mut cluster.session(0), &sql));
    let lines: Vec<&str> =
        plan.iter().map(|line| line.trim_start_matches([' ', '└', '─'])).collect();
    let spilled = format!(
        "spilled to disk: {} KiB",
        cluster.nodes[0].runtime.temp_usage().written.div_ceil(1024)
    );
    let expected = ["• sort", "actual row count: 300", &spilled];
    assert!(lines.windows(3).any(|it| it == expected), "{plan:#?}");
}
