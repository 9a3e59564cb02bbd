//! The bounds of a store: sizes at which it refuses, cuts or splits its work, and how long it
//! waits.
//!
//! What is not here is what the safety of leases rests on: the timing of elections, see
//! [`Timing`](crate::Timing), and the validity of the wall stamp, which a later process must know.

use std::time::Duration;

crdb_settings::limits! {
    /// Bounds of a store and its ranges.
    pub struct Limits {
        /// Bytes of proposed and not yet committed commands of one range; more wait for their turn.
        /// One command is taken whatever its size.
        pub uncommitted_bytes_max: u64 = 8 << 20, min 1;
        /// Bytes beyond that for small commands, which pass those that wait for their turn: one
        /// half for those that others wait for, one for the rest. One of each is taken whatever its
        /// size.
        pub reserved_bytes: usize = 1 << 20, min 0;
        /// Bytes of the largest command that passes others.
        pub small_command_bytes_max: usize = 64 << 10, min 0;
        /// Bytes of the commands of one range that wait for their turn; more are refused. One waits
        /// whatever its size.
        pub waiting_bytes_max: usize = 256 << 20, min 1;
        /// Bytes of such commands of all ranges of a store; more are refused, but for one of each
        /// range.
        pub store_waiting_bytes_max: usize = 512 << 20, min 1;
        /// Bytes of the small commands of one range that wait although they pass others; more are
        /// refused. One waits whatever its size.
        pub waiting_small_bytes_max: usize = 16 << 20, min 1;
        /// Bytes of the largest command; what writes more is refused. Above the largest row by
        /// far, and below what a message may be.
        pub command_bytes_max: usize = 40 << 20, min 40 << 20;
        /// Log bytes applied by every replica beyond which the log is truncated.
        pub log_bytes_stale: u64 = 64 << 10, min 1;
        /// Log bytes beyond which the log is truncated although a replica that is away lacks some
        /// of it, which then needs a snapshot.
        pub log_bytes_max: u64 = 16 << 20, min 500;
        /// Log bytes beyond which the log is truncated although a replica that answers lags, or one
        /// that gets a snapshot needs what follows it.
        pub log_bytes_lag_max: u64 = 256 << 20, min 500;
        /// The log behind a snapshot is kept beyond that, up to so many times the bytes of the
        /// snapshot: a large one takes long, and what is written meanwhile is needed.
        pub snapshot_log_ratio: u64 = 4, min 0;
        /// Entries cut off the log by one command: each replica removes them in one step.
        pub truncated_entries_max: u64 = 10_000, min 100;
        /// Bytes of such entries; one goes whatever its size.
        pub truncated_bytes_max: u64 = 64 << 20, min 1;
        /// Bytes of recent log entries kept in memory for each range.
        pub entry_cache_bytes: usize = 4 << 20, min 1;
        /// Key and value bytes of one snapshot chunk; one entry is taken whatever its size.
        pub snapshot_chunk_bytes: usize = 256 << 10, min 1;
        /// Bytes of the largest range whose snapshots pass those of larger ones.
        pub small_snapshot_bytes: u64 = 8 << 20, min 0;
        /// Bytes of entries sent to a replica in one go; one entry is taken whatever its size.
        pub append_bytes_max: u64 = 64 << 10, min 1;
        /// Appends sent to a replica and not yet acknowledged.
        pub appends_in_flight_max: usize = 128, min 1;
        /// Bytes of a batch of messages to another store, beyond which the next begins; one message
        /// is taken whatever its size.
        pub batch_bytes_max: usize = 1 << 20, min 1;
        /// Heartbeats, acknowledgements and closed timestamps in such a batch, about 40 bytes each.
        pub batch_signals_max: usize = 8_192, min 64;
        /// Bytes of entries that are sent past what is larger, unless the replica still lacks that.
        pub prompt_bytes_max: usize = 16 << 10, min 0;
        /// Bytes of committed entries of one range applied in one step; one is taken whatever its
        /// size.
        pub applied_bytes_max: u64 = 1 << 20, min 1;
        /// Entries that a replica may be behind to count as caught up.
        pub caught_up_entries: u64 = 64, min 1;
        /// A replica that is further behind counts as caught up if it has what was committed this
        /// long ago.
        pub caught_up_lag: Duration = Duration::from_secs(1), min Duration::from_secs(1);
        /// Timeout after which a learner that is behind and does not advance is replaced, and so is
        /// a replica without a vote whose snapshots keep failing.
        pub catch_up_timeout: Duration = Duration::from_secs(20), min Duration::from_secs(5);
        /// Timeout after which a voter whose snapshots keep failing is replaced. One that missed a
        /// split refuses them until the snapshot of the left side has come.
        pub voter_catch_up_timeout: Duration = Duration::from_secs(300), min Duration::from_secs(5);
        /// Snapshots in a row that must have failed to catch a replica up before it is replaced.
        pub snapshot_attempts: u32 = 3, min 2;
        /// Backoff in which a store gets no new replicas from this one after one stalled there.
        pub stalled_store_backoff: Duration = Duration::from_secs(30), min Duration::from_secs(1);
        /// Time for which such a store is the last choice for a new replica.
        pub stalled_store_memory: Duration = Duration::from_secs(600), min Duration::from_secs(60);
        /// Ticks between two looks of a leader at the replicas and the log.
        pub queue_ticks: u64 = 5, min 1;
        /// Idle replicas whose heartbeats take the short way; those beyond take the long one, which
        /// costs about ten times as much.
        pub idle_replicas_max: usize = 1 << 20, min 0;
        /// How long a leader leaves the replicas of a range alone while it hears of no reason to
        /// look at them.
        pub queue_scan: Duration = Duration::from_secs(10), min Duration::from_millis(100);
        /// Ranges led by a store that change their replicas at a time.
        pub moves_max: usize = 16, min 1;
        /// Such ranges beyond which none begins to move a replica only to level the stores; 0: none
        /// ever does, and no lease moves for that either.
        pub balance_moves_max: usize = 2, min 0;
        /// The time between two such moves that a store begins while the stores are nearly level:
        /// those after the first go by what the stores say of themselves since. The further they
        /// are apart, the shorter it is.
        pub balance_pause: Duration = Duration::from_secs(2), min Duration::from_millis(100);
        /// The time between two samples of the load of a range.
        pub load_sample: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// How long a leader remembers that somebody wants a replica elsewhere.
        pub relocation_wait: Duration = Duration::from_secs(30), min Duration::from_secs(1);
        /// Ticks without a leader after which a replica asks whether it was removed, and between
        /// asking.
        pub probe_ticks: u32 = 50, min 10;
        /// Reads handed over to the next leaseholder one by one; those before are covered by a
        /// low-water mark.
        pub handover_reads_max: usize = 1_000, min 1;
        /// Locks handed over to the next leaseholder, the newest; the others are forgotten.
        pub handover_locks_max: usize = 1_000, min 1;
        /// Bytes of reads handed over, and as many again of locks.
        pub handover_bytes_max: usize = 1 << 20, min 1;
        /// Locks shown by one request. The caller that shows them asks for so many at a time, and
        /// takes fewer for the end.
        pub locks_shown_max: usize = 1_000, min 1_000;
        /// Bytes of the longest key at which a range may start: meta keys hold it.
        pub split_key_bytes_max: usize = 4 << 10, min 1 << 10;
        /// Entries counted on either side of a split while the range waits; where both sides have
        /// more, they are counted afterwards.
        pub split_counted_max: u64 = 20_000, min 1;
        /// Ranges of a store counted at a time: each keeps the engine from forgetting what it
        /// froze.
        pub counts_max: usize = 2, min 1;
        /// Entries that a count reads in one go.
        pub count_page: u64 = 10_000, min 1;
        /// Ranges that are not here yet for which messages are held at a time; a vote that is lost
        /// costs an election timeout.
        pub early_ranges_max: usize = 1_024, min 1;
        /// Replicas of such a range whose messages are held.
        pub early_senders_max: usize = 16, min 1;
        /// How long a message may be acknowledged to count for a lease.
        pub acknowledge_within: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// How long a request waits for a leader to gain its lease.
        pub lease_wait: Duration = Duration::from_secs(2), min Duration::from_millis(100);
        /// Timeout for the lease of a new leader that a quorum supports; then it steps down. The
        /// time that a snapshot for a voter takes does not count.
        pub lease_commit_timeout: Duration = Duration::from_secs(60), min Duration::from_secs(10);
        /// How long a transfer of the lease waits for the writes under way before it is given up.
        pub transfer_latch_wait: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Timeout for handing leadership over once the lease has ended, beside the round trips to
        /// the target.
        pub transfer_wait: Duration = Duration::from_millis(300), min Duration::from_millis(100);
        /// How long the caller that asked for a transfer waits to hear that the lease is elsewhere.
        pub transfer_answer: Duration = Duration::from_secs(5), min Duration::from_secs(1);
        /// After this long without an end, a count of a range begins again.
        pub count_wait: Duration = Duration::from_secs(3600), min Duration::from_secs(5);
        /// How long the log behind a snapshot is kept for a replica that has it and gets no
        /// further.
        pub snapshot_adopt_wait: Duration = Duration::from_secs(60), min Duration::from_secs(1);
    }
}
