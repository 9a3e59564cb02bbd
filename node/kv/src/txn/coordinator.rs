//! The transaction coordinator: the state of one transaction, its deadlines and its buffered
//! writes.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Span, Timestamp};
use crdb_proto::kv::{Isolation, TxnMeta};
use parking_lot::Mutex;

use super::background::HeartbeatState;
use super::buffer::{WriteBuffer, detach};
use super::catalog_versions::CatalogVersions;
use super::client::TxnClient;
use super::deadline::{TxnDeadline, TxnDeadlines};
use super::error::{RetryCause, TxnError};
use super::footprint::Footprint;
use super::metrics::add;
use super::open_reads::OpenRead;
use super::options::{SavepointId, StalenessBound, TxnOptions};
use super::prefetch::Prefetch;
use super::refresh::Refresher;
use super::releases::PendingReleases;

/// A transaction that takes its first lock within this time after it began omits `known_since`.
/// Pushers then measure its expiry from its start, which leaves enough time for a heartbeat.
const KNOWN_SINCE_AFTER: Duration = Duration::from_secs(1);

/// The lifecycle state of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TxnState {
    Active,
    Committed,
    RolledBack,
    /// The transaction failed and can only roll back.
    Failed(TxnError),
}

/// A transaction. Dropped without [`Txn::commit`] or [`Txn::rollback`] it is rolled back in the
/// background.
#[derive(Debug)]
pub struct Txn {
    pub(super) client: TxnClient,
    pub(super) options: TxnOptions,
    pub(super) meta: TxnMeta,
    /// The transaction's sequence number among those of this node.
    pub(super) number: u64,
    /// The read timestamp, set by the first read or by [`Txn::take_snapshot`].
    pub(super) read_timestamp: Option<Timestamp>,
    pub(super) uncertainty_limit: Option<Timestamp>,
    /// The gateway's clock reading when the uncertainty limit was set.
    pub(super) observed: Timestamp,
    /// The highest timestamp of an intent, if it was in the future when it was written.
    pub(super) future_intent: Option<Timestamp>,
    /// The bound of a bounded-staleness read, while it may still start over.
    pub(super) staleness_bound: Option<StalenessBound>,
    /// The value of [`Txn::resolved_timestamp`].
    resolved: Option<Timestamp>,
    deadline: Option<Timestamp>,
    /// The lock timeout for writes, or zero for none.
    lock_timeout: Duration,
    /// Deadlines that their owners may extend while the transaction runs.
    deadlines: TxnDeadlines,
    pub(super) catalog: CatalogVersions,
    /// The sequence number of the latest write.
    pub(super) sequence: u32,
    /// Whether nothing has been read at `read_timestamp` yet.
    pub(super) unread: bool,
    pub(super) prefetches: Vec<Prefetch>,
    pub(super) buffer: WriteBuffer,
    /// The total size of the writes flushed so far.
    pub(super) flushed_bytes: usize,
    pub(super) refresher: Refresher,
    pub(super) footprint: Footprint,
    /// Whether there may be locks on keys that the commit neither writes nor validates.
    pub(super) stray_locks: bool,
    /// Whether a locking or writing request got no complete response. Even if it was cancelled, it
    /// may still acquire locks or write intents.
    pub(super) unanswered: bool,
    /// The heartbeat state, set before the first lock or intent.
    pub(super) heartbeat: Option<Arc<HeartbeatState>>,
    /// Whether a transaction record may exist.
    pub(super) recorded: bool,
    /// Whether a request that could create the record may still be in flight.
    pub(super) lost: bool,
    /// Whether a commit has begun.
    pub(super) committing: bool,
    /// Whether it committed in one range after validating reads elsewhere, where it may still hold
    /// locks.
    pub(super) exact: bool,
    pub(super) state: TxnState,
    /// The arguments of [`Txn::track_release`].
    pub(super) tracked: Option<Box<(Span, PendingReleases)>>,
    /// The argument of [`Txn::report_release`].
    pub(super) reported: Option<PendingReleases>,
    /// Protects the versions that the transaction may read from garbage collection.
    open_read: Option<OpenRead>,
}

