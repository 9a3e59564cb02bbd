//! The catalog job: it finishes abandoned schema changes.
//!
//! Without it, a table whose gateway died in the middle of a `TRUNCATE` would stay offline.

use std::sync::Arc;
use std::time::Duration;

use crdb_sql::SqlNode;
use tokio::time::MissedTickBehavior;
use tracing::debug;

/// The catalog job. Every node runs it.
pub(crate) struct CatalogJob {
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) interval: Duration,
}

impl CatalogJob {
    pub(crate) async fn run(self) {
        let mut ticks = tokio::time::interval(self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Err(error) = self.sql.schema.maintain_catalog().await {
                debug!(%error, "catalog maintenance failed; will retry");
            }
        }
    }
}
