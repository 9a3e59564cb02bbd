//! Derives the [`Roster`]: which slots a cluster has, and which nodes are to be decommissioned.
//!
//! ```text
//! existing  slots that have a StatefulSet, or a volume that may hold a member's store
//! listed    existing slots whose node is in spec.decommission: decommissioned
//! lost      existing slots whose node the loss policy removes: decommissioned and replaced
//! outdated  one slot whose volume has the wrong class or size: decommissioned and replaced
//! wanted    pools[].nodes, minus one for each listed node without `replace`
//! surplus   the other slots beyond `wanted`: those already decommissioning, then by victimOrder.
//!           For each down node that may return, one live node is kept.
//! missing   the shortfall to `wanted`: slots in which a new node is starting, then new slots,
//!           with numbers never used before
//! ```
//!
//! Invariants:
//! 1. A slot leaves the plan only once the database says that its node is decommissioned.
//! 2. An entry for another cluster or store has no effect. While an entry cannot be resolved to a
//!    slot, no slot is added.
//! 3. A decommission that the spec stops asking for is cancelled. One that was started directly in
//!    the database continues, and the node is replaced.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbClusterStatus, Liveness, Membership, NodeDecommission, OperationType, VictimRule,
};

use super::claims::is_retired;
use super::loss::may_return;
use super::volumes::next_replacement;
use crate::observed::{MemberView, NodeResponse, Observed};
use crate::plan::{DecommissionCause, Loss, PlannedDecommission};
use crate::validate::Desired;

/// A cluster's slots and decommissions. The fields become those of the same name in the plan.
#[derive(Default)]
pub(super) struct Roster {
    /// The slot that is replaced because of its volume.
    outdated: Option<SlotName>,
    pub(super) slots: Vec<SlotName>,
    pub(super) decommissioned: Vec<SlotName>,
    pub(super) decommissions: Vec<PlannedDecommission>,
    pub(super) ignored: Vec<String>,
    pub(super) wanted: BTreeMap<String, u32>,
    pub(super) last_slots: BTreeMap<String, u32>,
    /// Whether an entry of `spec.decommission` cannot be resolved to a slot at the moment.
    unresolved_entry: bool,
}

/// An entry of spec.decommission that names a node of this cluster.
struct Listed<'a> {
    entry: &'a NodeDecommission,
    slot: SlotName,
    /// Whether the node still occupies the slot.
    holds_slot: bool,
}

/// Derives the roster. Fails if an undeclared pool has a volume that may hold a member's store.
pub(super) fn roster(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    cluster_id: Option<&str>,
    losses: &[Loss],
) -> Result<Roster, String> {
    let existing = existing_slots(observed);
    let outdated = next_replacement(desired, status, observed, &existing);
    let mut roster = Roster { outdated, ..Roster::default() };
    let undeclared = |slot: &&SlotName| desired.pool(&slot.pool).is_none();
    if let Some(stray) =
        existing.iter().filter(undeclared).find(|s| !observed.slots.contains_key(s))
    {
        return Err(format!(
            "pool `{}` is not declared, but the volume of {stray} may hold data of a member: \
             declare the pool again, with nodes: 0 to remove it",
            stray.pool
        ));
    }
    let listed = resolve_spec_entries(desired, status, observed, cluster_id, &mut roster);
    let mut pools: Vec<&str> = desired.spec.pools.iter().map(|pool| pool.name.as_str()).collect();
    let others: BTreeSet<&str> =
        existing.iter().filter(undeclared).map(|slot| slot.pool.as_str()).collect();
    pools.extend(others);
    for pool in pools {
        plan_pool(pool, (desired, status, observed), &existing, &listed, losses, &mut roster);
    }
    for found in listed {
        let node = found.entry.node_id;
        let stays =
            node_of(observed, node).is_some_and(|m| m.membership != Membership::Decommissioned);
        if stays && !roster.decommissions.iter().any(|known| known.node_id == Some(node)) {
            let cause = DecommissionCause::Listed(found.entry.clone());
            let decommission = PlannedDecommission::new(found.slot, Some(node), cause);
            roster
                .decommissions
                .push(PlannedDecommission { holds_slot: found.holds_slot, ..decommission });
        }
    }
    add_displaced(losses, &mut roster);
    add_undeclared(desired, status, observed, &mut roster);
    let unplanned = observed.slots.keys().filter(|slot| !roster.slots.contains(slot));
    roster.decommissioned =
        unplanned.filter(|slot| is_decommissioned(observed, slot)).cloned().collect();
    Ok(roster)
}

