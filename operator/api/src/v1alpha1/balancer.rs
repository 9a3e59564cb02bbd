//! The spec and status of a cluster's load balancer.

use std::fmt;

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::nodes::resources_schema;
use super::{SqlService, yes};

/// The load balancer for SQL clients.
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

/// The load balancer implementation.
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
    /// Returns the type in lower case, as used in labels, object names and spec fields.
    pub fn key(self) -> &'static str {
        match self {
            LoadBalancerType::Service => "service",
            LoadBalancerType::Envoy => "envoy",
            LoadBalancerType::HAProxy => "haproxy",
        }
    }

    /// Parses a type name, ignoring case.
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
    /// The limit on client connections per proxy.
    #[schemars(range(min = 1, max = 100_000))]
    pub max_connections: u32,
    /// The drain period of a proxy that is being replaced. After it, the nodes close the remaining
    /// sessions between transactions, with SQLSTATE 57P01.
    #[schemars(range(min = 5, max = 86400))]
    pub drain_seconds: u32,
    /// Passes each client's address to the nodes with the PROXY protocol. Turn it off if the
    /// network rewrites source addresses between pods; a stopping proxy then drops its sessions.
    pub proxy_protocol: bool,
    /// The full image reference. Defaults to the image that ships with the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Resource requests and limits of the proxy container. Defaults to requests of 50m and 64Mi.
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

/// The status of the load balancer.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LoadBalancerStatus {
    /// The type that handles new connections. It differs from the spec until the new type is ready.
    pub serving: LoadBalancerType,
    /// Proxies that get no new connections and wait for their sessions to end.
    pub draining_proxies: u32,
    /// The maximum duration of a node drain, computed from the last read cluster settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_drain_seconds: Option<u32>,
    /// The zones that have nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub zones: Vec<ZoneEndpoint>,
}

/// The SQL endpoint of one zone.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ZoneEndpoint {
    /// The zone name. For pools without a zone, their region or `default`.
    pub name: String,
    /// Host and port of the zone's own Service, if spec.loadBalancer.service.perZone is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<String>,
    /// The number of nodes that accept connections.
    pub ready_nodes: u32,
    /// The number of proxies of the declared type that accept connections.
    pub ready_proxies: u32,
}
