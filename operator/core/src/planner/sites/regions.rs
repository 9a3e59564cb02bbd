//! Keeps nodes out of a new region until the coordinator has prohibited it where necessary.
//!
//! Constraints have no OR, so a database with several regions prohibits all others. A node in a
//! region that is missing from that list would receive its rows. The coordinator lists the safe
//! regions in the shared record, and the database refuses the first node of any other.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::ZoneSettings;
use crdb_api::zones::{Constraint, Declared, ZoneTarget, confinements};

use crate::observed::{Observed, Records};
use crate::plan::{RecordWrite, SitesPlan};
use crate::reason::Reason;
use crate::sites::RawRecord;
use crate::validate::Desired;

/// The region of a node that has none.
const NO_REGION: &str = "";

/// Returns the coordinator's write of the regions in which nodes may join, if they have changed.
pub(super) fn admit(
    desired: &Desired,
    observed: &Observed,
    records: &Records,
) -> Option<RecordWrite> {
    let stored = observed.zone_configs.as_ref()?.stored.iter().filter(|(_, it)| it.ours);
    let declared = Declared::of(&desired.spec).zones;
    let allowed = BTreeMap::from_iter(confinements(&desired.spec));
    let would_leak = |region: &str, target: &ZoneTarget, settings: &ZoneSettings| {
        let is_unwanted = match allowed.get(target) {
            Some(regions) => regions.iter().all(|it| it != region),
            // A misspelled name leaves the old configuration in effect.
            None => !declared.contains_key(target) && region_constraints(settings).next().is_some(),
        };
        is_unwanted && !region_constraints(settings).any(|it| it.prohibited == (it.value == region))
    };
    let own = desired.spec.topology.iter().flat_map(|it| &it.regions).map(|it| &it.name);
    let remote = observed.peer_sites().flat_map(|(_, record)| &record.body.regions);
    let known = own.chain(remote).map(String::as_str).chain([NO_REGION]);
    let safe = known.filter(|region| {
        !stored.clone().any(|(target, it)| would_leak(region, target, &it.settings))
    });
    let (shared, join_regions) = (&records.shared, Some(safe.map(str::to_owned).collect()));
    (join_regions != shared.join_regions).then(|| RecordWrite {
        record: RawRecord { join_regions, ..shared.replaced("", &shared.body) },
        requires_health: false,
    })
}

/// Removes the slots of a running follower whose nodes the database would refuse.
pub(in crate::planner) fn withhold_slots(
    desired: &Desired,
    observed: &Observed,
    slots: &mut Vec<SlotName>,
    plan: &mut SitesPlan,
) {
    let shared = observed.sites.records.as_ref().map(|it| &it.shared);
    let shared = shared.filter(|it| it.body.coordinator != observed.sites.scope.site);
    let Some(admitted) = shared.and_then(|it| it.join_regions.as_ref()) else { return };
    let region_of = |slot: &SlotName| desired.pool(&slot.pool)?.region.as_ref();
    let present = observed.slots.keys().chain(observed.volumes.keys());
    let present = BTreeSet::from_iter(present.filter_map(region_of));
    let is_refused = |region: &&String| !present.contains(region) && !admitted.contains(*region);
    let refused = BTreeSet::from_iter(slots.iter().filter_map(region_of).filter(is_refused));
    slots.retain(|slot| region_of(slot).is_none_or(|it| !refused.contains(it)));
    plan.findings.extend(refused.iter().map(|region| {
        let text = format!(
            "region {region} gets no node until the coordinator has it in spec.topology, and has \
             applied its zone configurations"
        );
        (Reason::SpecDiffers, text)
    }));
}

/// Returns the constraints on the region of all replicas.
fn region_constraints(settings: &ZoneSettings) -> impl Iterator<Item = Constraint<'_>> {
    let sets = settings.constraints.iter().flatten().filter(|set| set.replicas.is_none());
    let all = sets.flat_map(|set| &set.all).filter_map(|text| Constraint::parse(text).ok());
    all.filter(|it| it.key == "region")
}
