//! Reads the zone and region labels of the machines that a cluster's pods run on.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::keys;
use crdb_operator_core::observed::{MachineLabels, Observed};
use crdb_operator_core::validate::Desired;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use tokio::time::Instant;

use crate::cluster::context::Context;
use crate::cluster::state::ClusterKey;

/// Returns the labels of the machines of pinned pools. Recently read machines come from a cache.
pub(super) async fn read(
    ctx: &Context,
    key: &ClusterKey,
    desired: &Desired,
    observed: &Observed,
) -> BTreeMap<String, MachineLabels> {
    let pinned = observed.slots.iter().filter(|(slot, _)| {
        desired.pool(&slot.pool).is_some_and(|pool| pool.machine_label().is_some())
    });
    let names: BTreeSet<&String> =
        pinned.filter_map(|(_, view)| view.pod.as_ref()?.machine.as_ref()).collect();
    let mut cache = ctx.clusters.with(key, |state| std::mem::take(&mut state.machines));
    cache.retain(|name, (at, _)| {
        names.contains(name) && at.elapsed() < ctx.limits.machine_cache_ttl
    });
    for name in names {
        if !cache.contains_key(name) {
            cache.insert(name.clone(), (Instant::now(), labels(ctx, name).await));
        }
    }
    let machines = cache.iter().map(|(name, (_, labels))| (name.clone(), labels.clone())).collect();
    ctx.clusters.with(key, |state| state.machines = cache);
    machines
}

async fn labels(ctx: &Context, machine: &str) -> MachineLabels {
    match Api::<Node>::all(ctx.client.clone()).get_metadata(machine).await {
        Ok(node) => {
            let mut labels = node.metadata.labels.unwrap_or_default();
            labels.retain(|key, _| {
                [keys::LABEL_TOPOLOGY_ZONE, keys::LABEL_TOPOLOGY_REGION].contains(&key.as_str())
            });
            Ok(labels)
        }
        Err(kube::Error::Api(status)) if status.is_forbidden() => {
            Err("the operator may not read it; set the chart value rbac.readNodes".to_owned())
        }
        Err(kube::Error::Api(status)) if status.is_not_found() => {
            Err("it does not exist".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}
