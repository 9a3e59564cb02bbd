//! Builds the pod that checks the image of an upgrade.

use std::collections::BTreeMap;

use crdb_api::keys;
use k8s_openapi::api::core::v1::{
    Container, LocalObjectReference, Pod, PodSpec, ResourceRequirements, SecurityContext,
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
        affinity: overlay.affinity,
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
