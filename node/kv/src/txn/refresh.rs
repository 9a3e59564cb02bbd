//! The read spans that a transaction must validate when it moves to a later timestamp.
//!
//! Each span carries the timestamp after which no other transaction may have written to it. This
//! module does no I/O; [`Refresher::validation_requests`] returns the requests to send.
//!
//! ```text
//! read at T ─▶ span (since T) ─ refresh to T2: Validate{spans, since} at T2 ─▶ span (since T2)
//! ```
//!
//! Under SERIALIZABLE all spans are kept until the commit. Under READ COMMITTED a statement's spans
//! are kept while it runs, because its reads form one snapshot. Locked spans are kept until the
//! commit, because writes are computed from them.
//!
//! Invariants:
//! 1. No span that was read (under READ COMMITTED: locked) is missing. A span that is too wide only
//!    costs a retry.
//! 2. The `since` of a span never exceeds the timestamp at which all of it was last known to be
//!    valid.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{Timestamp, encoding, layout};
use crdb_proto::kv::{Isolation, Span, ValidateRequest};

use super::buffer::detach;

/// The fixed cost of validating one row, expressed in bytes of value.
const ROW_BYTES: u64 = 200;

/// The read spans of one transaction; see the module documentation.
#[derive(Debug, Clone)]
pub(crate) struct Refresher {
    isolation: Isolation,
    /// The number of spans beyond which adjacent ones are merged.
    max_spans: usize,
    spans: Vec<ReadSpan>,
    /// The keys of the presence reads, at most `max_spans`.
    required: BTreeMap<Bytes, PresenceRead>,
    /// The number of reads that were recorded.
    reads: u64,
    /// The approximate size of the data in all spans. `kept_bytes` covers those kept until the
    /// commit.
    bytes: u64,
    kept_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ReadSpan {
    start: Bytes,
    /// Exclusive; empty for the single key `start`.
    end: Bytes,
    since: Timestamp,
    /// Whether the span is kept until the commit.
    locked: bool,
    /// Whether the span is kept even if the locks on it are released.
    pinned: bool,
    /// Whether the whole span was read under the current uncertainty limit.
    certain: bool,
    /// The number of reads that were recorded before the first one in this span.
    number: u64,
}

/// The first read that found a required key.
#[derive(Debug, Clone, Copy)]
struct PresenceRead {
    at: Timestamp,
    /// The number of reads that were recorded before it.
    number: u64,
}

impl ReadSpan {
    fn covers(&self, other: &Self) -> bool {
        if self.end.is_empty() {
            return other.end.is_empty() && self.start == other.start;
        }
        let within =
            if other.end.is_empty() { other.start < self.end } else { other.end <= self.end };
        self.start <= other.start && within
    }

    /// Returns the exclusive end, also for a single key.
    fn exclusive_end(&self) -> Bytes {
        if self.end.is_empty() { encoding::next_key(&self.start).into() } else { self.end.clone() }
    }
}

impl Refresher {
    pub(crate) fn new(isolation: Isolation, max_spans: usize) -> Self {
        let (spans, required) = (Vec::new(), BTreeMap::new());
        Self { isolation, max_spans, spans, required, reads: 0, bytes: 0, kept_bytes: 0 }
    }

    /// Notes that a span was read at `since`; an empty end is the single key `start`.
    pub(crate) fn add(&mut self, start: Bytes, end: Bytes, since: Timestamp, locked: bool) {
        let locked = locked || self.isolation == Isolation::Serializable;
        let number = self.next_number();
        self.push(ReadSpan { start, end, since, locked, pinned: false, certain: true, number });
    }

    /// Like [`Self::add`], for a read that the commit validates at every isolation level.
    pub(crate) fn add_pinned(&mut self, start: Bytes, end: Bytes, since: Timestamp) {
        let number = self.next_number();
        self.push(ReadSpan {
            start,
            end,
            since,
            locked: true,
            pinned: true,
            certain: true,
            number,
        });
    }

    /// Like [`Self::add`] for a locked key, but never makes the commit validate a wider span.
    pub(crate) fn add_locked_key(&mut self, key: &Bytes, since: Timestamp) {
        let (start, end, number) = (detach(key), Bytes::new(), self.next_number());
        let (locked, pinned, certain) = (true, false, true);
        self.spans.push(ReadSpan { start, end, since, locked, pinned, certain, number });
        if self.spans.len() > self.max_spans {
            self.condense();
        }
    }

    /// Notes that `key` had a value at `at`, and must have one at the commit. Beyond the limit, it
    /// must have the same one.
    pub(crate) fn add_presence(&mut self, key: &Bytes, at: Timestamp) {
        if self.required.contains_key(key) {
            return;
        }
        if self.required.len() >= self.max_spans {
            return self.add_pinned(key.clone(), Bytes::new(), at);
        }
        let number = self.next_number();
        self.required.insert(detach(key), PresenceRead { at, number });
    }

    pub(crate) fn has_room_for_presence(&self, keys: &[Bytes]) -> bool {
        let new = keys.iter().filter(|key| !self.required.contains_key(*key)).count();
        self.required.len() + new <= self.max_spans
    }

    pub(crate) fn has_presence(&self) -> bool {
        !self.required.is_empty()
    }

    /// Returns the keys of the presence reads, in order.
    pub(crate) fn required_keys(&self) -> Vec<Bytes> {
        self.required.keys().cloned().collect()
    }

    pub(crate) fn reads_recorded(&self) -> u64 {
        self.reads
    }

    fn next_number(&mut self) -> u64 {
        self.reads += 1;
        self.reads - 1
    }

