//! MVCC garbage collection as a replicated command.
//!
//! The leaseholder evaluates the request to decide which versions to remove, and replicates the
//! removal as a write batch. The command also carries the new GC threshold, which is published
//! before the versions are removed. The threshold may not exceed the closed timestamp: otherwise a
//! version could be written below a deletion tombstone and reappear once that tombstone is
//! collected.

use bytes::Bytes;
use crdb_keys::{Access, Key, Span};
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{self, BatchRequest, GcRequest};
use crdb_storage::evaluate::kv_error;

use crate::command::{Gc, Kind as CommandKind};
use crate::handle::ReplicaHandle;

/// Returns the GC request in `batch`, if that is the batch's only request.
fn of(batch: &BatchRequest) -> Option<&GcRequest> {
    let [request] = batch.requests.as_slice() else { return None };
    match &request.kind {
        Some(Kind::Gc(gc)) => Some(gc),
        _ => None,
    }
}

/// Whether `batch` collects garbage.
pub(crate) fn is_gc_batch(batch: &BatchRequest) -> bool {
    of(batch).is_some()
}

/// Returns the latches for a GC request that declares `spans`.
///
/// A latch on the empty key, which no range holds, serializes the GC requests of a range, so that
/// no version is subtracted from the statistics twice. The read latch on the first key is omitted:
/// GC resumes at a key with many versions, whose writers would wait for every GC command.
pub(crate) fn latches(spans: &[(Span, Access)]) -> Vec<(Span, Access)> {
    let removed = spans.iter().filter(|(_, access)| *access == Access::Write).cloned();
    removed.chain([(Span::point(Key::new()), Access::Write)]).collect()
}

/// Validates the GC request in `batch`, if there is one, and returns the error if it is invalid.
pub(crate) fn check(replica: &ReplicaHandle, batch: &BatchRequest) -> Option<Box<kv::Error>> {
    let invalid =
        |message: &str| Some(Box::new(kv_error(ErrorKind::Invalid(kv::Invalid {}), message)));
    let Some(gc) = of(batch) else {
        let among = batch.requests.iter().any(|r| matches!(r.kind, Some(Kind::Gc(_))));
        return if among {
            invalid("a garbage collection request must be alone in its batch")
        } else {
            None
        };
    };
    let descriptor = replica.descriptor();
    if gc.start < descriptor.start_key || gc.end > descriptor.end_key {
        return invalid("a garbage collection request must not span ranges");
    }
    // The threshold applies to the whole range, but was chosen without the keys of a later merge.
    let known = batch.header.as_ref().map_or(0, |header| header.range_generation);
    if descriptor.end_generation > 0 && (1..descriptor.generation).contains(&known) {
        let mismatch = kv::RangeMismatch { descriptors: vec![(*descriptor).clone()] };
        let message = "the range has changed since its GC threshold was chosen";
        return Some(Box::new(kv_error(ErrorKind::RangeMismatch(mismatch), message)));
    }
    let Some(threshold) = gc.threshold.map(crdb_keys::Timestamp::from) else {
        return invalid("garbage collection needs a threshold");
    };
    let closed = replica.writes.closed().max(replica.closed_timestamps.closed());
    if threshold > closed {
        let message =
            format!("the GC threshold {threshold} is above the closed timestamp {closed}");
        let kind = ErrorKind::Unavailable(kv::Unavailable {});
        return Some(Box::new(kv_error(kind, message)));
    }
    None
}

/// Wraps the encoded write batch `effect` in a GC command or a plain write, according to `batch`.
pub(crate) fn command(batch: &BatchRequest, effect: Bytes) -> CommandKind {
    match of(batch).and_then(|gc| gc.threshold) {
        Some(threshold) => CommandKind::Gc(Gc { threshold, batch: effect }),
        None => CommandKind::Write(effect),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::task::Waker;

    use crdb_concurrency::{Latches, Limits};
    use crdb_storage::evaluate::latch_spans;

    use super::*;

    #[test]
    fn a_collection_blocks_splits_and_writes_to_the_keys_it_removes_but_no_other_writes() {
        let clear = vec![kv::Span { start: "c".into(), end: "f".into() }];
        let gc = GcRequest { start: "a".into(), end: "z".into(), clear, ..GcRequest::default() };
        let requests = vec![kv::Request { kind: Some(Kind::Gc(gc)) }];
        let spans = latches(&latch_spans(&BatchRequest { header: None, requests }));
        let table = Arc::new(Latches::new(&Limits::default()));
        let _collection = table.acquire(&spans);
        let may_write = |key: &'static str| {
            table.acquire(&[(Span::point(key), Access::Write)]).is_granted(Waker::noop())
        };
        assert_eq!(["a", "c", "d", "f"].map(may_write), [true, false, false, true]);
        assert!(!table.acquire(&latches(&[])).is_granted(Waker::noop()));
        let table = Arc::new(Latches::new(&Limits::default()));
        let _scan = table.acquire(&latches(&[]));
        assert!(!table.acquire_all().is_granted(Waker::noop()));
    }
}
