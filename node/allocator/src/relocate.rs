//! Manual relocation of a replica, and the priority of a range in the replicate queue.

use crdb_keys::StoreId;
use crdb_proto::kv::{RangeDescriptor, ReplicaType};

use crate::target::replica_target;
use crate::{SpanConfig, StoreInfo, StoreStatus};

/// A request to move a replica from one store to another, regardless of balance. Repairs take
/// precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relocation {
    /// The source store.
    pub from: StoreId,
    /// The target store.
    pub to: StoreId,
}

impl Relocation {
    /// Whether `range` has a voter on the target store and none on the source store.
    #[must_use]
    pub fn is_done(&self, range: &RangeDescriptor) -> bool {
        let has = |store: StoreId| {
            range
                .replicas
                .iter()
                .find(|replica| replica.store_id == store.get())
                .map(|it| it.r#type())
        };
        matches!(has(self.from), None | Some(ReplicaType::NonVoter))
            && has(self.to) == Some(ReplicaType::Voter)
    }

    /// Checks that the relocation is possible, and returns the reason if it is not.
    pub fn check(
        &self,
        range: &RangeDescriptor,
        stores: &[StoreInfo],
        config: &SpanConfig,
    ) -> Result<(), &'static str> {
        let on = |store: StoreId| range.replicas.iter().find(|it| it.store_id == store.get());
        let arrived = on(self.to).filter(|replica| replica.votes());
        let leaves = on(self.from).filter(|replica| replica.votes());
        let non_voter = on(self.from).is_some_and(|it| it.r#type() == ReplicaType::NonVoter);
        match (leaves, arrived) {
            (None, None) if non_voter => return Err("a non-voter cannot be relocated manually"),
            (None, None) => return Err("the range has no replica on the source node"),
            (Some(leaves), Some(_)) if leaves.r#type() == ReplicaType::Voter => {
                return Err("the range already has a replica on the target node");
            }
            (_, Some(_)) => return Ok(()),
            (Some(_), None) => {}
        }
        let target = stores.iter().find(|store| store.store_id == self.to);
        match target {
            None => Err("the target node is not known here"),
            Some(store) if !store.is_candidate() => Err(
                "the target node accepts no replicas: it is down, draining, decommissioning or \
                 nearly full",
            ),
            Some(store) if !config.allows_voter(store) => {
                Err("the zone configuration allows no replica on the target node")
            }
            Some(_) => Ok(()),
        }
    }
}

/// The urgency of a range's replica change, used when not all ranges can change concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// The range has enough healthy voters, but in the wrong places.
    Placement,
    /// A voter is on a store that is being decommissioned.
    Decommissioning,
    /// The range has too few voters.
    Missing,
    /// A voter is dead.
    Dead,
}

/// Returns the priority of `range` in the replicate queue.
#[must_use]
pub fn priority(range: &RangeDescriptor, stores: &[StoreInfo], config: &SpanConfig) -> Priority {
    let voters = range.replicas.iter().filter(|replica| replica.votes());
    let voters: Vec<_> = voters.map(|replica| replica.store_id).collect();
    let on = |is: fn(&StoreInfo) -> bool| {
        stores.iter().any(|store| voters.contains(&store.store_id.get()) && is(store))
    };
    if on(|store| store.status == StoreStatus::Dead) {
        Priority::Dead
    } else if voters.len() < replica_target(range, stores, config) {
        Priority::Missing
    } else if on(|store| store.decommissioning) {
        Priority::Decommissioning
    } else {
        Priority::Placement
    }
}
