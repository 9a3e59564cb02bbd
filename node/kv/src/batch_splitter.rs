//! Splits a batch at range boundaries and merges the responses.
//!
//! This is the pure half of a multi-range batch. The caller looks up the ranges and sends the
//! sub-batches.
//!
//! ```text
//! requests ─▶ BatchSplitter ─ lookups ─▶ (range bounds) ─ split ─▶ one sub-batch for each range
//!                  ▲                                                   │
//!                  └────── absorb: responses ◀──── sent in parallel ◀──┘
//! ```
//!
//! A request without a limit is split at every boundary at once and is always completed: if a range
//! stops at one of its own limits, the remainder is sent again. A request with a caller's limit on
//! rows, bytes or keys goes to one range at a time, in scan direction, with the unused part of the
//! limit. It ends when the limit is used up, a range stops early, or the span ends, and its
//! response carries the resume span. A scan with a program ends with its first range, because the
//! outputs of programs cannot be merged here.
//!
//! Invariants:
//! 1. Every key of a request is served by exactly one range, or lies in the returned resume span.
//! 2. Only a caller that set a limit gets a resume span.
//! 3. Rows are returned in the requested order and do not exceed the limit.
//! 4. A round without progress is the last one, see [`BatchSplitter::progress`].

use bytes::Bytes;
use crdb_proto::RoutingKeys;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::response::Kind as Answer;
use crdb_proto::kv::{self, BatchRequest, Request, Response, ScanResponse, Span, response};

/// The start key and exclusive end key of a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyBounds {
    pub(crate) start: Bytes,
    pub(crate) end: Bytes,
}

/// A range lookup that the next round needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RangeLookup {
    /// The range that holds the key.
    At(Bytes),
    /// The range that holds the keys right before the key.
    Before(Bytes),
    /// Every range of the span.
    All(Bytes, Bytes),
}

/// The part of a batch that goes to one range.
#[derive(Debug)]
pub(crate) struct SubBatch {
    pub(crate) key_bounds: KeyBounds,
    /// The index of each request in the original batch.
    pub(crate) positions: Vec<usize>,
    pub(crate) requests: Vec<Request>,
}

/// The state of a batch that is being sent to several ranges; see the module documentation.
#[derive(Debug)]
pub(crate) struct BatchSplitter {
    request_states: Vec<RequestState>,
    /// The number of responses that made progress.
    progress: usize,
}

#[derive(Debug)]
struct RequestState {
    kind: Kind,
    unsent: Unsent,
    /// The responses so far, each with the key at which it starts in scan direction.
    answers: Vec<(Bytes, Answer)>,
}

/// The part of a request that remains to be sent.
#[derive(Debug)]
enum Unsent {
    /// One key.
    Point(Bytes),
    /// Spans that are sent to all their ranges in parallel.
    Spans(Vec<Span>),
    /// A span that is sent to one range at a time.
    Stepwise {
        left: Span,
        reverse: bool,
    },
    Done,
}

/// The error message for an atomic batch that spans several ranges.
pub(crate) const MULTI_RANGE_ERROR: &str = "the batch must be atomic but spans more than one range";

impl BatchSplitter {
    /// Whether `batch` may take effect in parts.
    pub(crate) fn is_allowed(batch: &BatchRequest) -> bool {
        let header = batch.header.as_ref();
        let atomic = header.is_none_or(|header| header.one_phase || header.txn.is_none());
        batch.requests.iter().all(|request| match &request.kind {
            Some(
                Kind::Put(_)
                | Kind::ConditionalPut(_)
                | Kind::Delete(_)
                | Kind::Increment(_)
                | Kind::EndTxn(_)
                | Kind::HeartbeatTxn(_),
            ) => !atomic,
            Some(
                Kind::Get(_)
                | Kind::Scan(_)
                | Kind::Validate(_)
                | Kind::QueryIntent(_)
                | Kind::QueryTxn(_)
                | Kind::PushTxn(_)
                | Kind::RecoverTxn(_)
                | Kind::ResolveIntent(_)
                | Kind::RevertIntent(_)
                | Kind::ReleaseLocks(_)
                | Kind::RemoveTxnRecord(_)
                | Kind::Gc(_)
                | Kind::QueryLocks(_),
            ) => !header.is_some_and(|header| header.one_phase),
            Some(
                Kind::DeleteRange(_)
                | Kind::Export(_)
                | Kind::Split(_)
                | Kind::Unsplit(_)
                | Kind::Merge(_)
                | Kind::Fence(_)
                | Kind::TransferLease(_)
                | Kind::Enqueue(_)
                | Kind::RangeStatus(_),
            )
            | None => false,
        })
    }

