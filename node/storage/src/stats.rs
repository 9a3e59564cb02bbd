//! MVCC statistics: the counts and sizes of the data in a span.
//!
//! Evaluation maintains them incrementally, so a range's size is known without reading it.
//! [`count`] recomputes them by a scan. The sizes are logical: bytes on disk differ because of
//! compression and pending compactions.
//!
//! | prefix | counts |
//! |---|---|
//! | key | keys that have a version, each once |
//! | val | versions with their timestamps; a tombstone has no value |
//! | live | keys and values that a read at the current time sees |
//! | intent | intents, whose values do not count as versions yet |
//!
//! Transaction records are not counted.
//!
//! Invariants:
//! 1. The [`Evaluated::stats`](crate::evaluate::Evaluated::stats) of a batch equal the count after
//!    it minus the count before it, even if other batches add or collect versions concurrently.
//!    This holds because adding a key's first version or removing its last one takes the key's
//!    latch.

use std::ops::{Add, AddAssign, ControlFlow, Sub};

use bytes::Bytes;
use crdb_keys::Span;
use crdb_proto::kv;
use prost::Message;

use crate::lock::{self, LockKey};
use crate::mvcc::{self, VERSION_LEN, Version};
use crate::{Error, Family, Reader};

/// The MVCC statistics of a span, or a change to them.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct MvccStats {
    /// The number of keys.
    #[prost(sint64, tag = "1")]
    pub key_count: i64,
    /// The total size of the keys.
    #[prost(sint64, tag = "2")]
    pub key_bytes: i64,
    /// The number of versions.
    #[prost(sint64, tag = "3")]
    pub val_count: i64,
    /// The total size of the versions' values and timestamps.
    #[prost(sint64, tag = "4")]
    pub val_bytes: i64,
    /// The number of keys whose newest version is not a tombstone.
    #[prost(sint64, tag = "5")]
    pub live_count: i64,
    /// The total size of the live keys and their newest values.
    #[prost(sint64, tag = "6")]
    pub live_bytes: i64,
    /// The number of intents.
    #[prost(sint64, tag = "7")]
    pub intent_count: i64,
    /// The total size of the intents' keys and values.
    #[prost(sint64, tag = "8")]
    pub intent_bytes: i64,
}

/// The newest version of a key that is about to get another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NewestVersion {
    /// The key has no version.
    #[default]
    Absent,
    /// A deletion.
    Tombstone,
    /// A value of this many bytes.
    Value(usize),
}

impl NewestVersion {
    pub(crate) fn of(version: Option<&Version>) -> Self {
        match version.map(|version| &version.value) {
            None => Self::Absent,
            Some(None) => Self::Tombstone,
            Some(Some(value)) => Self::Value(value.len()),
        }
    }
}

/// Converts a length to the signed type of the statistics.
fn signed(len: usize) -> i64 {
    i64::try_from(len).unwrap_or(i64::MAX)
}

impl MvccStats {
    /// Returns the change caused by a new version of a key of `key` bytes. A `value` of `None` is a
    /// tombstone.
    pub(crate) fn of_version(key: usize, below: NewestVersion, value: Option<usize>) -> Self {
        let mut stats = Self::of_versions(1, value.unwrap_or(0));
        if below == NewestVersion::Absent {
            (stats.key_count, stats.key_bytes) = (1, signed(key));
        }
        if let NewestVersion::Value(old) = below {
            (stats.live_count, stats.live_bytes) = (-1, -signed(key + old));
        }
        if let Some(value) = value {
            stats.live_count += 1;
            stats.live_bytes += signed(key + value);
        }
        stats
    }

    /// Returns the statistics of `count` versions whose values total `bytes`, excluding their keys.
    pub(crate) fn of_versions(count: usize, bytes: usize) -> Self {
        let val_bytes = signed(count * VERSION_LEN + bytes);
        Self { val_count: signed(count), val_bytes, ..Self::default() }
    }

    /// Returns the statistics of a key of `key` bytes, excluding its versions.
    pub(crate) fn of_key(key: usize) -> Self {
        Self { key_count: 1, key_bytes: signed(key), ..Self::default() }
    }

    /// Returns the statistics of an intent at a key of `key` bytes.
    pub(crate) fn of_intent(key: usize, intent: &kv::Intent) -> Self {
        let value = intent.value.as_ref().map_or(0, Bytes::len);
        Self { intent_count: 1, intent_bytes: signed(key + value), ..Self::default() }
    }

