//! Builds the Services of a cluster.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_api::names::{self, HTTP_PORT, RPC_PORT, SQL_PORT};
use crdb_api::v1alpha1::{ExternalTrafficPolicy, ServiceType};
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::object::{OperatorIdentity, cluster_metadata};
use crate::plan::Plan;
use crate::validate::Desired;

pub(super) fn port(name: &str, port: u16, target: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(port),
        protocol: Some("TCP".to_owned()),
        target_port: Some(IntOrString::Int(i32::from(target))),
        ..ServicePort::default()
    }
}

/// Builds the headless Service that gives each pod its DNS name. It publishes unready pods too,
/// because nodes must find each other before any of them is ready.
pub(super) fn peers_service(desired: &Desired) -> Service {
    Service {
        metadata: cluster_metadata(desired, names::peers_service(&desired.name)),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector: Some(keys::node_selector(&desired.name)),
            ports: Some(vec![port("rpc", RPC_PORT, RPC_PORT)]),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

/// Returns the selector of the Services for clients. It matches no pod while the cluster lacks the
/// data of its backup.
pub(super) fn client_selector(desired: &Desired, plan: &Plan) -> BTreeMap<String, String> {
    let mut selector = keys::serving_selector(&desired.name, plan.balancer.serving);
    if plan.restore.is_pending || plan.sites.is_closed {
        selector.insert(keys::LABEL_CLOSED.to_owned(), "restoring".to_owned());
    }
    selector
}

/// Builds the Service for SQL clients, which routes to the ready nodes or the ready proxies.
pub(super) fn sql_service(desired: &Desired, plan: &Plan, operator: &OperatorIdentity) -> Service {
    let wanted = &desired.spec.load_balancer.service;
    let mut metadata = cluster_metadata(desired, names::sql_service(&desired.name));
    if !wanted.annotations.is_empty() {
        metadata.annotations = Some(wanted.annotations.clone());
    }
    let mut sql = port("sql", wanted.port, SQL_PORT);
    sql.node_port = wanted.node_port.map(i32::from);
    let external = wanted.type_ != ServiceType::ClusterIP;
    let zone_aware = desired.spec.load_balancer.zone_aware
        && desired.spec.pools.iter().any(|pool| pool.zone.is_some());
    let distribution = traffic_distribution(operator.kubernetes_minor).filter(|_| zone_aware);
    let ranges = &wanted.load_balancer_source_ranges;
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(wanted.type_.as_str().to_owned()),
            selector: Some(client_selector(desired, plan)),
            ports: Some(vec![sql]),
            traffic_distribution: distribution.map(str::to_owned),
            external_traffic_policy: external.then(|| {
                match wanted.external_traffic_policy {
                    ExternalTrafficPolicy::Cluster => "Cluster",
                    ExternalTrafficPolicy::Local => "Local",
                }
                .to_owned()
            }),
            allocate_load_balancer_node_ports: wanted.allocate_load_balancer_node_ports,
            load_balancer_class: wanted.load_balancer_class.clone(),
            ip_family_policy: wanted.ip_family_policy.clone(),
            load_balancer_source_ranges: (!ranges.is_empty()).then(|| ranges.clone()),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

/// Returns the traffic distribution that prefers the client's zone, if this Kubernetes version has
/// one without a feature gate.
fn traffic_distribution(kubernetes_minor: u32) -> Option<&'static str> {
    match kubernetes_minor {
        ..=30 => None,
        31..=33 => Some("PreferClose"),
        34.. => Some("PreferSameZone"),
    }
}

/// Builds the Service for the nodes' HTTP port.
pub(super) fn http_service(desired: &Desired) -> Service {
    Service {
        metadata: cluster_metadata(desired, names::http_service(&desired.name)),
        spec: Some(ServiceSpec {
            type_: Some("ClusterIP".to_owned()),
            selector: Some(keys::node_selector(&desired.name)),
            ports: Some(vec![port("http", HTTP_PORT, HTTP_PORT)]),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}
