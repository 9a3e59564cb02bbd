//! The loop that adds a sample of this node's activity to the history.

use std::sync::Arc;
use std::time::Duration;

use crdb_proto::admin::NodeSample;
use crdb_proto::latency::Histogram;
use crdb_sql::SqlNode;
use parking_lot::Mutex;

use crate::clock::elapsed;
use crate::clock_guard::ClockGuard;
use crate::node::process::Process;
use crate::node::sql::connections::SqlConnections;
use crate::node::store::stats::StatsSource;
use crate::resource_usage::{cpu_time, resident_bytes};
use crate::transfers::TransferLog;

/// The sources of a node's samples.
pub(super) struct Sampler {
    pub(super) sql: Arc<SqlNode>,
    pub(super) connections: Arc<SqlConnections>,
    pub(super) stats: Arc<StatsSource>,
    pub(super) transfers: Arc<TransferLog>,
    pub(super) clocks: Arc<Mutex<ClockGuard>>,
    pub(super) process: Arc<Process>,
}

/// A reading of the cumulative counters.
struct Counters {
    at: Duration,
    statements: u64,
    failed_statements: u64,
    retries: u64,
    cpu: Duration,
    snapshot_bytes: u64,
    latencies: Histogram,
}

impl Sampler {
    /// Samples at the multiples of the interval, so that the samples of all nodes line up.
    pub(super) async fn run(self) {
        let (clock, limits) = (&self.process.clock, self.process.limits());
        let (history, interval) = (&self.process.gossip.history, limits.history_interval);
        let retention = interval.saturating_mul(limits.history_samples.try_into().unwrap_or(0));
        let (step, mut before) = (crdb_keys::nanos(interval), self.counters());
        loop {
            let now = clock.wall_nanos();
            // A timer that fires a little early must not cause a second sample.
            let at_nanos = ((now + step / 10) / step + 1) * step;
            tokio::time::sleep(Duration::from_nanos(at_nanos - now)).await;
            let after = self.counters();
            history.add(NodeSample { at_nanos, ..self.sample(&before, &after) }, after.at);
            history.expire(after.at.saturating_sub(retention));
            before = after;
        }
    }

    fn counters(&self) -> Counters {
        let counts = self.connections.statement_counts();
        Counters {
            at: elapsed(),
            statements: counts.total,
            failed_statements: counts.failed,
            retries: self.sql.runtime.auto_retries(),
            cpu: cpu_time(),
            snapshot_bytes: self.transfers.sent_bytes(),
            latencies: self.sql.runtime.latencies().histogram,
        }
    }

    fn sample(&self, before: &Counters, after: &Counters) -> NodeSample {
        let (stats, limits) = (self.stats.read(), self.process.limits());
        // A peer in another region is called only in some rounds.
        let rounds = u32::try_from(limits.gossip_remote_rounds_max).unwrap_or(u32::MAX);
        let window = limits.gossip_interval.saturating_mul(rounds.saturating_add(1));
        let recent = after.at.saturating_sub(window).saturating_sub(limits.gossip_timeout);
        NodeSample {
            node_id: stats.node_id,
            at_nanos: 0,
            interval_nanos: crdb_keys::nanos(after.at.saturating_sub(before.at)),
            statements: after.statements.saturating_sub(before.statements),
            failed_statements: after.failed_statements.saturating_sub(before.failed_statements),
            retries: after.retries.saturating_sub(before.retries),
            cpu_nanos: crdb_keys::nanos(after.cpu.saturating_sub(before.cpu)),
            snapshot_bytes: after.snapshot_bytes.saturating_sub(before.snapshot_bytes),
            latency_buckets: after.latencies.since(&before.latencies).to_wire(),
            resident_bytes: resident_bytes(),
            used_bytes: stats.used_bytes,
            capacity_bytes: stats.capacity_bytes,
            replicas: stats.replicas,
            leases: stats.leases,
            ranges_underreplicated: stats.ranges_underreplicated,
            ranges_unavailable: stats.ranges_unavailable,
            sql_connections: self.connections.count(),
            decommissioning: self.process.is_decommissioning(self.stats.node_id),
            links: self.clocks.lock().links(recent),
            failing_backup_schedules: self.process.metrics.backups.failing_schedules(),
        }
    }
}
