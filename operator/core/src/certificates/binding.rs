//! Decides which cluster names the nodes accept, and when certificates without one are refused.
//!
//! A cluster that has run without names reaches them in steps, each without a restart:
//!
//! ```text
//! All      nodes and root get named certificates   until all nodes have them, and no unnamed root
//!                                                  has connected for the grace time
//! Users    unnamed root and node are refused       until no unnamed one was used for that long
//! Refused  only the cluster's name is accepted
//! ```
//!
//! After a change of the trust domain, the former name is dropped at the end of the first step.
//!
//! Invariants:
//! 1. The accepted names are stored in the Secret of the nodes. They widen at once, and narrow only
//!    after every node has reported a certificate with the cluster's name.
//! 2. A certificate with other names is handed out only after the nodes accept it, unless the one
//!    in use is lost or its renewal is overdue.
//! 3. No name of another namespace or cluster is ever accepted, except those of other sites.

use std::collections::BTreeSet;

use crdb_api::v1alpha1::ClusterBinding;

use super::policy::Policy;
use super::progress::pending_slots;
use super::sites::pending_sites;
use crate::observed::{
    Binding, Certificate, Holder, LoadedCertificates, Observed, Source, TlsSecrets, Trust, Unnamed,
    time_of,
};

/// The inputs of the decisions about cluster names.
pub(crate) struct BindingState<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) secrets: &'a TlsSecrets,
    pub(crate) observed: &'a Observed,
    pub(crate) now: i64,
}

