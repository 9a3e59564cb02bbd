//! Derives the state of the load balancer from a cluster's Services and pods.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_api::names::{self, SlotName};
use crdb_api::v1alpha1::LoadBalancerType;
use crdb_operator_core::observed::{BalancerView, ProxyPod};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;

use super::failure::failure_of;

/// Returns the load balancer's state, without the cluster settings.
pub(super) fn view(
    cluster: &str,
    services: &[Service],
    deployments: &[Deployment],
    pods: &[Pod],
) -> BalancerView {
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
        creation_errors: deployments.iter().filter_map(creation_error).collect(),
        settings: BTreeMap::new(),
    }
}

fn creation_error(deployment: &Deployment) -> Option<String> {
    let mut conditions = deployment.status.as_ref()?.conditions.iter().flatten();
    let failed = conditions.find(|it| it.type_.as_deref() == Some("ReplicaFailure"));
    failed.filter(|it| it.status.as_deref() == Some("True"))?.message.clone()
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
