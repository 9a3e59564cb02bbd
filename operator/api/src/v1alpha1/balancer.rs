//! What stands between clients and nodes, and what is reported of it.

use std::fmt;

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::nodes::resources_schema;
use super::{SqlService, yes};

/// How clients reach the nodes.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = ("self.type == 'Envoy' || !has(self.envoy)", "envoy belongs to type Envoy"),
    validation = ("self.type == 'HAProxy' || !has(self.haproxy)", "haproxy belongs to type HAProxy")
)]
pub struct LoadBalancer {
    /// Service, Envoy or HAProxy. It can be changed while the cluster is in use.
    #[serde(default, rename = "type")]
    pub type_: LoadBalancerType,
    /// The Service for SQL clients. Its address is the same for every type.
    #[serde(default)]
    pub service: SqlService,
    /// Keeps connections in the client's zone while a node there is ready. Turn it off if most
    /// clients run in one zone.
    #[serde(default = "yes")]
    pub zone_aware: bool,
    /// The proxies of type Envoy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub envoy: Option<ProxySpec>,
    /// The proxies of type HAProxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub haproxy: Option<ProxySpec>,
}

impl Default for LoadBalancer {
    fn default() -> LoadBalancer {
        LoadBalancer {
            type_: LoadBalancerType::default(),
            service: SqlService::default(),
            zone_aware: true,
            envoy: None,
            haproxy: None,
        }
    }
}

impl LoadBalancer {
    /// The proxies of the declared type; `None` for type Service.
    pub fn proxy(&self) -> Option<ProxySpec> {
        match self.type_ {
            LoadBalancerType::Service => None,
            LoadBalancerType::Envoy => Some(self.envoy.clone().unwrap_or_default()),
            LoadBalancerType::HAProxy => Some(self.haproxy.clone().unwrap_or_default()),
        }
    }
}

/// What balances connections.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LoadBalancerType {
    /// A Kubernetes Service in front of all ready nodes.
    #[default]
    Service,
    /// Envoy in each zone, behind the Service.
    Envoy,
    /// HAProxy in each zone, behind the Service.
    HAProxy,
}

impl LoadBalancerType {
    /// The type in lower case, as labels, object names and the fields of the spec have it.
    pub fn key(self) -> &'static str {
        match self {
            LoadBalancerType::Service => "service",
            LoadBalancerType::Envoy => "envoy",
            LoadBalancerType::HAProxy => "haproxy",
        }
    }

    /// The type of a name in any case.
    pub fn parse(name: &str) -> Option<LoadBalancerType> {
        let all = [Self::Service, Self::Envoy, Self::HAProxy];
        all.into_iter().find(|type_| type_.key().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for LoadBalancerType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The proxies of a cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ProxySpec {
    /// Proxies in each zone.
    #[schemars(range(min = 1, max = 16))]
    pub replicas: u32,
    /// The most client connections of one proxy.
    #[schemars(range(min = 1, max = 100_000))]
    pub max_connections: u32,
    /// How long a proxy that is being replaced keeps its sessions. Afterwards the nodes end them
    /// between transactions, with SQLSTATE 57P01.
    #[schemars(range(min = 5, max = 86400))]
    pub drain_seconds: u32,
    /// Tells the nodes the address of each client. Turn it off where the network rewrites source
    /// addresses between pods; sessions are then cut when a proxy stops.
    pub proxy_protocol: bool,
    /// Full reference of the image; left out, the one that comes with the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Requests and limits of a proxy's container; left out, requests of 50m and 64Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "resources_schema")]
    pub resources: Option<ResourceRequirements>,
}

impl Default for ProxySpec {
    fn default() -> ProxySpec {
        ProxySpec {
            replicas: 2,
            max_connections: 5000,
            drain_seconds: 30,
            proxy_protocol: true,
            image: None,
            resources: None,
        }
    }
}

/// What stands between clients and nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LoadBalancerStatus {
    /// What new connections go through. It differs from the spec until that type is ready.
    pub serving: LoadBalancerType,
    /// Proxies that get no new connections and wait for their sessions to end.
    pub draining_proxies: u32,
    /// The longest drain of a node, by the cluster settings as they were last read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_drain_seconds: Option<u32>,
    /// The zones that have nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub zones: Vec<ZoneEndpoint>,
}

/// What serves the clients of one zone.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ZoneEndpoint {
    /// The zone; for pools without one their region, or `default`.
    pub name: String,
    /// Host and port of the zone's own Service, with spec.loadBalancer.service.perZone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<String>,
    /// Nodes that take connections.
    pub ready_nodes: u32,
    /// Proxies of the declared type that take connections.
    pub ready_proxies: u32,
}
