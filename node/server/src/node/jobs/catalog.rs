//! Finishes abandoned schema changes, and raises the version of the cluster.

use std::sync::Arc;

use tracing::{debug, info};

use crate::node::shared::Shared;

/// Finishes what the gateway of a schema change left behind: without it a table whose TRUNCATE lost
/// its gateway half-way would stay offline.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let mut ticks = tokio::time::interval(shared.limits().catalog_upkeep);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = shared.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let upkeep = tokio::select! {
            () = shared.stop.cancelled() => return,
            upkeep = running.sql.maintain_catalog() => upkeep,
        };
        if let Err(error) = upkeep {
            debug!(%error, "the upkeep of the catalog is tried again");
        }
        let raised = tokio::select! {
            () = shared.stop.cancelled() => return,
            raised = running.sql.finalize_version() => raised,
        };
        match raised {
            Ok(Some(version)) => info!(%version, "every node can run it: raised the version"),
            Ok(None) => {}
            Err(error) => debug!(%error, "the version of the cluster is looked at again"),
        }
    }
}
