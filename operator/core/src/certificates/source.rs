//! Checks certificates that somebody else made, before any node gets them.

use crdb_api::v1alpha1::ClusterBinding;

use super::policy::Policy;
use crate::observed::{Authorities, Credentials, Holder, KeyPair, Validity};

/// Checks the user's CA, and returns it as a source. The error continues "Secret NAME ".
pub fn check_imported(pair: KeyPair, now: i64) -> Result<Authorities, String> {
    if !pair.certificate.is_ca {
        return Err("has a tls.crt that is not a CA".to_owned());
    }
    check_validity(pair.certificate.validity, now)?;
    Ok(Authorities { certificates: vec![pair.certificate], key: Some(pair.key) })
}

/// Checks a certificate of cert-manager or of the user. The error continues "Secret NAME ".
pub fn check_external(
    policy: &Policy,
    holder: Holder,
    offered: &Credentials,
    now: i64,
) -> Result<(), String> {
    let certificate = offered.certificate().ok_or("has no tls.crt with a matching tls.key")?;
    if certificate.is_ca {
        return Err("has a CA as its tls.crt, whose key must not reach a pod".to_owned());
    }
    let (found, wanted) = (&certificate.common_name, holder.common_name());
    if found != wanted {
        return Err(format!("has a certificate with the common name {found:?}, not {wanted:?}"));
    }
    let missing: Vec<&str> =
        policy.peer_hosts.difference(&certificate.hosts).map(String::as_str).collect();
    if holder == Holder::Node && !missing.is_empty() {
        return Err(format!("has a certificate without the DNS names {}", missing.join(" and ")));
    }
    if policy.name_in(certificate).is_none() {
        let name = &policy.cluster_name;
        if let Some(other) = certificate.clusters.first() {
            return Err(format!("has a certificate of the cluster {other:?}, not of {name}"));
        }
        if policy.tls.cluster_binding == Some(ClusterBinding::Required) {
            return Err(format!("has a certificate without the URI name {name}"));
        }
    }
    check_validity(certificate.validity, now)?;
    if offered.bundle.is_empty() {
        return Err("has no CA in ca.crt".to_owned());
    }
    if !certificate.is_signed_by(&offered.bundle, now) {
        return Err("has a certificate that no valid CA of its ca.crt has signed".to_owned());
    }
    Ok(())
}

fn check_validity(validity: Validity, now: i64) -> Result<(), String> {
    let time = |second| crate::observed::time_of(second).0;
    if validity.has_expired(now) {
        return Err(format!("has a certificate that expired at {}", time(validity.not_after)));
    }
    if now < validity.not_before {
        return Err(format!("has a certificate that is valid from {}", time(validity.not_before)));
    }
    Ok(())
}
