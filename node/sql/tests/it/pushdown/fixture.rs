//! A cluster whose sender records the scans of tables.

use std::sync::Arc;

use crdb_keys::{Key, Span, layout};
use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender};
use crdb_proto::kv::{BatchRequest, BatchResponse, ScanRequest, ScanResponse, request, response};
use crdb_sql::{Limits, Session};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::harness::{Cluster, block_on, rows};

/// The scans of tables in one batch, with their responses.
pub(super) type Round = Vec<(ScanRequest, ScanResponse)>;

/// A sender that claims that all ranges are remote, so that projections are pushed down too.
struct RecordingSender {
    local: Arc<LocalSender>,
    rounds: Arc<Mutex<Vec<Round>>>,
}

impl Sender for RecordingSender {
    fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        async move {
            let response = self.local.send(batch.clone()).await?;
            let pairs = batch.requests.into_iter().zip(&response.responses);
            let round: Round = pairs
                .filter_map(|(request, response)| match (request.kind?, response.kind.clone()?) {
                    (request::Kind::Scan(scan), response::Kind::Scan(page)) => Some((scan, page)),
                    _ => None,
                })
                .filter(|(scan, _)| scan.start.first() == Some(&layout::TABLE_PREFIX))
                .collect();
            self.rounds.lock().extend(Some(round).filter(|round| !round.is_empty()));
            Ok(response)
        }
        .boxed()
    }

    fn is_remote(&self, _key: &[u8]) -> bool {
        true
    }

    fn range_boundary<'a>(
        &'a self,
        span: &'a Span,
        reverse: bool,
    ) -> BoxFuture<'a, Result<Option<Key>, SendError>> {
        self.local.range_boundary(span, reverse)
    }
}

pub(super) struct Fixture {
    pub(super) cluster: Arc<Cluster>,
    pub(super) session: Session,
    rounds: Arc<Mutex<Vec<Round>>>,
}

impl Fixture {
    /// Starts a cluster of the newest version.
    pub(super) fn new(limits: (Limits, crdb_kv::Limits, crdb_storage::Limits)) -> Self {
        let fixture = Self::of_first_version(limits);
        fixture.cluster.set_regions(&["here"]);
        fixture
    }

    pub(super) fn of_first_version(
        limits: (Limits, crdb_kv::Limits, crdb_storage::Limits),
    ) -> Self {
        let rounds: Arc<Mutex<Vec<Round>>> = Arc::default();
        let cluster = Cluster::with_storage(1, limits, |local| {
            Arc::new(RecordingSender { local, rounds: Arc::clone(&rounds) })
        });
        Self { session: cluster.session(0), cluster, rounds }
    }

    /// Runs statements that must succeed, and returns the rows of the last.
    pub(super) fn rows(&mut self, script: &str) -> Vec<String> {
        block_on(rows(&mut self.session, script))
    }

    /// Returns the rounds since the last call.
    pub(super) fn take_rounds(&self) -> Vec<Round> {
        std::mem::take(&mut self.rounds.lock())
    }

    /// Like [`Self::rows`], and also returns the rounds of the statements.
    pub(super) fn trace(&mut self, script: &str) -> (Vec<String>, Vec<Round>) {
        self.take_rounds();
        (self.rows(script), self.take_rounds())
    }
}
