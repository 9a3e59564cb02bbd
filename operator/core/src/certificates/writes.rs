//! Chooses the next write of a TLS Secret.

use std::collections::BTreeSet;

use crdb_api::v1alpha1::RotationPhase;

use super::binding::BindingState;
use super::policy::{Policy, validity};
use super::progress::{overlap_end, pending_slots, pending_users};
use super::sites::{follow_sites, pending_sites, recover_trust};
use crate::Limits;
use crate::observed::{
    Authorities, Binding, Certificate, Credentials, Holder, KeyPair, Observed, Source, TlsSecrets,
    Trust, Validity, fingerprints,
};

/// The creation or replacement of one Secret.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// Stores the Secret of the CA.
    Trust(Trust),
    /// Stores the Secret of the CA, with a newly generated CA as `next`.
    GenerateCa(Trust, Validity),
    /// Stores the Secret of a holder.
    Credentials {
        /// The holder.
        holder: Holder,
        /// The CAs to trust.
        bundle: Vec<Certificate>,
        /// The cluster names to accept.
        binding: Binding,
        /// The certificate.
        certificate: NewCertificate,
        /// The renewal request that the certificate satisfies.
        request: String,
    },
    /// Stores the CAs in the Secret for clients.
    Bundle(Vec<Certificate>),
}

/// The certificate in a write of a holder's Secret.
#[derive(Clone, Debug, PartialEq)]
pub enum NewCertificate {
    /// One that exists.
    Existing(KeyPair),
    /// One to issue for these hosts and this cluster name with the current CA, and a new key.
    Issue(BTreeSet<String>, Option<String>, Validity),
}

/// Returns the next write, or `None` if the Secrets are as they should be at the time `now`.
pub fn next_write(
    policy: &Policy,
    observed: &Observed,
    now: i64,
    limits: &Limits,
) -> Option<Write> {
    let secrets = observed.secrets.as_ref().filter(|it| it.unwritable.is_none())?;
    // If the Secret of the CA is lost, the CAs in use are replaced like any others.
    let held = secrets.node.as_ref().or(secrets.root.as_ref());
    let trust = secrets.trust.clone().unwrap_or_else(|| recover_trust(held, observed));
    let binding = BindingState { policy, secrets, observed, now };
    let state = State { policy, secrets, trust: &trust, binding, now, limits };
    if awaits_adoption(secrets, observed, now) {
        return state.distribute();
    }
    state
        .list_intermediate()
        .map(Write::Trust)
        .or_else(|| state.follow_source())
        .or_else(|| state.advance_at_once().map(Write::Trust))
        .or_else(|| follow_sites(policy.sites.as_ref()?, observed).map(Write::Trust))
        .or_else(|| state.binding.advance().map(Write::Trust))
        .or_else(|| state.distribute())
        .or_else(|| {
            let is_loaded = pending_slots(secrets, observed).is_empty()
                && pending_sites(policy, observed).is_empty()
                && pending_users(secrets, now).is_empty();
            state.advance().filter(|_| is_loaded).map(Write::Trust)
        })
}

/// Whether the Secrets are those of volumes that no slot has adopted, and can start their nodes.
/// The spec may yet be refused, and no node would hold a rotation back.
fn awaits_adoption(secrets: &TlsSecrets, observed: &Observed, now: i64) -> bool {
    observed.slots.is_empty()
        && observed.volumes.values().any(|it| it.may_hold_member())
        && secrets.trust.is_some()
        && Holder::ALL.into_iter().all(|it| secrets.of(it).and_then(|it| it.usable(now)).is_some())
}

struct State<'a> {
    policy: &'a Policy,
    secrets: &'a TlsSecrets,
    trust: &'a Trust,
    binding: BindingState<'a>,
    now: i64,
    limits: &'a Limits,
}

