//! Plans the part of one site in a database that spans several.
//!
//! [`check`] and [`prepare`] run before the other stages, which then know whether they may stop a
//! node. [`finish`] runs after them, and plans the writes of the records.
//!
//! Invariants:
//! 1. An object with `clusterID` never initializes a database.
//! 2. The templates of a running site get a new domain only after its pods have answered under it.
//! 3. A site acts as the lease's holder or as the coordinator only by a record that it has read in
//!    the same reconcile.

mod coordinator;
mod lease;
mod probes;
mod publish;
pub(super) mod releases;
mod stop;

use crdb_api::v1alpha1::{
    CrdbClusterStatus, Membership, MultiCluster, Power, PowerState, SitePhase,
};
use crdb_settings::Version;

pub use self::probes::{ProbeTarget, probe_targets};
use crate::Limits;
use crate::observed::Observed;
use crate::plan::{Halt, HaltReason, Plan, RecordWrite};
use crate::sites::SiteIdentity;
use crate::validate::Desired;

/// Fails if the spec does not fit the database or the volumes.
pub(super) fn check(desired: &Desired, observed: &Observed, plan: &Plan) -> Result<(), Halt> {
    let invalid = |text: String| {
        Err(Halt { reason: HaltReason::SpecInvalid, message: format!("spec.multiCluster{text}") })
    };
    let spec = desired.spec.multi_cluster.as_ref();
    let volumes = observed.volumes.values().filter(|it| it.may_hold_member());
    let templates = observed.slots.values().filter_map(|it| Some(&it.site.as_ref()?.name));
    let mut known = volumes.filter_map(|it| it.mark.site.as_ref()).chain(templates);
    let other = known.find(|it| Some(*it) != spec.map(|spec| &spec.site));
    if let Some(site) = other.filter(|_| plan.initialized) {
        return invalid(format!(".site: the nodes here belong to site {site}; declare that"));
    }
    let Some(spec) = spec else { return Ok(()) };
    if let Some((declared, found)) = spec.cluster_id.as_ref().zip(plan.cluster_id.as_ref())
        && declared != found
    {
        return invalid(format!(
            ".clusterID: the nodes here belong to cluster {found}, not {declared}. Two databases \
             cannot be merged: correct the id, or start this site with empty volumes"
        ));
    }
    if observed.view().is_some_and(|it| it.active_version.parse().ok() < Some(Version::V0_2)) {
        return invalid(": needs cluster version 0.2; remove it, upgrade and finalize".to_owned());
    }
    for (site, bundle) in &observed.sites.introductions {
        if let Err(why) = bundle {
            return invalid(format!(".sites: the caBundle of site {site} {why}"));
        }
    }
    let has_tombstone = observed.sites.records.as_ref().is_some_and(|it| it.is_removed(&spec.site));
    let mut nodes = observed.view().into_iter().flat_map(|view| &view.nodes);
    let has_members = nodes.any(|it| it.membership != Membership::Decommissioned);
    if spec.removes(&spec.site) && has_members && observed.sites.records.is_some() && !has_tombstone
    {
        return invalid(
            ".sites: this site still has nodes. Make it Active, set its pools to 0 nodes, and wait \
             for the decommissions"
                .to_owned(),
        );
    }
    if spec.removes(&spec.site) || has_tombstone {
        let message = format!(
            "site {} is removed, so nothing is changed here. Once the other sites show it as \
             Removed, delete this object, its volumes and its TLS Secrets",
            spec.site
        );
        return Err(Halt { reason: HaltReason::SiteRemoved, message });
    }
    Ok(())
}

/// Fails while another object writes this site's record. Both would use one lease.
pub(super) fn check_unique(
    desired: &Desired,
    observed: &Observed,
    limits: &Limits,
) -> Result<(), Halt> {
    let site = &observed.sites.scope.site;
    let Some(record) = observed.sites.records.as_ref().and_then(|it| it.sites.get(site)) else {
        return Ok(());
    };
    let uid = &record.body.object_uid;
    if uid.is_empty() || *uid == desired.owner.uid || record.age >= limits.site_silence() {
        return Ok(());
    }
    let message = format!(
        "the CrdbCluster with the UID {uid} is site {site} too: delete one of the two. If that one \
         is gone, this one takes over within {} s",
        limits.site_silence().as_secs()
    );
    Err(Halt { reason: HaltReason::NameConflict, message })
}