    /// The total size of keys, versions and intents.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        let bytes = self.key_bytes + self.val_bytes + self.intent_bytes;
        u64::try_from(bytes).unwrap_or(0)
    }

    /// Bytes of keys and their versions, without intents.
    #[must_use]
    pub fn version_bytes(&self) -> u64 {
        u64::try_from(self.key_bytes + self.val_bytes).unwrap_or(0)
    }

    /// Bytes that a read at the present does not see: old versions, deletions, deleted keys.
    #[must_use]
    pub fn garbage_bytes(&self) -> u64 {
        let seen = self.live_bytes + self.live_count * signed(VERSION_LEN);
        u64::try_from(self.key_bytes + self.val_bytes - seen).unwrap_or(0)
    }

    /// Scales the statistics by `part / whole`, as an estimate for a part of the span.
    #[must_use]
    pub fn share(&self, part: u64, whole: u64) -> Self {
        let scaled = |sum: i64| {
            let (part, whole) = (i128::from(part.min(whole)), i128::from(whole.max(1)));
            i64::try_from(i128::from(sum) * part / whole).unwrap_or(sum)
        };
        Self {
            key_count: scaled(self.key_count),
            key_bytes: scaled(self.key_bytes),
            val_count: scaled(self.val_count),
            val_bytes: scaled(self.val_bytes),
            live_count: scaled(self.live_count),
            live_bytes: scaled(self.live_bytes),
            intent_count: scaled(self.intent_count),
            intent_bytes: scaled(self.intent_bytes),
        }
    }

    /// Converts the statistics to the form in which a leaseholder reports them.
    #[must_use]
    pub fn to_wire(&self, estimated: bool) -> kv::RangeStats {
        let sum = |sum: i64| u64::try_from(sum).unwrap_or(0);
        kv::RangeStats {
            key_count: sum(self.key_count),
            key_bytes: sum(self.key_bytes),
            val_count: sum(self.val_count),
            val_bytes: sum(self.val_bytes),
            live_count: sum(self.live_count),
            live_bytes: sum(self.live_bytes),
            intent_count: sum(self.intent_count),
            intent_bytes: sum(self.intent_bytes),
            estimated,
        }
    }
}

impl AddAssign for MvccStats {
    fn add_assign(&mut self, other: Self) {
        self.key_count += other.key_count;
        self.key_bytes += other.key_bytes;
        self.val_count += other.val_count;
        self.val_bytes += other.val_bytes;
        self.live_count += other.live_count;
        self.live_bytes += other.live_bytes;
        self.intent_count += other.intent_count;
        self.intent_bytes += other.intent_bytes;
    }
}

impl Add for MvccStats {
    type Output = Self;

    fn add(mut self, other: Self) -> Self {
        self += other;
        self
    }
}

impl Sub for MvccStats {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            key_count: self.key_count - other.key_count,
            key_bytes: self.key_bytes - other.key_bytes,
            val_count: self.val_count - other.val_count,
            val_bytes: self.val_bytes - other.val_bytes,
            live_count: self.live_count - other.live_count,
            live_bytes: self.live_bytes - other.live_bytes,
            intent_count: self.intent_count - other.intent_count,
            intent_bytes: self.intent_bytes - other.intent_bytes,
        }
    }
}

/// An incremental recount of a span's statistics, one page at a time.
#[derive(Debug)]
pub struct SpanCount {
    stats: MvccStats,
    /// The engine key spans that remain to be read, with their families.
    rest: Vec<(Family, Bytes, Bytes)>,
    /// The key whose versions are being counted, escaped and plain.
    key: Option<(Vec<u8>, Vec<u8>)>,
}

impl SpanCount {
    /// Begins to count the keys of `span`.
    #[must_use]
    pub fn new(span: &Span) -> Self {
        let (start, end) = mvcc::engine_span(span);
        let rest = vec![(Family::Lock, start.clone(), end.clone()), (Family::State, start, end)];
        Self { stats: MvccStats::default(), rest, key: None }
    }

