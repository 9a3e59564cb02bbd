//! Diagnoses failures that Kubernetes reports only in events: a pod that is refused, a volume that
//! is not provisioned or attached, and a sandbox that cannot be set up.

use crdb_operator_core::observed::{Observed, PodFailure, PodFailureKind};
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Api, Client};

/// The maximum number of slots that one reconcile diagnoses. The status shows only the first.
const DIAGNOSED_SLOTS_MAX: usize = 8;

/// Adds the causes from events to the slots whose pod is missing or overdue.
pub(super) async fn diagnose(
    client: &Client,
    namespace: &str,
    observed: &mut Observed,
) -> Result<(), kube::Error> {
    let api: Api<Event> = Api::namespaced(client.clone(), namespace);
    let stuck = observed.slots.iter_mut();
    let stuck = stuck.filter(|(_, view)| view.pod.as_ref().is_none_or(|pod| pod.overdue));
    for (slot, view) in stuck.take(DIAGNOSED_SLOTS_MAX) {
        let Some(pod) = &mut view.pod else {
            view.creation_error = creation_error(&events_of(&api, &view.uid).await?);
            continue;
        };
        if let Some(claim) = observed.volumes.get_mut(slot).filter(|claim| claim.never_bound) {
            let events = events_of(&api, &claim.uid).await?;
            let failed = latest(&events, &["ProvisioningFailed"]);
            claim.provisioning_error = failed.and_then(|event| event.message.clone());
        } else if pod.failure.is_none() {
            pod.failure = start_failure(&events_of(&api, &pod.uid).await?);
        }
    }
    Ok(())
}

async fn events_of(api: &Api<Event>, uid: &str) -> Result<Vec<Event>, kube::Error> {
    Ok(api.list(&ListParams::default().fields(&format!("involvedObject.uid={uid}"))).await?.items)
}

/// Returns the latest event with one of `reasons`. Within one second, the last of the reasons wins.
fn latest<'a>(events: &'a [Event], reasons: &[&str]) -> Option<&'a Event> {
    let ranked = events.iter().filter_map(|event| {
        let rank = reasons.iter().position(|reason| event.reason.as_deref() == Some(reason))?;
        Some(((event.last_timestamp.as_ref().map(|at| at.0), rank), event))
    });
    ranked.max_by_key(|(rank, _)| *rank).map(|(_, event)| event)
}

/// Returns the error of a StatefulSet's last attempt to create its pod, if that attempt failed.
fn creation_error(events: &[Event]) -> Option<String> {
    let last = latest(events, &["FailedCreate", "SuccessfulCreate"])?;
    last.message.clone().filter(|_| last.reason.as_deref() == Some("FailedCreate"))
}

fn start_failure(events: &[Event]) -> Option<PodFailure> {
    // Pulling an image shows that the volumes and the sandbox work by now.
    let reasons = ["FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox", "Pulling"];
    let last = latest(events, &reasons)?;
    let kind = match last.reason.as_deref()? {
        "Pulling" => return None,
        "FailedCreatePodSandBox" => PodFailureKind::Sandbox,
        _ => PodFailureKind::VolumeAttach,
    };
    Some(PodFailure { kind, message: last.message.clone()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events(list: &[(&str, u32)]) -> Vec<Event> {
        let event = |(reason, second): &(&str, u32)| {
            let at = format!("2026-01-01T00:00:{second:02}Z");
            let fields = format!("reason: {reason}, message: at {second}, lastTimestamp: '{at}'");
            serde_yaml::from_str(&format!("{{metadata: {{}}, involvedObject: {{}}, {fields}}}"))
        };
        list.iter().map(|entry| event(entry).unwrap()).collect()
    }

    #[test]
    fn a_failure_counts_until_a_later_success() {
        let refused = events(&[("FailedCreate", 5), ("SuccessfulCreate", 1)]);
        assert_eq!(creation_error(&refused).as_deref(), Some("at 5"));
        assert_eq!(creation_error(&events(&[("SuccessfulCreate", 5), ("FailedCreate", 5)])), None);
        let kind = |list| start_failure(&events(list)).map(|failure| failure.kind);
        assert_eq!(kind(&[("FailedAttachVolume", 1)]), Some(PodFailureKind::VolumeAttach));
        assert_eq!(
            kind(&[("FailedMount", 1), ("FailedCreatePodSandBox", 2)]),
            Some(PodFailureKind::Sandbox)
        );
        assert_eq!(kind(&[("FailedMount", 1), ("Pulling", 2)]), None);
    }
}
