//! The zones and storage classes that a Kubernetes cluster offers to database pods.

use std::collections::BTreeMap;

use crdb_api::keys;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt as _;

/// A zone that has usable machines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Zone {
    /// The machines' region label, if they have one.
    pub(crate) region: Option<String>,
    pub(crate) name: String,
    pub(crate) machines: usize,
}

/// Whether a pod without tolerations can be scheduled on a machine.
pub(crate) fn is_usable(machine: &Node) -> bool {
    let spec = machine.spec.clone().unwrap_or_default();
    let mut taints = spec.taints.iter().flatten();
    spec.unschedulable != Some(true) && taints.all(|taint| taint.effect == "PreferNoSchedule")
}

/// Returns the zones of `machines`, sorted by region and name.
pub(crate) fn zones<'a>(machines: impl Iterator<Item = &'a Node>) -> Vec<Zone> {
    let mut counts = BTreeMap::new();
    for labels in machines.map(Node::labels) {
        if let Some(zone) = labels.get(keys::LABEL_TOPOLOGY_ZONE) {
            let region = labels.get(keys::LABEL_TOPOLOGY_REGION).cloned();
            *counts.entry((region, zone.clone())).or_default() += 1;
        }
    }
    counts.into_iter().map(|((region, name), machines)| Zone { region, name, machines }).collect()
}

/// Returns the class of claims that name none: the newest of those marked as the default.
pub(crate) fn default_class(classes: &[StorageClass]) -> Option<&StorageClass> {
    let marked = classes.iter().filter(|class| {
        let mark = class.annotations().get("storageclass.kubernetes.io/is-default-class");
        mark.is_some_and(|value| value == "true")
    });
    marked.max_by_key(|class| class.creation_timestamp())
}

/// Whether a class waits for the pod to be scheduled, and so creates the volume in the pod's zone.
pub(crate) fn follows_the_pod(class: &StorageClass) -> bool {
    class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer")
}

/// Lists the names of the classes for a message.
pub(crate) fn class_names(classes: &[StorageClass]) -> String {
    let names: Vec<String> = classes.iter().map(StorageClass::name_any).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns one machine for each `region/zone`.
    pub(crate) fn machines(places: &[&str]) -> Vec<Node> {
        let machine = |place: &&str| {
            let (region, zone) = place.split_once('/').unwrap();
            let labels =
                json!({keys::LABEL_TOPOLOGY_REGION: region, keys::LABEL_TOPOLOGY_ZONE: zone});
            serde_json::from_value(json!({"metadata": {"labels": labels}})).unwrap()
        };
        places.iter().map(machine).collect()
    }

    pub(crate) fn class(name: &str, is_default: bool, mode: &str) -> StorageClass {
        let mark = json!({"storageclass.kubernetes.io/is-default-class": is_default.to_string()});
        let metadata = json!({"name": name, "annotations": mark});
        let class = json!({"metadata": metadata, "provisioner": "p", "volumeBindingMode": mode});
        serde_json::from_value(class).unwrap()
    }

    #[test]
    fn cordoned_and_tainted_machines_are_not_usable() {
        let usable =
            |spec: &str| is_usable(&serde_yaml::from_str(&format!("spec: {spec}")).unwrap());
        assert!(usable("{taints: [{key: k, effect: PreferNoSchedule}]}"));
        assert!(
            !usable("{taints: [{key: k, effect: NoSchedule}]}") && !usable("{unschedulable: true}")
        );
    }
}
