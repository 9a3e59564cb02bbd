//! The loop that passes the node's view of all stores to the local store, for its allocator.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_keys::hlc::Clock;
use crdb_raftstore::Input;
use tracing::warn;

use super::heartbeat::OwnLiveness;
use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::node::span_configs::LatestSpanConfigs;
use crate::node::store::engine::DiskStore;
use crate::node::store::inbox::Inbox;
use crate::node::store::stats::StatsSource;

/// The interval at which local statistics are refreshed, and the view is passed on even unchanged.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Passes changes in the cluster's stores on promptly, so that a new node gets replicas at once.
pub(crate) struct StoreFeed {
    pub(crate) store: DiskStore,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) stats: Arc<StatsSource>,
    pub(crate) liveness: Arc<OwnLiveness>,
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) interval: Duration,
}

impl StoreFeed {
    pub(crate) async fn run(self) {
        let mut ticks = tokio::time::interval(self.interval);
        let mut sent: Vec<StoreInfo> = Vec::new();
        // Timed separately from `sent`, which changes constantly with the gossip of other stores.
        let mut refreshed: Option<Duration> = None;
        let mut next_survey = Duration::ZERO;
        let mut requested_generation = 0;
        loop {
            ticks.tick().await;
            let generation = self.view.membership_generation();
            let reported = self.view.reported_membership_generation();
            // A peer knows of a membership change, which a heartbeat reads from the records.
            if reported > generation.max(requested_generation) {
                requested_generation = reported;
                self.liveness.request_heartbeat();
            }
            let now = elapsed();
            let due = refreshed.is_none_or(|at| now.saturating_sub(at) >= REFRESH_INTERVAL);
            if due {
                refreshed = Some(now);
                if now >= next_survey {
                    next_survey = now + self.stats.limits.scan_interval(self.store.range_count());
                    self.find_critical_localities(now);
                }
                self.view.update_stats(self.stats.read());
                if self.liveness.has_expired(&self.clock) {
                    warn!(
                        "the liveness record of this node lapsed: it is cut off from the cluster"
                    );
                }
            }
            // Without zone configurations the allocator would remove replicas that they require.
            if self.span_configs.get().is_some() {
                let mut stores = self.view.stores(self.clock.now(), now);
                // Pongs are newer than gossip, by which a lease would return to a slow node.
                for it in &mut stores {
                    it.slow = self.stats.monitor.lock().sheds(it.node_id).unwrap_or(it.slow);
                }
                if due || sent != stores {
                    self.inbox.push(Input::Stores(stores.clone()));
                    sent = stores;
                }
            }
            self.stats.membership_generation.store(generation, Ordering::Release);
        }
    }

    fn find_critical_localities(&self, now: Duration) {
        let ranges = self.store.ranges_where(|range| range.is_leader);
        let stores = self.view.stores(self.clock.now(), now);
        let led = ranges.iter().map(|range| &*range.descriptor);
        let critical = crdb_allocator::critical_localities(led, &stores);
        *self.stats.critical_localities.lock() = critical;
    }
}
