//! SET and RESET CLUSTER SETTING, and the refresh of a node's copy of the settings.
//!
//! Each setting is one replicated key with its value as text. The node that changes it applies the
//! change at once, and the others at their next poll.

use crdb_keys::layout;
use crdb_settings::{Dialect, Kind};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::kv::Batch;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::{CancelFlag, ExecResult, literal_text, version};
use crate::node::SqlNode;
use crate::tables::settings::setting;

/// Runs SET CLUSTER SETTING, or RESET CLUSTER SETTING if there is no value.
pub(super) async fn set(
    node: &SqlNode,
    name: &str,
    value: Option<&ast::Expr>,
    event: AuditEvent,
    cancel: &CancelFlag,
) -> Result<ExecResult> {
    let (setting, text) = (setting(name)?, value.map(literal_text).transpose()?);
    let event =
        event.with("SettingName", setting.name).with("Value", text.as_deref().unwrap_or("DEFAULT"));
    if setting.kind == Kind::Version {
        return version::set(node, value, &event, cancel).await;
    }
    let set = node.store_setting(name, text.as_deref(), Some(&event)).await;
    set.map_err(|error| match value {
        Some(value) if error.code == SqlState::INVALID_PARAMETER_VALUE => {
            error.with_position(value.pos().0)
        }
        _ => error,
    })?;
    let tag = if value.is_some() { "SET CLUSTER SETTING" } else { "RESET CLUSTER SETTING" };
    Ok(ExecResult { tag: tag.to_owned(), ..ExecResult::default() })
}

impl SqlNode {
    /// Sets a cluster setting, or resets it if `value` is `None`. Rejects `version`, which only SET
    /// CLUSTER SETTING may raise.
    pub async fn set_cluster_setting(&self, name: &str, value: Option<&str>) -> Result<()> {
        self.store_setting(name, value, None).await
    }

    async fn store_setting(
        &self,
        name: &str,
        value: Option<&str>,
        event: Option<&AuditEvent>,
    ) -> Result<()> {
        let setting = setting(name)?;
        if setting.kind == Kind::Version {
            return Err(SqlError::unsupported("changing the cluster version through this API")
                .with_hint("Use SET CLUSTER SETTING version = ..."));
        }
        let text = value.map(|text| setting.kind.canonical(text)).transpose().map_err(|error| {
            let message = format!("invalid value for cluster setting {}: {error}", setting.name);
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })?;
        if setting.kind == Kind::Enum(Dialect::NAMES) {
            text.iter().try_for_each(|name| self.runtime.check_dialect(name))?;
        }
        if setting.kind == Kind::OptionalVersion {
            // The only canonical text that is no version is the empty one.
            self.upgrader.hold_version(text.and_then(|text| text.parse().ok()), event).await?;
        } else {
            let (key, mut batch) = (layout::setting_key(setting.name), Batch::new());
            match text {
                None => batch.delete(key),
                Some(text) => batch.put(key, text),
            }
            self.runtime.send_audited(batch, event).await?;
        }
        self.runtime.refresh_settings().await?;
        Ok(())
    }
}
