//! Sends the steps of a commit.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, EndTxnAction, EndTxnRequest, EndTxnResponse, GetRequest, Isolation,
    LockStrength, Request, WaitPolicy, request, response,
};
use crdb_storage::evaluate::RECORD_WINDOW;

use super::committer::{CommitEvent, CommitStep, Committer};
use super::coordinator::{CommitGuard, Txn, TxnState, after};
use super::error::TxnError;
use super::footprint::in_flight_writes;
use super::outcome::{CommitInfo, CommitKind, CommitOutcome};
use crate::{PlantedTxnBug, SendError, recovery};

impl Txn {
    /// Commits, waiting for locks if necessary. An error also ends the transaction; call
    /// [`Txn::rollback`] to release its locks at once.
    pub async fn commit(&mut self) -> Result<CommitInfo, TxnError> {
        loop {
            match self.try_commit().await? {
                CommitOutcome::Committed(info) => return Ok(info),
                CommitOutcome::Blocked => self.lock_writes().await?,
            }
        }
    }

    /// Like [`Txn::commit`], but returns [`CommitOutcome::Blocked`] without effect if another
    /// transaction holds a lock on a written key. The caller then calls [`Txn::lock_writes`], which
    /// is safe to cancel, and tries again. A commit across ranges or with very many keys waits here
    /// instead.
    pub async fn try_commit(&mut self) -> Result<CommitOutcome, TxnError> {
        self.check_active()?;
        self.committing = true;
        // Under READ COMMITTED the last statement has ended, too.
        if self.options.isolation == Isolation::ReadCommitted {
            self.refresher.begin_statement();
        }
        let outcome = if self.has_writes() {
            let mut guard = CommitGuard { txn: self, is_known: false };
            let outcome = Box::pin(guard.txn.commit_writes()).await;
            guard.is_known = !matches!(outcome, Err(TxnError::Ambiguous { .. }));
            outcome
        } else {
            let timestamp = self.read_timestamp;
            let info = CommitInfo { timestamp, kind: CommitKind::ReadOnly, rounds: 0 };
            Ok(CommitOutcome::Committed(info))
        };
        match outcome {
            Ok(CommitOutcome::Committed(info)) => {
                self.client.metrics().record_commit(&info);
                self.state = TxnState::Committed;
                self.after_commit(&info).await;
                Ok(CommitOutcome::Committed(info))
            }
            Ok(CommitOutcome::Blocked) => {
                self.committing = false;
                Ok(CommitOutcome::Blocked)
            }
            Err(error) => {
                let error = self.verify_duplicate_key(error).await;
                Err(self.fail(error))
            }
        }
    }

    fn start_committer(&mut self) -> (Committer, CommitStep) {
        let held_at = self.refresher.reads_valid_at();
        if held_at.is_none() {
            // No read pins the timestamp, so commit at the current time, which leaseholders need
            // not push.
            self.raise_write_timestamp(self.client.clock().now());
        }
        Committer::start(
            self.footprint.has_intents(),
            held_at,
            self.write_timestamp(),
            self.client.clock().now(),
            self.deadline(),
            self.client.limits().commit_pushes,
        )
    }

