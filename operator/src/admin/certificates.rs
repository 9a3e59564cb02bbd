//! The admin call that reports the certificates that a node has loaded.

use crdb_operator_core::observed::{Binding, LoadedCertificates, Unnamed, Validity};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{Certificate, CertificateBinding, CertificatesRequest};
use tonic::transport::Channel;

use super::{CallError, NodeAddress, NodeAdmin};

impl NodeAdmin {
    /// Returns the certificates that the target node has loaded.
    pub(crate) async fn certificates(
        &self,
        target: &NodeAddress,
    ) -> Result<LoadedCertificates, CallError> {
        let call = |mut client: AdminClient<Channel>| async move {
            client.certificates(CertificatesRequest {}).await
        };
        let found = self.call_verified("Certificates", target, call).await?;
        let second = |second: u64| i64::try_from(second).unwrap_or(i64::MAX);
        let own = |it: Certificate| {
            let (not_before, not_after) =
                (second(it.not_before_seconds), second(it.not_after_seconds));
            (it.fingerprint, Validity { not_before, not_after })
        };
        let reported = found.binding.as_ref();
        Ok(LoadedCertificates {
            binding: reported.map(binding),
            unnamed_idle_seconds: reported.map_or(0, |it| it.unnamed_idle_seconds),
            unnamed_root_idle_seconds: reported.map_or(0, |it| it.unnamed_root_idle_seconds),
            unlisted_issuer_user: reported
                .map(|it| it.unlisted_issuer_user.clone())
                .filter(|it| !it.is_empty()),
            last_unnamed_user: reported.map(|it| it.last_unnamed_user.clone()).unwrap_or_default(),
            node: found.node.map(own),
            authorities: found.authorities.into_iter().map(|ca| ca.fingerprint).collect(),
            plaintext_sessions: found.insecure_sql_sessions,
            reload_error: Some(found.load_error).filter(|error| !error.is_empty()),
        })
    }
}

fn binding(reported: &CertificateBinding) -> Binding {
    let unnamed = match (reported.accepts_unnamed_root, reported.accepts_unnamed_users) {
        (true, _) => Unnamed::All,
        (false, true) => Unnamed::Users,
        (false, false) => Unnamed::Refused,
    };
    Binding { clusters: reported.clusters.iter().cloned().collect(), unnamed }
}
