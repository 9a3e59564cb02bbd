//! Admin calls that read and change cluster settings.

use std::collections::BTreeMap;

use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{SetSettingRequest, SettingsRequest};
use tonic::transport::Channel;

use super::{CallError, NodeAddress, NodeAdmin, call_verified};

impl NodeAdmin {
    /// Returns the values of all cluster settings, by name.
    pub(crate) async fn settings(
        &self,
        target: &NodeAddress,
    ) -> Result<BTreeMap<String, String>, CallError> {
        let request = SettingsRequest::default();
        let call = |mut client: AdminClient<Channel>| async move { client.settings(request).await };
        let found = call_verified("Settings", target, call).await?.settings;
        Ok(found.into_iter().map(|setting| (setting.name, setting.value)).collect())
    }

    /// Changes a cluster setting.
    pub(crate) async fn set_setting(
        &self,
        target: &NodeAddress,
        name: &str,
        value: &str,
    ) -> Result<(), CallError> {
        let request = SetSettingRequest { name: name.to_owned(), value: Some(value.to_owned()) };
        let call =
            |mut client: AdminClient<Channel>| async move { client.set_setting(request).await };
        call_verified("SetSetting", target, call).await.map(drop)
    }
}