    async fn commit_writes(&mut self) -> Result<CommitOutcome, TxnError> {
        let limits = *self.client.limits();
        if self.must_flush_first() {
            self.flush_for_commit().await?;
        }
        self.wait_for_intents().await;
        // Wait for an expired deadline to be extended before starting.
        self.may_act_at(self.client.clock().now()).await;
        let (mut committer, mut step) = self.start_committer();
        let (mut rounds, mut pushed) = (0, 0);
        let started = self.client.clock().now();
        let mut policy = match self.buffer.len() <= limits.locked_writes {
            true => WaitPolicy::WaitError,
            false => WaitPolicy::WaitBlock,
        };
        loop {
            self.raise_write_timestamp(committer.write_timestamp());
            let event = match &step {
                CommitStep::OnePhase { exact } => match self.send_one_phase(*exact, policy).await {
                    // The batch had no effect, so it may be sent again.
                    CommitEvent::Failed(SendError::LockConflict {
                        key, timed_out: false, ..
                    }) if policy == WaitPolicy::WaitError => {
                        if self.buffer.get(&key).is_some() {
                            return Ok(CommitOutcome::Blocked);
                        }
                        // The lock is on a key that was only read, so wait for it without locking
                        // the key.
                        policy = WaitPolicy::WaitBlock;
                        continue;
                    }
                    // A range with global reads would push every further attempt too, and so could
                    // readers if presence reads fix the timestamp. Neither pushes an intent.
                    CommitEvent::Failed(SendError::TxnRetry { needed })
                        if self.is_ahead(needed) || self.refresher.has_presence() =>
                    {
                        let message = format!("the range cannot write before {needed}");
                        CommitEvent::Failed(SendError::CrossRange { message })
                    }
                    CommitEvent::Failed(SendError::Ambiguous { .. })
                        if self.client.has(PlantedTxnBug::RetryAmbiguous) =>
                    {
                        self.send_one_phase(*exact, policy).await
                    }
                    event => event,
                },
                CommitStep::Refresh(to) => match self.refresh_for_commit(*to).await {
                    Ok(same) => CommitEvent::Refreshed(same),
                    Err(error) => CommitEvent::NotRefreshed(error),
                },
                // A commit that was pushed twice would be pushed again, because its refresh takes
                // longer than the closed timestamp lag. Intents that are already written are not
                // pushed.
                CommitStep::Stage
                    if !self.buffer.is_empty() && (pushed >= 2 || self.must_stage_alone()) =>
                {
                    self.flush_for_commit().await?;
                    self.wait_for_intents().await;
                    CommitEvent::Flushed(self.write_timestamp())
                }
                CommitStep::Stage => match self.send_stage().await {
                    // The batch held only the record, in one range, so it had no effect.
                    CommitEvent::Failed(SendError::DeadlineExceeded { would_be, .. })
                        if self.buffer.is_empty() && self.may_act_at(would_be).await =>
                    {
                        CommitEvent::Failed(SendError::TxnRetry { needed: would_be })
                    }
                    event => event,
                },
                CommitStep::Commit => self.send_commit().await,
                CommitStep::QueryOutcome => {
                    CommitEvent::OutcomeQueried(self.query_outcome(started).await)
                }
                CommitStep::Done(kind, at) => {
                    let info = CommitInfo { timestamp: Some(*at), kind: *kind, rounds };
                    return Ok(CommitOutcome::Committed(info));
                }
                CommitStep::Fail(error) => return Err(error.clone()),
            };
            if matches!(event, CommitEvent::Committed(_) | CommitEvent::Staged { .. }) {
                rounds += 1;
            }
            pushed += self.count_pushes(&step, &event);
            self.wait_for_deadline(&event).await;
            committer.update_clock(self.client.clock().now(), self.deadline());
            step = committer.next(event);
        }
    }

    /// Counts the pushes of a STAGING record in `event`. One into the future counts twice, because
    /// a range with global reads would push every further attempt too.
    fn count_pushes(&self, step: &CommitStep, event: &CommitEvent) -> u32 {
        let is_pushed = *step == CommitStep::Stage && matches!(event, CommitEvent::Failed(_));
        let is_ahead = event.next_timestamp().is_some_and(|at| self.is_ahead(at));
        u32::from(is_pushed) + u32::from(is_pushed && is_ahead)
    }

    /// Whether to write intents before the commit starts. A one-phase commit would be too large, or
    /// would validate so much that it holds a thread and its latches for too long, or would hold
    /// back the closed timestamp of a range with global reads.
    fn must_flush_first(&self) -> bool {
        let max = self.client.limits().one_phase_bytes;
        let read_much = self.refresher.bytes() > max as u64 && !self.footprint.has_intents();
        read_much
            || (self.buffer.bytes() > max && self.buffer.len() > 1)
            || self.has_global_writes()
    }

