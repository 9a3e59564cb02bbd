//! Partitioned tables: they return the same results as plain ones, their declared key stays unique
//! under races, and their zone configurations compile to the right spans.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crdb_keys::{encoding, layout};
use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender};
use crdb_proto::kv::{BatchRequest, BatchResponse, LockStrength, request};
use crdb_sql::catalog::CatalogData;
use crdb_sql::{Datum, Row, Session, SqlState};
use crdb_sqlfront::ast::Statement;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::access::{cluster, code, must};
use crate::harness::{Cluster, block_on, interleave, run};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, r INT NOT NULL DEFAULT 0, v INT)";
const BY_R: &str =
    "PARTITION BY LIST (r) (PARTITION p VALUES IN (0, 1), PARTITION q VALUES IN (2))";

fn rows(session: &mut Session, sql: &str) -> Vec<Row> {
    block_on(run(session, sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}")).rows
}

fn session(cluster: &Cluster, create: &str) -> Session {
    cluster.set_regions(&["eu"]);
    let mut session = cluster.session(0);
    rows(&mut session, create);
    session
}

fn catalog(cluster: &Cluster) -> Arc<CatalogData> {
    cluster.nodes.first().unwrap().runtime.catalog().latest().unwrap()
}

fn random_statement(rng: &mut StdRng, key: &str) -> String {
    let [a, b, r, s, v] = [8, 8, 3, 3, 100].map(|below| rng.random_range(0..below));
    let values = format!("INTO t VALUES ({a}, {r}, {v}), ({b}, {s}, {v})");
    let on_conflict = format!("INSERT {values} ON CONFLICT ({key}) DO");
    match rng.random_range(0..15) {
        0 => format!("INSERT {values}"),
        1 => format!("UPSERT {values}"),
        2 => format!("UPSERT INTO t (id, v) VALUES ({a}, {v})"),
        3 => format!("{on_conflict} NOTHING"),
        4 => format!("{on_conflict} UPDATE SET r = excluded.r, v = t.v + 1"),
        5 => format!("{on_conflict} UPDATE SET id = (t.id + {v}) % 8"),
        6 => format!("UPDATE t SET id = {a} WHERE id = {b} OR v = {v}"),
        7 => format!("UPDATE t SET id = (id + {a}) % 8, r = (r + {r}) % 3 WHERE id >= {b}"),
        8 => format!("UPDATE t SET id = id / 2 WHERE id IN ({a}, {b})"),
        9 => format!("UPDATE t SET r = {r} FROM (VALUES ({a}), ({b})) AS o (k) WHERE id = k"),
        10 => format!("DELETE FROM t WHERE id BETWEEN {a} AND {b}"),
        11 => format!("SELECT * FROM t WHERE id > {a} ORDER BY id, r LIMIT 2"),
        12 => format!("SELECT * FROM t WHERE id IN ({a}, {b}) ORDER BY r DESC, id DESC"),
        13 => format!("SELECT min(id), max(id), max(r) FROM t WHERE id < {a}"),
        _ => "SELECT * FROM t AS x JOIN t AS y ON x.id = y.r ORDER BY 1, 2, 4, 5".to_owned(),
    }
}

#[test]
fn an_implicitly_partitioned_table_answers_like_a_plain_one() {
    for (seed, key) in (0..6).zip(["id", "id", "id, r"].into_iter().cycle()) {
        let create = format!(
            "CREATE TABLE t (id INT, r INT NOT NULL DEFAULT 0, v INT, PRIMARY KEY ({key}))"
        );
        let (plain, partitioned) = (Cluster::new(1), Cluster::of_seed(1, seed));
        let mut sessions =
            [session(&plain, &create), session(&partitioned, &format!("{create} {BY_R}"))];
        let mut rng = StdRng::seed_from_u64(seed);
        for _ in 0..120 {
            let sql = random_statement(&mut rng, key);
            let [expected, found] = sessions.each_mut().map(|session| {
                // A statement that breaks two rules may report either.
                let answer =
                    block_on(run(session, &sql)).map(|it| (it.tag, it.rows)).map_err(|e| {
                        assert!(matches!(e.code.0, "23505" | "21000"), "{sql}: {e:?}");
                    });
                (answer, rows(session, "SELECT * FROM t ORDER BY id, r"))
            });
            assert_eq!(found, expected, "seed {seed}: {sql}");
        }
    }
}

#[test]
fn copy_refuses_an_id_that_another_partition_has() {
    let cluster = Cluster::new(1);
    let mut admin = session(&cluster, &format!("{TABLE} {BY_R}"));
    let statement = crdb_sqlfront::parse("COPY t (id, r) FROM STDIN").unwrap().remove(0).statement;
    let Statement::Copy(copy) = statement else { panic!("not a COPY") };
    let mut load = async |lines: &str| {
        let flag = admin.cancel_flag();
        let mut copying = admin.copy_in(&copy).await?;
        admin.copy_data(&mut copying, lines.as_bytes(), &flag).await?;
        admin.copy_done(copying, &flag).await?;
        admin.finish(&flag).await
    };
    block_on(load("1\t0\n")).unwrap();
    assert_eq!(block_on(load("2\t1\n1\t2\n")).unwrap_err().code, SqlState::UNIQUE_VIOLATION);
}

/// A sender that takes no locks for reads, like a leaseholder that crashes and loses them.
struct LockLosingSender(Arc<dyn Sender>);

impl Sender for LockLosingSender {
    fn send(&self, mut batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        for request in &mut batch.requests {
            if let Some(request::Kind::Get(get)) = &mut request.kind
                && !get.lock_only
            {
                get.set_lock(LockStrength::LockNone);
                get.lock_absent = false;
            }
        }
        self.0.send(batch)
    }
}

fn lock_losing_sender(local: Arc<LocalSender>) -> Arc<dyn Sender> {
    Arc::new(LockLosingSender(Cluster::yielding(local)))
}

/// Runs a script until a statement fails with an `expected` code. Increments `succeeded` if none
/// fails.
fn client<'c>(
    mut session: Session,
    script: String,
    expected: &'c [&str],
    succeeded: &'c AtomicUsize,
) -> BoxFuture<'c, ()> {
    async move {
        for sql in script.split(';') {
            if let Err(error) = run(&mut session, sql).await {
                assert!(expected.contains(&error.code.0), "{sql}: {error:?}");
                run(&mut session, "ROLLBACK").await.unwrap();
                return;
            }
        }
        succeeded.fetch_add(1, Ordering::Relaxed);
    }
    .boxed()
}

