//! Finds out whether other NetworkPolicies restrict the egress of a cluster's pods.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_operator_core::observed::RestrictedEgress;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::core::{Selector, SelectorExt as _};

/// Evaluates the namespace's other `policies` against the labels that all pods of a kind share.
pub(super) fn restricted(cluster: &str, policies: &[NetworkPolicy]) -> RestrictedEgress {
    let is_restricted = |own: BTreeMap<String, String>| {
        let mut labels = keys::cluster_labels(cluster);
        labels.extend(own);
        policies.iter().filter_map(|policy| policy.spec.as_ref()).any(|spec| {
            let selector = Selector::try_from(spec.pod_selector.clone().unwrap_or_default());
            spec.policy_types.iter().flatten().any(|type_| type_ == "Egress")
                && selector.is_ok_and(|selector| selector.matches(&labels))
        })
    };
    RestrictedEgress {
        nodes: is_restricted(keys::node_selector(cluster)),
        proxies: is_restricted(keys::proxy_selector(cluster)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_egress_policies_that_select_the_pods_count() {
        let restricts = |spec: &str| {
            let policy = serde_yaml::from_str(&format!("spec: {spec}")).unwrap();
            let found = restricted("prod", &[policy]);
            (found.nodes, found.proxies)
        };
        assert_eq!(restricts("{podSelector: {}, policyTypes: [Ingress, Egress]}"), (true, true));
        assert_eq!(restricts("{podSelector: {}, policyTypes: [Ingress]}"), (false, false));
        let nodes = "{podSelector: {matchLabels: {app.kubernetes.io/component: node}}, \
                     policyTypes: [Egress]}";
        assert_eq!(restricts(nodes), (true, false));
    }
}
