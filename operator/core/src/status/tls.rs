//! `status.tls` and the conditions of a cluster that has certificates.

use crdb_api::conditions::{self, State};
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CertificateRole, CertificateStatus, CrdbClusterStatus, PeerSecurity, PlaintextClients,
    RotationPhase, RotationStatus, TlsStatus,
};

use super::inputs::ConditionUpdate;
use super::rows::NODE_ROWS_MAX;
use crate::certificates::{
    BindingState, Policy, overlap_end, pending_sites, pending_slots, pending_users,
};
use crate::observed::{
    Certificate, Holder, NodeResponse, NodeSecurity, Observed, TlsProblemKind, TlsSecrets,
    Validity, time_of,
};
use crate::plan::Plan;
use crate::reason::Reason;

/// The maximum length of `status.tls.certificates`.
const CERTIFICATES_MAX: usize = 32;

/// The inputs of the TLS status.
pub(super) struct TlsInputs<'a> {
    policy: &'a Policy,
    secrets: &'a TlsSecrets,
    observed: &'a Observed,
    /// The plan, unless the spec is invalid.
    plan: Option<&'a Plan>,
    now: i64,
}

impl<'a> TlsInputs<'a> {
    /// Returns the inputs, or `None` for a cluster without certificates.
    pub(super) fn new(
        policy: Option<&'a Policy>,
        observed: &'a Observed,
        plan: Option<&'a Plan>,
        now: i64,
    ) -> Option<TlsInputs<'a>> {
        Some(TlsInputs {
            policy: policy?,
            secrets: observed.secrets.as_ref()?,
            observed,
            plan,
            now,
        })
    }

    pub(super) fn status(&self, before: &CrdbClusterStatus) -> TlsStatus {
        let applied = self.plan.filter(|plan| !plan.read_only).map(|plan| plan.security);
        let all: Vec<NodeSecurity> = self.observed.securities().chain(applied).collect();
        let only = |peers| all.iter().all(|it| it.peers == peers);
        let (peers, plaintext_clients) = match &before.tls {
            Some(before) if all.is_empty() => (before.peers, before.plaintext_clients),
            _ => (
                [PeerSecurity::Tls, PeerSecurity::Plaintext]
                    .into_iter()
                    .find(|peers| only(*peers))
                    .unwrap_or(PeerSecurity::Mixed),
                match all.iter().all(|it| it.authenticates_clients) {
                    true => PlaintextClients::Refuse,
                    false => PlaintextClients::Accept,
                },
            ),
        };
        let sessions = self.observed.slots.keys().map(|slot| {
            let report = self.observed.certificates.get(slot).filter(|it| it.node.is_some());
            report.map(|it| it.plaintext_sessions)
        });
        let pending = pending_slots(self.secrets, self.observed).into_iter().take(NODE_ROWS_MAX);
        let certificates = self.certificates().into_iter().take(CERTIFICATES_MAX);
        let trust = self.secrets.trust.as_ref();
        TlsStatus {
            mode: self.policy.tls.mode,
            peers,
            plaintext_clients,
            plaintext_sessions: sessions.sum(),
            cluster_name: self.binding().client_name(),
            certificates: certificates.map(|(role, it)| certificate_status(role, it)).collect(),
            pending_slots: pending.map(SlotName::to_string).collect(),
            rotation: self.rotation(),
            renewal_request: self.secrets.node.iter().map(|it| it.request.as_str()).collect(),
            ca_rotation_request: trust.map(|it| it.request.clone()).unwrap_or_default(),
        }
    }

    fn binding(&self) -> BindingState<'a> {
        let (policy, secrets, observed) = (self.policy, self.secrets, self.observed);
        BindingState { policy, secrets, observed, now: self.now }
    }

    /// Computes the CertificatesBound condition.
    pub(super) fn bound(&self) -> ConditionUpdate {
        let (binding, name) = (self.binding(), &self.policy.cluster_name);
        let is_running = self.observed.certificates.values().any(|it| it.node.is_some());
        let (state, reason, text) = match binding.shortfall() {
            _ if binding.is_bound_by_ca() => {
                (State::True, Reason::Bound, "the CA was generated for this cluster".to_owned())
            }
            Some(why) if self.secrets.node.is_some() => {
                (State::False, Reason::NotBound, format!("not bound to {name}: {why}"))
            }
            None if is_running => {
                (State::True, Reason::Bound, format!("nodes accept only certificates of {name}"))
            }
            _ => (State::Unknown, Reason::Unknown, "no node reports its certificates".to_owned()),
        };
        (conditions::CERTIFICATES_BOUND, state, reason, text)
    }

    fn certificates(&self) -> Vec<(CertificateRole, &'a Certificate)> {
        let held = [(CertificateRole::Node, Holder::Node), (CertificateRole::Root, Holder::Root)];
        let held = held.into_iter().filter_map(|(role, holder)| {
            self.secrets.of(holder)?.certificate().map(|certificate| (role, certificate))
        });
        let authorities = self.secrets.trust.iter().flat_map(|trust| {
            [
                (CertificateRole::CA, &trust.current.certificates),
                (CertificateRole::NextCA, &trust.next.certificates),
                (CertificateRole::PreviousCA, &trust.previous),
            ]
        });
        let authorities = authorities.flat_map(|(role, all)| all.iter().map(move |ca| (role, ca)));
        held.chain(authorities).collect()
    }

    fn rotation(&self) -> Option<RotationStatus> {
        let phase = self.secrets.trust.as_ref()?.phase()?;
        let what = match phase {
            RotationPhase::TrustBoth => "the new CA",
            RotationPhase::Reissue => "certificates of the new CA",
            RotationPhase::DropOld => "the bundle without the old CA",
        };
        let pending = pending_slots(self.secrets, self.observed);
        let sites = pending_sites(self.policy, self.observed).into_iter().cloned();
        let sites = Vec::from_iter(sites).join(", ");
        let message = match overlap_end(self.policy, self.secrets) {
            _ if !pending.is_empty() => format!("waiting for {} to load {what}", list(&pending)),
            _ if !sites.is_empty() => format!(
                "waiting for the sites {sites} to load {what}; neither they nor this one may be \
                 paused or invalid"
            ),
            Some(end) => format!("clients have until {} to load {what}", time_of(end).0),
            None => match pending_users(self.secrets, self.now).first() {
                Some(user) => format!("waiting for the Secret of CrdbUser {user} to get {what}"),
                None => format!("waiting for {what}"),
            },
        };
        Some(RotationStatus { phase, message })
    }

    /// Returns the reason and message for a problem that degrades the cluster.
    pub(super) fn failure(&self) -> Option<(Reason, String)> {
        let problem = self.secrets.problem();
        if let Some((what, validity)) = self.first_to(|it| it.has_expired(self.now)) {
            let cause = problem.map(|it| format!(": {}", it.message)).unwrap_or_default();
            let text = format!("{what} expired at {}{cause}", time_of(validity.not_after).0);
            return Some((Reason::CertificateExpired, text));
        }
        let reason = match problem?.kind {
            TlsProblemKind::Pending => return None,
            TlsProblemKind::CertManagerMissing => Reason::CertManagerMissing,
            TlsProblemKind::Unusable => Reason::CertificateUnusable,
            TlsProblemKind::NameConflict => Reason::NameConflict,
        };
        Some((reason, problem?.message.clone()))
    }

    /// Returns the description and validity of a certificate in use for which `test` holds.
    fn first_to(&self, test: impl Fn(Validity) -> bool) -> Option<(String, Validity)> {
        let held = Holder::ALL.map(|it| (it, self.secrets.of(it).and_then(|it| it.certificate())));
        let mut in_use = Vec::new();
        for (holder, certificate) in held {
            let Some(certificate) = certificate else { continue };
            let name = holder.common_name();
            in_use.push((format!("the certificate of {name}"), certificate.validity));
            let ca = self.secrets.of(holder).and_then(|it| it.ca_validity());
            in_use.extend(ca.map(|validity| ("the CA".to_owned(), validity)));
        }
        for (slot, loaded) in &self.observed.certificates {
            let what = format!("the certificate that {slot} has loaded");
            in_use.extend(loaded.node.as_ref().map(|(_, validity)| (what, *validity)));
        }
        in_use.into_iter().find(|(_, validity)| test(*validity))
    }

    pub(super) fn condition(&self, status: &TlsStatus) -> ConditionUpdate {
        let rotation = status.rotation.as_ref();
        let rotation = rotation.map(|it| format!("{}: {}", it.phase.as_str(), it.message));
        let (state, reason, text) = match (self.shortcoming(status), self.silence(), rotation) {
            (Some((reason, text)), ..) => (State::False, reason, text),
            (None, Some(text), rotation) => {
                let rotation = rotation.map(|it| format!("; {it}")).unwrap_or_default();
                (State::Unknown, Reason::Unknown, format!("{text}{rotation}"))
            }
            (None, None, Some(text)) => (State::True, Reason::RotatingCA, text),
            (None, None, None) => {
                (State::True, Reason::Valid, "all connections use TLS".to_owned())
            }
        };
        (conditions::CERTIFICATES_VALID, state, reason, text)
    }

    /// Describes a node that runs and does not report. Its certificate may be the cause.
    fn silence(&self) -> Option<String> {
        let Observed { slots, certificates, responses, .. } = self.observed;
        let silent = pending_slots(self.secrets, self.observed).into_iter().find(|slot| {
            let pod = slots.get(slot).and_then(|view| view.pod.as_ref());
            pod.is_some_and(|it| it.running && !it.terminating) && !certificates.contains_key(slot)
        });
        let Some(slot) = silent else {
            return certificates.is_empty().then(|| "no node is running".to_owned());
        };
        let text = format!("{slot} does not report its certificates");
        match responses.get(slot) {
            Some(NodeResponse::Unreachable(error)) => Some(format!("{text}: {error}")),
            _ => Some(text),
        }
    }

    /// Returns the most urgent reason why connections are not protected by valid certificates.
    fn shortcoming(&self, status: &TlsStatus) -> Option<(Reason, String)> {
        if let Some(failure) = self.failure() {
            return Some(failure);
        }
        if let Some(problem) = self.secrets.problem() {
            return Some((Reason::Pending, problem.message.clone()));
        }
        if let Some(failure) = &self.secrets.issuer_failure {
            return Some((Reason::Pending, failure.clone()));
        }
        let mut reports = self.observed.certificates.iter();
        if let Some((slot, error)) =
            reports.find_map(|(at, it)| Some((at, it.reload_error.as_ref()?)))
        {
            let text = format!("{slot} refuses its new certificates and keeps the old: {error}");
            return Some((Reason::CertificateUnusable, text));
        }
        if let Some((what, validity)) = self.first_to(|it| self.now >= it.overdue_time()) {
            let end = time_of(validity.not_after).0;
            let text = format!("{what} expires at {end} and has not been replaced");
            return Some((Reason::CertificateExpiring, text));
        }
        let mut reports = self.observed.certificates.values();
        if let Some(user) = reports.find_map(|it| it.unlisted_issuer_user.as_ref()) {
            let text = format!(
                "the certificate of {user:?} was refused, because its intermediate CA is not that \
                 of the nodes. If the issuer has a new key, renew whichever certificates are older"
            );
            return Some((Reason::CertificateUnusable, text));
        }
        if status.peers != PeerSecurity::Tls {
            return Some((Reason::Migrating, self.migration()));
        }
        (status.plaintext_clients == PlaintextClients::Accept).then(|| {
            let remedy = match self.policy.tls.plaintext_clients {
                Some(PlaintextClients::Refuse) => "until all nodes have been restarted",
                _ => "until you set tls.plaintextClients to Refuse",
            };
            let text = format!("clients are accepted without TLS and authentication {remedy}");
            (Reason::PlaintextClients, text)
        })
    }

    fn migration(&self) -> String {
        if let Some(blocker) = self.plan.and_then(|plan| plan.migration_blocker.as_ref()) {
            return format!("traffic is not encrypted yet: {blocker}");
        }
        match self.observed.securities().all(NodeSecurity::has_certificates) {
            true => "restart 2 of 2: the nodes stop accepting plain text from each other",
            false => "restart 1 of 2: the nodes get their certificates",
        }
        .to_owned()
    }
}

fn certificate_status(role: CertificateRole, certificate: &Certificate) -> CertificateStatus {
    CertificateStatus {
        role,
        fingerprint: certificate.fingerprint.clone(),
        not_after: time_of(certificate.validity.not_after),
        renewal_time: time_of(certificate.validity.renewal_time()),
    }
}

fn list(slots: &[&SlotName]) -> String {
    slots.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