#[test]
fn gateways_that_write_one_id_to_different_partitions_leave_one_row() {
    for seed in 0..100 {
        let mut rng = StdRng::seed_from_u64(seed);
        let cluster = if rng.random() {
            Cluster::with_sender(3, lock_losing_sender)
        } else {
            Cluster::new(3)
        };
        let mut admin = session(&cluster, &format!("{TABLE} {BY_R}"));
        rows(&mut admin, "INSERT INTO t VALUES (10, 0), (11, 1), (12, 2)");
        if rng.random() {
            rows(&mut admin, "ALTER TABLE t SPLIT AT VALUES (1), (2)");
        }
        let succeeded = AtomicUsize::new(0);
        let writer = |r: usize| {
            let write = match rng.random_range(0..5) {
                0 => format!("INSERT INTO t VALUES (7, {r})"),
                1 => format!("UPSERT INTO t VALUES (7, {r}, 0)"),
                2 => format!("INSERT INTO t VALUES (7, {r}) ON CONFLICT DO NOTHING"),
                3 => format!("INSERT INTO t VALUES (1{r}) ON CONFLICT (id) DO UPDATE SET id = 7"),
                _ => format!("UPDATE t SET id = 7 WHERE id = 1{r}"),
            };
            let level = if rng.random() { "read committed" } else { "serializable" };
            let body = if rng.random() { format!("BEGIN;{write};TABLE t;COMMIT") } else { write };
            let script = format!("SET default_transaction_isolation = '{level}';{body}");
            client(cluster.session(r), script, &["23505", "40001"], &succeeded)
        };
        interleave(seed, (0..3).map(writer).collect());
        let found = rows(&mut admin, "SELECT r FROM t WHERE id + 0 = 7");
        assert_eq!(found.len(), succeeded.into_inner().min(1), "seed {seed}: {found:?}");
    }
}

