//! SET and RESET CLUSTER SETTING, and the refresh of a node's copy of the settings.
//!
//! Each setting is one replicated key with its value as text. The node that changes it applies the
//! change at once, and the others at their next poll.

use crdb_keys::layout;
use crdb_settings::Kind;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::{ExecResult, literal_text, version};
use crate::audit::AuditEvent;
use crate::kv::{Batch, sql};
use crate::node::SqlNode;
use crate::tables::settings::setting;

/// Runs SET CLUSTER SETTING, or RESET CLUSTER SETTING if there is no value.
pub(super) async fn set(
    node: &SqlNode,
    name: &str,
    value: Option<&ast::Expr>,
    event: AuditEvent,
) -> Result<ExecResult> {
    let (setting, text) = (setting(name)?, value.map(literal_text).transpose()?);
    let event =
        event.with("SettingName", setting.name).with("Value", text.as_deref().unwrap_or("DEFAULT"));
    if setting.kind == Kind::Version {
        return version::set(node, value, &event).await;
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
        let key = layout::setting_key(setting.name);
        let mut batch = Batch::new();
        match value {
            None => batch.delete(key),
            Some(text) => {
                let text = setting.kind.canonical(text).map_err(|error| {
                    let name = setting.name;
                    let message = format!("invalid value for cluster setting {name}: {error}");
                    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                })?;
                batch.put(key, text);
            }
        }
        self.send_audited(batch, event).await?;
        self.refresh_settings().await?;
        Ok(())
    }

    /// Reloads the cluster settings; the server calls it several times a second. Returns the
    /// problems with stored values, for the log.
    pub async fn refresh_settings(&self) -> Result<Vec<String>> {
        let mut batch = Batch::new();
        let span = layout::setting_span();
        batch.scan(&span, 0, 0, false);
        let rows = sql(self.kv.send(batch, None, None).await)?.page(0)?.all_rows()?;
        let prefix = span.start.len();
        let stored = rows.iter().filter_map(|row| {
            let name = std::str::from_utf8(row.key.get(prefix..)?).ok()?;
            Some((name, std::str::from_utf8(&row.value).ok()?))
        });
        Ok(self.settings.load(stored))
    }
}
