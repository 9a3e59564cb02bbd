//! The admin calls for cluster settings.

use std::sync::Arc;

use crdb_proto::admin::{
    SetSettingRequest, SetSettingResponse, Setting, SettingsRequest, SettingsResponse,
};
use crdb_settings::Settings;
use crdb_sql::SqlNode;
use tonic::Status;

use super::errors::invalid;

/// Serves `Settings`: lists cluster settings with their values as this node last read them.
pub(super) fn list(
    values: &Settings,
    request: &SettingsRequest,
) -> Result<SettingsResponse, Status> {
    let unknown = |name: &String| crdb_settings::find(name).is_none();
    if let Some(name) = request.names.iter().find(|name| unknown(name)) {
        return Err(invalid(&format!("unknown cluster setting '{name}'")));
    }
    let listed = crdb_settings::all().iter().filter(|setting| {
        request.names.is_empty() || request.names.iter().any(|name| name == setting.name)
    });
    let settings = listed.map(|setting| {
        let (value, overridden) = values.display_value(setting);
        Setting {
            name: setting.name.to_owned(),
            value,
            default_value: setting.default.to_owned(),
            overridden,
            description: setting.description.to_owned(),
        }
    });
    Ok(SettingsResponse { settings: settings.collect() })
}

/// Serves `SetSetting`: sets or resets a cluster setting.
pub(super) async fn set(
    sql: &Arc<SqlNode>,
    request: SetSettingRequest,
) -> Result<SetSettingResponse, Status> {
    let set = sql.set_cluster_setting(&request.name, request.value.as_deref()).await;
    set.map_err(|error| match error.code.0 {
        // The caller's errors: unknown setting, invalid value, unsupported feature.
        "42704" | "22023" | "0A000" => invalid(&error.message),
        _ => Status::unavailable(error.to_string()),
    })?;
    Ok(SetSettingResponse {})
}
