//! Offline recovery from a loss of quorum: reading a stopped store's replicas, and replacing a
//! replica by the sole voter of one or more ranges.
//!
//! ```text
//! finish a pending ingestion ─▶ apply the log tail ─▶ one synced batch: the new replicas,
//!                                                     and the removal of all else
//! ```
//!
//! A follower learns that an entry is committed only after the client does, so the tail is applied
//! whether or not it is known to be committed.
//!
//! Invariants:
//! 1. Each step can be repeated after a crash, and a finished replacement changes nothing.
//! 2. The tail is applied by the code of a running replica. Its splits and replica changes have no
//!    effect, so the keys that [`survey_store`] reported stay in the replica. A merge in it is
//!    completed beforehand if the successors need the keys of the right range.
//! 3. A new replica has no lease and no handover. Like any replica that once had peers, it starts
//!    its lease above the bound that the store derives at its next start.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crdb_keys::hlc::Clock;
use crdb_keys::layout::{self, RangeLocal};
use crdb_keys::{Key, RangeId, ReplicaId, StoreId, Timestamp};
use crdb_proto::CheckKnown as _;
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::{Durability, Engine, Family, Reader, WriteBatch};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::{Entry, EntryType};

use crate::command::{Command, Kind};
use crate::config::StoreConfig;
use crate::error::{StoreError, fatal};
use crate::handle::StoreHandle;
use crate::leader_support::LeaderSupport;
use crate::lease::Lease;
use crate::merge::merged_descriptor;
use crate::range_stats::AppliedStats;
use crate::record::{
    self, AppliedState, ConfState, INITIAL_INDEX, INITIAL_TERM, RecordError, ReplicaRecord,
    SnapshotFiles, Tombstone,
};
use crate::replica::Replica;
use crate::snapshot::{self, DATA_FAMILIES};

/// The replicas of a stopped store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreSurvey {
    /// The wall stamp, which changes whenever the store runs.
    pub stamp: Timestamp,
    /// The initialized replicas, by range id.
    pub replicas: Vec<ReplicaSurvey>,
    /// For each range that the store has or had, the lowest replica id that it accepts.
    pub min_replica_ids: BTreeMap<u64, u64>,
}

/// The state of an initialized replica in a stopped store.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicaSurvey {
    /// The applied descriptor.
    pub descriptor: RangeDescriptor,
    /// The descriptors in the log tail, including the right sides of splits. That of a merge is
    /// listed only if this store can apply it, and then comes first.
    pub pending: Vec<RangeDescriptor>,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The index of the last entry in the log.
    pub last_index: u64,
    /// The term of the last entry in the log.
    pub last_term: u64,
    /// The applied closed timestamp. The replica has all writes at or below it.
    pub closed: Timestamp,
    /// Whether a consistency check has found the replica to be wrong or damaged.
    pub quarantined: bool,
}

/// Reads the replicas of a store that is not running.
pub fn survey_store(reader: &impl Reader, store: StoreId) -> Result<StoreSurvey, StoreError> {
    let survey = || {
        let min_replica_ids = min_replica_ids(reader)?;
        let mut replicas = Vec::new();
        for range in min_replica_ids.keys() {
            replicas.extend(survey_replica(reader, RangeId(*range))?);
        }
        let stamp =
            record::read_stamp(reader)?.map(record::WallStamp::written_at).unwrap_or_default();
        Ok(StoreSurvey { stamp, replicas, min_replica_ids })
    };
    survey().map_err(|error| fatal(store, error))
}

fn min_replica_ids(reader: &impl Reader) -> Result<BTreeMap<u64, u64>, RecordError> {
    let (span, mut ids) = (layout::all_range_local_span(), BTreeMap::new());
    reader.scan(Family::Local, &span.start, &span.end, &mut |key, _| {
        ids.extend(layout::parse_range_local_key(key).map(|(range, _)| (range.get(), 0)));
        Ok(ControlFlow::Continue(()))
    })?;
    for (range, id) in &mut ids {
        *id = min_replica_id(reader, RangeId(*range))?;
    }
    Ok(ids)
}

fn min_replica_id(reader: &impl Reader, range: RangeId) -> Result<u64, RecordError> {
    let here: Option<ReplicaRecord> = record::read(reader, range, RangeLocal::Replica)?;
    let tombstone: Option<Tombstone> = record::read(reader, range, RangeLocal::Tombstone)?;
    Ok(here.unwrap_or_default().replica_id.max(tombstone.unwrap_or_default().next_replica_id))
}

