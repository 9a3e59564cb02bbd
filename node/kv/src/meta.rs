//! Updates a range's entry in the meta range, and fetches a descriptor from its leaseholder.

use bytes::Bytes;
use crdb_keys::encoding::next_key;
use crdb_keys::{Key, Span, layout};
use crdb_proto::kv::{
    self, BatchRequest, DeleteRequest, KeyValue, PutRequest, RangeDescriptor, RangeStatusRequest,
    RangeStatusResponse, Request, ScanRequest, ValidateRequest, request, response,
};
use prost::Message as _;

use crate::resume_span::ResumeSpan;
use crate::{SendError, Sender};

/// Writes the meta entry of a range and deletes those of the boundaries that merges have removed
/// from it, unless an entry for some of its keys has a later generation.
///
/// The write is idempotent, so the caller retries after an error. It validates the entries that it
/// has read, so a late writer cannot bring back the entry of a range that has merged since.
pub async fn update_meta(
    sender: &dyn Sender,
    descriptor: &RangeDescriptor,
) -> Result<(), SendError> {
    let key = layout::meta_key(&descriptor.end_key);
    let (mut span, since, entries) = read_entries(sender, descriptor).await?;
    let mut writes = Vec::new();
    let mut is_written = false;
    for entry in entries {
        // An entry that cannot be read is replaced.
        let known = RangeDescriptor::decode(entry.value).unwrap_or_default();
        if known.generation > descriptor.generation && known.start_key < descriptor.end_key {
            return Ok(());
        }
        if entry.key < key {
            writes.push(request::Kind::Delete(DeleteRequest { key: entry.key }));
        } else {
            is_written = entry.key == key && known.generation == descriptor.generation;
            span.end = next_key(&entry.key).into();
        }
    }
    if !is_written {
        let value = Bytes::from(descriptor.encode_to_vec());
        writes.push(request::Kind::Put(PutRequest { key, value }));
    }
    if writes.is_empty() {
        return Ok(());
    }
    let validate = ValidateRequest { spans: vec![span.into()], since, may_stop: false };
    let kinds = [request::Kind::Validate(validate)].into_iter().chain(writes);
    let requests = kinds.map(|kind| Request { kind: Some(kind) }).collect();
    sender.send(BatchRequest { header: None, requests }).await.map(|_| ())
}

/// Reads the entries of the ranges that end inside `range`, and the one after them. Also returns
/// the span in which it searched, and the timestamp of its first read.
async fn read_entries(
    sender: &dyn Sender,
    range: &RangeDescriptor,
) -> Result<(Span, Option<kv::Timestamp>, Vec<KeyValue>), SendError> {
    let (span, last) =
        (layout::meta_lookup_span(&range.start_key), layout::meta_key(&range.end_key));
    let (mut start, mut since, mut entries) = (span.start.clone(), None, Vec::<KeyValue>::new());
    while entries.last().is_none_or(|entry| entry.key < last) {
        let scan = ScanRequest { start, end: span.end.clone(), max_rows: 1, ..<_>::default() };
        let mut found = sender.send(batch(request::Kind::Scan(scan))).await?;
        since = since.or(found.read_timestamp);
        let Some(response::Kind::Scan(mut page)) = found.responses.pop().and_then(|it| it.kind)
        else {
            return Err(SendError::Invalid { message: "the response has no meta entries".into() });
        };
        entries.extend(page.rows);
        let ResumeSpan::Remaining(rest) = ResumeSpan::take(&mut page.resume) else { break };
        start = rest.start;
    }
    Ok((span, since, entries))
}

/// Fetches the descriptor of the range that holds `key` from its leaseholder. Unlike the meta
/// entry, it is authoritative.
pub async fn fetch_descriptor(
    sender: &dyn Sender,
    key: &Key,
) -> Result<RangeDescriptor, SendError> {
    let status = RangeStatusRequest { key: key.clone(), ..RangeStatusRequest::default() };
    let mut answer = sender.send(batch(request::Kind::RangeStatus(status))).await?;
    match answer.responses.pop().and_then(|response| response.kind) {
        Some(response::Kind::RangeStatus(RangeStatusResponse {
            descriptor: Some(range), ..
        })) => Ok(range),
        _ => Err(SendError::Invalid { message: "the response has no range status".into() }),
    }
}

fn batch(kind: request::Kind) -> BatchRequest {
    BatchRequest { header: None, requests: vec![Request { kind: Some(kind) }] }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use crdb_keys::hlc::{Clock, ManualClock};
    use crdb_proto::kv::GetRequest;

    use super::*;
    use crate::local::LocalSender;

    #[tokio::test(start_paused = true)]
    async fn an_entry_is_replaced_by_later_generations_only() {
        let wall = Arc::new(ManualClock::new(1_000));
        let sender = LocalSender::new(Clock::new(wall, Duration::from_nanos(500)));
        let descriptor = |generation, range_id| RangeDescriptor {
            range_id,
            start_key: Bytes::from_static(b"\x05a"),
            end_key: Bytes::from_static(b"\x05b"),
            generation,
            ..RangeDescriptor::default()
        };
        for (generation, range_id, expected) in [(3, 1, 1), (3, 2, 1), (2, 3, 1), (4, 4, 4)] {
            update_meta(&sender, &descriptor(generation, range_id)).await.unwrap();
            let get = GetRequest { key: layout::meta_key(b"\x05b"), ..GetRequest::default() };
            let mut found = sender.send(batch(request::Kind::Get(get))).await.unwrap();
            let stored = match found.responses.remove(0).kind {
                Some(response::Kind::Get(get)) => get.value.unwrap(),
                other => panic!("not a get: {other:?}"),
            };
            assert_eq!(RangeDescriptor::decode(stored).unwrap().range_id, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_merge_removes_the_entries_inside_it_for_good() {
        let wall = Arc::new(ManualClock::new(1_000));
        let sender = LocalSender::new(Clock::new(wall, Duration::from_nanos(500)));
        let range = |span: &str, generation| {
            let (start, end) = span.split_at(1);
            let (start_key, end_key) = (format!("\x05{start}").into(), format!("\x05{end}").into());
            RangeDescriptor { range_id: 9, start_key, end_key, generation, ..<_>::default() }
        };
        let update = async |span, generation| {
            update_meta(&sender, &range(span, generation)).await.unwrap();
            let (.., entries) = read_entries(&sender, &range("az", 0)).await.unwrap();
            let stored = entries.into_iter().map(|it| RangeDescriptor::decode(it.value).unwrap());
            stored.map(|it| it.generation).collect::<Vec<_>>()
        };
        update("mz", 4).await;
        update("af", 3).await;
        assert_eq!(update("fm", 5).await, [3, 5, 4]);
        assert_eq!(update("az", 7).await, [7]);
        // Late writers, and then the two sides of a new split.
        assert_eq!((update("af", 3).await, update("am", 6).await), (vec![7], vec![7]));
        assert_eq!((update("ah", 8).await, update("hz", 8).await), (vec![8, 7], vec![8, 8]));
    }
}
