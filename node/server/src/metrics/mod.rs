//! The node's Prometheus metrics, under the names that tools for CockroachDB expect.

mod encoders;
mod faults;
mod queues;
#[cfg(test)]
mod reference;
mod values;

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use crdb_kv::contention::PushOutcome;
use crdb_proto::kv::CriticalLocality;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use self::encoders::{CriticalLocalities, LockWaits, StatementLatencies};
use self::faults::FaultGauges;
pub(crate) use self::queues::QueueCounters;
pub use self::values::{CertificateMetrics, ConsistencyCounts, MetricValues};
use crate::backup_gauges::BackupGauges;

type UnsignedGauge = Gauge<u64, AtomicU64>;
type Getter = fn(&MetricValues) -> u64;
type SignedGauge = Gauge<i64, AtomicI64>;

/// The metric labels of a key-value batch sent to another node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct Destination {
    pub(crate) node: u32,
    /// `rows` if the batch reads or writes table rows, otherwise `other`.
    pub(crate) kind: &'static str,
}

/// Counts the batches sent to other nodes.
pub(crate) type BatchesSent = Family<Destination, Counter>;

/// The registry and its gauges.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    gauges: Vec<(UnsignedGauge, Getter)>,
    clock_mean: SignedGauge,
    clock_deviation: SignedGauge,
    lock_waits: LockWaits,
    statement_latencies: StatementLatencies,
    cpu_seconds: Counter<f64, AtomicU64>,
    critical_localities: CriticalLocalities,
    pub(crate) batches_sent: BatchesSent,
    pub(crate) sql_connections_refused: Counter,
    pub(crate) logins_failed: Counter,
    pub(crate) backups: BackupGauges,
    pub(crate) queues: QueueCounters,
    pub(crate) faults: FaultGauges,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut metrics = Self {
            registry: Registry::default(),
            gauges: Vec::new(),
            clock_mean: SignedGauge::default(),
            clock_deviation: SignedGauge::default(),
            lock_waits: LockWaits::default(),
            statement_latencies: StatementLatencies::default(),
            cpu_seconds: Counter::default(),
            critical_localities: CriticalLocalities::default(),
            batches_sent: BatchesSent::default(),
            sql_connections_refused: Counter::default(),
            logins_failed: Counter::default(),
            backups: BackupGauges::default(),
            queues: QueueCounters::default(),
            faults: FaultGauges::default(),
        };
        metrics.registry.register_collector(Box::new(metrics.backups.clone()));
        let sent = metrics.batches_sent.clone();
        metrics.registry.register(
            "distsender_rpc_sent",
            "Number of key-value batches sent to other nodes",
            sent,
        );
        metrics.registry.register(
            "sql_conns_refused",
            "Number of SQL connections refused because sql_conns_max was reached",
            metrics.sql_connections_refused.clone(),
        );
        metrics.registry.register(
            "clock_offset_meannanos",
            "Mean clock offset to the other nodes, in nanoseconds",
            metrics.clock_mean.clone(),
        );
        metrics.registry.register(
            "clock_offset_stddevnanos",
            "Standard deviation of the clock offsets to the other nodes, in nanoseconds",
            metrics.clock_deviation.clone(),
        );
        metrics.add_activity();
        metrics.faults.register(&mut metrics.registry);
        metrics.add_ranges();
        metrics.queues.register(&mut metrics.registry);
        metrics.add_consistency();
        metrics.add_resources();
        metrics.add_temp_storage();
        metrics.add_transactions();
        metrics.add_contention();
        metrics.add_security();
        metrics
    }
}

