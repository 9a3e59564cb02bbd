//! TRUNCATE and DROP racing with statements on every gateway, under seeded interleavings. No
//! acknowledged row is lost or resurrected by a TRUNCATE, and no row of a dropped table is visible.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crdb_keys::layout;
use crdb_proto::kv;
use crdb_sql::{Datum, SqlState};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::harness::{Cluster, block_on, interleave, run, yield_now};

const GATEWAYS: usize = 3;
const SEEDS: u64 = 60;
/// Fewer, because the writers run on while each TRUNCATE waits for its lock.
const TRUNCATE_SEEDS: u64 = 15;

/// The history of operations, timed by a logical clock that ticks at each event.
#[derive(Default)]
struct History {
    clock: AtomicU64,
    /// The row id, start time and acknowledgement time of each INSERT.
    inserts: Mutex<Vec<(i64, u64, u64)>>,
    /// The start time and acknowledgement time of each TRUNCATE.
    truncates: Mutex<Vec<(u64, u64)>>,
    /// The row ids, start time and end time of each SELECT.
    reads: Mutex<Vec<(Vec<i64>, u64, u64)>>,
}

impl History {
    fn now(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }
}

fn ids(rows: &[Vec<Datum>]) -> Vec<i64> {
    rows.iter()
        .map(|row| match row.first() {
            Some(Datum::Int(id)) => *id,
            other => panic!("not a row: {other:?}"),
        })
        .collect()
}

async fn writer(cluster: &Cluster, history: &History, gateway: usize, stop: &AtomicBool) {
    let mut session = cluster.session(gateway);
    let mut next = i64::try_from(gateway).expect("the gateway index fits") * 100_000;
    while !stop.load(Ordering::SeqCst) {
        next += 1;
        let began = history.now();
        match run(&mut session, &format!("INSERT INTO t VALUES ({next})")).await {
            Ok(_) => {
                let ended = history.now();
                history.inserts.lock().unwrap().push((next, began, ended));
            }
            Err(error) => panic!("insert on gateway {gateway}: {error:?}"),
        }
        yield_now().await;
    }
}

async fn reader(cluster: &Cluster, history: &History, gateway: usize, stop: &AtomicBool) {
    let mut session = cluster.session(gateway);
    while !stop.load(Ordering::SeqCst) {
        let began = history.now();
        let result = run(&mut session, "SELECT id FROM t").await.expect("a read");
        let ended = history.now();
        history.reads.lock().unwrap().push((ids(&result.rows), began, ended));
        yield_now().await;
    }
}

async fn truncater(cluster: &Cluster, history: &History, stop: &AtomicBool) {
    let mut session = cluster.session(0);
    for _ in 0..4 {
        for _ in 0..50 {
            yield_now().await;
        }
        let began = history.now();
        run(&mut session, "TRUNCATE t").await.expect("a truncate");
        let ended = history.now();
        history.truncates.lock().unwrap().push((began, ended));
    }
    for _ in 0..50 {
        yield_now().await;
    }
    stop.store(true, Ordering::SeqCst);
}

fn check(history: &History, seed: u64) {
    let inserts = history.inserts.lock().unwrap();
    let truncates = history.truncates.lock().unwrap();
    for (seen, read_began, read_ended) in history.reads.lock().unwrap().iter() {
        for (id, began, ended) in inserts.iter() {
            let is_seen = seen.contains(id);
            // The row is gone if a TRUNCATE ran entirely between its insert and the read.
            let surely_gone = truncates.iter().any(|(t0, t1)| ended < t0 && t1 < read_began);
            assert!(!(is_seen && surely_gone), "seed {seed}: row {id} came back");
            // The row may be gone if a TRUNCATE could be ordered between its insert and the read.
            let maybe_gone = truncates.iter().any(|(t0, t1)| began < t1 && t0 < read_ended);
            let surely_there = ended < read_began && !maybe_gone;
            assert!(is_seen || !surely_there, "seed {seed}: row {id} was lost");
        }
    }
}

