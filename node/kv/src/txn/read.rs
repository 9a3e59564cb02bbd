//! The reads of a transaction: sending them, overlaying its own writes, and refreshing them.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_keys::encoding::next_key;
use crdb_proto::abort;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, GetResponse, Isolation, LockStrength, Request,
    Response, Routing, ScanRequest, ScanResponse, Span, TxnStatus, WaitPolicy, request, response,
};
use crdb_storage::evaluate::RECORD_WINDOW;

use super::coordinator::{Txn, after, millis};
use super::error::{RetryCause, TxnError, aborted};
use super::metrics::add;
use super::options::{ReadOptions, SavepointId};
use crate::batch_splitter::row_bytes;
use crate::{PlantedTxnBug, SendError, recovery};

impl Txn {
    /// Executes gets and scans at one timestamp, overlaid with the transaction's own writes.
    ///
    /// A scan with a limit may return a resume span even with fewer rows than the limit. A scan
    /// that overlaps buffered writes runs without its program, which its response shows.
    pub async fn read(
        &mut self,
        requests: Vec<Request>,
        options: ReadOptions,
    ) -> Result<Vec<Response>, TxnError> {
        let outcome = self.read_inner(requests, options).await;
        if let Err(error) = &outcome {
            self.record_error(error);
        }
        outcome
    }

    async fn read_inner(
        &mut self,
        requests: Vec<Request>,
        options: ReadOptions,
    ) -> Result<Vec<Response>, TxnError> {
        self.check_active()?;
        let stray_locks = self.stray_locks;
        let was_unanswered = self.unanswered;
        let (sent, plan) = self.plan_read(&requests)?;
        let mut answers = if sent.is_empty() {
            Vec::new().into_iter()
        } else {
            // An error leaves `unanswered` set, because other ranges may still be executing their
            // part.
            let answer = self.send_read(sent, options).await?;
            self.unanswered = was_unanswered;
            answer.responses.into_iter()
        };
        let at = self.read_timestamp.unwrap_or_default();
        let mut condensed = false;
        let mut responses = Vec::with_capacity(requests.len());
        for (request, from_buffer) in requests.into_iter().zip(plan) {
            let response = match from_buffer {
                Some(value) => response::Kind::Get(GetResponse { value, own_intent: true }),
                None => {
                    condensed |= self.is_condensed(&request);
                    self.overlay(request, answers.next(), at, options)?
                }
            };
            responses.push(Response { kind: Some(response) });
        }
        if condensed {
            Box::pin(self.check_not_aborted()).await?;
        }
        self.stray_locks = stray_locks;
        Ok(responses)
    }