impl Metrics {
    fn add_activity(&mut self) {
        self.registry.register(
            "sql_service_latency_seconds",
            "Latency of SQL statements from the start of execution to the last row, in seconds",
            self.statement_latencies.clone(),
        );
        let cpu = self.cpu_seconds.clone();
        self.registry.register("process_cpu_seconds", "User and system CPU time, in seconds", cpu);
        self.add("range_snapshots_sent_bytes", "Bytes of the snapshots sent", |r| r.snapshot_bytes);
        self.add("liveness_downnodes", "Number of members that are not live", |r| r.down_nodes);
        self.add("node_decommissioning", "1 while this node is being decommissioned", |r| {
            r.decommissioning.into()
        });
        self.add(
            "clock_offset_limitnanos",
            "Clock offset to most other nodes at which this node stops, in nanoseconds",
            |r| crdb_keys::nanos(r.clock_offset_limit),
        );
    }

    fn add_security(&mut self) {
        self.add(
            "security_certificate_expiration_node",
            "Expiration of the node certificate, in seconds since the Unix epoch; 0 if insecure",
            |r| r.certificates.node_expiration,
        );
        self.add(
            "security_certificate_expiration_ca",
            "Expiration of the CA certificate, in seconds since the Unix epoch; 0 if insecure",
            |r| r.certificates.ca_expiration,
        );
        self.add(
            "security_certificate_load_failed",
            "1 if the certificate files are unusable and the node keeps the certificates it has",
            |r| r.certificates.load_failed.into(),
        );
        self.add("sql_conns_insecure", "Number of SQL sessions without authentication", |r| {
            r.sql_connections_insecure
        });
        let failed = self.logins_failed.clone();
        self.registry.register("security_logins_failed", "Number of refused logins", failed);
    }

    fn add_ranges(&mut self) {
        self.add("liveness_livenodes", "Number of live nodes", |r| r.live_nodes);
        self.add("ranges", "Number of ranges known to this node", |r| r.ranges);
        self.add(
            "ranges_unavailable",
            "Number of ranges in the cluster that this node knows to be unavailable",
            |r| r.ranges_unavailable,
        );
        self.add(
            "ranges_underreplicated",
            "Number of ranges led by this store with fewer live voters than configured",
            |r| r.ranges_underreplicated,
        );
        self.add(
            "ranges_overreplicated",
            "Number of ranges led by this store with more replicas than configured",
            |r| r.ranges_overreplicated,
        );
        self.add(
            "ranges_violating_constraints",
            "Number of ranges led by this store that violate a constraint of their zone",
            |r| r.ranges_violating,
        );
        self.add(
            "ranges_frozen",
            "Number of ranges led by this store that wait for a merge",
            |r| r.ranges_frozen,
        );
        self.registry.register(
            "critical_locality_ranges",
            "Number of ranges led by this store that would lose quorum if this locality failed",
            self.critical_localities.clone(),
        );
        self.add(
            "queue_replicate_process",
            "Number of ranges processed by the replicate queue",
            |r| r.queue_looks,
        );
        self.add(
            "queue_replicate_addreplica",
            "Number of replicas added by the replicate queue",
            |r| r.replicas_added,
        );
        self.add(
            "rebalancing_queriespersecond",
            "Key-value batches per second served by this store's leaseholders; large ones count \
             several times",
            |r| r.load,
        );
        self.add("replicas", "Number of replicas on this store", |r| r.replicas);
        self.add("replicas_quiescent", "Number of quiescent replicas on this store", |r| {
            r.quiescent
        });
        self.add("replicas_leaders", "Number of raft leaders on this store", |r| r.leaders);
        self.add("replicas_leaseholders", "Number of leaseholders on this store", |r| r.leases);
        self.add("raft_commandsproposed", "Number of raft commands proposed", |r| r.proposals);
        self.add("raft_log_syncs", "Number of raft log syncs to disk", |r| r.log_syncs);
        self.add("raftlog_size_total", "Total size of all raft logs, in bytes", |r| r.log_bytes);
        self.add("raftlog_size_max", "Size of the largest raft log, in bytes", |r| {
            r.log_bytes_longest
        });
    }