    /// Starts on a batch, which must satisfy [`BatchSplitter::is_allowed`].
    pub(crate) fn new(batch: BatchRequest) -> Self {
        let anchor = batch.header.and_then(|header| header.txn).map(|txn| txn.anchor);
        let anchor = anchor.unwrap_or_default();
        let kinds = batch.requests.into_iter().filter_map(|request| request.kind);
        let request_states = kinds.map(|kind| {
            let unsent = unsent(&kind, &anchor);
            RequestState { kind, unsent, answers: Vec::new() }
        });
        Self { request_states: request_states.collect(), progress: 0 }
    }

    /// Returns the range lookups for the next round, or none if the batch is complete.
    pub(crate) fn lookups(&self) -> Vec<RangeLookup> {
        let mut lookups = Vec::new();
        for request_state in &self.request_states {
            match &request_state.unsent {
                Unsent::Done => {}
                Unsent::Point(key) => lookups.push(RangeLookup::At(key.clone())),
                Unsent::Stepwise { left, reverse: true } => {
                    lookups.push(RangeLookup::Before(left.end.clone()));
                }
                Unsent::Stepwise { left, reverse: false } => {
                    lookups.push(RangeLookup::At(left.start.clone()));
                }
                Unsent::Spans(spans) => lookups.extend(spans.iter().map(|span| {
                    if span.end.is_empty() {
                        RangeLookup::At(span.start.clone())
                    } else {
                        RangeLookup::All(span.start.clone(), span.end.clone())
                    }
                })),
            }
        }
        lookups
    }

    /// Builds the sub-batches of the next round for `ranges`, in key order.
    pub(crate) fn split(&self, mut ranges: Vec<KeyBounds>) -> Vec<SubBatch> {
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        ranges.dedup_by(|a, b| a.start == b.start);
        let mut sub_batches = Vec::with_capacity(ranges.len());
        for key_bounds in ranges {
            let mut positions = Vec::new();
            let mut requests = Vec::new();
            for (position, request_state) in self.request_states.iter().enumerate() {
                if let Some(kind) = request_state.part(&key_bounds) {
                    positions.push(position);
                    requests.push(Request { kind: Some(kind) });
                }
            }
            if !positions.is_empty() {
                sub_batches.push(SubBatch { key_bounds, positions, requests });
            }
        }
        sub_batches
    }

    /// Records the responses to a sub-batch. There may be fewer responses than requests if the
    /// range stopped at one of its limits.
    pub(crate) fn record_responses(&mut self, sub_batch: &SubBatch, responses: Vec<Response>) {
        let sent = sub_batch.positions.iter().zip(&sub_batch.requests);
        for ((position, request), response) in sent.zip(responses) {
            if let (Some(request_state), Some(sent), Some(answer)) =
                (self.request_states.get_mut(*position), &request.kind, response.kind)
                && request_state.record_responses(sent, &sub_batch.key_bounds, answer)
            {
                self.progress += 1;
            }
        }
    }

    /// The number of responses that have made progress so far.
    pub(crate) fn progress(&self) -> usize {
        self.progress
    }

    /// Merges the responses once [`BatchSplitter::lookups`] is empty. A scan without a limit fails
    /// if its rows exceed `bytes`.
    pub(crate) fn finish(self, bytes: u64) -> Result<Vec<Response>, &'static str> {
        let answers =
            self.request_states.into_iter().map(|request_state| request_state.merge(bytes));
        answers.map(|answer| Ok(Response { kind: Some(answer?) })).collect()
    }
}

