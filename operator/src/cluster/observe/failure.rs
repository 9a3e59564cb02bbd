//! Diagnoses from a pod's status why it does not run, and names the image, flag or memory limit at
//! fault.

use crdb_operator_core::node_pod::{CONTAINER, EXIT_DISK_FULL};
use crdb_operator_core::observed::{PodFailure, PodFailureKind};
use k8s_openapi::api::core::v1::{
    Container, ContainerState, ContainerStateTerminated, ContainerStatus, Pod,
};

/// The maximum length of a log line quoted in a message.
const LOG_LINE_CHARS_MAX: usize = 300;

/// Returns the pod's failure, if it has one that will not resolve by waiting.
pub(super) fn failure_of(pod: &Pod) -> Option<PodFailure> {
    let status = pod.status.as_ref()?;
    let unschedulable = status.conditions.iter().flatten().find(|condition| {
        condition.type_ == "PodScheduled"
            && condition.status == "False"
            && condition.reason.as_deref() == Some("Unschedulable")
    });
    if let Some(condition) = unschedulable {
        let message = condition.message.clone().unwrap_or_default();
        return Some(PodFailure { kind: PodFailureKind::Unschedulable, message });
    }
    let spec = pod.spec.as_ref()?;
    let declared = || spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let diagnose = |found: &ContainerStatus| {
        container_failure(declared().find(|container| container.name == found.name), found)
    };
    for found in status.init_container_statuses.iter().flatten() {
        if let Some(PodFailure { message, .. }) = diagnose(found) {
            let message = format!("init container {}: {message}", found.name);
            return Some(PodFailure { kind: PodFailureKind::InitContainer, message });
        }
    }
    let (own, sidecars): (Vec<_>, Vec<_>) =
        status.container_statuses.iter().flatten().partition(|found| found.name == CONTAINER);
    own.into_iter().find_map(diagnose).or_else(|| {
        sidecars.into_iter().find_map(|found| {
            let PodFailure { kind, message } = diagnose(found)?;
            Some(PodFailure { kind, message: format!("container {}: {message}", found.name) })
        })
    })
}

/// Returns the init container that keeps the pod's other containers from starting, if one runs.
pub(super) fn unfinished_init_container(pod: &Pod) -> Option<PodFailure> {
    let mut statuses = pod.status.as_ref()?.init_container_statuses.iter().flatten();
    // An init container that is ready and still runs is a sidecar.
    let found = statuses
        .find(|it| !it.ready && it.state.as_ref().is_some_and(|it| it.running.is_some()))?;
    let message = format!("init container {} has not finished", found.name);
    Some(PodFailure { kind: PodFailureKind::InitContainer, message })
}

fn container_failure(declared: Option<&Container>, found: &ContainerStatus) -> Option<PodFailure> {
    let state = found.state.as_ref()?;
    let last = found.last_state.as_ref().and_then(|last| last.terminated.as_ref());
    if let Some(waiting) = &state.waiting {
        let reason = waiting.reason.as_deref().unwrap_or_default();
        let message = waiting.message.as_deref().unwrap_or_default();
        let kind = match reason {
            "ImagePullBackOff"
            | "ErrImagePull"
            | "InvalidImageName"
            | "ErrImageNeverPull"
            | "ImageInspectError"
            | "RegistryUnavailable" => PodFailureKind::ImagePull,
            "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
                PodFailureKind::ContainerConfig
            }
            "CrashLoopBackOff" => return Some(exit_failure(declared, last?)),
            _ => return None,
        };
        let image = declared.and_then(|container| container.image.as_deref()).unwrap_or_default();
        let message = match kind {
            PodFailureKind::ImagePull => format!("image {image}: {reason}: {message}"),
            _ => format!("{reason}: {message}"),
        };
        return Some(PodFailure { kind, message });
    }
    // Between back-offs, a crash loop shows only in the restart count and the last exit.
    let again = match state {
        ContainerState { terminated: Some(now), .. } if found.restart_count >= 1 => Some(now),
        ContainerState { running: Some(_), .. } if found.restart_count >= 2 && !found.ready => last,
        _ => None,
    };
    again.filter(|end| end.exit_code != 0).map(|end| exit_failure(declared, end))
}