fn survey_replica(
    reader: &impl Reader,
    range: RangeId,
) -> Result<Option<ReplicaSurvey>, RecordError> {
    let Some((descriptor, applied)) = read_state(reader, range)? else { return Ok(None) };
    let id = min_replica_id(reader, range)?;
    let mut survey = ReplicaSurvey {
        descriptor,
        pending: Vec::new(),
        applied_index: applied.index,
        last_index: applied.index,
        last_term: applied.term,
        closed: applied.closed(),
        quarantined: applied.inconsistency.is_some_and(|it| it.quarantined.contains(&id)),
    };
    while let Some(entry) = read_entry(reader, range, survey.last_index + 1)? {
        (survey.last_index, survey.last_term) = (entry.index, entry.term);
        let is_normal = entry.get_entry_type() == EntryType::EntryNormal;
        let command = Command::decode(if is_normal { entry.data } else { entry.context });
        match command.map_err(|error| corrupt_entry(range, survey.last_index, &error))?.kind {
            Some(Kind::ChangeReplicas(next) | Kind::Describe(next) | Kind::Thaw(next)) => {
                survey.pending.push(next);
            }
            Some(Kind::Merge(merge)) if survey.pending.is_empty() => {
                let right =
                    frozen_right(reader, &survey.descriptor, RangeId(merge.right.range_id))?;
                survey.pending.extend(right.map(|_| merge.merged));
            }
            Some(Kind::Split(split)) => survey.pending.extend([split.left, split.right]),
            _ => {}
        }
    }
    Ok(Some(survey))
}

/// Reads the state of the range `right`, if it is frozen for a merge into `left`.
fn frozen_right(
    reader: &impl Reader,
    left: &RangeDescriptor,
    right: RangeId,
) -> Result<Option<(RangeDescriptor, AppliedState)>, RecordError> {
    let is_frozen =
        |applied: &AppliedState| applied.freeze.as_ref().is_some_and(|it| it.is_for(left));
    Ok(read_state(reader, right)?.filter(|(_, applied)| is_frozen(applied)))
}

/// Reads the descriptor and the applied state of `range`; `None` if it has no initialized replica.
fn read_state(
    reader: &impl Reader,
    range: RangeId,
) -> Result<Option<(RangeDescriptor, AppliedState)>, RecordError> {
    let descriptor: Option<RangeDescriptor> = record::read(reader, range, RangeLocal::Descriptor)?;
    descriptor.check_known().map_err(|unknown| {
        RecordError::corrupt(format!("the descriptor of {range}"), unknown.to_string())
    })?;
    Ok(descriptor.zip(record::read(reader, range, RangeLocal::AppliedState)?))
}

fn read_entry(
    reader: &impl Reader,
    range: RangeId,
    index: u64,
) -> Result<Option<Entry>, RecordError> {
    let (family, key) = record::log_key(range, index);
    let Some(bytes) = reader.get(family, &key)? else { return Ok(None) };
    match Entry::parse_from_bytes(&bytes) {
        Ok(entry) if entry.index == index => Ok(Some(entry)),
        Ok(entry) => Err(corrupt_entry(range, index, &format!("it has index {}", entry.index))),
        Err(error) => Err(corrupt_entry(range, index, &error)),
    }
}

fn corrupt_entry(range: RangeId, index: u64, detail: &impl ToString) -> RecordError {
    RecordError::corrupt(format!("entry {index} of {range}"), detail.to_string())
}

/// Rewrites the replicas of a store that is not running.
pub struct ReplicaRewriter<E: Engine> {
    handle: StoreHandle<E>,
    replica_id: u64,
}

impl<E: Engine> ReplicaRewriter<E> {
    /// Creates a rewriter whose new replicas have `replica_id`, which must be above every id that
    /// the ranges ever had.
    pub fn new(engine: E, clock: Clock, config: StoreConfig, replica_id: ReplicaId) -> Self {
        Self { handle: StoreHandle::new(engine, clock, config), replica_id: replica_id.get() }
    }