    fn add_consistency(&mut self) {
        self.add(
            "ranges_inconsistent",
            "Number of ranges that this store knows to have a differing or damaged replica",
            |r| r.ranges_inconsistent,
        );
        self.add("store_damaged", "1 if the store has a damaged file", |r| r.store_damaged);
        self.add(
            "queue_consistency_process_success",
            "Number of consistency checks that came to a result",
            |r| r.consistency.complete,
        );
        self.add(
            "queue_consistency_process_failure",
            "Number of consistency checks that could not compare all replicas",
            |r| r.consistency.incomplete,
        );
        self.add(
            "queue_consistency_mismatches",
            "Number of consistency checks that found a differing or damaged replica",
            |r| r.consistency.mismatches,
        );
    }

    fn add_resources(&mut self) {
        self.add("sql_conns", "Number of open SQL connections", |r| r.sql_connections);
        self.add(
            "sql_conns_max",
            "Maximum number of SQL connections, derived from the limit of open files",
            |r| r.sql_connections_max,
        );
        self.add(
            "sql_conns_aged_out",
            "Number of SQL connections closed for reaching server.sql.connection_max_age",
            |r| r.sql_connections_aged_out,
        );
        self.add("sql_statements_active", "Number of running SQL statements", |r| r.sql_statements);
        self.add("sql_query_count", "Number of SQL statements", |r| r.sql_counts.total);
        self.add(
            "sql_failure_count",
            "Number of failed SQL statements, without conflicts, cancellations and shutdowns",
            |r| r.sql_counts.failed,
        );
        self.add(
            "sql_server_error_count",
            "Number of SQL statements that failed with 40003 or in the classes 53, 58 and XX",
            |r| r.sql_counts.server_errors,
        );
        self.add("sql_txns_open", "Number of open SQL transactions", |r| r.sql_transactions);
        self.add(
            "sql_mem_root_current",
            "Bytes of --max-sql-memory in use by statements and their results",
            |r| r.sql_memory_bytes,
        );
        self.add("sys_rss", "Resident set size of the process, in bytes", |r| r.resident_bytes);
        self.add("rocksdb_block_cache_usage", "Bytes used by the block cache", |r| {
            r.engine.cache_bytes
        });
        self.add(
            "rocksdb_block_cache_pinned_usage",
            "Bytes of the block cache pinned by readers",
            |r| r.engine.pinned_bytes,
        );
        self.add("rocksdb_memtable_total_size", "Bytes used by memtables", |r| {
            r.engine.write_buffer_bytes
        });
        self.add("sys_uptime", "Process uptime in seconds", |r| r.uptime_seconds);
        self.add("capacity", "Total storage capacity in bytes", |r| r.capacity_bytes);
        self.add("capacity_available", "Available storage in bytes", |r| r.available_bytes);
        self.add("capacity_used", "Used storage in bytes", |r| r.used_bytes);
    }

    fn add_temp_storage(&mut self) {
        self.add("sql_disk_distsql_current", "Bytes of --max-disk-temp-storage in use", |r| {
            r.sql_temp.current
        });
        self.add(
            "sql_disk_distsql_spilled_bytes_written",
            "Bytes that statements have written to temporary storage",
            |r| r.sql_temp.written,
        );
        self.add(
            "sql_disk_distsql_spilled_bytes_read",
            "Bytes that statements have read from temporary storage",
            |r| r.sql_temp.read,
        );
    }