/// Decides what the other stages need to know about the sites.
pub(super) fn prepare(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    limits: &Limits,
    plan: &mut Plan,
) {
    let Some(spec) = &desired.spec.multi_cluster else { return };
    let before = status.multi_cluster.clone().unwrap_or_default();
    let records = observed.sites.records.as_ref();
    let sites = &mut plan.sites;
    sites.node_site = node_site(spec, observed, plan.initialized);
    // The rows keep the policy open for a site whose entry is deleted or mistyped.
    let rows = || before.sites.iter().filter(|it| it.name != spec.site);
    let staying = rows().filter(|it| matches!(it.phase, SitePhase::Joining | SitePhase::Active));
    let declared = spec.active().filter(|it| it.name != spec.site).flat_map(|it| &it.cidrs);
    sites.remote_cidrs = declared.chain(staying.flat_map(|it| &it.cidrs)).cloned().collect();
    let known = rows().map(|it| it.node_ids.len()).sum();
    sites.remote_members = observed.view().map_or(known, |view| view.remote.len());
    sites.lease_wait = lease::wait(&spec.site, observed, limits);
    sites.is_follower = records.is_none_or(|it| it.shared.body.coordinator != spec.site);
    sites.is_closed = match records {
        Some(records) => records.sites.values().any(|record| record.body.is_restoring),
        None => before.closed || (desired.joins() && !plan.initialized),
    };
    let is_running = status.power.as_ref().is_none_or(|it| it.state == PowerState::Running);
    if desired.spec.power == Power::Stopped && is_running {
        plan.sites.stop_blocker = stop::blocker(status, observed, limits, &mut plan.sites);
    }
}

fn node_site(spec: &MultiCluster, observed: &Observed, initialized: bool) -> Option<SiteIdentity> {
    let wanted = SiteIdentity::of(spec);
    let is_verified = observed.sites.link(&spec.site).is_some_and(|it| it.failed_stage.is_none());
    let has_begun = observed.slots.values().any(|view| view.site == wanted);
    match observed.slots.values().next() {
        Some(view) if initialized && !is_verified && !has_begun => view.site.clone(),
        _ => wanted,
    }
}

/// Returns a region of the topology for which a restore has to wait.
pub(super) fn missing_region<'a>(desired: &'a Desired, observed: &Observed) -> Option<&'a String> {
    let spec = &desired.spec;
    let topology = spec.topology.as_ref().filter(|_| spec.multi_cluster.is_some())?;
    topology.regions.iter().map(|region| &region.name).find(|name| {
        !spec.pools.iter().any(|pool| pool.nodes > 0 && pool.region.as_ref() == Some(*name))
            && !observed
                .peer_sites()
                .any(|(_, it)| it.body.is_complete && it.body.regions.contains(*name))
    })
}

/// Plans the writes of the records. This site's own comes first, so that the next holder of the
/// lease sees all that this one has done.
pub(super) fn finish(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    limits: &Limits,
    plan: &mut Plan,
) {
    let (Some(spec), Some(records)) = (&desired.spec.multi_cluster, &observed.sites.records) else {
        return;
    };
    let stored = records.sites.get(&spec.site).cloned().unwrap_or_default();
    releases::hold_lease_for_canary(desired, observed, plan);
    let own = publish::own_record(desired, spec, status, observed, plan, &stored.body);
    let renewal = lease::renewal(&spec.site, records, limits);
    plan.sites.writes.extend(renewal.clone());
    if own != stored.body || stored.age >= limits.site_heartbeat {
        let record = stored.replaced(&spec.site, &own);
        plan.sites.writes.push(RecordWrite { record, requires_health: false });
    }
    coordinator::plan_removals(desired, spec, observed, records, &mut plan.sites);
    if !plan.sites.is_follower && desired.spec.restore.is_none() {
        plan.sites.writes.extend(coordinator::give_up_restore(records));
    }
    plan.sites.is_restore_orphaned = (own.is_restoring && !plan.restore.is_pending)
        || records.sites.values().any(|it| it.removed && it.body.is_restoring);
    let shared = coordinator::claim(desired, spec, observed, records, &mut plan.sites)
        .or_else(|| lease::next_write(desired, observed, records, plan, limits));
    plan.sites.writes.extend(shared.filter(|_| renewal.is_none()));
    plan.sites.findings.extend(publish::disagreements(spec, observed, &own));
    plan.sites.findings.extend(publish::trust_problems(spec, observed));
}
