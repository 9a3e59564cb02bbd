//! The admin call that finalizes an upgrade.

use crdb_proto::admin::FinalizeUpgradeRequest;
use crdb_proto::admin::admin_client::AdminClient;
use tonic::transport::Channel;

use super::{CallError, NodeAddress, NodeAdmin};

impl NodeAdmin {
    /// Starts raising the cluster version. Repeating the call succeeds.
    pub(crate) async fn finalize_upgrade(&self, target: &NodeAddress) -> Result<(), CallError> {
        let call = |mut client: AdminClient<Channel>| async move {
            client.finalize_upgrade(FinalizeUpgradeRequest {}).await
        };
        self.call_verified("FinalizeUpgrade", target, call).await.map(drop)
    }
}
