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

mod affinity;
mod balancer;
mod network;
mod object;
mod policy;
mod preflight;
mod slot;

use crdb_api::keys;
use k8s_openapi::api::core::v1::ServiceAccount;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use object::cluster_metadata;
pub use object::{Object, Objects, OperatorIdentity};
pub(crate) use slot::revision;

use crate::node_pod::GRACE_PERIOD_SECONDS;
use crate::observed::Kind;
use crate::plan::Plan;
use crate::validate::Desired;

/// The margin between a node's longest drain and its pod's termination grace period.
const GRACE_MARGIN_SECONDS: i64 = 30;

/// Builds the objects of a cluster.
pub fn build(desired: &Desired, plan: &Plan, operator: &OperatorIdentity) -> Objects {
    let mut apply = vec![
        Object::ServiceAccount(Box::new(service_account(desired))),
        Object::Service(Box::new(network::peers_service(desired))),
        Object::Service(Box::new(network::sql_service(desired, plan, operator))),
        Object::Service(Box::new(network::http_service(desired))),
    ];
    if desired.spec.network_policy.enabled {
        let egress = plan.restricted_egress;
        let nodes = policy::node_policy(desired, operator, &plan.sites.remote_cidrs, egress.nodes);
        apply.push(Object::NetworkPolicy(Box::new(nodes)));
        if plan.balancer.endpoints.is_some() {
            let proxies = policy::proxy_policy(desired, egress.proxies);
            apply.push(Object::NetworkPolicy(Box::new(proxies)));
        }
    }
    if plan.has_budget() {
        apply.push(Object::PodDisruptionBudget(Box::new(budget(desired, plan))));
    }
    apply.extend(balancer::objects(desired, plan, operator));
    let mut keep: Vec<(Kind, String)> = apply.iter().map(Object::id).collect();
    keep.extend(plan.balancer.retained.iter().cloned());
    let grace_seconds = grace_period_seconds(desired, plan);
    let options = slot::PodOptions {
        grace_seconds,
        security: plan.security,
        site: plan.sites.node_site.as_ref(),
        // The coordinator finalizes for all sites.
        holds_finalization: plan.upgrade.phase.is_some() || plan.sites.node_site.is_some(),
        is_stopped: plan.power.has_no_pods,
    };
    if let Some(planned) = &plan.upgrade.preflight {
        keep.push((Kind::Pod, planned.name.clone()));
        let pod = || Object::Pod(Box::new(preflight::pod(desired, planned, operator)));
        apply.extend((!planned.exists).then(pod));
    }
    let mut claims = Vec::new();
    for planned in &plan.slots {
        keep.push((Kind::StatefulSet, planned.slot.stateful_set()));
        let Some(pool) = desired.pool(&planned.slot.pool) else { continue };
        if plan.recreated.contains(&planned.slot) {
            continue;
        }
        // The update strategy is OnDelete, so a changed template restarts nothing.
        let set = slot::stateful_set(desired, pool, planned, options, operator);
        apply.push(Object::StatefulSet(Box::new(set)));
        if !desired.spec.storage_of(pool).ephemeral {
            claims.push(planned.slot.clone());
        }
    }
    Objects { apply, keep, claims, skips_taken_slots: plan.initialized }
}

/// Returns the termination grace period of a node's pod, which always covers the longest drain that
/// the cluster settings allow.
fn grace_period_seconds(desired: &Desired, plan: &Plan) -> i64 {
    let declared = desired.spec.node_defaults.termination_grace_period_seconds;
    let drain = i64::from(plan.balancer.node_drain_seconds.unwrap_or(0));
    declared.unwrap_or(GRACE_PERIOD_SECONDS).max(drain + GRACE_MARGIN_SECONDS)
}

/// Builds the nodes' ServiceAccount, which has no permissions and no mounted token.
fn service_account(desired: &Desired) -> ServiceAccount {
    let name = crdb_api::names::cluster_object(&desired.name);
    let mut metadata = cluster_metadata(desired, name);
    let annotations = desired.spec.service_account.as_ref().map(|it| it.annotations.clone());
    metadata.annotations = annotations.filter(|all| !all.is_empty());
    ServiceAccount {
        metadata,
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

/// Builds the disruption budget, which allows one eviction or none. A decommissioning node is not
/// Ready but still votes, so it counts as a member.
fn budget(desired: &Desired, plan: &Plan) -> PodDisruptionBudget {
    let name = crdb_api::names::cluster_object(&desired.name);
    let spare = usize::from(plan.closed_budget.is_none());
    let available = i32::try_from(plan.members - spare).unwrap_or(i32::MAX);
    let evicts_unready = plan.closed_budget.as_ref().is_some_and(|closed| closed.evicts_unready);
    let policy = if evicts_unready { "AlwaysAllow" } else { "IfHealthyBudget" };
    PodDisruptionBudget {
        metadata: cluster_metadata(desired, name),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(available)),
            selector: Some(LabelSelector {
                match_labels: Some(keys::node_selector(&desired.name)),
                ..LabelSelector::default()
            }),
            unhealthy_pod_eviction_policy: Some(policy.to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
