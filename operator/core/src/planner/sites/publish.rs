//! Builds the record of this site, and compares it with those of the others.

use crdb_api::v1alpha1::{CrdbClusterStatus, InitialRestoreState, MultiCluster, Power};

use super::{releases, stop};
use crate::certificates::{loaded_bundles, own_bundle};
use crate::observed::{Observed, fingerprints};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::sites::{SiteIdentity, SiteRecord, shared_fields};
use crate::validate::Desired;

/// Returns the record that this site should have. `stored` is the one that it has.
pub(super) fn own_record(
    desired: &Desired,
    spec: &MultiCluster,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &Plan,
    stored: &SiteRecord,
) -> SiteRecord {
    let wanted = SiteIdentity::of(spec);
    let published = observed.sites.records.as_ref().and_then(|it| it.bundles.get(&spec.site));
    // A lost Secret must not retire the CA of the nodes: they could never correct the record.
    let bundle = Some(own_bundle(desired, observed)).filter(|it| !it.certificates.is_empty());
    let bundle = bundle.or_else(|| published.cloned()).unwrap_or_default();
    let is_rebuilt =
        plan.restore.status.as_ref().is_some_and(|it| it.state == InitialRestoreState::Skipped);
    let former = published.map(|it| fingerprints(&it.certificates)).unwrap_or_default();
    let pools = desired
        .spec
        .pools
        .iter()
        .filter(|pool| pool.nodes > 0 && plan.slots.iter().any(|it| it.slot.pool == pool.name));
    let operation =
        status.operation.as_ref().map(|it| format!("{} {}", it.type_.as_str(), it.slot));
    let maintenance = plan.drained.first().map(|id| format!("maintenance of n{id}"));
    let decommission = plan.decommissions.first().map(|it| format!("decommission {}", it.name()));
    let objects = observed.sites.objects.as_ref().or(stored.objects.as_ref());
    SiteRecord {
        operator_version: format!("v{}", env!("CARGO_PKG_VERSION")),
        object_uid: desired.owner.uid.clone(),
        is_converted: observed.node_sites().all(|site| *site == wanted),
        is_complete: plan.slots.iter().all(|it| observed.member(&it.slot).is_some()),
        cidrs: spec.entry(&spec.site).map(|it| it.cidrs.clone()).unwrap_or_default(),
        regions: pools.filter_map(|pool| pool.region.clone()).collect(),
        proxies: observed.balancer.proxies.iter().filter_map(|pod| pod.ip).collect(),
        retired: &(&stored.retired | &former) - &fingerprints(&bundle.certificates),
        ca_bundle: bundle.to_string(),
        loaded: loaded_bundles(observed).unwrap_or_else(|| stored.loaded.clone()),
        spec: shared_fields(&desired.spec, spec),
        coordinator: spec.coordinator.clone(),
        removes: spec
            .sites
            .iter()
            .map(|it| it.name.clone())
            .filter(|it| spec.removes(it))
            .collect(),
        lease_request: plan.sites.lease_request.clone(),
        operation: operation.or(maintenance).or(decommission),
        is_stopping: desired.spec.power == Power::Stopped,
        is_stop_deferred: !plan.power.is_off
            && (plan.sites.is_stop_deferred || stop::was_deferred(status)),
        is_restoring: plan.restore.is_pending || (stored.is_restoring && is_rebuilt),
        release: releases::record(desired, plan, &stored.release),
        objects: objects.filter(|_| !plan.sites.is_follower).cloned(),
    }
}

/// Describes the sites that the spec omits, and the fields in which their specs differ.
pub(super) fn disagreements(
    spec: &MultiCluster,
    observed: &Observed,
    own: &SiteRecord,
) -> Vec<(Reason, String)> {
    let peers = observed.peer_sites().filter(|(name, _)| !spec.removes(name));
    let texts = peers.filter_map(|(name, peer)| {
        if spec.entry(name).is_none() {
            return Some(format!(
                "site {name} belongs to the database: list it in multiCluster.sites"
            ));
        }
        let fields = own.spec.iter().filter(|(field, digest)| {
            peer.body.spec.get(*field).is_some_and(|theirs| theirs != *digest)
        });
        let fields = Vec::from_iter(fields.map(|(field, _)| field.as_str())).join(", ");
        (!fields.is_empty()).then(|| format!("the spec of site {name} differs in {fields}"))
    });
    texts.chain(missing_schedule(observed)).map(|text| (Reason::SpecDiffers, text)).collect()
}

/// Describes a schedule that would end unnoticed if this site succeeded a lost coordinator.
fn missing_schedule(observed: &Observed) -> Option<String> {
    let (own, records) = (observed.sites.objects.as_ref()?, observed.sites.records.as_ref()?);
    let mut names = records.coordinator_objects()?.schedules.keys();
    let name = names.find(|name| !own.schedules.contains_key(*name))?;
    (records.shared.body.coordinator != observed.sites.scope.site)
        .then(|| format!("the coordinator has the CrdbBackupSchedule {name}: apply it here too"))
}

/// Describes removed sites that are still trusted, and listed ones that cannot be.
pub(super) fn trust_problems(spec: &MultiCluster, observed: &Observed) -> Vec<(Reason, String)> {
    let node = observed.secrets.as_ref().and_then(|it| it.node.as_ref());
    let Some((trust, node)) = observed.trust().zip(node) else { return Vec::new() };
    let trusted = fingerprints(&trust.shared_bundle());
    let problems = trust.sites.iter().filter_map(|(name, site)| {
        let all = &fingerprints(&site.introduced.certificates)
            | &fingerprints(&site.published.certificates);
        let is_trusted = !all.is_disjoint(&trusted);
        if site.removed && is_trusted && node.binding.accepts(&site.names().cloned().collect()) {
            let text = format!("the removed site {name} shares a CA with another: replace that CA");
            return Some((Reason::NotRevoked, text));
        }
        let text = format!("the caBundle of site {name} has only retired CAs: give it a new CA");
        let is_listed = spec.active().any(|it| it.name == *name);
        (is_listed && !all.is_empty() && !is_trusted).then_some((Reason::SpecDiffers, text))
    });
    problems.collect()
}
