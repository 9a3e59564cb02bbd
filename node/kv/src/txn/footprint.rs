//! The footprint of a transaction: the keys and spans where it may hold locks or intents.
//!
//! Intent keys are tracked individually up to a size limit. Beyond it, adjacent keys are merged
//! into a few spans ([`Footprint::condense`]), in which the number of intents is unknown. A read of
//! such a span queries the record to see whether the transaction was aborted
//! ([`Footprint::is_condensed`]).
//!
//! Invariants:
//! 1. A key is recorded before the request that locks or writes it is sent, so cleanup covers it
//!    whatever happens to the request.
//! 2. An intent counts as confirmed only while it certainly exists, unless the transaction was
//!    aborted. A missing confirmed intent therefore proves an abort.
//! 3. The size is bounded, however much the transaction writes. Merged spans may be too wide, but
//!    never too narrow.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use crdb_keys::encoding::next_key;
use crdb_proto::kv::{
    ReleaseLocksRequest, Request, RevertIntentRequest, SequencedWrite, Span, request,
};

use super::buffer::detach;
use crate::Limits;

/// The map's overhead in bytes for each key.
const OVERHEAD: usize = 64;

/// The locks and intents of one transaction; see the module documentation.
#[derive(Debug, Clone, Default)]
pub(crate) struct Footprint {
    locked: Vec<LockedSpan>,
    locks_taken: u64,
    /// Keys where intents may be.
    intents: BTreeMap<Bytes, IntentSequences>,
    /// Bytes that `intents` takes.
    bytes: usize,
    /// Sorted, disjoint spans that may hold further intents.
    wide: Vec<CondensedSpan>,
}

/// The sequence numbers of the writes sent for one key.
#[derive(Debug, Clone, Copy)]
struct IntentSequences {
    /// The sequence number of the latest write.
    latest: u32,
    /// The sequence number of the first confirmed write.
    confirmed: Option<u32>,
}

/// A span with unreplicated locks; an empty end is the single key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LockedSpan {
    start: Bytes,
    end: Bytes,
    /// The number of spans that were locked before the first lock in this one.
    number: u64,
}

impl LockedSpan {
    fn exclusive_end(&self) -> Bytes {
        if self.end.is_empty() { next_key(&self.start).into() } else { self.end.clone() }
    }
}

/// A span whose intents are not tracked individually.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CondensedSpan {
    start: Bytes,
    /// The exclusive end.
    end: Bytes,
    /// The sequence number of the latest write in the span.
    latest: u32,
}

impl CondensedSpan {
    fn key(key: &Bytes, latest: u32) -> Self {
        Self { start: key.clone(), end: next_key(key).into(), latest }
    }

    fn holds_one_key(&self) -> bool {
        *self.end == *next_key(&self.start)
    }
}

impl Footprint {
    pub(crate) fn is_empty(&self) -> bool {
        self.locked.is_empty() && !self.has_intents()
    }

    pub(crate) fn has_intents(&self) -> bool {
        !self.intents.is_empty() || !self.wide.is_empty()
    }

    /// Notes that keys of a span are about to be locked.
    pub(crate) fn lock(&mut self, start: Bytes, end: Bytes, limits: &Limits) {
        if self.locked.last().is_some_and(|last| last.start == start && last.end == end) {
            return;
        }
        self.locked.push(LockedSpan {
            start: detach(&start),
            end: detach(&end),
            number: self.locks_taken,
        });
        self.locks_taken += 1;
        if self.locked.len() > limits.locked_spans {
            self.condense_locked();
        }
    }

    fn condense_locked(&mut self) {
        self.locked.sort();
        let spans = std::mem::take(&mut self.locked);
        self.locked = spans
            .chunks(2)
            .filter_map(|pair| {
                Some(LockedSpan {
                    start: pair.first()?.start.clone(),
                    end: pair.iter().map(LockedSpan::exclusive_end).max()?,
                    number: pair.iter().map(|it| it.number).min()?,
                })
            })
            .collect();
    }

    pub(crate) fn locks_taken(&self) -> u64 {
        self.locks_taken
    }

