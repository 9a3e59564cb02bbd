//! The choice of the coordinator, and the removal of sites by it.
//!
//! Invariants:
//! 1. The coordinator changes only to the site that every site with a live node names. No timeout
//!    changes it, and one outdated manifest cannot.
//! 2. A remote node is decommissioned only after the tombstone of its site is stored, and only if
//!    the preflight check allows it. No zone configuration is changed for that.
//! 3. The CAs of a removed site stay retired, even if its name is added again. So a site that may
//!    hold the last copy of a range gets no tombstone.
//! 4. A handover changes no zone configuration that its predecessor would have kept. An outdated
//!    manifest could otherwise lift the constraints that keep data in its region.

use crdb_api::v1alpha1::{Membership, MultiCluster, Profile, RemovalVerdict};

use crate::observed::{Observed, Records, RemoteMember, fingerprints};
use crate::plan::{RecordWrite, RemovalStep, SitesPlan};
use crate::planner::zone_configs::changed_targets;
use crate::reason::Reason;
use crate::sites::{PLACEMENT_FIELDS, RawRecord, SharedRecord, SiteRecord, shared_fields};
use crate::validate::Desired;

/// Returns the other sites that have a live node.
pub(super) fn voters(observed: &Observed) -> impl Iterator<Item = (&String, &SiteRecord)> {
    let live = observed
        .peer_sites()
        .filter(|(name, _)| observed.members_of(name).any(RemoteMember::is_live));
    live.map(|(name, record)| (name, &record.body))
}

/// Returns the write that makes this site the coordinator, or notes why the declared one is not.
pub(super) fn claim(
    desired: &Desired,
    spec: &MultiCluster,
    observed: &Observed,
    records: &Records,
    plan: &mut SitesPlan,
) -> Option<RecordWrite> {
    let (current, wanted) = (&records.shared.body.coordinator, &spec.coordinator);
    if current == wanted {
        return None;
    }
    let is_confirmed =
        current.is_empty() || spec.removes(current) || voters(observed).next().is_some();
    let obstacle = match voters(observed).find(|(_, it)| it.coordinator != *wanted) {
        Some((name, _)) => Some(format!("the spec of site {name} names it too")),
        None if !is_confirmed && *current == spec.site => Some("it has a live node".to_owned()),
        None => (!is_confirmed).then(|| format!("site {current} is back, or is listed as Removed")),
    };
    let obstacle = obstacle.map(|until| (Reason::CoordinatorPending, until));
    let obstacle = obstacle.or_else(|| placement_obstacle(desired, spec, observed, records));
    let unseen = (Reason::CoordinatorPending, "its operator has seen that all sites agree".into());
    let (reason, until) = obstacle.as_ref().unwrap_or(&unseen);
    let text = format!("site {wanted} becomes the coordinator once {until}");
    plan.findings.insert(0, (*reason, text));
    let body = SharedRecord { coordinator: wanted.clone(), ..records.shared.body.clone() };
    let write = RecordWrite { record: records.shared.replaced("", &body), requires_health: false };
    (obstacle.is_none() && *wanted == spec.site).then_some(write)
}

/// Returns the event for which this site must wait because its handover would change placement.
fn placement_obstacle(
    desired: &Desired,
    spec: &MultiCluster,
    observed: &Observed,
    records: &Records,
) -> Option<(Reason, String)> {
    let current = &records.shared.body.coordinator;
    let former = records.sites.get(current).filter(|_| spec.coordinator == spec.site)?;
    let own = shared_fields(&desired.spec, spec);
    if PLACEMENT_FIELDS.iter().all(|field| own.get(*field) == former.body.spec.get(*field)) {
        return None;
    }
    // The spec of a lost site is unknown, but its effect is in the database.
    let Some(view) = &observed.zone_configs else {
        return Some((Reason::CoordinatorPending, "it has read the zone configurations".into()));
    };
    let changed = changed_targets(&observed.declared_zones(&desired.spec), view);
    let list = Vec::from_iter(changed.iter().take(ZONES_MAX).map(ToString::to_string)).join(", ");
    let until = format!(
        "its spec has the zone configurations that site {current} has put into effect. It would \
         change {list}; 'kubectl crdb zones show' lists them"
    );
    (!changed.is_empty()).then_some((Reason::HandoverBlocked, until))
}

