//! The upgrade job: it reports the version of this node's store, starts a finalization if the node
//! may, and continues one that any node has started.

use std::sync::Arc;

use crdb_settings::{ActiveVersion, Version};
use crdb_sql::{SqlError, SqlNode};
use tokio::time::{Instant, MissedTickBehavior};
use tracing::{debug, info};

use crate::limits::Limits;

/// The upgrade job. Every node runs it.
pub(crate) struct UpgradeJob {
    pub(crate) sql: Arc<SqlNode>,
    /// The version in the `STORE` file.
    pub(crate) version: Arc<ActiveVersion>,
    pub(crate) auto_finalize: bool,
    pub(crate) limits: Limits,
}

/// The state that one round passes to the next.
#[derive(Default)]
struct Progress {
    reported: Option<Version>,
    /// Whether a finalization may be under way. Its start raises the version, so none is missed.
    is_finalizing: bool,
    waiting_for: Option<String>,
}

impl UpgradeJob {
    pub(crate) async fn run(self) {
        let mut ticks = tokio::time::interval(self.limits.catalog_poll);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut progress, mut next_attempt) = (Progress::default(), Instant::now());
        loop {
            let now = ticks.tick().await;
            if self.auto_finalize && now >= next_attempt {
                next_attempt = now + self.limits.catalog_upkeep;
                if let Err(error) = self.sql.upgrader.finalize_automatically().await {
                    debug!(%error, "cannot finalize the upgrade; will retry");
                }
            }
            if let Err(error) = self.advance(&mut progress).await {
                debug!(%error, "cannot continue the finalization; will retry");
            }
        }
    }

    async fn advance(&self, progress: &mut Progress) -> Result<(), SqlError> {
        let version = self.version.get();
        if progress.reported != Some(version) {
            self.sql.upgrader.report_version(version).await?;
            (progress.reported, progress.is_finalizing) = (Some(version), true);
        }
        if !progress.is_finalizing {
            return Ok(());
        }
        let found = self.sql.upgrader.advance_finalization().await?;
        if found.waiting_for != progress.waiting_for {
            match &found.waiting_for {
                Some(waiting_for) => {
                    info!(to = %found.target, waiting_for, "finalizing the upgrade")
                }
                None => info!(version = %found.target, "the upgrade is finalized"),
            }
        }
        progress.is_finalizing = found.waiting_for.is_some();
        progress.waiting_for = found.waiting_for;
        Ok(())
    }
}