    /// If the commit must continue at a later timestamp after `event`, waits for the clock and the
    /// deadline to cover it.
    async fn wait_for_deadline(&self, event: &CommitEvent) {
        if let Some(at) = event.next_timestamp() {
            self.commit_wait(at).await;
            self.may_act_at(at).await;
        }
    }

    /// Whether the buffered writes must be flushed before the STAGING record is sent.
    fn must_stage_alone(&self) -> bool {
        self.is_too_large() || self.overwrites_intents() || self.has_foreign_writes()
    }

    /// Whether the writes are too large to send with the STAGING record: it would list too many
    /// keys, or too much work is at risk. A record that is sent with writes cannot be resent after
    /// it misses its deadline.
    fn is_too_large(&self) -> bool {
        let limits = self.client.limits();
        self.buffer.len() > limits.in_flight_keys
            || self.flushed_bytes.saturating_add(self.buffer.bytes()) > limits.parallel_commit_bytes
            || self.buffer.keys().map(Bytes::len).sum::<usize>() > limits.in_flight_bytes
    }

    /// Whether several buffered writes overwrite existing intents. Those count towards the command
    /// size, and the gateway does not know their size. Such writes are flushed separately, so that
    /// an oversized batch can be split.
    fn overwrites_intents(&self) -> bool {
        let over = |key: &&Bytes| {
            self.footprint.is_confirmed(key) || self.footprint.is_condensed(key, &Bytes::new())
        };
        self.footprint.has_intents() && self.buffer.keys().filter(over).nth(1).is_some()
    }

    /// Waits until the written keys are unlocked, and locks them all at once, so that the waiting
    /// transaction blocks no other. Cancelling is safe, but any locks acquired are held until the
    /// transaction ends.
    pub async fn lock_writes(&mut self) -> Result<(), TxnError> {
        self.check_writable()?;
        let keys: Vec<Bytes> = self.buffer.keys().cloned().collect();
        let limits = *self.client.limits();
        let Some(first) = keys.first() else { return Ok(()) };
        let anchor = if self.meta.anchor.is_empty() { first } else { &self.meta.anchor };
        self.anchor_at(anchor.clone());
        self.stray_locks = true;
        let lock = LockStrength::LockExclusive.into();
        let mut requests = Vec::with_capacity(keys.len());
        for key in keys {
            self.footprint.lock(key.clone(), Bytes::new(), &limits);
            let get = GetRequest { key, lock, lock_absent: true, lock_only: true };
            requests.push(Request { kind: Some(request::Kind::Get(get)) });
        }
        // No deadline: the request returns no data, and a retry would lose its place in the queue.
        let header = BatchHeader { deadline: None, ..self.write_header(self.sequence) };
        let batch = BatchRequest { header: Some(header), requests };
        let was_unanswered = std::mem::replace(&mut self.unanswered, true);
        match self.client.sender().send(batch).await {
            // `WriteTooOld` means that the key got a newer version during the wait. The commit
            // handles that.
            Ok(_) | Err(SendError::WriteTooOld { .. }) => {
                self.unanswered = was_unanswered;
                Ok(())
            }
            Err(error) => Err(self.fail(error.into())),
        }
    }

    /// Sends all writes in one batch that either commits or has no effect.
    async fn send_one_phase(&mut self, exact: bool, policy: WaitPolicy) -> CommitEvent {
        if self.meta.anchor.is_empty() {
            self.meta.anchor = self.buffer.first_key().cloned().unwrap_or_default();
        }
        // A validation cannot express a presence read, so the gateway must fix the timestamp.
        if !exact && self.refresher.has_presence() {
            let message = "the transaction has presence reads".to_owned();
            return CommitEvent::Failed(SendError::CrossRange { message });
        }
        let mut requests = Vec::new();
        if !exact && !self.client.has(PlantedTxnBug::SkipRefresh) {
            let validations = self.refresher.validation_requests(Timestamp::MAX).into_iter();
            requests
                .extend(validations.map(|v| Request { kind: Some(request::Kind::Validate(v)) }));
        }
        requests.extend(self.buffer.requests());
        let mut header = self.write_header(self.sequence);
        header.one_phase = true;
        header.exact_timestamp = exact;
        header.wait_policy = policy.into();
        let batch = BatchRequest { header: Some(header), requests };
        match self.client.sender().send(batch).await {
            Ok(response) => {
                self.exact = exact;
                // Deleting only missing keys writes nothing, so there may be no write timestamp.
                let at =
                    response.write_timestamp.map_or_else(|| self.write_timestamp(), Into::into);
                CommitEvent::Committed(at)
            }
            Err(error) => CommitEvent::Failed(error),
        }
    }

