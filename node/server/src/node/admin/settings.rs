//! The admin calls for cluster settings and the cluster version.

use std::sync::Arc;

use crdb_proto::admin::{
    FinalizeUpgradeResponse, SetSettingRequest, SetSettingResponse, Setting, SettingsRequest,
    SettingsResponse,
};
use crdb_settings::Settings;
use crdb_sql::{SqlError, SqlNode};
use tonic::{Code, Status};

use super::errors::invalid;
use crate::status_detail::{UPGRADE_REFUSED, status};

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
    set.map_err(|error| to_status(&error))?;
    Ok(SetSettingResponse {})
}

/// Serves `FinalizeUpgrade`.
pub(super) async fn finalize_upgrade(sql: &SqlNode) -> Result<FinalizeUpgradeResponse, Status> {
    let progress = sql.upgrader.finalize_upgrade().await.map_err(|error| to_status(&error))?;
    Ok(FinalizeUpgradeResponse {
        target_version: progress.target.to_string(),
        done: progress.waiting_for.is_none(),
        waiting_for: progress.waiting_for.unwrap_or_default(),
    })
}

fn to_status(error: &SqlError) -> Status {
    match error.code.0 {
        // The caller's errors: unknown setting, invalid value, unsupported feature.
        "42704" | "22023" | "0A000" => invalid(&error.message),
        "55000" => {
            let hint = error.fields().hint.map(|hint| format!(". {hint}")).unwrap_or_default();
            let text = format!("{}{hint}", error.message);
            status(Code::FailedPrecondition, UPGRADE_REFUSED, &text, "")
        }
        _ => Status::unavailable(error.to_string()),
    }
}