impl TxnClient {
    /// Begins a transaction. Nothing is sent.
    #[must_use]
    pub fn begin(&self, options: TxnOptions) -> Txn {
        add(&self.metrics().begun, 1);
        Txn::new(self.clone(), options)
    }
}

impl Txn {
    fn new(client: TxnClient, mut options: TxnOptions) -> Self {
        options.read_only |= options.as_of.is_some();
        let now = client.clock().now();
        let (number, id) = client.next_id();
        let meta = TxnMeta {
            known_since: None,
            id,
            anchor: Bytes::new(),
            min_timestamp: Some(now.into()),
            write_timestamp: Some(now.into()),
            priority: options.priority.into(),
            sequence: 0,
            isolation: options.isolation.into(),
            gateway_node_id: client.node_id().get(),
        };
        // A historical read has a fixed timestamp and therefore no uncertainty interval.
        let uncertainty_limit = match options.as_of {
            Some(_) => None,
            None => Some(after(now, client.max_offset())),
        };
        Self {
            read_timestamp: options.as_of.map(|as_of| as_of.timestamp),
            refresher: Refresher::new(options.isolation, client.limits().refresh_spans),
            meta,
            number,
            uncertainty_limit,
            observed: now,
            future_intent: None,
            staleness_bound: None,
            resolved: None,
            deadline: None,
            lock_timeout: Duration::ZERO,
            deadlines: TxnDeadlines::default(),
            catalog: CatalogVersions::default(),
            sequence: 0,
            unread: true,
            prefetches: Vec::new(),
            buffer: WriteBuffer::default(),
            flushed_bytes: 0,
            footprint: Footprint::default(),
            stray_locks: false,
            unanswered: false,
            heartbeat: None,
            recorded: false,
            lost: false,
            committing: false,
            exact: false,
            state: TxnState::Active,
            tracked: None,
            reported: None,
            open_read: Some(
                client.open_read(options.as_of.map_or(now, |as_of| now.min(as_of.timestamp))),
            ),
            options,
            client,
        }
    }

    /// The options that the transaction began with.
    #[must_use]
    pub fn options(&self) -> &TxnOptions {
        &self.options
    }

    /// The metadata that the transaction sends with each request.
    #[must_use]
    pub fn meta(&self) -> &TxnMeta {
        &self.meta
    }

    /// The timestamp of the snapshot, or `None` before it is taken. Under READ COMMITTED each
    /// statement has its own.
    #[must_use]
    pub fn read_timestamp(&self) -> Option<Timestamp> {
        self.read_timestamp
    }

    /// Whether anything has been read at the snapshot.
    #[must_use]
    pub fn has_read(&self) -> bool {
        self.read_timestamp.is_some() && !self.unread
    }

    /// Takes the snapshot now instead of at the first read, unless there is one already.
    pub fn take_snapshot(&mut self) {
        if self.read_timestamp.is_some() {
            return;
        }
        // The transaction may have begun much earlier. The uncertainty interval has to cover every
        // write that has been acknowledged by now.
        let now = self.client.clock().now();
        self.uncertainty_limit = Some(after(now, self.client.max_offset()));
        self.observed = now;
        self.read_timestamp = Some(now);
        self.raise_write_timestamp(now);
    }

    /// Whether the transaction has buffered writes or may have intents.
    #[must_use]
    pub fn has_writes(&self) -> bool {
        !self.buffer.is_empty() || self.footprint.has_intents()
    }

    /// Whether the transaction has sent intents, which rules out a one-phase commit.
    #[must_use]
    pub fn has_intents(&self) -> bool {
        self.footprint.has_intents()
    }

    /// Lets the reads of a historical transaction fail with [`TxnError::NotResolved`] instead of
    /// waiting or going to the leaseholder. `None` ends that.
    pub fn set_staleness_bound(&mut self, bound: Option<StalenessBound>) {
        self.staleness_bound = bound;
        self.prefetches.clear();
    }

    /// Returns the timestamp at which to repeat the transaction after [`TxnError::NotResolved`].
    #[must_use]
    pub fn resolved_timestamp(&self) -> Option<Timestamp> {
        self.resolved
    }

    /// Sets a fixed deadline, after which the transaction can neither read nor commit.
    pub fn set_deadline(&mut self, deadline: Timestamp) {
        self.deadline = Some(deadline);
    }

