//! Commits that reach their range after their statement has ended and the schema has changed.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{Key, NodeId, Span, Timestamp, layout};
use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender};
use crdb_liveness::LivenessRecord;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{BatchRequest, BatchResponse, FenceRequest};
use crdb_settings::Version;
use futures::FutureExt as _;
use futures::future::{BoxFuture, pending, ready};
use parking_lot::Mutex;

use crate::harness::{Cluster, START_NANOS, block_on, poll_for, put, rows, run};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    LateOnePhase,
    /// The statement is dropped while its one-phase commit is under way.
    Dropped,
    LateIntents,
    /// The intents of a parallel commit arrive, and its record is late.
    LateRecord,
    /// The next batch of a transaction is below the GC threshold.
    Collected,
    UnavailableFence,
}

#[derive(Default)]
struct Link {
    fault: Option<Fault>,
    held: Option<BatchRequest>,
}

struct SlowSender(Arc<LocalSender>, Arc<Mutex<Link>>);

impl Sender for SlowSender {
    fn send(&self, mut batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        let (mut link, message) = (self.1.lock(), "the link is slow".to_owned());
        let header = batch.header.clone().unwrap_or_default();
        let last = batch.requests.last().and_then(|request| request.kind.clone());
        let error = match (link.fault, last) {
            (Some(Fault::Collected), _) if header.deadline.is_some() => {
                link.fault = None;
                SendError::ReadBelowThreshold { threshold: Timestamp::ZERO }
            }
            (Some(Fault::UnavailableFence), Some(Kind::Fence(_)))
            | (Some(_), Some(Kind::PushTxn(_))) => SendError::Unavailable { message },
            (Some(Fault::LateIntents | Fault::LateRecord), _) if header.one_phase => {
                SendError::CrossRange { message }
            }
            (Some(fault), last) if header.one_phase || matches!(last, Some(Kind::EndTxn(_))) => {
                if fault == Fault::LateRecord {
                    let requests = batch.requests.drain(..batch.requests.len() - 1).collect();
                    self.0.execute(&BatchRequest { header: Some(header), requests }).unwrap();
                }
                link.held = Some(batch);
                if fault == Fault::Dropped {
                    return pending().boxed();
                }
                SendError::Ambiguous { message }
            }
            _ => return self.0.send(batch),
        };
        ready(Err(error)).boxed()
    }

    fn range_boundary<'a>(
        &'a self,
        span: &'a Span,
        reverse: bool,
    ) -> BoxFuture<'a, Result<Option<Key>, SendError>> {
        self.0.range_boundary(span, reverse)
    }
}

struct Fixture {
    cluster: Arc<Cluster>,
    link: Arc<Mutex<Link>>,
}

impl Fixture {
    fn new(version: Version) -> Self {
        let link = Arc::new(Mutex::default());
        let cluster =
            Cluster::with_sender(2, |local| Arc::new(SlowSender(local, Arc::clone(&link))));
        put(&cluster.local, layout::setting_key("version"), version.to_string().into());
        for node in &cluster.nodes {
            block_on(node.runtime.refresh_settings()).unwrap();
        }
        let fixture = Self { cluster, link };
        fixture.sql(
            "CREATE TABLE p (k INT PRIMARY KEY); INSERT INTO p VALUES (1);
             CREATE TABLE t (k INT PRIMARY KEY, v INT, w INT, INDEX by_w (w));
             INSERT INTO t VALUES (1, 7, 1)",
        );
        fixture
    }

    /// Runs a script on the second gateway.
    fn sql(&self, script: &str) -> Vec<String> {
        block_on(rows(&mut self.cluster.session(1), script))
    }

    /// Runs a statement on the first gateway, and returns the commit that it leaves in flight.
    fn lose(&self, fault: Fault, sql: &str) -> BatchRequest {
        self.link.lock().fault = Some(fault);
        let mut session = self.cluster.session(0);
        let code =
            poll_for(&mut run(&mut session, sql).boxed(), 100).map(|it| it.unwrap_err().code.0);
        assert_eq!(code, (fault != Fault::Dropped).then_some("40003"));
        self.heal()
    }

    fn heal(&self) -> BatchRequest {
        std::mem::take(&mut *self.link.lock()).held.unwrap()
    }

    fn deliver(&self, late: &BatchRequest) -> &'static str {
        match self.cluster.local.execute(late) {
            Ok(_) => "committed",
            Err(SendError::CatalogOutdated { .. }) => "fenced",
            Err(SendError::TxnAborted { .. }) => "aborted",
            Err(SendError::DeadlineExceeded { .. }) => "expired",
            Err(error) => panic!("{error}"),
        }
    }
}