    /// Sends the writes as intents in parallel with the STAGING record.
    async fn send_stage(&mut self) -> CommitEvent {
        // A batch across ranges cannot be resent after it misses its deadline, so wait for an
        // extension first.
        self.may_act_at(self.client.clock().now()).await;
        // Intents that were written earlier are not in flight.
        let proven = self.recorded_spans();
        self.prepare_intents(self.sequence);
        let mut requests = self.buffer.requests();
        let stage = EndTxnRequest {
            action: EndTxnAction::EndStage.into(),
            in_flight: in_flight_writes(self.buffer.keys().cloned(), self.sequence),
            intents: proven,
            can_raise_timestamp: self.refresher.is_empty() && self.deadline().is_none(),
        };
        requests.push(Request { kind: Some(request::Kind::EndTxn(stage)) });
        match self.send_end(requests).await {
            Ok((end, highest)) => {
                let staged = end.write_timestamp.map(Timestamp::from).unwrap_or_default();
                CommitEvent::Staged { staged, highest: highest.max(self.write_timestamp()) }
            }
            Err(error) => CommitEvent::Failed(error),
        }
    }

    /// Writes the COMMITTED record, after all intents.
    async fn send_commit(&mut self) -> CommitEvent {
        let commit = EndTxnRequest {
            action: EndTxnAction::EndCommit.into(),
            in_flight: Vec::new(),
            intents: self.recorded_spans(),
            can_raise_timestamp: false,
        };
        let requests = vec![Request { kind: Some(request::Kind::EndTxn(commit)) }];
        match self.send_end(requests).await {
            Ok((end, _)) => {
                let at = end.write_timestamp.map(Timestamp::from).unwrap_or_default();
                CommitEvent::Committed(at)
            }
            Err(error) => CommitEvent::Failed(error),
        }
    }

    /// Sends a batch whose last request is an `EndTxn`. Returns that request's response and the
    /// highest timestamp written.
    async fn send_end(
        &mut self,
        requests: Vec<Request>,
    ) -> Result<(EndTxnResponse, Timestamp), SendError> {
        self.recorded = true;
        let header = self.write_header(self.sequence);
        let batch = BatchRequest { header: Some(header), requests };
        let response = match self.client.sender().send(batch).await {
            Ok(response) => response,
            Err(error) => {
                self.lost |= matches!(error, SendError::Ambiguous { .. });
                return Err(error);
            }
        };
        let highest = response.write_timestamp.map(Timestamp::from).unwrap_or_default();
        match response.responses.into_iter().next_back().and_then(|answer| answer.kind) {
            Some(response::Kind::EndTxn(end)) => Ok((end, highest)),
            _ => Err(SendError::Ambiguous {
                message: "an EndTxn request got the wrong kind of response".to_owned(),
            }),
        }
    }

    /// Queries the record for the outcome of the commit that began at `started`. Returns `None` if
    /// the outcome cannot be determined. That includes a missing record more than [`RECORD_WINDOW`]
    /// later, for example after this process was paused, because GC may have removed a committed
    /// one.
    pub(super) async fn query_outcome(&self, started: Timestamp) -> Option<Option<Timestamp>> {
        for _ in 0..self.client.limits().outcome_queries {
            match recovery::force_outcome(&**self.client.sender(), &self.meta, self.client.limits())
                .await
            {
                Ok(None) if after(started, RECORD_WINDOW) < self.client.clock().now() => {
                    return None;
                }
                Ok(outcome) => return Some(outcome),
                Err(error) => tracing::debug!(%error, "cannot query the outcome of a commit"),
            }
        }
        None
    }
}
