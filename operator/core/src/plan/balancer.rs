//! The part of a plan that describes the load balancer.

use crdb_api::names;
use crdb_api::v1alpha1::LoadBalancerType;
use crdb_balancer::Locality;
use sha2::{Digest as _, Sha256};

use crate::observed::Kind;
use crate::validate::Desired;

/// The maximum length of the zone suffix in an object's name.
const SUFFIX_CHARS_MAX: usize = 28;

/// The planned state of the load balancer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BalancerPlan {
    /// The type that the SQL Service should select.
    pub serving: LoadBalancerType,
    /// The zones that have nodes.
    pub zones: Vec<Zone>,
    /// The contents of the endpoints file, if any proxy exists or is wanted.
    pub endpoints: Option<String>,
    /// The objects of the previous proxy type, which are kept unchanged while that type serves.
    pub retained: Vec<(Kind, String)>,
    /// The names and UIDs of ready proxies that share a machine with an unresponsive node.
    pub unready_pods: Vec<(String, String)>,
    /// Cluster settings to change.
    pub settings: Vec<(&'static str, String)>,
    /// The maximum duration of a node's drain, if the settings have been read.
    pub node_drain_seconds: Option<u32>,
}

impl BalancerPlan {
    /// Returns the hash of the endpoints file, with which proxy pods are annotated.
    pub fn endpoints_hash(&self) -> Option<String> {
        self.endpoints.as_deref().map(hash)
    }
}

/// A zone that has nodes. Pools without a zone are grouped by region, or else as `default`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Zone {
    /// The zone's name, which need not be a DNS label.
    pub name: String,
    /// The region and zone, as far as the pools declare them.
    pub locality: Locality,
    /// The number of ready nodes in the zone.
    pub ready_nodes: u32,
    /// Whether a pod of the serving type is ready here.
    pub served: bool,
}

impl Zone {
    /// Returns the name of the zone's Deployment and disruption budget.
    pub(crate) fn deployment(&self, cluster: &str, type_: LoadBalancerType) -> String {
        format!("{}{}", deployment_prefix(cluster, type_), self.suffix())
    }

    /// Returns the name of the zone's own SQL Service, if it has one.
    pub(crate) fn service(&self, desired: &Desired) -> Option<String> {
        let wanted = desired.spec.load_balancer.service.per_zone && self.locality.zone.is_some();
        wanted.then(|| Zone::service_name(&desired.name, &self.name))
    }

    /// Returns the name that the SQL Service of a zone has if it exists.
    pub(crate) fn service_name(cluster: &str, zone: &str) -> String {
        let zone = Zone { name: zone.to_owned(), ..Zone::default() };
        format!("{}-{}", names::sql_service(cluster), zone.suffix())
    }

    /// Returns the zone's name as a DNS label suffix. A hash keeps altered names distinct.
    fn suffix(&self) -> String {
        let mut plain = self.name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        if plain == self.name && plain.len() <= SUFFIX_CHARS_MAX {
            return plain;
        }
        let hash = hash(&self.name);
        plain.truncate(SUFFIX_CHARS_MAX - hash.len() - 1);
        format!("{plain}-{hash}")
    }
}

/// Returns the common prefix of the names of a proxy type's Deployments.
pub(crate) fn deployment_prefix(cluster: &str, type_: LoadBalancerType) -> String {
    format!("{cluster}-{}-", type_.key())
}

fn hash(text: &str) -> String {
    hex::encode(Sha256::digest(text).get(..4).unwrap_or_default())
}
