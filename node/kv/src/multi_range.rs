//! Sends a batch that spans several ranges: looks up the ranges, sends the sub-batches in parallel,
//! and merges the responses.
//!
//! ```text
//! send_multi_range ─┬ must be atomic ─▶ CrossRange, nothing was sent
//!                   └ rounds of: look up ─ split ─ send ─ absorb   (see `batch_splitter`)
//! ```
//!
//! All reads are served at one timestamp. If the batch has none, the first range picks it, and the
//! other ranges get it together with an uncertainty interval. Outside a transaction, an uncertain
//! version restarts the whole batch at that version's timestamp. A transaction asks no other region
//! for a timestamp alone: a range of its own region picks it, or else its gateway's clock.
//!
//! Invariants:
//! 1. A batch that must be atomic is never split.
//! 2. A batch with writes waits for all its sub-batches. If the outcome of one is unknown, so is
//!    the outcome of the batch.
//! 3. A read-only batch sends no further sub-batch once its gets exceed their budget.

use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, LockStrength, Request, Response, request,
};
use futures::future::BoxFuture;
use futures::stream;
use futures::stream::StreamExt as _;

use crate::batch_splitter::{BatchSplitter, KeyBounds, MULTI_RANGE_ERROR, RangeLookup, SubBatch};
use crate::budget::ValuesRead;
use crate::dist_sender::{DistSender, Routed};
use crate::{CachedRange, SendError, Sender as _};

/// The number of recently found ranges to check before a new lookup. Keys mostly arrive in order.
const RECENT_RANGES_MAX: usize = 16;

/// The highest timestamps and the value sizes across the responses to all sub-batches.
#[derive(Default)]
struct ResponseTotals {
    now: Timestamp,
    read: Timestamp,
    write: Timestamp,
    found: ValuesRead,
}

impl ResponseTotals {
    fn add(&mut self, response: &BatchResponse) {
        let at = |t: Option<crdb_proto::kv::Timestamp>| t.map(Timestamp::from).unwrap_or_default();
        self.now = self.now.max(at(response.now));
        self.read = self.read.max(at(response.read_timestamp));
        self.write = self.write.max(at(response.write_timestamp));
        self.found.add(&response.responses);
    }

    fn into_response(self, responses: Vec<Response>) -> BatchResponse {
        let some = |t: Timestamp| (!t.is_zero()).then(|| t.into());
        BatchResponse {
            now: some(self.now),
            read_timestamp: some(self.read),
            write_timestamp: some(self.write),
            responses,
            error: None,
        }
    }
}

impl DistSender {
    /// Sends a batch that no single range holds.
    pub(crate) async fn send_multi_range(
        &self,
        batch: BatchRequest,
    ) -> Result<BatchResponse, SendError> {
        if !BatchSplitter::is_allowed(&batch) {
            return Err(SendError::CrossRange { message: MULTI_RANGE_ERROR.to_owned() });
        }
        let mut header = batch.header.clone().unwrap_or_default();
        // The ranges must not pick timestamps of their own.
        header.can_forward_read_timestamp = false;
        let outside = header.txn.is_none() && header.read_timestamp.is_none();
        for _ in 0..self.config.limits.uncertainty_retries {
            match self.send_at_one_timestamp(batch.clone(), &mut header).await {
                Err(SendError::ReadUncertain { existing, .. }) if outside => {
                    header.read_timestamp = Some(existing.into());
                }
                outcome => return outcome,
            }
        }
        let message = "a read across ranges found uncertain values on every attempt".to_owned();
        Err(SendError::Unavailable { message })
    }

    async fn send_at_one_timestamp(
        &self,
        batch: BatchRequest,
        header: &mut BatchHeader,
    ) -> Result<BatchResponse, SendError> {
        let writes = batch.has_writes();
        let reads = batch.requests.iter().any(|request| {
            matches!(request.kind, Some(request::Kind::Get(_) | request::Kind::Scan(_)))
        });
        let mut splitter = BatchSplitter::new(batch);
        let mut totals = ResponseTotals::default();
        self.send_rounds(&mut splitter, header, (reads, writes), &mut totals).await?;
        self.complete(splitter, totals)
    }

