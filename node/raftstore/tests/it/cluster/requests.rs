//! Builders for test requests, and formatting of their responses.

use bytes::Bytes;
use crdb_keys::{Timestamp, layout};
use crdb_proto::kv::{
    self, BatchHeader, BatchRequest, BatchResponse, RangeDescriptor, Request, request,
};

use super::Cluster;

/// The key of a table row called `name`.
pub(crate) fn key(name: &str) -> Bytes {
    let mut key = layout::table_prefix(100);
    key.extend_from_slice(name.as_bytes());
    key.into()
}

pub(crate) fn batch(kinds: Vec<request::Kind>) -> BatchRequest {
    BatchRequest {
        header: Some(BatchHeader { range_id: 4, ..BatchHeader::default() }),
        requests: kinds.into_iter().map(|kind| Request { kind: Some(kind) }).collect(),
    }
}

pub(crate) fn put(name: &str, value: &str) -> BatchRequest {
    let put = kv::PutRequest { key: key(name), value: Bytes::copy_from_slice(value.as_bytes()) };
    batch(vec![request::Kind::Put(put)])
}

/// Starts `count` concurrent writes of 500 bytes each, and returns their rows and call ids.
pub(crate) fn puts(cluster: &mut Cluster, holder: u32, count: usize) -> Vec<(String, u64)> {
    (0..count)
        .map(|n| {
            let name = format!("k{n}");
            let call = cluster.call(holder, put(&name, &"z".repeat(500)));
            (name, call)
        })
        .collect()
}

/// Splits at the row `name`.
pub(crate) fn split(name: &str, range: u64, sticky_until: Option<u64>) -> BatchRequest {
    batch(vec![request::Kind::Split(kv::SplitRequest {
        key: key(name),
        new_range_id: range,
        sticky_until: sticky_until
            .map(|secs| kv::Timestamp { wall_nanos: secs * 1_000_000_000, logical: 0 }),
    })])
}

pub(crate) fn unsplit(name: &str) -> BatchRequest {
    batch(vec![request::Kind::Unsplit(kv::UnsplitRequest { key: key(name) })])
}

/// Builds a request to merge the range that starts at the row `name`, as `node` knows both ranges.
pub(crate) fn merge(cluster: &Cluster, node: u32, name: &str) -> BatchRequest {
    let (key, ranges) = (key(name), cluster.handle(node).spans());
    let left_generation = ranges.iter().find(|it| it.end_key == key).unwrap().generation;
    let right_generation = ranges.iter().find(|it| it.start_key == key).unwrap().generation;
    batch(vec![request::Kind::Merge(kv::MergeRequest { key, left_generation, right_generation })])
}

/// Builds a request to transfer the lease of the range with the row `name` to a node.
pub(crate) fn transfer(name: &str, to_node: u32) -> BatchRequest {
    let key = key(name);
    batch(vec![request::Kind::TransferLease(kv::TransferLeaseRequest { key, to_node })])
}

pub(crate) fn range_status(name: &str) -> BatchRequest {
    let key = key(name);
    batch(vec![request::Kind::RangeStatus(kv::RangeStatusRequest {
        key,
        with_stats: true,
        ..<_>::default()
    })])
}

/// Collects the garbage of a whole range.
pub(crate) fn gc(range: &RangeDescriptor, threshold: Timestamp) -> BatchRequest {
    batch(vec![request::Kind::Gc(kv::GcRequest {
        start: range.start_key.clone(),
        end: range.end_key.clone(),
        threshold: Some(threshold.into()),
        ..kv::GcRequest::default()
    })])
}

/// Builds a follower read at `read`.
pub(crate) fn get_nearest(name: &str, read: Timestamp) -> BatchRequest {
    let mut request = get(name);
    let header = request.header.get_or_insert_default();
    header.read_timestamp = Some(read.into());
    header.set_routing(kv::Routing::Nearest);
    request
}

pub(crate) fn get(name: &str) -> BatchRequest {
    batch(vec![request::Kind::Get(kv::GetRequest { key: key(name), ..Default::default() })])
}

pub(crate) fn increment(name: &str, delta: i64) -> BatchRequest {
    batch(vec![request::Kind::Increment(kv::IncrementRequest { key: key(name), delta })])
}

pub(crate) fn value_of(response: &BatchResponse) -> Option<String> {
    match response.responses.first()?.kind.as_ref()? {
        kv::response::Kind::Get(get) => {
            get.value.as_ref().map(|value| String::from_utf8_lossy(value).into_owned())
        }
        kv::response::Kind::Increment(increment) => Some(increment.value.to_string()),
        _ => None,
    }
}

/// Summarizes a response in one line.
pub(crate) fn outcome(response: &BatchResponse) -> String {
    use kv::error::Kind;
    match &response.error {
        None => value_of(response).unwrap_or_else(|| "ok".into()),
        Some(error) => match &error.kind {
            Some(Kind::NotLeaseholder(not)) => match &not.leaseholder {
                Some(replica) => format!("not leaseholder, try s{}", replica.store_id),
                None => "not leaseholder".into(),
            },
            Some(Kind::Ambiguous(_)) => "ambiguous".into(),
            Some(Kind::Unavailable(_)) => format!("unavailable: {}", error.message),
            _ => error.message.clone(),
        },
    }
}
