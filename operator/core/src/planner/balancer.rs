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

use std::collections::BTreeMap;

use crdb_api::names::{HTTP_PORT, SQL_PORT};
use crdb_api::v1alpha1::{CrdbClusterStatus, LoadBalancerType, Pool};
use crdb_balancer::{Endpoint, Locality};

use super::settings;
use crate::observed::{BalancerView, Kind, Observed};
use crate::plan::{BalancerPlan, Plan, Zone, deployment_prefix};
use crate::validate::Desired;

/// Plans the load balancer for the slots of `plan`.
pub(super) fn plan_balancer(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    let (view, wanted) = (&observed.balancer, desired.spec.load_balancer.type_);
    let mut zones = zones(desired, observed, plan);
    let serving = serving_type(wanted, view, &zones);
    for zone in &mut zones {
        zone.served = match serving {
            LoadBalancerType::Service => zone.ready_nodes > 0,
            proxy => view.ready(proxy, &zone.name) > 0,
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
        settings: settings::changes(&desired.spec, observed, plan.members),
        node_drain_seconds: settings::drain_seconds(view).or(known_drain),
    };
}

fn serving_type(wanted: LoadBalancerType, view: &BalancerView, zones: &[Zone]) -> LoadBalancerType {
    let anywhere = |type_| zones.iter().any(|zone| view.ready(type_, &zone.name) > 0);
    let everywhere =
        zones.iter().all(|zone| zone.ready_nodes == 0 || view.ready(wanted, &zone.name) > 0);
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
        // The zone's Service must widen before the kubelet takes its last endpoint away.
        let ready =
            pod.is_some_and(|pod| pod.ready && !pod.terminating) && !observed.sheds(&planned.slot);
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