/// Whether there is a response for every request, and each is complete unless its caller set a
/// limit.
pub(crate) fn is_complete(batch: &BatchRequest, responses: &[Response]) -> bool {
    let left_over = |(request, response): (&Request, &Response)| {
        let (Some(kind), Some(answer)) = (&request.kind, &response.kind) else { return false };
        let unproven = matches!(answer, Answer::Validate(answer) if !answer.rest.is_empty());
        unproven || (!has_limit(kind) && resume_span(answer).is_some())
    };
    responses.len() == batch.requests.len() && !batch.requests.iter().zip(responses).any(left_over)
}

/// Implements a planted bug: drops the resume spans, and returns whether the responses then look
/// complete.
pub(crate) fn drop_resume_spans(batch: &BatchRequest, responses: &mut [Response]) -> bool {
    for answer in responses.iter_mut().filter_map(|response| response.kind.as_mut()) {
        drop(take_resume_span(answer));
    }
    responses.len() == batch.requests.len()
}

/// Whether the caller set a limit on the request, and therefore handles its resume span.
fn has_limit(kind: &Kind) -> bool {
    match kind {
        Kind::Scan(r) => r.max_rows != 0 || r.max_bytes != 0 || !r.program.is_empty(),
        Kind::DeleteRange(r) => r.max_keys != 0,
        Kind::ResolveIntent(r) => r.max_keys != 0,
        Kind::QueryLocks(r) => r.max_locks != 0,
        // GC is always subject to the range's limits.
        Kind::Gc(_) => true,
        _ => false,
    }
}

fn unsent(kind: &Kind, anchor: &Bytes) -> Unsent {
    match kind.routing_keys() {
        RoutingKeys::Point(key) => Unsent::Point(key.clone()),
        RoutingKeys::OwnRecord => Unsent::Point(anchor.clone()),
        RoutingKeys::Record(txn) => {
            Unsent::Point(txn.map(|txn| txn.anchor.clone()).unwrap_or_default())
        }
        RoutingKeys::Spans(spans) => Unsent::Spans(spans.to_vec()),
        RoutingKeys::Span(start, end) if end.is_empty() => Unsent::Point(start.clone()),
        RoutingKeys::Span(start, end) => {
            let left = Span { start: start.clone(), end: end.clone() };
            let reverse = matches!(kind, Kind::Scan(scan) if scan.reverse);
            if has_limit(kind) {
                Unsent::Stepwise { left, reverse }
            } else {
                Unsent::Spans(vec![left])
            }
        }
    }
}

/// Returns the part of a span or single key that lies inside the range.
fn clip(span: &Span, key_bounds: &KeyBounds) -> Option<Span> {
    if span.end.is_empty() {
        let inside = key_bounds.start <= span.start && span.start < key_bounds.end;
        return inside.then(|| span.clone());
    }
    let start = (&span.start).max(&key_bounds.start).clone();
    let end = (&span.end).min(&key_bounds.end).clone();
    (start < end).then_some(Span { start, end })
}

/// Returns the parts of a span or single key that lie outside the range.
fn parts_outside(span: &Span, key_bounds: &KeyBounds) -> Vec<Span> {
    if span.end.is_empty() {
        return Vec::from_iter(clip(span, key_bounds).is_none().then(|| span.clone()));
    }
    let before =
        Span { start: span.start.clone(), end: span.end.clone().min(key_bounds.start.clone()) };
    let after =
        Span { start: span.start.clone().max(key_bounds.end.clone()), end: span.end.clone() };
    [before, after].into_iter().filter(|part| part.start < part.end).collect()
}

/// The span of a request that has one.
fn span_of(kind: &Kind) -> Option<(&Bytes, &Bytes)> {
    match kind {
        Kind::Scan(r) => Some((&r.start, &r.end)),
        Kind::DeleteRange(r) => Some((&r.start, &r.end)),
        Kind::ResolveIntent(r) => Some((&r.start, &r.end)),
        Kind::RevertIntent(r) => Some((&r.start, &r.end)),
        Kind::ReleaseLocks(r) => Some((&r.start, &r.end)),
        Kind::Gc(r) => Some((&r.start, &r.end)),
        Kind::QueryLocks(r) => Some((&r.start, &r.end)),
        _ => None,
    }
}