#[test]
fn repartitioning_with_concurrent_writers_neither_hides_nor_duplicates_a_row() {
    for seed in 0..30 {
        let cluster = Cluster::of_seed(2, seed);
        let mut admin = session(&cluster, &format!("{TABLE} {BY_R}"));
        let succeeded = AtomicUsize::new(0);
        let scripts = [
            "ALTER TABLE t PARTITION BY LIST (r) (PARTITION p VALUES IN (0, 3));\
             INSERT INTO t VALUES (7, 3)"
                .to_owned(),
            "TABLE t;".repeat(usize::try_from(seed % 10).unwrap())
                + &format!("BEGIN;INSERT INTO t VALUES (7, {});TABLE t;COMMIT", seed % 3),
        ];
        let expected = ["23505", "23514", "0A000", "40001"];
        let start = |(at, script)| client(cluster.session(at), script, &expected, &succeeded);
        interleave(seed, scripts.into_iter().enumerate().map(start).collect());
        assert_eq!(succeeded.into_inner(), 1, "seed {seed}");
        for sql in ["SELECT id FROM t", "SELECT id FROM t WHERE id = 7"] {
            assert_eq!(rows(&mut admin, sql), [[Datum::Int(7)]], "seed {seed}: {sql}");
        }
    }
}

/// A function from the leading key values of a row of `t` to its `gc.ttlseconds`.
fn ttls(catalog: &CatalogData) -> impl Fn(&[i64]) -> u64 + use<> {
    let id = catalog.relation_id(catalog.database("defaultdb").unwrap().id, "t");
    let table = catalog.table_by_id(id.unwrap()).unwrap();
    let (prefix, configs) =
        (layout::index_prefix(table.id, table.primary.id), catalog.span_configs());
    move |values| {
        let mut key = prefix.clone();
        values.iter().for_each(|value| encoding::encode_int_asc(&mut key, *value));
        configs.at(&key).gc_ttl.as_secs()
    }
}

fn set_ttl(session: &mut Session, partition: &str, ttl: u64) {
    let target = format!("PARTITION {partition} OF TABLE t");
    rows(session, &format!("ALTER {target} CONFIGURE ZONE USING gc.ttlseconds = {ttl}"));
}

#[test]
fn the_innermost_partition_with_a_configuration_governs_a_key() {
    let cluster = Cluster::new(1);
    let create = "CREATE TABLE t (a INT, b INT, c INT, PRIMARY KEY (a, b, c))
        PARTITION BY LIST (a, b) (
            PARTITION exact VALUES IN ((1, 1), (255, 255)) PARTITION BY RANGE (c) (
                PARTITION low VALUES FROM (MINVALUE) TO (0),
                PARTITION high VALUES FROM (5) TO (MAXVALUE)),
            PARTITION bare VALUES IN ((1, 2)),
            PARTITION one VALUES IN ((1, DEFAULT)),
            PARTITION rest VALUES IN ((DEFAULT, DEFAULT)))";
    let mut admin = session(&cluster, create);
    rows(&mut admin, "ALTER INDEX t@t_pkey CONFIGURE ZONE USING gc.ttlseconds = 9");
    for (partition, ttl) in [("exact", 1), ("high", 2), ("one", 3), ("rest", 4)] {
        set_ttl(&mut admin, partition, ttl);
    }
    let ttl = ttls(&catalog(&cluster));
    assert_eq!([-1, 4, 5, i64::MAX].map(|c| ttl(&[1, 1, c])), [1, 1, 2, 2]);
    assert_eq!([0, 2, 3].map(|b| ttl(&[1, b, 0])), [3, 9, 3]);
    assert_eq!([0, 2, 255, 256].map(|a| ttl(&[a, 255, 5])), [4, 4, 2, 4]);
}

