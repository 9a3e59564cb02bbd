//! What becomes of one range when nodes leave.

use std::collections::BTreeSet;

use crdb_allocator::{
    Action, Conjunction, Progress, SpanConfig, SpanConfigs, StoreInfo, StoreStatus, lacks_below,
    next_action, replica_target,
};
use crdb_keys::{NodeId, StoreId};
use crdb_proto::kv::{RangeDescriptor, ReplicaType};
use crdb_sql::RangeInfo;

/// Fewer voters than this are fewer than anybody wants: there the number does not follow that of
/// the nodes without a word.
const VOTERS_MIN: usize = 3;

/// Stores and configurations before and after some nodes left.
pub(crate) struct Picture<'a> {
    configs: &'a SpanConfigs,
    stores: &'a [StoreInfo],
    after: Vec<StoreInfo>,
}

/// What the caller that wants nodes to leave puts up with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    /// Every range must have all its replicas, before and afterwards.
    pub(crate) strict: bool,
    /// A range may go on with fewer replicas than it should have if there are not nodes enough.
    pub(crate) allow_degraded: bool,
    /// Even with a single one, also where that is not due to its constraints.
    pub(crate) allow_single: bool,
}

/// What becomes of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It will have all its replicas.
    Whole,
    /// It will be served by fewer than it should have.
    Degraded {
        /// How many.
        replicas: usize,
        /// How many it should have.
        wanted: usize,
    },
    /// It will have all its replicas, but too few that meet this constraint.
    Misplaced(String),
    /// Its replicas cannot leave, for that reason.
    Blocked(String),
}

impl<'a> Picture<'a> {
    /// The cluster of `stores`, from which `targets` leave.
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

    /// The stores that stay.
    pub(crate) fn staying(&self) -> impl Iterator<Item = &StoreInfo> {
        self.after.iter().filter(|store| !store.decommissioning)
    }

    /// Whether a node was on its way out before.
    pub(crate) fn has_left(&self, node: NodeId) -> bool {
        self.stores.iter().any(|store| store.node_id == node && store.decommissioning)
    }

    /// Whether the range is on its way to replicas that it should have and has not, as things are.
    pub(crate) fn is_in_repair(&self, range: &RangeInfo) -> bool {
        !matches!(self.next_action(range, self.stores), Action::None | Action::Wait(_))
    }

    /// The allocator's next step for a range once its replicas on live stores are caught up.
    fn next_action(&self, range: &RangeInfo, stores: &[StoreInfo]) -> Action {
        let Some(status) = &range.status else { return Action::None };
        let leaseholder = status.leaseholder.as_ref().map_or(0, |replica| replica.store_id);
        let live = stores.iter().filter(|store| store.status == StoreStatus::Live);
        let progress = Progress {
            leaseholder: StoreId(leaseholder),
            caught_up: live.map(|store| store.store_id).collect(),
            ..Progress::default()
        };
        let config = self.configs.at(&range.descriptor.start_key);
        next_action(&range.descriptor, &progress, stores, config)
    }

    /// The blocker of a range whose next step needs a replica on a node that is down.
    fn awaited_nodes(&self, range: &RangeInfo) -> Option<String> {
        let waits = matches!(self.next_action(range, &self.after), Action::Wait(_));
        let holds = |store: &StoreInfo| {
            range.descriptor.replicas.iter().any(|it| it.store_id == store.store_id.get())
        };
        let down = self.staying().filter(|it| it.status == StoreStatus::Suspect && holds(it));
        let down: Vec<_> = down.collect();
        (waits && !down.is_empty())
            .then(|| format!("it waits for {} to answer again, or to count as dead", names(&down)))
    }

    /// What becomes of a range that has replicas on nodes that leave.
    pub(crate) fn fate(&self, range: &RangeInfo, terms: Terms) -> Fate {
        if range.status.is_none() {
            let text = "the range does not answer: first start the nodes that hold its replicas";
            return Fate::Blocked(text.to_owned());
        }
        let config = self.configs.at(&range.descriptor.start_key);
        let voters = self.fate_of_voters(settled(&range.descriptor), config, terms);
        if matches!(voters, Fate::Blocked(_)) {
            return voters;
        }
        match (self.fate_of_places(config, terms), self.awaited_nodes(range)) {
            (blocked @ Fate::Blocked(_), _) => blocked,
            (_, Some(awaited)) => Fate::Blocked(awaited),
            (places, None) if voters == Fate::Whole => places,
            (_, None) => voters,
        }
    }

    /// The reason why a replica does not leave a decommissioning node. Once the node has `stalled`,
    /// that includes waits which usually pass, such as for a snapshot.
    pub(crate) fn blocker(&self, range: &RangeInfo, stalled: bool) -> Option<String> {
        // The mildest terms: only what no flag could overcome is a blocker.
        let terms = Terms { strict: false, allow_degraded: true, allow_single: true };
        if let Fate::Blocked(reason) = self.fate(range, terms) {
            return Some(reason);
        }
        let waits_for = &range.status.as_ref()?.waits_for;
        (stalled && !waits_for.is_empty()).then(|| waits_for.clone())
    }

