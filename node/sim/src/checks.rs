//! The safety checks on leases, replicas and data, which run during a run and at its end.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::layout::{self, RangeLocal};
use crdb_keys::pretty::Pretty;
use crdb_keys::{RangeId, Span, StoreId, Timestamp};
use crdb_proto::kv::{RangeDescriptor, ReplicaType};
use crdb_raftstore::RangeStatus;
use crdb_storage::{Engine as _, Family, MemoryEngine, Reader as _, mvcc};
use prost::Message as _;

use crate::client::parse;
use crate::client_state::WriteOutcome;
use crate::history;
use crate::ids::index_of;
use crate::replica_state::{
    ReplicaState, check_newest_version, decode_applied_index, dump_families,
};
use crate::world::{Phase, World};

/// The status of one range on each store that has it.
type Statuses = Vec<(usize, RangeStatus)>;

impl World {
    /// Checks that every range has a leaseholder and all its replicas caught up, and that the
    /// ranges cover each key exactly once.
    pub(crate) fn check_converged(&self) -> Result<(), String> {
        let mut all: BTreeMap<u64, Statuses> =
            self.ranges.iter().map(|range| (range.get(), Vec::new())).collect();
        for node in &self.nodes {
            let Some(handle) = &node.handle else {
                if node.lost {
                    continue;
                }
                return Err(format!("s{} is down", node.index + 1));
            };
            for status in handle.ranges() {
                all.entry(status.descriptor.range_id).or_default().push((node.index, status));
            }
        }
        let mut descriptors = Vec::new();
        for (range, statuses) in &all {
            descriptors.push(range_converged(self, *range, statuses)?);
        }
        descriptors.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        let mut end = layout::meta_span().start;
        for descriptor in &descriptors {
            if descriptor.start_key != end {
                let key = Pretty(&end);
                return Err(format!("the ranges are not contiguous at {key}: {descriptors:?}"));
            }
            end = descriptor.end_key.clone();
        }
        // Skip the meta check while forming: clock offsets may keep the gateways' meta updates from
        // succeeding.
        if self.phase == Phase::Forming { Ok(()) } else { self.check_meta(&descriptors) }
    }

