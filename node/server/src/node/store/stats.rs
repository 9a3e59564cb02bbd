//! The statistics of the local store, as they are gossiped to other nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_kv::TxnClient;
use crdb_liveness::HealthMonitor;
use crdb_proto::admin::SlowCause;
use crdb_proto::kv::CriticalLocality;
use crdb_proto::peer::{HealthReport, StoreStats};
use crdb_raftstore::StoreCounts;
use crdb_settings::ActiveVersion;
use parking_lot::Mutex;

use super::disk_health::DiskHealth;
use super::disk_usage::DiskUsage;
use super::engine::DiskStore;
use crate::clock::elapsed;
use crate::limits::Limits;

/// The sources of the local [`StoreStats`].
pub(crate) struct StatsSource {
    pub(crate) node_id: NodeId,
    pub(crate) store: DiskStore,
    pub(crate) txns: TxnClient,
    pub(crate) disk: Arc<DiskHealth>,
    pub(crate) monitor: Arc<Mutex<HealthMonitor>>,
    /// The latest measurement of the data directory, updated by a loop.
    pub(crate) usage: Arc<Mutex<DiskUsage>>,
    pub(crate) version: Arc<ActiveVersion>,
    pub(crate) clock: Clock,
    pub(crate) limits: Limits,
    /// The cluster-wide count of ranges without a quorum of live nodes, updated by a loop.
    pub(crate) ranges_without_quorum: AtomicU64,
    /// The critical localities of the ranges led by this node. Computing them visits every range,
    /// so a loop does it at most once a second.
    pub(crate) critical_localities: Mutex<Vec<CriticalLocality>>,
    /// The newest membership generation that was passed to the allocator.
    pub(crate) membership_generation: AtomicU64,
    /// The last sums over all ranges, and the time until which they are reused.
    pub(crate) counts: Mutex<(StoreCounts, Duration)>,
}

impl StatsSource {
    /// Returns the store's counts. Every gossip message needs them, and they are cheap per range,
    /// so they are summed up ten times as often as other loops visit the ranges.
    fn counts(&self) -> StoreCounts {
        let (now, mut cached) = (elapsed(), self.counts.lock());
        if now >= cached.1 {
            let interval = self.limits.scan_interval(self.store.range_count()) / 10;
            *cached = (self.store.counts(), now + interval);
        }
        cached.0
    }

    /// Returns the current statistics.
    pub(crate) fn read(&self) -> StoreStats {
        let counts = self.counts();
        let DiskUsage { used, space, .. } = *self.usage.lock();
        let without_quorum = self.ranges_without_quorum.load(Ordering::Relaxed);
        let HealthReport { slowness, link_faults, .. } = self.monitor.lock().report().clone();
        // No leader reaches such a node, which says nothing about the ranges. Its peers report
        // those that are unavailable.
        let is_unreachable = slowness.is_some_and(|it| it.cause() == SlowCause::Unreachable);
        let leaderless = if is_unreachable { 0 } else { counts.unavailable };
        let stall = self.disk.slowness(elapsed(), &self.limits);
        StoreStats {
            node_id: self.node_id.get(),
            replicas: counts.replicas,
            leases: counts.leases,
            load: counts.load,
            used_bytes: used,
            // Space that other programs use does not count as capacity.
            capacity_bytes: used.saturating_add(space.free),
            reserved_bytes: space.reserve,
            ranges_unavailable: leaderless.max(without_quorum),
            ranges_underreplicated: counts.under_replicated,
            ranges_overreplicated: counts.over_replicated,
            ranges_violating: counts.violating,
            ranges_inconsistent: counts.inconsistent,
            damaged: self.store.engine().is_damaged(),
            critical_localities: self.critical_localities.lock().clone(),
            leaders: counts.leaders,
            reported_at_nanos: self.clock.wall_nanos(),
            // The clock is read first, so a transaction that begins later reads above this.
            oldest_read: Some(self.txns.oldest_read(self.clock.now()).into()),
            sums: Some(counts.stats.to_wire(false)),
            log_bytes: counts.log_bytes,
            cluster_version: self.version.get().bits(),
            membership_generation: Some(self.membership_generation.load(Ordering::Acquire)),
            ails: stall.is_some(),
            slowness: stall.or(slowness),
            link_faults,
        }
    }
}