impl State<'_> {
    /// Adds the issuer of a certificate in use to the CAs, where an older operator listed only its
    /// root. That needs no rotation, and the next change of the issuer does.
    fn list_intermediate(&self) -> Option<Trust> {
        let (current, bundle, now) = (&self.trust.current, self.trust.bundle(), self.now);
        let missing = Holder::ALL.into_iter().find_map(|holder| {
            let held = self.secrets.of(holder)?.usable(now)?;
            let is_unlisted =
                held.is_signed_by(&current.certificates, now) && !held.is_issued_by(&bundle, now);
            let ca = held.intermediate.as_deref()?;
            (is_unlisted && !ca.validity.has_expired(now) && !bundle.contains(ca)).then_some(ca)
        });
        let ca = missing.filter(|_| current.key.is_none())?.clone();
        let mut trust = self.trust.clone();
        trust.current.certificates.push(ca);
        Some(trust)
    }

    /// Starts, redirects or cancels a rotation, so that it ends at the CAs of the source.
    fn follow_source(&self) -> Option<Write> {
        let (trust, now) = (self.trust, self.now);
        let wanted = match &self.secrets.source {
            Source::Unavailable(_) => return None,
            Source::Generated if trust.next.signer(now).is_some() => return None,
            Source::Generated => {
                let request = self.policy.tls.ca_rotation_request.clone();
                let is_requested = !request.is_empty() && request != trust.request;
                let ca = trust.current.signer(now);
                if is_requested || ca.is_none_or(|ca| now >= ca.validity.renewal_time()) {
                    let validity = validity(self.policy.tls.ca_lifetime(), None, now, self.limits);
                    // Without a CA, the request is an old one whose record was lost.
                    let overlap = self.policy.tls.requested_ca_overlap();
                    let overlap = overlap.filter(|_| is_requested && ca.is_some());
                    let trust = Trust { request, overlap, loaded_at: None, ..trust.clone() };
                    return Some(Write::GenerateCa(trust, validity));
                }
                trust.current.clone()
            }
            Source::Imported(authorities) => authorities.clone(),
            Source::External { node, root } => {
                let leaves = node.certificate().into_iter().chain(root.certificate());
                let intermediates = leaves.filter_map(|it| it.intermediate.as_deref());
                let mut certificates: Vec<Certificate> = Vec::new();
                for ca in node.bundle.iter().chain(&root.bundle).chain(intermediates) {
                    if !ca.validity.has_expired(now) && !certificates.contains(ca) {
                        certificates.push(ca.clone());
                    }
                }
                Authorities { certificates, key: None }
            }
        };
        let next = if wanted == trust.current { Authorities::default() } else { wanted };
        let changes = next != trust.next || self.secrets.trust.is_none();
        changes
            .then(|| Write::Trust(Trust { next, loaded_at: None, overlap: None, ..trust.clone() }))
    }

    /// Makes the changes for which no node and no client has to be waited for.
    fn advance_at_once(&self) -> Option<Trust> {
        let (trust, now) = (self.trust, self.now);
        if trust.phase() == Some(RotationPhase::TrustBoth) {
            let known = &trust.current.certificates;
            let is_trusted = trust.next.certificates.iter().all(|ca| known.contains(ca));
            let is_beyond_repair = Holder::ALL.into_iter().any(|holder| {
                self.secrets.of(holder).and_then(|held| held.usable(now)).is_none()
                    && self.replacement(holder).is_none()
            });
            if is_trusted || is_beyond_repair {
                return Some(self.promoted());
            }
        }
        let mut previous = trust.previous.clone();
        previous.retain(|ca| !ca.validity.has_expired(now));
        (previous != trust.previous).then(|| Trust { previous, dropping: true, ..trust.clone() })
    }

    /// Returns the state in which the next CAs are the current ones.
    fn promoted(&self) -> Trust {
        let trust = self.trust;
        let mut previous = trust.bundle();
        previous.retain(|ca| !trust.next.certificates.contains(ca));
        Trust {
            current: trust.next.clone(),
            next: Authorities::default(),
            previous,
            loaded_at: None,
            ..trust.clone()
        }
    }

    /// Makes the other Secrets follow the Secret of the CA, and renews their certificates.
    fn distribute(&self) -> Option<Write> {
        let bundle = self.secrets.trust.as_ref()?.shared_bundle();
        let is_current = |held: &[Certificate]| fingerprints(held) == fingerprints(&bundle);
        let binding = self.binding.wanted();
        for holder in Holder::ALL {
            let held = self.secrets.of(holder);
            let (certificate, request) = match (self.replacement(holder), held) {
                (Some(new), _) => (new, self.policy.tls.renewal_request.clone()),
                (
                    None,
                    Some(Credentials { bundle, binding: stored, pair: Some(pair), request }),
                ) if !is_current(bundle) || *stored != binding => {
                    (NewCertificate::Existing(pair.clone()), request.clone())
                }
                (None, _) => continue,
            };
            return Some(Write::Credentials { holder, bundle, binding, certificate, request });
        }
        (!self.secrets.bundle.as_deref().is_some_and(is_current)).then_some(Write::Bundle(bundle))
    }

    /// Returns the certificate that should replace a holder's, if a current CA provides one.
    fn replacement(&self, holder: Holder) -> Option<NewCertificate> {
        let (current, tls, now) = (&self.trust.current, &self.policy.tls, self.now);
        let held = self.secrets.of(holder);
        let certificate = held.and_then(Credentials::certificate);
        // Only nodes verify root, so its loss must not cut the clients' overlap short.
        let may_lead = holder == Holder::Root && held.and_then(|it| it.usable(now)).is_none();
        if let Source::External { node, root } = &self.secrets.source
            && let Some(offered) = if holder == Holder::Node { &node.pair } else { &root.pair }
            && (offered.certificate.is_issued_by(&current.certificates, now)
                || (may_lead
                    && offered.certificate.is_issued_by(&self.trust.next.certificates, now)))
        {
            let is_new = certificate != Some(&offered.certificate);
            let is_accepted = self.binding.may_hand_out(holder, &offered.certificate.clusters);
            return (is_new && is_accepted).then(|| NewCertificate::Existing(offered.clone()));
        }
        let (ca, lifetime) = (current.signer(now)?, tls.certificate_lifetime());
        let new = validity(lifetime, Some(ca.validity), now, self.limits);
        let (hosts, name) = (self.policy.hosts(holder), self.binding.name_to_issue(holder, ca));
        let is_requested = !tls.renewal_request.is_empty()
            && held.is_some_and(|held| held.request != tls.renewal_request);
        let is_good = certificate.is_some_and(|it| {
            let old = it.validity;
            // One that ends with its CA gains nothing from a renewal.
            let is_due = now >= old.renewal_time() && new.not_after > old.not_after;
            let is_too_long = old.not_after - now > i64::from(lifetime) + i64::from(lifetime) / 10;
            it.is_signed_by(&current.certificates, now)
                && (it.common_name.as_str(), &it.hosts) == (holder.common_name(), &hosts)
                && it.clusters.iter().eq(&name)
                && !is_due
                && !is_too_long
        });
        (is_requested || !is_good).then_some(NewCertificate::Issue(hosts, name, new))
    }

    /// Returns the next state of a rotation whose Secrets all nodes have loaded.
    fn advance(&self) -> Option<Trust> {
        let (trust, now) = (self.trust, self.now);
        let phase = trust.phase()?;
        let is_reissued = Holder::ALL.into_iter().all(|holder| {
            let held = self.secrets.of(holder).and_then(Credentials::certificate);
            held.is_some_and(|it| it.is_issued_by(&trust.current.certificates, now))
        });
        let settled = Trust { loaded_at: None, ..trust.clone() };
        match (phase, overlap_end(self.policy, self.secrets)) {
            (RotationPhase::DropOld, _) => {
                Some(Trust { dropping: false, overlap: None, ..settled })
            }
            (RotationPhase::Reissue, _) if !is_reissued => None,
            (_, None) => Some(Trust { loaded_at: Some(now), ..settled }),
            (_, Some(end)) if now < end => None,
            (RotationPhase::TrustBoth, _) => Some(self.promoted()),
            (RotationPhase::Reissue, _) => {
                Some(Trust { previous: Vec::new(), dropping: true, ..settled })
            }
        }
    }
}
