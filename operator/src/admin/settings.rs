//! Admin calls that read and change cluster settings.

use std::collections::BTreeMap;

use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{SetSettingRequest, SettingsRequest};
use tonic::transport::Channel;

use super::{CallError, NodeAdmin, Target, departure_call};

impl NodeAdmin {
    /// Returns the values of all cluster settings, by name.
    pub(crate) async fn settings(
        &self,
        target: &Target,
    ) -> Result<BTreeMap<String, String>, CallError> {
        let asked = SettingsRequest::default();
        let call = |mut client: AdminClient<Channel>| async move { client.settings(asked).await };
        let found = departure_call("Settings", target, call).await?.settings;
        Ok(found.into_iter().map(|setting| (setting.name, setting.value)).collect())
    }

    /// Changes a cluster setting.
    pub(crate) async fn set_setting(
        &self,
        target: &Target,
        name: &str,
        value: &str,
    ) -> Result<(), CallError> {
        let order = SetSettingRequest { name: name.to_owned(), value: Some(value.to_owned()) };
        let call =
            |mut client: AdminClient<Channel>| async move { client.set_setting(order).await };
        departure_call("SetSetting", target, call).await.map(drop)
    }
}