#[test]
fn truncate_races_inserts_and_reads_of_every_gateway() {
    let mut totals = (0, 0, 0);
    for seed in 0..TRUNCATE_SEEDS {
        let cluster = Cluster::new(u32::try_from(GATEWAYS).unwrap());
        let history = History::default();
        let stop = AtomicBool::new(false);
        block_on(async {
            let mut session = cluster.session(0);
            run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        });
        let mut tasks: Vec<BoxFuture<'_, ()>> = Vec::new();
        for gateway in 0..GATEWAYS {
            tasks.push(writer(&cluster, &history, gateway, &stop).boxed());
            tasks.push(reader(&cluster, &history, gateway, &stop).boxed());
        }
        tasks.push(truncater(&cluster, &history, &stop).boxed());
        interleave(seed, tasks);
        block_on(async {
            let mut session = cluster.session(1);
            let began = history.now();
            let rows = run(&mut session, "SELECT id FROM t").await.unwrap().rows;
            history.reads.lock().unwrap().push((ids(&rows), began, history.now()));
        });
        check(&history, seed);
        totals.0 += history.inserts.lock().unwrap().len();
        totals.1 += history.truncates.lock().unwrap().len();
        totals.2 += history.reads.lock().unwrap().len();
    }
    // Check that enough operations ran for the race to be real.
    assert!(totals.0 > 250 && totals.1 >= 50 && totals.2 > 250, "{totals:?}");
}

#[test]
fn drop_and_create_race_inserts_of_every_gateway() {
    for seed in 0..SEEDS {
        let cluster = Cluster::new(u32::try_from(GATEWAYS).unwrap());
        let stop = AtomicBool::new(false);
        // Each acknowledged row, with the latest generation of the table that could hold it.
        let acknowledged: Mutex<Vec<(i64, u64)>> = Mutex::new(Vec::new());
        let generation = AtomicU64::new(0);
        block_on(async {
            let mut session = cluster.session(0);
            run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        });
        let (cluster_ref, stop_ref, acks, generation_ref) =
            (&cluster, &stop, &acknowledged, &generation);
        let mut tasks: Vec<BoxFuture<'_, ()>> = Vec::new();
        for gateway in 0..GATEWAYS {
            tasks.push(
                async move {
                    let mut session = cluster_ref.session(gateway);
                    let mut next = i64::try_from(gateway).unwrap() * 100_000;
                    while !stop_ref.load(Ordering::SeqCst) {
                        next += 1;
                        match run(&mut session, &format!("INSERT INTO t VALUES ({next})")).await {
                            Ok(_) => {
                                let at = generation_ref.load(Ordering::SeqCst);
                                acks.lock().unwrap().push((next, at));
                            }
                            Err(error) => {
                                assert_eq!(error.code, SqlState::UNDEFINED_TABLE, "{error:?}")
                            }
                        }
                        yield_now().await;
                    }
                }
                .boxed(),
            );
        }
        tasks.push(
            async move {
                let mut session = cluster_ref.session(0);
                for _ in 0..3 {
                    for _ in 0..40 {
                        yield_now().await;
                    }
                    run(&mut session, "DROP TABLE t").await.unwrap();
                    // The table is gone on every gateway at once.
                    for gateway in 0..GATEWAYS {
                        let mut other = cluster_ref.session(gateway);
                        let error = run(&mut other, "SELECT id FROM t").await.unwrap_err();
                        assert_eq!(error.code, SqlState::UNDEFINED_TABLE, "seed {seed}");
                    }
                    generation_ref.fetch_add(1, Ordering::SeqCst);
                    run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
                    for gateway in 0..GATEWAYS {
                        let mut other = cluster_ref.session(gateway);
                        run(&mut other, "SELECT id FROM t").await.expect("visible everywhere");
                    }
                }
                stop_ref.store(true, Ordering::SeqCst);
            }
            .boxed(),
        );
        interleave(seed, tasks);
        let seen = block_on(async {
            let mut session = cluster.session(2);
            ids(&run(&mut session, "SELECT id FROM t").await.unwrap().rows)
        });
        for (id, at) in acknowledged.lock().unwrap().iter() {
            // A row acknowledged before the last DROP returned must be gone.
            if *at < 3 {
                assert!(!seen.contains(id), "seed {seed}: row {id} outlived its table");
            }
        }
        assert_eq!(stored_tables(&cluster), 1, "seed {seed}: rows of dropped tables are left");
    }
}