    /// Whether one of the first `taken` locked spans contains `key`.
    pub(crate) fn is_locked_before(&self, key: &Bytes, taken: u64) -> bool {
        let contains = |it: &LockedSpan| it.start == *key || it.start < *key && *key < it.end;
        self.locked.iter().any(|it| it.number < taken && contains(it))
    }

    /// The spans that only reads after the first `taken` have locked.
    pub(crate) fn locked_since(&self, taken: u64) -> Vec<Span> {
        let (mut older, newer): (Vec<&LockedSpan>, Vec<&LockedSpan>) =
            self.locked.iter().partition(|it| it.number < taken);
        older.sort();
        let older: Vec<_> = older.iter().map(|it| (&it.start, it.exclusive_end())).collect();
        let mut spans = Vec::new();
        for new in newer {
            let (mut start, end) = (new.start.clone(), new.exclusive_end());
            for (kept, kept_end) in older.iter().take_while(|(kept, _)| **kept < end) {
                if start < **kept {
                    spans.push(Span { start: start.clone(), end: (*kept).clone() });
                }
                if start < *kept_end {
                    start = kept_end.clone();
                }
            }
            spans.extend((start < end).then_some(Span { start, end }));
        }
        spans
    }

    /// Notes that [`Self::locked_since`] was released.
    pub(crate) fn record_release_since(&mut self, taken: u64) {
        self.locked.retain(|it| it.number < taken);
    }

    /// Notes that `spans`, which are parts of [`Self::locked_since`], were released.
    pub(crate) fn record_release(&mut self, spans: &[Span], taken: u64) {
        self.locked.retain(|it| {
            it.number < taken || {
                let end = it.exclusive_end();
                !spans.iter().any(|span| span.start <= it.start && end <= span.end)
            }
        });
    }

    /// Records that an intent is about to be written at a key of the write buffer.
    pub(crate) fn record_intent(&mut self, key: Bytes, sequence: u32) {
        let new = IntentSequences { latest: sequence, confirmed: None };
        let bytes = key.len() + OVERHEAD;
        let known = self.intents.len();
        self.intents.entry(key).and_modify(|writes| writes.latest = sequence).or_insert(new);
        if self.intents.len() > known {
            self.bytes += bytes;
        }
    }

    /// Merges the intent keys into spans if they exceed the size limit.
    pub(crate) fn condense(&mut self, limits: &Limits) {
        if self.bytes > limits.footprint_bytes {
            self.wide = merge_spans(self.all(), limits);
            self.intents.clear();
            self.bytes = 0;
        }
    }

    /// All keys and spans where intents may be, in order.
    fn all(&self) -> Vec<CondensedSpan> {
        let keys = self.intents.iter().map(|(key, writes)| CondensedSpan::key(key, writes.latest));
        let mut all: Vec<CondensedSpan> = self.wide.iter().cloned().chain(keys).collect();
        all.sort_by(|a, b| a.start.cmp(&b.start));
        // Absorb keys and spans that overlap the previous span.
        let mut apart: Vec<CondensedSpan> = Vec::with_capacity(all.len());
        for place in all {
            match apart.last_mut() {
                Some(last) if place.start < last.end => {
                    last.end = last.end.clone().max(place.end);
                    last.latest = last.latest.max(place.latest);
                }
                _ => apart.push(place),
            }
        }
        apart
    }

    /// Whether a span, or the key `start` if `end` is empty, overlaps a condensed span.
    pub(crate) fn is_condensed(&self, start: &Bytes, end: &Bytes) -> bool {
        let first = self.wide.partition_point(|wide| wide.end <= *start);
        self.wide.get(first).is_some_and(|wide| match end.is_empty() {
            true => wide.start <= *start,
            false => wide.start < *end,
        })
    }

    /// Records that a range confirmed the intent with this sequence number.
    pub(crate) fn confirm_intent(&mut self, key: &[u8], sequence: u32) {
        if let Some(writes) = self.intents.get_mut(key) {
            writes.confirmed.get_or_insert(sequence);
        }
    }

    /// Whether a key has a confirmed intent.
    pub(crate) fn is_confirmed(&self, key: &[u8]) -> bool {
        self.intents.get(key).is_some_and(|writes| writes.confirmed.is_some())
    }

