//! Background cleanup of transactions whose coordinators are gone.

use crdb_proto::kv::{
    BatchHeader, EndTxnAction, EndTxnRequest, HeartbeatTxnRequest, PutRequest, SequencedWrite,
    Span, TxnMeta, TxnRecord, TxnStatus,
};

use super::*;
use crate::{Limits, Sender as _, clean_up_abandoned, recovery, resolve_abandoned};

const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(30);

/// A transaction with intents at `a` and `z`, in two ranges, whose requests the test sends.
struct Fixture {
    wall: Arc<ManualClock>,
    sender: LocalSender,
    client: TxnClient,
    txn: TxnMeta,
}

impl Fixture {
    async fn new() -> Self {
        let (wall, sender, client) = cluster();
        split(&sender, "m", 50);
        let now = Some(sender.clock().now().into());
        let txn = TxnMeta {
            id: vec![1; 16].into(),
            anchor: key("a"),
            min_timestamp: now,
            write_timestamp: now,
            sequence: 1,
            ..TxnMeta::default()
        };
        let mut fixture = Self { wall, sender, client, txn };
        for name in ["a", "z"] {
            fixture
                .send(request::Kind::Put(PutRequest { key: key(name), value: "1".into() }))
                .await;
        }
        fixture
    }

    async fn send(&mut self, kind: request::Kind) {
        let header = Some(BatchHeader { txn: Some(self.txn.clone()), ..BatchHeader::default() });
        let requests = vec![Request { kind: Some(kind) }];
        let response = self.sender.send(BatchRequest { header, requests }).await.unwrap();
        self.txn.write_timestamp = response.write_timestamp.or(self.txn.write_timestamp);
    }

    async fn heartbeat(&mut self) {
        let now = Some(self.sender.clock().now().into());
        self.send(request::Kind::HeartbeatTxn(HeartbeatTxnRequest { now })).await;
    }

    async fn end(&mut self, action: EndTxnAction) {
        let end = EndTxnRequest {
            action: action.into(),
            in_flight: vec![SequencedWrite { key: key("z"), sequence: 1 }],
            intents: vec![Span { start: key("a"), end: key("zz") }],
            can_raise_timestamp: true,
        };
        self.send(request::Kind::EndTxn(end)).await;
    }

    async fn record(&self) -> TxnRecord {
        recovery::query(&self.sender, &self.txn).await.unwrap().record.unwrap()
    }

    /// Offers the intent in the second range for resolution.
    async fn resolve(&self) -> bool {
        let now = self.sender.clock().now().wall_nanos;
        let since = Timestamp::new(now.saturating_sub(crdb_keys::nanos(HEARTBEAT_TIMEOUT)), 0);
        let span = Span { start: key("m"), end: key("zz") };
        resolve_abandoned(&self.sender, &self.txn, span, since, Limits::default()).await.unwrap()
    }

    fn has_intent(&self, name: &str) -> bool {
        crdb_storage::lock::get_intent(self.sender.engine(), &key(name)).unwrap().is_some()
    }

    async fn read(&self, name: &str) -> Option<String> {
        value(&mut self.client.begin(TxnOptions::default()), name).await.unwrap()
    }
}

#[tokio::test]
async fn intents_survive_late_heartbeats_but_not_missing_ones() {
    let mut fixture = Fixture::new().await;
    for _ in 0..3 {
        fixture.wall.advance(HEARTBEAT_TIMEOUT - Duration::from_secs(1));
        assert!(!fixture.resolve().await);
        fixture.heartbeat().await;
    }
    assert_eq!(fixture.record().await.status(), TxnStatus::Pending);
    fixture.wall.advance(HEARTBEAT_TIMEOUT * 2);
    assert!(fixture.resolve().await);
    assert_eq!((fixture.has_intent("a"), fixture.has_intent("z")), (true, false));
    assert_eq!(fixture.record().await.status(), TxnStatus::Aborted);
}

#[tokio::test]
async fn abandoned_intents_are_resolved_as_their_transaction_ended() {
    use EndTxnAction::{EndAbort, EndCommit, EndStage};
    for (end, expected) in [
        (None, None),
        (Some(EndAbort), None),
        (Some(EndStage), Some("1")),
        (Some(EndCommit), Some("1")),
    ] {
        let mut fixture = Fixture::new().await;
        if let Some(end) = end {
            fixture.end(end).await;
        }
        fixture.wall.advance(HEARTBEAT_TIMEOUT * 2);
        assert!(fixture.resolve().await && !fixture.has_intent("z"), "{end:?}");
        for name in ["a", "z"] {
            assert_eq!(fixture.read(name).await.as_deref(), expected, "{name} after {end:?}");
        }
    }
}

#[tokio::test]
async fn cleanup_of_an_aborted_record_resolves_its_intents() {
    let mut fixture = Fixture::new().await;
    fixture.end(EndTxnAction::EndAbort).await;
    let record = fixture.record().await;
    assert!(clean_up_abandoned(&fixture.sender, &record, Limits::default()).await.unwrap());
    assert_eq!(lock_family_keys(&fixture.sender), Vec::<String>::new());
}

#[tokio::test]
async fn a_stale_pending_record_is_removed_unless_it_has_committed() {
    for commits in [false, true] {
        let mut fixture = Fixture::new().await;
        fixture.heartbeat().await;
        fixture.wall.advance(Duration::from_secs(2 * 3600));
        let pending = fixture.record().await;
        if commits {
            fixture.end(EndTxnAction::EndCommit).await;
        }
        let gone = clean_up_abandoned(&fixture.sender, &pending, Limits::default()).await.unwrap();
        let record = recovery::query(&fixture.sender, &fixture.txn).await.unwrap().record;
        assert_eq!((gone, record.is_none()), (!commits, !commits));
        assert_eq!(fixture.read("z").await.as_deref(), commits.then_some("1"));
    }
}