    /// Returns the requests to send and, for each original request, its value if the buffer has it.
    #[expect(clippy::type_complexity, reason = "the value is short-lived")]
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
                    // Buffered writes can only be overlaid on the rows as they are stored.
                    if self.buffer.has_write_in(&scan.start, &scan.end) {
                        (scan_sent.count_only, scan_sent.program) = (false, Bytes::new());
                    }
                    sent.push(Request { kind: Some(request::Kind::Scan(scan_sent)) });
                    (&scan.start, scan.end.clone(), scan.lock())
                }
                _ => {
                    return Err(TxnError::invalid(
                        "a transaction can read only with gets and scans",
                    ));
                }
            };
            plan.push(None);
            if lock != LockStrength::LockNone {
                self.check_writable()?;
                self.anchor_at(start.clone());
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
    /// A read that skips locked rows makes no claim about the rows that it omits, so only the
    /// rows that it locks are validated. Otherwise the workers of a job queue would invalidate each
    /// other.
    fn overlay(
        &mut self,
        request: Request,
        answer: Option<Response>,
        at: Timestamp,
        options: ReadOptions,
    ) -> Result<response::Kind, TxnError> {
        let skips = options.wait_policy == WaitPolicy::WaitSkip;
        let allows_phantoms = options.allows_phantoms
            && !options.validate
            && self.options.isolation == Isolation::ReadCommitted;
        self.unread = false;
        match (request.kind, answer.and_then(|answer| answer.kind)) {
            (Some(request::Kind::Get(get)), Some(response::Kind::Get(value))) => {
                if self.footprint.is_confirmed(&get.key) && !value.own_intent {
                    return Err(self.mark_aborted());
                }
                let locked = get.lock() != LockStrength::LockNone;
                let has_lock = locked && (value.value.is_some() || get.lock_absent);
                if allows_phantoms && has_lock {
                    self.refresher.add_locked_key(&get.key, at);
                } else if !skips || has_lock {
                    let locked = locked && !allows_phantoms;
                    self.record_read(get.key, Bytes::new(), at, locked, options);
                }
                Ok(response::Kind::Get(value))
            }
            (Some(request::Kind::Scan(scan)), Some(response::Kind::Scan(read))) => {
                let (start, end) = covered_span(&scan, &read);
                if read.own_intents < self.footprint.count_confirmed(start, end) {
                    return Err(self.mark_aborted());
                }
                let mut locked = scan.lock() != LockStrength::LockNone;
                // Many keys would be merged into spans anyway.
                let is_short = read.count == read.rows.len() as u64
                    && read.rows.len() <= self.client.limits().refresh_spans / 4;
                if locked && allows_phantoms && is_short {
                    read.rows.iter().for_each(|row| self.refresher.add_locked_key(&row.key, at));
                    locked = false;
                } else if skips && locked {
                    for row in &read.rows {
                        self.record_read(row.key.clone(), Bytes::new(), at, true, options);
                    }
                }
                let read = if self.buffer.has_write_in(&scan.start, &scan.end) {
                    self.buffer.overlay(&scan, read)
                } else {
                    read
                };

                let (start, end) = covered_span(&scan, &read);
                if start < end && !skips {
                    self.record_read(start.clone(), end.clone(), at, locked, options);
                    let (rows, bytes) = match &read.program {
                        Some(program) => (program.rows_read, program.bytes_read),
                        None => (read.count, row_bytes(&read)),
                    };
                    self.refresher.add_size(rows, bytes, locked || options.validate);
                }
                Ok(response::Kind::Scan(read))
            }
            _ => Err(TxnError::invalid("a range returned the wrong kind of response")),
        }
    }

    /// Whether a read overlaps a condensed span, in which the number of own intents is unknown.
    fn is_condensed(&self, request: &Request) -> bool {
        match &request.kind {
            Some(request::Kind::Get(get)) => self.footprint.is_condensed(&get.key, &Bytes::new()),
            Some(request::Kind::Scan(scan)) => self.footprint.is_condensed(&scan.start, &scan.end),
            _ => false,
        }
    }

    /// Fails if the transaction was aborted, because the preceding read may then have missed its
    /// own writes. A pusher writes the ABORTED record before it removes intents, and that record
    /// stays for as long as the transaction could create one.
    async fn check_not_aborted(&self) -> Result<(), TxnError> {
        let answer = recovery::query(&**self.client.sender(), &self.meta).await?;
        match answer.record.map(|record| record.status()) {
            Some(TxnStatus::Aborted) => Err(self.mark_aborted()),
            Some(TxnStatus::Pending | TxnStatus::Staging | TxnStatus::Committed) => Ok(()),
            None => {
                let began = self.meta.min_timestamp.map(Timestamp::from).unwrap_or_default();
                let now = after(self.client.clock().now(), self.client.max_offset());
                if now < after(began, RECORD_WINDOW) { Ok(()) } else { Err(self.mark_aborted()) }
            }
        }
    }

    /// Marks the transaction as aborted and returns the error. Only an abort removes one of its
    /// intents, and then others may be missing too.
    fn mark_aborted(&self) -> TxnError {
        if let Some(heartbeat) = &self.heartbeat {
            heartbeat.aborted.lock().get_or_insert_with(|| abort::RECORD_FOUND.to_owned());
        }
        aborted()
    }

    fn record_read(
        &mut self,
        start: Bytes,
        end: Bytes,
        at: Timestamp,
        locked: bool,
        options: ReadOptions,
    ) {
        // Historical reads cannot be invalidated.
        match self.options.as_of {
            Some(_) => {}
            None if options.validate => self.refresher.add_pinned(start, end, at),
            None => self.refresher.add(start, end, at, locked),
        }
    }

    /// Sends reads, refreshing to a later timestamp if they find an uncertain or newer version.
    async fn send_read(
        &mut self,
        requests: Vec<Request>,
        options: ReadOptions,
    ) -> Result<BatchResponse, TxnError> {
        let mut batch = BatchRequest { header: None, requests };
        for _ in 0..self.client.limits().read_refreshes {
            batch.header = Some(self.read_header(&batch.requests, options));
            let outcome = match self.take_prefetched(&batch.requests, options).await {
                Some(outcome) => outcome,
                None => match self.client.sender().try_send(&mut batch) {
                    Some(response) => Ok(response),
                    None => self.client.sender().send(batch.clone()).await,
                },
            };
            let error = match outcome {
                Ok(response) => {
                    self.adopt_read_timestamp(&response)?;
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
                SendError::LockConflict { .. }
                    if let Some(bound) = self.staleness_bound.filter(|it| it.nearest_only) =>
                {
                    return Err(TxnError::NotResolved { resolved: bound.oldest.prev() });
                }
                // A retry would read at the same timestamp.
                SendError::ReadBelowThreshold { threshold } if self.options.as_of.is_some() => {
                    return Err(TxnError::ReadBelowThreshold { threshold: *threshold });
                }
                _ => return Err(error.into()),
            };
            let cause = TxnError::from(error);
            if self.options.as_of.is_some() || !Box::pin(self.refresh(needed)).await? {
                return Err(cause);
            }
        }
        Err(TxnError::Retry { cause: RetryCause::WriteTooOld })
    }

    /// Whether all requests repeat earlier reads. Any newer version was then written after this
    /// transaction began, and is not uncertain.
    fn repeats_earlier_reads(&self, requests: &[Request]) -> bool {
        requests.iter().all(|request| match &request.kind {
            Some(request::Kind::Get(get)) => self.refresher.has_read(&get.key, &Bytes::new()),
            Some(request::Kind::Scan(scan)) => self.refresher.has_read(&scan.start, &scan.end),
            _ => false,
        })
    }

    /// Whether reads must wait for no writer, even if the nearest replica is the leaseholder.
    fn is_nearest_only(&self) -> bool {
        self.staleness_bound.is_some_and(|bound| bound.nearest_only)
    }

    pub(super) fn read_header(&self, requests: &[Request], options: ReadOptions) -> BatchHeader {
        let uncertainty_limit = if self.client.has(PlantedTxnBug::SkipUncertaintyRestart) {
            // Zero instead of `None`, because a multi-range read would otherwise get a default
            // limit.
            Some(Timestamp::ZERO)
        } else {
            self.uncertainty_limit.filter(|_| self.unread || !self.repeats_earlier_reads(requests))
        };
        let historical = self.options.as_of;
        let routing = match historical {
            Some(as_of) if as_of.nearest => Routing::Nearest,
            Some(_) => Routing::Leaseholder,
            None => self.routing_of(requests),
        };
        // The sender may take this for the timestamp of a first read, which must be current.
        let observed = || match self.read_timestamp {
            Some(_) => self.observed,
            None => self.client.clock().now(),
        };
        BatchHeader {
            read_timestamp: self.read_timestamp.map(Into::into),
            deadline: self.deadline().map(Into::into),
            txn: historical.is_none().then(|| self.meta.clone()),
            uncertainty_limit: uncertainty_limit.map(Into::into),
            observed: historical.is_none().then(|| observed().into()),
            can_forward_read_timestamp: historical.is_none() && self.unread,
            wait_policy: if self.is_nearest_only() {
                WaitPolicy::WaitError
            } else {
                options.wait_policy
            }
            .into(),
            routing: routing.into(),
            min_read_timestamp: self.staleness_bound.map(|bound| bound.oldest.into()),
            nearest_only: self.is_nearest_only(),
            lock_timeout_ms: millis(options.lock_timeout),
            budget_bytes: options.budget_bytes,
            catalog_version: if historical.is_some() { 0 } else { self.catalog.newest() },
            ..BatchHeader::default()
        }
    }

    fn adopt_read_timestamp(&mut self, response: &BatchResponse) -> Result<(), TxnError> {
        let at = response.read_timestamp.map(Timestamp::from).unwrap_or_default();
        if at.is_zero() {
            return Err(TxnError::invalid("a range returned no read timestamp"));
        }
        self.read_timestamp = Some(at);
        self.raise_write_timestamp(at);
        Ok(())
    }

    /// Moves the snapshot to the present. Fails with a retryable error if an earlier read has
    /// changed since.
    pub async fn refresh_to_present(&mut self) -> Result<(), TxnError> {
        self.check_active()?;
        self.prefetches.clear();
        // Under READ COMMITTED, the locked reads of earlier statements outlive their timestamp.
        if self.read_timestamp.is_none() && self.refresher.is_empty() {
            return Ok(());
        }
        let error = match self.refresh(self.client.clock().now()).await {
            Ok(true) => return Ok(()),
            Ok(false) => TxnError::Retry { cause: RetryCause::Serializable },
            Err(error) => error,
        };
        self.record_error(&error);
        Err(error)
    }

    /// Checks under READ COMMITTED that the locked keys had not changed by the latest snapshot, or
    /// only those with buffered writes after a savepoint. After a lost lock they may have, and a
    /// statement may then have seen two versions of a row, so the transaction fails.
    pub async fn validate_locks(
        &mut self,
        written_after: Option<SavepointId>,
    ) -> Result<(), TxnError> {
        if self.options.isolation != Isolation::ReadCommitted || self.buffer.is_empty() {
            return Ok(());
        }
        let written = |span: &Span, savepoint: SavepointId| {
            let end =
                if span.end.is_empty() { next_key(&span.start).into() } else { span.end.clone() };
            self.buffer.keys_written_after(savepoint.sequence, &span.start, &end)
        };
        let (at, mut requests) = (self.write_timestamp(), Vec::new());
        for mut validate in self.refresher.validation_requests(at) {
            if let Some(savepoint) = written_after {
                let keys = validate.spans.iter().flat_map(|span| written(span, savepoint));
                validate.spans = keys.map(|start| Span { start, end: Bytes::new() }).collect();
            }
            if !validate.spans.is_empty() {
                requests.push(Request { kind: Some(request::Kind::Validate(validate)) });
            }
        }
        if requests.is_empty() {
            return Ok(());
        }
        let error = match self.validate(requests, at).await {
            Ok(()) => return Ok(()),
            Err(SendError::ReadConflict { .. }) => {
                let reason = "a row has changed since the transaction locked it".to_owned();
                TxnError::Retry { cause: RetryCause::Aborted(reason) }
            }
            Err(error) => error.into(),
        };
        Err(self.fail(error))
    }

    /// Refreshes the reads to `timestamp`. Returns `false` if any of them has changed.
    pub(super) async fn refresh(&mut self, timestamp: Timestamp) -> Result<bool, TxnError> {
        let metrics = self.client.metrics();
        let validations = self.refresher.validation_requests(timestamp);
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
            self.refresher.record_refresh(timestamp);
        }
        self.read_timestamp = self.read_timestamp.max(Some(timestamp));
        self.raise_write_timestamp(timestamp);
        Ok(true)
    }

    /// Validates reads up to `timestamp`, and retries if a missed deadline has been extended.
    pub(super) async fn validate(
        &self,
        requests: Vec<Request>,
        timestamp: Timestamp,
    ) -> Result<(), SendError> {
        for _ in 0..self.client.limits().commit_pushes {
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
            routing: self.routing_of(&requests).into(),
            ..BatchHeader::default()
        };
        let batch = BatchRequest { header: Some(header), requests };
        self.client.sender().send(batch).await.map(|_| ())
    }
}

/// Returns the part of a scan's span that the response covers.
fn covered_span<'a>(scan: &'a ScanRequest, read: &'a ScanResponse) -> (&'a Bytes, &'a Bytes) {
    match &read.resume {
        None => (&scan.start, &scan.end),
        Some(resume) if scan.reverse => (&resume.end, &scan.end),
        Some(resume) => (&scan.start, &resume.start),
    }
}
