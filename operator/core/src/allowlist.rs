//! The privileges that the operator's installation lets clusters use.
//!
//! Invariants:
//! 1. No pod or Certificate gains a privilege that is not allowed.
//! 2. A cluster keeps the privileges that its StatefulSets and Certificates already have, so a
//!    stricter list stops neither repairs nor renewals. Its status names them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use crdb_api::CrdbCluster;
use crdb_api::conditions::{self, State};
use crdb_api::v1alpha1::CrdbClusterSpec;

use crate::observed::Observed;
use crate::privilege::{Privilege, PrivilegeKind, issuer_name};
use crate::reason::Reason;
use crate::validate::Desired;

/// The entry that matches every name that is not reserved.
const UNRESERVED: &str = "*";
/// The entry that matches every name.
const EVERYTHING: &str = "**";

/// The allowed names of one kind, each with the only namespace that may use it, if there is one.
#[derive(Clone, Debug, Default)]
pub struct AllowedNames(Vec<(Option<String>, String)>);

/// Parses entries of the form `NAME` or `NAMESPACE:NAME`, separated by commas.
impl FromStr for AllowedNames {
    type Err = String;

    fn from_str(text: &str) -> Result<AllowedNames, String> {
        let mut entries = Vec::new();
        for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let (namespace, name) = match entry.split_once(':') {
                Some((namespace, name)) => (Some(namespace), name),
                None => (None, entry),
            };
            let is_plain = |part: &str| !part.is_empty() && !part.contains(['*', ':', ' ']);
            let is_name = is_plain(name) || [UNRESERVED, EVERYTHING].contains(&name);
            if !(is_name && namespace.is_none_or(is_plain)) {
                return Err(format!(
                    "`{entry}` must be a name, * or **, with or without NAMESPACE:"
                ));
            }
            entries.push((namespace.map(str::to_owned), name.to_owned()));
        }
        Ok(AllowedNames(entries))
    }
}

/// The allowed names by kind. A missing kind allows nothing.
#[derive(Clone, Debug, Default)]
pub struct Allowlist(pub BTreeMap<PrivilegeKind, AllowedNames>);

impl Allowlist {
    fn allows(&self, namespace: &str, privilege: &Privilege) -> bool {
        let Some(AllowedNames(entries)) = self.0.get(&privilege.kind) else { return false };
        entries.iter().any(|(only, name)| {
            let matches = match name.as_str() {
                EVERYTHING => true,
                UNRESERVED => !privilege.is_reserved,
                name => name == privilege.name,
            };
            matches && only.as_deref().is_none_or(|only| only == namespace)
        })
    }

    /// Whether a cluster's spec names an issuer that is not allowed.
    pub fn lacks_issuer(&self, cluster: &CrdbCluster) -> bool {
        let namespace = cluster.metadata.namespace.as_deref().unwrap_or_default();
        Privilege::of_tls(&cluster.spec.tls).is_some_and(|it| !self.allows(namespace, &it))
    }

    /// Checks the privileges of a valid spec. The error lists those that are refused, and the
    /// result has those that the cluster only keeps.
    pub fn admit(&self, mut desired: Desired, observed: &Observed) -> Result<Desired, Vec<String>> {
        let (namespace, tls) = (&desired.namespace, &desired.spec.tls);
        let mut wanted = Privilege::of_template(&desired.pod_overlay);
        wanted.extend(Privilege::of_tls(tls));
        let (mut refused, mut kept) = (Vec::new(), Vec::new());
        for privilege in wanted.iter().filter(|it| !self.allows(namespace, it)) {
            let is_in_use = match privilege.kind {
                PrivilegeKind::Issuer => is_requested(&desired.spec, observed),
                _ => observed.slots.values().any(|view| view.privileges.contains(privilege)),
            };
            let entry =
                if privilege.name.is_empty() { EVERYTHING } else { privilege.name.as_str() };
            let remedy = format!(
                "change it, or have `{namespace}:{entry}` added to {} in the operator's chart",
                privilege.kind.chart_value()
            );
            if is_in_use {
                kept.push(format!("{privilege} is kept only because it is in use: {remedy}"));
            } else {
                refused.push(format!("{privilege} is not allowed: {remedy}"));
            }
        }
        desired.grandfathered = kept;
        if refused.is_empty() { Ok(desired) } else { Err(refused) }
    }

    /// Returns the cluster for which certificates are obtained, which also happens while a spec is
    /// invalid. If its issuer is refused, it has the issuer and the names of the existing
    /// Certificate, or no issuer.
    pub fn confine(&self, cluster: &CrdbCluster, observed: &Observed) -> CrdbCluster {
        let mut cluster = cluster.clone();
        if self.lacks_issuer(&cluster) && !is_requested(&cluster.spec, observed) {
            let (tls, existing) = (&mut cluster.spec.tls, observed.certificate_request.clone());
            tls.issuer_ref = existing.as_ref().map(|it| it.issuer.clone());
            let existing = existing.unwrap_or_default();
            tls.extra_dns_names = existing.dns_names;
            tls.extra_ip_addresses = existing.ip_addresses;
            cluster.spec.multi_cluster = None;
        }
        cluster
    }
}

/// Whether the nodes' Certificate already has the issuer and all extra names of `spec`.
fn is_requested(spec: &CrdbClusterSpec, observed: &Observed) -> bool {
    let (tls, mut site_hosts) =
        (&spec.tls, spec.multi_cluster.iter().flat_map(crate::sites::own_hosts));
    let Some(existing) = &observed.certificate_request else { return false };
    // The Certificate has the canonical form of each address.
    let has_address = |text: &String| {
        text.parse::<IpAddr>().is_ok_and(|it| existing.ip_addresses.contains(&it.to_string()))
    };
    tls.issuer_ref.as_ref().map(issuer_name) == Some(issuer_name(&existing.issuer))
        && tls.extra_dns_names.iter().all(|name| existing.dns_names.contains(name))
        && site_hosts.all(|name| existing.dns_names.contains(&name))
        && tls.extra_ip_addresses.iter().all(has_address)
}

/// Returns the condition SpecAllowed, which only a cluster with grandfathered privileges has.
pub(crate) fn condition(desired: &Desired) -> Option<(&'static str, State, Reason, String)> {
    let text = Some(desired.grandfathered.join("; ")).filter(|text| !text.is_empty())?;
    Some((conditions::SPEC_ALLOWED, State::False, Reason::Grandfathered, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_that_would_match_nothing_is_an_error() {
        for text in ["system-*", "*:high", ":high", "db:", "a:b:c", "a b"] {
            let error = text.parse::<AllowedNames>().unwrap_err();
            assert!(error.contains(text), "{error}");
        }
        assert!("".parse::<AllowedNames>().unwrap().0.is_empty());
        assert_eq!("*, db:**,db:example.com/key".parse::<AllowedNames>().unwrap().0.len(), 3);
    }
}
