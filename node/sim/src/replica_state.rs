//! Reading a replica's state from its store's disk, and comparing it with another replica's.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::layout::{self, RangeLocal};
use crdb_keys::pretty::{Escaped, Pretty, PrettySpan};
use crdb_keys::{RangeId, Span, Timestamp};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::ChecksumQuery;
use crdb_raftstore::check_stats;
use crdb_storage::{Engine as _, Family, MemorySnapshot, Reader as _, mvcc};
use prost::Message as _;

use crate::node::Node;

/// The state of one replica, as read from its store's disk.
#[derive(Debug)]
pub(crate) struct ReplicaState {
    pub(crate) store: usize,
    pub(crate) span: Span,
    /// The applied index.
    pub(crate) index: u64,
    /// The encoded applied state: index, term, lease, configuration.
    pub(crate) applied: Bytes,
    pub(crate) data: Vec<(Bytes, Bytes)>,
}

/// A checksum command that was requested.
#[derive(Debug)]
pub(crate) struct BegunChecksum {
    pub(crate) query: ChecksumQuery,
    /// The first digest seen.
    pub(crate) digest: Option<Bytes>,
}

/// The replica states seen so far, for comparison with other replicas at the same index.
#[derive(Debug, Default)]
pub(crate) struct ReplicaStates {
    /// The first state seen for each range and applied index.
    pub(crate) states: BTreeMap<(RangeId, u64), ReplicaState>,
    /// The applied state of each replica at its last comparison.
    pub(crate) last: BTreeMap<(usize, RangeId), Bytes>,
    /// The recent checksum commands, oldest first.
    pub(crate) checksums: VecDeque<BegunChecksum>,
}

impl ReplicaStates {
    /// Forgets the replicas of a store whose disk was destroyed.
    pub(crate) fn forget(&mut self, store: usize) {
        self.last.retain(|(index, _), _| *index != store);
    }
}

impl ReplicaState {
    /// Reads the replica of `range` on `node`. Returns `None` if it has no data, or if its applied
    /// state still equals `last`.
    pub(crate) fn read(
        node: &Node,
        range: RangeId,
        last: Option<&Bytes>,
    ) -> Result<Option<Self>, String> {
        let snapshot = node.engine.snapshot();
        let local = |what| {
            let key = layout::range_local_key(range, what);
            snapshot.get(Family::Local, &key).map_err(|error| error.to_string())
        };
        // A snapshot is still being ingested.
        if local(RangeLocal::Applying)?.is_some() {
            return Ok(None);
        }
        let Some(applied) = local(RangeLocal::AppliedState)? else { return Ok(None) };
        if last == Some(&applied) {
            return Ok(None);
        }
        let Some(descriptor) = local(RangeLocal::Descriptor)? else { return Ok(None) };
        let descriptor = RangeDescriptor::decode(descriptor).map_err(|error| error.to_string())?;
        let index = decode_applied_index(&applied).ok_or("an applied state without index")?;
        let span = Span::new(descriptor.start_key, descriptor.end_key);
        check_stats(&snapshot, range).map_err(|why| format!("s{}: {why}", node.index + 1))?;
        let data = dump(&snapshot, &span)?;
        Ok(Some(Self { store: node.index + 1, span, index, applied, data }))
    }

    pub(crate) fn compare(&self, other: &Self, range: RangeId) -> Result<(), String> {
        let (a, b, index) = (self.store, other.store, self.index);
        if self.span != other.span {
            return Err(format!(
                "s{a} and s{b} have different bounds of {range} at {index}: {} and {}",
                PrettySpan(&self.span),
                PrettySpan(&other.span)
            ));
        }
        if self.data != other.data {
            return Err(format!(
                "s{a} and s{b} hold different data of {range} at {index}: {}",
                difference(&self.data, &other.data)
            ));
        }
        if self.applied != other.applied {
            return Err(format!(
                "s{a} and s{b} differ in the state of {range} at {index}: {} and {}",
                Escaped(&self.applied),
                Escaped(&other.applied)
            ));
        }
        Ok(())
    }
}

/// Checks a leaseholder's bound on the versions of `span`, by which backups skip the range.
pub(crate) fn check_newest_version(
    node: &Node,
    span: &Span,
    bound: Timestamp,
) -> Result<(), String> {
    let mut above = None;
    mvcc::scan_versions(&node.engine.snapshot(), span, &mut |key, at, _| {
        if at <= bound {
            return ControlFlow::Continue(());
        }
        above = Some(format!("{} @{at}", Pretty(key)));
        ControlFlow::Break(())
    })
    .map_err(|error| error.to_string())?;
    above.map_or(Ok(()), |it| {
        Err(format!("s{} holds {it}, above its bound {bound}", node.index + 1))
    })
}

/// Decodes the index from an encoded applied state: protobuf field 1, a varint.
pub(crate) fn decode_applied_index(applied: &[u8]) -> Option<u64> {
    let digits = applied.strip_prefix(&[0x08])?;
    let last = digits.iter().position(|digit| digit & 0x80 == 0)?;
    let digits = digits.get(..=last)?;
    Some(digits.iter().rev().fold(0, |index, digit| index << 7 | u64::from(digit & 0x7f)))
}

pub(crate) fn dump(snapshot: &MemorySnapshot, span: &Span) -> Result<Vec<(Bytes, Bytes)>, String> {
    dump_families(snapshot, span, &[Family::State, Family::Lock])
}

/// Like [`dump`], for some of the column families.
pub(crate) fn dump_families(
    snapshot: &MemorySnapshot,
    span: &Span,
    families: &[Family],
) -> Result<Vec<(Bytes, Bytes)>, String> {
    let (start, end) = mvcc::engine_span(span);
    let mut all = Vec::new();
    for family in families.iter().copied() {
        snapshot
            .scan(family, &start, &end, &mut |key, value| {
                all.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                Ok(ControlFlow::Continue(()))
            })
            .map_err(|error| error.to_string())?;
    }
    Ok(all)
}

/// Describes the entries that only one of two replicas has.
fn difference(a: &[(Bytes, Bytes)], b: &[(Bytes, Bytes)]) -> String {
    let show = |only: &[(Bytes, Bytes)], other: &[(Bytes, Bytes)]| {
        let extra = only.iter().filter(|entry| !other.contains(entry));
        let extra: Vec<String> = extra
            .map(|(key, value)| match mvcc::decode_version_key(key) {
                Ok((key, at)) => format!("{} @{at} = {}", Pretty(&key), Escaped(value)),
                Err(error) => error.to_string(),
            })
            .collect();
        extra.join(", ")
    };
    format!("only the first has [{}], only the second [{}]", show(a, b), show(b, a))
}
