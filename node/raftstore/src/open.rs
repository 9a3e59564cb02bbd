//! Bootstrapping a store and opening an existing one.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::layout::RangeLocal;
use crdb_keys::{Key, NodeId, RangeId, ReplicaId, Span, StoreId, Timestamp, layout, nanos};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor, ReplicaType};
use crdb_storage::{Durability, Engine, Family, MemoryEngine, WriteBatch, mvcc};
use prost::Message as _;

use crate::config::{Mono, PlantedBug, StoreConfig};
use crate::error::{StoreError, fatal};
use crate::handle::StoreHandle;
use crate::leader_support;
use crate::leader_support::LeaderSupport;
use crate::lease::Lease;
use crate::range_stats::AppliedStats;
use crate::record;
use crate::record::{
    AppliedState, ConfState, INITIAL_INDEX, INITIAL_TERM, RecordError, ReplicaRecord,
};
use crate::replica::Replica;
use crate::store::Store;

impl<E: Engine> Store<E> {
    /// Writes the initial state of a new cluster into an empty store, at the current time: the
    /// first ranges with one replica each, their meta entries, and the `initial` values.
    pub fn bootstrap(
        engine: &E,
        clock: &Clock,
        node_id: NodeId,
        store_id: StoreId,
        initial: &[(Key, bytes::Bytes)],
    ) -> Result<(), StoreError> {
        let existing = replicas_on(engine).map_err(|error| fatal(store_id, error))?;
        if let Some((range, _)) = existing.first() {
            return Err(fatal(
                store_id,
                RecordError::corrupt(
                    "the data directory",
                    format!("it already holds {range}, a new cluster needs an empty one"),
                ),
            ));
        }
        let now = clock.now();
        let mut data = WriteBatch::new();
        let ranges = layout::bootstrap_ranges();
        let ranges =
            ranges.map(|(range, span)| (first_descriptor(range, &span, node_id, store_id), span));
        for (descriptor, _) in &ranges {
            let meta = layout::meta_key(&descriptor.end_key);
            mvcc::put(&mut data, &meta, now, Some(&descriptor.encode_to_vec()));
        }
        for (key, value) in initial {
            mvcc::put(&mut data, key, now, Some(value));
        }
        let fail = |source| StoreError::Storage { store: store_id, source };
        // Compute the statistics in a scratch engine, so that one atomic write creates the whole
        // store.
        let counted = MemoryEngine::new();
        counted.write(&data, Durability::Buffered).map_err(fail)?;
        let mut batch = WriteBatch::new();
        for (descriptor, span) in &ranges {
            let sums = crdb_storage::count(&counted, span).map_err(fail)?;
            write_first_replica(&mut batch, descriptor, AppliedStats::exact(sums));
        }
        batch.append(data);
        engine.write(&batch, Durability::Synced).map_err(fail)
    }

    /// Opens the store on `engine`. `now` is when the process started, or later.
    pub fn open(
        engine: E,
        clock: Clock,
        config: StoreConfig,
        now: Mono,
    ) -> Result<Self, StoreError> {
        let store_id = config.store_id;
        let fail = |error| fatal(store_id, error);
        let stored = record::read_stamp(&engine).map_err(fail)?;
        let stamp = stored.map(record::WallStamp::stamp);
        let restart_bound = match stored {
            // A store without a stamp has never acknowledged anything.
            None => Timestamp::ZERO,
            Some(stored) => {
                warn_if_clock_behind(store_id, clock.wall_nanos(), stored.written_at());
                clock.forward(stored.written_at());
                let offset = nanos(clock.max_offset());
                leader_support::bound_after_restart(clock.now(), stored.stamp(), offset, &config)
            }
        };
        let found = replicas_on(&engine).map_err(fail)?;
        let timeout = config.timing.election_timeout();
        let vote_at_once = config.has(PlantedBug::VoteAfterRestart);
        let handle = StoreHandle::new(engine, clock, config);
        let mut replicas = BTreeMap::new();
        for (range, replica_id) in found {
            let replica = Replica::load(&handle, range, replica_id, |term, sole| match stamp {
                Some(stamp) if sole => LeaderSupport::after_start(
                    Mono::default(),
                    leader_support::sole_voter_bound(stamp),
                    term,
                ),
                Some(_) if !vote_at_once => {
                    LeaderSupport::after_start(now.after(timeout), restart_bound, term)
                }
                Some(_) | None => LeaderSupport::default(),
            })?;
            replicas.insert(range, Box::new(replica));
        }
        remove_stale_files(&handle, &replicas).map_err(fail)?;
        tracing::info!(store = %store_id, replicas = replicas.len(), "opened the store");
        // The stored stamp covers only the previous process. This one writes its own before it
        // acknowledges anything.
        Ok(Self::assemble(handle, replicas, stamp, restart_bound, now))
    }
}

/// Removes snapshot files that a crash left behind and that no replica is ingesting.
fn remove_stale_files<E: Engine>(
    handle: &StoreHandle<E>,
    replicas: &BTreeMap<RangeId, Box<Replica<E>>>,
) -> Result<(), RecordError> {
    let engine = &handle.shared.engine;
    for files in engine.files()? {
        handle.shared.next_files.fetch_max(files + 1, Ordering::SeqCst);
        if !replicas.values().any(|replica| replica.is_ingesting_files(files)) {
            engine.remove_files(files)?;
        }
    }
    Ok(())
}

/// Warns if the wall clock is behind the stored stamp. Leases start above the stamp, so nothing is
/// served until the clock has caught up.
fn warn_if_clock_behind(store: StoreId, wall_nanos: u64, stamp: Timestamp) {
    let behind = Duration::from_nanos(stamp.wall_nanos.saturating_sub(wall_nanos));
    if behind > Duration::from_secs(1) {
        tracing::warn!(
            %store, ?behind,
            "the wall clock was set back since this store ran; it serves again when the clock has \
             caught up"
        );
    }
}

/// Lists the replicas stored in `engine`.
fn replicas_on(engine: &impl Engine) -> Result<Vec<(RangeId, ReplicaId)>, RecordError> {
    let span = layout::all_range_local_span();
    let mut found = Vec::new();
    engine.scan(Family::Local, &span.start, &span.end, &mut |key, value| {
        if let Some((range, RangeLocal::Replica)) = layout::parse_range_local_key(key) {
            let record = ReplicaRecord::decode(value).map_err(|error| {
                crdb_storage::Error::corrupt("a replica record", error.to_string())
            })?;
            found.push((range, ReplicaId(record.replica_id)));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

fn first_descriptor(
    range: RangeId,
    span: &Span,
    node_id: NodeId,
    store_id: StoreId,
) -> RangeDescriptor {
    RangeDescriptor {
        range_id: range.get(),
        start_key: span.start.clone(),
        end_key: span.end.clone(),
        replicas: vec![ReplicaDescriptor {
            node_id: node_id.get(),
            store_id: store_id.get(),
            replica_id: 1,
            r#type: ReplicaType::Voter.into(),
        }],
        generation: 1,
        sticky_until: None,
        closed_lead_millis: 0,
        end_generation: 0,
        next_replica_id: 2,
    }
}

fn write_first_replica(batch: &mut WriteBatch, descriptor: &RangeDescriptor, stats: AppliedStats) {
    let conf = ConfState { voters: vec![1], ..ConfState::default() };
    let applied = AppliedState {
        index: INITIAL_INDEX,
        term: INITIAL_TERM,
        lease_index: 0,
        lease: Lease::default(),
        conf,
        stats: Some(stats),
        ..AppliedState::default()
    };
    record::write_initial(batch, descriptor, 1, &applied, None);
}
