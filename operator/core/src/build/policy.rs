//! Builds the NetworkPolicies of a cluster's nodes and proxies.
//!
//! Policies only add up, so ours open exactly what the cluster needs and what the spec lists.
//! Egress rules are added only if another policy already restricts the pods' egress. Otherwise they
//! would be the first restriction, and cut off sidecars.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::keys;
use crdb_api::names::{self, HTTP_PORT, PROXY_STATS_PORT, RPC_PORT, SQL_PORT};
use k8s_openapi::api::networking::v1::{
    IPBlock, NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer,
    NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::object::{OperatorIdentity, cluster_metadata};
use crate::validate::Desired;

/// The ports of cluster DNS. OpenShift's listens on the second.
const DNS_PORTS: [u16; 2] = [53, 5353];

/// Builds the nodes' policy. `with_egress` adds rules for reaching DNS and the other nodes.
pub(super) fn node_policy(
    desired: &Desired,
    operator: &OperatorIdentity,
    remote_cidrs: &BTreeSet<String>,
    with_egress: bool,
) -> NetworkPolicy {
    let mut nodes = vec![pods(keys::node_selector(&desired.name))];
    nodes.extend(remote_cidrs.iter().map(|cidr| NetworkPolicyPeer {
        ip_block: Some(IPBlock { cidr: cidr.clone(), except: None }),
        ..NetworkPolicyPeer::default()
    }));
    let namespace = [("kubernetes.io/metadata.name".to_owned(), operator.namespace.clone())];
    let operator = NetworkPolicyPeer {
        namespace_selector: Some(selector(namespace.into())),
        ..pods([(keys::LABEL_NAME.to_owned(), keys::MANAGER.to_owned())].into())
    };
    let clients = desired.spec.network_policy.allowed_sources.clone().map(|mut sources| {
        sources.push(pods(keys::proxy_selector(&desired.name)));
        sources
    });
    let ingress = vec![
        NetworkPolicyIngressRule { from: clients, ports: Some(tcp(&[SQL_PORT, HTTP_PORT])) },
        // The RPC port also serves the admin API.
        NetworkPolicyIngressRule {
            from: Some([nodes.clone(), vec![operator]].concat()),
            ports: Some(tcp(&[RPC_PORT])),
        },
    ];
    let dns = DNS_PORTS.iter().flat_map(|number| ["UDP", "TCP"].map(|it| port(it, *number)));
    let egress = vec![
        NetworkPolicyEgressRule { to: Some(nodes), ports: Some(tcp(&[RPC_PORT])) },
        NetworkPolicyEgressRule { to: None, ports: Some(dns.collect()) },
    ];
    let (name, selected) =
        (names::cluster_object(&desired.name), keys::node_selector(&desired.name));
    policy(desired, name, selected, ingress, with_egress.then_some(egress))
}

/// Builds the proxies' policy. `with_egress` adds a rule for reaching the nodes.
pub(super) fn proxy_policy(desired: &Desired, with_egress: bool) -> NetworkPolicy {
    let from = desired.spec.network_policy.allowed_sources.clone();
    // In a rule, an empty list of sources would allow all.
    let ingress = match from.as_deref() {
        Some([]) => Vec::new(),
        _ => {
            let ports = Some(tcp(&[SQL_PORT, HTTP_PORT, PROXY_STATS_PORT]));
            vec![NetworkPolicyIngressRule { from, ports }]
        }
    };
    let egress = vec![NetworkPolicyEgressRule {
        to: Some(vec![pods(keys::node_selector(&desired.name))]),
        ports: Some(tcp(&[SQL_PORT, HTTP_PORT])),
    }];
    let (name, selected) =
        (names::proxy_policy(&desired.name), keys::proxy_selector(&desired.name));
    policy(desired, name, selected, ingress, with_egress.then_some(egress))
}

fn policy(
    desired: &Desired,
    name: String,
    selected: BTreeMap<String, String>,
    ingress: Vec<NetworkPolicyIngressRule>,
    egress: Option<Vec<NetworkPolicyEgressRule>>,
) -> NetworkPolicy {
    let mut types = vec!["Ingress".to_owned()];
    types.extend(egress.is_some().then(|| "Egress".to_owned()));
    NetworkPolicy {
        metadata: cluster_metadata(desired, name),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(selector(selected)),
            policy_types: Some(types),
            ingress: (!ingress.is_empty()).then_some(ingress),
            egress,
        }),
    }
}

fn selector(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector { match_labels: Some(labels), ..LabelSelector::default() }
}

/// Returns the peer for the pods with these labels in the policy's namespace.
fn pods(labels: BTreeMap<String, String>) -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(selector(labels)), ..NetworkPolicyPeer::default() }
}

fn tcp(numbers: &[u16]) -> Vec<NetworkPolicyPort> {
    numbers.iter().map(|number| port("TCP", *number)).collect()
}

fn port(protocol: &str, number: u16) -> NetworkPolicyPort {
    NetworkPolicyPort {
        port: Some(IntOrString::Int(i32::from(number))),
        protocol: Some(protocol.to_owned()),
        end_port: None,
    }
}
