//! The node's readiness and metrics, as the HTTP server reports them.

use std::sync::Arc;

use crdb_proto::peer::StoreStats;
use futures::future::BoxFuture;

use crate::clock::{elapsed, unix_seconds};
use crate::http::{BasicCredentials, HttpRefusal, HttpSource};
use crate::metrics::{CertificateMetrics, MetricValues};
use crate::net::caller::Caller;
use crate::node::member::{Member, MemberSlot};
use crate::node::process::Process;
use crate::node::store::disk_space::DiskSpace;
use crate::resource_usage::{cpu_time, resident_bytes};
use crate::security::Credentials;

/// The source of the data behind the HTTP routes.
pub(super) struct NodeHttpSource {
    pub(super) process: Arc<Process>,
    pub(super) slot: Arc<MemberSlot>,
}

impl HttpSource for NodeHttpSource {
    fn is_ready(&self) -> bool {
        let Some(member) = self.slot.member() else { return false };
        member.readiness()() && !member.sheds_clients()
    }

    fn log_in<'a>(
        &'a self,
        caller: &'a Caller,
        password: Option<BasicCredentials>,
    ) -> BoxFuture<'a, Result<(), HttpRefusal>> {
        Box::pin(async move {
            let member = self.slot.member().filter(|_| self.process.lifecycle.is_serving());
            let authenticator = member.and_then(|member| member.authenticator.as_ref());
            authenticator.ok_or(HttpRefusal::Unavailable)?.log_in_http(caller, password).await
        })
    }

    fn metrics(&self) -> String {
        let process = &self.process;
        // A node that is not a member yet reports zeros, so that scrapes do not fail.
        let mut values = MetricValues::default();
        if let Some(member) = self.slot.member() {
            let stats = member.stats.read();
            values = member_metrics(member, &stats);
            let peers = process.view.peers(member.node_id(), process.clock.now(), elapsed());
            process.metrics.faults.set(&stats, peers);
            process.metrics.set_critical_localities(stats.critical_localities);
        }
        let live = process.view.live_nodes(process.clock.now(), elapsed());
        let uptime = process.clock.wall_nanos().saturating_sub(process.started_at.wall_nanos);
        let space = DiskSpace::measure(&process.dir, process.limits()).unwrap_or_default();
        process.metrics.encode(&MetricValues {
            live_nodes: u64::try_from(live).unwrap_or(0),
            down_nodes: process.view.down_nodes(process.clock.now(), elapsed()).len() as u64,
            cpu_time: cpu_time(),
            ranges: process.cached_ranges(),
            sql_connections_max: u64::try_from(process.files.sql).unwrap_or(u64::MAX),
            resident_bytes: resident_bytes(),
            uptime_seconds: uptime / 1_000_000_000,
            available_bytes: space.free,
            certificates: process.credentials.as_deref().map(certificates).unwrap_or_default(),
            ..values
        })
    }
}

/// Returns the metrics that only a member has. The others are zero.
fn member_metrics(member: &Member, stats: &StoreStats) -> MetricValues {
    let counts = member.store.counts();
    let (sql_statements, sql_transactions) = member.sql.runtime.activity_counts();
    let clock_offsets = member.clocks.lock().offsets();
    let clock_offset_limit = member.clocks.lock().tolerated();
    MetricValues {
        ranges_unavailable: stats.ranges_unavailable,
        ranges_underreplicated: stats.ranges_underreplicated,
        ranges_overreplicated: stats.ranges_overreplicated,
        ranges_violating: stats.ranges_violating,
        ranges_frozen: counts.frozen,
        ranges_inconsistent: stats.ranges_inconsistent,
        store_damaged: stats.damaged.into(),
        consistency: *member.checker.counts.lock(),
        queue_looks: counts.queue_checks,
        replicas_added: counts.replicas_added,
        load: counts.load,
        replicas: stats.replicas,
        quiescent: counts.quiescent,
        leaders: stats.leaders,
        leases: stats.leases,
        log_bytes: counts.log_bytes,
        log_bytes_longest: counts.log_bytes_longest,
        proposals: counts.proposals,
        log_syncs: counts.log_syncs,
        sql_connections: member.connections.count(),
        sql_connections_aged_out: member.connections.retired_by_age(),
        sql_connections_insecure: member.connections.insecure_sessions(),
        sql_statements,
        sql_counts: member.connections.statement_counts(),
        sql_transactions,
        sql_memory_bytes: u64::try_from(member.sql.runtime.memory_used()).unwrap_or(u64::MAX),
        sql_temp: member.sql.runtime.temp_usage(),
        engine: member.store.engine().memory().unwrap_or_default(),
        capacity_bytes: stats.capacity_bytes,
        used_bytes: stats.used_bytes,
        clock_offsets,
        clock_offset_limit,
        decommissioning: member.process.is_decommissioning(member.node_id()),
        snapshot_bytes: member.inspector.local.transfers.sent_bytes(),
        sql_latencies: member.sql.runtime.latencies(),
        txns: member.txns.counts(),
        contention: member.evaluator.contention(),
        auto_retries: member.sql.runtime.auto_retries(),
        ..MetricValues::default()
    }
}

fn certificates(credentials: &Credentials) -> CertificateMetrics {
    let loaded = credentials.current();
    CertificateMetrics {
        node_expiration: unix_seconds(loaded.certificate().not_after),
        ca_expiration: unix_seconds(loaded.ca_not_after()),
        load_failed: credentials.load_error().is_some(),
    }
}