impl BindingState<'_> {
    /// Returns a holder's certificate, unless it is unusable or was copied from another cluster.
    fn held(&self, holder: Holder) -> Option<&Certificate> {
        let held = self.secrets.of(holder)?.usable(self.now)?;
        (held.clusters.is_empty() || self.policy.name_in(held).is_some()).then_some(held)
    }

    /// Returns the certificates of the nodes and of root that are in use, or on offer.
    fn certificates(&self) -> Vec<&Certificate> {
        let mut all = Vec::from_iter(Holder::ALL.into_iter().filter_map(|it| self.held(it)));
        if let Source::External { node, root } = &self.secrets.source {
            all.extend(root.certificate().into_iter().chain(node.certificate()));
        }
        all
    }

    /// Returns the reports of the nodes that run with certificates.
    fn reports(&self) -> Vec<&LoadedCertificates> {
        self.observed.certificates.values().filter(|it| it.node.is_some()).collect()
    }

    fn stored(&self) -> Option<&Binding> {
        self.secrets.node.as_ref().or(self.secrets.root.as_ref()).map(|it| &it.binding)
    }

    /// Whether the operator has generated every trusted CA for this cluster. A name then adds
    /// nothing, so older client certificates stay valid.
    fn has_own_ca(&self) -> bool {
        let bundle = self.secrets.trust.as_ref().map(Trust::shared_bundle).unwrap_or_default();
        let name = Policy::ca_name(&self.policy.cluster);
        !matches!(self.secrets.source, Source::Imported(_) | Source::External { .. })
            && !bundle.is_empty()
            && bundle.iter().all(|ca| ca.common_name == name)
    }

    /// Whether certificates come, or are about to, from a CA under which nodes refuse any URI.
    fn is_ca_constrained(&self) -> bool {
        let sources = self.secrets.trust.iter().flat_map(|trust| [&trust.current, &trust.next]);
        sources.flat_map(|it| &it.certificates).any(|ca| ca.constrains_uris)
    }

    fn is_required(&self) -> bool {
        self.policy.tls.cluster_binding == Some(ClusterBinding::Required)
    }

    /// Returns the reason why all certificates without a name must be accepted.
    fn obstacle(&self) -> Option<String> {
        let name = &self.policy.cluster_name;
        if let Some(declared) = self.policy.tls.cluster_binding.filter(|_| !self.is_required()) {
            return Some(format!("tls.clusterBinding is {declared:?}"));
        }
        if self.is_ca_constrained() {
            return Some("the CA has name constraints on URIs, which nodes do not support".into());
        }
        if let Some(unnamed) = self.certificates().into_iter().find(|it| it.clusters.is_empty()) {
            return Some(format!(
                "the certificate of {} lacks the URI name {name}. Have it issued with that name. \
                 If cert-manager's issuer refuses the name, renewals fail until you allow it or \
                 set tls.clusterBinding to Disabled",
                unnamed.common_name
            ));
        }
        // Clients may depend on such a node, and must not be cut off by its upgrade.
        let is_old = self.reports().into_iter().any(|it| it.binding.is_none());
        (is_old && !self.is_required())
            .then(|| "a node runs a version that checks no names; upgrade the cluster".to_owned())
    }

    /// Whether certificates without a name may stay accepted.
    fn keeps_unnamed(&self) -> bool {
        self.obstacle().is_some() || self.is_bound_by_ca()
    }

    /// Whether the cluster needs no names, because its CA was generated for it.
    pub(crate) fn is_bound_by_ca(&self) -> bool {
        self.has_own_ca() && !self.is_required()
    }

    /// Returns the stored binding, widened so that it accepts every certificate that it must.
    fn widened(&self) -> Binding {
        let mut binding = match self.stored() {
            // A cluster that has lost its Secrets before the last step starts the steps again.
            None if !self.keeps_unnamed() && !self.policy.was_unbound => {
                Binding { unnamed: Unnamed::Refused, ..Binding::default() }
            }
            stored => stored.cloned().unwrap_or_default(),
        };
        let sites = self.secrets.trust.iter().flat_map(|trust| trust.sites.values());
        let revoked = BTreeSet::from_iter(sites.filter(|it| it.removed).flat_map(|it| it.names()));
        binding.clusters.retain(|name| self.policy.is_own_name(name) && !revoked.contains(name));
        binding.clusters.extend(self.names());
        let in_use = self.certificates().into_iter().filter_map(|it| self.policy.name_in(it));
        binding.clusters.extend(in_use.cloned());
        if self.obstacle().is_some() {
            binding.unnamed = Unnamed::All;
        }
        binding
    }

    /// Returns the names of this cluster and of its other sites.
    fn names(&self) -> BTreeSet<String> {
        let others = self.secrets.trust.iter().flat_map(Trust::site_names);
        others.chain([&self.policy.cluster_name]).cloned().collect()
    }

    /// Returns the binding at the end of all steps.
    fn target(&self) -> Binding {
        let unnamed = if self.keeps_unnamed() { self.widened().unnamed } else { Unnamed::Refused };
        Binding { clusters: self.names(), unnamed }
    }

    /// Whether nodes and root have certificates with the cluster's name, and will keep them.
    fn is_named(&self) -> bool {
        let name = &self.policy.cluster_name;
        Holder::ALL.into_iter().all(|holder| self.held(holder).is_some())
            && self.certificates().into_iter().all(|it| it.clusters.contains(name))
    }

    fn is_loaded(&self) -> bool {
        !self.reports().is_empty() && pending_slots(self.secrets, self.observed).is_empty()
    }

    /// Returns the end of the clients' time to load certificates with the name.
    fn grace_end(&self) -> Option<i64> {
        self.policy.binding_grace_end(self.secrets.trust.as_ref()?)
    }

    /// Returns the report of a node that may still have clients without a name.
    fn busiest(&self) -> Option<&LoadedCertificates> {
        let grace = u64::from(self.policy.binding_grace());
        let recent = self.reports().into_iter().filter(|it| it.unnamed_idle_seconds < grace);
        recent.max_by_key(|it| it.last_unnamed_user.clone())
    }

    /// Whether a node may still have a client that is root without a name.
    fn has_unnamed_root(&self) -> bool {
        let grace = u64::from(self.policy.binding_grace());
        self.widened().unnamed == Unnamed::All
            && self.reports().into_iter().any(|it| it.unnamed_root_idle_seconds < grace)
    }

    /// Returns the binding that the Secrets of the nodes and of root should have now.
    pub(super) fn wanted(&self) -> Binding {
        let widened = self.widened();
        let is_due = self.grace_end().is_some_and(|end| self.now >= end);
        if !(is_due && self.is_named() && self.is_loaded()) {
            return widened;
        }
        let mut narrowed = self.target();
        if self.is_required() {
            return narrowed;
        }
        if self.has_unnamed_root() {
            narrowed.unnamed = Unnamed::All;
        } else if self.busiest().is_some() {
            narrowed.unnamed = narrowed.unnamed.max(widened.unnamed.min(Unnamed::Users));
        }
        narrowed
    }

    /// Starts or resets the grace time, and returns the changed Secret of the CA.
    pub(super) fn advance(&self) -> Option<Trust> {
        let trust = self.secrets.trust.as_ref()?;
        let can_narrow = self.is_named() && self.widened() != self.target();
        let named_at = trust.named_at.or(self.is_loaded().then_some(self.now));
        let named_at = named_at.filter(|_| can_narrow);
        (named_at != trust.named_at).then(|| Trust { named_at, ..trust.clone() })
    }

    /// Whether a holder may get a certificate with these cluster names.
    pub(super) fn may_hand_out(&self, holder: Holder, names: &BTreeSet<String>) -> bool {
        let Some(held) = self.held(holder).filter(|it| it.clusters != *names) else { return true };
        // The other sites may refuse a certificate without a name.
        if names.is_empty() && self.secrets.trust.as_ref().is_some_and(|it| !it.sites.is_empty()) {
            return false;
        }
        let accepts = |it: &LoadedCertificates| it.binding.iter().all(|it| it.accepts(names));
        // A node that is down has either no binding, or one with the cluster's name.
        let is_first_name = held.clusters.is_empty() && self.widened().clusters.len() == 1;
        self.reports().into_iter().all(accepts)
            && (is_first_name
                || self.now >= held.validity.overdue_time()
                || (pending_slots(self.secrets, self.observed).is_empty()
                    && pending_sites(self.policy, self.observed).is_empty()))
    }

    /// Returns the name for a certificate that the operator issues to a holder with `ca`.
    pub(super) fn name_to_issue(&self, holder: Holder, ca: &Certificate) -> Option<String> {
        let wanted = self.policy.issued_name().map(str::to_owned);
        let name = match self.may_hand_out(holder, &wanted.iter().cloned().collect()) {
            true => wanted,
            false => self.held(holder).and_then(|it| self.policy.name_in(it)).cloned(),
        };
        name.filter(|_| !ca.constrains_uris)
    }

    /// Returns the name that new client certificates should have, which the nodes accept.
    pub(crate) fn client_name(&self) -> Option<String> {
        let wanted = self.policy.issued_name().filter(|_| !self.is_ca_constrained())?;
        let in_use = self.held(Holder::Node).and_then(|it| self.policy.name_in(it));
        Some(in_use.map_or(wanted, String::as_str).to_owned())
    }

    /// Returns the reason why nodes accept certificates that lack the cluster's name.
    pub(crate) fn shortfall(&self) -> Option<String> {
        let name = &self.policy.cluster_name;
        let bound = Binding { clusters: self.names(), unnamed: Unnamed::Refused };
        let is_loaded = |it: &LoadedCertificates| it.binding.as_ref() == Some(&bound);
        if self.stored() == Some(&bound) {
            return (!self.reports().into_iter().all(is_loaded))
                .then(|| "a node does not check names yet".to_owned());
        }
        if let Some(obstacle) = self.obstacle() {
            return Some(obstacle);
        }
        let mut others = self.certificates().into_iter().filter(|it| !it.clusters.contains(name));
        if let Some((it, other)) = others.find_map(|it| Some((it, self.policy.name_in(it)?))) {
            return Some(format!(
                "the certificate of {} has the name {other}, which nodes accept too until that \
                 certificate is replaced",
                it.common_name
            ));
        }
        let user = self.busiest().map(|it| it.last_unnamed_user.as_str()).unwrap_or_default();
        Some(match self.grace_end() {
            Some(end) if self.now < end => {
                format!("clients have until {} to load certificates that name it", time_of(end).0)
            }
            Some(_) if self.is_loaded() && self.has_unnamed_root() => format!(
                "within the last {} s, a node has started or root has used a certificate that \
                 names no cluster. Replace such certificates, or set tls.clusterBinding to Required",
                self.policy.binding_grace()
            ),
            Some(_) if self.is_loaded() && !user.is_empty() => format!(
                "the user {user:?} still connects with a certificate that names no cluster. \
                 Replace it, or set tls.clusterBinding to Required"
            ),
            Some(_) if self.is_loaded() => {
                "waiting until every node has run long enough to have seen all clients".to_owned()
            }
            _ => "waiting for all nodes to load a certificate that names it".to_owned(),
        })
    }
}