impl RequestState {
    /// Whether the largest key comes first.
    fn reverse(&self) -> bool {
        matches!(&self.kind, Kind::Scan(scan) if scan.reverse)
    }

    /// Records a range's response to `sent`, its part of the request. Returns whether the response
    /// made progress.
    fn record_responses(
        &mut self,
        sent: &Kind,
        key_bounds: &KeyBounds,
        mut answer: Answer,
    ) -> bool {
        let at = match (span_of(sent), self.reverse()) {
            (Some((_, end)), true) => end.clone(),
            (Some((start, _)), false) => start.clone(),
            (None, _) => key_bounds.start.clone(),
        };
        if has_limit(&self.kind) {
            self.answers.push((at, answer));
            self.step(key_bounds);
            return true;
        }
        if let (Kind::Validate(sent), Answer::Validate(answer)) = (sent, &mut answer) {
            return self.record_validation(sent, key_bounds, std::mem::take(&mut answer.rest));
        }
        let rest = take_resume_span(&mut answer);
        self.answers.push((at, answer));
        let done = match (&rest, span_of(sent)) {
            (Some(rest), Some((start, end))) => (&rest.start, &rest.end) != (start, end),
            _ => true,
        };
        match &mut self.unsent {
            // Subtract the span that was sent. Its position in the list may have changed with other
            // responses.
            Unsent::Spans(left) => {
                if let Some((start, end)) = span_of(sent) {
                    let sent = KeyBounds { start: start.clone(), end: end.clone() };
                    *left = left
                        .iter()
                        .flat_map(|span| parts_outside(span, &sent))
                        .chain(rest)
                        .collect();
                }
            }
            // A point request with a resume span is sent again unchanged.
            Unsent::Point(_) if rest.is_some() => {}
            unsent => *unsent = Unsent::Done,
        }
        if matches!(&self.unsent, Unsent::Spans(left) if left.is_empty()) {
            self.unsent = Unsent::Done;
        }
        done
    }

    /// Records the response to a validation. The range got all its spans at once and left `rest`
    /// unchecked.
    fn record_validation(
        &mut self,
        sent: &kv::ValidateRequest,
        key_bounds: &KeyBounds,
        rest: Vec<Span>,
    ) -> bool {
        let done = rest != sent.spans;
        let mut left = rest;
        if let Unsent::Spans(spans) = &self.unsent {
            left.extend(spans.iter().flat_map(|span| parts_outside(span, key_bounds)));
        }
        self.unsent = if left.is_empty() { Unsent::Done } else { Unsent::Spans(left) };
        done
    }

    /// Returns the part of the request that goes to a range in this round.
    fn part(&self, key_bounds: &KeyBounds) -> Option<Kind> {
        match &self.unsent {
            Unsent::Done => None,
            Unsent::Point(key) => {
                let point = Span { start: key.clone(), end: Bytes::new() };
                clip(&point, key_bounds).map(|_| self.kind.clone())
            }
            Unsent::Spans(spans) => {
                // Only a validation carries several spans. Other requests send one span in each
                // round.
                let clipped: Vec<Span> =
                    spans.iter().filter_map(|span| clip(span, key_bounds)).collect();
                if let Kind::Validate(validate) = &self.kind {
                    let part = kv::ValidateRequest { spans: clipped, ..*validate };
                    return (!part.spans.is_empty()).then_some(Kind::Validate(part));
                }
                clipped.into_iter().next().map(|span| self.with_span(span))
            }
            Unsent::Stepwise { left, reverse } => {
                // Only the next range in scan direction qualifies, even if other requests involve
                // more ranges in this round.
                let here = if *reverse {
                    key_bounds.start < left.end && left.end <= key_bounds.end
                } else {
                    key_bounds.start <= left.start && left.start < key_bounds.end
                };
                if here { clip(left, key_bounds).map(|span| self.with_span(span)) } else { None }
            }
        }
    }

