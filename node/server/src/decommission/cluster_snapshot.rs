//! Simulates the effect on one range of decommissioning a set of nodes.

use std::collections::BTreeSet;

use crdb_allocator::{
    Action, Conjunction, RangeState, SpanConfig, SpanConfigs, StoreInfo, StoreStatus,
    live_voters_min, next_action, replica_target,
};
use crdb_keys::{NodeId, StoreId};
use crdb_proto::kv::{RangeDescriptor, ReplicaType};
use crdb_sql::RangeInfo;

/// The number of voters below which a range counts as degraded. Down to this number, a range
/// shrinks with the cluster without a warning.
const VOTERS_MIN: usize = 3;

/// The stores and span configurations of a cluster, before and after a decommission.
pub(crate) struct ClusterSnapshot<'a> {
    configs: &'a SpanConfigs,
    stores: &'a [StoreInfo],
    after: Vec<StoreInfo>,
}

/// The loss of redundancy that the caller of a preflight accepts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PreflightOptions {
    /// Requires every range to be fully replicated, before and after the decommission.
    pub(crate) strict: bool,
    /// Allows a range to stay under-replicated if too few nodes remain.
    pub(crate) allow_degraded: bool,
    /// Also allows a range to keep a single replica when its constraints are not the cause.
    pub(crate) allow_single: bool,
}

/// The predicted state of a range after a decommission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RangeOutcome {
    /// The range will have all its replicas.
    FullyReplicated,
    /// The range will be available but under-replicated.
    Degraded {
        /// The number of replicas that it will have.
        replicas: usize,
        /// The number of replicas that it should have.
        wanted: usize,
    },
    /// The range will have all its replicas, but too few of them will meet this constraint.
    Misplaced(String),
    /// The replicas cannot be moved, for this reason.
    Blocked(String),
}

impl<'a> ClusterSnapshot<'a> {
    /// Creates a snapshot of `stores` in which the nodes `targets` are to be decommissioned.
    pub(crate) fn new(
        configs: &'a SpanConfigs,
        stores: &'a [StoreInfo],
        targets: &BTreeSet<NodeId>,
    ) -> Self {
        let mut after = stores.to_vec();
        for store in &mut after {
            store.decommissioning |= targets.contains(&store.node_id);
        }
        Self { configs, stores, after }
    }

    /// The stores that remain after the decommission.
    pub(crate) fn remaining_stores(&self) -> impl Iterator<Item = &StoreInfo> {
        self.after.iter().filter(|store| !store.decommissioning)
    }

    /// Whether `node` was already decommissioning before this request.
    pub(crate) fn was_decommissioning(&self, node: NodeId) -> bool {
        self.stores.iter().any(|store| store.node_id == node && store.decommissioning)
    }

    /// Whether the allocator has a step to take for `range` even without this decommission.
    pub(crate) fn is_in_repair(&self, range: &RangeInfo) -> bool {
        !matches!(self.next_action(range, self.stores), Action::None | Action::Wait(_))
    }

    /// The allocator's next step for a range once its replicas on live stores are caught up.
    fn next_action(&self, range: &RangeInfo, stores: &[StoreInfo]) -> Action {
        let Some(status) = &range.status else { return Action::None };
        let leaseholder = status.leaseholder.as_ref().map_or(0, |replica| replica.store_id);
        let live = stores.iter().filter(|store| store.status == StoreStatus::Live);
        let progress = RangeState {
            leaseholder: StoreId(leaseholder),
            caught_up: live.map(|store| store.store_id).collect(),
            ..RangeState::default()
        };
        let config = self.configs.at(&range.descriptor.start_key);
        next_action(&range.descriptor, &progress, stores, config)
    }

    /// The blocker of a range whose next step needs a replica on a node that is down.
    fn down_node_blocker(&self, range: &RangeInfo) -> Option<String> {
        let waits = matches!(self.next_action(range, &self.after), Action::Wait(_));
        let holds = |store: &StoreInfo| {
            range.descriptor.replicas.iter().any(|it| it.store_id == store.store_id.get())
        };
        let down =
            self.remaining_stores().filter(|it| it.status == StoreStatus::Suspect && holds(it));
        let down: Vec<_> = down.collect();
        (waits && !down.is_empty())
            .then(|| format!("waiting for {} to come back or be declared dead", names(&down)))
    }

