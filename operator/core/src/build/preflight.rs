//! Builds the pod that checks the image of an upgrade.

use std::collections::BTreeMap;

use crdb_api::keys;
use k8s_openapi::api::core::v1::{
    Affinity, Container, LocalObjectReference, Pod, PodSpec, ResourceRequirements, SecurityContext,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::object::{OperatorIdentity, cluster_metadata};
use super::slot::{container_security, pod_security, variable};
use crate::node_pod::CONTAINER;
use crate::plan::PreflightPod;
use crate::validate::Desired;

/// Builds a pod that runs `crdb version` on a machine like those of the nodes, and reports the
/// supported cluster versions as its termination message.
pub(super) fn pod(desired: &Desired, planned: &PreflightPod, operator: &OperatorIdentity) -> Pod {
    let spec = &desired.spec;
    let mut metadata = cluster_metadata(desired, planned.name.clone());
    let component = (keys::LABEL_COMPONENT.to_owned(), keys::COMPONENT_PREFLIGHT.to_owned());
    metadata.labels.get_or_insert_default().extend([component]);
    // Quotas demand requests and limits.
    let resources = [("cpu", "100m"), ("memory", "128Mi")];
    let resources =
        BTreeMap::from(resources.map(|(name, it)| (name.to_owned(), Quantity(it.to_owned()))));
    let container = Container {
        name: CONTAINER.to_owned(),
        image: Some(operator.in_registry(&planned.release.image_reference())),
        image_pull_policy: Some(spec.image.pull_policy.as_str().to_owned()),
        args: Some(vec!["version".to_owned()]),
        env: Some(vec![variable("CRDB_VERSION_REPORT_FILE", "/dev/termination-log")]),
        resources: Some(ResourceRequirements {
            requests: Some(resources.clone()),
            limits: Some(resources),
            claims: None,
        }),
        security_context: Some(SecurityContext {
            read_only_root_filesystem: Some(true),
            ..container_security()
        }),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Container::default()
    };
    let overlay = desired.pod_overlay.spec.clone().unwrap_or_default();
    let secrets = spec.image.pull_secrets.iter();
    let pool = spec.pools.iter().find(|pool| pool.nodes > 0);
    let spec = PodSpec {
        // The nodes' rules about other pods could leave no machine for this one.
        affinity: overlay
            .affinity
            .map(|it| Affinity { node_affinity: it.node_affinity, ..Affinity::default() }),
        automount_service_account_token: Some(false),
        containers: vec![container],
        enable_service_links: Some(false),
        image_pull_secrets: Some(
            secrets.map(|name| LocalObjectReference { name: name.clone() }).collect(),
        ),
        node_selector: pool.map(|pool| pool.node_selector.clone()),
        restart_policy: Some("Never".to_owned()),
        security_context: Some(pod_security(operator)),
        service_account_name: Some(crdb_api::names::cluster_object(&desired.name)),
        tolerations: overlay.tolerations,
        ..PodSpec::default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

#[cfg(test)]
mod tests {
    use crdb_api::v1alpha1::Release;
    use serde_json::json;

    use super::*;
    use crate::validate::validate;

    #[test]
    fn the_pod_keeps_only_the_node_affinity_of_the_nodes() {
        let apart = json!([{"topologyKey": "kubernetes.io/hostname", "labelSelector": {}}]);
        let affinity = json!({
            "nodeAffinity": {},
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": apart},
        });
        let cluster = json!({
            "apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbCluster",
            "metadata": {"name": "prod", "uid": "uid"},
            "spec": {
                "version": "v0.2.0", "profile": "Dev", "tls": {"mode": "Disabled"},
                "pools": [{"name": "a", "nodes": 3}],
                "nodeDefaults": {"podTemplate": {"spec": {"affinity": affinity}}},
            },
        });
        let desired = validate(&serde_json::from_value(cluster).unwrap()).unwrap();
        let release = Release::of(&desired.spec);
        let operator = OperatorIdentity {
            namespace: String::new(),
            kubernetes_minor: 34,
            envoy_image: String::new(),
            haproxy_image: String::new(),
            image_registry: String::new(),
            assigned_user_ids: false,
        };
        let planned = PreflightPod { name: "check".to_owned(), release, exists: false };
        let spec = pod(&desired, &planned, &operator).spec.unwrap();
        assert_eq!(json!(spec.affinity), json!({"nodeAffinity": {}}));
    }
}