    /// Replaces the store's replica of `range`, if it has one, by `successors`, and rejects the
    /// range's old replica ids from then on.
    ///
    /// The successors are sorted, lie within the replica's span or that of its pending merge, and
    /// inherit its data there. The rest of its data is deleted.
    pub fn replace(
        &self,
        range: RangeId,
        successors: &[RangeDescriptor],
    ) -> Result<(), StoreError> {
        if self.checked(min_replica_id(self.engine(), range))? >= self.replica_id {
            return Ok(());
        }
        if let Some(first) = successors.first() {
            self.checked(self.complete_merge(range, successors))?;
            self.checked(self.check_covers(range, successors))?;
            self.checked(self.finish_ingestion(range))?;
            self.apply_tail(range, first.generation)?;
        }
        self.checked(self.write_successors(range, successors))
    }

    /// Creates the replica of a new range without data, unless it exists. No replica of the store
    /// may overlap it.
    pub fn create_empty(&self, descriptor: &RangeDescriptor) -> Result<(), StoreError> {
        let range = RangeId(descriptor.range_id);
        if self.checked(min_replica_id(self.engine(), range))? >= self.replica_id {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        snapshot::clear_data(&mut batch, descriptor);
        self.write_sole_voter(&mut batch, descriptor, &AppliedState::default(), false);
        self.checked(self.write(&batch))
    }

    /// Removes the replicas of ranges that were merged away: those that are not `listed` in the
    /// plan, and that no remaining replica has yet to merge.
    pub fn remove_merged(&self, listed: impl Fn(RangeId) -> bool) -> Result<(), StoreError> {
        for range in self.checked(min_replica_ids(self.engine()))?.into_keys().map(RangeId) {
            let Some((_, applied)) = self.checked(read_state(self.engine(), range))? else {
                continue;
            };
            let left = applied.freeze.as_ref().map_or(0, |freeze| freeze.left.range_id);
            let left = self.checked(read_state(self.engine(), RangeId(left)))?;
            let is_needed =
                applied.freeze.zip(left).is_some_and(|(it, (left, _))| it.is_for(&left));
            if !listed(range) && !is_needed {
                self.replace(range, &[])?;
            }
        }
        Ok(())
    }

    /// Gives `range` the data of its frozen right neighbour, if a successor reaches into that.
    fn complete_merge(
        &self,
        range: RangeId,
        successors: &[RangeDescriptor],
    ) -> Result<(), RecordError> {
        let engine = self.engine();
        let Some((left, mut applied)) = read_state(engine, range)? else { return Ok(()) };
        if successors.iter().all(|next| next.end_key <= left.end_key) {
            return Ok(());
        }
        for id in min_replica_ids(engine)?.into_keys().map(RangeId) {
            let Some((right, frozen)) = frozen_right(engine, &left, id)? else { continue };
            self.finish_ingestion(id)?;
            let threshold = applied.gc_threshold().max(frozen.gc_threshold());
            applied.gc_threshold = Some(threshold.into());
            applied.stats.get_or_insert_default().merge(&frozen.stats.unwrap_or_default());
            let mut batch = WriteBatch::new();
            record::write(&mut batch, range, RangeLocal::AppliedState, &applied);
            let fence = record::read_fence(engine, range)?.joined(&record::read_fence(engine, id)?);
            record::write_fence(&mut batch, range, fence);
            let merged = merged_descriptor(&left, &right);
            record::write(&mut batch, range, RangeLocal::Descriptor, &merged);
            record::replace_by_tombstone(&mut batch, id, self.replica_id.saturating_add(1));
            return self.write(&batch);
        }
        Ok(())
    }

    fn check_covers(
        &self,
        range: RangeId,
        successors: &[RangeDescriptor],
    ) -> Result<(), RecordError> {
        let covers = |(old, _): (RangeDescriptor, AppliedState)| {
            let mut from = &old.start_key;
            successors.iter().all(|next| {
                let follows = *std::mem::replace(&mut from, &next.end_key) <= next.start_key;
                follows && next.start_key < next.end_key && next.end_key <= old.end_key
            })
        };
        if read_state(self.engine(), range)?.is_some_and(covers) {
            return Ok(());
        }
        let detail = "it does not hold the keys that are to be recovered from it";
        Err(RecordError::corrupt(format!("the replica of {range}"), detail))
    }

    /// Ingests the data of an accepted snapshot. The store removes the files when it opens.
    fn finish_ingestion(&self, range: RangeId) -> Result<(), RecordError> {
        let files: Option<SnapshotFiles> =
            record::read(self.engine(), range, RangeLocal::Applying)?;
        let Some(files) = files else { return Ok(()) };
        for family in DATA_FAMILIES {
            self.engine().ingest(files.id, family)?;
        }
        let mut batch = WriteBatch::new();
        record::remove(&mut batch, range, RangeLocal::Applying);
        self.write(&batch)
    }

    fn apply_tail(&self, range: RangeId, generation: u64) -> Result<(), StoreError> {
        let Some((old, applied)) = self.checked(read_state(self.engine(), range))? else {
            return Ok(());
        };
        // A change of the descriptor takes effect only on the generation that it was based on.
        let (mut batch, raised) = (WriteBatch::new(), RangeDescriptor { generation, ..old });
        record::write(&mut batch, range, RangeLocal::Descriptor, &raised);
        // So a thaw has no effect either, and the writes after it must not be skipped.
        let applied = AppliedState { freeze: None, ..applied };
        record::write(&mut batch, range, RangeLocal::AppliedState, &applied);
        self.checked(self.write(&batch))?;
        let id = ReplicaId(self.checked(min_replica_id(self.engine(), range))?);
        let mut replica = Replica::load(&self.handle, range, id, |_, _| LeaderSupport::default())?;
        let mut next = applied.index + 1;
        while let Some(entry) = self.checked(read_entry(self.engine(), range, next))? {
            batch.clear();
            replica.apply(vec![entry], &mut batch)?;
            let written = self.engine().write(&batch, Durability::Buffered);
            self.checked(written.map_err(RecordError::from))?;
            next += 1;
        }
        Ok(())
    }

    fn write_successors(
        &self,
        range: RangeId,
        successors: &[RangeDescriptor],
    ) -> Result<(), RecordError> {
        let mut batch = WriteBatch::new();
        let local = layout::range_local_span(range);
        for family in [Family::Raft, Family::Local] {
            batch.delete_range(family, local.start.clone(), local.end.clone());
        }
        if let Some((old, applied)) = read_state(self.engine(), range)? {
            let fence = record::read_fence(self.engine(), range)?;
            let mut from = &old.start_key;
            for next in successors {
                clear_between(&mut batch, from, &next.start_key);
                let is_whole = next.start_key == old.start_key && next.end_key == old.end_key;
                self.write_sole_voter(&mut batch, next, &applied, is_whole);
                record::write_fence(&mut batch, RangeId(next.range_id), fence.within(next));
                from = &next.end_key;
            }
            clear_between(&mut batch, from, &old.end_key);
        }
        // The tombstone also keeps a split that is not applied yet from recreating the range here.
        if successors.iter().all(|next| next.range_id != range.get()) {
            let tombstone = Tombstone { next_replica_id: self.replica_id.saturating_add(1) };
            record::write(&mut batch, range, RangeLocal::Tombstone, &tombstone);
        }
        self.write(&batch)
    }

    /// Adds a replica with an empty log to `batch`. Its statistics are recounted once it runs.
    fn write_sole_voter(
        &self,
        batch: &mut WriteBatch,
        descriptor: &RangeDescriptor,
        old: &AppliedState,
        keeps_sums: bool,
    ) {
        let sums = old.stats.filter(|_| keeps_sums).unwrap_or_default().sums;
        let served = old.lease.end().unwrap_or_default().max(old.lease.start()).max(old.closed());
        let applied = AppliedState {
            index: INITIAL_INDEX,
            term: INITIAL_TERM,
            // With term 0, the next lease respects the support bounds of all terms.
            lease: Lease::of_split(0, served, served),
            conf: ConfState { voters: vec![self.replica_id], ..ConfState::default() },
            closed: old.closed,
            gc_threshold: old.gc_threshold,
            stats: Some(AppliedStats { sums, ..AppliedStats::default() }),
            ..AppliedState::default()
        };
        record::write_initial(batch, descriptor, self.replica_id, &applied, None);
    }

    fn engine(&self) -> &E {
        &self.handle.shared.engine
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), RecordError> {
        Ok(self.engine().write(batch, Durability::Synced)?)
    }

    fn checked<T>(&self, result: Result<T, RecordError>) -> Result<T, StoreError> {
        result.map_err(|error| fatal(self.handle.shared.config.store_id, error))
    }
}

/// Adds to `batch` the removal of the data from `start` up to `end`, if there are such keys.
fn clear_between(batch: &mut WriteBatch, start: &Key, end: &Key) {
    if start < end {
        let (start_key, end_key) = (start.clone(), end.clone());
        snapshot::clear_data(batch, &RangeDescriptor { start_key, end_key, ..Default::default() });
    }
}
