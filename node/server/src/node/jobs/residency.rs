//! Keeps the residency histories of the zones up to date while nobody asks for them.
//!
//! The live member with the lowest id does it. Nodes need not agree on that: concurrent checks are
//! safe, and a late one covers the time since the last.

use std::sync::Arc;

use crdb_allocator::StoreStatus;
use tracing::debug;

use crate::clock::elapsed;
use crate::node::shared::Shared;

/// Checks when configurations change and every `residency_check`, until the node stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let mut configs = shared.span_configs.subscribe();
    let checks = async {
        loop {
            drop(tokio::time::timeout(shared.limits().residency_check, configs.changed()).await);
            if is_first(&shared)
                && let Err(error) = running.sql.record_residency().await
            {
                debug!(%error, "the residency of the zones is checked again later");
            }
        }
    };
    shared.stop.run_until_cancelled(checks).await;
}

fn is_first(shared: &Shared) -> bool {
    let stores = shared.view.stores(shared.clock.now(), elapsed());
    let live = stores.iter().filter(|it| it.status == StoreStatus::Live && !it.decommissioning);
    live.map(|store| store.node_id).min() == Some(shared.node_id())
}
