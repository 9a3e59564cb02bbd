//! Adds a pool's zone pin and the host anti-affinity to a pod's affinity.
//!
//! They are added after the user's pod template is merged, because a merge replaces lists whole.
//! So a template can narrow the choice of machines, but never widen it.

use crdb_api::keys;
use crdb_api::v1alpha1::{HostAntiAffinity, Pool};
use k8s_openapi::api::core::v1::{
    Affinity, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::validate::Desired;

/// Adds the operator's placement rules to `affinity`, which holds the user's.
pub(super) fn add_placement(affinity: &mut Affinity, desired: &Desired, pool: &Pool) {
    if let Some((key, value)) = pool.machine_label() {
        let pin = NodeSelectorRequirement {
            key: key.to_owned(),
            operator: "In".to_owned(),
            values: Some(vec![value.to_owned()]),
        };
        let machines = affinity.node_affinity.get_or_insert_default();
        let required = &mut machines.required_during_scheduling_ignored_during_execution;
        let terms = &mut required.get_or_insert_default().node_selector_terms;
        if terms.is_empty() {
            terms.push(NodeSelectorTerm::default());
        }
        // A machine needs to match only one term, so each of them gets the pin.
        for term in terms {
            term.match_expressions.get_or_insert_default().push(pin.clone());
        }
    }
    let apart = PodAffinityTerm {
        label_selector: Some(LabelSelector {
            match_labels: Some(keys::node_selector(&desired.name)),
            ..LabelSelector::default()
        }),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let pods = affinity.pod_anti_affinity.get_or_insert_default();
    match desired.spec.host_anti_affinity() {
        HostAntiAffinity::Required => {
            let terms = &mut pods.required_during_scheduling_ignored_during_execution;
            terms.get_or_insert_default().push(apart);
        }
        HostAntiAffinity::Preferred => {
            let terms = &mut pods.preferred_during_scheduling_ignored_during_execution;
            let apart = WeightedPodAffinityTerm { weight: 100, pod_affinity_term: apart };
            terms.get_or_insert_default().push(apart);
        }
    }
}
