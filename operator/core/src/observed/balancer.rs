//! The observed state of a cluster's load balancer.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::LoadBalancerType;

use super::failure::PodFailure;

/// The observed state of the load balancer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BalancerView {
    /// The type that the SQL Service selects.
    pub serving: LoadBalancerType,
    /// The addresses of the slots' Services.
    pub addresses: BTreeMap<SlotName, IpAddr>,
    /// The proxy pods of all types that have not terminated.
    pub proxies: Vec<ProxyPod>,
    /// The API server's reasons for refusing proxy pods, such as a quota.
    pub creation_errors: Vec<String>,
    /// The cluster settings, or empty if no ready node returned them.
    pub settings: BTreeMap<String, String>,
}

/// The pod of a proxy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProxyPod {
    /// The pod's name.
    pub name: String,
    /// The pod's UID, used as the precondition for marking it unready.
    pub uid: String,
    /// The proxy that the pod runs.
    pub type_: LoadBalancerType,
    /// The name of the pod's zone.
    pub zone: String,
    /// The Kubernetes node on which the pod is scheduled.
    pub machine: Option<String>,
    /// The pod's IP address, which nodes must trust.
    pub ip: Option<IpAddr>,
    /// Whether the pod is Ready and not being deleted.
    pub ready: bool,
    /// Whether the pod is being deleted.
    pub draining: bool,
    /// The hash of the endpoint list that the kubelet was last prompted to fetch.
    pub endpoints_hash: String,
    /// The failure that keeps the pod from running, if any.
    pub failure: Option<PodFailure>,
}

impl BalancerView {
    /// Counts the ready proxies of a type in a zone.
    pub(crate) fn ready(&self, type_: LoadBalancerType, zone: &str) -> usize {
        let here = self.proxies.iter().filter(|pod| pod.type_ == type_ && pod.zone == zone);
        here.filter(|pod| pod.ready).count()
    }
}
