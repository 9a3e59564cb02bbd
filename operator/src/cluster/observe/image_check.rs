//! Reads the result of an upgrade's preflight pod from its status.

use crdb_api::keys;
use crdb_operator_core::Limits;
use crdb_operator_core::node_pod::CONTAINER;
use crdb_operator_core::observed::{ImageCheck, PodFailureKind, has_elapsed};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;

use super::failure::{exit_failure, failure_of};

pub(super) fn is_preflight_pod(pod: &Pod) -> bool {
    pod.labels().get(keys::LABEL_COMPONENT).is_some_and(|it| it == keys::COMPONENT_PREFLIGHT)
}

/// Returns the state of a preflight pod. Only its own container counts, because an injected sidecar
/// may never end.
pub(super) fn image_check(pod: &Pod, now: &Time, limits: &Limits) -> ImageCheck {
    let mut containers = pod.status.iter().flat_map(|it| it.container_statuses.iter().flatten());
    let state = containers.find(|it| it.name == CONTAINER).and_then(|it| it.state.as_ref());
    match state.and_then(|state| state.terminated.as_ref()) {
        Some(end) if end.exit_code == 0 => {
            return ImageCheck::from_report(end.message.as_deref().unwrap_or_default());
        }
        Some(end) => return ImageCheck::Failed(exit_failure(None, end).message),
        None => {}
    }
    let created = pod.metadata.creation_timestamp.as_ref().unwrap_or(now);
    // A registry may fail a few times before it serves the image.
    let is_overdue = has_elapsed(created, now, limits.pod_start_grace);
    match failure_of(pod) {
        Some(it) if is_overdue && it.kind != PodFailureKind::Unschedulable => {
            ImageCheck::Failed(it.message)
        }
        failure => ImageCheck::Pending {
            created: created.0.as_second(),
            reason: failure.map(|it| it.message),
        },
    }
}
