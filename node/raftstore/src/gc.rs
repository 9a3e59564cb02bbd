//! Garbage collection of versions, as a command of the range.
//!
//! What goes is decided by the evaluation of the request, from the leaseholder's state, and
//! replicated as a write; with it goes the threshold, which is published before the versions are
//! removed. A threshold lies below what is closed: no version may appear at or below it any more,
//! or one could come back to light once the deletion above it is gone.

use bytes::Bytes;
use crdb_keys::{Access, Key, Span};
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{self, BatchRequest, GcRequest};
use crdb_storage::evaluate::kv_error;

use crate::command::{Gc, Kind as CommandKind};
use crate::handle::ReplicaHandle;

/// The request to collect garbage that `batch` is.
fn of(batch: &BatchRequest) -> Option<&GcRequest> {
    let [request] = batch.requests.as_slice() else { return None };
    match &request.kind {
        Some(Kind::Gc(gc)) => Some(gc),
        _ => None,
    }
}

/// Whether `batch` collects garbage.
pub(crate) fn collects(batch: &BatchRequest) -> bool {
    of(batch).is_some()
}

/// The latches of a collection whose request names `spans`.
///
/// One keeps the collections of a range apart, so that no version counts as removed twice; it is on
/// a key that no range holds. The read latch on the first key is left out: a collection resumes at
/// a key with many versions, whose writes would wait for every command.
pub(crate) fn latches(spans: &[(Span, Access)]) -> Vec<(Span, Access)> {
    let removed = spans.iter().filter(|(_, access)| *access == Access::Write).cloned();
    removed.chain([(Span::point(Key::new()), Access::Write)]).collect()
}

/// What is wrong with `batch` if it collects garbage.
pub(crate) fn check(replica: &ReplicaHandle, batch: &BatchRequest) -> Option<Box<kv::Error>> {
    let invalid =
        |message: &str| Some(Box::new(kv_error(ErrorKind::Invalid(kv::Invalid {}), message)));
    let Some(gc) = of(batch) else {
        let among = batch.requests.iter().any(|r| matches!(r.kind, Some(Kind::Gc(_))));
        return if among { invalid("garbage is collected alone") } else { None };
    };
    let descriptor = replica.descriptor();
    if gc.start < descriptor.start_key || gc.end > descriptor.end_key {
        return invalid("garbage is collected in one range");
    }
    let Some(threshold) = gc.threshold.map(crdb_keys::Timestamp::from) else {
        return invalid("garbage collection needs a threshold");
    };
    let closed = replica.writes.closed().max(replica.history.closed());
    if threshold > closed {
        let message = format!("{threshold} is not closed yet, {closed} is");
        let kind = ErrorKind::Unavailable(kv::Unavailable {});
        return Some(Box::new(kv_error(kind, message)));
    }
    None
}

/// The command with the effect `effect` of `batch`.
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