    fn add_transactions(&mut self) {
        self.add("txn_commits", "Number of committed transactions", |r| {
            let t = &r.txns;
            t.commits_read_only + t.commits_one_phase + t.commits_parallel + t.commits_explicit
        });
        self.add("txn_commits_read_only", "Number of commits of read-only transactions", |r| {
            r.txns.commits_read_only
        });
        self.add("txn_commits1PC", "Number of one-phase commits", |r| r.txns.commits_one_phase);
        self.add("txn_parallelcommits", "Number of parallel commits", |r| r.txns.commits_parallel);
        self.add(
            "txn_commits_explicit",
            "Number of commits that waited for a COMMITTED transaction record",
            |r| r.txns.commits_explicit,
        );
        self.add("txn_rollbacks", "Number of transactions rolled back", |r| r.txns.rollbacks);
        self.add("txn_commit_rounds", "Number of consensus rounds that commits waited for", |r| {
            r.txns.commit_rounds
        });
        self.add("txn_flushes", "Number of write buffer flushes before a commit", |r| {
            r.txns.flushes
        });
        self.add("txn_refresh_success", "Number of successful read refreshes", |r| {
            r.txns.refreshes_ok
        });
        self.add(
            "txn_refresh_fail",
            "Number of read refreshes that failed on a conflicting write",
            |r| r.txns.refreshes_failed,
        );
        self.add(
            "sql_transactions_auto_retry_count",
            "Number of automatic retries of statements and transactions",
            |r| r.auto_retries,
        );
        self.add(
            "txn_restarts_writetooold",
            "Number of transaction restarts due to a newer committed write",
            |r| r.txns.retries_write_too_old,
        );
        self.add(
            "txn_restarts_serializable",
            "Number of transaction restarts due to a serialization conflict",
            |r| r.txns.retries_serializable,
        );
        self.add(
            "txn_restarts_readwithinuncertainty",
            "Number of transaction restarts due to a read within the uncertainty interval",
            |r| r.txns.retries_uncertainty,
        );
        self.add(
            "txn_restarts_txnaborted",
            "Number of transaction restarts due to an abort by another transaction",
            |r| r.txns.retries_aborted,
        );
        self.add("txn_ambiguous", "Number of commits with an unknown outcome", |r| {
            r.txns.ambiguous
        });
    }

    fn add_contention(&mut self) {
        self.registry.register(
            "kv_concurrency_lock_wait_seconds",
            "Time that requests waited for locks, in seconds",
            self.lock_waits.clone(),
        );
        self.add(
            "kv_concurrency_lock_wait_queue_waiters",
            "Number of requests waiting for locks",
            |r| r.contention.waiting,
        );
        self.add("txnwaitqueue_deadlocks_total", "Number of deadlocks broken", |r| {
            r.contention.deadlocks
        });
        self.add(
            "txnwaitqueue_pushes_alive",
            "Number of pushes that found the transaction still running",
            |r| r.contention.pushes(PushOutcome::Alive),
        );
        self.add(
            "txnwaitqueue_pushes_committed",
            "Number of pushes that found the transaction committed",
            |r| r.contention.pushes(PushOutcome::Committed),
        );
        self.add(
            "txnwaitqueue_pushes_aborted",
            "Number of pushes that aborted the transaction or found it aborted",
            |r| r.contention.pushes(PushOutcome::Aborted),
        );
        self.add(
            "txnwaitqueue_pushes_recovered",
            "Number of pushes that recovered a parallel commit",
            |r| r.contention.pushes(PushOutcome::Recovered),
        );
        self.add(
            "txnwaitqueue_pushes_failed",
            "Number of pushes that could not reach the transaction record",
            |r| r.contention.pushes(PushOutcome::Failed),
        );
    }

    fn add(&mut self, name: &str, help: &str, read: Getter) {
        let gauge = UnsignedGauge::default();
        self.registry.register(name, help, gauge.clone());
        self.gauges.push((gauge, read));
    }

    /// Replaces the critical localities that [`Self::encode`] shows.
    pub(crate) fn set_critical_localities(&self, localities: Vec<CriticalLocality>) {
        *self.critical_localities.0.lock() = localities;
    }

