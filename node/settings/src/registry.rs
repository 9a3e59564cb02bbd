//! The registry of all cluster settings.

use std::marker::PhantomData;
use std::time::Duration;

use crdb_auth::Rules;

use crate::definition::{Definition, Key};
use crate::dialect::Dialect;
use crate::kind::Kind;
use crate::networks::Networks;
use crate::value::{ByteSize, Value};
use crate::version::Version;

/// Declares settings, ordered by name. Each gets a typed key and an entry in the registry.
macro_rules! settings {
    ($($(#[$doc:meta])* $key:ident: $ty:ty = $definition:expr;)*) => {
        #[expect(non_camel_case_types, reason = "each variant is called as its constant")]
        enum Index { $($key),* }
        $($(#[$doc])*
        pub const $key: Key<$ty> = Key { index: Index::$key as usize, value: PhantomData };)*
        pub(crate) static ALL: &[Definition] = &[$($definition),*];
    };
}

const fn public(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    description: &'static str,
) -> Definition {
    Definition { name, alias: None, kind, default, public: true, description }
}

const fn with_alias(mut definition: Definition, alias: &'static str) -> Definition {
    definition.alias = Some(alias);
    definition
}

const fn internal(mut definition: Definition) -> Definition {
    definition.public = false;
    definition
}

const ANY_DURATION: Kind = Kind::Duration { min: Duration::ZERO };

/// The modes of automatic zone configuration for partitions whose values name regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoZones {
    /// Only if the nodes derived their localities from their host names.
    Auto,
    /// Always.
    On,
    /// Never.
    Off,
}

impl Value for AutoZones {
    fn from_bits(bits: u64) -> Self {
        match bits {
            0 => Self::Auto,
            1 => Self::On,
            _ => Self::Off,
        }
    }
}

settings! {
    /// Whether a backup fails instead of writing constrained rows outside their region.
    BACKUP_ENFORCE_RESIDENCY: bool = public(
        "backup.enforce_residency.enabled",
        Kind::Bool,
        "false",
        "refuse a backup that would write rows that are constrained to a region to a destination \
         that is not that region's",
    );
    /// The settings that the operator has set. The node only stores the list, so that it travels
    /// with backups.
    MANAGED_SETTINGS: String = internal(public(
        "cluster.managed_settings",
        Kind::Names,
        "",
        "the settings that the Kubernetes operator has set, and resets once they leave its manifest",
    ));
    /// The version at which the cluster is held, so that older binaries can still be started.
    PRESERVE_DOWNGRADE_OPTION: Option<Version> = public(
        "cluster.preserve_downgrade_option",
        Kind::OptionalVersion,
        "",
        "set to the active cluster version to keep an upgrade from being finalized, so that nodes \
         can return to the older binary; reset to allow finalization",
    );
    /// Whether a node may be decommissioned even if that leaves ranges under-replicated.
    DECOMMISSION_ALLOW_DEGRADED: bool = public(
        "kv.allocator.decommission.allow_degraded",
        Kind::Bool,
        "true",
        "allow a node to be decommissioned even if too few nodes remain for all replicas; ranges \
         then run with two",
    );
    /// Whether followers serve historical reads.
    FOLLOWER_READS_ENABLED: bool = public(
        "kv.closed_timestamp.follower_reads.enabled",
        Kind::Bool,
        "true",
        "allow (all) replicas to serve consistent historical reads based on closed timestamps",
    );
    /// The lead of the closed timestamps of ranges with global reads.
    CLOSED_TIMESTAMP_GLOBAL_LEAD: Duration = public(
        "kv.closed_timestamp.lead_for_global_reads_override",
        Kind::DurationUpTo { max: Duration::from_secs(10) },
        "0s",
        "how far global tables close timestamps ahead, which each write waits for; 0 means the \
         maximum clock offset plus 200ms",
    );
    /// The interval at which the closed timestamps of idle ranges are sent.
    CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL: Duration = internal(public(
        "kv.closed_timestamp.side_transport_interval",
        Kind::Duration { min: Duration::from_millis(10) },
        "200ms",
        "the interval at which closed timestamps of ranges without writes are sent to followers",
    ));
    /// The target lag of closed timestamps behind the current time.
    CLOSED_TIMESTAMP_TARGET: Duration = public(
        "kv.closed_timestamp.target_duration",
        Kind::Duration { min: Duration::from_millis(10) },
        "3s",
        "the target lag of closed timestamps; followers can serve reads that are older than this",
    );
    /// Whether small ranges without load are merged.
    RANGE_MERGE_ENABLED: bool = public(
        "kv.range_merge.queue.enabled",
        Kind::Bool,
        "true",
        "merge adjacent ranges that are small and have little load",
    );
    /// Whether ranges are split by load.
    LOAD_SPLIT_ENABLED: bool = with_alias(
        public(
            "kv.range_split.by_load.enabled",
            Kind::Bool,
            "true",
            "split ranges whose load exceeds kv.range_split.load_qps_threshold",
        ),
        "kv.range_split.by_load_enabled",
    );
    /// The time for which a load-based split is not undone.
    LOAD_SPLIT_MERGE_DELAY: Duration = public(
        "kv.range_split.by_load_merge_delay",
        Kind::Duration { min: Duration::from_secs(1) },
        "5m0s",
        "the time for which the two sides of a load-based split are not merged again",
    );
    /// The load above which a range is split.
    LOAD_SPLIT_THRESHOLD: i64 = public(
        "kv.range_split.load_qps_threshold",
        Kind::Int { min: 10, max: 1_000_000_000 },
        "2500",
        "the load (batches/sec, large ones counting several times) above which a range is split",
    );
    /// The rate limit for all snapshots that a node sends, in bytes per second.
    SNAPSHOT_MAX_RATE: ByteSize = public(
        "kv.snapshot_rebalance.max_rate",
        Kind::ByteSize { min: 1 << 20, max: 1 << 40 },
        "32 MiB",
        "the rate (bytes/sec) at which a node sends snapshots of ranges to others",
    );
    /// The size limit of a transaction's write buffer at its gateway.
    MAX_BUFFERED_WRITES: ByteSize = internal(public(
        "kv.transaction.max_buffered_writes",
        // A full buffer plus one more write must fit into one command.
        Kind::ByteSize { min: 1, max: 8 << 20 },
        "4.0 MiB",
        "bytes of writes that a transaction buffers at its gateway before it sends them as intents",
    ));
    /// The rate at which a node writes the rows of restores, or 0 for no limit.
    RESTORE_MAX_RATE: ByteSize = public(
        "restore.max_rate",
        Kind::ByteSize { min: 0, max: 1 << 40 },
        "0 B",
        "the rate (bytes/sec) at which a node writes the rows of all restores together; 0 for no \
         limit",
    );
    /// The interval between two background consistency checks of a range; zero disables them.
    CONSISTENCY_CHECK_INTERVAL: Duration = public(
        "server.consistency_check.interval",
        ANY_DURATION,
        "24h0m0s",
        "the time between two comparisons of the replicas of a range; 0: only on request and after \
         a checksum error",
    );
    /// The rate limit for all checksums that a node computes, in bytes per second.
    CONSISTENCY_CHECK_MAX_RATE: ByteSize = public(
        "server.consistency_check.max_rate",
        Kind::ByteSize { min: 1 << 20, max: 1 << 40 },
        "8.0 MiB",
        "the rate (bytes/sec) at which a node reads its replicas for consistency checks",
    );
    /// The time within which a decommissioned node can be recommissioned; `None` means as long as
    /// its process runs.
    RECOMMISSION_WINDOW: Option<Duration> = public(
        "server.decommission.recommission_window",
        Kind::Window,
        "-1",
        "the time within which a decommissioned node that is still running can be recommissioned; \
         0: never; -1: no limit",
    );
    /// The host-based authentication rules.
    HOST_BASED_AUTHENTICATION: Rules = public(
        "server.host_based_authentication.configuration",
        Kind::Rules,
        "",
        "lines of TYPE DATABASE USER ADDRESS METHOD that decide how clients of secure nodes log \
         in; empty: everybody with a certificate or a password",
    );
    /// The time for which a region that is cut off serves its own rows.
    ISOLATED_REGION_MAX_DURATION: Duration = public(
        "server.isolated_region.max_duration",
        Kind::Duration { min: Duration::ZERO },
        "0s",
        "how long a region that is cut off keeps serving its own rows; a REVOKE cannot reach it \
         meanwhile",
    );
    /// The addresses from which PROXY protocol headers are accepted.
    PROXY_TRUSTED_CIDRS: Networks = public(
        "server.proxy_protocol.trusted_cidrs",
        Kind::Networks { max: 4096 },
        "",
        "comma-separated addresses and networks from which a PROXY protocol v2 header is \
         accepted; sessions through a proxy that is removed end between transactions",
    );
    /// Whether traffic within a region may take a relay outside it.
    RELAY_OUTSIDE_REGION: bool = public(
        "server.relay.outside_region.enabled",
        Kind::Bool,
        "true",
        "route around a broken link through a third region if no other node can relay",
    );
    /// The time that a draining node waits for clients to close their connections.
    SHUTDOWN_CONNECTIONS_TIMEOUT: Duration = with_alias(
        public(
            "server.shutdown.connections.timeout",
            ANY_DURATION,
            "0s",
            "the time a draining node waits for clients to close their connections",
        ),
        "server.shutdown.connection_wait",
    );
    /// The time for which a draining node reports not ready but still serves.
    SHUTDOWN_INITIAL_WAIT: Duration = with_alias(
        public(
            "server.shutdown.initial_wait",
            ANY_DURATION,
            "0s",
            "the time a draining node fails its readiness check and still takes new connections",
        ),
        "server.shutdown.drain_wait",
    );
    /// The timeout for a draining node to transfer its leases.
    SHUTDOWN_LEASE_TRANSFER_TIMEOUT: Duration = with_alias(
        public(
            "server.shutdown.lease_transfer_iteration.timeout",
            ANY_DURATION,
            "5s",
            "the time a draining node waits for its leases to be transferred",
        ),
        "server.shutdown.lease_transfer_wait",
    );
    /// The time that a draining node waits for statements and transactions to finish.
    SHUTDOWN_TRANSACTIONS_TIMEOUT: Duration = with_alias(
        public(
            "server.shutdown.transactions.timeout",
            ANY_DURATION,
            "10s",
            "the time a draining node waits for statements and transactions to finish",
        ),
        "server.shutdown.query_wait",
    );
    /// Whether a slow node sheds its leases and its clients.
    SLOW_NODE_SHEDDING: bool = public(
        "server.slow_node.shedding.enabled",
        Kind::Bool,
        "true",
        "let a node that is much slower than its peers shed its leases and report not ready",
    );
    /// The maximum age of a SQL connection; zero means no limit.
    CONNECTION_MAX_AGE: Duration = public(
        "server.sql.connection_max_age",
        ANY_DURATION,
        "0s",
        "the maximum age of a SQL connection; it is closed with 57P01 between transactions, so \
         that its client reconnects and new nodes get load; 0: no limit",
    );
    /// The time after which an unresponsive node counts as dead.
    TIME_UNTIL_STORE_DEAD: Duration = public(
        "server.time_until_store_dead",
        Kind::Duration { min: Duration::from_secs(75) },
        "5m0s",
        "the time after which an unresponsive node is considered dead and its replicas are \
         replaced",
    );
    /// The dialect of new sessions.
    DEFAULT_DIALECT: Dialect = public(
        "sql.defaults.dialect",
        Kind::Enum(Dialect::NAMES),
        "cockroachdb",
        "the SQL dialect of new sessions, unless their database or the client sets another",
    );
    /// The size limit of the results that are buffered, so that a conflict can be retried
    /// transparently.
    RESULTS_BUFFER_SIZE: ByteSize = public(
        "sql.defaults.results_buffer.size",
        Kind::ByteSize { min: 0, max: u64::MAX },
        "512 KiB",
        "the size of the buffer that holds results before they are sent to the client, and of the \
         results that a transaction keeps for comparison; within this size a conflict is retried \
         automatically, beyond it the client gets error 40001",
    );
    /// Whether partition columns must lead the declared primary key.
    STRICT_PARTITION_PREFIX: bool = public(
        "sql.defaults.strict_partition_prefix",
        Kind::Bool,
        "false",
        "refuse partition columns that do not lead the primary key, instead of adding them to the \
         stored key implicitly",
    );
    /// Whether statement statistics are collected.
    STATEMENT_STATS_ENABLED: bool = public(
        "sql.metrics.statement_details.enabled",
        Kind::Bool,
        "true",
        "collect the counts, latencies and plans of statements by fingerprint",
    );
    /// Whether PARTITION BY sets zone configurations.
    PARTITION_AUTO_ZONES: AutoZones = public(
        "sql.partition.auto_zones",
        Kind::Enum(&["auto", "on", "off"]),
        "auto",
        "constrain partitions whose values name regions to those regions; auto: only if all nodes \
         inferred their locality from their host names",
    );
    /// Whether table statistics are refreshed automatically.
    AUTOMATIC_STATISTICS: bool = public(
        "sql.stats.automatic_collection.enabled",
        Kind::Bool,
        "true",
        "collect the statistics that a large query lacks, and refresh them when many rows have changed",
    );
    /// Whether READ COMMITTED may be chosen.
    READ_COMMITTED_ENABLED: bool = public(
        "sql.txn.read_committed_isolation.enabled",
        Kind::Bool,
        "true",
        "allow transactions to run under READ COMMITTED; otherwise they run as SERIALIZABLE",
    );
    /// The cluster version.
    CLUSTER_VERSION: Version = public(
        "version",
        Kind::Version,
        "0.1-3",
        "the active cluster version; new storage and wire formats are used only once all nodes \
         support them",
    );
}

/// All settings, ordered by name.
#[must_use]
pub fn all() -> &'static [Definition] {
    ALL
}

/// Looks up a setting by its name or alias.
#[must_use]
pub fn find(name: &str) -> Option<&'static Definition> {
    ALL.iter().find(|setting| setting.name == name || setting.alias == Some(name))
}