/// Counts the tables that have stored rows. The live table counts even if it is empty.
fn stored_tables(cluster: &Cluster) -> usize {
    let span = layout::tables_span();
    let scan = kv::ScanRequest { start: span.start, end: span.end, ..kv::ScanRequest::default() };
    let request = kv::Request { kind: Some(kv::request::Kind::Scan(scan)) };
    let mut response = cluster
        .local
        .execute(&kv::BatchRequest { header: None, requests: vec![request] })
        .expect("a scan of memory");
    let Some(kv::response::Kind::Scan(scan)) = response.responses.remove(0).kind else {
        panic!("not a scan");
    };
    let mut tables: Vec<u64> =
        scan.rows.iter().filter_map(|r| Some(layout::parse_table_key(&r.key)?.0)).collect();
    tables.dedup();
    tables.len().max(1)
}

#[test]
fn another_node_finishes_the_truncate_of_a_dead_gateway() {
    let cluster = Cluster::new(2);
    block_on(async {
        let mut session = cluster.session(1);
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        run(&mut session, "INSERT INTO t VALUES (1)").await.unwrap();
    });
    // Stop the TRUNCATE of gateway 0 after its first step.
    let mut session = cluster.session(0);
    let mut truncate = Box::pin(run(&mut session, "TRUNCATE t"));
    let before = cluster.nodes[1].runtime.catalog().version();
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    for _ in 0..1000 {
        assert!(truncate.as_mut().poll(&mut cx).is_pending(), "the truncate ended too soon");
        block_on(cluster.nodes[1].runtime.catalog().adopt_latest()).unwrap();
        if cluster.nodes[1].runtime.catalog().version() > before {
            break;
        }
    }
    assert!(cluster.nodes[1].runtime.catalog().version() > before);
    drop(truncate);
    drop(session);
    cluster.down[0].store(true, Ordering::Relaxed);
    // The gateway's liveness record expires, and another node takes over.
    cluster.advance(Duration::from_secs(40));
    block_on(async {
        cluster.heartbeat().await;
        cluster.nodes[1].schema.maintain_catalog().await.unwrap();
        let mut other = cluster.session(1);
        assert!(run(&mut other, "SELECT id FROM t").await.unwrap().rows.is_empty());
        run(&mut other, "INSERT INTO t VALUES (2)").await.unwrap();
        cluster.advance(Duration::from_secs(40));
        cluster.heartbeat().await;
        cluster.nodes[1].schema.maintain_catalog().await.unwrap();
        assert_eq!(ids(&run(&mut other, "SELECT id FROM t").await.unwrap().rows), [2]);
    });
}

#[test]
fn a_gateway_that_was_cut_off_cannot_use_its_old_catalog() {
    let cluster = Cluster::new(2);
    block_on(async {
        let mut session = cluster.session(1);
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        run(&mut session, "SELECT id FROM t").await.unwrap();
        cluster.down[1].store(true, Ordering::Relaxed);
        cluster.advance(Duration::from_secs(20));
        cluster.heartbeat().await;
        // The change does not wait for the dead gateway 1.
        let mut other = cluster.session(0);
        run(&mut other, "TRUNCATE t").await.unwrap();
        let error = run(&mut session, "INSERT INTO t VALUES (1)").await.unwrap_err();
        assert_eq!(error.code, SqlState::CANNOT_CONNECT_NOW, "{error:?}");
        // After it returns, the gateway reads the catalog before it serves statements.
        cluster.down[1].store(false, Ordering::Relaxed);
        cluster.heartbeat().await;
        run(&mut session, "INSERT INTO t VALUES (2)").await.unwrap();
        assert_eq!(ids(&run(&mut other, "SELECT id FROM t").await.unwrap().rows), [2]);
    });
}

#[test]
fn a_transaction_survives_liveness_expiry_if_the_catalog_is_unchanged() {
    let cluster = Cluster::new(2);
    let lapse = || cluster.advance(Duration::from_secs(20));
    block_on(async {
        let mut session = cluster.session(1);
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        lapse();
        run(&mut session, "INSERT INTO t VALUES (1)").await.unwrap();
        run(&mut session, "BEGIN").await.unwrap();
        run(&mut session, "INSERT INTO t VALUES (2)").await.unwrap();
        lapse();
        run(&mut session, "INSERT INTO t VALUES (3)").await.unwrap();
        lapse();
        run(&mut session, "COMMIT").await.unwrap();
        assert_eq!(ids(&run(&mut session, "SELECT id FROM t").await.unwrap().rows), [1, 2, 3]);
    });
}

