//! Multi-version storage: the versions of keys in [`Family::State`].
//!
//! Each write of a key adds one entry. This module knows nothing of locks (see [`Family::Lock`]) or
//! transactions, and never changes or removes a version; garbage collection is in
//! [`evaluate`](crate::evaluate).
//!
//! A version's key is the escaped user key, the inverted wall time (8 bytes) and the inverted
//! logical counter (4 bytes). The versions of a key are thus adjacent, newest first, and one seek
//! finds the newest at or below a timestamp. Escaping keeps user keys in order whatever follows
//! them. A version's value is a tag byte, 1 for a value and 0 for a tombstone, followed by the
//! value.
//!
//! Invariants:
//! 1. A read at `ts` sees the newest version of each key at or below `ts`. If that version is a
//!    tombstone, the key does not exist for the read.
//! 2. Corrupt bytes are an error that names the key; they are never skipped.

use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, Span, Timestamp, encoding};

use crate::{Error, Family, Reader, ScanStep, WriteBatch};

/// The length of the timestamp suffix after the escaped user key.
pub const VERSION_LEN: usize = 12;

/// The bytes that escaping adds to most keys: the terminator, and one for each of a few zeros.
pub(crate) const ESCAPE_BYTES: usize = 8;

/// Versions of one key that a scan steps over before it seeks past them instead.
pub(crate) const STEPS_BEFORE_SEEK: usize = 16;

/// Bytes of a value that cost about as much to read as one more step.
const BYTES_PER_STEP: usize = 1 << 10;

/// After a key with a long history, a forward scan seeks past the older versions of this many
/// further keys without stepping, because hot rows are often adjacent. It then steps through a key
/// again to check whether histories are still long.
const EAGER_SEEKS: usize = 15;

const TOMBSTONE: u8 = 0;
const VALUE: u8 = 1;
const WHAT: &str = "a version of a key";

/// A version of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The commit timestamp.
    pub timestamp: Timestamp,
    /// The value; `None` for a tombstone.
    pub value: Option<Bytes>,
}

/// The engine key of the version of `key` at `timestamp`.
#[must_use]
pub fn version_key(key: &[u8], timestamp: Timestamp) -> Bytes {
    let mut out = Vec::with_capacity(key.len() + ESCAPE_BYTES + VERSION_LEN);
    encoding::escape(&mut out, key);
    push_version(&mut out, timestamp);
    out.into()
}

/// Decodes an engine key into its user key and timestamp.
pub fn decode_version_key(engine_key: &[u8]) -> Result<(Key, Timestamp), Error> {
    let (mut escaped, timestamp) = split_version(engine_key)?;
    let key = encoding::unescape(&mut escaped)
        .map_err(|error| Error::corrupt(WHAT, error.to_string()))?;
    if !escaped.is_empty() {
        return Err(Error::corrupt(WHAT, format!("trailing bytes after the key {}", Pretty(&key))));
    }
    Ok((key.into(), timestamp))
}

/// Returns the bounds of the engine keys of `span` in [`Family::State`] and [`Family::Lock`].
#[must_use]
pub fn engine_span(span: &Span) -> (Bytes, Bytes) {
    let bound = |key: &[u8]| {
        let mut out = Vec::with_capacity(key.len() + 4);
        encoding::escape(&mut out, key);
        Bytes::from(out)
    };
    if span.is_point() {
        let start = bound(&span.start);
        let end = encoding::prefix_end(&start).expect("an escaped key ends in 01");
        (start, end.into())
    } else {
        (bound(&span.start), bound(&span.end))
    }
}

/// Adds a version to `batch`; `None` is a tombstone.
pub fn put(batch: &mut WriteBatch, key: &[u8], timestamp: Timestamp, value: Option<&[u8]>) {
    let encoded = match value {
        None => Bytes::from_static(&[TOMBSTONE]),
        Some(value) => {
            let mut out = BytesMut::with_capacity(value.len() + 1);
            out.extend_from_slice(&[VALUE]);
            out.extend_from_slice(value);
            out.freeze()
        }
    };
    batch.put(Family::State, version_key(key, timestamp), encoded);
}

/// The version of `key` that a read at `timestamp` sees, tombstones included.
pub fn get_version(
    reader: &impl Reader,
    key: &[u8],
    timestamp: Timestamp,
) -> Result<Option<Version>, Error> {
    let mut bounds = Vec::with_capacity(2 * (key.len() + ESCAPE_BYTES + VERSION_LEN));
    encoding::escape(&mut bounds, key);
    let escaped = bounds.len();
    push_version(&mut bounds, timestamp);
    bounds.extend_from_within(..escaped);
    // No version has timestamp zero, so this key sorts after all versions of the user key.
    push_version(&mut bounds, Timestamp::ZERO);
    let (start, end) = bounds.split_at(escaped + VERSION_LEN);
    let Some((engine_key, value)) = reader.first_version(start, end)? else { return Ok(None) };
    let (_, timestamp) = split_version(&engine_key)?;
    let value = if is_value(key, &value)? { Some(value.slice(1..)) } else { None };
    Ok(Some(Version { timestamp, value }))
}