    /// Counts the confirmed intents in a span.
    pub(crate) fn count_confirmed(&self, start: &[u8], end: &[u8]) -> u64 {
        if self.intents.is_empty() || start >= end {
            return 0;
        }
        let span = (Bound::Included(start), Bound::Excluded(end));
        let writes = self.intents.range::<[u8], _>(span);
        writes.filter(|(_, writes)| writes.confirmed.is_some()).count() as u64
    }

    /// Returns the requests that revert the writes above `sequence`, and updates the footprint as
    /// if they had succeeded.
    pub(crate) fn revert_to(&mut self, sequence: u32) -> Vec<Request> {
        let revert = |start: &Bytes, end: Bytes| Request {
            kind: Some(request::Kind::RevertIntent(RevertIntentRequest {
                start: start.clone(),
                end,
                to_sequence: sequence,
            })),
        };
        let mut requests = Vec::new();
        for (key, writes) in &mut self.intents {
            if writes.latest > sequence {
                writes.latest = sequence;
                writes.confirmed.take_if(|first| *first > sequence);
                requests.push(revert(key, Bytes::new()));
            }
        }
        for wide in &mut self.wide {
            if wide.latest > sequence {
                wide.latest = sequence;
                requests.push(revert(&wide.start, wide.end.clone()));
            }
        }
        requests
    }

    /// Returns the intent spans for the transaction record and for resolution, merged to fit the
    /// record's limits.
    pub(crate) fn intent_spans(&self, limits: &Limits) -> Vec<Span> {
        let spans = merge_spans(self.all(), limits).into_iter().map(|wide| Span {
            end: if wide.holds_one_key() { Bytes::new() } else { wide.end },
            start: wide.start,
        });
        spans.collect()
    }

    /// Returns the requests that release the unreplicated locks. Set `ended` if locking or writing
    /// requests may still be in flight: the releases then also cover the intent spans, and tell the
    /// ranges that the transaction has ended.
    pub(crate) fn release_requests(
        &self,
        txn_id: &Bytes,
        ended: bool,
        limits: &Limits,
    ) -> Vec<Request> {
        let intents = if ended { self.intent_spans(limits) } else { Vec::new() };
        let intents = intents.into_iter().map(|span| (span.start, span.end));
        let release = |(start, end): (Bytes, Bytes)| {
            let release = ReleaseLocksRequest { start, end, txn_id: txn_id.clone(), ended };
            Request { kind: Some(request::Kind::ReleaseLocks(release)) }
        };
        self.locked
            .iter()
            .map(|it| (it.start.clone(), it.end.clone()))
            .chain(intents)
            .map(release)
            .collect()
    }
}

/// Merges adjacent spans until their number and size fit a transaction record.
fn merge_spans(places: Vec<CondensedSpan>, limits: &Limits) -> Vec<CondensedSpan> {
    let mut together = places.len().div_ceil(limits.recorded_spans).max(1);
    loop {
        let spans = places.chunks(together).filter_map(|neighbours| match neighbours {
            [first, .., last] => Some(CondensedSpan {
                start: first.start.clone(),
                end: last.end.clone(),
                latest: neighbours.iter().map(|place| place.latest).max()?,
            }),
            one => one.first().cloned(),
        });
        let spans: Vec<CondensedSpan> = spans.collect();
        let bytes: usize = spans.iter().map(|span| span.start.len() + span.end.len()).sum();
        if bytes <= limits.recorded_bytes || spans.len() <= 1 {
            return spans;
        }
        together *= 2;
    }
}

