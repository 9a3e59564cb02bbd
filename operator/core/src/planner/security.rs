//! Chooses the security flags of the pod templates.
//!
//! A running cluster gets TLS in two rolling restarts, from Plaintext to Mixed and from there to
//! TLS. A node in Mixed talks to both others, which cannot talk to each other.
//!
//! Invariants:
//! 1. No template says TLS while a template or a pod says Plaintext, so any pod may restart at any
//!    moment.
//! 2. The templates of a running cluster ask for certificates only once those exist.
//! 3. No template of a bootstrapped cluster returns to Plaintext.

use crdb_api::v1alpha1::{CrdbClusterStatus, PeerSecurity, PlaintextClients, Profile, ServiceType};

use crate::observed::{Holder, NodeSecurity, Observed, TlsProblemKind};
use crate::plan::Plan;
use crate::validate::Desired;

/// Fails if new pods might mount a Secret of somebody else. A running cluster goes on as it is.
pub(super) fn check_secret_names(observed: &Observed) -> Result<(), String> {
    match observed.secrets.as_ref().and_then(|secrets| secrets.unwritable.as_ref()) {
        Some(it) if it.kind == TlsProblemKind::NameConflict && observed.view().is_none() => {
            Err(it.message.clone())
        }
        _ => Ok(()),
    }
}

/// Sets the flags of all templates. The error says why the spec cannot be carried out.
pub(super) fn plan_security(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) -> Result<(), String> {
    let tls = &desired.spec.tls;
    let is_new = !plan.initialized && status.cluster_id.is_none();
    let has_begun = observed.securities().any(NodeSecurity::has_certificates);
    if !tls.is_enabled() {
        return match has_begun && !is_new {
            true => Err("spec.tls.mode: cannot return to Disabled, because nodes run with \
                         certificates. Set the former mode again; to let clients in without TLS, \
                         set spec.tls.plaintextClients to Accept"
                .to_owned()),
            false => Ok(()),
        };
    }
    if is_new {
        let authenticates_clients = tls.plaintext_clients != Some(PlaintextClients::Accept);
        plan.security = NodeSecurity { peers: PeerSecurity::Tls, authenticates_clients };
        return Ok(());
    }
    if !has_begun && !observed.slots.is_empty() {
        plan.migration_blocker = migration_blocker(desired, observed);
    }
    if plan.migration_blocker.is_none() {
        let authenticates_clients = match tls.plaintext_clients {
            Some(declared) => declared == PlaintextClients::Refuse,
            None if desired.spec.profile == Profile::Production => true,
            None if observed.slots.is_empty() => status
                .tls
                .as_ref()
                .is_none_or(|it| it.plaintext_clients == PlaintextClients::Refuse),
            None => observed.slots.values().any(|view| view.security.authenticates_clients),
        };
        plan.security = NodeSecurity { peers: peers(observed), authenticates_clients };
    }
    let service = &desired.spec.load_balancer.service;
    let is_open = service.type_ == ServiceType::LoadBalancer
        && service.load_balancer_source_ranges.is_empty();
    if is_open && !observed.securities().chain([plan.security]).all(|it| it.authenticates_clients) {
        return Err("spec.loadBalancer.service.loadBalancerSourceRanges: required while nodes \
                    accept clients without authentication. Keep them until \
                    status.tls.plaintextClients is Refuse"
            .to_owned());
    }
    Ok(())
}

fn peers(observed: &Observed) -> PeerSecurity {
    let any = |peers| observed.securities().any(|it| it.peers == peers);
    // A missing pod may yet be created from the former template, and a node that does not answer
    // over TLS may be unable to.
    let all_answer = observed.slots.iter().all(|(slot, view)| {
        view.pod.is_some() && observed.certificates.get(slot).is_some_and(|it| it.node.is_some())
    });
    match !any(PeerSecurity::Plaintext) && (any(PeerSecurity::Tls) || all_answer) {
        true => PeerSecurity::Tls,
        false => PeerSecurity::Mixed,
    }
}

/// Returns the reason why a cluster without TLS cannot start its first rolling restart.
fn migration_blocker(desired: &Desired, observed: &Observed) -> Option<String> {
    let mut pools = desired.spec.pools.iter().filter(|pool| pool.nodes > 0);
    if let Some(pool) = pools.find(|pool| desired.spec.storage_of(pool).ephemeral) {
        return Some(format!(
            "pool {} has ephemeral storage, so its nodes cannot be restarted: create a new \
             cluster with TLS",
            pool.name
        ));
    }
    let secrets = observed.secrets.as_ref().filter(|it| it.problem().is_none());
    let exists = |holder| secrets.and_then(|it| it.of(holder)?.certificate()).is_some();
    if !Holder::ALL.into_iter().all(exists) {
        return Some("waiting for the certificates".to_owned());
    }
    // A binary that lacks TLS would not start with the flags.
    let silent = observed.slots.keys().find(|slot| !observed.certificates.contains_key(slot));
    silent.map(|slot| format!("waiting until {slot} responds and reports that it supports TLS"))
}