/// The value of `key` that a read at `timestamp` sees.
pub fn get(reader: &impl Reader, key: &[u8], timestamp: Timestamp) -> Result<Option<Bytes>, Error> {
    Ok(get_version(reader, key, timestamp)?.and_then(|version| version.value))
}

/// The newest version of `key`, tombstones included.
pub fn newest(reader: &impl Reader, key: &[u8]) -> Result<Option<Version>, Error> {
    get_version(reader, key, Timestamp::MAX)
}

/// The order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Smallest key first.
    Forward,
    /// Largest key first.
    Reverse,
}

/// A visitor's decision whether to go on, or its error.
type Flow = Result<ControlFlow<()>, Error>;

/// Visits, in order, the version of each key of `span` that a read at `timestamp` sees, tombstones
/// included. The visitor is generic, so that it is compiled into the loop over the engine's keys.
pub fn scan(
    reader: &impl Reader,
    span: &Span,
    timestamp: Timestamp,
    direction: Direction,
    visit: &mut impl FnMut(&[u8], Timestamp, Option<&[u8]>) -> Flow,
) -> Result<(), Error> {
    let (start, end) = engine_span(span);
    match direction {
        Direction::Forward => scan_forward(reader, &start, &end, timestamp, visit),
        Direction::Reverse => scan_reverse(reader, &start, end, timestamp, visit),
    }
}

/// Called with the key, timestamp and value of every version.
pub type AllVersionsVisitor<'a> =
    dyn FnMut(&[u8], Timestamp, Option<&[u8]>) -> ControlFlow<()> + 'a;

/// Visits all versions of the keys of `span`, key by key, the newest of each first.
pub fn scan_versions(
    reader: &impl Reader,
    span: &Span,
    visit: &mut AllVersionsVisitor<'_>,
) -> Result<(), Error> {
    scan_old_versions(reader, span, Timestamp::MAX, visit)
}

/// Like [`scan_versions`], but seeks past the versions above `threshold`. Of those it visits only
/// the newest of each key and at most a few more.
pub(crate) fn scan_old_versions(
    reader: &impl Reader,
    span: &Span,
    threshold: Timestamp,
    visit: &mut AllVersionsVisitor<'_>,
) -> Result<(), Error> {
    let (start, end) = engine_span(span);
    // The user key of the previous version, escaped and unescaped.
    let (mut current, mut key) = (Vec::new(), Vec::new());
    let mut steps = 0;
    reader.scan_seeking(Family::State, &start, &end, &mut |engine_key, stored, target| {
        let (escaped, version) = split_version(engine_key)?;
        if escaped != current {
            escaped.clone_into(&mut current);
            (key, steps) = (unescape(escaped)?, 0);
        }
        if visit(&key, version, stored_value(&key, stored)?).is_break() {
            return Ok(ScanStep::Stop);
        }
        steps += 1 + stored.len() / BYTES_PER_STEP;
        if version <= threshold || steps < STEPS_BEFORE_SEEK {
            return Ok(ScanStep::Next);
        }
        escaped.clone_into(target);
        push_version(target, threshold);
        Ok(ScanStep::Seek)
    })
}

/// The continuation of a reverse scan after its engine iterator is dropped.
enum ReverseScanStep {
    Done,
    SeekTo(Vec<u8>),
}

fn scan_forward(
    reader: &impl Reader,
    start: &[u8],
    end: &[u8],
    timestamp: Timestamp,
    visit: &mut impl FnMut(&[u8], Timestamp, Option<&[u8]>) -> Flow,
) -> Result<(), Error> {
    // The escaped key that the scan is at, and how many of its versions it has stepped over.
    let (mut current, mut steps) = (Vec::new(), 0);
    let mut key = Vec::new();
    let mut visited = false;
    let mut eager_seeks = 0_usize;
    reader.scan_seeking(Family::State, start, end, &mut |engine_key, value, target| {
        let (escaped, version) = split_version(engine_key)?;
        if escaped != current {
            current.clear();
            current.extend_from_slice(escaped);
            (visited, steps) = (false, 0);
        }
        if !visited && version <= timestamp {
            (visited, steps) = (true, 0);
            let flow = visit_one(&mut key, escaped, version, value, visit)?;
            return Ok(if flow.is_break() { ScanStep::Stop } else { ScanStep::Next });
        }
        steps += 1;
        let is_eager = visited && eager_seeks > 0;
        if steps < STEPS_BEFORE_SEEK && !is_eager {
            return Ok(ScanStep::Next);
        }
        if visited {
            eager_seeks = eager_seeks.checked_sub(1).unwrap_or(EAGER_SEEKS);
        }
        // Reset the count, so that a corrupt version at timestamp zero is stepped over instead of
        // being sought forever.
        steps = 0;
        target.clear();
        target.extend_from_slice(escaped);
        // Seek past the key's last version, or to its first visible one.
        push_version(target, if visited { Timestamp::ZERO } else { timestamp });
        Ok(ScanStep::Seek)
    })
}