/// Builds the list of in-flight writes for a STAGING record.
pub(crate) fn in_flight_writes(
    keys: impl Iterator<Item = Bytes>,
    sequence: u32,
) -> Vec<SequencedWrite> {
    keys.map(|key| SequencedWrite { key, sequence }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_intents(keys: usize) -> Footprint {
        let mut footprint = Footprint::default();
        for n in 0..keys {
            footprint.record_intent(format!("k{n:06}").into(), 1);
        }
        footprint
    }

    #[test]
    fn a_record_lists_every_intent_in_few_spans() {
        let limits = Limits::default();
        assert_eq!(with_intents(0).intent_spans(&limits), []);
        assert!(with_intents(1000).intent_spans(&limits).iter().all(|span| span.end.is_empty()));
        let many = with_intents(2500);
        let spans = many.intent_spans(&limits);
        assert_eq!(spans.len(), 834);
        let covers = |key: &Bytes| {
            spans.iter().any(|span| {
                span.start == *key || (!span.end.is_empty() && span.start < *key && *key < span.end)
            })
        };
        assert!(many.intents.keys().all(covers));
    }

    #[test]
    fn writes_above_a_savepoint_are_reverted_once() {
        let mut footprint = with_intents(1);
        footprint.record_intent("z".into(), 5);
        assert_eq!(footprint.revert_to(3).len(), 1);
        assert_eq!(footprint.revert_to(3).len(), 0);
        assert_eq!(footprint.intent_spans(&Limits::default()).len(), 2);
    }

    #[test]
    fn intents_count_from_confirmation_until_revert() {
        let mut footprint = with_intents(2);
        assert_eq!(footprint.count_confirmed(b"k", b"l"), 0);
        footprint.confirm_intent(b"k000000", 1);
        footprint.record_intent("k000000".into(), 5);
        footprint.confirm_intent(b"k000000", 5);
        footprint.record_intent("k000001".into(), 5);
        footprint.confirm_intent(b"k000001", 5);
        assert_eq!(footprint.count_confirmed(b"k", b"l"), 2);
        assert_eq!(footprint.count_confirmed(b"k000001", b"l"), 1);
        assert_eq!(footprint.count_confirmed(b"l", b"k"), 0);
        footprint.revert_to(3);
        assert!(footprint.is_confirmed(b"k000000") && !footprint.is_confirmed(b"k000001"));
        footprint.revert_to(0);
        assert_eq!(footprint.count_confirmed(b"k", b"l"), 0);
    }

    #[test]
    fn many_locks_are_released_by_fewer_and_wider_spans() {
        let mut footprint = Footprint::default();
        for most in [1, 2, 512] {
            let limits = Limits { locked_spans: most, ..Limits::default() };
            for n in 0..1000 {
                footprint.lock(format!("k{n:06}").into(), Bytes::new(), &limits);
            }
            let releases = footprint.release_requests(&Bytes::new(), false, &limits);
            assert!(releases.len() <= most, "{}", releases.len());
        }
    }

    #[test]
    fn a_large_footprint_takes_little_room_and_leaves_no_intent_out() {
        let limits = Limits { footprint_bytes: 1000, recorded_spans: 7, ..Limits::default() };
        let mut footprint = Footprint::default();
        for n in 0..500_u32 {
            let key = Bytes::from(format!("k{:06}", n * 7919 % 500));
            footprint.record_intent(key.clone(), n);
            footprint.confirm_intent(&key, n);
            footprint.condense(&limits);
            assert!(footprint.bytes <= 1000 && footprint.wide.len() <= 7, "{footprint:?}");
            assert!(footprint.is_condensed(&key, &Bytes::new()) || footprint.is_confirmed(&key));
        }
        let spans = footprint.intent_spans(&limits);
        assert!(spans.len() <= 7, "{spans:?}");
        for n in 0..500 {
            let key = Bytes::from(format!("k{n:06}"));
            let holds = |span: &Span| span.start <= key && (key < span.end || span.start == key);
            assert!(spans.iter().any(holds), "{key:?} in {spans:?}");
        }
        assert!(!footprint.is_condensed(&"l".into(), &"m".into()));
        assert!(!footprint.is_condensed(&"j".into(), &Bytes::new()));
        // A revert covers the condensed spans, and only once.
        assert!(!footprint.revert_to(100).is_empty());
        assert_eq!(footprint.revert_to(100), []);
    }

    #[test]
    fn few_long_keys_are_merged_as_well() {
        let limits = Limits { recorded_bytes: 5000, ..Limits::default() };
        let mut footprint = Footprint::default();
        for n in 0..20 {
            footprint.record_intent(format!("{n:01000}").into(), 1);
        }
        let spans = footprint.intent_spans(&limits);
        let bytes: usize = spans.iter().map(|span| span.start.len() + span.end.len()).sum();
        assert!(bytes <= 5100 && spans.len() > 1, "{} spans, {bytes} bytes", spans.len());
    }
}
