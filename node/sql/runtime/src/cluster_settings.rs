//! The node's copy of the cluster settings, and the checks of the cluster version.

use crdb_keys::layout;
use crdb_settings::{CLUSTER_VERSION, Dialect, Version};
use crdb_value::{Result, SqlError, SqlState};

use crate::kv::{Batch, sql};
use crate::node::NodeRuntime;

impl NodeRuntime {
    /// Reloads the cluster settings; the server calls it several times a second. Returns the
    /// problems with stored values, for the log.
    pub async fn refresh_settings(&self) -> Result<Vec<String>> {
        let mut batch = Batch::new();
        let span = layout::setting_span();
        batch.scan(&span, 0, 0, false);
        let (mut reply, read_at) = sql(self.kv.send_timed(batch, None, None).await)?;
        let rows = reply.page(0)?.all_rows()?;
        let prefix = span.start.len();
        let stored = rows.iter().filter_map(|row| {
            let name = std::str::from_utf8(row.key.get(prefix..)?).ok()?;
            Some((name, std::str::from_utf8(&row.value).ok()?))
        });
        // A slow poll must not undo the refresh that followed a change.
        let mut loaded_at = self.settings_read_at.lock();
        if read_at.is_some() && read_at < *loaded_at {
            return Ok(Vec::new());
        }
        *loaded_at = read_at.max(*loaded_at);
        Ok(self.settings.load(stored))
    }

    /// Whether the cluster version is at least `needed`.
    pub async fn has_version(&self, needed: Version) -> Result<bool> {
        if self.settings.get(CLUSTER_VERSION) < needed {
            // The cached version may be stale.
            self.refresh_settings().await?;
        }
        Ok(self.settings.get(CLUSTER_VERSION) >= needed)
    }

    /// Fails unless the cluster version is at least `needed`. `what` names the feature in the
    /// error.
    pub async fn require_version(&self, needed: Version, what: &str) -> Result<()> {
        if self.has_version(needed).await? {
            return Ok(());
        }
        Err(self.version_error(needed, what))
    }

    /// Like [`Self::require_version`], by the version that this node knows already.
    pub fn check_version(&self, needed: Version, what: &str) -> Result<()> {
        match self.settings.get(CLUSTER_VERSION) >= needed {
            true => Ok(()),
            false => Err(self.version_error(needed, what)),
        }
    }

    /// Fails if a node of the cluster may not know the dialect with a name.
    pub fn check_dialect(&self, name: &str) -> Result<()> {
        match Dialect::named(&name.to_ascii_lowercase()).map(|it| it.rules().since) {
            Some(since) if since > Version::FIRST => {
                self.check_version(since, "sessions in this dialect")
            }
            _ => Ok(()),
        }
    }

    /// Returns the error for a feature that needs a later cluster version.
    pub fn version_error(&self, needed: Version, what: &str) -> SqlError {
        let active = self.settings.get(CLUSTER_VERSION);
        let message = format!("{what} need version {needed} of the cluster, which is at {active}");
        SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).with_hint(
            "Start every node with the newer binary; the cluster then upgrades automatically.",
        )
    }
}