    /// What the departure does to per-replica constraints and to non-voters. A dead node fills no
    /// place, so it may always go.
    fn fate_of_places(&self, config: &SpanConfig, terms: Terms) -> Fate {
        let usable = |store: &&StoreInfo| !store.is_bad() && config.allows(store);
        let before: Vec<_> = self.stores.iter().filter(usable).collect();
        let after: Vec<_> = self.after.iter().filter(usable).collect();
        let tolerant = terms.allow_degraded && !terms.strict;
        let sets = config.constraints.iter().chain(&config.voter_constraints);
        let hurt = sets.filter(|set| set.shortfall(&after) > set.shortfall(&before));
        let hurt = hurt.map(|set| (after.iter().filter(|it| set.allows(it)).count(), shown(set)));
        let (replicas, wanted) = (after.len(), config.replicas as usize);
        match hurt.min() {
            Some((left, set)) if left > 0 && tolerant => Fate::Misplaced(set),
            Some((left, set)) => Fate::Blocked(format!(
                "{left} of the nodes that stay can meet the constraint {set}: add a node that does, \
                 or change the zone configuration"
            )),
            None if config.non_voters == 0 || replicas >= wanted.min(before.len()) => Fate::Whole,
            None if tolerant => Fate::Degraded { replicas, wanted },
            None => {
                Fate::Blocked(format!("no node is left for a non-voter of its {wanted} replicas"))
            }
        }
    }

    fn fate_of_voters(&self, range: RangeDescriptor, config: &SpanConfig, terms: Terms) -> Fate {
        let find = |id| self.after.iter().find(|store| store.store_id.get() == id);
        let mut stay: Vec<&StoreInfo> = Vec::new();
        for replica in &range.replicas {
            let node = replica.node_id;
            match find(replica.store_id) {
                Some(store) if store.is_bad() || !config.allows_voter(store) => {}
                Some(store) => stay.push(store),
                None => return Fate::Blocked(format!("nothing is known here of n{node} yet")),
            }
        }
        let holds =
            |store: &StoreInfo| range.replicas.iter().any(|r| r.store_id == store.store_id.get());
        let free = self
            .after
            .iter()
            .filter(|it| it.is_candidate() && config.allows_voter(it) && !holds(it));
        let (free, wanted) = (free.count(), replica_target(&range, &self.after, config));
        let cannot_grow = || Fate::Blocked(self.allocation_error(config, free, stay.len()));
        if stay.len() + free < wanted {
            return cannot_grow();
        }
        // The allocator keeps live voters first, and new ones are live.
        let unsure: Vec<_> = stay.iter().copied().filter(|it| !is_dependable(it)).collect();
        let sure = stay.len().max(wanted) - unsure.len();
        if sure * 2 <= wanted {
            let state = match unsure.iter().any(|store| store.status != StoreStatus::Live) {
                true => "do not answer",
                false => "their nodes are draining",
            };
            return Fate::Blocked(format!("its replicas on {} stay, and {state}", names(&unsure)));
        }
        if wanted >= VOTERS_MIN || wanted >= replica_target(&range, self.stores, config) {
            return self.whole(&range, config, terms);
        }
        // One that is alone because of its constraints was meant to be near, not to be safe. One
        // that was alone before is no worse off while there is another node for it.
        let constrained = self.staying().any(|store| !config.allows_voter(store));
        let leaves = stay.len() < range.replicas.len();
        let live = self.staying().filter(|store| store.status == StoreStatus::Live).count();
        let single = wanted < 2 && !constrained && (leaves || live < 2);
        if terms.strict || !terms.allow_degraded || (single && !terms.allow_single) {
            return cannot_grow();
        }
        let lacks = lacks_below(&range, self.stores, config);
        Fate::Degraded { replicas: wanted, wanted: lacks }
    }

    /// A range that will lack nothing; the caller that is strict wants that now.
    fn whole(&self, range: &RangeDescriptor, config: &SpanConfig, terms: Terms) -> Fate {
        let live = range.replicas.iter().filter(|replica| {
            let store = self.stores.iter().find(|store| store.store_id.get() == replica.store_id);
            store.is_some_and(|store| store.status == StoreStatus::Live)
        });
        let (live, wanted) = (live.count(), lacks_below(range, self.stores, config));
        if terms.strict && live < wanted {
            return Fate::Blocked(format!("the range has {live} of {wanted} replicas already"));
        }
        Fate::Whole
    }

    /// That there is no store for a replica, in the words that administrators know.
    fn allocation_error(&self, config: &SpanConfig, free: usize, voters: usize) -> String {
        let live = self.staying().filter(|store| store.status == StoreStatus::Live).count();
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
                let all: Vec<String> = sets.iter().map(shown).collect();
                text.push_str(&format!("; {rule} [{}]", all.join(" ")));
            }
        }
        let down = self.staying().filter(|it| it.status != StoreStatus::Live);
        let down: Vec<_> = down.filter(|store| config.allows_voter(store)).collect();
        if !down.is_empty() {
            text.push_str(&format!("; start or decommission {} first (down)", names(&down)));
        }
        text
    }
}

/// Whether a quorum can count on a store. One that drains is about to stop.
pub(crate) fn is_dependable(store: &StoreInfo) -> bool {
    store.status == StoreStatus::Live && !store.draining
}

fn names(stores: &[&StoreInfo]) -> String {
    stores.iter().map(|store| store.node_id.to_string()).collect::<Vec<_>>().join(", ")
}

fn shown(conjunction: &Conjunction) -> String {
    format!("{{{conjunction}}}")
}

/// The range with the voters that it has once the change under way is over.
fn settled(range: &RangeDescriptor) -> RangeDescriptor {
    let mut range = range.clone();
    range.replicas.retain(|replica| {
        matches!(replica.r#type(), ReplicaType::Voter | ReplicaType::VoterIncoming)
    });
    for replica in &mut range.replicas {
        replica.set_type(ReplicaType::Voter);
    }
    range
}