    /// Counts up to `entries` more entries, and returns the totals once the span is done. Every
    /// call must read the same snapshot.
    pub fn advance(
        &mut self,
        reader: &impl Reader,
        entries: u64,
    ) -> Result<Option<MvccStats>, Error> {
        let mut left = entries;
        while let Some((family, start, end)) = self.rest.pop() {
            let mut resume = None;
            reader.scan(family, &start, &end, &mut |engine_key, value| {
                if left == 0 {
                    resume = Some(Bytes::copy_from_slice(engine_key));
                    return Ok(ControlFlow::Break(()));
                }
                left -= 1;
                match family {
                    Family::Lock => self.stats += lock_stats(engine_key, value)?,
                    _ => self.count_version(engine_key, value)?,
                }
                Ok(ControlFlow::Continue(()))
            })?;
            if let Some(resume) = resume {
                self.rest.push((family, resume, end));
                return Ok(None);
            }
        }
        Ok(Some(self.stats))
    }

    fn count_version(&mut self, engine_key: &[u8], value: &[u8]) -> Result<(), Error> {
        let (escaped, _) = mvcc::split_version(engine_key)?;
        let known = self.key.take().filter(|(last, _)| last == escaped);
        let is_newest = known.is_none();
        let (_, key) = self.key.insert(match known {
            Some(known) => known,
            None => (escaped.to_vec(), mvcc::unescape(escaped)?),
        });
        let value = mvcc::is_value(key, value)?.then(|| value.len().saturating_sub(1));
        self.stats += if is_newest {
            MvccStats::of_version(key.len(), NewestVersion::Absent, value)
        } else {
            MvccStats::of_versions(1, value.unwrap_or(0))
        };
        Ok(())
    }
}

fn lock_stats(engine_key: &[u8], value: &[u8]) -> Result<MvccStats, Error> {
    Ok(match lock::decode_key(engine_key)? {
        LockKey::Intent(key) => MvccStats::of_intent(key.len(), &lock::decode_intent(&key, value)?),
        LockKey::Record { .. } => MvccStats::default(),
    })
}

/// Counts a whole span at once.
pub fn count(reader: &impl Reader, span: &Span) -> Result<MvccStats, Error> {
    let mut count = SpanCount::new(span);
    loop {
        if let Some(stats) = count.advance(reader, u64::MAX)? {
            return Ok(stats);
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::Timestamp;

    use super::*;
    use crate::{Durability, Engine as _, MemoryEngine, WriteBatch};

    #[test]
    fn a_paged_count_equals_a_single_pass() {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        let at = |wall| Timestamp::new(wall, 0);
        // One key contains a byte that needs escaping.
        for (key, wall, value) in [
            (&b"a"[..], 1, Some(&b"123"[..])),
            (b"a", 2, Some(b"4")),
            (b"b\0", 1, Some(b"12")),
            (b"b\0", 2, None),
            (b"c", 3, Some(b"")),
            (b"z", 3, Some(b"not of the span")),
        ] {
            mvcc::put(&mut batch, key, at(wall), value);
        }
        let txn = Some(kv::TxnMeta { id: vec![1; 16].into(), ..kv::TxnMeta::default() });
        let intent = kv::Intent { txn, value: Some("12345".into()), ..kv::Intent::default() };
        lock::put_intent(&mut batch, b"b", &intent);
        lock::put_record(&mut batch, b"b", &[1; 16], &kv::TxnRecord::default());
        engine.write(&batch, Durability::Synced).unwrap();
        let span = Span::new("a", "y");
        let whole = count(&engine, &span).unwrap();
        let expected = MvccStats {
            key_count: 3,
            key_bytes: 4,
            val_count: 5,
            val_bytes: 5 * 12 + 6,
            live_count: 2,
            live_bytes: 3,
            intent_count: 1,
            intent_bytes: 6,
        };
        assert_eq!(whole, expected);
        // Everything except the newest versions of `a` and `c` is garbage.
        assert_eq!(whole.garbage_bytes(), 4 + 66 - 3 - 24);
        for entries in 1..9 {
            let mut pages = SpanCount::new(&span);
            let mut turns = 1;
            while pages.advance(&engine, entries).unwrap().is_none() {
                turns += 1;
            }
            assert_eq!(pages.stats, whole, "{entries} at a time");
            assert!(turns >= 7 / entries, "{turns} turns of {entries}");
        }
    }

    #[test]
    fn a_share_is_never_more_than_the_whole() {
        let whole = MvccStats { key_bytes: 1_000, val_bytes: i64::MAX, ..MvccStats::default() };
        assert_eq!(whole.share(1, 4).key_bytes, 250);
        assert_eq!(whole.share(9, 4), whole);
        assert_eq!(whole.share(0, 0), MvccStats::default());
        assert_eq!(whole.share(1, 4) + (whole - whole.share(1, 4)), whole);
    }
}