    /// Returns the request restricted to `span`, with the unused part of its limits.
    fn with_span(&self, span: Span) -> Kind {
        let mut kind = self.kind.clone();
        let (start, end) = (span.start, span.end);
        let (units, bytes) = self.count_items_and_bytes();
        let left = |bound: u64, used: u64| if bound == 0 { 0 } else { (bound - used).max(1) };
        match &mut kind {
            Kind::Scan(r) => {
                (r.start, r.end) = (start, end);
                r.max_rows = left(r.max_rows, units.min(r.max_rows));
                r.max_bytes = left(r.max_bytes, bytes.min(r.max_bytes));
            }
            Kind::DeleteRange(r) => {
                (r.start, r.end) = (start, end);
                r.max_keys = left(r.max_keys, units.min(r.max_keys));
            }
            Kind::ResolveIntent(r) => {
                (r.start, r.end) = (start, end);
                r.max_keys = left(r.max_keys, units.min(r.max_keys));
            }
            Kind::Gc(r) => {
                (r.start, r.end) = (start, end);
                r.max_versions = left(r.max_versions, units.min(r.max_versions));
            }
            Kind::QueryLocks(r) => {
                (r.start, r.end) = (start, end);
                r.max_locks = left(r.max_locks, units.min(r.max_locks));
            }
            Kind::RevertIntent(r) => (r.start, r.end) = (start, end),
            Kind::ReleaseLocks(r) => (r.start, r.end) = (start, end),
            _ => {}
        }
        kind
    }

    /// Returns the number of items (rows, keys, versions or locks) and of bytes in the responses so
    /// far.
    fn count_items_and_bytes(&self) -> (u64, u64) {
        let mut units = 0;
        let mut bytes = 0;
        for (_, answer) in &self.answers {
            match answer {
                Answer::Scan(r) => {
                    units += r.count;
                    bytes += row_bytes(r);
                }
                Answer::DeleteRange(r) => units += r.deleted,
                Answer::ResolveIntent(r) => units += r.resolved,
                Answer::Gc(r) => units += r.removed,
                Answer::QueryLocks(r) => units += r.locks.len() as u64,
                _ => {}
            }
        }
        (units, bytes)
    }

    /// Whether a limit of the request is used up.
    fn is_full(&self) -> bool {
        let (units, bytes) = self.count_items_and_bytes();
        let full = |bound: u64, used: u64| bound != 0 && used >= bound;
        match &self.kind {
            Kind::Scan(r) if !r.program.is_empty() => true,
            Kind::Scan(r) => full(r.max_rows, units) || full(r.max_bytes, bytes),
            Kind::DeleteRange(r) => full(r.max_keys, units),
            Kind::ResolveIntent(r) => full(r.max_keys, units),
            Kind::Gc(r) => full(r.max_versions, units),
            Kind::QueryLocks(r) => full(r.max_locks, units),
            _ => false,
        }
    }

    /// Advances a request with a limit past the range that responded last.
    fn step(&mut self, sent_to: &KeyBounds) {
        let Unsent::Stepwise { left, reverse } = &self.unsent else {
            self.unsent = Unsent::Done;
            return;
        };
        let (mut left, reverse) = (left.clone(), *reverse);
        if reverse {
            left.end = sent_to.start.clone();
        } else {
            left.start = sent_to.end.clone();
        }
        let ended = left.start >= left.end;
        let stopped = self.answers.last().is_some_and(|(_, answer)| resume_span(answer).is_some());
        if !stopped && !ended && self.is_full() {
            // The limit ran out exactly at the range boundary, so the range set no resume span.
            if let Some((_, answer)) = self.answers.last_mut() {
                set_resume_span(answer, left);
            }
            self.unsent = Unsent::Done;
        } else if stopped || ended {
            self.unsent = Unsent::Done;
        } else {
            self.unsent = Unsent::Stepwise { left, reverse };
        }
    }

