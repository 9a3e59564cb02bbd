//! Derives the state of the load balancer from a cluster's Services and pods.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_api::names::{self, SlotName};
use crdb_api::v1alpha1::LoadBalancerType;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;

use super::{BalancerView, ProxyPod};
use crate::admin::{NodeAddress, NodeAdmin};
use crate::cluster::failure::failure_of;
use crate::cluster::observed::Observed;

/// Returns the load balancer's state, without the cluster settings.
pub(crate) fn view(cluster: &str, services: &[Service], pods: &[Pod]) -> BalancerView {
    let sql = services.iter().find(|service| service.name_any() == names::sql_service(cluster));
    let selector = sql.and_then(|service| service.spec.as_ref()?.selector.as_ref());
    let addresses = services.iter().filter_map(|service| {
        let slot = SlotName::from_stateful_set(cluster, &service.name_any())?;
        Some((slot, service.spec.as_ref()?.cluster_ip.as_ref()?.parse().ok()?))
    });
    BalancerView {
        serving: selector.and_then(proxy_type).unwrap_or_default(),
        addresses: addresses.collect(),
        proxies: pods.iter().filter_map(proxy).collect(),
        settings: BTreeMap::new(),
    }
}

fn proxy_type(labels: &BTreeMap<String, String>) -> Option<LoadBalancerType> {
    LoadBalancerType::parse(labels.get(keys::LABEL_PROXY)?)
}

fn proxy(pod: &Pod) -> Option<ProxyPod> {
    let (type_, status) = (proxy_type(pod.labels())?, pod.status.as_ref()?);
    // A terminated pod still shows its IP address, which another pod may have by now.
    if matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) {
        return None;
    }
    let draining = pod.metadata.deletion_timestamp.is_some();
    let mut conditions = status.conditions.iter().flatten();
    let ready = conditions.any(|found| found.type_ == "Ready" && found.status == "True");
    let endpoints_hash = pod.annotations().get(keys::ANNOTATION_ENDPOINTS);
    Some(ProxyPod {
        name: pod.name_any(),
        uid: pod.uid()?,
        type_,
        zone: pod.labels().get(keys::LABEL_ZONE)?.clone(),
        machine: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        ip: status.pod_ip.as_ref().and_then(|ip| ip.parse().ok()),
        ready: ready && !draining,
        draining,
        endpoints_hash: endpoints_hash.cloned().unwrap_or_default(),
        failure: failure_of(pod),
    })
}

/// Returns the node to use for cluster settings. A node that is not ready may still report the
/// defaults, and a write based on those would undo what users have set.
pub(super) fn settings_gateway(
    admin: &NodeAdmin,
    namespace: &str,
    observed: &Observed,
) -> Option<NodeAddress> {
    let candidates = observed.responses.iter().filter_map(|(slot, response)| {
        let pod = observed.slots.get(slot)?.pod.as_ref()?;
        (pod.ready && !pod.terminating && !response.view()?.is_outage()).then_some((slot, pod))
    });
    let (slot, pod) = candidates.max_by_key(|(_, pod)| pod.stable)?;
    Some(admin.target(namespace, slot, pod.ip.as_deref()?))
}

/// Reads the cluster settings. Returns none on failure, so that none is changed.
pub(crate) async fn settings(
    admin: &NodeAdmin,
    namespace: &str,
    observed: &Observed,
) -> BTreeMap<String, String> {
    let Some(target) = settings_gateway(admin, namespace, observed) else { return BTreeMap::new() };
    let found = admin.settings(&target).await;
    found.inspect_err(|error| tracing::debug!(%error, "no settings read")).unwrap_or_default()
}