    /// The metrics in the Prometheus text format, with the values of `values`.
    #[must_use]
    pub fn encode(&self, values: &MetricValues) -> String {
        for (gauge, read) in &self.gauges {
            gauge.set(read(values));
        }
        self.clock_mean.set(values.clock_offsets.mean_nanos);
        self.clock_deviation.set(values.clock_offsets.stddev_nanos);
        *self.lock_waits.0.lock() = values.contention;
        *self.statement_latencies.0.lock() = values.sql_latencies;
        // The bits of positive floats are ordered like their values.
        self.cpu_seconds
            .inner()
            .fetch_max(values.cpu_time.as_secs_f64().to_bits(), Ordering::Relaxed);
        let mut text = String::new();
        if let Err(error) = encode(&mut text, &self.registry) {
            tracing::warn!(%error, "the metrics are incomplete");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use crdb_kv::TxnCounts;
    use crdb_kv::contention::ContentionCounts;

    use super::*;

    #[test]
    fn statement_latencies_are_a_histogram_and_cpu_time_is_a_counter() {
        let cpu_time = std::time::Duration::from_millis(2_500);
        let mut values = MetricValues { cpu_time, ..MetricValues::default() };
        for micros in [20, 30, 40, u64::MAX] {
            values.sql_latencies.histogram.record(micros);
        }
        let (text, name) = (Metrics::default().encode(&values), "sql_service_latency_seconds");
        for (bound, count) in [("0.000016", 0), ("0.000032", 2), ("67.108864", 3), ("+Inf", 4)] {
            assert!(text.contains(&format!("{name}_bucket{{le=\"{bound}\"}} {count}\n")), "{text}");
        }
        assert!(text.contains("\nprocess_cpu_seconds_total 2.5\n"), "{text}");
    }

    #[test]
    fn a_locality_has_a_gauge_while_it_is_critical() {
        let metrics = Metrics::default();
        let locality = "region=a,zone=\"1".to_owned();
        metrics.set_critical_localities(vec![CriticalLocality { locality, ranges: 4 }]);
        let text = metrics.encode(&MetricValues::default());
        assert!(
            text.contains(r#"critical_locality_ranges{locality="region=a,zone=\"1"} 4"#),
            "{text}"
        );
        metrics.set_critical_localities(Vec::new());
        assert!(!metrics.encode(&MetricValues::default()).contains("critical_locality_ranges{"));
    }

    #[test]
    fn names_match_cockroachdbs() {
        let text =
            Metrics::default().encode(&MetricValues { live_nodes: 3, ..MetricValues::default() });
        assert!(text.contains("\nliveness_livenodes 3\n"), "{text}");
        assert!(text.contains("\nreplicas_leaseholders 0\n"), "{text}");
        assert!(text.contains("\nraft_commandsproposed 0\n"), "{text}");
    }

    #[test]
    fn each_cause_of_a_retry_has_its_own_count() {
        let txns = TxnCounts {
            retries_write_too_old: 1,
            retries_serializable: 2,
            retries_uncertainty: 3,
            retries_aborted: 4,
            ambiguous: 5,
            ..TxnCounts::default()
        };
        let text = Metrics::default().encode(&MetricValues { txns, ..MetricValues::default() });
        for line in [
            "txn_restarts_writetooold 1",
            "txn_restarts_serializable 2",
            "txn_restarts_readwithinuncertainty 3",
            "txn_restarts_txnaborted 4",
            "txn_ambiguous 5",
        ] {
            assert!(text.contains(&format!("\n{line}\n")), "{line}: {text}");
        }
    }

    #[test]
    fn lock_waits_are_a_histogram() {
        let mut contention =
            ContentionCounts { waiting: 2, wait_nanos: 2_500_000_000, ..Default::default() };
        contention.waits[4] = 3;
        contention.waits[10] = 1;
        let text =
            Metrics::default().encode(&MetricValues { contention, ..MetricValues::default() });
        let name = "\nkv_concurrency_lock_wait_seconds";
        for line in ["_sum 2.5", "_count 4", "_bucket{le=\"0.05\"} 0", "_bucket{le=\"0.1\"} 3"] {
            assert!(text.contains(&format!("{name}{line}\n")), "{line}: {text}");
        }
        assert!(text.contains(&format!("{name}_bucket{{le=\"+Inf\"}} 4\n")), "{text}");
        assert!(text.contains("\nkv_concurrency_lock_wait_queue_waiters 2\n"), "{text}");
    }
}
