//! The timestamp cache: the highest timestamp at which each key of a range was read.
//!
//! After a read, no other transaction may write the key at or below the read's timestamp.
//! Transactional writes, whose timestamp may lie in the past, get their floor from the cache.
//!
//! ```text
//! read a at 7 by t1, a..c at 5 ─▶ ┌ points: a hash of the key ─▶ 7, t1
//!                                 └ spans:  a ─▶ 5, c ─▶ nothing
//! write of t1 to a  ─▶ 7 or above: its own read does not push it
//! write of t2 to a  ─▶ above 7                    (equal is not enough: the read came first)
//! write of t2 to d  ─▶ above the low-water mark: the lease start, or the latest evicted read
//! ```
//!
//! The cache is conservative: a floor may be too high, but never too low. Keys are stored as
//! hashes, so two may share an entry, and the floor of a span includes all point reads. This keeps
//! insertion cheap and the size predictable. The cache knows nothing of leases; a new leaseholder
//! sets the low-water mark.
//!
//! Two generations bound the size. When the current one is full it replaces the old one, whose
//! highest timestamp becomes the low-water mark. This also happens as soon as all reads of the old
//! generation are below the closed timestamp, so a store's memory use follows its recent reads and
//! not its number of ranges.
//!
//! Invariants:
//! 1. (I3) The [`TimestampCache::floor`] of a key is above every read by another transaction, and
//!    not below the writer's own reads.
//! 2. If two transactions read at the same timestamp, the read belongs to neither, and the writes
//!    of both go above it.
//! 3. The floor of a key never decreases until the cache is reset.
//! 4. There are at most two generations of [`Limits::read_points_max`] points and
//!    [`Limits::read_spans_max`] span boundaries, plus those of the span added last.

mod summary;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::ops::Bound;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp};

pub use self::summary::{PointRead, ReadSummary, SpanRead};
use crate::Limits;

/// A cache with at most this many entries, about 12 KiB, is not worth expiring.
const EXPIRE_MIN_ENTRIES: usize = 256;

/// The 16-byte id of the transaction that made a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReaderId([u8; 16]);

impl ReaderId {
    /// Converts a transaction id, or returns `None` if it is not 16 bytes long.
    #[must_use]
    pub fn new(txn_id: &[u8]) -> Option<Self> {
        txn_id.try_into().ok().map(Self)
    }
}

/// The timestamp and transaction of the latest read of a key or span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LatestRead {
    timestamp: Timestamp,
    /// The transaction that read; `None` if several did, or none.
    reader: Option<ReaderId>,
}

impl LatestRead {
    fn raise(&mut self, read: Self) {
        if read.timestamp > self.timestamp {
            *self = read;
        } else if read.timestamp == self.timestamp && read.reader != self.reader {
            self.reader = None;
        }
    }

    /// Returns the lowest timestamp at which the transaction `own` may write.
    fn floor(&self, own: Option<ReaderId>) -> Timestamp {
        // Earlier reads by other transactions were overwritten, but they all lie below this
        // timestamp.
        if own.is_some() && self.reader == own { self.timestamp } else { self.timestamp.next() }
    }
}

#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _bytes: &[u8]) {
        // Only ever given a u64, which is a hash already.
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
}

/// Hashes a key. The hash is part of the summary that stores exchange, so it must not change. It is
/// not collision resistant, but a collision only raises a floor.
fn hash(key: &[u8]) -> u64 {
    const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let mix = |hash: u64, word: u64| {
        let product = u128::from(hash ^ word).wrapping_mul(u128::from(HASH_MULTIPLIER));
        let bytes = product.to_le_bytes();
        let (low, high) = bytes.split_at(8);
        read_le_word(low) ^ read_le_word(high)
    };
    let mut result = mix(HASH_MULTIPLIER, key.len() as u64);
    let (words, rest) = key.as_chunks::<8>();
    for word in words {
        result = mix(result.rotate_left(23), u64::from_le_bytes(*word));
    }
    mix(result.rotate_left(23), read_le_word(rest)).wrapping_mul(HASH_MULTIPLIER)
}

/// Whether a span holds exactly one key, either as a point or as the span up to the key's
/// successor.
fn is_one_key(span: &Span) -> bool {
    span.is_point() || matches!(span.end.strip_prefix(&span.start[..]), Some([0]))
}

