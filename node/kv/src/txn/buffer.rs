//! The write buffer: the writes of a transaction that have not been sent yet.
//!
//! The buffer is an ordered map from each key to the transaction's writes, and is overlaid on the
//! results of its reads. It does no I/O.
//!
//! ```text
//! put, insert, delete ─▶ key: [(sequence, value), ...] ─▶ requests in key order
//!                           │         ▲
//!         get, scan: newest ┘         └ rollback_to drops the writes above a sequence
//! ```
//!
//! Several writes to one key combine as follows:
//!
//! | first | second | sent |
//! |---|---|---|
//! | nothing | insert | put if absent |
//! | insert | put | put if absent, with the later value |
//! | insert | delete | put if absent, then delete: the key must still have been absent |
//! | put | insert | rejected: the key exists |
//! | delete | insert | put |
//!
//! Invariants:
//! 1. A read of the transaction sees its own newest write to each key.
//! 2. A rollback to a savepoint leaves exactly the writes made before it.
//! 3. Only the first write to a key decides whether the key must be absent.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use crdb_proto::kv::{
    ConditionalPutRequest, DeleteRequest, KeyValue, PutRequest, Request, ScanRequest, ScanResponse,
    Span, request,
};

use crate::Limits;

/// The bytes charged for each write in addition to its key and value.
const OVERHEAD: usize = 32;

/// The buffered writes by key; see the module documentation.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteBuffer {
    entries: BTreeMap<Bytes, Entry>,
    /// Bytes of keys and values held.
    bytes: usize,
    /// The sequence number and reference count of each savepoint, ascending. Writes at or below a
    /// savepoint are kept for it.
    kept: Vec<(u32, u32)>,
}

#[derive(Debug, Clone)]
struct Entry {
    /// The first write to the key was an insert.
    absent: bool,
    /// Oldest first, never empty; `None` is a deletion.
    writes: Vec<(u32, Option<Bytes>)>,
}

impl Entry {
    fn newest(&self) -> Option<&Bytes> {
        self.writes.last().and_then(|(_, value)| value.as_ref())
    }
}

/// Copies a key for long-term storage. The original may be a slice that keeps a response with a
/// thousand rows alive.
pub(super) fn detach(key: &Bytes) -> Bytes {
    Bytes::copy_from_slice(key)
}

fn size(key: &Bytes, value: Option<&Bytes>) -> usize {
    key.len() + value.map_or(0, Bytes::len) + OVERHEAD
}

impl WriteBuffer {
    /// Whether nothing is buffered.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The approximate size of the buffer in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of keys written.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The first key written.
    pub(crate) fn first_key(&self) -> Option<&Bytes> {
        self.entries.keys().next()
    }

    /// Writes a value, or deletes the key.
    pub(crate) fn write(&mut self, key: Bytes, value: Option<Bytes>, sequence: u32) {
        self.push(key, value, sequence, false);
    }

    /// Writes a value to a key that must not exist. Fails with the existing value if the buffer has
    /// one.
    pub(crate) fn insert(&mut self, key: Bytes, value: Bytes, sequence: u32) -> Result<(), Bytes> {
        if let Some(exists) = self.entries.get(&key).and_then(Entry::newest) {
            return Err(exists.clone());
        }
        self.push(key, Some(value), sequence, true);
        Ok(())
    }

    fn push(&mut self, key: Bytes, value: Option<Bytes>, sequence: u32, insert: bool) {
        self.bytes += size(&key, value.as_ref());
        let Some(entry) = self.entries.get_mut(&key) else {
            let entry = Entry { absent: insert, writes: vec![(sequence, value)] };
            self.entries.insert(detach(&key), entry);
            return;
        };
        // No savepoint needs the writes made since the latest savepoint.
        let kept = self.kept.last().map_or(0, |(latest, _)| *latest);
        while let Some((_, old)) = entry.writes.pop_if(|(at, _)| *at > kept) {
            self.bytes -= size(&key, old.as_ref());
        }
        entry.writes.push((sequence, value));
    }

    /// Registers a savepoint at `sequence`, the latest sequence number, so that earlier writes are
    /// kept.
    pub(crate) fn register_savepoint(&mut self, sequence: u32) {
        match self.kept.last_mut() {
            Some((latest, count)) if *latest >= sequence => *count += 1,
            _ => self.kept.push((sequence, 1)),
        }
    }

    /// Releases one savepoint at `sequence`. Writes that no savepoint needs are dropped when their
    /// key is written again.
    pub(crate) fn release(&mut self, sequence: u32) {
        let Ok(at) = self.kept.binary_search_by_key(&sequence, |(kept, _)| *kept) else { return };
        if let Some((_, count)) = self.kept.get_mut(at) {
            *count -= 1;
            if *count == 0 {
                self.kept.remove(at);
            }
        }
    }

    /// The sequences of the savepoints, ascending.
    pub(crate) fn savepoints(&self) -> Vec<u32> {
        self.kept.iter().map(|(kept, _)| *kept).collect()
    }