const INSERT: &str = "INSERT INTO t VALUES (2, 7, NULL)";
const INDEX: &str = "CREATE UNIQUE INDEX ON t (v)";
/// Writes, each with a change that it would break.
const CASES: [(&str, &str); 13] = [
    (INSERT, INDEX),
    (INSERT, "ALTER TABLE t SPLIT AT VALUES (1), (2); ALTER TABLE t ADD CHECK (k < 2)"),
    (INSERT, "ALTER TABLE t ALTER w SET NOT NULL"),
    (INSERT, "ALTER TABLE t ADD FOREIGN KEY (k) REFERENCES p"),
    (INSERT, "ALTER TABLE t ALTER v TYPE TEXT USING v::TEXT"),
    (INSERT, "ALTER TABLE t PARTITION BY LIST (k) (PARTITION one VALUES IN (1))"),
    (INSERT, "DROP INDEX by_w"),
    (INSERT, "TRUNCATE t"),
    (INSERT, "DROP TABLE t"),
    (INSERT, "SET autocommit_before_ddl = off; BEGIN; CREATE UNIQUE INDEX ON t (v); COMMIT"),
    (INSERT, "BEGIN; LOCK TABLE t; COMMIT"),
    ("DELETE FROM p", "ALTER TABLE t ADD FOREIGN KEY (k) REFERENCES p"),
    ("DELETE FROM p", "CREATE TABLE c (k INT REFERENCES p); INSERT INTO c VALUES (1)"),
];

#[test]
fn no_late_commit_passes_a_schema_change() {
    for (version, fault, expected) in [
        (Version::V0_2, Fault::LateOnePhase, "fenced"),
        (Version::V0_2, Fault::LateIntents, "fenced"),
        (Version::V0_2, Fault::LateRecord, "aborted"),
        (Version::SCALE, Fault::LateOnePhase, "expired"),
        (Version::SCALE, Fault::Dropped, "expired"),
    ] {
        for (write, change) in CASES {
            let fixture = Fixture::new(version);
            let late = fixture.lose(fault, write);
            fixture.sql(change);
            assert_eq!(fixture.deliver(&late), expected, "{version}, {fault:?}: {change}");
        }
    }
}

#[test]
fn no_late_commit_follows_the_release_of_an_advisory_lock() {
    for release in ["SELECT pg_advisory_unlock(1)", "DISCARD ALL"] {
        let fixture = Fixture::new(Version::V0_2);
        let mut session = fixture.cluster.session(0);
        block_on(rows(&mut session, "SELECT pg_advisory_lock(1)"));
        fixture.link.lock().fault = Some(Fault::LateOnePhase);
        assert_eq!(block_on(run(&mut session, INSERT)).unwrap_err().code.0, "40003");
        let late = fixture.heal();
        block_on(rows(&mut session, release));
        assert_eq!(fixture.deliver(&late), "expired", "{release}");
    }
}

#[test]
fn a_change_of_another_table_does_not_wait_for_a_late_commit() {
    for version in [Version::SCALE, Version::V0_2] {
        let fixture = Fixture::new(version);
        let late = fixture.lose(Fault::LateOnePhase, "INSERT INTO p VALUES (2)");
        fixture.sql(INDEX);
        assert_eq!(fixture.deliver(&late), "committed");
    }
}

#[test]
fn a_complete_parallel_commit_is_recovered_and_indexed() {
    let fixture = Fixture::new(Version::V0_2);
    let late = fixture.lose(Fault::LateRecord, INSERT);
    assert_eq!(fixture.deliver(&late), "committed");
    assert_eq!(fixture.sql("CREATE INDEX by_v ON t (v); SELECT k FROM t@by_v"), ["1", "2"]);
}

#[test]
fn each_table_of_a_transaction_has_its_own_version() {
    for (change, expected) in
        [("SELECT 1", "committed"), ("ALTER TABLE p ADD CHECK (k > 0)", "fenced")]
    {
        let fixture = Fixture::new(Version::V0_2);
        let mut session = fixture.cluster.session(0);
        block_on(rows(&mut session, "BEGIN; DELETE FROM p"));
        fixture.sql("DROP INDEX by_w");
        // The gateway knows this change before the transaction's last statement.
        let mut change = async { rows(&mut fixture.cluster.session(1), change).await }.boxed();
        let done = poll_for(&mut change, 10);
        block_on(rows(&mut session, "UPDATE t SET v = 8"));
        fixture.link.lock().fault = Some(Fault::LateOnePhase);
        assert_eq!(block_on(run(&mut session, "COMMIT")).unwrap_err().code.0, "40003");
        let late = fixture.heal();
        drop(done.unwrap_or_else(|| block_on(change)));
        assert_eq!(fixture.deliver(&late), expected);
    }
}

