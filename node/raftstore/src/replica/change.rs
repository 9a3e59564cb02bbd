//! Proposal of replica changes, one step at a time. A change names the descriptor generation it is
//! based on, and has no effect if another change was applied first.

use crdb_keys::StoreId;
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor, ReplicaType};
use crdb_settings::Version;
use crdb_storage::Engine;
use prost::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};

use super::{Ctx, Replica};
use crate::command::Kind;
use crate::config::PlantedBug;
use crate::input::ReplicaChange;

impl<E: Engine> Replica<E> {
    /// Proposes `change` if this replica is the leaseholder and the change is valid.
    pub(crate) fn change_replicas(&mut self, ctx: &mut Ctx<'_, E>, change: &ReplicaChange) {
        let Some(descriptor) = &self.descriptor else { return };
        let lease = &self.applied.lease;
        let fits = self
            .leadership
            .as_ref()
            .is_some_and(|led| !led.is_transferring() && lease.term == led.term)
            && lease.end().is_none()
            && !self.raw.raft.has_pending_conf();
        let readable = !matches!(change, ReplicaChange::MakeNonVoter(_))
            || ctx.config.settings.version().has(Version::PLACEMENT);
        if !fits || !readable {
            return;
        }
        let node_of = |store: StoreId| {
            let known = ctx.stores.iter().find(|info| info.store_id == store);
            known.map_or(store.get(), |info| info.node_id.get())
        };
        let (mut next, conf) = match plan(descriptor, change, self.store_id, node_of) {
            Ok(planned) => planned,
            Err(why) => {
                tracing::warn!(range = %self.range_id, %change, why, "rejected a replica change");
                return;
            }
        };
        if ctx.config.has(PlantedBug::ReplicaIdReused) {
            next.next_replica_id = descriptor.next_replica_id;
        }
        let sequence = lease.sequence;
        let Some(command) = self.build_command(ctx, sequence, Kind::ChangeReplicas(next)) else {
            return;
        };
        tracing::info!(range = %self.range_id, %change, "changing replicas");
        if let Err(error) = self.raw.propose_conf_change(command.encode_to_vec(), conf) {
            tracing::info!(range = %self.range_id, %change, %error, "raft refused the change");
        }
        self.after_raft(ctx);
    }
}

/// Returns the descriptor after `change`, and the corresponding raft configuration change.
fn plan(
    descriptor: &RangeDescriptor,
    change: &ReplicaChange,
    own: StoreId,
    node_of: impl Fn(StoreId) -> u32,
) -> Result<(RangeDescriptor, ConfChangeV2), &'static str> {
    let joint = descriptor.replicas.iter().any(|replica| {
        matches!(replica.r#type(), ReplicaType::VoterIncoming | ReplicaType::VoterOutgoing)
    });
    if joint != (*change == ReplicaChange::LeaveJoint) {
        return Err("leaving is the only valid change in a joint configuration, and only there");
    }
    let mut next = RangeDescriptor { generation: descriptor.generation + 1, ..descriptor.clone() };
    let mut conf = ConfChangeV2::default();
    match change {
        ReplicaChange::MakeNonVoter(store) => {
            conf = change_replica_type(
                &mut next,
                *store,
                ReplicaType::Learner,
                ReplicaType::NonVoter,
            )?;
        }
        ReplicaChange::AddLearner(store)
            if descriptor.replicas.iter().any(|replica| replica.store_id == store.get()) =>
        {
            conf = change_replica_type(
                &mut next,
                *store,
                ReplicaType::NonVoter,
                ReplicaType::Learner,
            )?;
        }
        ReplicaChange::AddLearner(store) => {
            // An id is never reused, so messages for a removed replica reach no new one.
            let replica_id = next.next_replica_id;
            next.next_replica_id += 1;
            next.replicas.push(ReplicaDescriptor {
                node_id: node_of(*store),
                store_id: store.get(),
                replica_id,
                r#type: ReplicaType::Learner.into(),
            });
            conf.set_changes(
                vec![single_change(ConfChangeType::AddLearnerNode, replica_id)].into(),
            );
        }
        ReplicaChange::RemoveLearner(store) => {
            conf = remove(&mut next, *store, ReplicaType::Learner)?
        }
        ReplicaChange::RemoveNonVoter(store) => {
            conf = remove(&mut next, *store, ReplicaType::NonVoter)?
        }
        ReplicaChange::Promote { promote, demote } => {
            if demote.contains(&own) {
                return Err("a leaseholder does not demote itself");
            }
            let mut changes = Vec::new();
            for store in promote {
                let id = find(&next, *store, ReplicaType::Learner).ok_or("no learner there")?;
                set_type(&mut next, id, ReplicaType::VoterIncoming);
                changes.push(single_change(ConfChangeType::AddNode, id));
            }
            for store in demote {
                let id = find(&next, *store, ReplicaType::Voter).ok_or("no voter there")?;
                set_type(&mut next, id, ReplicaType::VoterOutgoing);
                changes.push(single_change(ConfChangeType::AddLearnerNode, id));
            }
            if changes.is_empty() {
                return Err("nothing to change");
            }
            conf.set_transition(ConfChangeTransition::Explicit);
            conf.set_changes(changes.into());
        }
        ReplicaChange::LeaveJoint => {
            for replica in &mut next.replicas {
                match replica.r#type() {
                    ReplicaType::VoterIncoming => replica.set_type(ReplicaType::Voter),
                    ReplicaType::VoterOutgoing => replica.set_type(ReplicaType::Learner),
                    ReplicaType::Voter | ReplicaType::Learner | ReplicaType::NonVoter => {}
                }
            }
        }
    }
    Ok((next, conf))
}

/// Turns a learner into a non-voter or back. Raft sees no difference, but a configuration change
/// orders the step with all other changes of replicas.
fn change_replica_type(
    descriptor: &mut RangeDescriptor,
    store: StoreId,
    from: ReplicaType,
    to: ReplicaType,
) -> Result<ConfChangeV2, &'static str> {
    let id =
        find(descriptor, store, from).ok_or("the store has another type of replica, or none")?;
    set_type(descriptor, id, to);
    let mut conf = ConfChangeV2::default();
    conf.set_changes(vec![single_change(ConfChangeType::AddLearnerNode, id)].into());
    Ok(conf)
}

fn remove(
    descriptor: &mut RangeDescriptor,
    store: StoreId,
    kind: ReplicaType,
) -> Result<ConfChangeV2, &'static str> {
    let id =
        find(descriptor, store, kind).ok_or("the store has another type of replica, or none")?;
    descriptor.replicas.retain(|replica| replica.replica_id != id);
    let mut conf = ConfChangeV2::default();
    conf.set_changes(vec![single_change(ConfChangeType::RemoveNode, id)].into());
    Ok(conf)
}

fn single_change(kind: ConfChangeType, replica: u64) -> ConfChangeSingle {
    let mut single = ConfChangeSingle::default();
    single.set_change_type(kind);
    single.node_id = replica;
    single
}

fn find(descriptor: &RangeDescriptor, store: StoreId, kind: ReplicaType) -> Option<u64> {
    descriptor
        .replicas
        .iter()
        .find(|replica| replica.store_id == store.get() && replica.r#type() == kind)
        .map(|replica| replica.replica_id)
}

fn set_type(descriptor: &mut RangeDescriptor, id: u64, kind: ReplicaType) {
    for replica in &mut descriptor.replicas {
        if replica.replica_id == id {
            replica.set_type(kind);
        }
    }
}
