//! Plans the load balancer: the SQL Service alone, or proxies behind it.
//!
//! ```text
//! client -> SQL Service -> [proxy of the zone -> Service of one slot ->] node
//!
//! switch: start the new proxies -> nodes trust them -> they become ready -> the selector moves
//!         -> delete the old ones, which drain by themselves -> nodes stop trusting them
//! ```
//!
//! Proxies reach a node through the Service of its slot. That address outlives the pod, so the
//! endpoint list changes only with the membership, and nodes can restart while the operator is
//! down.
//!
//! Invariants:
//! 1. The SQL Service keeps its name and address; only its selector changes.
//! 2. It selects a proxy type once that type is ready in every zone that has a ready node, and
//!    selects the nodes again when no proxy is ready.
//! 3. The proxies of a type are deleted only after the Service was seen to select something else.
//! 4. Nodes trust a proxy from the time it has an address until its pod has terminated.

mod execute;
pub(super) mod observe;
mod settings;

use std::collections::BTreeMap;
use std::net::IpAddr;

use crdb_api::names::{self, HTTP_PORT, SQL_PORT, SlotName};
use crdb_api::v1alpha1::{CrdbClusterStatus, LoadBalancerType, Pool};
use crdb_balancer::{Endpoint, Locality};
use sha2::{Digest as _, Sha256};

use super::observed::{Kind, Observed, PodFailure};
use super::plan::Plan;
use super::validate::Desired;

/// The maximum length of the zone suffix in an object's name.
const SUFFIX_CHARS_MAX: usize = 28;

/// The observed state of the load balancer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BalancerView {
    /// The type that the SQL Service selects.
    pub(crate) serving: LoadBalancerType,
    /// The addresses of the slots' Services.
    pub(crate) addresses: BTreeMap<SlotName, IpAddr>,
    pub(crate) proxies: Vec<ProxyPod>,
    /// The cluster settings, or empty if no ready node returned them.
    pub(crate) settings: BTreeMap<String, String>,
}

/// The pod of a proxy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ProxyPod {
    pub(crate) name: String,
    pub(crate) uid: String,
    pub(crate) type_: LoadBalancerType,
    /// The name of the pod's zone.
    pub(crate) zone: String,
    pub(crate) machine: Option<String>,
    pub(crate) ip: Option<IpAddr>,
    /// Whether the pod is Ready and not being deleted.
    pub(crate) ready: bool,
    /// Whether the pod is being deleted.
    pub(crate) draining: bool,
    /// The hash of the endpoint list that the kubelet was last prompted to fetch.
    pub(crate) endpoints_hash: String,
    pub(crate) failure: Option<PodFailure>,
}

impl BalancerView {
    /// Counts the ready proxies of a type in a zone.
    pub(super) fn ready(&self, type_: LoadBalancerType, zone: &Zone) -> usize {
        let here = self.proxies.iter().filter(|pod| pod.type_ == type_ && pod.zone == zone.name);
        here.filter(|pod| pod.ready).count()
    }
}

/// The planned state of the load balancer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BalancerPlan {
    /// The type that the SQL Service should select.
    pub(crate) serving: LoadBalancerType,
    pub(crate) zones: Vec<Zone>,
    /// The contents of the endpoints file, if any proxy exists or is wanted.
    pub(crate) endpoints: Option<String>,
    /// The objects of the previous proxy type, which are kept unchanged while that type serves.
    pub(crate) retained: Vec<(Kind, String)>,
    /// The names and UIDs of ready proxies that share a machine with an unresponsive node.
    pub(crate) unready_pods: Vec<(String, String)>,
    /// Cluster settings to change.
    pub(crate) settings: Vec<(&'static str, String)>,
    /// The maximum duration of a node's drain, if the settings have been read.
    pub(crate) node_drain_seconds: Option<u32>,
}

/// A zone that has nodes. Pools without a zone are grouped by region, or else as `default`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Zone {
    pub(crate) name: String,
    pub(crate) locality: Locality,
    pub(crate) ready_nodes: u32,
    /// Whether a pod of the serving type is ready here.
    pub(crate) served: bool,
}

impl Zone {
    /// Returns the name of the zone's Deployment and disruption budget.
    pub(super) fn deployment(&self, cluster: &str, type_: LoadBalancerType) -> String {
        format!("{}{}", deployment_prefix(cluster, type_), self.suffix())
    }

