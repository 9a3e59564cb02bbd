//! The limits of a node: the server's own, and those of all crates below it.
//!
//! Users do not change them. Tests draw them at random, so that the code that runs at a limit is
//! exercised. `crdb start` reads `CRDB_LIMITS` in the format that [`AllLimits::changed`] prints,
//! and `crdb limits --seed N` prints such a random draw.

use std::fmt;
use std::time::Duration;

use crdb_settings::{LimitError, limit_pairs};

crdb_settings::limits! {
    /// The server's limits for peer links, the store, background loops and incoming connections.
    pub struct Limits {
        /// Threads for network I/O with peers and clients. Evaluation runs on other threads.
        pub io_threads: usize = 2, min 1;
        /// Time that a thread evaluates batches before it yields to other tasks.
        pub yield_interval: Duration = Duration::from_millis(5), min Duration::ZERO;
        /// Raft batches queued for the store. Further ones are dropped, which raft treats as
        /// message loss.
        pub raft_inbox_batches: usize = 16_384, min 64;
        /// Bytes of the raft batches queued for the store. An empty queue accepts a batch of any
        /// size.
        pub raft_inbox_bytes: usize = 256 << 20, min 1 << 20;
        /// Bytes of raft batches and proposals per store step, which always takes at least one. A
        /// step must end well within a lease, even on a busy disk.
        pub step_bytes: usize = 2 << 20, min 1;
        /// Bytes of raft batches queued for the connection to a peer. Further ones are dropped.
        pub raft_link_bytes: usize = 64 << 20, min 1 << 20;
        /// Initial backoff before a closed raft stream is reopened. It doubles with each failure.
        pub raft_backoff_min: Duration = Duration::from_millis(50), min Duration::from_millis(10);
        /// Maximum backoff before a closed raft stream is reopened.
        pub raft_backoff_max: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Key-value batches queued for the connection to a peer. Further ones are refused.
        pub kv_link_batches: usize = 4_096, min 16;
        /// Maximum bytes of a key-value batch that uses the low-latency stream.
        pub kv_quick_bytes: usize = 64 << 10, min 1;
        /// Maximum requests in a key-value batch that uses the low-latency stream.
        pub kv_quick_requests: usize = 64, min 1;
        /// Bytes of key-value batches or responses buffered for a connection. Further ones wait.
        pub kv_link_bytes: usize = 4 << 20, min 1;
        /// In-flight batches per connection up to which the sending thread writes each batch
        /// itself. Above it, batches are coalesced into fewer writes.
        pub kv_direct_max: usize = 4, min 0;
        /// Interval between checks for batches whose callers have cancelled them.
        pub kv_cancel_check_interval: Duration =
            Duration::from_millis(100), min Duration::from_millis(10);
        /// Time after a connection failure during which batches for that peer fail immediately.
        pub kv_reconnect_backoff: Duration =
            Duration::from_millis(100), min Duration::from_millis(10);
        /// Timeout at shutdown for peers to close their key-value streams. The writes that are
        /// still in flight then become ambiguous.
        pub kv_close_wait: Duration = Duration::from_secs(5), min Duration::from_millis(100);
        /// Timeout at shutdown for resolving the intents of the node's ended transactions.
        pub cleanup_wait: Duration = Duration::from_secs(2), min Duration::ZERO;
        /// In-flight batches per peer. Further ones are refused; batches that unblock other
        /// requests are refused only above twice this number.
        pub batches_max: usize = 4_096, min 16;
        /// Interval of the keepalives that report to a sender which of its batches are still
        /// running.
        pub keepalive_interval: Duration = Duration::from_secs(1), min Duration::from_millis(50);
        /// HTTP/2 flow-control window of each gRPC connection, in bytes.
        pub window_bytes: u32 = 4 << 20, min 64 << 10;
        /// Maximum bytes of a message between peers. Larger ones are not sent; commands, responses
        /// and snapshot chunks stay below it.
        pub message_bytes_max: usize = 64 << 20, min 64 << 20;
        /// Concurrent DNS lookups per host name. Each blocks a thread in the system resolver.
        pub lookups_max: usize = 8, min 1;
        /// Initial backoff after a failed DNS lookup. It doubles with each failure.
        pub lookup_pause_min: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// Maximum backoff after a failed DNS lookup.
        pub lookup_pause_max: Duration = Duration::from_secs(2), min Duration::from_millis(100);
        /// Timeout for resolving a host name, and for each connection attempt.
        pub connect_timeout: Duration = Duration::from_secs(1), min Duration::from_millis(500);
        /// Timeout for a unary call, and for opening a stream.
        pub call_timeout: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// Idle timeout of a raft or key-value stream.
        pub stream_idle_timeout: Duration = Duration::from_secs(4), min Duration::from_secs(3);
        /// Idle time before a gRPC connection is pinged, and the timeout of that ping.
        pub grpc_keepalive: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// Concurrent outgoing snapshots per snapshot queue.
        pub snapshots_sent: usize = 2, min 1;
        /// Outgoing snapshots that may wait, per snapshot queue. Further ones are deferred and
        /// requested again.
        pub snapshots_waiting: usize = 16, min 1;
        /// Concurrent incoming snapshots per snapshot queue. Further ones wait.
        pub snapshots_received: usize = 2, min 1;
        /// Number of level-0 files above which an incoming snapshot waits for compaction.
        pub snapshot_level0_files: u64 = 40, min 16;
        /// Time without an incoming snapshot after which compactions are no longer deferred.
        pub snapshot_burst_gap: Duration = Duration::from_secs(10), min Duration::ZERO;
        /// Latency of a log sync up to which background work never pauses.
        pub slow_sync_min: Duration = Duration::from_millis(10), min Duration::from_millis(1);
        /// Maximum pause of background work after a slow log sync. Zero disables the pauses.
        pub background_pause_max: Duration = Duration::from_millis(300), min Duration::ZERO;
        /// Snapshot frames buffered between the disk and the connection.
        pub snapshot_frames: usize = 4, min 1;
        /// Timeout after which a snapshot that makes no progress fails.
        pub snapshot_stall: Duration = Duration::from_secs(60), min Duration::from_secs(10);
        /// Delay before a failed snapshot is retried.
        pub snapshot_retry: Duration = Duration::from_secs(1), min Duration::from_millis(10);
        /// Uncompressed size of each file that an incoming snapshot is written to.
        pub snapshot_file_bytes: usize = 64 << 20, min 64 << 10;
        /// Disk space that incoming snapshots must leave free, capped at a twentieth of the disk.
        pub disk_reserve_bytes: u64 = 8 << 30, min 0;
        /// Disk space that spilling leaves free in addition to that reserve, capped at a tenth of
        /// the disk.
        pub temp_margin_bytes: u64 = 1 << 30, min 0;
        /// Maximum size of the ballast file, which otherwise takes a hundredth of the disk.
        pub ballast_bytes_max: u64 = 1 << 30, min 0;
        /// Size of the ballast file where a hundredth of the disk is less. It covers the files that
        /// a restart writes from a full write-ahead log.
        pub ballast_recovery_bytes: u64 = 256 << 20, min 0;
        /// Interval between measurements of the data directory, which also resize the ballast.
        pub disk_usage_interval: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Timeout for a restarting node to ask its peers at which address they last saw it.
        pub duplicate_probe_timeout: Duration =
            Duration::from_secs(1), min Duration::from_millis(100);
        /// Duration from which a log write counts as a disk stall. The node is not ready during a
        /// stall.
        pub disk_stall: Duration = Duration::from_secs(1), min Duration::from_secs(1);
        /// Interval between checks for a disk stall and for a removed data directory.
        pub disk_check_interval: Duration =
            Duration::from_millis(500), min Duration::from_millis(100);
        /// After two disk stalls within this window, the store sheds its leases until a whole
        /// window passes without one.
        pub disk_stall_window: Duration = Duration::from_secs(30), min Duration::from_secs(1);
        /// Longest time for which a new node serves SQL but reports not ready because ranges are
        /// under-replicated.
        pub settle_timeout: Duration = Duration::from_secs(10), min Duration::ZERO;
        /// Time after which a node that cannot serve, and misses some of its peers, counts as
        /// waiting for them.
        pub blocked_start_timeout: Duration = Duration::from_secs(30), min Duration::from_secs(1);
        /// Timeout for checking whether a node that a recovery is about to remove still answers.
        pub recovery_probe_timeout: Duration = Duration::from_secs(3), min Duration::from_secs(1);
        /// Delay before a node tries again to finish a recovery.
        pub recovery_retry: Duration = Duration::from_millis(500), min Duration::from_millis(10);
        /// Entries that a node reads at a time when it repairs system keys after a recovery.
        pub recovery_scan_rows: u64 = 1_000, min 1;
        /// Delay before the server retries writing a meta entry or its node descriptor.
        pub own_write_retry: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// Meta entries that a node writes at a time.
        pub parallel_meta_writes: usize = 64, min 1;
        /// Attempts at a membership change before the call fails. Each can lose a race with a
        /// heartbeat.
        pub membership_attempts: usize = 20, min 5;
        /// Timeout for a node with `--site` to join. The member first connects back to it.
        pub site_join_timeout: Duration = Duration::from_secs(10), min Duration::from_secs(5);
        /// The largest body of a site record.
        pub site_record_bytes_max: usize = 128 << 10, min 64 << 10;
        /// The most site records, including those of removed sites.
        pub site_records_max: usize = 256, min 32;
        /// The most targets of one `Probe` call, and the most addresses that are tried for each.
        pub probe_targets_max: usize = 128, min 64;
        /// Timeout of the probe that a decommission sends to each live node. A node that misses it
        /// counts as down.
        pub probe_timeout: Duration = Duration::from_secs(3), min Duration::from_secs(2);
        /// The ranges per second that one loop over all local ranges visits at most. With more
        /// ranges than that, the loop runs less often.
        pub ranges_scanned_per_second: u32 = 2_500, min 1_000;
        /// Interval between counts of the ranges without a quorum. A count reads all meta entries,
        /// but only while a node is down.
        pub quorum_check_interval: Duration =
            Duration::from_secs(2), min Duration::from_millis(500);
        /// Interval between comparisons of the range cache with the number of raft leaders. A
        /// lasting difference reloads the cache from the meta entries.
        pub range_census_interval: Duration =
            Duration::from_secs(3), min Duration::from_millis(500);
        /// Ranges listed per reason, and replicas per node, in decommission responses. The rest are
        /// only counted.
        pub decommission_listed_max: usize = 100, min 5;
        /// Time without a removed replica after which a decommission is reported as stalled.
        pub decommission_stall: Duration = Duration::from_secs(60), min Duration::from_secs(1);
        /// Retention period of the cluster's event log.
        pub events_kept: Duration =
            Duration::from_secs(90 * 86_400), min Duration::from_secs(3_600);
        /// Interval between residency checks, which record where the replicas of constrained zones
        /// are.
        pub residency_check: Duration = Duration::from_secs(10), min Duration::from_secs(1);
        /// Attempts to allocate a node id before the join request fails.
        pub node_id_attempts: usize = 10, min 2;
        /// Garbage collection commands on one range before the next range gets its turn.
        pub gc_commands: usize = 20, min 1;
        /// Ranges that a node garbage-collects concurrently.
        pub gc_ranges_at_once: usize = 4, min 1;
        /// Longest pause after a garbage collection command or a page of old intents. A command
        /// that takes longer mostly waits for remote replicas.
        pub gc_pace_max: Duration = Duration::from_millis(200), min Duration::ZERO;
        /// Versions that one command removes from a range whose writers outrun the paced sweep.
        pub gc_catch_up_versions: u64 = 32_000, min 1;
        /// Timeout of one garbage collection command. The sweep continues later.
        pub gc_command_timeout: Duration = Duration::from_secs(30), min Duration::from_secs(5);
        /// Longest time for which an open transaction holds back garbage collection, for example
        /// when its client stops fetching rows. After that only `gc.ttlseconds` applies, and a read
        /// of collected versions fails.
        pub gc_open_reads: Duration = Duration::from_secs(3600), min Duration::from_secs(3600);
        /// Minimum bytes of collectable garbage that trigger an early sweep of a range.
        pub gc_garbage_min: u64 = 64 << 10, min 1;
        /// An early sweep also needs garbage of at least 1/N of the range, because it reads the
        /// whole range.
        pub gc_garbage_part: u64 = 8, min 1;
        /// Longest interval between checks for ranges that are due for garbage collection.
        pub gc_pause_max: Duration = Duration::from_secs(10), min Duration::from_secs(1);
        /// Shortest interval between checks for ranges that are due for garbage collection.
        pub gc_pause_min: Duration = Duration::from_millis(500), min Duration::from_millis(100);
        /// Interval between scans for abandoned intents.
        pub intent_scan_interval: Duration = Duration::from_secs(10),
            min Duration::from_millis(100);
        /// Time without a heartbeat after which the intent scan aborts a transaction. A request
        /// that is blocked by the transaction aborts it after five seconds.
        pub intent_abandoned_after: Duration = Duration::from_secs(30), min Duration::from_secs(5);
        /// Intents and transaction records per page of the intent scan.
        pub intent_page_keys: usize = 10_000, min 1;
        /// Bytes of intents per page of the intent scan. A page has at least one key.
        pub intent_page_bytes: usize = 4 << 20, min 1;
        /// Interval between measurements of the deleted data in the store's files.
        pub compaction_scan_interval: Duration = Duration::from_secs(5),
            min Duration::from_millis(200);
        /// Minimum bytes of deleted data for a span to be compacted.
        pub compaction_dead_min: u64 = 8 << 20, min 64 << 10;
        /// A compaction also needs at least 1/N of the span to be deleted, because it rewrites the
        /// rest.
        pub compaction_dead_part: u64 = 4, min 2;
        /// Bytes of adjacent ranges that are compacted together. A single range may exceed it.
        pub compaction_bytes_max: u64 = 512 << 20, min 1;
        /// Longest wait for the deletions in a span to end before the span is compacted.
        pub compaction_delay_max: Duration = Duration::from_secs(60), min Duration::from_secs(1);
        /// Initial backoff after a compaction that freed too little. It doubles each time.
        pub compaction_retry_min: Duration = Duration::from_secs(20), min Duration::from_secs(1);
        /// Maximum backoff after a compaction that freed too little.
        pub compaction_retry_max: Duration = Duration::from_secs(600), min Duration::from_secs(10);
        /// Interval between checks for ranges to split.
        pub split_check_interval: Duration = Duration::from_secs(1), min Duration::from_millis(50);
        /// Delay of the next check after a split, which gives the store time to apply the split.
        pub split_recheck_delay: Duration =
            Duration::from_millis(200), min Duration::from_millis(50);
        /// Concurrent splits. Each new range has no lease for a few milliseconds.
        pub splits_at_once: usize = 2, min 1;
        /// Consecutive splits of one range before other ranges get their turn.
        pub splits_in_row: usize = 16, min 1;
        /// Versions read per step of the search for a split key.
        pub split_page: u64 = 10_000, min 1;
        /// Initial backoff after a failed split of a range. It doubles with each failure.
        pub split_retry_min: Duration = Duration::from_secs(1), min Duration::from_millis(50);
        /// Maximum backoff after a failed split of a range.
        pub split_retry_max: Duration = Duration::from_secs(600), min Duration::from_secs(1);
        /// Time for which the batches of a hot range are sampled before it is split by load.
        pub load_split_window: Duration = Duration::from_secs(5), min Duration::from_millis(500);
        /// Interval between checks for ranges to merge.
        pub merge_check_interval: Duration = Duration::from_secs(2), min Duration::from_millis(50);
        /// Ranges that one round checks for a merge, one at a time. The others wait their turn.
        pub merge_checks_max: usize = 32, min 1;
        /// Time for which two ranges must have had little load before they are merged.
        pub merge_cold_period: Duration = Duration::from_secs(20), min Duration::from_millis(100);
        /// Timeout for the check of one range, including its merge, which goes on regardless.
        pub merge_check_timeout: Duration = Duration::from_secs(10), min Duration::from_secs(2);
        /// Interval between checks whether a requested merge is decided.
        pub merge_poll_interval: Duration = Duration::from_millis(10), min Duration::from_millis(1);
        /// Delay of the next check of a range whose merge failed or was ruled out by its neighbour.
        pub merge_retry_delay: Duration = Duration::from_secs(30), min Duration::from_millis(200);
        /// Delay before a failed liveness heartbeat is retried.
        pub liveness_retry: Duration = Duration::from_millis(200), min Duration::from_millis(20);
        /// Timeout of one liveness heartbeat.
        pub liveness_timeout: Duration = Duration::from_secs(4), min Duration::from_secs(1);
        /// Interval between reads of the catalog version.
        pub catalog_poll: Duration = Duration::from_millis(250), min Duration::from_millis(25);
        /// Delay before a failed read of the catalog is retried.
        pub catalog_retry: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// Interval between checks whether the last statement on an older catalog version has
        /// ended.
        pub catalog_release_poll: Duration =
            Duration::from_millis(10), min Duration::from_millis(1);
        /// Interval between checks for schema changes whose gateway has died.
        pub catalog_upkeep: Duration = Duration::from_secs(5), min Duration::from_millis(250);
        /// Tasks of backups that a node runs concurrently, and as many of restores. Others wait.
        pub job_tasks: usize = 2, min 1;
        /// The interval at which a node looks for SQL jobs that no node runs.
        pub job_adoption: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// The interval at which a node polls the backup schedules and the status of backups.
        pub schedule_poll: Duration = Duration::from_secs(2), min Duration::from_millis(250);
        /// The maximum number of adopted SQL jobs that a node runs at once.
        pub adopted_jobs: usize = 8, min 2;
        /// Connections that a node relays between its peers. Further ones are refused.
        pub tunnels_max: usize = 4_096, min 64;
        /// Duration of a log sync after which the store is stepped without waiting for it.
        pub sync_wait_max: Duration = Duration::from_millis(20), min Duration::ZERO;
        /// Interval of the check for such a sync. After a slow one, the next is not waited for.
        pub sync_check_interval: Duration = Duration::from_millis(50), min Duration::from_millis(10);
        /// Interval between test reads from the disk.
        pub read_probe_interval: Duration =
            Duration::from_millis(500), min Duration::from_millis(100);
        /// Interval between gossip rounds.
        pub gossip_interval: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Peers in other regions that are called per gossip round. More of them take turns.
        pub gossip_remote_peers: usize = 2, min 1;
        /// Maximum rounds between two calls of such a peer, however many there are.
        pub gossip_remote_rounds_max: usize = 3, min 1;
        /// Timeout of one gossip exchange.
        pub gossip_timeout: Duration = Duration::from_secs(1), min Duration::from_millis(500);
        /// Interval between checks for changes in the cluster's stores, which the local allocator
        /// must learn.
        pub store_feed_interval: Duration =
            Duration::from_millis(50), min Duration::from_millis(10);
        /// Timeout of a call that SQL makes to another node, such as listing its sessions.
        pub sql_peer_timeout: Duration = Duration::from_secs(3), min Duration::from_secs(1);
        /// Timeout for a peer's report, and for the meta entries that complete a survey.
        pub inspect_timeout: Duration = Duration::from_secs(2), min Duration::from_secs(2);
        /// Age up to which a survey of all ranges is reused.
        pub survey_ttl: Duration = Duration::from_secs(2), min Duration::ZERO;
        /// Bytes that a store scans for one survey, to measure objects that share a range.
        pub survey_scan_bytes: u64 = 8 << 20, min 0;
        /// Tables that the description of a range names.
        pub survey_names_max: usize = 3, min 1;
        /// Finished snapshots that a node lists.
        pub transfers_listed: usize = 64, min 1;
        /// Time for which a finished snapshot is listed.
        pub transfer_retention: Duration = Duration::from_secs(15), min Duration::from_secs(1);
        /// Interval at which a node samples its activity.
        pub history_interval: Duration = Duration::from_secs(10), min Duration::from_millis(500);
        /// Samples kept for each node.
        pub history_samples: usize = 360, min 1;
        /// Gossip rounds that carry a new sample. It exceeds `gossip_remote_rounds_max`.
        pub history_gossip_rounds: u32 = 4, min 4;
        /// Interval at which a SQL connection checks its age, and whether its proxy is still
        /// trusted.
        pub retirement_interval: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Timeout for a new connection to identify its protocol and complete a TLS handshake.
        pub handshake_timeout: Duration = Duration::from_secs(5), min Duration::from_secs(1);
        /// Connections that have not identified their protocol yet, in addition to the unused SQL
        /// connection slots. A low open-file limit reduces this limit and the next three.
        pub pending_handshakes_max: usize = 512, min 8;
        /// Incoming gRPC connections.
        pub grpc_connections_max: usize = 1_024, min 64;
        /// HTTP connections.
        pub http_connections_max: usize = 512, min 8;
        /// Concurrent calls to peers on behalf of SQL clients. Further ones wait.
        pub sql_peer_calls_max: usize = 256, min 8;
        /// Target for the time that a new connection waits in a full listen queue while idle ones
        /// are evicted.
        pub backlog_wait: Duration = Duration::from_secs(1), min Duration::from_secs(1);
        /// Minimum idle time before a connection is evicted to make room for another.
        pub eviction_grace_min: Duration = Duration::from_millis(50), min Duration::from_millis(50);

        /// Interval at which the certificate files are read.
        pub certificate_poll: Duration = Duration::from_secs(2), min Duration::from_millis(100);
        /// Time for which a node reports that it has refused a user's intermediate CA.
        pub certificate_refusal_memory: Duration =
            Duration::from_secs(600), min Duration::from_secs(60);
        /// Interval at which the certificate of an open RPC connection is verified again. The
        /// connection is closed at the second failure in a row.
        pub certificate_grace: Duration = Duration::from_secs(60), min Duration::from_secs(10);
        /// Timeout for a SQL client's password exchange.
        pub login_timeout: Duration = Duration::from_secs(10), min Duration::from_secs(10);
        /// Failed logins that one address may make at once for one user.
        pub login_failures_per_user: u32 = 10, min 10;
        /// Time after which it may fail once more.
        pub login_user_interval: Duration = Duration::from_secs(2), min Duration::from_secs(2);
        /// Failed logins that one address may make at once for all users.
        pub login_failures_per_address: u32 = 100, min 100;
        /// Time after which it may fail once more.
        pub login_address_interval: Duration =
            Duration::from_millis(200), min Duration::from_millis(200);
        /// Minimum duration of a throttled HTTP login. It hides whether the password was hashed.
        pub login_throttled_delay: Duration =
            Duration::from_millis(100), min Duration::from_millis(100);
        /// Addresses and users whose failed logins are counted separately.
        pub login_throttle_slots: usize = 1 << 16, min 1 << 14;
        /// Verifiers whose check for the empty password is cached. A full cache is cleared, and
        /// each user's next login then takes one more hash.
        pub login_verifiers_max: usize = 16_384, min 16;
        /// Bytes of unwritten audit records at which the sessions that add records wait.
        pub audit_queue_bytes: usize = 4 << 20, min 256 << 10;
        /// Interval at which audit events are written to the event log.
        pub audit_flush_interval: Duration = Duration::from_secs(1), min Duration::from_millis(50);
        /// Period within which repetitions of a login or refusal become one event with a count.
        pub audit_window: Duration = Duration::from_secs(600), min Duration::from_secs(1);
        /// Distinct events of one type in that period, and events that wait to be written. Further
        /// ones are counted, and appear only in the audit log.
        pub audit_events_max: usize = 256, min 64;
        /// Interval at which the consistency queue looks for ranges that are due or damaged.
        pub consistency_scan_interval: Duration = Duration::from_secs(5), min Duration::from_millis(100);
        /// Initial backoff between two checks of a range that is damaged, or whose check was
        /// incomplete. It doubles with each check.
        pub consistency_retry: Duration = Duration::from_secs(5), min Duration::from_millis(500);
        /// Maximum of that backoff.
        pub consistency_retry_max: Duration = Duration::from_secs(600), min Duration::from_secs(5);
        /// Incomplete scheduled checks of a range after which it waits for the next interval.
        pub consistency_attempts: u32 = 4, min 1;
        /// Timeout for a replica to apply the command of a consistency check. Without it, the check
        /// is incomplete.
        pub checksum_apply_timeout: Duration = Duration::from_secs(5), min Duration::from_secs(1);
        /// Interval at which a check polls for that.
        pub checksum_poll_interval: Duration = Duration::from_millis(10), min Duration::from_millis(1);
        /// Timeout for another node to hash its replica. The check is then incomplete.
        pub checksum_timeout: Duration = Duration::from_secs(3600), min Duration::from_secs(60);
        /// Buckets among which a checksum divides the entries, to find those that differ.
        pub checksum_buckets: u32 = 4_096, min 1;
        /// Differing buckets whose entries are listed as evidence.
        pub checksum_listed_buckets: usize = 16, min 1;
        /// Differing keys that an evidence file names.
        pub evidence_keys_max: usize = 100, min 1;
        /// Evidence files that a node keeps. The oldest are deleted.
        pub evidence_files_max: usize = 32, min 1;
        /// Interval at which expired events are deleted.
        pub event_expiry_interval: Duration = Duration::from_secs(3600), min Duration::from_secs(5);
        /// Expired events that are deleted in one batch.
        pub event_expiry_rows: u64 = 1_000, min 1;
    }
}

