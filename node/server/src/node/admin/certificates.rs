//! The admin call that describes a node's certificates.

use crdb_proto::admin::{Certificate, CertificateBinding, CertificatesResponse};
use crdb_tls::{Binding, CertificateInfo, Unnamed};

use crate::clock::{elapsed, unix_seconds};
use crate::security::Credentials;

/// Serves `Certificates`.
pub(super) fn describe(
    credentials: Option<&Credentials>,
    insecure_sql_sessions: u64,
) -> CertificatesResponse {
    let loaded = credentials.map(Credentials::current);
    let authorities = loaded.iter().flat_map(|loaded| loaded.authorities());
    CertificatesResponse {
        node: loaded.as_ref().map(|loaded| certificate(loaded.certificate())),
        authorities: authorities.map(certificate).collect(),
        load_error: credentials.and_then(Credentials::load_error).unwrap_or_default(),
        accepts_insecure_peers: credentials.is_none_or(|own| own.config.accept_insecure_peers),
        accepts_insecure_sql: credentials.is_none_or(|own| own.config.accept_insecure_sql),
        insecure_sql_sessions,
        binding: credentials.zip(loaded.as_ref()).map(|(own, it)| binding(own, it.binding())),
    }
}

fn binding(credentials: &Credentials, loaded: &Binding) -> CertificateBinding {
    let (idle, last_unnamed_user) = credentials.unnamed_users.idle(elapsed());
    CertificateBinding {
        clusters: loaded.clusters.iter().cloned().collect(),
        accepts_unnamed_root: loaded.unnamed == Unnamed::All,
        accepts_unnamed_users: loaded.unnamed != Unnamed::Refused,
        unnamed_idle_seconds: idle.as_secs(),
        last_unnamed_user,
        unlisted_issuer_user: credentials.unlisted_issuer_user().unwrap_or_default(),
        unnamed_root_idle_seconds: credentials.unnamed_root.idle(elapsed()).0.as_secs(),
    }
}

fn certificate(info: &CertificateInfo) -> Certificate {
    Certificate {
        fingerprint: info.fingerprint.clone(),
        common_name: info.common_name.clone(),
        hosts: info.hosts.clone(),
        not_before_seconds: unix_seconds(info.not_before),
        not_after_seconds: unix_seconds(info.not_after),
    }
}