    /// Drops the writes above the savepoint at `sequence`, which stays registered.
    pub(crate) fn rollback_to(&mut self, sequence: u32) {
        let mut bytes = 0;
        self.entries.retain(|key, entry| {
            entry.writes.retain(|(at, _)| *at <= sequence);
            bytes += entry.writes.iter().map(|(_, v)| size(key, v.as_ref())).sum::<usize>();
            !entry.writes.is_empty()
        });
        self.bytes = bytes;
        self.kept.retain(|(kept, _)| *kept <= sequence);
        if self.kept.last().is_none_or(|(latest, _)| *latest < sequence) {
            self.kept.push((sequence, 1));
        }
    }

    /// Returns the buffered write to `key`: `None` if there is none, `Some(None)` for a deletion.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        self.entries.get(key).map(Entry::newest)
    }

    /// Lists the keys of a span that have a write above `sequence`.
    pub(crate) fn keys_written_after(&self, sequence: u32, start: &[u8], end: &[u8]) -> Vec<Bytes> {
        let is_newer = |entry: &Entry| entry.writes.last().is_some_and(|(at, _)| *at > sequence);
        self.range(start, end).filter(|(_, it)| is_newer(it)).map(|(key, _)| key.clone()).collect()
    }

    /// Whether a key of the span was written.
    pub(crate) fn has_write_in(&self, start: &[u8], end: &[u8]) -> bool {
        start < end && self.range(start, end).next().is_some()
    }

    fn range<'a>(
        &'a self,
        start: &'a [u8],
        end: &'a [u8],
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Entry)> {
        self.entries.range::<[u8], _>((Bound::Included(start), Bound::Excluded(end)))
    }

    /// Overlays the buffer on the response to `scan`, which was sent without `count_only`. The
    /// result respects the limits of `scan`. It may have a resume span even with fewer than
    /// `max_rows` rows.
    pub(crate) fn overlay(&self, scan: &ScanRequest, read: ScanResponse) -> ScanResponse {
        // The response covers the scan's span up to its resume span.
        let (mut start, mut end) = (scan.start.clone(), scan.end.clone());
        match &read.resume {
            Some(resume) if scan.reverse => start = resume.end.clone(),
            Some(resume) => end = resume.start.clone(),
            None => {}
        }
        let mut merged = OverlayScan { scan, out: ScanResponse::default(), bytes: 0, cut: None };
        if start < end {
            let own = self.range(&start, &end);
            if scan.reverse {
                merged.merge(read.rows, own.rev(), |a, b| a > b);
            } else {
                merged.merge(read.rows, own, |a, b| a < b);
            }
        } else {
            merged.merge(read.rows, std::iter::empty(), |a, b| a < b);
        }
        let OverlayScan { mut out, cut, .. } = merged;
        out.resume = match cut {
            None => read.resume,
            Some(key) if scan.reverse => Some(Span {
                start: scan.start.clone(),
                end: crdb_keys::encoding::next_key(&key).into(),
            }),
            Some(key) => Some(Span { start: key, end: scan.end.clone() }),
        };
        out
    }

    /// The keys written, in order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.entries.keys()
    }

    /// Returns the requests for the final value of each key, in key order.
    pub(crate) fn requests(&self) -> Vec<Request> {
        let mut requests = Vec::with_capacity(self.entries.len());
        for (key, entry) in &self.entries {
            add_write(&mut requests, key, entry.newest(), entry.absent);
        }
        requests
    }

    /// Returns the final value of each key in batches of limited size, all with one sequence
    /// number.
    pub(crate) fn final_batches(&self, sequence: u32, limits: &Limits) -> Vec<IntentBatch> {
        let mut chunks = BatchBuilder::default();
        for (key, entry) in &self.entries {
            let newest = entry.newest();
            let requests = chunks.batch_with_capacity(size(key, newest), limits);
            add_write(requests, key, newest, entry.absent);
        }
        chunks.into_batches(sequence).collect()
    }

    /// Returns all writes that a savepoint may need, oldest first, in batches of limited size. The
    /// writes between two savepoints share the sequence number of the latest one.
    pub(crate) fn batches(&self, limits: &Limits) -> Vec<IntentBatch> {
        let mut levels: BTreeMap<usize, (u32, BatchBuilder)> = BTreeMap::new();
        for (key, entry) in &self.entries {
            let mut absent = entry.absent;
            let level_of = |sequence| self.kept.partition_point(|(kept, _)| *kept < sequence);
            for writes in entry.writes.chunk_by(|(a, _), (b, _)| level_of(*a) == level_of(*b)) {
                let Some((newest, _)) = writes.last() else { continue };
                let (latest, chunks) = levels.entry(level_of(*newest)).or_default();
                *latest = (*latest).max(*newest);
                let bytes = writes.iter().map(|(_, value)| size(key, value.as_ref())).sum();
                let requests = chunks.batch_with_capacity(bytes, limits);
                for (_, value) in writes {
                    add_write(requests, key, value.as_ref(), std::mem::take(&mut absent));
                }
            }
        }
        levels.into_values().flat_map(|(sequence, chunks)| chunks.into_batches(sequence)).collect()
    }

    /// Drops the writes up to `sequence`, which have been sent.
    pub(crate) fn drop_sent(&mut self, sequence: u32) {
        let mut bytes = 0;
        self.entries.retain(|key, entry| {
            entry.absent &= entry.writes.first().is_none_or(|(first, _)| *first > sequence);
            entry.writes.retain(|(at, _)| *at > sequence);
            bytes += entry.writes.iter().map(|(_, v)| size(key, v.as_ref())).sum::<usize>();
            !entry.writes.is_empty()
        });
        self.bytes = bytes;
    }

    /// Forgets all writes, not the savepoints.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }
}