/// Sets and clears tombstones as the spec says, and decommissions the nodes of removed sites.
/// Other sites than the coordinator only report.
pub(super) fn plan_removals(
    desired: &Desired,
    spec: &MultiCluster,
    observed: &Observed,
    records: &Records,
    plan: &mut SitesPlan,
) {
    let names = spec.sites.iter().map(|site| &site.name);
    for name in names.filter(|it| spec.removes(it) != records.is_removed(it)) {
        let removed = spec.removes(name);
        let live = observed.members_of(name).find(|it| it.is_live());
        let objector = voters(observed).find(|(_, it)| it.removes.contains(name));
        if let Some(finding) = quorum_obstacle(name, observed).filter(|_| removed && live.is_none())
        {
            plan.findings.push(finding);
            continue;
        }
        let finding = match (removed, live, objector) {
            (true, Some(node), _) => {
                let text = format!(
                    "site {name} is not removed, because n{} is live: set its pools to 0 nodes first",
                    node.node_id
                );
                (Reason::RemovalBlocked, text)
            }
            (false, _, Some((other, _))) => {
                (Reason::SpecDiffers, format!("site {other} lists site {name} as Removed"))
            }
            (false, ..) if has_only_revoked_cas(name, observed, records) => {
                let text =
                    format!("site {name} stays removed: list it as Removed, or with a new CA");
                (Reason::SpecDiffers, text)
            }
            _ => {
                plan.writes.extend(
                    (!plan.is_follower).then(|| tombstone(name, removed, observed, records)),
                );
                let reason = if removed { Reason::RemovingSite } else { Reason::SpecDiffers };
                (reason, format!("waiting until the coordinator records the state of site {name}"))
            }
        };
        plan.findings.push(finding);
    }
    let mut findings = Vec::new();
    for node in observed.removed_members() {
        findings.push(match decommission(desired, observed, node) {
            Ok(step) => {
                plan.removal = plan.removal.take().or(step).filter(|_| !plan.is_follower);
                (Reason::RemovingSite, format!("decommissioning {}", node.name()))
            }
            Err(why) => {
                let zones = pinned_zones(&node.site, observed, records);
                (
                    Reason::RemovalBlocked,
                    format!("{} cannot be decommissioned: {why}{zones}", node.name()),
                )
            }
        });
    }
    // A node may be blocked only until another has left.
    findings.sort_by_key(|(reason, _)| *reason == Reason::RemovalBlocked);
    plan.findings.extend(findings.into_iter().next());
}

/// Returns the reason why a site that is down may still be needed for the quorum of a range.
fn quorum_obstacle(site: &str, observed: &Observed) -> Option<(Reason, String)> {
    observed.members_of(site).next()?;
    let Some(ranges) = observed.view().and_then(|view| view.ranges) else {
        let text = format!("site {site} is removed once the ranges have been counted");
        return Some((Reason::RemovingSite, text));
    };
    let text = format!(
        "site {site} is not removed, because {} ranges have no quorum without it: bring it back, \
         or run 'kubectl crdb recover --dead-sites {site}'",
        ranges.unavailable
    );
    (ranges.unavailable > 0).then_some((Reason::RemovalBlocked, text))
}

/// Returns the write that gives up the restore of a removed site, which keeps all sites closed.
pub(super) fn give_up_restore(records: &Records) -> Option<RecordWrite> {
    let (site, stored) = records.sites.iter().find(|(_, it)| it.removed && it.body.is_restoring)?;
    let body = SiteRecord { is_restoring: false, ..stored.body.clone() };
    Some(RecordWrite { record: stored.replaced(site, &body), requires_health: false })
}

