//! Withholds the first nodes of a new region until the coordinator has prohibited it.
//!
//! Constraints have no OR, so a database with several regions prohibits all others. A node in a
//! region that is missing from that list would receive its rows.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbClusterStatus, ZoneSettings};
use crdb_api::zones::{Constraint, Declared};

use crate::observed::Observed;
use crate::plan::SitesPlan;
use crate::reason::Reason;
use crate::validate::Desired;

/// Removes the slots of a running site that must wait for the coordinator. That one writes the
/// zone configurations in the reconcile that creates its own slots.
pub(in crate::planner) fn withhold_slots(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    slots: &mut Vec<SlotName>,
    plan: &mut SitesPlan,
) {
    let coordinator = status.multi_cluster.as_ref().and_then(|it| it.coordinator.as_ref());
    if coordinator.is_none_or(|it| *it == observed.sites.scope.site) {
        return;
    }
    let region_of = |slot: &SlotName| desired.pool(&slot.pool)?.region.as_ref();
    let present = Vec::from_iter(observed.slots.keys().chain(observed.volumes.keys()));
    // Without a node, the site could never see the coordinator's change.
    if present.is_empty() {
        return;
    }
    let mut findings = Vec::new();
    slots.retain(|slot| {
        let is_new = |region: &&String| present.iter().all(|it| region_of(it) != Some(*region));
        let Some(region) = region_of(slot).filter(is_new) else { return true };
        let Some(target) = open_target(desired, observed, region) else { return true };
        let text = format!(
            "region {region} gets no node until the coordinator has prohibited it for {target}: \
             add the region to its spec.topology"
        );
        findings.push((Reason::SpecDiffers, text));
        false
    });
    findings.dedup();
    plan.findings.extend(findings);
}

/// Returns an object whose data the spec keeps out of a region, and the database may not.
fn open_target(desired: &Desired, observed: &Observed, region: &str) -> Option<String> {
    // Another site's pools may get a declaration rejected, which leaves its old list in effect.
    let declared = Declared::of(&desired.spec).zones;
    let is_prohibited = |it: Constraint<'_>| it.prohibited && it.value == region;
    let is_excluded = |it: Constraint<'_>| it.prohibited == (it.value == region);
    let mut prohibiting = declared.iter().filter(|(_, settings)| {
        settings.as_ref().is_ok_and(|it| region_constraints(it).any(is_prohibited))
    });
    let open = prohibiting.find(|(target, _)| {
        observed.zone_configs.as_ref().is_none_or(|view| {
            let stored = view.stored.get(*target).filter(|it| it.ours);
            stored.is_some_and(|it| !region_constraints(&it.settings).any(is_excluded))
        })
    });
    open.map(|(target, _)| target.to_string())
}

/// Returns the constraints on the region of all replicas.
fn region_constraints(settings: &ZoneSettings) -> impl Iterator<Item = Constraint<'_>> {
    let sets = settings.constraints.iter().flatten().filter(|set| set.replicas.is_none());
    let all = sets.flat_map(|set| &set.all).filter_map(|text| Constraint::parse(text).ok());
    all.filter(|it| it.key == "region")
}