/// Writes that are sent together.
#[derive(Debug, PartialEq)]
pub(crate) struct IntentBatch {
    /// The sequence number of all writes in the batch.
    pub(crate) sequence: u32,
    /// Whether this is the last batch with this sequence number.
    pub(crate) last: bool,
    /// The requests, in key order.
    pub(crate) requests: Vec<Request>,
}

/// A builder for the batches of one sequence number.
#[derive(Default)]
struct BatchBuilder {
    full: Vec<Vec<Request>>,
    last: Vec<Request>,
    /// The size of the last batch. `keys` is its number of keys.
    bytes: usize,
    keys: usize,
}

impl BatchBuilder {
    fn into_batches(self, sequence: u32) -> impl Iterator<Item = IntentBatch> {
        let full = self.full.into_iter();
        let full = full.map(move |requests| IntentBatch { sequence, last: false, requests });
        full.chain([IntentBatch { sequence, last: true, requests: self.last }])
    }

    /// Returns the batch for the next key, whose writes take `bytes`. The writes to one key stay in
    /// one batch, because a second batch with the same sequence number would count as a replay.
    fn batch_with_capacity(&mut self, bytes: usize, limits: &Limits) -> &mut Vec<Request> {
        let full = self.bytes + bytes > limits.flush_bytes || self.keys >= limits.flush_keys;
        if full && !self.last.is_empty() {
            self.full.push(std::mem::take(&mut self.last));
            (self.bytes, self.keys) = (0, 0);
        }
        self.bytes += bytes;
        self.keys += 1;
        &mut self.last
    }
}

/// Appends the one or two requests that write a key.
fn add_write(requests: &mut Vec<Request>, key: &Bytes, value: Option<&Bytes>, absent: bool) {
    let key = key.clone();
    let mut add = |kind| requests.push(Request { kind: Some(kind) });
    match (value.cloned(), absent) {
        (Some(value), true) => {
            add(request::Kind::ConditionalPut(ConditionalPutRequest { key, value, expected: None }))
        }
        (Some(value), false) => add(request::Kind::Put(PutRequest { key, value })),
        (None, absent) => {
            if absent {
                // The key was inserted and deleted again, but must still have been absent.
                add(request::Kind::ConditionalPut(ConditionalPutRequest {
                    key: key.clone(),
                    value: Bytes::new(),
                    expected: None,
                }));
            }
            add(request::Kind::Delete(DeleteRequest { key }));
        }
    }
}

/// A scan response that is being merged with the buffer.
struct OverlayScan<'a> {
    scan: &'a ScanRequest,
    out: ScanResponse,
    bytes: u64,
    /// The first key beyond the scan's limits.
    cut: Option<Bytes>,
}

impl OverlayScan<'_> {
    fn merge<'a>(
        &mut self,
        read: Vec<KeyValue>,
        own: impl Iterator<Item = (&'a Bytes, &'a Entry)>,
        comes_first: fn(&[u8], &[u8]) -> bool,
    ) {
        let mut own = own.peekable();
        for row in read {
            while let Some((key, entry)) = own.next_if(|(key, _)| comes_first(key, &row.key)) {
                if !self.add_buffered(key, entry) {
                    return;
                }
            }
            let more = match own.next_if(|(key, _)| **key == row.key) {
                Some((key, entry)) => self.add_buffered(key, entry),
                None => self.add(row.key, row.value),
            };
            if !more {
                return;
            }
        }
        for (key, entry) in own {
            if !self.add_buffered(key, entry) {
                return;
            }
        }
    }

    fn add_buffered(&mut self, key: &Bytes, entry: &Entry) -> bool {
        match entry.newest() {
            Some(value) => self.add(key.clone(), value.clone()),
            None => true,
        }
    }

    /// Adds a row, or returns `false` if the scan's limits are reached.
    fn add(&mut self, key: Bytes, value: Bytes) -> bool {
        let full = |limit: u64, have: u64| limit != 0 && have >= limit;
        if full(self.scan.max_rows, self.out.count) || full(self.scan.max_bytes, self.bytes) {
            self.cut = Some(key);
            return false;
        }
        self.out.count += 1;
        if !self.scan.count_only {
            self.bytes += (key.len() + value.len()) as u64;
            self.out.rows.push(KeyValue { key, value });
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffered_key_does_not_keep_its_response_alive() {
        let answer = Bytes::from(vec![7; 1000]);
        let mut buffer = WriteBuffer::default();
        buffer.write(answer.slice(10..20), None, 1);
        assert!(answer.is_unique() && buffer.get(&[7; 10]).is_some());
    }
}
