//! Builds the Kubernetes objects of a cluster from its spec and plan.
//!
//! The same input gives the same objects byte for byte, so restarting the operator changes nothing.
//! Always build complete objects: server-side apply removes the fields that are left out.
//!
//! Invariants:
//! 1. The selector labels of an object never change.
//! 2. A slot's revision hashes only user-visible inputs, so upgrading the operator restarts no
//!    node.
//! 3. Scaling changes no existing pod template.

mod balancer;
mod network;
mod slot;

use crdb_api::keys;
use crdb_api::names::SlotName;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
pub(crate) use slot::revision;

use super::observed::Kind;
use super::plan::Plan;
use super::validate::Desired;

/// The name of the main container in a node or proxy pod.
pub(crate) const CONTAINER: &str = "crdb";

/// The margin between a node's longest drain and its pod's termination grace period.
const GRACE_MARGIN_SECONDS: i64 = 30;
/// The minimum termination grace period of a node's pod. It covers a drain with default settings.
pub(crate) const GRACE_PERIOD_SECONDS: i64 = 60;
/// The period of a node's readiness probe.
pub(crate) const READINESS_PERIOD_SECONDS: u16 = 2;
/// The number of consecutive failed probes that removes a node from the Services.
pub(crate) const READINESS_FAILURES: u16 = 2;

/// The facts about the operator's installation that the objects depend on.
#[derive(Clone, Debug)]
pub(crate) struct OperatorIdentity {
    /// Namespace of the operator's pods, which may reach the nodes' RPC port.
    pub(crate) namespace: String,
    /// Minor version of the API server.
    pub(crate) kubernetes_minor: u32,
    /// Default image of Envoy proxies.
    pub(crate) envoy_image: String,
    /// Default image of HAProxy proxies.
    pub(crate) haproxy_image: String,
}

/// An object to apply.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Object {
    ServiceAccount(Box<ServiceAccount>),
    Service(Box<Service>),
    NetworkPolicy(Box<NetworkPolicy>),
    PodDisruptionBudget(Box<PodDisruptionBudget>),
    StatefulSet(Box<StatefulSet>),
    ConfigMap(Box<ConfigMap>),
    Deployment(Box<Deployment>),
}

impl Object {
    /// Returns the object's kind and name.
    pub(crate) fn id(&self) -> (Kind, String) {
        let (kind, metadata) = match self {
            Object::ServiceAccount(object) => (Kind::ServiceAccount, &object.metadata),
            Object::Service(object) => (Kind::Service, &object.metadata),
            Object::NetworkPolicy(object) => (Kind::NetworkPolicy, &object.metadata),
            Object::PodDisruptionBudget(object) => (Kind::PodDisruptionBudget, &object.metadata),
            Object::StatefulSet(object) => (Kind::StatefulSet, &object.metadata),
            Object::ConfigMap(object) => (Kind::ConfigMap, &object.metadata),
            Object::Deployment(object) => (Kind::Deployment, &object.metadata),
        };
        (kind, metadata.name.clone().unwrap_or_default())
    }
}

/// The objects that one reconcile applies.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Objects {
    /// The objects in apply order. The disruption budget precedes the slots that it counts.
    pub(crate) apply: Vec<Object>,
    /// All objects that should exist, including those left unchanged.
    pub(crate) keep: Vec<(Kind, String)>,
    /// The slots that will create volume claims, whose names must not be taken.
    pub(crate) claims: Vec<SlotName>,
}

/// Builds the objects of a cluster.
pub(crate) fn build(desired: &Desired, plan: &Plan, operator: &OperatorIdentity) -> Objects {
    let mut apply = vec![
        Object::ServiceAccount(Box::new(service_account(desired))),
        Object::Service(Box::new(network::peers_service(desired))),
        Object::Service(Box::new(network::sql_service(desired, &plan.balancer, operator))),
        Object::Service(Box::new(network::http_service(desired))),
    ];
    if desired.spec.network_policy.enabled {
        apply.push(Object::NetworkPolicy(Box::new(network::policy(desired, operator))));
    }
    if plan.has_budget() {
        apply.push(Object::PodDisruptionBudget(Box::new(budget(desired, plan.members))));
    }
    apply.extend(balancer::objects(desired, plan, operator));
    let mut keep: Vec<(Kind, String)> = apply.iter().map(Object::id).collect();
    keep.extend(plan.balancer.retained.iter().cloned());
    let grace = grace_period_seconds(desired, plan);
    let mut claims = Vec::new();
    for planned in &plan.slots {
        keep.push((Kind::StatefulSet, planned.slot.stateful_set()));
        let Some(pool) = desired.pool(&planned.slot.pool) else { continue };
        if plan.recreated.contains(&planned.slot) {
            continue;
        }
        // The update strategy is OnDelete, so a changed template restarts nothing.
        let set = slot::stateful_set(desired, pool, &planned.slot, grace);
        apply.push(Object::StatefulSet(Box::new(set)));
        if !desired.spec.storage_of(pool).ephemeral {
            claims.push(planned.slot.clone());
        }
    }
    Objects { apply, keep, claims }
}

/// Returns the termination grace period of a node's pod, which always covers the longest drain that
/// the cluster settings allow.
fn grace_period_seconds(desired: &Desired, plan: &Plan) -> i64 {
    let declared = desired.spec.node_defaults.termination_grace_period_seconds;
    let drain = i64::from(plan.balancer.node_drain_seconds.unwrap_or(0));
    declared.unwrap_or(GRACE_PERIOD_SECONDS).max(drain + GRACE_MARGIN_SECONDS)
}

/// Returns the metadata for an object that belongs to the cluster as a whole.
fn cluster_metadata(desired: &Desired, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(desired.namespace.clone()),
        labels: Some(keys::cluster_labels(&desired.name)),
        owner_references: Some(vec![desired.owner.clone()]),
        ..ObjectMeta::default()
    }
}

/// Builds the nodes' ServiceAccount, which has no permissions and no mounted token.
fn service_account(desired: &Desired) -> ServiceAccount {
    let name = crdb_api::names::cluster_object(&desired.name);
    ServiceAccount {
        metadata: cluster_metadata(desired, name),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

/// Builds the disruption budget, which allows one eviction at a time. A decommissioning node is not
/// Ready but still votes, so `members` includes it.
fn budget(desired: &Desired, members: usize) -> PodDisruptionBudget {
    let name = crdb_api::names::cluster_object(&desired.name);
    let available = i32::try_from(members - 1).unwrap_or(i32::MAX);
    PodDisruptionBudget {
        metadata: cluster_metadata(desired, name),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(available)),
            selector: Some(LabelSelector {
                match_labels: Some(keys::node_selector(&desired.name)),
                ..LabelSelector::default()
            }),
            unhealthy_pod_eviction_policy: Some("IfHealthyBudget".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