/// Returns the slots that have a StatefulSet or a volume that may hold a member's store, except
/// those whose node is decommissioned.
fn existing_slots(observed: &Observed) -> BTreeSet<SlotName> {
    let member = |slot: &SlotName| {
        observed.member(slot).is_some_and(|node| node.membership != Membership::Decommissioned)
    };
    let volumes = observed.volumes.iter();
    let volumes = volumes.filter(|(slot, volume)| volume.may_hold_member() || member(slot));
    let all = observed.slots.keys().chain(volumes.map(|(slot, _)| slot));
    all.filter(|slot| !is_decommissioned(observed, slot)).cloned().collect()
}

/// Whether the slot's node is decommissioned.
fn is_decommissioned(observed: &Observed, slot: &SlotName) -> bool {
    let left = Membership::Decommissioned;
    match observed.member(slot) {
        Some(node) => node.membership == left,
        None => observed
            .volumes
            .get(slot)
            .is_some_and(|volume| volume.mark.membership.as_deref() == Some(left.as_str())),
    }
}

/// Whether a new node is starting on an empty volume in the slot of a decommissioned one. The
/// database knows it only once it has joined.
fn has_new_store(observed: &Observed, slot: &SlotName) -> bool {
    let former = observed.member(slot).filter(|it| it.membership == Membership::Decommissioned);
    let Some(former) = former else { return false };
    match observed.responses.get(slot) {
        Some(NodeResponse::Member { .. }) => false,
        Some(NodeResponse::Uninitialized { store_uuid }) => *store_uuid != former.store_uuid,
        Some(NodeResponse::Unreachable(_)) | None => {
            let is_unmarked = observed.volumes.get(slot).is_some_and(|it| {
                !it.terminating && it.may_hold_member() && it.mark.store_uuid.is_none()
            });
            // An unmarked volume may also hold the former store, whose node fails at its start.
            let pod = observed.pod(slot);
            is_unmarked && pod.is_none_or(|it| it.failure.is_none() && !it.kubelet_unresponsive)
        }
    }
}

fn node_of(observed: &Observed, node_id: u32) -> Option<&MemberView> {
    observed.view()?.nodes.iter().find(|node| node.node_id == node_id)
}

/// Resolves the entries of `spec.decommission` to slots, and notes those that are ignored.
fn resolve_spec_entries<'a>(
    desired: &'a Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    cluster_id: Option<&str>,
    roster: &mut Roster,
) -> Vec<Listed<'a>> {
    let mut listed = Vec::new();
    for entry in &desired.spec.decommission {
        let node = entry.node_id;
        if cluster_id != Some(&entry.cluster_id) {
            roster.ignored.push(format!("n{node} belongs to cluster {}", entry.cluster_id));
            continue;
        }
        let mut remote = observed.view().into_iter().flat_map(|view| &view.remote);
        if let Some(remote) = remote.find(|it| it.node_id == node) {
            roster.ignored.push(format!("{} is not a node of this site", remote.name()));
            continue;
        }
        let member = node_of(observed, node);
        if let (Some(member), Some(store)) = (member, &entry.store_uuid)
            && member.store_uuid != *store
        {
            let found = &member.store_uuid;
            roster.ignored.push(format!("n{node} has store {found}, not {store}"));
            continue;
        }
        match slot_of(desired, status, observed, node) {
            Some((slot, holds_slot)) => listed.push(Listed { entry, slot, holds_slot }),
            None if observed.view().is_some() => {
                roster.ignored.push(format!("the cluster has no n{node}"));
            }
            // A new site has no node to ask before it has a slot.
            None if desired.joins() && observed.volumes.is_empty() && observed.slots.is_empty() => {
            }
            None => roster.unresolved_entry = true,
        }
    }
    listed
}

/// Returns a node's current or former slot, and whether the node still occupies it. Uses the
/// database's view, or else the volume marks and the status.
fn slot_of(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    node_id: u32,
) -> Option<(SlotName, bool)> {
    if let Some(member) = node_of(observed, node_id) {
        let slot = SlotName::from_address(&desired.name, &member.address)?;
        let holds_slot = !observed.is_displaced(member, &slot);
        return Some((slot, holds_slot));
    }
    let marked = observed.volumes.iter().find(|(_, v)| v.mark.node_id == Some(node_id));
    if let Some((slot, _)) = marked {
        return Some((slot.clone(), true));
    }
    let row = status.node_rows.iter().find(|row| row.node_id == Some(node_id))?;
    let number = row.pod.strip_suffix("-0")?.rsplit_once('-')?.1.parse().ok()?;
    let slot = SlotName::new(&desired.name, &row.pool, number);
    let holds_slot = row.name == slot.stateful_set();
    Some((slot, holds_slot))
}