    /// Under READ COMMITTED, drops the reads of table rows that followed the first `reads`.
    pub(crate) fn forget_rows_since(&mut self, reads: u64) {
        if self.isolation == Isolation::ReadCommitted {
            let tables = layout::tables_span();
            self.spans.retain(|it| it.number < reads || !tables.contains_key(&it.start));
            self.forget_presence_since(reads);
        }
    }

    /// Drops the presence reads of the keys that the first `reads` reads did not require.
    pub(crate) fn forget_presence_since(&mut self, reads: u64) {
        self.required.retain(|_, it| it.number < reads);
    }

    fn push(&mut self, span: ReadSpan) {
        // Skip the common repetition of a loop over one key or one page.
        if let Some(last) = self.spans.last_mut()
            && last.covers(&span)
            && last.since <= span.since
            && last.certain
        {
            last.locked |= span.locked;
            last.pinned |= span.pinned;
            return;
        }
        self.spans.push(ReadSpan { start: detach(&span.start), end: detach(&span.end), ..span });
        if self.spans.len() > self.max_spans {
            self.condense();
        }
    }

    /// Notes that the span which was added last holds `rows` rows of `bytes` bytes together.
    pub(crate) fn add_size(&mut self, rows: u64, bytes: u64, locked: bool) {
        let bytes = bytes.saturating_add(rows.saturating_mul(ROW_BYTES));
        self.bytes = self.bytes.saturating_add(bytes);
        if locked || self.isolation == Isolation::Serializable {
            self.kept_bytes = self.kept_bytes.saturating_add(bytes);
        }
    }

    /// The approximate number of bytes that a validation of all spans must read.
    pub(crate) fn bytes(&self) -> u64 {
        if self.spans.is_empty() { 0 } else { self.bytes }
    }

    /// Merges neighbours until few spans are left.
    fn condense(&mut self) {
        // The gaps between merged spans may hold any amount of data.
        self.add_size(0, u64::MAX, self.spans.iter().any(|span| span.locked));
        self.spans.sort_by(|a, b| a.start.cmp(&b.start));
        let mut halved: Vec<ReadSpan> = Vec::with_capacity(self.spans.len() / 2 + 1);
        let mut spans = std::mem::take(&mut self.spans).into_iter();
        while let Some(left) = spans.next() {
            let Some(right) = spans.next() else {
                halved.push(left);
                break;
            };
            halved.push(ReadSpan {
                end: left.exclusive_end().max(right.exclusive_end()),
                since: left.since.min(right.since),
                locked: left.locked || right.locked,
                pinned: left.pinned || right.pinned,
                // The gap between the two spans was not read.
                certain: false,
                number: left.number.min(right.number),
                start: left.start,
            });
        }
        self.spans = halved;
    }

    /// Whether the transaction may move to any timestamp.
    pub(crate) fn is_empty(&self) -> bool {
        self.spans.is_empty() && self.required.is_empty()
    }

    /// Returns the latest timestamp at which all reads are known to be valid, or `None` if there
    /// are none.
    pub(crate) fn reads_valid_at(&self) -> Option<Timestamp> {
        let required = self.required.values().map(|it| it.at);
        self.spans.iter().map(|span| span.since).chain(required).min()
    }

    /// Starts a statement, dropping the unlocked spans of the previous one.
    pub(crate) fn begin_statement(&mut self) {
        self.spans.retain(|span| span.locked);
        self.bytes = self.kept_bytes;
        for span in &mut self.spans {
            span.certain = false;
        }
    }

    /// Records that the locks in `spans` were released and the writes under them undone. Under READ
    /// COMMITTED their rows are no longer validated.
    pub(crate) fn unlock(&mut self, spans: &[Span]) {
        if self.isolation == Isolation::ReadCommitted {
            self.spans.retain(|read| {
                let end = read.exclusive_end();
                read.pinned || !spans.iter().any(|span| span.start <= read.start && end <= span.end)
            });
        }
    }

    /// Whether the whole span was read before. A version above the read timestamp then belongs to a
    /// transaction that finished after this one began. An empty end is the single key `start`.
    pub(crate) fn has_read(&self, start: &Bytes, end: &Bytes) -> bool {
        let span = ReadSpan {
            start: start.clone(),
            end: end.clone(),
            since: Timestamp::ZERO,
            locked: false,
            pinned: false,
            certain: true,
            number: 0,
        };
        self.spans.iter().rev().any(|read| read.certain && read.covers(&span))
    }

    /// Returns the requests that validate the reads up to `timestamp`, one for each distinct
    /// `since` below it.
    pub(crate) fn validation_requests(&self, timestamp: Timestamp) -> Vec<ValidateRequest> {
        let mut validations: Vec<ValidateRequest> = Vec::new();
        for span in self.spans.iter().filter(|span| span.since < timestamp) {
            let since = Some(span.since.into());
            let wire = Span { start: span.start.clone(), end: span.end.clone() };
            match validations.iter_mut().find(|validate| validate.since == since) {
                Some(validate) => validate.spans.push(wire),
                None => {
                    validations.push(ValidateRequest { spans: vec![wire], since, may_stop: true })
                }
            }
        }
        validations
    }

    /// Records that the [`Refresher::validation_requests`] up to `timestamp` succeeded.
    pub(crate) fn record_refresh(&mut self, timestamp: Timestamp) {
        for span in &mut self.spans {
            span.since = span.since.max(timestamp);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_span_does_not_keep_its_response_alive() {
        let answer = Bytes::from(vec![7; 1000]);
        let mut refresher = Refresher::new(Isolation::Serializable, 10);
        refresher.add(answer.slice(10..20), answer.slice(10..30), Timestamp::new(1, 0), false);
        assert!(answer.is_unique() && !refresher.is_empty());
    }
}
