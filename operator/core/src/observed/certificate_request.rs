//! The Certificate with which the operator asks cert-manager for the nodes' certificate.

use crdb_api::v1alpha1::IssuerRef;

/// The issuer and the names of a Certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateRequest {
    /// The issuer.
    pub issuer: IssuerRef,
    /// The DNS names.
    pub dns_names: Vec<String>,
    /// The IP addresses.
    pub ip_addresses: Vec<String>,
}

impl CertificateRequest {
    /// Reads the spec of a Certificate.
    pub fn of(spec: &serde_json::Value) -> Option<CertificateRequest> {
        let list = |field: &str| -> Vec<String> {
            let items = spec.get(field).and_then(|it| it.as_array()).into_iter().flatten();
            items.filter_map(|it| it.as_str()).map(str::to_owned).collect()
        };
        Some(CertificateRequest {
            issuer: serde_json::from_value(spec.get("issuerRef")?.clone()).ok()?,
            dns_names: list("dnsNames"),
            ip_addresses: list("ipAddresses"),
        })
    }
}