    /// Predicts the outcome for a range that has replicas on the nodes to be decommissioned.
    pub(crate) fn simulate_removal(
        &self,
        range: &RangeInfo,
        options: PreflightOptions,
    ) -> RangeOutcome {
        if range.status.is_none() {
            let text = "the range is unavailable: first start the nodes that hold its replicas";
            return RangeOutcome::Blocked(text.to_owned());
        }
        let config = self.configs.at(&range.descriptor.start_key);
        let voters = self.voter_outcome(after_conf_change(&range.descriptor), config, options);
        if matches!(voters, RangeOutcome::Blocked(_)) {
            return voters;
        }
        match (self.placement_outcome(config, options), self.down_node_blocker(range)) {
            (blocked @ RangeOutcome::Blocked(_), _) => blocked,
            (_, Some(awaited)) => RangeOutcome::Blocked(awaited),
            (places, None) if voters == RangeOutcome::FullyReplicated => places,
            (_, None) => voters,
        }
    }

    /// Returns the reason why a replica cannot move off a decommissioning node. Once the node has
    /// `stalled`, this includes waits that usually end by themselves, such as for a snapshot.
    pub(crate) fn blocker(&self, range: &RangeInfo, stalled: bool) -> Option<String> {
        // With the most permissive options, only what no flag can override is a blocker.
        let options = PreflightOptions { strict: false, allow_degraded: true, allow_single: true };
        if let RangeOutcome::Blocked(reason) = self.simulate_removal(range, options) {
            return Some(reason);
        }
        let waits_for = &range.status.as_ref()?.waits_for;
        (stalled && !waits_for.is_empty()).then(|| waits_for.clone())
    }

    /// Predicts the effect on per-replica constraints and non-voters. A dead node satisfies no
    /// constraint, so it may always be removed.
    fn placement_outcome(&self, config: &SpanConfig, options: PreflightOptions) -> RangeOutcome {
        let usable = |store: &&StoreInfo| !store.needs_replacement() && config.allows(store);
        let before: Vec<_> = self.stores.iter().filter(usable).collect();
        let after: Vec<_> = self.after.iter().filter(usable).collect();
        let tolerant = options.allow_degraded && !options.strict;
        let sets = config.constraints.iter().chain(&config.voter_constraints);
        let violated = sets.filter(|set| set.shortfall(&after) > set.shortfall(&before));
        let violated = violated
            .map(|set| (after.iter().filter(|it| set.allows(it)).count(), format_conjunction(set)));
        let (replicas, wanted) = (after.len(), config.replicas as usize);
        match violated.min() {
            Some((left, set)) if left > 0 && tolerant => RangeOutcome::Misplaced(set),
            Some((left, set)) => RangeOutcome::Blocked(format!(
                "{left} of the remaining nodes can meet the constraint {set}: add a node that \
                 does, or change the zone configuration"
            )),
            None if config.non_voters == 0 || replicas >= wanted.min(before.len()) => {
                RangeOutcome::FullyReplicated
            }
            None if tolerant => RangeOutcome::Degraded { replicas, wanted },
            None => RangeOutcome::Blocked(format!(
                "too few nodes remain for the non-voters among its {wanted} replicas"
            )),
        }
    }