    /// Completes a single-range batch after its range returned the partial `response`.
    pub(crate) async fn continue_partial(
        &self,
        batch: BatchRequest,
        range: &CachedRange,
        response: BatchResponse,
    ) -> Result<BatchResponse, SendError> {
        let writes = batch.has_writes();
        let mut splitter = BatchSplitter::new(batch.clone());
        let sub_batches = splitter.split(vec![bounds_of(range)]);
        let [sub_batch] = sub_batches.as_slice() else {
            return Err(incomplete_response_error(writes));
        };
        if !BatchSplitter::is_allowed(&batch) || response.responses.is_empty() {
            return Err(incomplete_response_error(writes));
        }
        let mut header = batch.header.clone().unwrap_or_default();
        header.can_forward_read_timestamp = false;
        let mut totals = ResponseTotals::default();
        totals.add(&response);
        // If the leaseholder picked the timestamp, no uncertainty interval is needed: every write
        // that the range acknowledged before the batch arrived is below it, even after a lease
        // change.
        header.read_timestamp = response.read_timestamp.or(header.read_timestamp);
        splitter.record_responses(sub_batch, response.responses);
        self.send_rounds(&mut splitter, &mut header, (false, writes), &mut totals).await?;
        self.complete(splitter, totals)
    }

    /// Sends rounds of sub-batches until the batch is complete. If it `reads` and has no timestamp
    /// yet, the first sub-batch picks one for all.
    async fn send_rounds(
        &self,
        splitter: &mut BatchSplitter,
        header: &mut BatchHeader,
        (reads, writes): (bool, bool),
        totals: &mut ResponseTotals,
    ) -> Result<(), SendError> {
        loop {
            let lookups = splitter.lookups();
            if lookups.is_empty() {
                return Ok(());
            }
            let mut sub_batches = splitter.split(self.key_bounds(lookups).await?);
            if sub_batches.is_empty() {
                return Err(SendError::Invalid { message: "the batch names no key".to_owned() });
            }
            let before = splitter.progress();
            let mut answered = 0;
            if reads && header.read_timestamp.is_none() && header.txn.is_some() {
                match sub_batches.iter().position(|it| !self.is_far(&it.key_bounds.start)) {
                    Some(near) => sub_batches.swap(0, near),
                    None => header.read_timestamp = header.observed,
                }
            }
            if reads && header.read_timestamp.is_none() {
                self.send_first(&sub_batches, header, splitter, totals).await?;
                answered = 1;
            }
            let rest = sub_batches.get(answered..).unwrap_or_default();
            self.send_all(rest, header, writes, splitter, totals).await?;
            if splitter.progress() == before {
                return Err(incomplete_response_error(writes));
            }
        }
    }

    fn complete(
        &self,
        splitter: BatchSplitter,
        totals: ResponseTotals,
    ) -> Result<BatchResponse, SendError> {
        let responses = splitter.finish(self.config.limits.scan_response_bytes);
        let responses =
            responses.map_err(|message| SendError::Invalid { message: message.to_owned() })?;
        Ok(totals.into_response(responses))
    }

    /// Sends the first sub-batch alone, and adopts the read timestamp that its range picked.
    async fn send_first(
        &self,
        sub_batches: &[SubBatch],
        header: &mut BatchHeader,
        splitter: &mut BatchSplitter,
        totals: &mut ResponseTotals,
    ) -> Result<(), SendError> {
        let Some(sub_batch) = sub_batches.first() else { return Ok(()) };
        let response = self.send_sub_batch(sub_batch, header).await?;
        totals.add(&response);
        header.read_timestamp = response.read_timestamp;
        if header.uncertainty_limit.is_none() {
            // The leaseholder's clock was read after the batch was sent, and no other clock is more
            // than the maximum offset ahead of it.
            let offset = crdb_keys::nanos(self.config.max_offset);
            let picked = totals.read;
            let wall = picked.wall_nanos.saturating_add(offset);
            header.uncertainty_limit = Some(Timestamp::new(wall, picked.logical).into());
        }
        splitter.record_responses(sub_batch, response.responses);
        Ok(())
    }

