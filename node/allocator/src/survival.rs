//! Failure domains: whether a range keeps its quorum when all nodes of one locality fail.
//!
//! A failure domain is a prefix of a locality, such as `region=eu` or `region=eu,zone=a`. A node
//! that lacks a tier shares no domain of that tier with another node.
//!
//! The whole cluster depends on the system ranges, so their voters are placed to survive the loss
//! of any one domain, at the broadest tier where that is possible. [`SharedDomains`] spreads the
//! voters evenly, and [`voter_count`] drops voters that could only be added to an already crowded
//! domain. For any range, [`critical_localities`] lists the domains whose loss it would not
//! survive.

use std::collections::{BTreeMap, BTreeSet};

use crdb_proto::kv::{CriticalLocality, RangeDescriptor, ReplicaDescriptor, ReplicaType};

use crate::store::holders;
use crate::{SpanConfig, StoreInfo, StoreStatus};

/// The number of tiers, from the broadest, that the placement of system ranges considers.
const TIERS: usize = 4;

type Domain<'a> = &'a [(String, String)];

/// The number of pairs of voters that share a failure domain, for each tier from the broadest.
/// The most even distribution minimizes it, and can be reached by swaps that each lower it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SharedDomains([usize; TIERS]);

impl SharedDomains {
    pub(crate) fn of(voters: &[&StoreInfo]) -> Self {
        let pairs = |tier| domain_sizes(voters, tier + 1).map(|n| n * (n - 1) / 2).sum();
        Self(std::array::from_fn(pairs))
    }
}

/// The number of `stores` in each failure domain of `depth` tiers.
fn domain_sizes(stores: &[&StoreInfo], depth: usize) -> impl Iterator<Item = usize> {
    let mut sizes: BTreeMap<Domain<'_>, usize> = BTreeMap::new();
    for domain in stores.iter().filter_map(|store| store.locality.get(..depth)) {
        *sizes.entry(domain).or_default() += 1;
    }
    sizes.into_values()
}

/// Returns the number of voters for `range`, at most `most`. A system range takes fewer if it then
/// survives the loss of a broader domain, but never so few that it is under-replicated.
///
/// Dead nodes count, as they do for `most`, so an outage does not change the number.
pub(crate) fn voter_count(
    most: usize,
    range: &RangeDescriptor,
    stores: &[StoreInfo],
    config: &SpanConfig,
) -> usize {
    if !config.is_system {
        return most;
    }
    let stays = |store: &&StoreInfo| !store.decommissioning && config.allows_voter(store);
    let members: Vec<_> = stores.iter().filter(stays).collect();
    // An unknown node may be in a domain of its own.
    let unknown = range.replicas.len().saturating_sub(holders(range, stores, |_| true).len());
    let survives = |voters: usize, depth: usize| {
        let may_fail = (voters - 1) / 2;
        let unusable = domain_sizes(&members, depth).map(|n| n.saturating_sub(may_fail));
        members.len() + unknown - unusable.sum::<usize>() >= voters
    };
    let counts = || (config.live_voters_min.max(1) as usize..=most).rev().step_by(2);
    (1..=TIERS).find_map(|depth| counts().find(|voters| survives(*voters, depth))).unwrap_or(most)
}

/// Returns the localities whose loss would cost some of `ranges` their quorum, given the nodes that
/// are already down, sorted by name. Ranges that have already lost their quorum are ignored.
#[must_use]
pub fn critical_localities<'a>(
    ranges: impl IntoIterator<Item = &'a RangeDescriptor>,
    stores: &[StoreInfo],
) -> Vec<CriticalLocality> {
    // Most ranges share their placement with many others.
    let mut placements: BTreeMap<Vec<_>, (&RangeDescriptor, u64)> = BTreeMap::new();
    for range in ranges {
        let mut placement =
            Vec::from_iter(range.replicas.iter().map(|it| (it.store_id, it.r#type)));
        placement.sort_unstable();
        placements.entry(placement).or_insert((range, 0)).1 += 1;
    }
    let mut counts: BTreeMap<Domain<'_>, u64> = BTreeMap::new();
    for (range, alike) in placements.into_values() {
        for domain in critical_domains(range, stores) {
            *counts.entry(domain).or_default() += alike;
        }
    }
    let named = |(domain, ranges): (Domain<'_>, u64)| {
        let tiers: Vec<_> = domain.iter().map(|(key, value)| format!("{key}={value}")).collect();
        CriticalLocality { locality: tiers.join(","), ranges }
    };
    counts.into_iter().map(named).collect()
}

fn critical_domains<'a>(range: &RangeDescriptor, stores: &'a [StoreInfo]) -> Vec<Domain<'a>> {
    let voters = holders(range, stores, ReplicaDescriptor::votes);
    let has_quorum = |lost: Option<Domain<'_>>| {
        let fails = |store: &&StoreInfo| {
            store.status != StoreStatus::Live
                || lost.is_some_and(|domain| store.locality.starts_with(domain))
        };
        // A joint configuration needs a majority of the old voters and one of the new.
        [ReplicaType::VoterIncoming, ReplicaType::VoterOutgoing].into_iter().all(|other_half| {
            let votes = |it: &ReplicaDescriptor| it.votes() && it.r#type() != other_half;
            let failed = holders(range, stores, votes).into_iter().filter(fails).count();
            2 * failed < range.replicas.iter().filter(|it| votes(it)).count()
        })
    };
    if !has_quorum(None) {
        return Vec::new();
    }
    let domains: BTreeSet<Domain<'_>> = voters
        .iter()
        .flat_map(|it| (1..=it.locality.len()).filter_map(|depth| it.locality.get(..depth)))
        .collect();
    domains.into_iter().filter(|domain| !has_quorum(Some(domain))).collect()
}
