//! Listing ranges with their boundaries, replicas and leaseholders.
//!
//! This is the source of SHOW RANGES and `crdb_internal.ranges`. The requests that change
//! ranges are in `admin`, and their statements in `session::{ranges, relocate}`.
//!
//! ```text
//! read meta entries (hints) -> RangeStatus at each start key -> RangeStatus for any remaining gap
//! ```
//!
//! Invariants:
//! 1. The listed ranges cover the requested span without gaps. A range that does not respond is
//!    listed from its meta entry, without a leaseholder.
//! 2. The descriptor of a range that responded comes from the range itself, never from a hint.

pub mod admin;
pub mod inventory;
pub mod keys;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use crdb_keys::{Key, Span, layout};
use crdb_kv::SendError;
use crdb_proto::kv;
use crdb_proto::kv::{RangeDescriptor, RangeStatusResponse, request, response};
use crdb_value::{Result, SqlError, SqlState};
use futures::stream::StreamExt as _;
use futures::{FutureExt as _, stream};
pub use keys::pretty;
use prost::Message as _;

use crate::kv::{Batch, sql, to_sql_error};
use crate::node::NodeRuntime;

/// A range's descriptor and the status that its leaseholder reported.
#[derive(Clone, Debug, Default)]
pub struct RangeInfo {
    /// The descriptor from the range itself, or from its meta entry if it did not respond.
    pub descriptor: RangeDescriptor,
    /// The leaseholder's status, or `None` if the range did not respond.
    pub status: Option<RangeStatusResponse>,
}

impl RangeInfo {
    pub fn start(&self) -> &Bytes {
        &self.descriptor.start_key
    }

    pub fn end(&self) -> &Bytes {
        &self.descriptor.end_key
    }

    /// The node that holds the lease.
    pub fn leaseholder(&self) -> Option<u32> {
        self.status.as_ref()?.leaseholder.as_ref().map(|replica| replica.node_id)
    }

    pub fn overlaps(&self, span: &Span) -> bool {
        *self.start() < span.end && span.start < *self.end()
    }
}

impl NodeRuntime {
    /// Lists all ranges in key order, with their statistics.
    pub async fn ranges(&self) -> Result<Vec<RangeInfo>> {
        load(self, &Span::new(layout::KEY_MIN, layout::KEY_MAX), true).await
    }

    /// Lists the descriptors in the meta entries, which needs only the meta range to be available.
    pub async fn range_descriptors(&self) -> Result<Vec<RangeDescriptor>> {
        read_meta(self, &Span::new(layout::KEY_MIN, layout::KEY_MAX)).await
    }
}

/// Lists the ranges that overlap `span`, in key order.
pub async fn load(node: &NodeRuntime, span: &Span, with_stats: bool) -> Result<Vec<RangeInfo>> {
    let hints = read_meta(node, span).await?;
    let mut found: BTreeMap<Key, RangeInfo> = BTreeMap::new();
    let mut unavailable: BTreeSet<Key> = BTreeSet::new();
    let keys: Vec<Key> =
        hints.iter().map(|hint| hint.start_key.clone().max(span.start.clone())).collect();
    let ask = async |key: Key| (key.clone(), status(node, key, with_stats).await);
    let at_once = node.limits.range_status_concurrency;
    let mut asked = stream::iter(keys).map(|key| ask(key).boxed()).buffer_unordered(at_once);
    while let Some((key, answer)) = asked.next().await {
        match answer {
            Ok(info) => drop(found.insert(info.start().clone(), info)),
            Err(SendError::Unavailable { .. }) => drop(unavailable.insert(key)),
            Err(error) => return Err(to_sql_error(error)),
        }
    }
    drop(asked);
    let mut out: Vec<RangeInfo> = Vec::new();
    let mut at = span.start.clone();
    while at < span.end {
        let known = found.range(..=at.clone()).next_back().map(|(_, info)| info);
        let info = match known.filter(|info| at < *info.end()) {
            Some(info) => info.clone(),
            // This range has just timed out, so do not wait for it again.
            None if unavailable.contains(&at) => from_meta(&at, &hints)?,
            None => status_or_meta(node, &at, &hints, with_stats).await?,
        };
        if *info.end() <= at {
            return Err(corrupt_error("a range ends before it starts"));
        }
        at = info.end().clone();
        out.push(info);
    }
    Ok(out)
}