    async fn send_all(
        &self,
        sub_batches: &[SubBatch],
        header: &BatchHeader,
        writes: bool,
        splitter: &mut BatchSplitter,
        totals: &mut ResponseTotals,
    ) -> Result<(), SendError> {
        let answer =
            |sub_batch| async move { (sub_batch, self.send_sub_batch(sub_batch, header).await) };
        let mut order: Vec<&SubBatch> = sub_batches.iter().collect();
        if !writes {
            // A local read runs on this task, so the other nodes get their parts first.
            order.sort_by_cached_key(|sub_batch| !self.is_remote(&sub_batch.key_bounds.start));
        }
        let sends: Vec<BoxFuture<'_, (&SubBatch, Result<BatchResponse, SendError>)>> = order
            .into_iter()
            .map(|sub_batch| Box::pin(answer(sub_batch)) as BoxFuture<'_, _>)
            .collect();
        let limits = &self.config.limits;
        let most = match writes || sub_batches.iter().all(is_small) {
            true => limits.parallel_small_sub_batches,
            false => limits.parallel_sub_batches,
        };
        let mut answers = stream::iter(sends).buffer_unordered(most);
        let mut failed: Option<SendError> = None;
        for _ in sub_batches {
            if !writes {
                totals.found.check(header)?;
            }
            let Some((sub_batch, answer)) = answers.next().await else { break };
            match answer {
                Ok(response) => {
                    totals.add(&response);
                    splitter.record_responses(sub_batch, response.responses);
                }
                Err(error) if !writes => return Err(error),
                Err(error) => failed = Some(more_severe_error(failed, error)),
            }
        }
        failed.map_or(Ok(()), Err)
    }

    async fn send_sub_batch(
        &self,
        sub_batch: &SubBatch,
        header: &BatchHeader,
    ) -> Result<BatchResponse, SendError> {
        let mut batch =
            BatchRequest { header: Some(header.clone()), requests: sub_batch.requests.clone() };
        let answer = match self.route_once(&mut batch).await {
            Ok(Routed::Answered(_, response)) => Ok(*response),
            Ok(Routed::MultiRange) => self.send(batch).await,
            Err(error) => Err(error),
        };
        answer.map_err(|error| match error {
            SendError::ConditionFailed { index, key, actual } => {
                let position = usize::try_from(index).ok().and_then(|i| sub_batch.positions.get(i));
                let index = position.and_then(|p| u32::try_from(*p).ok()).unwrap_or(index);
                SendError::ConditionFailed { index, key, actual }
            }
            error => error,
        })
    }

    /// See [`crate::Sender::range_boundary`].
    pub(crate) async fn first_boundary(
        &self,
        span: &Span,
        reverse: bool,
    ) -> Result<Option<Key>, SendError> {
        let boundary = match reverse {
            true => bounds_of(&*self.range_before(&span.end).await?).start,
            false => bounds_of(&*self.range_of(&span.start).await?).end,
        };
        Ok((span.start < boundary && boundary < span.end).then_some(boundary))
    }

    /// Performs the range lookups and returns the bounds of the ranges.
    async fn key_bounds(&self, lookups: Vec<RangeLookup>) -> Result<Vec<KeyBounds>, SendError> {
        let mut key_bounds: Vec<KeyBounds> = Vec::with_capacity(lookups.len());
        for lookup in lookups {
            match lookup {
                RangeLookup::At(key) => {
                    let known = |b: &KeyBounds| b.start <= key && key < b.end;
                    if !key_bounds.iter().rev().take(RECENT_RANGES_MAX).any(known) {
                        key_bounds.push(bounds_of(&*self.range_of(&key).await?));
                    }
                }
                RangeLookup::Before(key) => {
                    key_bounds.push(bounds_of(&*self.range_before(&key).await?))
                }
                RangeLookup::All(start, end) => {
                    let mut at = start;
                    while at < end {
                        let range = bounds_of(&*self.range_of(&at).await?);
                        at = range.end.clone();
                        key_bounds.push(range);
                    }
                }
            }
        }
        Ok(trim_overlaps(key_bounds))
    }
}

/// Whether the response to a sub-batch is small: it has no rows, or one key's, or those of a scan
/// that shares a byte limit with the other ranges.
fn is_small(sub_batch: &SubBatch) -> bool {
    match sub_batch.requests.as_slice() {
        [Request { kind: Some(request::Kind::Get(get)) }] => get.lock() != LockStrength::LockNone,
        [Request { kind: Some(request::Kind::Scan(scan)) }] => scan.max_bytes > 0,
        all => all.iter().all(|it| matches!(it.kind, Some(request::Kind::Validate(_)))),
    }
}

fn bounds_of(range: &CachedRange) -> KeyBounds {
    let range = &range.descriptor;
    KeyBounds { start: range.start_key.clone(), end: range.end_key.clone() }
}

/// The error for a range that returned an incomplete response.
fn incomplete_response_error(writes: bool) -> SendError {
    let message = "a range returned an incomplete response and made no progress".to_owned();
    match writes {
        true => SendError::Ambiguous { message },
        false => SendError::Unavailable { message },
    }
}

/// Trims overlapping bounds, so that no key is sent twice. They overlap if the cache changed
/// between two lookups. A sub-batch that turns out to span ranges is split again.
fn trim_overlaps(mut key_bounds: Vec<KeyBounds>) -> Vec<KeyBounds> {
    key_bounds.sort_by(|a, b| a.start.cmp(&b.start));
    let mut apart: Vec<KeyBounds> = Vec::with_capacity(key_bounds.len());
    for mut range in key_bounds {
        if let Some(last) = apart.last()
            && range.start < last.end
        {
            range.start = last.end.clone();
        }
        if range.start < range.end {
            apart.push(range);
        }
    }
    apart
}

/// Chooses which of two errors to report. An ambiguous result takes precedence.
fn more_severe_error(first: Option<SendError>, second: SendError) -> SendError {
    match first {
        Some(first) if !matches!(second, SendError::Ambiguous { .. }) => first,
        _ => second,
    }
}