#[test]
fn a_transaction_is_retried_if_the_catalog_changed_during_liveness_expiry() {
    let cluster = Cluster::new(2);
    block_on(async {
        let mut session = cluster.session(1);
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        run(&mut session, "BEGIN").await.unwrap();
        run(&mut session, "INSERT INTO t VALUES (1)").await.unwrap();
        cluster.down[1].store(true, Ordering::Relaxed);
        cluster.advance(Duration::from_secs(20));
        cluster.heartbeat().await;
        // The TRUNCATE does not wait for gateway 1, whose row would go to the old index.
        let mut other = cluster.session(0);
        run(&mut other, "TRUNCATE t").await.unwrap();
        cluster.down[1].store(false, Ordering::Relaxed);
        cluster.heartbeat().await;
        run(&mut session, "COMMIT").await.unwrap();
        assert_eq!(ids(&run(&mut other, "SELECT id FROM t").await.unwrap().rows), [1]);
    });
}

#[test]
fn a_schema_change_timeout_names_the_slow_node() {
    let cluster = Cluster::new(2);
    block_on(async {
        let mut session = cluster.session(0);
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        // A statement of gateway 1 keeps the old version in use.
        let pinned = cluster.nodes[1].runtime.catalog().pin().await.unwrap();
        let error = run(&mut session, "DROP TABLE t").await.unwrap_err();
        assert_eq!(error.code, SqlState::LOCK_NOT_AVAILABLE);
        assert!(error.message.contains("n2"), "{}", error.message);
        drop(pinned);
        // The change continues once the node has adopted the version.
        cluster.advance(Duration::from_secs(1));
        cluster.heartbeat().await;
        cluster.advance(Duration::from_secs(3));
        cluster.heartbeat().await;
        cluster.nodes[1].schema.maintain_catalog().await.unwrap();
        run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
    });
}

#[test]
fn statements_are_serializable_across_gateways() {
    for seed in 0..SEEDS {
        let cluster = Cluster::new(u32::try_from(GATEWAYS).unwrap());
        block_on(async {
            let mut session = cluster.session(0);
            run(&mut session, "CREATE TABLE a (id INT PRIMARY KEY, v INT)").await.unwrap();
            run(&mut session, "INSERT INTO a VALUES (1, 0), (2, 0)").await.unwrap();
        });
        let cluster_ref = &cluster;
        let done = &AtomicU64::new(0);
        let mut tasks: Vec<BoxFuture<'_, ()>> = Vec::new();
        for gateway in 0..GATEWAYS {
            tasks.push(
                async move {
                    let mut session = cluster_ref.session(gateway);
                    for _ in 0..5 {
                        let sql = "UPDATE a SET v = (SELECT sum(v) FROM a) + 1 WHERE id = 1";
                        match run(&mut session, sql).await {
                            Ok(_) => {
                                done.fetch_add(1, Ordering::SeqCst);
                            }
                            Err(error) => {
                                assert_eq!(
                                    error.code,
                                    SqlState::SERIALIZATION_FAILURE,
                                    "{error:?}"
                                );
                                assert!(error.message.starts_with(
                                    "restart transaction: TransactionRetryWithProtoRefreshError: "
                                ));
                            }
                        }
                    }
                }
                .boxed(),
            );
        }
        interleave(seed, tasks);
        let value = block_on(async {
            let mut session = cluster.session(0);
            run(&mut session, "SELECT v FROM a WHERE id = 1").await.unwrap().rows[0][0].clone()
        });
        let done = i64::try_from(done.load(Ordering::SeqCst)).unwrap();
        assert_eq!(value, Datum::Int(done), "seed {seed}: an update was lost");
    }
}

#[test]
fn a_catalog_read_is_repeated_if_a_new_lease_begins_meanwhile() {
    let cluster = Cluster::new(2);
    cluster.down[1].store(true, Ordering::Relaxed);
    block_on(async {
        run(&mut cluster.session(0), "CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
        let node = &cluster.nodes[1];
        let mut read = std::pin::pin!(node.runtime.catalog().adopt_latest());
        assert!(futures::poll!(&mut read).is_pending());
        node.runtime.set_liveness_expiration(crdb_keys::Timestamp::MAX);
        assert_eq!(read.await, Ok(true));
        assert_eq!(node.runtime.catalog().version(), cluster.nodes[0].runtime.catalog().version());
    });
}