impl Limits {
    /// Returns the shortest interval between two visits of all of `ranges` local ranges.
    pub(crate) fn scan_interval(&self, ranges: usize) -> Duration {
        let ranges = u32::try_from(ranges).unwrap_or(u32::MAX);
        Duration::from_secs(1) * ranges / self.ranges_scanned_per_second
    }
}

/// Defines [`AllLimits`], with one field per crate.
macro_rules! all_limits {
    ($($(#[$doc:meta])* $name:ident: $type:ty,)*) => {
        /// The limits of a node, by crate.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct AllLimits {
            $($(#[$doc])* pub $name: $type,)*
        }

        impl AllLimits {
            /// Sets a limit by its name, such as `raftstore.log_bytes_max`. Durations are in
            /// milliseconds.
            fn set(&mut self, name: &str, number: u64) -> Result<(), LimitError> {
                let unknown = || LimitError::Unknown(name.to_owned());
                let (part, field) = name.split_once('.').ok_or_else(unknown)?;
                match part {
                    $(stringify!($name) => self.$name.set(field, number),)*
                    _ => Err(unknown()),
                }
            }

            /// Draws every limit independently at random from `seed`.
            #[must_use]
            pub fn from_seed(seed: u64) -> Self {
                let mut numbers = SplitMix64(seed);
                let mut below = |below| numbers.below(below);
                Self { $($name: <$type>::draw(&mut below),)* }
            }

            /// Lists the limits that differ from production, as `crate.name=number,...`.
            #[must_use]
            pub fn changed(&self) -> String {
                let parts = [$((stringify!($name), self.$name.changed()),)*];
                let named = parts.iter().flat_map(|(part, changed)| {
                    let pairs = changed.split(',').filter(|pair| !pair.is_empty());
                    pairs.map(move |pair| format!("{part}.{pair}"))
                });
                named.collect::<Vec<_>>().join(",")
            }

            /// Lists every limit as its name, its production value and its minimum.
            #[must_use]
            pub fn list() -> Vec<(String, u64, u64)> {
                let mut list = Vec::new();
                $(for (name, production, least) in <$type>::list() {
                    list.push((format!("{}.{name}", stringify!($name)), production, least));
                })*
                list
            }
        }
    };
}

all_limits! {
    /// Limits for the evaluation of one batch.
    storage: crdb_storage::Limits,
    /// Limits of the health monitor.
    liveness: crdb_liveness::Limits,
    /// Limits for the state that ranges and stores keep about requests and transactions.
    concurrency: crdb_concurrency::Limits,
    /// Limits of the replicated store.
    raftstore: crdb_raftstore::Limits,
    /// Limits of senders and transactions.
    kv: crdb_kv::Limits,
    /// Limits of SQL statements.
    sql: crdb_sql::Limits,
    /// The limits of backup files and destinations.
    backup: crdb_backup::Limits,
    /// Limits of SQL connections.
    pgwire: crdb_pgwire::Config,
    /// Limits of the server itself.
    server: Limits,
    /// Limits of the web console.
    console: crdb_console::Limits,
}

/// The error for an invalid list of limits. It reports every bad entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidLimits(Vec<String>);

impl fmt::Display for InvalidLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("; "))
    }
}

