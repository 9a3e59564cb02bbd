//! Observes the other sites of a database, through a local node.

use std::fmt::Debug;

use crdb_api::v1alpha1::{CrdbCluster, Liveness, Membership, MultiCluster, Power};
use crdb_operator_core::observed::{Observed, Records};
use crdb_operator_core::planner::probe_targets;
use crdb_operator_core::sites::SiteObjects;
use crdb_operator_core::validate::Desired;
use kube::api::{Api, ListParams};
use kube::core::{DeserializeGuard, NamespaceResourceScope, Resource};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::admin::Probes;
use crate::cluster::context::Context;
use crate::cluster::site_bundle;
use crate::cluster::state::{CachedProbes, ClusterKey};

/// Adds what the object itself says about sites.
pub(super) fn read_spec(cluster: &CrdbCluster, observed: &mut Observed) {
    let Some(spec) = &cluster.spec.multi_cluster else { return };
    observed.sites.scope = observed.scope_of(&spec.site, cluster.status.as_ref());
    let bundles = spec.active().map(|it| (it.name.clone(), site_bundle::parse(&it.ca_bundle)));
    observed.sites.introductions = bundles.collect();
}

/// Adds the records, the results of probes, and the effect of a stop.
pub(super) async fn read(
    ctx: &Context,
    key: &ClusterKey,
    desired: &Desired,
    observed: &mut Observed,
) {
    let Some(spec) = &desired.spec.multi_cluster else { return };
    let (records, probes, stop_check) = tokio::join!(
        records(ctx, key, observed),
        probes(ctx, key, spec, observed),
        stop_check(ctx, desired, observed),
    );
    let sites = &mut observed.sites;
    let Probes { links, join_refusal } = probes.unwrap_or_default();
    (sites.links, sites.join_refusal, sites.stop_check) = (links, join_refusal, stop_check);
    match records.transpose() {
        Ok(records) => sites.records = records,
        Err(error) => sites.error = Some(error),
    }
    if let Some(records) = &sites.records {
        // Boxed: the future is large.
        let listed = Box::pin(objects(ctx, key, &spec.site, records)).await;
        sites.objects = listed
            .inspect_err(|error| tracing::warn!(%error, "cannot list the users and schedules"))
            .ok();
    }
}

/// Lists this site's CrdbUsers and schedules, and caches the coordinator's for their controllers.
async fn objects(
    ctx: &Context,
    key: &ClusterKey,
    site: &str,
    records: &Records,
) -> Result<SiteObjects, kube::Error> {
    let (published, is_coordinator) =
        (records.coordinator_objects(), records.shared.body.coordinator == site);
    ctx.clusters.with(key, |state| {
        state.coordinator_objects = published.cloned();
        state.coordinator_confirmed_at = is_coordinator.then(Instant::now);
    });
    let schedules = list(ctx, &key.namespace).await?;
    let users = if is_coordinator { list(ctx, &key.namespace).await? } else { Vec::new() };
    let mut logins = published.map(SiteObjects::logins).unwrap_or_default();
    ctx.clusters.with(key, |state| {
        state.logins.retain(|user, digest| is_coordinator && logins.get(user) != Some(digest));
        logins.extend(state.logins.clone());
    });
    Ok(SiteObjects::new(&key.name, &schedules, &users, &logins, &ctx.limits))
}

/// Lists the decodable objects of a kind whose CRD may be missing.
async fn list<K>(ctx: &Context, namespace: &str) -> Result<Vec<K>, kube::Error>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let api = Api::<DeserializeGuard<K>>::namespaced(ctx.client.clone(), namespace);
    match api.list(&ListParams::default()).await {
        Ok(all) => Ok(all.into_iter().filter_map(|it| it.0.ok()).collect()),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

async fn records(
    ctx: &Context,
    key: &ClusterKey,
    observed: &Observed,
) -> Option<Result<Records, String>> {
    // Without a quorum the call would only delay the repairs.
    observed.view()?.nodes.iter().find(|node| node.liveness == Liveness::Live)?;
    let gateway = ctx.admin.gateway(&key.namespace, observed)?;
    Some(ctx.admin.site_records(&gateway).await.map(|mut records| {
        for (site, record) in &records.sites {
            match site_bundle::parse(&record.body.ca_bundle) {
                Ok(bundle) => drop(records.bundles.insert(site.clone(), bundle)),
                Err(why) => tracing::warn!(site, why, "ignoring the published CAs of a site"),
            }
        }
        records
    }))
}

async fn probes(
    ctx: &Context,
    key: &ClusterKey,
    spec: &MultiCluster,
    observed: &Observed,
) -> Option<Probes> {
    let (slot, targets) = probe_targets(spec, observed)?;
    if let Some(cached) = ctx.clusters.with(key, |state| state.probes.clone())
        && cached.targets == targets
        && cached.at.elapsed() < ctx.limits.site_probe_interval
    {
        return Some(cached.results);
    }
    let node = ctx.admin.target(&key.namespace, slot, observed)?;
    let results = ctx.admin.probe(&node, &targets).await;
    let results = results.inspect_err(|error| tracing::debug!(%error, "cannot probe")).ok()?;
    let cached = CachedProbes { at: Instant::now(), targets, results: results.clone() };
    ctx.clusters.with(key, |state| state.probes = Some(cached));
    Some(results)
}

async fn stop_check(
    ctx: &Context,
    desired: &Desired,
    observed: &Observed,
) -> Option<Result<(), String>> {
    let view = observed.view().filter(|_| desired.spec.power == Power::Stopped)?;
    let members = view.nodes.iter().filter(|it| it.membership != Membership::Decommissioned);
    let nodes = members.map(|it| it.node_id).collect();
    let gateway = ctx.admin.gateway(&desired.namespace, observed)?;
    let result = ctx.admin.check_quorum_without(&gateway, nodes).await;
    result.inspect_err(|error| tracing::debug!(%error, "cannot predict the stop")).ok()
}
