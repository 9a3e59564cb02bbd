//! The values that a scrape collects from the parts of a node.

use std::time::Duration;

use crdb_kv::TxnCounts;
use crdb_kv::contention::ContentionCounts;
use crdb_proto::admin::StatementCounts;
use crdb_rocks::RocksMemory;
use crdb_sql::Latencies;

use crate::clock_guard::ClockOffsets;

/// The values of the metrics, collected for each scrape.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MetricValues {
    /// Nodes whose liveness record is valid.
    pub live_nodes: u64,
    /// Members that are not live.
    pub down_nodes: u64,
    /// Whether this node is being decommissioned.
    pub decommissioning: bool,
    /// Bytes of the snapshots that this store has sent.
    pub snapshot_bytes: u64,
    /// The ranges known to this node.
    pub ranges: u64,
    /// The ranges that this node knows to be unavailable.
    pub ranges_unavailable: u64,
    /// Ranges led by this store that have too few live voters.
    pub ranges_underreplicated: u64,
    /// Ranges led by this store that have more replicas than configured.
    pub ranges_overreplicated: u64,
    /// Ranges led by this store that violate a constraint.
    pub ranges_violating: u64,
    /// Ranges led by this store that are frozen for a merge.
    pub ranges_frozen: u64,
    /// Ranges that this store knows to have a replica that differs or is damaged.
    pub ranges_inconsistent: u64,
    /// 1 if the store has a damaged file.
    pub store_damaged: u64,
    /// Counters of the consistency checks that this node ran as the leaseholder.
    pub consistency: ConsistencyCounts,
    /// Ranges processed by the replicate queue.
    pub queue_looks: u64,
    /// Learners that the replicate queue added.
    pub replicas_added: u64,
    /// Batches per second served by this store's leaseholders.
    pub load: u64,
    /// Replicas of this store.
    pub replicas: u64,
    /// Quiescent replicas of this store.
    pub quiescent: u64,
    /// Raft leaderships of this store.
    pub leaders: u64,
    /// Leases of this store.
    pub leases: u64,
    /// Bytes of the raft logs of this store.
    pub log_bytes: u64,
    /// Bytes of the largest raft log.
    pub log_bytes_longest: u64,
    /// Commands proposed by the leaders of this store.
    pub proposals: u64,
    /// Synced writes of the raft log.
    pub log_syncs: u64,
    /// Open SQL connections.
    pub sql_connections: u64,
    /// SQL connections that the limit of open files allows.
    pub sql_connections_max: u64,
    /// SQL connections that reached their maximum age.
    pub sql_connections_aged_out: u64,
    /// Running SQL statements.
    pub sql_statements: u64,
    /// The numbers of SQL statements and of their errors.
    pub sql_counts: StatementCounts,
    /// The latencies of SQL statements.
    pub sql_latencies: Latencies,
    /// Open SQL transactions.
    pub sql_transactions: u64,
    /// Bytes that SQL statements and their results hold.
    pub sql_memory_bytes: u64,
    /// The use of temporary storage by statements that spill.
    pub sql_temp: crdb_sql::TempUsage,
    /// The resident set size of the process, in bytes.
    pub resident_bytes: u64,
    /// The CPU time of the process.
    pub cpu_time: Duration,
    /// The memory use of the storage engine.
    pub engine: RocksMemory,
    /// Seconds since the start.
    pub uptime_seconds: u64,
    /// The store's capacity in bytes: used plus available.
    pub capacity_bytes: u64,
    /// Free bytes available to the store.
    pub available_bytes: u64,
    /// Bytes the store uses.
    pub used_bytes: u64,
    /// The offsets of the other nodes' clocks from this node's.
    pub clock_offsets: ClockOffsets,
    /// The offset at which a node stops itself.
    pub clock_offset_limit: Duration,
    /// Counters of the transactions that this node coordinated.
    pub txns: TxnCounts,
    /// Lock contention counters of this store's leaseholders.
    pub contention: ContentionCounts,
    /// Statements and transactions that were retried transparently.
    pub auto_retries: u64,
    /// Open SQL sessions that were not authenticated.
    pub sql_connections_insecure: u64,
    /// The state of the node's certificates.
    pub certificates: CertificateMetrics,
}

/// Counters of consistency checks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConsistencyCounts {
    /// Checks that came to a result, good or bad.
    pub complete: u64,
    /// Checks that found nothing, but could not compare all replicas.
    pub incomplete: u64,
    /// Checks that confirmed a new mismatch or a damaged replica.
    pub mismatches: u64,
}

/// The state of a node's certificates; all zero on an insecure node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CertificateMetrics {
    /// The expiration of the node's certificate, in seconds since the Unix epoch.
    pub node_expiration: u64,
    /// The expiration of its CA, in seconds since the Unix epoch.
    pub ca_expiration: u64,
    /// Whether the files as they are now cannot be used.
    pub load_failed: bool,
}