fn scan_reverse(
    reader: &impl Reader,
    start: &[u8],
    mut end: Bytes,
    timestamp: Timestamp,
    visit: &mut impl FnMut(&[u8], Timestamp, Option<&[u8]>) -> Flow,
) -> Result<(), Error> {
    loop {
        let mut next = ReverseScanStep::Done;
        // Versions arrive oldest first, so the newest visible one is buffered until the key
        // changes.
        let mut current: Vec<u8> = Vec::new();
        let mut seen: Option<(Timestamp, Vec<u8>)> = None;
        let mut key = Vec::new();
        let mut steps = 0;
        reader.scan_reverse(Family::State, start, &end, &mut |engine_key, value| {
            let (escaped, version) = split_version(engine_key)?;
            if escaped != current {
                if let Some((version, value)) = seen.take()
                    && visit_one(&mut key, &current, version, &value, visit)?.is_break()
                {
                    return Ok(ControlFlow::Break(()));
                }
                current.clear();
                current.extend_from_slice(escaped);
                steps = 0;
            }
            if version <= timestamp {
                let (newest, bytes) = seen.get_or_insert_default();
                *newest = version;
                bytes.clear();
                bytes.extend_from_slice(value);
            }
            steps += 1;
            if steps < STEPS_BEFORE_SEEK {
                return Ok(ControlFlow::Continue(()));
            }
            // The key has many versions, so find the visible one with a forward seek.
            seen = None;
            next = ReverseScanStep::SeekTo(escaped.to_vec());
            Ok(ControlFlow::Break(()))
        })?;
        match next {
            ReverseScanStep::Done => {
                if let Some((version, value)) = seen {
                    // This is the last key, so the visitor's control flow does not matter.
                    visit_one(&mut key, &current, version, &value, visit).map(drop)?;
                }
                return Ok(());
            }
            ReverseScanStep::SeekTo(escaped) => {
                let mut first = escaped.clone();
                push_version(&mut first, timestamp);
                let mut last = escaped.clone();
                push_version(&mut last, Timestamp::ZERO);
                if let Some((engine_key, value)) = reader.first_version(&first, &last)? {
                    let (escaped, version) = split_version(&engine_key)?;
                    if visit_one(&mut key, escaped, version, &value, visit)?.is_break() {
                        return Ok(());
                    }
                }
                end = escaped.into();
            }
        }
    }
}

/// Visits one version. `room` is a scratch buffer for the unescaped user key.
#[inline(always)]
fn visit_one(
    room: &mut Vec<u8>,
    escaped: &[u8],
    version: Timestamp,
    value: &[u8],
    visit: &mut impl FnMut(&[u8], Timestamp, Option<&[u8]>) -> Flow,
) -> Flow {
    let key = encoding::unescaped(escaped, room)
        .map_err(|error| Error::corrupt(WHAT, error.to_string()))?;
    let value = if is_value(key, value)? { value.get(1..) } else { None };
    visit(key, version, value)
}

pub(crate) fn unescape(escaped: &[u8]) -> Result<Vec<u8>, Error> {
    let mut rest = escaped;
    encoding::unescape(&mut rest).map_err(|error| Error::corrupt(WHAT, error.to_string()))
}

pub(crate) fn push_version(out: &mut Vec<u8>, timestamp: Timestamp) {
    out.extend_from_slice(&(!timestamp.wall_nanos).to_be_bytes());
    out.extend_from_slice(&(!timestamp.logical).to_be_bytes());
}

#[inline]
pub(crate) fn split_version(engine_key: &[u8]) -> Result<(&[u8], Timestamp), Error> {
    let short = || Error::corrupt(WHAT, format!("a key of {} bytes", engine_key.len()));
    let (rest, logical) = engine_key.split_last_chunk::<4>().ok_or_else(short)?;
    let (escaped, wall) = rest.split_last_chunk::<8>().ok_or_else(short)?;
    let timestamp = Timestamp::new(!u64::from_be_bytes(*wall), !u32::from_be_bytes(*logical));
    Ok((escaped, timestamp))
}

/// The value in the `stored` bytes of a version of `key`; `None` for a tombstone.
pub fn stored_value<'a>(key: &[u8], stored: &'a [u8]) -> Result<Option<&'a [u8]>, Error> {
    Ok(if is_value(key, stored)? { stored.get(1..) } else { None })
}

#[inline]
pub(crate) fn is_value(key: &[u8], value: &[u8]) -> Result<bool, Error> {
    match value.split_first() {
        Some((&VALUE, _)) => Ok(true),
        Some((&TOMBSTONE, [])) => Ok(false),
        _ => Err(Error::corrupt(WHAT, format!("the value of {} has no known form", Pretty(key)))),
    }
}