#[test]
fn a_subpartition_keeps_the_constraints_of_the_partitions_around_it() {
    let cluster = Cluster::new(1);
    let create = "CREATE TABLE t (a INT, b INT, c INT, PRIMARY KEY (a, b, c))
        PARTITION BY LIST (a) (PARTITION top VALUES IN (1)
            PARTITION BY LIST (b) (PARTITION mid VALUES IN (2)
                PARTITION BY LIST (c) (PARTITION low VALUES IN (3))))";
    let mut admin = session(&cluster, create);
    let pin = "ALTER PARTITION top OF TABLE t CONFIGURE ZONE USING constraints = '[+region=eu]'";
    rows(&mut admin, pin);
    set_ttl(&mut admin, "low", 7);
    let catalog = catalog(&cluster);
    let id = catalog.relation_id(catalog.database("defaultdb").unwrap().id, "t");
    let table = catalog.table_by_id(id.unwrap()).unwrap();
    let mut key = layout::index_prefix(table.id, table.primary.id);
    [1, 2, 3].into_iter().for_each(|value| encoding::encode_int_asc(&mut key, value));
    let configs = catalog.span_configs();
    assert_eq!((configs.at(&key).gc_ttl.as_secs(), configs.at(&key).excludes_stores()), (7, true));
}

/// Returns a PARTITION BY clause with ten non-adjacent values in each partition.
fn many_partitions(partitions: u64) -> String {
    let partition = |p: u64| {
        let values: Vec<String> = (0..10).map(|n| (n * partitions + p).to_string()).collect();
        format!("PARTITION p{p} VALUES IN ({})", values.join(", "))
    };
    let all: Vec<String> = (0..partitions).map(partition).collect();
    format!("PARTITION BY LIST (r) ({})", all.join(", "))
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the cost is printed, not asserted")]
fn a_change_of_one_of_a_hundred_partitions_touches_only_its_spans() {
    let cluster = Cluster::new(1);
    let mut admin = session(&cluster, &format!("{TABLE} {}", many_partitions(100)));
    for p in 0..100 {
        set_ttl(&mut admin, &format!("p{p}"), 100 + p);
    }
    let before = ttls(&catalog(&cluster));
    let started = std::time::Instant::now();
    set_ttl(&mut admin, "p42", 7);
    let changed = started.elapsed();
    let after = ttls(&catalog(&cluster));
    let compiled = started.elapsed() - changed;
    println!("100 partitions, 1000 spans: changed in {changed:?}, compiled in {compiled:?}");
    for r in 0..1000i64 {
        let ttl = 100 + r.unsigned_abs() % 100;
        assert_eq!((before(&[r]), after(&[r])), (ttl, if r % 100 == 42 { 7 } else { ttl }));
    }
    let too_many = block_on(run(&mut admin, &format!("ALTER TABLE t {}", many_partitions(410))));
    assert_eq!(too_many.err().map(|error| error.code), Some(SqlState::PROGRAM_LIMIT));
}

#[test]
fn a_generated_key_that_its_column_rounds_is_checked_in_all_partitions() {
    let (_cluster, mut root) = cluster();
    let setup = "CREATE TABLE f (id FLOAT4 PRIMARY KEY DEFAULT unique_rowid(), r TEXT)
        PARTITION BY LIST (r) (PARTITION x VALUES IN ('a', 'b')); INSERT INTO f (r) VALUES ('a')";
    must(&mut root, setup);
    assert_eq!(code(&mut root, "INSERT INTO f (r) VALUES ('b')"), "23505");
}