    /// Sets the lock timeout for writes, which wait for locks when they are flushed or committed.
    /// Zero means no timeout. On a timeout the transaction fails with [`TxnError::LockConflict`].
    pub fn set_lock_timeout(&mut self, timeout: Duration) {
        self.lock_timeout = timeout;
    }

    pub(super) fn lock_timeout_ms(&self) -> u64 {
        millis(self.lock_timeout)
    }

    /// Adds an extensible deadline, which is read again for each batch. The transaction can run as
    /// long as the deadline keeps being extended, and waits for an extension if necessary.
    pub fn bind_deadline(&mut self, deadline: Arc<dyn TxnDeadline>) {
        self.deadlines.bind(deadline);
    }

    /// The catalog versions that the transaction's batches carry.
    pub fn catalog_versions(&mut self) -> &mut CatalogVersions {
        &mut self.catalog
    }

    /// Returns the earliest of the transaction's current deadlines.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.deadlines.until().into_iter().chain(self.deadline).min()
    }

    /// Whether the transaction may read or commit at `at`. Waits for expired deadlines to be
    /// extended.
    pub(super) async fn may_act_at(&self, at: Timestamp) -> bool {
        self.deadline.is_none_or(|deadline| at <= deadline)
            && self.deadlines.wait_for_extension(at).await
    }

    /// Starts a statement. Under READ COMMITTED it gets a new snapshot, and the unlocked reads of
    /// earlier statements are no longer validated.
    pub fn begin_statement(&mut self) {
        self.prefetches.clear();
        if self.options.isolation == Isolation::ReadCommitted && self.options.as_of.is_none() {
            self.read_timestamp = None;
            self.unread = true;
            let now = self.client.clock().now();
            self.uncertainty_limit = Some(after(now, self.client.max_offset()));
            self.observed = now;
            self.refresher.begin_statement();
        }
    }

    /// Lets garbage collection pass the transaction's snapshot. Call it when a long transaction
    /// will only hold its intents and then roll back.
    pub fn release_snapshot(&mut self) {
        self.open_read = None;
    }

    /// Whether the transaction is known to have lost its intents, or to have failed.
    #[must_use]
    pub fn is_aborted(&self) -> bool {
        self.check_active().is_err()
    }

    pub(super) fn check_active(&self) -> Result<(), TxnError> {
        match &self.state {
            // Without intents, an abort cost only locks, and the validation at commit decides.
            TxnState::Active if self.footprint.has_intents() => {
                let aborted =
                    self.heartbeat.as_ref().and_then(|heartbeat| heartbeat.aborted.lock().clone());
                aborted.map_or(Ok(()), |reason| {
                    Err(TxnError::Retry { cause: RetryCause::Aborted(reason) })
                })
            }
            TxnState::Active => Ok(()),
            TxnState::Failed(error) => Err(error.clone()),
            TxnState::Committed | TxnState::RolledBack => {
                Err(TxnError::invalid("the transaction has ended"))
            }
        }
    }

    pub(super) fn check_writable(&self) -> Result<(), TxnError> {
        self.check_active()?;
        if self.options.read_only {
            return Err(TxnError::invalid("the transaction is read-only"));
        }
        Ok(())
    }

    /// Records an error that is about to be returned to the caller.
    pub(super) fn record_error(&mut self, error: &TxnError) {
        self.client.metrics().record_failure(error);
        if let TxnError::NotResolved { resolved } = error {
            self.resolved = Some(*resolved);
        }
        // The pusher left an ABORTED record, which the cleanup must remove.
        self.recorded |= matches!(error, TxnError::Retry { cause: RetryCause::Aborted(_) });
    }

    /// Anchors the transaction at `key` and starts its heartbeats. Must precede its first lock or
    /// intent; later calls do nothing.
    pub(super) fn anchor_at(&mut self, key: Bytes) {
        if self.heartbeat.is_some() {
            return;
        }
        self.prefetches.clear();
        // Intents in other regions name the anchor.
        let confined = self.client.sender().confined_span(&key);
        self.meta.anchor = detach(&confined.map_or(key, |it| it.start));
        let mut since = self.meta.min_timestamp.map(Timestamp::from).unwrap_or_default();
        let now = self.client.clock().now();
        if after(since, KNOWN_SINCE_AFTER) < now {
            since = now;
            self.meta.known_since = Some(now.into());
        }
        let heartbeat = Arc::new(HeartbeatState {
            meta: self.meta.clone(),
            has_heartbeated: AtomicBool::new(false),
            heartbeat_in_flight: AtomicBool::new(false),
            last: Mutex::new(since),
            aborted: Mutex::default(),
        });
        self.client.background().register(self.number, Arc::clone(&heartbeat));
        self.heartbeat = Some(heartbeat);
    }

    pub(super) fn raise_write_timestamp(&mut self, at: Timestamp) {
        if self.write_timestamp() < at {
            self.meta.write_timestamp = Some(at.into());
        }
    }

    pub(super) fn write_timestamp(&self) -> Timestamp {
        self.meta.write_timestamp.map(Timestamp::from).unwrap_or_default()
    }

    fn next_sequence(&mut self) -> u32 {
        self.sequence += 1;
        self.sequence
    }

    /// Rejects a write if the buffer is full. [`Txn::flush`] makes room.
    fn check_buffer_capacity(&self) -> Result<(), TxnError> {
        self.check_writable()?;
        let full = self.buffer.bytes() >= self.client.buffer_bytes()
            || self.buffer.len() >= self.client.limits().buffer_keys;
        if full { Err(TxnError::BufferFull) } else { Ok(()) }
    }

    /// Writes a value.
    pub fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), TxnError> {
        self.check_buffer_capacity()?;
        let sequence = self.next_sequence();
        self.buffer.write(key, Some(value), sequence);
        Ok(())
    }

    /// Writes a value to a key that must not exist. A duplicate in the write buffer is reported at
    /// once. Any other duplicate is reported by [`Txn::flush`] or [`Txn::commit`].
    pub fn insert(&mut self, key: Bytes, value: Bytes) -> Result<(), TxnError> {
        self.check_buffer_capacity()?;
        let sequence = self.next_sequence();
        self.buffer
            .insert(key.clone(), value, sequence)
            .map_err(|actual| TxnError::Duplicate { key, actual })
    }

    /// Deletes a key, whether it exists or not.
    pub fn delete(&mut self, key: Bytes) -> Result<(), TxnError> {
        self.check_buffer_capacity()?;
        let sequence = self.next_sequence();
        self.buffer.write(key, None, sequence);
        Ok(())
    }

    /// Creates a savepoint for [`Txn::rollback_to`].
    pub fn savepoint(&mut self) -> SavepointId {
        self.buffer.register_savepoint(self.sequence);
        let (locks, reads) = (self.footprint.locks_taken(), self.refresher.reads_recorded());
        SavepointId { sequence: self.sequence, locks, reads }
    }

    /// Releases a savepoint, so that no more writes are kept for it. Call this once for each call
    /// of [`Txn::savepoint`], and do not roll back to the savepoint afterwards.
    pub fn release(&mut self, savepoint: SavepointId) {
        self.buffer.release(savepoint.sequence);
    }
}

/// A running commit. If it is dropped without a known outcome, it is recorded among the node's
/// unknown commits, before the caller can release its catalog version.
pub(super) struct CommitGuard<'a> {
    pub(super) txn: &'a mut Txn,
    pub(super) is_known: bool,
}

impl Drop for CommitGuard<'_> {
    fn drop(&mut self) {
        if !self.is_known
            && let Some(deadline) = self.txn.deadline()
        {
            let client = &self.txn.client;
            let now = Timestamp::new(client.clock().wall_nanos(), 0);
            // An expired deadline may have been reset since the batch was sent.
            let until = after(deadline.max(now), client.max_offset());
            client.shared.unknown_commits.record(&self.txn.catalog, now, until);
            self.txn.deadlines.record_unknown_commit(until);
        }
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn after(timestamp: Timestamp, duration: Duration) -> Timestamp {
    let nanos = crdb_keys::nanos(duration);
    Timestamp::new(timestamp.wall_nanos.saturating_add(nanos), timestamp.logical)
}