/// Returns the range that contains `key`, falling back to its meta entry if it is unavailable.
async fn status_or_meta(
    node: &NodeRuntime,
    key: &Key,
    hints: &[RangeDescriptor],
    with_stats: bool,
) -> Result<RangeInfo> {
    match status(node, key.clone(), with_stats).await {
        Ok(info) => Ok(info),
        Err(error @ SendError::Unavailable { .. }) => {
            from_meta(key, hints).map_err(|_| to_sql_error(error))
        }
        Err(error) => Err(to_sql_error(error)),
    }
}

/// Returns the range that contains `key` according to the meta entries.
fn from_meta(key: &Key, hints: &[RangeDescriptor]) -> Result<RangeInfo> {
    let covers = |hint: &&RangeDescriptor| hint.start_key <= *key && *key < hint.end_key;
    match hints.iter().find(covers) {
        Some(hint) => Ok(RangeInfo { descriptor: hint.clone(), status: None }),
        None => Err(corrupt_error("no meta entry covers a key")),
    }
}

/// Requests the status of the range that contains `key` from its leaseholder.
pub async fn status(
    node: &NodeRuntime,
    key: Key,
    with_stats: bool,
) -> std::result::Result<RangeInfo, SendError> {
    request_status(node, kv::RangeStatusRequest { key, with_stats, probe_end: Bytes::new() }).await
}

/// Whether the leaseholders store nothing in `span`: no version of any age and no intent.
pub async fn is_empty(node: &NodeRuntime, span: &Span) -> std::result::Result<bool, SendError> {
    let mut key = span.start.clone();
    while key < span.end {
        let request =
            kv::RangeStatusRequest { key, with_stats: false, probe_end: span.end.clone() };
        let range = request_status(node, request).await?;
        if !range.status.is_some_and(|status| status.probe_empty) {
            return Ok(false);
        }
        key = range.descriptor.end_key;
    }
    Ok(true)
}

async fn request_status(
    node: &NodeRuntime,
    request: kv::RangeStatusRequest,
) -> std::result::Result<RangeInfo, SendError> {
    let invalid = |message: &str| SendError::Invalid { message: message.to_owned() };
    let mut batch = Batch::new();
    batch.push(request::Kind::RangeStatus(request));
    let reply = node.kv.send(batch, None, None).await?;
    match reply.responses.into_iter().next().and_then(|response| response.kind) {
        Some(response::Kind::RangeStatus(status)) => match status.descriptor.clone() {
            Some(descriptor) => Ok(RangeInfo { descriptor, status: Some(status) }),
            None => Err(invalid("a range status has no descriptor")),
        },
        _ => Err(invalid("a range returned the wrong type of response")),
    }
}

/// Reads the meta entries of the ranges that overlap `span`, in key order.
async fn read_meta(node: &NodeRuntime, span: &Span) -> Result<Vec<RangeDescriptor>> {
    let mut left =
        vec![Span::new(layout::meta_lookup_span(&span.start).start, layout::meta_span().end)];
    let mut hints = Vec::new();
    while let Some(rest) = left.pop() {
        let mut batch = Batch::new();
        batch.scan(&rest, node.limits.meta_rows, 0, false);
        let page = sql(node.kv.send(batch, None, None).await)?.page(0)?;
        for row in page.into_rows(&mut left) {
            let hint = RangeDescriptor::decode(&*row.value).map_err(|error| {
                corrupt_error(&format!("a meta entry does not decode: {error}"))
            })?;
            if hint.start_key >= span.end {
                return Ok(hints);
            }
            hints.push(hint);
        }
    }
    Ok(hints)
}

fn corrupt_error(why: &str) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, why.to_owned())
}

/// The localities of the nodes, such as `region=us-east,az=b`.
pub async fn localities(node: &NodeRuntime) -> Result<BTreeMap<u32, String>> {
    let mut batch = Batch::new();
    batch.scan(&layout::node_descriptor_span(), 0, 0, false);
    let mut found = BTreeMap::new();
    for row in sql(node.kv.send(batch, None, None).await)?.page(0)?.all_rows()? {
        let node = kv::NodeDescriptor::decode(&*row.value).map_err(|error| {
            corrupt_error(&format!("a node descriptor does not decode: {error}"))
        })?;
        let tiers: Vec<String> =
            node.locality.iter().map(|tier| format!("{}={}", tier.key, tier.value)).collect();
        found.insert(node.node_id, tiers.join(","));
    }
    Ok(found)
}