    /// Checks that a replica has the range's data when it becomes a voter, since the voter it
    /// replaces may be removed at once.
    pub(crate) fn check_new_voters(&self, range: &RangeDescriptor) -> Result<(), String> {
        let id = RangeId(range.range_id);
        let began = range.replicas.iter().filter(|it| it.r#type() == ReplicaType::VoterIncoming);
        for replica in began {
            let node = self.nodes.get(index_of(StoreId(replica.store_id)));
            let Some(node) = node.filter(|node| !node.lost) else { continue };
            let snapshot = node.engine.snapshot();
            let has = |what| {
                let found = snapshot.get(Family::Local, &layout::range_local_key(id, what));
                found.map(|record| record.is_some()).map_err(|error| error.to_string())
            };
            // A lagging store may report a voter that has since been removed and left a tombstone.
            if !has(RangeLocal::AppliedState)? && !has(RangeLocal::Tombstone)? {
                return Err(format!(
                    "s{} became a voter of {id} without its data",
                    replica.store_id
                ));
            }
        }
        Ok(())
    }

    /// Checks that the meta entries match the descriptors in `ranges`.
    fn check_meta(&self, ranges: &[RangeDescriptor]) -> Result<(), String> {
        let span = layout::meta_span();
        let engine = self.serving_engine(&span.start)?;
        let mut entries = Vec::new();
        mvcc::scan(engine, &span, Timestamp::MAX, mvcc::Direction::Forward, &mut |_, _, value| {
            entries.extend(value.map(Bytes::copy_from_slice));
            Ok(ControlFlow::Continue(()))
        })
        .map_err(|error| error.to_string())?;
        let entries: Result<Vec<_>, _> = entries.into_iter().map(RangeDescriptor::decode).collect();
        let mut entries = entries.map_err(|error| error.to_string())?;
        entries.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        match entries == ranges {
            true => Ok(()),
            false => Err(format!("the meta entries are {entries:?}, the ranges {ranges:?}")),
        }
    }

    /// Checks that replicas at the same applied index have the same data, lease and configuration.
    /// This includes stores that are down, and states seen at different times.
    pub(crate) fn check_replicas(&mut self) -> Result<(), String> {
        for range in &self.ranges {
            let mut lowest = u64::MAX;
            for node in &self.nodes {
                let place = (node.index, *range);
                let seen = &mut self.replica_states;
                if let Some(replica) = ReplicaState::read(node, *range, seen.last.get(&place))? {
                    seen.last.insert(place, replica.applied.clone());
                    let (store, now) = (node.handle.as_ref(), node.mono(self.now));
                    if let Some(lease) = store.and_then(|store| store.lease_of(*range, now)) {
                        check_newest_version(node, &replica.span, lease.newest_version)?;
                    }
                    match seen.states.entry((*range, replica.index)) {
                        Entry::Vacant(first) => drop(first.insert(replica)),
                        Entry::Occupied(first) => first.get().compare(&replica, *range)?,
                    }
                }
                let index = seen.last.get(&place).and_then(|applied| decode_applied_index(applied));
                lowest = index.map_or(lowest, |index| lowest.min(index));
            }
            // Keep some older states, because a crash rolls a store's applied index back.
            let old = (*range, 0)..(*range, lowest.saturating_sub(50));
            let states = &mut self.replica_states.states;
            let old: Vec<_> = states.range(old).map(|(at, _)| *at).collect();
            for at in old {
                states.remove(&at);
            }
        }
        Ok(())
    }

    /// Runs the final checks.
    pub(crate) fn final_checks(&mut self) -> Result<(), String> {
        self.check_replicas()?;
        for (at, ops) in self.histories.iter().enumerate() {
            history::check(ops).map_err(|why| format!("key k{at} is {why}"))?;
        }
        self.check_values()?;
        self.check_reads()?;
        self.check_txns()
    }

    /// Whether a node holds the lease of the range of a key, as far as its store has published.
    pub(crate) fn node_holds_lease(&self, index: usize, key: &[u8]) -> bool {
        let handle = self.nodes.get(index).and_then(|node| node.handle.as_ref());
        handle.is_some_and(|handle| {
            handle.ranges().iter().any(|range| {
                let descriptor = &range.descriptor;
                let inside = *descriptor.start_key <= *key && *key < *descriptor.end_key;
                range.is_leaseholder && inside
            })
        })
    }

    /// The disk of the leaseholder of a key.
    pub(crate) fn serving_engine(&self, key: &[u8]) -> Result<&MemoryEngine, String> {
        let node = self.nodes.iter().find(|node| self.node_holds_lease(node.index, key));
        node.map(|node| &node.engine)
            .ok_or_else(|| format!("{} has no leaseholder at the end of the run", Pretty(key)))
    }

    /// Checks that each acknowledged write exists exactly once, at its timestamp, and that no
    /// rejected write exists.
    fn check_values(&self) -> Result<(), String> {
        let mut found: BTreeMap<u64, (usize, Timestamp)> = BTreeMap::new();
        for (at, key) in self.keys.iter().enumerate() {
            let engine = self.serving_engine(key)?;
            // The key may also be the anchor of a transaction's record.
            let (span, versions) = (Span::point(key.clone()), [crdb_storage::Family::State]);
            for (engine_key, value) in dump_families(&engine.snapshot(), &span, &versions)? {
                let (_, timestamp) =
                    mvcc::decode_version_key(&engine_key).map_err(|error| error.to_string())?;
                let value = parse(value.get(1..).unwrap_or_default())?;
                if let Some((other, before)) = found.insert(value, (at, timestamp)) {
                    return Err(format!(
                        "value {value} was written twice: k{other} at {before}, k{at} at {timestamp}"
                    ));
                }
            }
        }
        for (value, (key, outcome)) in &self.write_outcomes {
            match (outcome, found.get(value)) {
                (WriteOutcome::Written(timestamp), Some((at, written)))
                    if at == key && written == timestamp => {}
                (WriteOutcome::Written(timestamp), other) => {
                    return Err(format!(
                        "the write of {value} to k{key} at {timestamp} was acknowledged, found is \
                         {other:?}"
                    ));
                }
                (WriteOutcome::Refused, Some((_, written))) => {
                    return Err(format!(
                        "the write of {value} to k{key} was refused, yet it is there at {written}"
                    ));
                }
                (WriteOutcome::Refused | WriteOutcome::Unknown, _) => {}
            }
        }
        Ok(())
    }

    /// Checks that each read agrees with the final state: nothing was written below it afterwards.
    fn check_reads(&self) -> Result<(), String> {
        for seen in &self.completed_reads {
            let Some(key) = self.keys.get(seen.key) else { continue };
            let engine = self.serving_engine(key)?;
            let now = mvcc::get(engine, key, seen.timestamp).map_err(|error| error.to_string())?;
            let now = now.as_deref().map(parse).transpose()?;
            if now != seen.value {
                return Err(format!(
                    "s{} read {:?} from k{} at {}, but the final state has {now:?}",
                    seen.node + 1,
                    seen.value,
                    seen.key,
                    seen.timestamp
                ));
            }
        }
        Ok(())
    }
}

/// Checks that a range has a leaseholder and all its replicas caught up, and returns its
/// descriptor.
fn range_converged(
    world: &World,
    range: u64,
    statuses: &Statuses,
) -> Result<RangeDescriptor, String> {
    let describe = || {
        let lines: Vec<String> =
            statuses.iter().map(|(index, status)| format!("s{}: {status:?}", index + 1)).collect();
        lines.join("\n  ")
    };
    let leader = statuses.iter().find(|(_, status)| status.is_leaseholder);
    let Some((holder, leader)) = leader else {
        return Err(format!("r{range} has no leaseholder\n  {}", describe()));
    };
    let replicas = &leader.descriptor.replicas;
    let voters = replicas.iter().filter(|replica| replica.votes()).count();
    let placed = !leader.descriptor.is_changing() && world.is_placed(&leader.descriptor, *holder);
    let level = statuses.iter().all(|(index, status)| {
        replicas.iter().any(|replica| index_of(StoreId(replica.store_id)) == *index)
            && status.applied_index == leader.last_index
            && status.descriptor == leader.descriptor
    });
    if leader.estimated {
        return Err(format!("r{range} still has estimated statistics\n  {}", describe()));
    }
    if voters != 3 || statuses.len() != replicas.len() || !placed || !level {
        return Err(format!("r{range} is not fully replicated and caught up\n  {}", describe()));
    }
    Ok((*leader.descriptor).clone())
}
