//! Key lookups in which large rows follow small ones, with local and with remote leaseholders.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender};
use crdb_proto::kv;
use crdb_sql::{Datum, Limits, Session};
use futures::future::{BoxFuture, join};
use prost::Message as _;

use crate::harness::{Cluster, block_on, run};

/// Rows of `t`. The first 40 are small, the others have `LARGE` bytes.
const ROWS: i64 = 100;
const LARGE: i64 = 500_000;
const BYTES: i64 = 40 + (ROWS - 40) * LARGE;
/// The maximum size of a response: the budget, plus one more response from each of the two ranges.
const RESPONSE_BYTES_MAX: usize = (1 << 20) + 2 * (5 << 20);

/// A sender that records the size of the largest response.
struct SizeRecorder {
    local: Arc<LocalSender>,
    is_remote: bool,
    largest: Arc<AtomicUsize>,
}

impl Sender for SizeRecorder {
    fn send(&self, batch: kv::BatchRequest) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        Box::pin(async move {
            let answer = self.local.send(batch).await?;
            self.largest.fetch_max(answer.encoded_len(), Ordering::Relaxed);
            Ok(answer)
        })
    }

    fn is_remote(&self, _: &[u8]) -> bool {
        self.is_remote
    }
}

/// Runs a test on the table `t` that `create` defines, and checks that no response was too large.
fn with_table(is_remote: bool, create: &[&str], test: impl AsyncFnOnce(&mut Session)) {
    let largest = Arc::<AtomicUsize>::default();
    let limits = Limits { lookup_bytes: 256 << 10, lookup_budget_factor: 4, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| {
        Arc::new(SizeRecorder { local, is_remote, largest: Arc::clone(&largest) })
    });
    cluster.set_regions(&["us"]);
    let mut session = cluster.session(0);
    let fill = format!(
        "INSERT INTO t SELECT g, g % 2, 0, repeat('x', CASE WHEN g <= 40 THEN 1 ELSE {LARGE} END)
         FROM generate_series(1, {ROWS}) AS g"
    );
    for sql in create.iter().chain([&fill.as_str()]) {
        block_on(run(&mut session, sql)).unwrap();
    }
    // Prefetching needs the transaction client's background task.
    let txns = cluster.txns.first().unwrap();
    block_on(join(txns.run_cleanup(), async {
        test(&mut session).await;
        txns.close();
    }));
    let largest = largest.load(Ordering::Relaxed);
    assert!(largest <= RESPONSE_BYTES_MAX, "a response had {largest} bytes");
}

const PLAIN: &[&str] = &[
    "CREATE TABLE t (k INT PRIMARY KEY, p INT NOT NULL, n INT, v STRING)",
    "ALTER TABLE t SPLIT AT VALUES (70)",
];

const PARTITIONED: &[&str] = &[
    "SET experimental_enable_implicit_column_partitioning = on",
    "CREATE TABLE t (k INT PRIMARY KEY, p INT NOT NULL, n INT, v STRING)
     PARTITION BY LIST (p) (PARTITION even VALUES IN (0), PARTITION odd VALUES IN (1))",
];

fn all_keys() -> String {
    (1..=ROWS).map(|k| k.to_string()).collect::<Vec<_>>().join(", ")
}

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<Datum>> {
    run(session, sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}")).rows
}

#[test]
fn a_list_of_keys_finds_each_row_once_and_never_all_at_a_time() {
    let length = |k| if k <= 40 { 1 } else { LARGE };
    let expected: Vec<_> = (1..=ROWS).map(|k| vec![Datum::Int(k), Datum::Int(length(k))]).collect();
    for is_remote in [false, true] {
        with_table(is_remote, PLAIN, async |session| {
            // Locks are released in the background, so SKIP LOCKED must run before any is taken.
            for end in ["", "LIMIT 1000", "FOR UPDATE SKIP LOCKED", "FOR UPDATE"] {
                let keys = all_keys();
                let sql =
                    format!("SELECT k, length(v) FROM t WHERE k IN ({keys}) ORDER BY k {end}");
                assert_eq!(rows(session, &sql).await, expected, "{end}, remote: {is_remote}");
            }
            let scanned = rows(session, "SELECT k, length(v) FROM t ORDER BY k").await;
            assert_eq!(scanned, expected, "remote: {is_remote}");
        });
    }
}

#[test]
fn writes_by_key_change_each_row_once_and_never_read_all_at_a_time() {
    let new = format!("SELECT g, g % 2, 1 FROM generate_series(1, {ROWS}) AS g");
    for create in [PLAIN, PARTITIONED] {
        with_table(false, create, async |session| {
            for sql in [
                format!("UPSERT INTO t (k, p, n) {new}"),
                format!("INSERT INTO t (k, p, n) {new} ON CONFLICT (k) DO UPDATE SET n = t.n + 1"),
                format!("INSERT INTO t (k, p, n) {new} ON CONFLICT DO NOTHING"),
                format!("UPDATE t SET n = n + 1 WHERE k IN ({})", all_keys()),
            ] {
                rows(session, &sql).await;
            }
            let sums = "SELECT count(*), min(n), max(n), sum(length(v))::INT8 FROM t";
            assert_eq!(rows(session, sums).await, [[ROWS, 3, 3, BYTES].map(Datum::Int)]);
        });
    }
}

#[test]
fn the_spans_of_a_join_are_never_read_all_at_a_time() {
    let create = &["CREATE TABLE t (k INT, p INT, n INT, v STRING, PRIMARY KEY (k, p))"];
    with_table(false, create, async |session| {
        let from = format!("FROM generate_series(1, {ROWS}) g");
        let joined = format!("SELECT sum(length(v))::INT {from} JOIN t ON k = g");
        assert_eq!(rows(session, &joined).await, [[Datum::Int(BYTES)]]);
        let tested = format!("SELECT count(*) {from} WHERE EXISTS (SELECT FROM t WHERE k = g)");
        assert_eq!(rows(session, &tested).await, [[Datum::Int(ROWS)]]);
    });
}