    /// Merges the responses of the ranges into one.
    fn merge(self, max_bytes: u64) -> Result<Answer, &'static str> {
        let reverse = self.reverse();
        let Self { kind, mut answers, .. } = self;
        answers.sort_by(|(a, _), (b, _)| if reverse { b.cmp(a) } else { a.cmp(b) });
        // A range's resume span ends at its boundary. Extend it to the end of the whole request.
        let whole = |left: Span| match &kind {
            Kind::Scan(r) if r.reverse => Span { start: r.start.clone(), end: left.end },
            Kind::Scan(r) => Span { start: left.start, end: r.end.clone() },
            Kind::DeleteRange(r) => Span { start: left.start, end: r.end.clone() },
            Kind::ResolveIntent(r) => Span { start: left.start, end: r.end.clone() },
            Kind::Gc(r) => Span { start: left.start, end: r.end.clone() },
            _ => left,
        };
        let mut answers = answers.into_iter().map(|(_, answer)| answer);
        let Some(mut merged) = answers.next() else {
            // A successful validation has an empty response.
            return match kind {
                Kind::Validate(_) => Ok(Answer::Validate(kv::ValidateResponse::default())),
                _ => Err("a part of the batch was not answered"),
            };
        };
        let mut bytes = if let Answer::Scan(scan) = &merged { row_bytes(scan) } else { 0 };
        for answer in answers {
            match (&mut merged, answer) {
                // Rows after a resume span are read again when the scan continues.
                (Answer::Scan(all), Answer::Scan(_)) if all.resume.is_some() => break,
                (Answer::Scan(all), Answer::Scan(more)) => {
                    bytes += row_bytes(&more);
                    if bytes > max_bytes {
                        return Err("the scan returns too much data; set a row or byte limit");
                    }
                    all.count += more.count;
                    all.own_intents += more.own_intents;
                    all.rows.extend(more.rows);
                    all.resume = more.resume;
                }
                (Answer::DeleteRange(all), Answer::DeleteRange(more)) => {
                    all.deleted += more.deleted;
                    all.resume = all.resume.take().or(more.resume);
                }
                (Answer::ResolveIntent(all), Answer::ResolveIntent(more)) => {
                    all.resolved += more.resolved;
                    all.done.extend(more.done);
                    all.resume = all.resume.take().or(more.resume);
                }
                (Answer::Gc(all), Answer::Gc(more)) => {
                    all.removed += more.removed;
                    all.abandoned.extend(more.abandoned);
                    all.records_left |= more.records_left;
                    all.resume = all.resume.take().or(more.resume);
                }
                (Answer::QueryLocks(all), Answer::QueryLocks(more)) => {
                    all.locks.extend(more.locks);
                }
                (all, more) if std::mem::discriminant(all) == std::mem::discriminant(&more) => {}
                _ => return Err("ranges returned different kinds of responses"),
            }
        }
        if let Some(left) = resume_span(&merged) {
            let left = whole(left.clone());
            set_resume_span(&mut merged, left);
        }
        Ok(merged)
    }
}

/// Bytes of the keys and values of the rows.
pub(crate) fn row_bytes(scan: &ScanResponse) -> u64 {
    scan.rows.iter().map(|row| (row.key.len() + row.value.len()) as u64).sum()
}

fn resume_span(answer: &response::Kind) -> Option<&Span> {
    match answer {
        Answer::Scan(r) => r.resume.as_ref(),
        Answer::DeleteRange(r) => r.resume.as_ref(),
        Answer::ResolveIntent(r) => r.resume.as_ref(),
        Answer::RevertIntent(r) => r.resume.as_ref(),
        Answer::Gc(r) => r.resume.as_ref(),
        _ => None,
    }
}

fn take_resume_span(answer: &mut response::Kind) -> Option<Span> {
    match answer {
        Answer::Scan(r) => r.resume.take(),
        Answer::ResolveIntent(r) => r.resume.take(),
        Answer::RevertIntent(r) => r.resume.take(),
        _ => None,
    }
}

fn set_resume_span(answer: &mut response::Kind, left: Span) {
    match answer {
        Answer::Scan(r) => r.resume = Some(left),
        Answer::DeleteRange(r) => r.resume = Some(left),
        Answer::ResolveIntent(r) => r.resume = Some(left),
        Answer::Gc(r) => r.resume = Some(left),
        _ => {}
    }
}
