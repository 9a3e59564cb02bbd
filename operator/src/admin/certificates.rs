//! The admin call that reports the certificates that a node has loaded.

use crdb_operator_core::observed::{LoadedCertificates, Validity};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{Certificate, CertificatesRequest};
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
        Ok(LoadedCertificates {
            node: found.node.map(own),
            authorities: found.authorities.into_iter().map(|ca| ca.fingerprint).collect(),
            plaintext_sessions: found.insecure_sql_sessions,
            reload_error: Some(found.load_error).filter(|error| !error.is_empty()),
        })
    }
}
