//! Hands the node's view of all stores to its own store, whose allocator decides by it.

use std::sync::Arc;
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_raftstore::Input;

use super::handler::warn_if_lapsed;
use super::shared::Shared;
use crate::clock::elapsed;

/// How often the store hears of all stores although nothing has changed.
const STORES_INTERVAL: Duration = Duration::from_secs(1);

/// Tells the store which stores there are: when that has changed, so that a new node gets replicas
/// at once, and once a second.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let mut ticks = tokio::time::interval(shared.limits().store_feed_interval);
    let mut told: Vec<StoreInfo> = Vec::new();
    // Other stores bring news all the time: when the own one was counted is another matter.
    let mut counted: Option<Duration> = None;
    loop {
        tokio::select! {
            () = shared.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let now = elapsed();
        let due = counted.is_none_or(|at| now.saturating_sub(at) >= STORES_INTERVAL);
        if due {
            counted = Some(now);
            let (ranges, stores) =
                (running.store.ranges(), shared.view.stores(shared.clock.now(), now));
            let led = ranges.iter().filter(|range| range.is_leader).map(|range| &*range.descriptor);
            let critical = crdb_allocator::critical_localities(led, &stores);
            *shared.critical_localities.lock() = critical;
            if let Some(stats) = shared.own_stats() {
                shared.view.update_stats(stats);
            }
            warn_if_lapsed(&shared);
        }
        // Where zone configurations are unknown, replicas would go that somebody asked for.
        if shared.span_configs.borrow().is_none() {
            continue;
        }
        let stores = shared.view.stores(shared.clock.now(), now);
        if due || told != stores {
            running.inbox.push(Input::Stores(stores.clone()));
            told = stores;
        }
    }
}