pub(super) fn exit_failure(
    declared: Option<&Container>,
    end: &ContainerStateTerminated,
) -> PodFailure {
    if end.reason.as_deref() == Some("OOMKilled") {
        let resources = declared.and_then(|container| container.resources.as_ref());
        let limit = resources.and_then(|resources| resources.limits.as_ref()?.get("memory"));
        let limit = limit.map_or("its machine has".to_owned(), |limit| {
            format!("its memory limit of {} allows", limit.0)
        });
        let message = format!("it was killed for using more memory than {limit}");
        return PodFailure { kind: PodFailureKind::OutOfMemory, message };
    }
    let code = end.exit_code;
    let message = match exit_cause_line(end.message.as_deref().unwrap_or_default()) {
        Some(line) => format!("its process exits with status {code}: {line}"),
        None => format!("its process exits with status {code}"),
    };
    let is_full = code == EXIT_DISK_FULL && declared.is_some_and(|it| it.name == CONTAINER);
    let kind = if is_full { PodFailureKind::DiskFull } else { PodFailureKind::CrashLoop };
    PodFailure { kind, message }
}

/// Picks the log line that explains an exit: the first that starts with `error`, or else the last.
fn exit_cause_line(log: &str) -> Option<String> {
    let lines = || log.lines().map(str::trim).filter(|line| !line.is_empty());
    let error = lines().find(|line| line.get(..5).is_some_and(|w| w.eq_ignore_ascii_case("error")));
    let line = error.or_else(|| lines().next_back())?;
    Some(line.chars().take(LOG_LINE_CHARS_MAX).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the failure of a pod whose container has the given status fields.
    fn diagnosis(status: Value) -> Option<String> {
        let mut container =
            json!({"name": "crdb", "image": "", "imageID": "", "ready": false, "restartCount": 3});
        for (key, value) in status.as_object().unwrap() {
            container[key] = value.clone();
        }
        let pod = json!({
            "spec": {"containers": [{
                "name": "crdb", "image": "crdb-nod:v1",
                "resources": {"limits": {"memory": "64Mi"}},
            }]},
            "status": {"containerStatuses": [container]},
        });
        let failure = failure_of(&serde_json::from_value(pod).unwrap())?;
        Some(format!("{:?}: {}", failure.kind, failure.message))
    }

    #[test]
    fn init_containers_and_sidecars_are_diagnosed_too() {
        let pod = |list: &str, state: Value| -> Pod {
            let status = json!({
                "name": "extra", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": state,
            });
            let spec =
                json!({"containers": [], "initContainers": [{"name": "extra", "image": "i"}]});
            serde_json::from_value(json!({"spec": spec, "status": {list: [status]}})).unwrap()
        };
        let no_image = json!({"waiting": {"reason": "ErrImagePull", "message": "no"}});
        let message = |list| failure_of(&pod(list, no_image.clone())).unwrap().message;
        assert_eq!(
            message("initContainerStatuses"),
            "init container extra: image i: ErrImagePull: no"
        );
        assert_eq!(message("containerStatuses"), "container extra: image i: ErrImagePull: no");
        let running = pod("initContainerStatuses", json!({"running": {}}));
        assert_eq!(failure_of(&running), None);
        assert!(unfinished_init_container(&running).is_some());
    }

    #[test]
    fn the_message_names_the_cause() {
        let waiting = |reason: &str| json!({"waiting": {"reason": reason, "message": "no"}});
        assert_eq!(
            diagnosis(json!({"state": waiting("ErrImagePull")})).unwrap(),
            "ImagePull: image crdb-nod:v1: ErrImagePull: no"
        );
        let log = "starting\nerror: unexpected argument '--nosuch' found\n\nUsage: crdb start\n";
        let end = json!({"terminated": {"exitCode": 2, "reason": "Error", "message": log}});
        let flag = "CrashLoop: its process exits with status 2: error: unexpected argument \
                    '--nosuch' found";
        let looping = json!({"state": waiting("CrashLoopBackOff"), "lastState": end});
        assert_eq!(diagnosis(looping).unwrap(), flag);
        // A crash loop is detected between back-offs too, but not after one crash or once ready.
        assert_eq!(diagnosis(json!({"state": end})).unwrap(), flag);
        assert_eq!(diagnosis(json!({"state": end, "restartCount": 0})), None);
        let running = json!({"running": {}});
        assert_eq!(diagnosis(json!({"state": running, "lastState": end})).unwrap(), flag);
        let ready = json!({"state": running, "lastState": end, "ready": true});
        assert_eq!(diagnosis(ready), None);
        let killed = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
        assert_eq!(
            diagnosis(json!({"state": waiting("CrashLoopBackOff"), "lastState": killed})).unwrap(),
            "OutOfMemory: it was killed for using more memory than its memory limit of 64Mi allows"
        );
        assert_eq!(diagnosis(json!({"state": waiting("ContainerCreating")})), None);
    }
}
