//! The transaction coordinator: the state of one transaction, its deadlines and its buffered
//! writes.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::abort;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, GetResponse, Isolation, LockStrength, Request,
    Response, Routing, ScanRequest, ScanResponse, TxnMeta, TxnStatus, WaitPolicy, request,
    response,
};
use crdb_storage::evaluate::RECORD_WINDOW;
use parking_lot::Mutex;

use super::ahead::Ahead;
use super::background::Alive;
use super::buffer::{WriteBuffer, own};
use super::client::TxnClient;
use super::footprint::Footprint;
use super::lease::{TxnDeadline, TxnDeadlines};
use super::metrics::add;
use super::open_reads::OpenRead;
use super::refresh::Refresher;
use super::types::{ReadOptions, RetryCause, SavepointId, TxnError, TxnOptions};
use crate::split::row_bytes;
use crate::{PlantedTxnBug, SendError, recovery};

/// A transaction that takes its first lock within this time after it began omits `known_since`.
/// Pushers then measure its expiry from its start, which leaves enough time for a heartbeat.
const TOLD_AFTER: Duration = Duration::from_secs(1);

/// The lifecycle state of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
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
    /// The read timestamp, set by the first read.
    pub(super) read_timestamp: Option<Timestamp>,
    pub(super) uncertainty_limit: Option<Timestamp>,
    /// The gateway's clock reading when the uncertainty limit was set.
    observed: Timestamp,
    deadline: Option<Timestamp>,
    /// The lock timeout for writes, or zero for none.
    lock_timeout: Duration,
    /// Deadlines that their owners may extend while the transaction runs.
    leases: TxnDeadlines,
    /// The sequence number of the latest write.
    pub(super) sequence: u32,
    /// Whether nothing has been read at `read_timestamp` yet.
    pub(super) unread: bool,
    pub(super) ahead: Vec<Ahead>,
    pub(super) buffer: WriteBuffer,
    /// The total size of the writes flushed so far.
    pub(super) laid_bytes: usize,
    pub(super) refresher: Refresher,
    pub(super) footprint: Footprint,
    /// Whether there may be locks on keys that the commit neither writes nor validates.
    pub(super) stray_locks: bool,
    /// Whether a locking or writing request got no complete response. Even if it was cancelled, it
    /// may still acquire locks or write intents.
    pub(super) unanswered: bool,
    /// The heartbeat state, set before the first lock or intent.
    pub(super) alive: Option<Arc<Alive>>,
    /// Whether a transaction record may exist.
    pub(super) recorded: bool,
    /// Whether a request that could create the record may still be in flight.
    pub(super) lost: bool,
    /// A commit has begun.
    pub(super) committing: bool,
    /// Whether it committed in one range after validating reads elsewhere, where it may still hold
    /// locks.
    pub(super) exact: bool,
    pub(super) state: State,
    /// Protects the versions that the transaction may read from garbage collection.
    _open: OpenRead,
}

