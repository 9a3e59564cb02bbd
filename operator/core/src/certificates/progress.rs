//! The waits between writes of Secrets: for the kubelets, the nodes and the clock.

use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{Membership, RotationPhase};
use sha2::{Digest as _, Sha256};

use super::policy::Policy;
use crate::Limits;
use crate::observed::{Holder, Observed, Source, TlsSecrets, fingerprints};

/// Returns the slots that have not reported loading the nodes' Secret as it is now. A slot that is
/// down counts, because its node may only be cut off from the operator.
pub(crate) fn pending_slots<'a>(secrets: &TlsSecrets, observed: &'a Observed) -> Vec<&'a SlotName> {
    let pending = observed.slots.keys().filter(|slot| {
        let has_left =
            observed.member(slot).is_some_and(|it| it.membership == Membership::Decommissioned);
        let report = observed.certificates.get(slot).zip(secrets.node.as_ref());
        !has_left && !report.is_some_and(|(loaded, secret)| loaded.matches(secret))
    });
    pending.collect()
}

/// Returns the CrdbUsers whose Secrets keep the overlap of the current phase from starting. None
/// does once the renewal of the nodes' certificate is overdue.
pub(crate) fn pending_users(secrets: &TlsSecrets, now: i64) -> Vec<&str> {
    let node = secrets.node.as_ref().and_then(|secret| secret.certificate());
    let can_wait = node.is_some_and(|it| now < it.validity.overdue_time());
    let Some(trust) = secrets.trust.as_ref().filter(|it| can_wait && it.awaits_overlap()) else {
        return Vec::new();
    };
    let bundle = fingerprints(&trust.bundle());
    let pending = secrets.users.iter().filter(|(_, held)| {
        !fingerprints(&held.bundle).is_superset(&bundle)
            || held
                .certificate()
                .is_some_and(|it| !it.is_signed_by(&trust.current.certificates, now))
    });
    pending.map(|(name, _)| name.as_str()).collect()
}

/// Returns the end of the clients' time in the current phase, once all nodes have loaded it.
pub(crate) fn overlap_end(policy: &Policy, secrets: &TlsSecrets) -> Option<i64> {
    let trust = secrets.trust.as_ref()?;
    let start = trust.loaded_at?;
    // A request that waits for this rotation may be urgent.
    let tls = &policy.tls;
    let is_waiting =
        secrets.source == Source::Generated && tls.ca_rotation_request != trust.request;
    let requested = tls.requested_ca_overlap().filter(|_| is_waiting).or(trust.overlap);
    let end = start + i64::from(requested.unwrap_or(tls.ca_overlap()));
    if trust.phase() != Some(RotationPhase::TrustBoth) {
        return Some(end);
    }
    // The certificates in use must be replaced well before they can no longer be renewed.
    let held = Holder::ALL.into_iter().filter_map(|it| secrets.of(it)?.not_after());
    let last_day = match trust.current.signer(start) {
        Some(ca) => ca.validity.not_after,
        None => held.min().unwrap_or(start),
    };
    Some(end.min(start + (last_day - start) / 3))
}

/// Returns the pods to annotate, with the value, so that their kubelets refresh the certificates.
/// A kubelet may react before its own copy of the Secret is current, so the annotation of a node
/// that reports old certificates changes again at intervals.
pub fn refreshes(observed: &Observed, now: i64, limits: &Limits) -> Vec<(SlotName, String)> {
    let Some(secrets) = &observed.secrets else { return Vec::new() };
    let Some(secret) = &secrets.node else { return Vec::new() };
    let mut contents = Vec::from_iter(fingerprints(&secret.bundle));
    contents.extend(secret.certificate().map(|it| it.fingerprint.clone()));
    contents.push(format!("{:?}", secret.binding));
    let hash = hex::encode(Sha256::digest(contents.join(",")).get(..8).unwrap_or_default());
    let interval = i64::try_from(limits.certificate_refresh.as_secs()).unwrap_or(i64::MAX);
    let due = pending_slots(secrets, observed).into_iter().filter(|slot| {
        let pod = observed.slots.get(slot).and_then(|view| view.pod.as_ref());
        let Some(pod) = pod.filter(|it| it.security.has_certificates() && !it.terminating) else {
            return false;
        };
        match pod.certificates_mark.split_once('@') {
            Some((marked, at)) if marked == hash => {
                let is_old = at.parse().map_or(true, |at: i64| now.saturating_sub(at) >= interval);
                is_old && observed.certificates.contains_key(slot)
            }
            _ => true,
        }
    });
    due.map(|slot| (slot.clone(), format!("{hash}@{now}"))).collect()
}

/// Returns the delay after which the certificates need another reconcile.
pub fn requeue_after(policy: &Policy, observed: &Observed, now: i64, limits: &Limits) -> Duration {
    let Some(secrets) = &observed.secrets else { return Duration::MAX };
    let held = Holder::ALL.into_iter().filter_map(|it| secrets.of(it)?.certificate().cloned());
    let all = held.chain(secrets.trust.iter().flat_map(|trust| trust.bundle()));
    let times = all.flat_map(|it| {
        [it.validity.renewal_time(), it.validity.overdue_time(), it.validity.not_after]
    });
    let grace_end = secrets.trust.as_ref().and_then(|trust| policy.binding_grace_end(trust));
    let times = times.chain(overlap_end(policy, secrets)).chain(grace_end);
    let times = times.filter(|time| *time > now);
    let next = times.min().map_or(Duration::MAX, |time| Duration::from_secs(time.abs_diff(now)));
    // No watch reports a reload, or a change of a Secret.
    let pending = pending_slots(secrets, observed);
    let is_loading = |slot: &&SlotName| {
        observed.certificates.get(*slot).is_some_and(|loaded| loaded.node.is_some())
    };
    if pending.iter().any(is_loading) || !pending_users(secrets, now).is_empty() {
        next.min(limits.requeue_active)
    } else if !pending.is_empty() || secrets.problem().is_some() || secrets.issuer_failure.is_some()
    {
        next.min(limits.requeue_waiting)
    } else {
        next
    }
}