#[test]
fn a_node_that_has_not_learned_of_the_upgrade_raises_the_fence() {
    let fixture = Fixture::new(Version::SCALE);
    put(&fixture.cluster.local, layout::setting_key("version"), Version::V0_2.to_string().into());
    block_on(fixture.cluster.nodes.first().unwrap().runtime.refresh_settings()).unwrap();
    let late = fixture.lose(Fault::LateOnePhase, INSERT);
    fixture.sql(INDEX);
    assert_eq!(fixture.deliver(&late), "fenced");
}

#[test]
fn a_restarted_gateway_keeps_the_version_of_its_predecessor() {
    let fixture = Fixture::new(Version::SCALE);
    let clock = fixture.cluster.local.clock();
    let expiration = clock.now().add_nanos(5_000_000_000);
    let record = LivenessRecord { node: NodeId(1), expiration, ..LivenessRecord::default() };
    fixture.cluster.nodes.first().unwrap().runtime.catalog().inherit_versions(&record);
    fixture.sql(INDEX);
    assert!(clock.now() > expiration.add_nanos(crdb_keys::nanos(clock.max_offset())));
}

#[test]
fn a_range_that_cannot_be_fenced_is_covered_by_the_deadlines() {
    let fixture = Fixture::new(Version::V0_2);
    let late = fixture.lose(Fault::LateOnePhase, INSERT);
    fixture.link.lock().fault = Some(Fault::UnavailableFence);
    fixture.sql("TRUNCATE t");
    assert_eq!(fixture.deliver(&late), "expired");
}

#[test]
fn a_fenced_statement_fails_with_40001_and_a_historical_read_passes() {
    let fixture = Fixture::new(Version::V0_2);
    fixture.cluster.advance(Duration::from_secs(2));
    let tables = vec![fixture.sql("SELECT 't'::regclass::oid").concat().parse().unwrap()];
    let fence = FenceRequest { tables, version: 1000, covers_reads: true, ..<_>::default() };
    block_on(crdb_kv::raise_fence(&*fixture.cluster.local, &fence, &<_>::default())).unwrap();
    for sql in [INSERT, "SELECT v FROM t WHERE k = 1"] {
        let error = block_on(run(&mut fixture.cluster.session(0), sql)).unwrap_err();
        assert_eq!(error.code.0, "40001", "{error:?}");
    }
    let past = START_NANOS + 1_000_000_000;
    assert_eq!(fixture.sql(&format!("SELECT v FROM t AS OF SYSTEM TIME {past}")), ["7"]);
}

#[test]
fn the_size_of_a_table_that_a_transaction_has_not_used_passes_its_fence() {
    let fixture = Fixture::new(Version::V0_2);
    let mut session = fixture.cluster.session(0);
    // The random result forbids a replay.
    block_on(rows(&mut session, "BEGIN; SELECT random() FROM p"));
    fixture.sql("TRUNCATE t");
    assert_eq!(block_on(rows(&mut session, "SELECT pg_table_size('t')")), ["0"]);
}

#[test]
fn a_snapshot_below_the_gc_threshold_is_retried_unless_it_is_historical() {
    let fixture = Fixture::new(Version::V0_2);
    fixture.cluster.advance(Duration::from_secs(2));
    let mut session = fixture.cluster.session(0);
    for (before, sql, expected) in [
        ("SELECT 1", "UPDATE t SET v = v + 1", None),
        ("BEGIN; LOCK TABLE p", "UPDATE t SET v = v + 1", Some("40001")),
        ("ROLLBACK", "SELECT v FROM t AS OF SYSTEM TIME '-1s'", Some("XXUUU")),
    ] {
        block_on(rows(&mut session, before));
        fixture.link.lock().fault = Some(Fault::Collected);
        assert_eq!(block_on(run(&mut session, sql)).err().map(|it| it.code.0), expected, "{sql}");
        assert_eq!(fixture.link.lock().fault, None);
    }
    assert_eq!(fixture.sql("SELECT v FROM t"), ["8"]);
}

#[test]
fn the_last_old_writer_of_a_parent_fences_it_before_it_writes_the_new_child() {
    let fixture = Fixture::new(Version::V0_2);
    let late = fixture.lose(Fault::LateOnePhase, "DELETE FROM p WHERE k = 1");
    let mut session = fixture.cluster.session(1);
    block_on(rows(&mut session, "BEGIN; INSERT INTO p VALUES (2)"));
    fixture.sql("CREATE TABLE c (k INT REFERENCES p)");
    block_on(rows(&mut session, "INSERT INTO c VALUES (1); INSERT INTO p VALUES (3); COMMIT"));
    assert_eq!(fixture.deliver(&late), "fenced");
}