impl Txn {
    pub(super) fn new(client: TxnClient, mut options: TxnOptions) -> Self {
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
            deadline: None,
            lock_timeout: Duration::ZERO,
            leases: TxnDeadlines::default(),
            sequence: 0,
            unread: true,
            ahead: Vec::new(),
            buffer: WriteBuffer::default(),
            laid_bytes: 0,
            footprint: Footprint::default(),
            stray_locks: false,
            unanswered: false,
            alive: None,
            recorded: false,
            lost: false,
            committing: false,
            exact: false,
            state: State::Active,
            _open: client.open_read(options.as_of.map_or(now, |as_of| now.min(as_of.timestamp))),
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

    /// The timestamp of the snapshot, or `None` before the first read. Under READ COMMITTED each
    /// statement has its own.
    #[must_use]
    pub fn read_timestamp(&self) -> Option<Timestamp> {
        self.read_timestamp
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

    /// Sets a fixed deadline, after which the transaction can neither read nor commit.
    pub fn set_deadline(&mut self, deadline: Timestamp) {
        self.deadline = Some(deadline);
    }

    /// Sets the lock timeout for writes, which wait for locks when they are flushed or committed.
    /// Zero means no timeout. On a timeout the transaction fails with [`TxnError::LockConflict`].
    pub fn set_lock_timeout(&mut self, patience: Duration) {
        self.lock_timeout = patience;
    }

    pub(super) fn lock_timeout_ms(&self) -> u64 {
        millis(self.lock_timeout)
    }

    /// Adds an extensible deadline, which is read again for each batch. The transaction can run as
    /// long as the deadline keeps being extended, and waits for an extension if necessary.
    pub fn bind_deadline(&mut self, lease: Arc<dyn TxnDeadline>) {
        self.leases.bind(lease);
    }

    /// Returns the earliest of the transaction's current deadlines.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.leases.until().into_iter().chain(self.deadline).min()
    }

    /// Whether the transaction may read or commit at `at`. Waits for expired deadlines to be
    /// extended.
    pub(super) async fn may_act_at(&self, at: Timestamp) -> bool {
        self.deadline.is_none_or(|deadline| at <= deadline) && self.leases.last_until(at).await
    }

    /// Starts a statement. Under READ COMMITTED it gets a new snapshot, and the unlocked reads of
    /// earlier statements are no longer validated.
    pub fn begin_statement(&mut self) {
        self.ahead.clear();
        if self.options.isolation == Isolation::ReadCommitted && self.options.as_of.is_none() {
            self.read_timestamp = None;
            self.unread = true;
            let now = self.client.clock().now();
            self.uncertainty_limit = Some(after(now, self.client.max_offset()));
            self.observed = now;
            self.refresher.begin_statement();
        }
    }

    pub(super) fn check_active(&self) -> Result<(), TxnError> {
        match &self.state {
            // Without intents, an abort cost only locks, and the validation at commit decides.
            State::Active if self.footprint.has_intents() => {
                let aborted = self.alive.as_ref().and_then(|alive| alive.aborted.lock().clone());
                aborted.map_or(Ok(()), |reason| {
                    Err(TxnError::Retry { cause: RetryCause::Aborted(reason) })
                })
            }
            State::Active => Ok(()),
            State::Failed(error) => Err(error.clone()),
            State::Committed | State::RolledBack => {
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

    /// Executes gets and scans at one timestamp, overlaid with the transaction's own writes.
    ///
    /// A scan with a limit may return a resume span even with fewer rows than the limit.
    pub async fn read(
        &mut self,
        requests: Vec<Request>,
        options: ReadOptions,
    ) -> Result<Vec<Response>, TxnError> {
        let outcome = self.read_inner(requests, options).await;
        if let Err(error) = &outcome {
            self.heard(error);
        }
        outcome
    }

    /// Records an error that is about to be returned to the caller.
    pub(super) fn heard(&mut self, error: &TxnError) {
        self.client.metrics().failed(error);
        // The transaction that aborted it left a record that says so.
        self.recorded |= matches!(error, TxnError::Retry { cause: RetryCause::Aborted(_) });
    }

    async fn read_inner(
        &mut self,
        requests: Vec<Request>,
        options: ReadOptions,
    ) -> Result<Vec<Response>, TxnError> {
        self.check_active()?;
        let stray_locks = self.stray_locks;
        let given_up = self.unanswered;
        let (sent, plan) = self.plan_read(&requests)?;
        let mut answers = if sent.is_empty() {
            Vec::new().into_iter()
        } else {
            // An error leaves `unanswered` set, because other ranges may still be executing their
            // part.
            let answer = self.send_read(sent, options).await?;
            self.unanswered = given_up;
            answer.responses.into_iter()
        };
        let at = self.read_timestamp.unwrap_or_default();
        let mut vague = false;
        let mut responses = Vec::with_capacity(requests.len());
        for (request, from_buffer) in requests.into_iter().zip(plan) {
            let response = match from_buffer {
                Some(value) => response::Kind::Get(GetResponse { value, own_intent: true }),
                None => {
                    vague |= self.is_vague(&request);
                    self.overlay(
                        request,
                        answers.next(),
                        at,
                        options.wait_policy == WaitPolicy::WaitSkip,
                    )?
                }
            };
            responses.push(Response { kind: Some(response) });
        }
        if vague {
            self.check_intents_stay().await?;
        }
        self.stray_locks = stray_locks;
        Ok(responses)
    }

    /// Returns the requests to send and, for each original request, its value if the buffer has it.
    #[expect(clippy::type_complexity, reason = "two lists that exist between two lines")]
    fn plan_read(
        &mut self,
        requests: &[Request],
    ) -> Result<(Vec<Request>, Vec<Option<Option<Bytes>>>), TxnError> {
        let mut sent = Vec::with_capacity(requests.len());
        let mut plan = Vec::with_capacity(requests.len());
        for request in requests {
            let (start, end, lock) = match &request.kind {
                Some(request::Kind::Get(get)) => {
                    if let Some(value) = self.buffer.get(&get.key) {
                        plan.push(Some(value.cloned()));
                        continue;
                    }
                    sent.push(request.clone());
                    (&get.key, Bytes::new(), get.lock())
                }
                Some(request::Kind::Scan(scan)) => {
                    let mut scan_sent = scan.clone();
                    // Counting rows that overlap buffered writes needs their keys.
                    scan_sent.count_only &= !self.buffer.touches(&scan.start, &scan.end);
                    sent.push(Request { kind: Some(request::Kind::Scan(scan_sent)) });
                    (&scan.start, scan.end.clone(), scan.lock())
                }
                _ => return Err(TxnError::invalid("a transaction reads by get and scan alone")),
            };
            plan.push(None);
            if lock != LockStrength::LockNone {
                self.check_writable()?;
                self.be_known_at(start.clone());
                self.footprint.lock(start.clone(), end, self.client.limits());
                // Reset once the response has arrived and its spans are recorded for validation.
                self.stray_locks = true;
                self.unanswered = true;
            }
        }
        Ok((sent, plan))
    }

    /// Overlays the buffered writes on a response and records the span that was read.
    ///
    /// A read that `skips` locked rows makes no claim about the rows that it omits, so only the
    /// rows that it locks are validated. Otherwise the workers of a job queue would invalidate each
    /// other.
    fn overlay(
        &mut self,
        request: Request,
        answer: Option<Response>,
        at: Timestamp,
        skips: bool,
    ) -> Result<response::Kind, TxnError> {
        self.unread = false;
        match (request.kind, answer.and_then(|answer| answer.kind)) {
            (Some(request::Kind::Get(get)), Some(response::Kind::Get(value))) => {
                if self.footprint.is_laid(&get.key) && !value.own_intent {
                    return Err(self.found_aborted());
                }
                let locked = get.lock() != LockStrength::LockNone;
                if !skips || locked && (value.value.is_some() || get.lock_absent) {
                    self.note(get.key, Bytes::new(), at, locked);
                }
                Ok(response::Kind::Get(value))
            }
            (Some(request::Kind::Scan(scan)), Some(response::Kind::Scan(read))) => {
                let (start, end) = served(&scan, &read);
                if read.own_intents < self.footprint.count_laid(start, end) {
                    return Err(self.found_aborted());
                }
                let locked = scan.lock() != LockStrength::LockNone;
                if skips && locked {
                    for row in &read.rows {
                        self.note(row.key.clone(), Bytes::new(), at, true);
                    }
                }
                let read = if self.buffer.touches(&scan.start, &scan.end) {
                    self.buffer.overlay(&scan, read)
                } else {
                    read
                };

                let (start, end) = served(&scan, &read);
                if start < end && !skips {
                    self.note(start.clone(), end.clone(), at, locked);
                    self.refresher.weigh(read.count, row_bytes(&read), locked);
                }
                Ok(response::Kind::Scan(read))
            }
            _ => Err(TxnError::invalid("a range gave an answer of another kind")),
        }
    }

    /// Whether a read overlaps a condensed span, in which the number of own intents is unknown.
    fn is_vague(&self, request: &Request) -> bool {
        match &request.kind {
            Some(request::Kind::Get(get)) => self.footprint.is_vague(&get.key, &Bytes::new()),
            Some(request::Kind::Scan(scan)) => self.footprint.is_vague(&scan.start, &scan.end),
            _ => false,
        }
    }

    /// Fails if the transaction was aborted, because the preceding read may then have missed its
    /// own writes. A pusher writes the ABORTED record before it removes intents, and that record
    /// stays for as long as the transaction could create one.
    async fn check_intents_stay(&self) -> Result<(), TxnError> {
        let answer = recovery::query(&**self.client.sender(), &self.meta).await?;
        match answer.record.map(|record| record.status()) {
            Some(TxnStatus::Aborted) => Err(self.found_aborted()),
            Some(TxnStatus::Pending | TxnStatus::Staging | TxnStatus::Committed) => Ok(()),
            None => {
                let began = self.meta.min_timestamp.map(Timestamp::from).unwrap_or_default();
                let now = after(self.client.clock().now(), self.client.max_offset());
                if now < after(began, RECORD_WINDOW) { Ok(()) } else { Err(self.found_aborted()) }
            }
        }
    }

    /// Marks the transaction as aborted and returns the error. Only an abort removes one of its
    /// intents, and then others may be missing too.
    fn found_aborted(&self) -> TxnError {
        if let Some(alive) = &self.alive {
            alive.aborted.lock().get_or_insert_with(|| abort::RECORD_FOUND.to_owned());
        }
        aborted()
    }

    fn note(&mut self, start: Bytes, end: Bytes, at: Timestamp, locked: bool) {
        // Historical reads cannot be invalidated.
        if self.options.as_of.is_none() {
            self.refresher.add(start, end, at, locked);
        }
    }

    /// Anchors the transaction at `key` and starts its heartbeats. Must precede its first lock or
    /// intent; later calls do nothing.
    pub(super) fn be_known_at(&mut self, key: Bytes) {
        if self.alive.is_some() {
            return;
        }
        self.ahead.clear();
        self.meta.anchor = own(&key);
        let mut since = self.meta.min_timestamp.map(Timestamp::from).unwrap_or_default();
        let now = self.client.clock().now();
        if after(since, TOLD_AFTER) < now {
            since = now;
            self.meta.known_since = Some(now.into());
        }
        let alive = Arc::new(Alive {
            meta: self.meta.clone(),
            beaten: AtomicBool::new(false),
            beating: AtomicBool::new(false),
            last: Mutex::new(since),
            aborted: Mutex::default(),
        });
        self.client.background().register(self.number, Arc::clone(&alive));
        self.alive = Some(alive);
    }

    /// Sends reads, refreshing to a later timestamp if they find an uncertain or newer version.
    async fn send_read(
        &mut self,
        requests: Vec<Request>,
        options: ReadOptions,
    ) -> Result<BatchResponse, TxnError> {
        let mut batch = BatchRequest { header: None, requests };
        for _ in 0..self.client.limits().read_moves {
            batch.header = Some(self.read_header(&batch.requests, options));
            let outcome = match self.sent_ahead(&batch.requests, options).await {
                Some(outcome) => outcome,
                None => self.client.sender().send(batch.clone()).await,
            };
            let error = match outcome {
                Ok(response) => {
                    self.served_at(&response)?;
                    return Ok(response);
                }
                Err(error) => error,
            };
            let needed = match &error {
                // The read waited for a lock past its deadline, which has since been extended.
                SendError::DeadlineExceeded { would_be, .. }
                    if self.may_act_at(*would_be).await =>
                {
                    continue;
                }
                SendError::ReadUncertain { existing, .. }
                | SendError::WriteTooOld { existing, .. } => *existing,
                _ => return Err(error.into()),
            };
            let cause = TxnError::from(error);
            if self.options.as_of.is_some() || !self.refresh(needed).await? {
                return Err(cause);
            }
        }
        Err(TxnError::Retry { cause: RetryCause::WriteTooOld })
    }

    /// Whether all requests repeat earlier reads. Any newer version was then written after this
    /// transaction began, and is not uncertain.
    fn reads_again(&self, requests: &[Request]) -> bool {
        requests.iter().all(|request| match &request.kind {
            Some(request::Kind::Get(get)) => self.refresher.has_read(&get.key, &Bytes::new()),
            Some(request::Kind::Scan(scan)) => self.refresher.has_read(&scan.start, &scan.end),
            _ => false,
        })
    }

    pub(super) fn read_header(&self, requests: &[Request], options: ReadOptions) -> BatchHeader {
        let uncertainty_limit = if self.client.has(PlantedTxnBug::SkipUncertaintyRestart) {
            // Zero instead of `None`, because a multi-range read would otherwise get a default
            // limit.
            Some(Timestamp::ZERO)
        } else {
            self.uncertainty_limit.filter(|_| self.unread || !self.reads_again(requests))
        };
        let historical = self.options.as_of;
        let nearest = historical.is_some_and(|as_of| as_of.nearest);
        BatchHeader {
            read_timestamp: self.read_timestamp.map(Into::into),
            deadline: self.deadline().map(Into::into),
            txn: historical.is_none().then(|| self.meta.clone()),
            uncertainty_limit: uncertainty_limit.map(Into::into),
            observed: historical.is_none().then(|| self.observed.into()),
            can_forward_read_timestamp: historical.is_none() && self.unread,
            wait_policy: options.wait_policy.into(),
            routing: if nearest { Routing::Nearest } else { Routing::Leaseholder }.into(),
            lock_timeout_ms: millis(options.lock_timeout),
            budget_bytes: options.budget_bytes,
            ..BatchHeader::default()
        }
    }

    fn served_at(&mut self, response: &BatchResponse) -> Result<(), TxnError> {
        let at = response.read_timestamp.map(Timestamp::from).unwrap_or_default();
        if at.is_zero() {
            return Err(TxnError::invalid("a range did not say when its reads were served"));
        }
        self.read_timestamp = Some(at);
        self.raise_write_timestamp(at);
        Ok(())
    }

    pub(super) fn raise_write_timestamp(&mut self, at: Timestamp) {
        if self.write_timestamp() < at {
            self.meta.write_timestamp = Some(at.into());
        }
    }

    pub(super) fn write_timestamp(&self) -> Timestamp {
        self.meta.write_timestamp.map(Timestamp::from).unwrap_or_default()
    }

    /// Refreshes the reads to `timestamp`. Returns `false` if any of them has changed.
    pub(super) async fn refresh(&mut self, timestamp: Timestamp) -> Result<bool, TxnError> {
        let metrics = self.client.metrics();
        let validations = self.refresher.validations(timestamp);
        if !validations.is_empty() && !self.client.has(PlantedTxnBug::SkipRefresh) {
            let requests = validations
                .into_iter()
                .map(|validate| Request { kind: Some(request::Kind::Validate(validate)) })
                .collect();
            match self.validate(requests, timestamp).await {
                Ok(()) => add(&metrics.refreshes_ok, 1),
                Err(SendError::ReadConflict { .. }) => {
                    add(&metrics.refreshes_failed, 1);
                    return Ok(false);
                }
                Err(error) => return Err(error.into()),
            }
            self.refresher.refreshed(timestamp);
        }
        self.read_timestamp = self.read_timestamp.max(Some(timestamp));
        self.raise_write_timestamp(timestamp);
        Ok(true)
    }

    /// Validates reads up to `timestamp`, and retries if a missed deadline has been extended.
    async fn validate(
        &self,
        requests: Vec<Request>,
        timestamp: Timestamp,
    ) -> Result<(), SendError> {
        for _ in 0..self.client.limits().commit_moves {
            match self.send_validations(requests.clone(), timestamp).await {
                Err(SendError::DeadlineExceeded { would_be, .. })
                    if self.may_act_at(would_be).await => {}
                end => return end,
            }
        }
        self.send_validations(requests, timestamp).await
    }

    async fn send_validations(
        &self,
        requests: Vec<Request>,
        timestamp: Timestamp,
    ) -> Result<(), SendError> {
        let header = BatchHeader {
            read_timestamp: Some(timestamp.into()),
            deadline: self.deadline().map(Into::into),
            txn: Some(self.meta.clone()),
            ..BatchHeader::default()
        };
        let batch = BatchRequest { header: Some(header), requests };
        self.client.sender().send(batch).await.map(|_| ())
    }

    fn next_sequence(&mut self) -> u32 {
        self.sequence += 1;
        self.sequence
    }

    /// Rejects a write if the buffer is full. [`Txn::flush`] makes room.
    fn make_room(&self) -> Result<(), TxnError> {
        self.check_writable()?;
        let full = self.buffer.bytes() >= self.client.buffer_bytes()
            || self.buffer.len() >= self.client.limits().buffer_keys;
        if full { Err(TxnError::BufferFull) } else { Ok(()) }
    }

    /// Writes a value.
    pub fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), TxnError> {
        self.make_room()?;
        let sequence = self.next_sequence();
        self.buffer.write(key, Some(value), sequence);
        Ok(())
    }

    /// Writes a value to a key that must not exist. A duplicate in the write buffer is reported at
    /// once. Any other duplicate is reported by [`Txn::flush`] or [`Txn::commit`].
    pub fn insert(&mut self, key: Bytes, value: Bytes) -> Result<(), TxnError> {
        self.make_room()?;
        let sequence = self.next_sequence();
        self.buffer
            .insert(key.clone(), value, sequence)
            .map_err(|actual| TxnError::Duplicate { key, actual })
    }

    /// Deletes a key, whether it exists or not.
    pub fn delete(&mut self, key: Bytes) -> Result<(), TxnError> {
        self.make_room()?;
        let sequence = self.next_sequence();
        self.buffer.write(key, None, sequence);
        Ok(())
    }

    /// Creates a savepoint for [`Txn::rollback_to`].
    pub fn savepoint(&mut self) -> SavepointId {
        self.buffer.keep(self.sequence);
        SavepointId { sequence: self.sequence, locks: self.footprint.locks_taken() }
    }

    /// Releases a savepoint, so that no more writes are kept for it. Call this once for each call
    /// of [`Txn::savepoint`], and do not roll back to the savepoint afterwards.
    pub fn release(&mut self, savepoint: SavepointId) {
        self.buffer.release(savepoint.sequence);
    }
}

/// Returns the part of a scan's span that the response covers.
fn served<'a>(scan: &'a ScanRequest, read: &'a ScanResponse) -> (&'a Bytes, &'a Bytes) {
    match &read.resume {
        None => (&scan.start, &scan.end),
        Some(resume) if scan.reverse => (&resume.end, &scan.end),
        Some(resume) => (&scan.start, &resume.start),
    }
}

/// The error for a transaction that another one has aborted.
pub(super) fn aborted() -> TxnError {
    TxnError::Retry { cause: RetryCause::Aborted(abort::RECORD_FOUND.to_owned()) }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn after(timestamp: Timestamp, duration: Duration) -> Timestamp {
    let nanos = crdb_keys::nanos(duration);
    Timestamp::new(timestamp.wall_nanos.saturating_add(nanos), timestamp.logical)
}