    /// Returns the name of the zone's own SQL Service, if it has one.
    pub(super) fn service(&self, desired: &Desired) -> Option<String> {
        let wanted = desired.spec.load_balancer.service.per_zone && self.locality.zone.is_some();
        wanted.then(|| format!("{}-{}", names::sql_service(&desired.name), self.suffix()))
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

fn deployment_prefix(cluster: &str, type_: LoadBalancerType) -> String {
    format!("{cluster}-{}-", type_.key())
}

fn hash(text: &str) -> String {
    hex::encode(Sha256::digest(text).get(..4).unwrap_or_default())
}

/// Plans the load balancer for the slots of `plan`.
pub(super) fn plan_balancer(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    let (view, wanted) = (&observed.balancer, desired.spec.load_balancer.type_);
    let mut zones = zones(desired, observed, plan);
    let serving = serving(wanted, view, &zones);
    for zone in &mut zones {
        zone.served = match serving {
            LoadBalancerType::Service => zone.ready_nodes > 0,
            proxy => view.ready(proxy, zone) > 0,
        };
    }
    let previous = deployment_prefix(&desired.name, view.serving);
    let retained = observed.owned.keys().filter(|(kind, name)| {
        let of_proxies = matches!(kind, Kind::Deployment | Kind::PodDisruptionBudget);
        of_proxies && view.serving != wanted && name.starts_with(&previous)
    });
    let proxied = wanted != LoadBalancerType::Service || !view.proxies.is_empty();
    let known_drain = status.load_balancer.as_ref().and_then(|known| known.node_drain_seconds);
    plan.balancer = BalancerPlan {
        serving,
        zones,
        endpoints: proxied.then(|| endpoints(desired, view, plan)),
        retained: retained.cloned().collect(),
        unready_pods: unready_pods(observed, plan),
        settings: settings::changes(wanted, view, plan.members),
        node_drain_seconds: settings::drain_seconds(view).or(known_drain),
    };
}

fn serving(wanted: LoadBalancerType, view: &BalancerView, zones: &[Zone]) -> LoadBalancerType {
    let anywhere = |type_| zones.iter().any(|zone| view.ready(type_, zone) > 0);
    let everywhere = zones.iter().all(|zone| zone.ready_nodes == 0 || view.ready(wanted, zone) > 0);
    if wanted == LoadBalancerType::Service || (everywhere && anywhere(wanted)) {
        wanted
    } else if anywhere(view.serving) {
        view.serving
    } else {
        LoadBalancerType::Service
    }
}

fn locality(pool: &Pool) -> Locality {
    Locality { region: pool.region.clone(), zone: pool.zone.clone() }
}

fn zones(desired: &Desired, observed: &Observed, plan: &Plan) -> Vec<Zone> {
    let mut zones = BTreeMap::new();
    for planned in &plan.slots {
        let Some(pool) = desired.pool(&planned.slot.pool) else { continue };
        let name = pool.zone.as_deref().or(pool.region.as_deref()).unwrap_or("default");
        let new = || Zone { name: name.to_owned(), locality: locality(pool), ..Zone::default() };
        let pod = observed.slots.get(&planned.slot).and_then(|slot| slot.pod.as_ref());
        let ready = pod.is_some_and(|pod| pod.ready && !pod.terminating);
        zones.entry(name).or_insert_with(new).ready_nodes += u32::from(ready);
    }
    zones.into_values().collect()
}

/// Lists every slot whose Service has an address, ready or not: the proxies check that themselves.
fn endpoints(desired: &Desired, view: &BalancerView, plan: &Plan) -> String {
    let endpoints = plan.slots.iter().filter_map(|planned| {
        Some(Endpoint {
            name: planned.slot.to_string().try_into().ok()?,
            host: *view.addresses.get(&planned.slot)?,
            sql_port: SQL_PORT,
            http_host: None,
            http_port: HTTP_PORT,
            locality: desired.pool(&planned.slot.pool).map(locality).unwrap_or_default(),
        })
    });
    let endpoints: Vec<Endpoint> = endpoints.collect();
    serde_json::to_string_pretty(&endpoints).expect("endpoints consist of strings and numbers")
}

/// Returns the proxies on the machines of unresponsive nodes. Kubernetes takes most of a minute to
/// notice a lost machine; the database takes seconds.
fn unready_pods(observed: &Observed, plan: &Plan) -> Vec<(String, String)> {
    let unresponsive =
        plan.unready_pods.iter().filter_map(|(slot, _)| observed.slots.get(slot)?.pod.as_ref());
    let machines: Vec<&String> = unresponsive.filter_map(|pod| pod.machine.as_ref()).collect();
    let ready = observed.balancer.proxies.iter().filter(|pod| pod.ready);
    let there = ready.filter(|pod| pod.machine.as_ref().is_some_and(|it| machines.contains(&it)));
    there.map(|pod| (pod.name.clone(), pod.uid.clone())).collect()
}