    fn voter_outcome(
        &self,
        range: RangeDescriptor,
        config: &SpanConfig,
        options: PreflightOptions,
    ) -> RangeOutcome {
        let find = |id| self.after.iter().find(|store| store.store_id.get() == id);
        let mut stay: Vec<&StoreInfo> = Vec::new();
        for replica in &range.replicas {
            let node = replica.node_id;
            match find(replica.store_id) {
                Some(store) if store.needs_replacement() || !config.allows_voter(store) => {}
                Some(store) => stay.push(store),
                None => {
                    return RangeOutcome::Blocked(format!(
                        "this node has no information about n{node} yet"
                    ));
                }
            }
        }
        let holds =
            |store: &StoreInfo| range.replicas.iter().any(|r| r.store_id == store.store_id.get());
        let free = self
            .after
            .iter()
            .filter(|it| it.is_candidate() && config.allows_voter(it) && !holds(it));
        let (free, wanted) = (free.count(), replica_target(&range, &self.after, config));
        let cannot_grow = || RangeOutcome::Blocked(self.allocation_error(config, free, stay.len()));
        if stay.len() + free < wanted {
            return cannot_grow();
        }
        // The allocator keeps live voters first, and new ones are live.
        let unsure: Vec<_> = stay.iter().copied().filter(|it| !counts_for_quorum(it)).collect();
        let sure = stay.len().max(wanted) - unsure.len();
        if sure * 2 <= wanted {
            let state = match unsure.iter().any(|store| store.status != StoreStatus::Live) {
                true => "are not responding",
                false if unsure.iter().any(|store| store.slow) => {
                    "are draining or have a stalling disk"
                }
                false => "are draining",
            };
            return RangeOutcome::Blocked(format!(
                "a quorum needs its replicas on {}, which {state}",
                names(&unsure)
            ));
        }
        if wanted >= VOTERS_MIN || wanted >= replica_target(&range, self.stores, config) {
            return self.fully_replicated(&range, config, options);
        }
        // A range that its constraints confine to one replica was configured for locality, not for
        // durability. A range that already had one replica loses nothing while a second node is
        // live.
        let constrained = self.remaining_stores().any(|store| !config.allows_voter(store));
        let leaves = stay.len() < range.replicas.len();
        let live =
            self.remaining_stores().filter(|store| store.status == StoreStatus::Live).count();
        let single = wanted < 2 && !constrained && (leaves || live < 2);
        if options.strict || !options.allow_degraded || (single && !options.allow_single) {
            return cannot_grow();
        }
        let lacks = live_voters_min(&range, self.stores, config);
        RangeOutcome::Degraded { replicas: wanted, wanted: lacks }
    }

    /// The outcome for a range that will be fully replicated. Strict mode requires that it already
    /// is.
    fn fully_replicated(
        &self,
        range: &RangeDescriptor,
        config: &SpanConfig,
        options: PreflightOptions,
    ) -> RangeOutcome {
        let live = range.replicas.iter().filter(|replica| {
            let store = self.stores.iter().find(|store| store.store_id.get() == replica.store_id);
            store.is_some_and(|store| store.status == StoreStatus::Live)
        });
        let (live, wanted) = (live.count(), live_voters_min(range, self.stores, config));
        if options.strict && live < wanted {
            return RangeOutcome::Blocked(format!(
                "the range has only {live} of {wanted} replicas"
            ));
        }
        RangeOutcome::FullyReplicated
    }

    /// The error for a replica that no store can take, in CockroachDB's wording.
    fn allocation_error(&self, config: &SpanConfig, free: usize, voters: usize) -> String {
        let live =
            self.remaining_stores().filter(|store| store.status == StoreStatus::Live).count();
        let have = if voters == 1 { "already has" } else { "already have" };
        let mut text = format!(
            "{free} of {live} live stores are able to take a new replica for the range \
             ({voters} {have} a voter, 0 already have a non-voter)"
        );
        if config.constraints.is_empty() && config.voter_constraints.is_empty() {
            text.push_str("; likely not enough nodes in cluster");
        }
        for (rule, sets) in [
            ("replicas must match constraints", &config.constraints),
            ("voting replicas must match voter_constraints", &config.voter_constraints),
        ] {
            if !sets.is_empty() {
                let all: Vec<String> = sets.iter().map(format_conjunction).collect();
                text.push_str(&format!("; {rule} [{}]", all.join(" ")));
            }
        }
        let down = self.remaining_stores().filter(|it| it.status != StoreStatus::Live);
        let down: Vec<_> = down.filter(|store| config.allows_voter(store)).collect();
        if !down.is_empty() {
            text.push_str(&format!("; start or decommission {} first (down)", names(&down)));
        }
        text
    }
}

/// Whether a store counts towards a quorum. A draining store does not, as it is about to stop.
pub(crate) fn counts_for_quorum(store: &StoreInfo) -> bool {
    store.status == StoreStatus::Live && !store.draining
}

fn names(stores: &[&StoreInfo]) -> String {
    stores.iter().map(|store| store.node_id.to_string()).collect::<Vec<_>>().join(", ")
}

fn format_conjunction(conjunction: &Conjunction) -> String {
    format!("{{{conjunction}}}")
}

/// Returns `range` with the voters that it will have after the current configuration change.
fn after_conf_change(range: &RangeDescriptor) -> RangeDescriptor {
    let mut range = range.clone();
    range.replicas.retain(|replica| {
        matches!(replica.r#type(), ReplicaType::Voter | ReplicaType::VoterIncoming)
    });
    for replica in &mut range.replicas {
        replica.set_type(ReplicaType::Voter);
    }
    range
}
