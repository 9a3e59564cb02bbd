//! Reads the input of the planner from the files of a stopped store.
//!
//! Replicated keys are read from whichever replicas the store has, without their intents and log
//! tails. They only supply names, addresses and lower bounds, so a stale value is harmless.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;

use crdb_keys::{Key, NodeId, Span, StoreId, Timestamp, layout};
use crdb_liveness::LivenessRecord;
use crdb_proto::kv::{NodeDescriptor, RangeDescriptor};
use crdb_proto::peer::GossipMessage;
use crdb_raftstore::{ReplicaSurvey, survey_store};
use crdb_sql::catalog::{Descriptor, VersionRecord};
use crdb_storage::mvcc::{self, Direction};
use crdb_storage::{Error, Family, Reader};
use prost::Message as _;

use super::document;
use super::error::RecoveryError;
use super::info::{KnownNode, RangeInfo, ReplicaInfo, SurvivorInfo, table_of};
use crate::store_file::PEERS_FILE;

/// Fills in the replicas of `info`, and the fingerprint of its store.
pub(super) fn read_replicas(
    reader: &impl Reader,
    info: &mut SurvivorInfo,
) -> Result<(), RecoveryError> {
    let survey = survey_store(reader, StoreId(info.store.node_id))?;
    let replica = |it: &ReplicaSurvey| ReplicaInfo {
        range: RangeInfo::of(&it.descriptor),
        pending: it.pending.iter().map(RangeInfo::of).collect(),
        applied_index: it.applied_index,
        last_index: it.last_index,
        last_term: it.last_term,
        closed_nanos: it.closed.wall_nanos,
        quarantined: it.quarantined,
    };
    info.replicas = survey.replicas.iter().map(replica).collect();
    info.min_replica_ids = survey.min_replica_ids;
    let state = (survey.stamp.wall_nanos, &info.replicas, &info.min_replica_ids);
    info.store.fingerprint = document::checksum(&state);
    Ok(())
}

/// Fills in the nodes that the data directory `store` knows.
pub(super) fn read_nodes(
    reader: &impl Reader,
    store: &Path,
    info: &mut SurvivorInfo,
) -> Result<(), Error> {
    // The file is only a hint, here as in a running node.
    let peers = std::fs::read(store.join(PEERS_FILE)).unwrap_or_default();
    let mut nodes = GossipMessage::decode(peers.as_slice()).unwrap_or_default().nodes;
    visit(reader, &layout::node_descriptor_span(), |_, value| {
        nodes.extend(NodeDescriptor::decode(value));
    })?;
    for NodeDescriptor { node_id, address, revision, .. } in nodes {
        let known = KnownNode { address, revision, removed: false };
        info.nodes.entry(node_id).or_default().merge(&known);
    }
    visit(reader, &layout::liveness_record_span(), |key, value| {
        let Some(NodeId(id)) = layout::parse_liveness_key(key) else { return };
        let record = LivenessRecord::decode(value);
        info.nodes.entry(id).or_default().removed |= record.is_ok_and(|it| it.removed().is_some());
    })
}

/// Fills in the generations of the meta range, and the highest ids.
pub(super) fn read_ids(reader: &impl Reader, info: &mut SurvivorInfo) -> Result<(), Error> {
    visit(reader, &layout::meta_span(), |_, value| {
        if let Ok(range) = RangeDescriptor::decode(value) {
            let known = info.meta_generations.entry(range.range_id).or_default();
            *known = range.generation.max(*known);
        }
    })?;
    info.highest.node = counter(reader, &layout::node_id_counter())?.unwrap_or_default();
    info.highest.range = counter(reader, &layout::range_id_counter())?.unwrap_or_default();
    // A catalog that lost the creation of a table must not give its id, and its rows, to another.
    let (start, end) = mvcc::engine_span(&layout::tables_span());
    let mut last_keys: Vec<Key> = info.descriptors().map(|range| range.start.clone()).collect();
    reader.scan_reverse(Family::State, &start, &end, &mut |key, _| {
        last_keys.push(mvcc::decode_version_key(key)?.0);
        Ok(ControlFlow::Break(()))
    })?;
    info.highest.descriptor = last_keys.iter().filter_map(table_of).max().unwrap_or_default();
    Ok(())
}

/// Fills in the version of the catalog and the names in it.
pub(super) fn read_catalog(reader: &impl Reader, info: &mut SurvivorInfo) -> Result<(), Error> {
    let record = mvcc::get(reader, &layout::catalog_version_key(), Timestamp::MAX)?;
    if let Some(record) = record.and_then(|bytes| VersionRecord::decode(&bytes).ok()) {
        info.catalog_version = record.version;
        info.highest.descriptor = info.highest.descriptor.max(record.next_id);
    }
    let (mut parents, mut relations) = (BTreeMap::new(), Vec::new());
    visit(reader, &layout::descriptor_span(), |key, value| {
        let Some(id) = layout::parse_descriptor_key(key) else { return };
        match Descriptor::decode(value) {
            Ok(Descriptor::Database(it)) => drop(parents.insert(id, it.name.clone())),
            Ok(Descriptor::Schema(it)) => drop(parents.insert(id, it.name.clone())),
            Ok(Descriptor::Table(it)) if it.view.is_none() => {
                relations.push((id, "", it.database, it.schema, it.name.clone()));
            }
            Ok(Descriptor::Sequence(it)) => {
                relations.push((id, "sequence ", it.database, it.schema(), it.name.clone()));
            }
            Ok(_) => {}
            Err(_) => drop(info.relations.insert(id, format!("the unreadable object {id}"))),
        }
    })?;
    for (id, kind, database, schema, name) in relations {
        let schema = parents.get(&schema).filter(|_| schema != database);
        let (database, schema) = (parents.get(&database), schema.map_or("public", String::as_str));
        let database = database.map_or("?", String::as_str);
        info.relations.insert(id, format!("{kind}{database}.{schema}.{name}"));
    }
    Ok(())
}

fn counter<T: std::str::FromStr>(reader: &impl Reader, key: &Key) -> Result<Option<T>, Error> {
    let value = mvcc::get(reader, key, Timestamp::MAX)?;
    Ok(value.and_then(|bytes| std::str::from_utf8(&bytes).ok()?.parse().ok()))
}

/// Visits the newest value of each key in `span`.
fn visit(
    reader: &impl Reader,
    span: &Span,
    mut visit: impl FnMut(&[u8], &[u8]),
) -> Result<(), Error> {
    mvcc::scan(reader, span, Timestamp::MAX, Direction::Forward, &mut |key, _, value| {
        if let Some(value) = value {
            visit(key, value);
        }
        Ok(ControlFlow::Continue(()))
    })
}
