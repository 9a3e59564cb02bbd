//! The size limits and timeouts of a store.
//!
//! Values on which the safety of leases depends are not limits: the election timing is in
//! [`Timing`](crate::Timing), and the validity of the wall stamp is a constant because a later
//! process must know it.

use std::time::Duration;

crdb_settings::limits! {
    /// Limits of a store and its ranges.
    pub struct Limits {
        /// Maximum bytes of a range's proposed but uncommitted commands; further commands are
        /// queued. A single command may exceed it.
        pub uncommitted_bytes_max: u64 = 8 << 20, min 1;
        /// Additional uncommitted bytes for small commands, which overtake queued ones: half for
        /// commands that unblock other requests, half for the rest. A single command may exceed
        /// either half.
        pub reserved_bytes: usize = 1 << 20, min 0;
        /// Maximum size of a small command, which may overtake larger ones.
        pub small_command_bytes_max: usize = 64 << 10, min 0;
        /// Maximum bytes of a range's queued bulk commands; further commands are rejected. A single
        /// command may exceed it.
        pub waiting_bytes_max: usize = 256 << 20, min 1;
        /// Maximum bytes of the queued bulk commands of all ranges of a store. Beyond it, each
        /// range can queue only one.
        pub store_waiting_bytes_max: usize = 512 << 20, min 1;
        /// Maximum bytes of a range's queued small commands; further commands are rejected. A
        /// single command may exceed it.
        pub waiting_small_bytes_max: usize = 16 << 20, min 1;
        /// Maximum size of a command; a batch that writes more is rejected. Far above the largest
        /// row, and below the maximum message size.
        pub command_bytes_max: usize = 40 << 20, min 40 << 20;
        /// Log size at which the entries that every replica has are truncated.
        pub log_bytes_stale: u64 = 64 << 10, min 1;
        /// Log size at which the log is truncated even if an unresponsive replica lacks entries.
        /// That replica then needs a snapshot.
        pub log_bytes_max: u64 = 16 << 20, min 500;
        /// Log size at which the log is truncated even if a responsive replica lags, or the
        /// receiver of a snapshot still needs the entries after it.
        pub log_bytes_lag_max: u64 = 256 << 20, min 500;
        /// The log after a snapshot is kept beyond `log_bytes_lag_max`, up to this multiple of the
        /// snapshot's size. A large snapshot takes long, and its receiver needs all that is written
        /// meanwhile.
        pub snapshot_log_ratio: u64 = 4, min 0;
        /// Maximum entries truncated by one command, since each replica deletes them in one step.
        pub truncated_entries_max: u64 = 10_000, min 100;
        /// Maximum bytes truncated by one command. A single entry may exceed it.
        pub truncated_bytes_max: u64 = 64 << 20, min 1;
        /// Bytes of recent log entries kept in memory for each range.
        pub entry_cache_bytes: usize = 4 << 20, min 1;
        /// Maximum key and value bytes in a snapshot chunk. A single entry may exceed it.
        pub snapshot_chunk_bytes: usize = 256 << 10, min 1;
        /// Maximum size of a range whose snapshots overtake those of larger ranges.
        pub small_snapshot_bytes: u64 = 8 << 20, min 0;
        /// Maximum bytes of entries in one append message. A single entry may exceed it.
        pub append_bytes_max: u64 = 64 << 10, min 1;
        /// The minimum time between two batches to a store that hold only appends which no commit
        /// is expected to wait for. If another replica stalls, a commit is late by at most this.
        pub append_batching_interval: Duration = Duration::from_millis(4), min Duration::ZERO;
        /// Maximum unacknowledged appends per replica.
        pub appends_in_flight_max: usize = 128, min 1;
        /// Maximum bytes in a batch of messages to another store. A single message may exceed it.
        pub batch_bytes_max: usize = 1 << 20, min 1;
        /// Maximum heartbeats, acknowledgements and closed timestamps in a batch of messages; each
        /// takes about 40 bytes.
        pub batch_signals_max: usize = 8_192, min 64;
        /// Maximum bytes of entries in an append that uses the prompt lane. It uses the bulk lane
        /// anyway while the replica has unacknowledged bulk appends.
        pub prompt_bytes_max: usize = 16 << 10, min 0;
        /// Maximum bytes of committed entries that one range applies in one step. A single entry
        /// may exceed it.
        pub applied_bytes_max: u64 = 1 << 20, min 1;
        /// Number of entries by which a replica may lag and still count as caught up.
        pub caught_up_entries: u64 = 64, min 1;
        /// A replica that lags by more entries still counts as caught up if it has all that was
        /// committed this long ago.
        pub caught_up_lag: Duration = Duration::from_secs(1), min Duration::from_secs(1);
        /// Timeout for replacing a learner that lags without progress, or a non-voting replica
        /// whose snapshots keep failing.
        pub catch_up_timeout: Duration = Duration::from_secs(20), min Duration::from_secs(5);
        /// Timeout for replacing a voter whose snapshots keep failing. It is long because a voter
        /// that missed a split rejects snapshots until it has received that of the left side.
        pub voter_catch_up_timeout: Duration = Duration::from_secs(300), min Duration::from_secs(5);
        /// Number of consecutive snapshots that must fail to catch a replica up before it is
        /// replaced.
        pub snapshot_attempts: u32 = 3, min 2;
        /// Time for which this store adds no replicas to a store on which a replica has stalled.
        pub stalled_store_backoff: Duration = Duration::from_secs(30), min Duration::from_secs(1);
        /// Time for which a store on which a replica has stalled is the last choice for new
        /// replicas.
        pub stalled_store_memory: Duration = Duration::from_secs(600), min Duration::from_secs(60);
        /// Ticks between a leader's periodic checks for log truncation and pending replica changes.
        pub queue_ticks: u64 = 5, min 1;
        /// Maximum number of replicas on the idle fast path. Heartbeats of the others cost about
        /// ten times as much.
        pub idle_replicas_max: usize = 1 << 20, min 0;
        /// Time without a new log entry after which a range quiesces.
        pub quiesce_after: Duration = Duration::from_secs(3), min Duration::ZERO;
        /// Maximum number of ranges led by a store whose followers have yet to confirm that they
        /// are quiescent. Zero disables quiescence.
        pub quiescing_ranges_max: usize = 1_000, min 0;
        /// Maximum number of quiescent leaders per tick whose status and placement are checked.
        pub quiescent_checks_max: usize = 100, min 10;
        /// Maximum number of quiescent leaders that a store wakes per tick because their leases
        /// have expired, a peer has returned or it drains. Requests wake others.
        pub wakes_per_tick_max: usize = 100, min 10;
        /// Maximum campaigns that a store starts per tick, besides those that requests wait for.
        pub campaigns_per_tick_max: usize = 30, min 2;
        /// Maximum interval between two checks of a range by the replicate queue when nothing
        /// triggers one.
        pub queue_scan_interval: Duration = Duration::from_secs(10), min Duration::from_millis(100);
        /// Maximum number of ranges led by a store that change their replicas concurrently.
        pub moves_max: usize = 16, min 1;
        /// Rebalancing starts only while fewer ranges than this are changing their replicas. Zero
        /// disables the rebalancing of both replicas and leases.
        pub balance_moves_max: usize = 2, min 0;
        /// Interval between a store's rebalancing moves in a nearly balanced cluster, so that each
        /// move is based on fresh store statistics. It shrinks as the imbalance grows.
        pub balance_interval: Duration = Duration::from_secs(2), min Duration::from_millis(100);
        /// Maximum rebalancing moves of a store per `balance_interval`, however large the
        /// imbalance.
        pub balance_moves_per_interval_max: u32 = 400, min 20;
        /// Interval between two samples of a range's load.
        pub load_sample_interval: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Bytes that a batch reads or writes for each further unit of load.
        pub load_unit_bytes: usize = 16 << 10, min 1 << 10;
        /// Requests in a batch for each further unit of load.
        pub load_unit_requests: usize = 16, min 1;
        /// Number of batches in the sample from which a load-based split key is chosen.
        pub load_samples_max: usize = 256, min 64;
        /// Timeout for all stores to report a freeze. The merge is then aborted, and the frozen
        /// range serves again.
        pub merge_timeout: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Time after which a leader forgets a manual relocation request.
        pub relocation_timeout: Duration = Duration::from_secs(30), min Duration::from_secs(1);
        /// Ticks without a leader after which a replica asks its peers whether it was removed; also
        /// the interval at which it asks again.
        pub probe_ticks: u32 = 50, min 10;
        /// Maximum timestamp cache entries in a lease handover. Older ones are covered by a
        /// low-water mark.
        pub handover_reads_max: usize = 1_000, min 1;
        /// Maximum locks in a lease handover. The newest are kept and the others dropped.
        pub handover_locks_max: usize = 1_000, min 1;
        /// Maximum bytes of timestamp cache entries in a lease handover, and separately of locks.
        pub handover_bytes_max: usize = 1 << 20, min 1;
        /// Maximum locks returned by one `QueryLocks` request. Callers use the same page size, and
        /// treat a shorter page as the last.
        pub locks_shown_max: usize = 1_000, min 1_000;
        /// Maximum size of a split key, which becomes part of a meta key.
        pub split_key_bytes_max: usize = 4 << 10, min 1 << 10;
        /// Maximum entries counted on each side of a split while the range is latched. If both
        /// sides have more, the statistics are estimated and recounted later.
        pub split_counted_max: u64 = 20_000, min 1;
        /// Maximum tables with their own catalog version fence in a range. Beyond it, the oldest
        /// fences apply to the writes of all its tables.
        pub fence_tables_max: u64 = 4_096, min 1;
        /// Intents that a fence request examines. The sender continues with the rest.
        pub fence_intents_max: usize = 10_000, min 1;
        /// Outdated transactions that a fence request reports. The sender continues with the rest.
        pub fence_txns_max: usize = 16, min 1;
        /// Maximum concurrent recounts per store. Each pins an engine snapshot.
        pub counts_max: usize = 2, min 1;
        /// Entries that a recount reads per page.
        pub count_page: u64 = 10_000, min 1;
        /// Maximum engine snapshots that a store pins for checksums. Beyond it, the oldest one that
        /// is not being hashed is dropped, and its check is incomplete.
        pub checksums_max: usize = 16, min 3;
        /// Time after which the engine snapshot for a checksum is dropped if nobody has claimed it.
        pub checksum_claim_timeout: Duration = Duration::from_secs(30), min Duration::from_secs(5);
        /// Bytes that a checksum reads per page. A single entry may exceed it.
        pub checksum_page_bytes: usize = 512 << 10, min 1;
        /// Maximum number of buckets of a checksum; a query for more gets this many.
        pub checksum_buckets_max: u64 = 1 << 16, min 1 << 16;
        /// Maximum bytes of the entries that a checksum lists. A single entry may exceed it.
        pub checksum_listed_bytes_max: usize = 4 << 20, min 1;
        /// Maximum bytes of the value of a listed entry; the rest is cut off.
        pub checksum_value_bytes_max: usize = 256, min 0;
        /// Maximum number of unknown ranges for which messages are buffered. A dropped vote request
        /// costs an election timeout.
        pub pending_ranges_max: usize = 1_024, min 1;
        /// Maximum senders per unknown range whose messages are buffered.
        pub pending_senders_max: usize = 16, min 1;
        /// Duration of a log sync after which the store stops stepping until it has ended.
        pub background_sync_timeout: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// Bytes of log writes during one sync after which the store waits for it.
        pub unsynced_bytes_max: usize = 32 << 20, min 1;
        /// Time for which a slow sync makes the store expect others that are as slow.
        pub slow_sync_memory: Duration = Duration::from_secs(5), min Duration::from_secs(2);
        /// Election timeouts that a replica adds to its own, one for each failed election in a row.
        pub election_backoff_max: usize = 3, min 3;
        /// Time after sending a batch within which its acknowledgement counts for a lease.
        pub lease_ack_window: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// Timeout for a request that waits for the leader to acquire its lease.
        pub lease_wait_timeout: Duration = Duration::from_secs(2), min Duration::from_millis(100);
        /// Timeout for a new leader with a quorum's support to commit its lease; then it steps
        /// down. Time spent on a snapshot for a voter does not count.
        pub lease_commit_timeout: Duration = Duration::from_secs(60), min Duration::from_secs(10);
        /// Timeout for a lease transfer to latch the range, which waits for in-flight writes.
        pub transfer_latch_timeout: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Timeout for transferring leadership once the lease has ended, in addition to three round
        /// trips to the target.
        pub transfer_timeout: Duration = Duration::from_millis(300), min Duration::from_millis(100);
        /// Timeout for a transfer request to learn that another replica has acquired the lease.
        pub transfer_response_timeout: Duration = Duration::from_secs(5), min Duration::from_secs(1);
        /// Lock holders that one SKIP LOCKED request pushes at a time.
        pub skipped_holders_max: usize = 32, min 1;
        /// Time for which SKIP LOCKED does not push a holder again that it has found alive.
        pub skipped_holder_recheck: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Timeout after which an unfinished recount is restarted.
        pub recount_timeout: Duration = Duration::from_secs(3600), min Duration::from_secs(5);
        /// Time for which the log after a delivered snapshot is kept while its receiver makes no
        /// progress.
        pub snapshot_progress_timeout: Duration = Duration::from_secs(60), min Duration::from_secs(1);
    }
}
