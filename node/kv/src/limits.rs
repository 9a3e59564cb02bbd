//! The limits of a gateway: transaction memory, batch sizes and retry counts.

use std::time::Duration;

crdb_settings::limits! {
    /// The thresholds at which a gateway flushes, splits a batch, merges spans, waits or fails.
    ///
    /// `buffer_bytes` is only the initial value of the cluster setting
    /// `kv.transaction.max_buffered_writes`.
    pub struct Limits {
        /// The maximum number of gets in a batch that tries the short path. A larger batch gains
        /// little, and would repeat more work if it had to wait.
        pub short_path_gets: usize = 16, min 0;
        /// The size at which a write buffer must be flushed.
        pub buffer_bytes: usize = 4 << 20, min 1;
        /// The number of keys at which a write buffer must be flushed.
        pub buffer_keys: usize = 100_000, min 1;
        /// The size of one batch of intents, give or take one row. It exceeds a full buffer;
        /// otherwise each flush would end with a batch of one row.
        pub flush_bytes: usize = 8 << 20, min 1;
        /// Writes in one batch of intents.
        pub flush_keys: usize = 20_000, min 1;
        /// The maximum size of a one-phase commit; a larger transaction writes intents first.
        /// Beyond a full buffer plus the largest row, the range rejects the batch. The limit also
        /// applies to the rows scanned, at 200 bytes extra each, which a one-phase commit would
        /// validate at once.
        pub one_phase_bytes: usize = 21 << 20, min 1;
        /// In-flight writes that a STAGING record may list. A larger commit writes its intents
        /// first.
        pub in_flight_keys: usize = 1024, min 1;
        /// Bytes of the keys that a STAGING record lists.
        pub in_flight_bytes: usize = 256 << 10, min 1;
        /// The total size of a transaction's writes above which it writes its intents before its
        /// record.
        pub parallel_commit_bytes: usize = 1 << 20, min 1 << 10;
        /// Intent spans that a transaction record may list. Beyond this, adjacent spans are merged.
        pub recorded_spans: usize = 1000, min 1;
        /// Bytes of the intent spans that a transaction record may list.
        pub recorded_bytes: usize = 256 << 10, min 1;
        /// Bytes of intent keys that a transaction tracks individually. Beyond this, adjacent keys
        /// are merged into spans.
        pub footprint_bytes: usize = 8 << 20, min 1;
        /// Lock spans that a transaction tracks. Beyond this, adjacent spans are merged.
        pub locked_spans: usize = 512, min 1;
        /// Read spans that a transaction tracks for refreshes. Beyond this, adjacent spans are
        /// merged.
        pub refresh_spans: usize = 1024, min 1;
        /// Attempts of one read, each after a refresh, before it fails with a retry error.
        pub read_refreshes: usize = 8, min 1;
        /// Timestamp pushes that a commit accepts before it fails with a retry error.
        pub commit_pushes: usize = 8, min 1;
        /// The maximum number of written keys for which a blocked commit returns to its caller
        /// instead of waiting.
        pub locked_writes: usize = 512, min 1;
        /// Attempts to learn the status of the own record, after an ambiguous commit or an expiry.
        pub outcome_queries: usize = 3, min 3;
        /// Writes up to which a transaction is retried rather than wait for a silent node.
        pub cheap_retry_writes: u32 = 1000, min 1000;
        /// The same for the bytes of the batch that it waits for.
        pub cheap_retry_bytes: usize = 256 << 10, min 256 << 10;
        /// Attempts of a cleanup batch whose responses are lost.
        pub cleanup_attempts: usize = 3, min 3;
        /// Requests in one batch that resolves intents, reverts them or releases locks.
        pub cleanup_requests: usize = 500, min 1;
        /// Bytes of keys in one cleanup batch, give or take one request.
        pub cleanup_bytes: usize = 1 << 20, min 1;
        /// In-flight writes that a transaction recovery queries in one batch.
        pub recovery_writes: usize = 200, min 1;
        /// Intents that a blocked request resolves at a time.
        pub blocking_intents: u64 = 1000, min 1;
        /// Lock holders that one NOWAIT request, or batches that a SKIP LOCKED one, checks at most.
        pub nowait_cleanups: usize = 100, min 1;
        /// The time that a SKIP LOCKED read waits for the push of a holder.
        pub skipped_holder_timeout: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// Intents that one non-blocking read meets before it waits like any other read.
        pub nonblocking_conflicts: usize = 16, min 4;
        /// Queued cleanup jobs. If the queue is full, a transaction cleans up after itself.
        pub jobs_waiting: usize = 4096, min 1;
        /// Concurrent cleanup jobs. Most take a millisecond, but those that wait for an unreachable
        /// range take seconds and must not starve the others.
        pub jobs_running: usize = 1024, min 1;
        /// Sub-batches of one batch that are in flight at a time.
        pub parallel_sub_batches: usize = 16, min 1;
        /// The same for a batch whose responses are small, such as one that writes.
        pub parallel_small_sub_batches: usize = 128, min 1;
        /// Descriptors that one range lookup reads.
        pub lookup_ranges: u64 = 64, min 1;
        /// Attempts of a non-transactional read across ranges that keeps finding uncertain values.
        pub uncertainty_retries: usize = 16, min 16;
        /// Bytes of rows that a scan without a limit may return before it fails.
        pub scan_response_bytes: u64 = 128 << 20, min 128 << 20;
    }
}
