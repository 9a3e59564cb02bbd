//! The loop that keeps the number of ranges in the range cache correct.
//!
//! The cluster's status takes its total from the cache, and infers missing replicas from it. But a
//! node learns of a split or merge only if it has a replica of the range, or sends it a request.

use std::sync::Arc;

use crdb_keys::hlc::Clock;
use crdb_kv::RangeCache;
use crdb_sql::SqlNode;
use tracing::debug;

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::limits::Limits;

/// The loop that reloads the cache from the meta entries if it disagrees with the ranges' leaders.
pub(crate) struct RangeCensus {
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) range_cache: Arc<RangeCache>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) limits: Limits,
}

impl RangeCensus {
    pub(crate) async fn run(self) {
        let mut previous = None;
        loop {
            let cached = self.range_cache.range_count();
            let led = self.view.led_ranges(self.clock.now(), elapsed());
            // The reports differ in age, so their sum is off while leaders move.
            let is_stable = previous.replace((cached, led)) == Some((cached, led));
            if is_stable && cached as u64 != led {
                self.reload().await;
                previous = None;
            }
            let limits = &self.limits;
            tokio::time::sleep(limits.range_census_interval + limits.scan_interval(cached)).await;
        }
    }

    async fn reload(&self) {
        match self.sql.runtime.range_descriptors().await {
            Ok(ranges) => {
                for range in ranges {
                    self.range_cache.insert(range);
                }
            }
            Err(error) => debug!(%error, "cannot reload the range cache"),
        }
    }
}
