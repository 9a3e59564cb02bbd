//! The client side of the key-value layer: transactions, and the routing of batches to
//! leaseholders.
//!
//! The SQL layer programs against [`Txn`], a transaction over a [`Sender`]. [`DistSender`]
//! implements `Sender` with a range cache and a [`Transport`]; [`local`] implements it over one
//! in-memory store for tests. The caller supplies the network and the clock.
//!
//! Invariants:
//! * A batch that may have been proposed is never resent; it fails with [`SendError::Ambiguous`].
//! * The range cache is only a hint, which `RangeMismatch` or a new lookup corrects.
//! * A returned response carries no error: every error from a range becomes a [`SendError`].
//! * A response is complete unless the caller set a limit, in which case it may carry a resume
//!   span.

mod background_lookup;
mod batch_splitter;
mod budget;
pub mod contention;
mod dist_sender;
mod error;
mod fence;
mod limits;
pub mod local;
mod meta;
mod multi_range;
pub mod nonblocking;
mod planted;
mod range_cache;
mod range_lookup;
mod recovery;
mod resolution;
mod resume_span;
#[cfg(test)]
mod scripts;
mod short_path;
mod span;
#[cfg(test)]
mod tests;
mod transport;
mod txn;

use crdb_keys::hlc::Clock;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{BatchRequest, BatchResponse};
pub use crdb_storage::evaluate::{ProcessedRow, ScanInterpreter, ScanProgram};
pub use dist_sender::{DistSender, DistSenderConfig};
pub use error::SendError;
pub use fence::raise_fence;
use futures::future::BoxFuture;
pub use limits::Limits;
pub use meta::{fetch_descriptor, update_meta};
pub use planted::PlantedTxnBug;
pub use range_cache::{CachedRange, RangeCache};
pub use recovery::{clean_up_abandoned, resolve_abandoned};
pub use resume_span::ResumeSpan;
pub use short_path::try_serve;
pub use transport::{LastKeepalive, SendTicket, Transport, TransportError};
pub use txn::{
    AsOf, CatalogVersions, CommitInfo, CommitKind, CommitOutcome, LockMark, PendingReleases,
    ReadOptions, RetryCause, SavepointId, Sleep, StalenessBound, Txn, TxnClient, TxnClientConfig,
    TxnCounts, TxnDeadline, TxnError, TxnOptions,
};

/// Executes batches on whichever range holds their keys.
pub trait Sender: Send + Sync + 'static {
    /// Sends one batch and waits for its outcome. A batch that must be atomic (a non-transactional
    /// write or a one-phase commit) must lie in one range; any other batch may take effect in
    /// parts.
    ///
    /// The response has one entry for each request and no `error`. A request with a limit on rows,
    /// bytes or keys may stop anywhere after its first key, even below the limit, and then sets
    /// `resume`. All other requests are executed completely. Dropping the future leaves the outcome
    /// of a batch with writes unknown.
    fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>>;

    /// Serves a batch of gets without waiting, if that is possible on this node. After `None`, the
    /// caller passes the batch to [`Self::send`].
    fn try_send(&self, _batch: &mut BatchRequest) -> Option<BatchResponse> {
        None
    }

    /// Whether another node is believed to serve `key`. A hint: it may be wrong either way.
    fn is_remote(&self, _key: &[u8]) -> bool {
        false
    }

    /// Whether the zone configuration of `key` has global reads. A hint: its range may follow an
    /// older or a newer one.
    fn has_global_reads(&self, _key: &[u8]) -> bool {
        false
    }

    /// Returns a span around `key` that reveals nothing of it, if its zone configuration confines
    /// it. The span is within one table, and within one range as far as the sender knows.
    fn confined_span(&self, _key: &[u8]) -> Option<Span> {
        None
    }

    /// Whether `key` may be stored on the nodes that hold `place`.
    fn may_store_at(&self, _place: &[u8], _key: &[u8]) -> bool {
        true
    }

    /// Completes when `clock` has passed `at`. A sender that never reaches a range with global
    /// reads gets no timestamp in the future, and need not wait.
    fn wait_for_clock<'a>(&'a self, _clock: &'a Clock, _at: Timestamp) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns the first range boundary inside `span`, or with `reverse` the last. A hint: ranges
    /// may split and merge at any time.
    fn range_boundary<'a>(
        &'a self,
        _span: &'a Span,
        _reverse: bool,
    ) -> BoxFuture<'a, Result<Option<Key>, SendError>> {
        Box::pin(std::future::ready(Ok(None)))
    }
}
