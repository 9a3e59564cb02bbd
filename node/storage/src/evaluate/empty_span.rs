//! Finds the empty span into which a batch loads its rows.
//!
//! A write looks up the intent and the newest version of its key. A load in key order finds
//! neither for any key, which two seeks can show for a whole batch.

use crdb_keys::{Span, encoding};
use crdb_proto::kv::{BatchRequest, request};

use crate::stats::SpanCount;
use crate::{Error, Reader};

/// Returns the span of the batch's puts, if there are at least `puts_min` and it stores nothing.
pub(super) fn find(
    reader: &impl Reader,
    batch: &BatchRequest,
    puts_min: usize,
) -> Result<Option<Span>, Error> {
    let keys = batch.requests.iter().filter_map(|request| match &request.kind {
        Some(request::Kind::Put(put)) => Some(&put.key),
        Some(request::Kind::ConditionalPut(put)) => Some(&put.key),
        _ => None,
    });
    if keys.clone().count() < puts_min {
        return Ok(None);
    }
    let (Some(first), Some(last)) = (keys.clone().min(), keys.max()) else { return Ok(None) };
    let span = Span::new(first.clone(), encoding::next_key(last));
    // A count with a budget of zero entries finishes only if the span is empty.
    Ok(SpanCount::new(&span).advance(reader, 0)?.map(|_| span))
}

#[cfg(test)]
mod tests {
    use crdb_keys::Timestamp;
    use crdb_proto::kv;

    use super::*;
    use crate::{Durability, Engine as _, MemoryEngine, WriteBatch, lock, mvcc};

    fn puts(keys: &[&'static str]) -> BatchRequest {
        let put = |key: &&'static str| kv::PutRequest { key: (*key).into(), ..<_>::default() };
        let request = |key| kv::Request { kind: Some(request::Kind::Put(put(key))) };
        BatchRequest { requests: keys.iter().map(request).collect(), ..<_>::default() }
    }

    #[test]
    fn a_version_a_deletion_or_an_intent_in_the_span_rules_it_out() {
        let writes: [fn(&mut WriteBatch, &[u8]); 3] = [
            |batch, key| mvcc::put(batch, key, Timestamp::new(1, 0), Some(b"v")),
            |batch, key| mvcc::put(batch, key, Timestamp::new(1, 0), None),
            |batch, key| lock::put_intent(batch, key, &kv::Intent::default()),
        ];
        let stored = [("a", true), ("b", false), ("c", false), ("d", false), ("d\0", true)];
        for write in writes {
            for (key, is_empty) in stored {
                let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
                write(&mut batch, key.as_bytes());
                engine.write(&batch, Durability::Buffered).unwrap();
                let found = find(&engine, &puts(&["d", "b"]), 2).unwrap();
                assert_eq!(found, is_empty.then(|| Span::new("b", "d\0")), "{key:?}");
                assert_eq!(find(&engine, &puts(&["d", "b"]), 3).unwrap(), None);
            }
        }
    }
}