/// Whether the spec introduces a site with its CAs from before the removal, as a reverted manifest
/// does. An issuer that other sites share is not revoked.
fn has_only_revoked_cas(site: &str, observed: &Observed, records: &Records) -> bool {
    let Some(Ok(bundle)) = observed.sites.introductions.get(site) else { return false };
    let cas = fingerprints(&bundle.certificates);
    !cas.is_empty()
        && records.sites.get(site).is_some_and(|it| cas.is_subset(&it.body.retired))
        && observed.trust().is_none_or(|it| cas.is_disjoint(&fingerprints(&it.shared_bundle())))
}

/// Returns the write that sets or clears the tombstone of a site.
fn tombstone(site: &str, removed: bool, observed: &Observed, records: &Records) -> RecordWrite {
    let stored = records.sites.get(site).cloned().unwrap_or_default();
    let mut retired = stored.body.retired.clone();
    if removed {
        let trusted = observed.trust().and_then(|trust| trust.sites.get(site));
        let bundles = trusted.map(|it| &it.introduced).into_iter().chain(records.bundles.get(site));
        retired.extend(bundles.flat_map(|it| fingerprints(&it.certificates)));
    }
    let SiteRecord { regions, is_restoring, .. } = stored.body.clone();
    let body = SiteRecord { retired, regions, is_restoring, ..SiteRecord::default() };
    let record = RawRecord { removed, ..stored.replaced(site, &body) };
    RecordWrite { record, requires_health: false }
}

/// Returns the next step for a node of a removed site, or the reason why it is blocked.
fn decommission(
    desired: &Desired,
    observed: &Observed,
    node: &RemoteMember,
) -> Result<Option<RemovalStep>, String> {
    let step = |to, generation| RemovalStep { node_id: node.node_id, to, generation };
    if let Some(progress) = observed.progress.get(&node.node_id) {
        return match (progress.replicas, progress.stalled_since) {
            (0, _) => Ok(Some(step(Membership::Decommissioned, None))),
            (_, Some(_)) => {
                Err(format!("its replicas do not move. {}", progress.blockers.join("; ")))
            }
            (_, None) => Ok(None),
        };
    }
    let Some(preflight) = observed.preflights.get(&node.node_id) else { return Ok(None) };
    match (preflight.status.verdict, desired.spec.profile) {
        (RemovalVerdict::Refused, _) | (RemovalVerdict::Degraded, Profile::Production) => {
            Err(preflight.status.messages.join("; "))
        }
        _ => Ok(Some(step(Membership::Decommissioning, Some(preflight.generation)))),
    }
}

/// Lists the zone configurations that name a region of a site.
fn pinned_zones(site: &str, observed: &Observed, records: &Records) -> String {
    let regions = records.sites.get(site).into_iter().flat_map(|it| &it.body.regions);
    let names_one = |text: &String| {
        let mut values = text.strip_prefix("+region=").into_iter().flat_map(|it| it.split('|'));
        values.any(|value| regions.clone().any(|it| it == value))
    };
    let stored = observed.zone_configs.iter().flat_map(|view| &view.stored);
    let naming = stored.filter(|(_, zone)| {
        let settings = &zone.settings;
        let sets = settings.constraints.iter().chain(&settings.voter_constraints).flatten();
        let lists = sets.map(|set| &set.all).chain(settings.lease_preferences.iter().flatten());
        lists.flatten().any(names_one)
    });
    match Vec::from_iter(naming.take(ZONES_MAX).map(|(target, _)| target.to_string())).join(", ") {
        list if list.is_empty() => list,
        list => {
            format!(". These zone configurations name its regions, and are not changed: {list}")
        }
    }
}

/// The most zone configurations that a message names.
const ZONES_MAX: usize = 10;