/// Adds the slots and decommissions of one pool.
fn plan_pool(
    name: &str,
    (desired, status, observed): (&Desired, &CrdbClusterStatus, &Observed),
    existing: &BTreeSet<SlotName>,
    listed: &[Listed<'_>],
    losses: &[Loss],
    roster: &mut Roster,
) {
    let pool = desired.pool(name);
    let listed = || listed.iter().filter(|l| l.slot.pool == name && l.holds_slot);
    let holes = listed().filter(|listed| !listed.entry.replace).count();
    let declared = pool.map_or(0, |pool| usize::try_from(pool.nodes).unwrap_or(usize::MAX));
    let wanted = declared.saturating_sub(holes);
    roster.wanted.insert(name.to_owned(), u32::try_from(wanted).unwrap_or(u32::MAX));
    let last = last_slot(desired, name, status, observed);
    roster.last_slots.insert(name.to_owned(), last);

    let lost = losses.iter().filter(|loss| loss.removed_by_policy && loss.holds_slot);
    let lost: Vec<_> = lost.map(|loss| (loss.slot.clone(), loss.node_id)).collect();
    let mine = existing.iter().filter(|slot| slot.pool == name);
    let (retired, mine): (Vec<&SlotName>, Vec<&SlotName>) =
        mine.partition(|slot| is_retired(desired, status, observed, slot));
    roster.decommissions.extend(scale_down_decommissions(
        desired,
        observed,
        &retired,
        retired.len(),
    ));
    let (leaving, mut staying): (Vec<&SlotName>, Vec<&SlotName>) =
        mine.into_iter().partition(|slot| {
            listed().any(|listed| listed.slot == **slot)
                || lost.iter().any(|(lost, _)| lost == *slot)
        });
    for found in listed().filter(|listed| leaving.contains(&&listed.slot)) {
        let (node, cause) = (found.entry.node_id, DecommissionCause::Listed(found.entry.clone()));
        roster.decommissions.push(PlannedDecommission::new(found.slot.clone(), Some(node), cause));
    }
    for (slot, node) in lost.into_iter().filter(|(slot, _)| leaving.contains(&slot)) {
        if !listed().any(|listed| listed.slot == slot) {
            roster.decommissions.push(PlannedDecommission::new(
                slot,
                Some(node),
                DecommissionCause::Lost,
            ));
        }
    }
    let outdated = roster.outdated.clone().filter(|slot| staying.contains(&slot));
    if let Some(slot) = &outdated {
        staying.retain(|other| *other != slot);
        let (node, cause) =
            (observed.member(slot).map(|it| it.node_id), DecommissionCause::Storage);
        roster.decommissions.push(PlannedDecommission::new(slot.clone(), node, cause));
    }
    staying.sort_by_key(|slot| scale_down_order(desired, observed, slot));
    let surplus = staying.len().saturating_sub(wanted);
    roster.decommissions.extend(scale_down_decommissions(desired, observed, &staying, surplus));
    let mut slots: Vec<SlotName> =
        leaving.into_iter().chain(retired).chain(staying.iter().copied()).cloned().collect();
    slots.extend(outdated);
    if !roster.unresolved_entry {
        let starting = observed.slots.keys().filter(|slot| slot.pool == name);
        let starting = starting.filter(|slot| has_new_store(observed, slot)).cloned();
        let new = (last + 1..).map(|number| SlotName::new(&desired.name, name, number));
        slots.extend(starting.chain(new).take(wanted.saturating_sub(staying.len())));
    }
    slots.sort();
    roster.slots.extend(slots);
}

/// Returns the decommissions of the first `surplus` nodes in `staying`. For each down node that may
/// return, one of them is held back.
fn scale_down_decommissions(
    desired: &Desired,
    observed: &Observed,
    staying: &[&SlotName],
    surplus: usize,
) -> Vec<PlannedDecommission> {
    let down = staying.iter().filter(|slot| is_down_and_may_return(desired, observed, slot));
    let down: Vec<String> = down.map(|slot| node_name(observed, slot)).collect();
    let free = surplus.saturating_sub(down.len());
    let surplus = staying.iter().take(surplus).enumerate().map(|(index, slot)| {
        let node_id = observed.member(slot).map(|node| node.node_id);
        let decommission =
            PlannedDecommission::new((*slot).clone(), node_id, DecommissionCause::Surplus);
        let text = || format!("kept while {} is down and may return", down.join(", "));
        PlannedDecommission { kept: (index >= free).then(text), ..decommission }
    });
    surplus.collect()
}

fn node_name(observed: &Observed, slot: &SlotName) -> String {
    let member = observed.member(slot);
    member.map_or_else(|| slot.to_string(), |node| format!("n{} ({slot})", node.node_id))
}

/// Whether the slot's node is active, down, and may return.
fn is_down_and_may_return(desired: &Desired, observed: &Observed, slot: &SlotName) -> bool {
    let member = observed.member(slot).filter(|node| node.membership == Membership::Active);
    observed.view().zip(member).is_some_and(|(view, node)| may_return(desired, view, node))
}

/// Returns the sort key for scaling down. Nodes that are already decommissioning come first, and
/// down nodes that may return come last.
fn scale_down_order(
    desired: &Desired,
    observed: &Observed,
    slot: &SlotName,
) -> (bool, bool, Vec<i64>, Reverse<u32>) {
    let member = observed.member(slot);
    let leaves = member.is_some_and(|node| node.membership == Membership::Decommissioning);
    let pod = observed.slots.get(slot).and_then(|view| view.pod.as_ref());
    // The pod of an unresponsive node may still be marked Ready.
    let unresponsive = member.is_some_and(|node| node.liveness != Liveness::Live);
    let ready = pod.is_some_and(|pod| pod.ready) && !unresponsive;
    let ranks =
        desired.spec.decommission_policy.victim_order.iter().filter_map(|rule| match rule {
            // Listed nodes were set aside before the surplus was counted.
            VictimRule::Listed => None,
            VictimRule::NotReady => Some(i64::from(ready)),
            VictimRule::Newest => Some(-i64::from(slot.number)),
            VictimRule::Oldest => Some(i64::from(slot.number)),
        });
    (
        !leaves,
        is_down_and_may_return(desired, observed, slot),
        ranks.collect(),
        Reverse(slot.number),
    )
}

/// Adds the lost nodes that do not occupy a slot any more.
fn add_displaced(losses: &[Loss], roster: &mut Roster) {
    for loss in losses.iter().filter(|loss| loss.removed_by_policy && !loss.holds_slot) {
        let id = Some(loss.node_id);
        if !roster.decommissions.iter().any(|known| known.node_id == id) {
            let decommission =
                PlannedDecommission::new(loss.slot.clone(), id, DecommissionCause::Lost);
            roster.decommissions.push(PlannedDecommission { holds_slot: false, ..decommission });
        }
    }
}

/// Adds the decommissioning nodes that the spec does not account for.
fn add_undeclared(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    roster: &mut Roster,
) {
    let nodes = observed.view().map_or(&[][..], |view| &view.nodes);
    for node in nodes.iter().filter(|node| node.membership == Membership::Decommissioning) {
        let id = Some(node.node_id);
        if roster.decommissions.iter().any(|known| known.node_id == id) {
            continue;
        }
        let Some((slot, holds_slot)) = slot_of(desired, status, observed, node.node_id) else {
            continue;
        };
        let cause = if was_declared(status, node.node_id) {
            DecommissionCause::Revoked
        } else {
            DecommissionCause::Database
        };
        let decommission = PlannedDecommission::new(slot, id, cause);
        roster.decommissions.push(PlannedDecommission { holds_slot, ..decommission });
    }
}

/// Whether the status shows that the operator started the node's decommission.
fn was_declared(status: &CrdbClusterStatus, node_id: u32) -> bool {
    let id = Some(node_id);
    let reported = status.node_rows.iter().filter(|row| row.node_id == id);
    reported.filter_map(|row| row.decommission.as_ref()).any(|found| found.declared)
        || status.operation.as_ref().is_some_and(|operation| {
            operation.node_id == id && operation.type_ == OperationType::Decommission
        })
}

/// Returns the highest slot number ever used in a pool, according to the status, the objects and
/// the database.
fn last_slot(
    desired: &Desired,
    pool: &str,
    status: &CrdbClusterStatus,
    observed: &Observed,
) -> u32 {
    let recorded = status.pools.iter().filter(|row| row.name == pool).map(|row| row.last_slot);
    let slots = observed
        .slots
        .keys()
        .chain(observed.volumes.keys())
        .chain(observed.foreign.keys())
        .cloned();
    let nodes = observed.view().map_or(&[][..], |view| &view.nodes);
    let nodes =
        nodes.iter().filter_map(|node| SlotName::from_address(&desired.name, &node.address));
    let known = slots.chain(nodes).filter(|slot| slot.pool == pool).map(|slot| slot.number);
    recorded.chain(known).max().unwrap_or(0)
}