impl std::error::Error for InvalidLimits {}

impl AllLimits {
    /// Parses `crate.name=number,...`. Limits that are not listed keep their production value.
    ///
    /// # Errors
    ///
    /// Fails for unknown names, values below the minimum, and malformed entries.
    pub fn parse(text: &str) -> Result<Self, InvalidLimits> {
        let (mut limits, mut bad) = (Self::default(), Vec::new());
        for pair in limit_pairs(text) {
            let set = pair.map_err(|error| error.to_string()).and_then(|(name, number)| {
                limits.set(name, number).map_err(|error| match error {
                    LimitError::TooLow { least, .. } => {
                        format!("the limit {name} is at least {least}")
                    }
                    _ => LimitError::Unknown(name.to_owned()).to_string(),
                })
            });
            bad.extend(set.err());
        }
        if bad.is_empty() { Ok(limits) } else { Err(InvalidLimits(bad)) }
    }
}

/// A random number generator whose output depends only on the seed.
struct SplitMix64(u64);

impl SplitMix64 {
    fn below(&mut self, below: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % below.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drawn_limits_round_trip_through_their_text() {
        for seed in 0..200 {
            let drawn = AllLimits::from_seed(seed);
            assert_eq!(AllLimits::from_seed(seed), drawn);
            assert_eq!(AllLimits::parse(&drawn.changed()), Ok(drawn), "seed {seed}");
        }
        assert_ne!(AllLimits::from_seed(1), AllLimits::from_seed(2));
        assert_eq!(AllLimits::parse(""), Ok(AllLimits::default()));
    }

    #[test]
    fn every_bad_entry_is_reported() {
        let text = "server.batches_max=20,server.gossip=1,raft.x=2,raftstore.log_bytes_max=3,x,y=4";
        let error = AllLimits::parse(text).unwrap_err();
        assert_eq!(
            error.to_string(),
            "there is no limit \"server.gossip\"; there is no limit \"raft.x\"; the limit \
             raftstore.log_bytes_max is at least 500; \"x\" is not NAME=NUMBER; there is no limit \"y\""
        );
    }

    #[test]
    fn the_list_gives_the_minimum_of_each_limit() {
        for (name, production, least) in AllLimits::list() {
            assert!(least <= production, "{name}");
            for number in [production, least] {
                AllLimits::parse(&format!("{name}={number}")).unwrap();
            }
            if least > 0 {
                AllLimits::parse(&format!("{name}={}", least - 1)).unwrap_err();
            }
        }
    }
}