/// Reads up to eight bytes as a little-endian number.
fn read_le_word(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

#[derive(Debug, Default)]
struct Generation {
    points: HashMap<u64, LatestRead, BuildHasherDefault<IdentityHasher>>,
    /// The latest read in `points`.
    latest_point: LatestRead,
    /// The latest span read for the interval from each key up to the next.
    spans: BTreeMap<Key, LatestRead>,
    /// The latest read in this generation.
    latest: LatestRead,
}

impl Generation {
    fn len(&self) -> usize {
        self.points.len() + self.spans.len()
    }

    fn add_point(&mut self, hash: u64, read: LatestRead) {
        self.points.entry(hash).or_default().raise(read);
        self.latest_point.raise(read);
        self.latest.raise(read);
    }

    fn add_span(&mut self, start: &[u8], end: &[u8], read: LatestRead) {
        self.split_at_key(start);
        self.split_at_key(end);
        let mut before = self.before(start);
        let mut equal = Vec::new();
        let inside = (Bound::Included(start), Bound::Included(end));
        for (key, mark) in self.spans.range_mut::<[u8], _>(inside) {
            if **key != *end {
                mark.raise(read);
            }
            if *mark == before {
                equal.push(key.clone());
            }
            before = *mark;
        }
        for key in &equal {
            self.spans.remove(key);
        }
        self.latest.raise(read);
    }

    /// Makes `key` an interval boundary.
    fn split_at_key(&mut self, key: &[u8]) {
        if !self.spans.contains_key(key) {
            let mark = self.at(key);
            self.spans.insert(Bytes::copy_from_slice(key), mark);
        }
    }

    /// The latest read of a span that holds `key`.
    fn at(&self, key: &[u8]) -> LatestRead {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        self.spans.range::<[u8], _>(up_to).next_back().map(|(_, mark)| *mark).unwrap_or_default()
    }

    fn before(&self, key: &[u8]) -> LatestRead {
        let below = (Bound::Unbounded, Bound::Excluded(key));
        self.spans.range::<[u8], _>(below).next_back().map(|(_, mark)| *mark).unwrap_or_default()
    }

    fn key_floor(&self, key: &[u8], hash: u64, own: Option<ReaderId>) -> Timestamp {
        let point = self.points.get(&hash).map(|mark| mark.floor(own)).unwrap_or_default();
        if self.spans.is_empty() { point } else { point.max(self.at(key).floor(own)) }
    }

    fn span_floor(&self, span: &Span, own: Option<ReaderId>) -> Timestamp {
        if span.start >= span.end {
            return Timestamp::ZERO;
        }
        let floor = self.latest_point.floor(own).max(self.at(&span.start).floor(own));
        let inside = (Bound::Excluded(span.start.as_ref()), Bound::Excluded(span.end.as_ref()));
        let marks = self.spans.range::<[u8], _>(inside);
        marks.map(|(_, mark)| mark.floor(own)).fold(floor, Timestamp::max)
    }
}

/// The latest reads of one range's keys; see the module documentation.
#[derive(Debug)]
pub struct TimestampCache {
    /// All keys count as read up to this mark. If it names a reader, only that transaction read at
    /// exactly this timestamp, so that evicting its reads does not push its own writes.
    low_water: LatestRead,
    current: Generation,
    old: Generation,
    limits: Limits,
}

impl Default for TimestampCache {
    fn default() -> Self {
        Self::new(&Limits::default())
    }
}

impl TimestampCache {
    /// A cache in which nothing counts as read.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        Self {
            low_water: LatestRead::default(),
            current: Generation::default(),
            old: Generation::default(),
            limits: *limits,
        }
    }

    /// Notes that `reader` read `span` at `timestamp`.
    pub fn add(&mut self, span: &Span, timestamp: Timestamp, reader: Option<ReaderId>) {
        let read = LatestRead { timestamp, reader };
        if timestamp <= self.low_water.timestamp {
            self.low_water.raise(read);
            return;
        }
        if is_one_key(span) {
            self.current.add_point(hash(&span.start), read);
        } else if span.start < span.end {
            self.current.add_span(&span.start, &span.end, read);
        }
        self.rotate_if_full();
    }

    /// The lowest timestamp at which `own`, or a write outside of any transaction, may write to
    /// `span`: above the reads of others, not below its own.
    #[must_use]
    pub fn floor(&self, span: &Span, own: Option<ReaderId>) -> Timestamp {
        if span.is_point() {
            return self.floor_of_key(&span.start, own);
        }
        let low_water = self.low_water.floor(own);
        low_water.max(self.current.span_floor(span, own)).max(self.old.span_floor(span, own))
    }

    /// Returns [`Self::floor`] for a single key.
    #[must_use]
    pub fn floor_of_key(&self, key: &[u8], own: Option<ReaderId>) -> Timestamp {
        let hash = hash(key);
        let low_water = self.low_water.floor(own);
        let current = self.current.key_floor(key, hash, own);
        low_water.max(current).max(self.old.key_floor(key, hash, own))
    }

    /// Drops all reads and treats every key as read at `low_water`. Used for a new lease, whose
    /// start is above all reads under earlier leases.
    pub fn reset(&mut self, low_water: Timestamp) {
        let low_water = LatestRead { timestamp: low_water, reader: None };
        *self = Self { low_water, ..Self::new(&self.limits) };
    }

    /// The low-water mark, up to which every key counts as read.
    #[must_use]
    pub fn low_water(&self) -> Timestamp {
        self.low_water.timestamp
    }

    /// Drops the old generation if all its reads are at or below `closed`. Writes already go above
    /// the closed timestamp, so this pushes none.
    pub fn expire(&mut self, closed: Timestamp) {
        if self.may_expire() && self.old.latest.timestamp <= closed {
            self.rotate();
        }
    }

    /// Whether the cache is large enough for [`Self::expire`] to be worthwhile.
    #[must_use]
    pub fn may_expire(&self) -> bool {
        self.current.len() + self.old.len() > EXPIRE_MIN_ENTRIES
    }

    fn rotate_if_full(&mut self) {
        let (points, spans) = (self.current.points.len(), self.current.spans.len());
        if points > self.limits.read_points_max || spans > self.limits.read_spans_max {
            self.rotate();
        }
    }

    fn rotate(&mut self) {
        self.low_water.raise(self.old.latest);
        self.old = std::mem::take(&mut self.current);
    }
}
