//! The limits of the SQL layer: sizes, counts, retries and timeouts.
//!
//! A limit that users see as an error, such as the size of a row, key or list, is a guarantee of
//! the product. Its minimum equals its production value, so randomized tests never change it. The
//! other limits only affect how many steps produce the same result, or whether the client has to
//! retry what the node would otherwise retry itself.

use std::time::Duration;

crdb_settings::limits! {
    /// The limits of a node's SQL layer.
    pub struct Limits {
        /// The bytes of rows that one statement may hold; more spills or fails with 53200. A node
        /// with enough SQL memory raises it, see `memory_divisor`.
        pub memory_bytes: usize = 64 << 20, min 1 << 20;
        /// One statement may hold the node's SQL memory divided by this number.
        pub memory_divisor: usize = 4, min 1;
        /// The bytes that planning one statement may take, if its memory limit is lower.
        pub planning_bytes: usize = 512 << 20, min 512 << 20;
        /// The bytes that planning one statement takes without reserving SQL memory.
        pub uncounted_planning_bytes: usize = 32 << 20, min 4 << 20;
        /// The granularity in bytes in which a statement reserves memory from its node.
        pub memory_step: usize = 64 << 10, min 1;
        /// The bytes of rows beyond which an operator spills even if its statement has room.
        pub spill_bytes: usize = 1 << 30, min 4 << 10;
        /// The bytes that an operator may hold before it spills for lack of room, and that its
        /// blocks may take. It is capped at a 32nd of the statement's limit.
        pub spill_allowance_bytes: usize = 4 << 20, min 32 << 10;
        /// The maximum size of a block in temporary storage, which is the unit of its I/O.
        pub spill_block_bytes: usize = 128 << 10, min 1 << 10;
        /// The number of partitions into which a hash table spills, and of runs in one merge.
        pub spill_fan_out: usize = 32, min 2;
        /// The maximum bytes of a result that are buffered before rows go to the client, unless
        /// `sql.defaults.results_buffer.size` is lower. After that, a conflict fails with 40001.
        pub results_bytes: usize = 64 << 20, min 0;
        /// The maximum stored size of a row, key and value together; more fails with 54000.
        pub row_bytes: usize = 16 << 20, min 16 << 20;
        /// The maximum stored size of a row's key; more fails with 54000. Any valid key can be a
        /// split key.
        pub key_bytes: usize = 4 << 10, min 4 << 10;
        /// The maximum number of columns in a table; more fails with 54011.
        pub columns: usize = 1600, min 1600;
        /// The maximum number of values in an enum; more fails with 54000.
        pub enum_values: usize = 4096, min 64;
        /// The maximum nesting depth of views; more fails with 54001.
        pub view_depth: usize = 64, min 8;
        /// The maximum number of operators above each other in a query; more fails with 54001.
        pub plan_depth: usize = 2000, min 2000;
        /// The maximum nesting depth of statements that run others; more fails with 54001.
        pub statement_depth: usize = 32, min 32;
        /// The total size of the queries that a statement's views expand to; more fails with 54001.
        pub view_bytes: usize = 4 << 20, min 64 << 10;
        /// The subexpressions that the windows of a statement may have in total, counting a named
        /// window once per use; more fails with 54001.
        pub window_terms: usize = 100_000, min 100_000;
        /// The columns that the select lists and FROM items of a statement may have in total; more
        /// fails with 54011.
        pub statement_columns: usize = 1_000_000, min 1_000_000;
        /// The subexpressions that a statement may expand to; more fails with 54001.
        pub statement_terms: usize = 3_000_000, min 3_000_000;
        /// The bytes of large constants that planning computes. Further ones are left to execution.
        pub folded_bytes: usize = 64 << 20, min 64 << 20;
        /// The bytes that the values of one column may take in the keys that a scan's lists expand
        /// to; more fails with 54000.
        pub listed_key_bytes: usize = 256 << 20, min 256 << 20;
        /// The maximum number of grouping sets in a query; more fails with 54001.
        pub grouping_sets: usize = 4096, min 4096;
        /// The maximum number of named prepared statements in a session; more fails with 54000.
        pub prepared_statements: usize = 10_000, min 10_000;
        /// The maximum number of open cursors in a session; more fails with 54000.
        pub cursors: usize = 1000, min 1000;
        /// The maximum number of result columns, set by the wire protocol; more fails with 54011.
        pub result_columns: usize = 32_767, min 32_767;
        /// The maximum nesting depth of records and arrays; more fails with 54000.
        pub record_depth: usize = 4, min 4;
        /// The maximum bytes of text to match against a pattern with look-around or back
        /// references; more fails with 54000. Such a match can take quadratic time and cannot
        /// yield.
        pub backtracking_bytes: usize = 8 << 10, min 64;
        /// The maximum number of steps in one evaluation of a `jsonpath`, or in the non-linear
        /// part of one of PostgreSQL's regular expressions; more fails with 54000. Neither can
        /// yield.
        pub matching_steps: u64 = 200_000_000, min 20_000_000;
        /// The maximum cost of a bcrypt hash; more fails with 54000. Each step doubles its time,
        /// and it cannot yield.
        pub bcrypt_cost: u32 = 14, min 14;
        /// The maximum size of a string, or of the strings of an array, that is ordered by a
        /// language's collation; more fails with 54000. Building its sort key cannot yield.
        pub collated_bytes: usize = 1 << 20, min 1 << 20;
        /// The maximum total size of the values that a list of expressions computes for one row;
        /// more fails with 54000.
        pub computed_bytes: usize = 512 << 20, min 512 << 20;
        /// The maximum size of a string that a function builds; more fails with 54000.
        pub string_bytes: usize = 16 << 20, min 16 << 20;
        /// The maximum total size of the operands of one function or operator; more fails with
        /// 54000. A result is at most a few times larger, so repeated doubling cannot exhaust the
        /// node's memory.
        pub operand_bytes: usize = 32 << 20, min 32 << 20;
        /// The maximum number of point keys that the IN lists of a condition expand to. Further
        /// lists become filters. A single longer list whose length is known only at run time fails
        /// with 54000.
        pub points: usize = 200_000, min 200_000;
        /// The maximum number of values and ranges in the partitions of one table, counting those
        /// of a subpartition once per value of its parents; more fails with 54000.
        pub partition_spans: usize = 4096, min 4096;
        /// The maximum size of one COPY line; more fails with 54000. Binary values double in size
        /// as text.
        pub copy_line_bytes: usize = 48 << 20, min 48 << 20;
        /// The maximum size of the descriptors that one step of a schema change writes; more fails
        /// with 54000.
        pub schema_change_bytes: usize = 8 << 20, min 8 << 20;
        /// The size of the parts in which a restore stores and sends its plan and its descriptors.
        pub catalog_part_bytes: usize = 1 << 20, min 256;
        /// The smallest `range_max_bytes` that a zone configuration may set; less fails with 23514.
        /// Tests of size-based splits lower it.
        pub range_max_bytes_min: u64 = 64 << 20, min 1;

        /// The maximum number of rows in an operator's output batch.
        pub batch_rows: usize = 1024, min 1;
        /// The number of rows that a scan passes to an aggregate at once, small enough to stay in
        /// the CPU caches and in the allocator's thread cache.
        pub aggregate_batch_rows: usize = 64, min 1;
        /// The size in bytes at which an operator's output batch is full.
        pub batch_bytes: usize = 1 << 20, min 1;
        /// The time slice after which a statement yields to other tasks.
        pub time_slice: Duration = Duration::from_millis(1), min Duration::from_millis(1);
        /// The time after which planning starts again on a thread that other tasks do not need.
        pub planning_slice: Duration = Duration::from_millis(20), min Duration::ZERO;
        /// The length of a statement text beyond which it is planned on such a thread at once.
        pub inline_planning_bytes: usize = 32 << 10, min 0;
        /// The number of rows after which a statement yields even if its time slice has not ended.
        pub slice_rows: usize = 10_000, min 1;
        /// The row limit of one scan request.
        pub scan_rows: u64 = 10_000, min 1;
        /// The byte limit of one scan request. The response exceeds it by at most one row.
        pub scan_bytes: u64 = 1 << 20, min 1;
        /// The maximum number of ranges that one scan reads at a time.
        pub scan_ranges: usize = 8, min 1;
        /// The maximum size of the program that a scan pushes down with each request. The gateway
        /// does the work of a larger one.
        pub pushdown_bytes: usize = 16 << 10, min 0;
        /// The number of rows of one response from which a scan judges whether aggregating on the
        /// replicas pays. If more than half of them are returned, it stops doing so.
        pub pushdown_sample_rows: u64 = 2000, min 1;
        /// The row limit of one locking scan request. It is lower because each row costs the
        /// leaseholder a lock and possibly an intent resolution.
        pub lock_rows: u64 = 1000, min 1;
        /// The maximum number of keys in one lookup request.
        pub lookup_keys: usize = 512, min 1;
        /// The maximum number of ranges that a scan which locks all its rows reads at a time.
        pub locking_scan_ranges: usize = 128, min 1;
        /// The time for which the empty ranges of an index that a transaction builds stay in place.
        pub planned_keys_retention: Duration = Duration::from_secs(3600), min Duration::from_secs(600);
        /// The maximum number of rows whose matches a lookup join reads together.
        pub lookup_join_rows: usize = 8192, min 1;
        /// The maximum number of left rows for which a semi, anti or mark join reads its right side
        /// only until each has a match.
        pub first_match_rows: usize = 64, min 1;
        /// The number of rows for each key that such a join looks up in its first pass.
        pub first_pass_rows: u64 = 4, min 1;
        /// The maximum number of rows for each key in a later pass. The last pass has no limit.
        pub pass_rows_max: u64 = 256, min 1;
        /// The number of keys that a lookup join, or of rows that an apply join, reads at least
        /// before it becomes a hash join.
        pub lookup_join_keys_min: usize = 10_000, min 1;
        /// The number of rows that a plan under LIMIT reads at least before another replaces it.
        pub limit_fallback_rows_min: usize = 200, min 1;
        /// The smallest row limit of a scan request to another region under a LIMIT.
        pub remote_scan_rows: u64 = 500, min 1;
        /// The size of the rows of a spilled subquery that one test for membership reads.
        pub spilled_set_page_bytes: usize = 4 << 10, min 64;
        /// The number of keys in the first lookup request, when row sizes are still unknown.
        pub lookup_first_keys: usize = 16, min 1;
        /// The target size of a lookup response, estimated from earlier rows. Larger responses fall
        /// out of the CPU caches before they are decoded.
        pub lookup_bytes: usize = 2 << 20, min 1;
        /// The multiple of `lookup_bytes` at which a lookup is aborted and retried with fewer keys.
        pub lookup_budget_factor: usize = 8, min 1;

        /// The time that a statement or commit waits for the node's expired liveness record to be
        /// renewed before it fails. On a busy machine the record can expire without a network
        /// failure.
        pub liveness_wait: Duration = Duration::from_secs(10), min Duration::ZERO;
        /// The interval between checks of the liveness record during `liveness_wait`.
        pub liveness_poll_interval: Duration = Duration::from_millis(50), min Duration::from_millis(1);
        /// The time that NOWAIT and SKIP LOCKED wait for the session's ended transactions to
        /// release their locks. An unavailable range can delay that for much longer.
        pub release_wait: Duration = Duration::from_secs(2), min Duration::from_secs(2);
        /// The number of automatic retries after conflicts before a statement fails with 40001.
        pub retries: u32 = 10, min 0;
        /// The number of conflicts after which an autocommit write locks everything that it reads.
        pub optimistic_tries: u32 = 3, min 1;
        /// The maximum number of steps in a transaction's replay log. Beyond it, a conflict fails
        /// with 40001.
        pub log_steps: usize = 1000, min 0;
        /// The approximate maximum size of the syntax trees and parameters in the replay log.
        /// Beyond it, a conflict fails with 40001. A cluster setting limits the logged results.
        pub log_bytes: usize = 16 << 20, min 0;

        /// The number of new rows from which a large transaction flushes them at once instead of
        /// checking their keys first.
        pub unchecked_insert_rows: usize = 100, min 20;

        /// The maximum number of rows in each INSERT that a COPY runs.
        pub copy_rows: usize = 500, min 1;
        /// The maximum bytes in each INSERT that a COPY runs, not counting the last row.
        pub copy_bytes: usize = 1 << 20, min 1;
        /// The maximum number of parameters in each multi-row INSERT that a COPY runs.
        pub copy_params: usize = 65_000, min 1;
        /// The number of rows that one transaction of an index backfill or a validation reads.
        /// After a conflict it reads fewer.
        pub backfill_rows: u64 = 1000, min 1;
        /// The size of the problems that an INSPECT lists. Further ones are counted.
        pub inspect_result_bytes: usize = 4 << 20, min 16 << 10;
        /// The time that a transaction of a job waits for a lock before it starts again.
        pub job_lock_timeout: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// The interval at which a running job stores its progress and notices PAUSE and CANCEL.
        pub job_checkpoint_interval: Duration = Duration::from_secs(1), min Duration::from_millis(1);
        /// The interval at which a job that waits for tasks or a destination renews its claim.
        pub job_renewal_interval: Duration = Duration::from_secs(1), min Duration::from_millis(200);
        /// The time after a job's last checkpoint at which another node may adopt the job.
        pub job_claim_timeout: Duration = Duration::from_secs(10), min Duration::from_secs(10);
        /// The number of consecutive failures after which a node stops running a job until it is
        /// adopted again.
        pub job_tries: u32 = 8, min 8;
        /// The time for which the record of a finished job is kept.
        pub job_retention: Duration = Duration::from_secs(14 * 24 * 3600), min Duration::from_secs(3600);
        /// The approximate number of finished jobs whose records are kept.
        pub finished_jobs: u64 = 10_000, min 1000;
        /// The bytes of keys and values after which a task of a backup ends, with a checkpoint. A
        /// task for a regional destination goes on to the end of its range.
        pub backup_task_bytes: u64 = 64 << 20, min 256;
        /// The maximum number of spans, such as ranges or small tables, in one task of a backup,
        /// and of files in one task of `check_files`.
        pub backup_task_spans: usize = 256, min 1;
        /// The number of tasks that one backup gives a node at a time.
        pub backup_tasks_per_node: usize = 2, min 1;
        /// The time that an export waits for an open transaction before it frees its worker and is
        /// tried again later.
        pub backup_lock_timeout: Duration = Duration::from_secs(5), min Duration::from_secs(1);
        /// The time without progress for which a backup retries an unavailable destination, node or
        /// range before it fails.
        pub backup_retry_timeout: Duration = Duration::from_secs(900), min Duration::from_secs(900);
        /// The longest pause between those retries.
        pub backup_retry_pause: Duration = Duration::from_secs(5), min Duration::from_secs(1);
        /// The time after which the protected timestamp of a backup expires if its job has not been
        /// created.
        pub backup_start_timeout: Duration = Duration::from_secs(600), min Duration::from_secs(600);
        /// The time after the end of a backup up to which it follows the counters of sequences. It
        /// must exceed the lag of closed timestamps.
        pub backup_counter_lookahead: Duration = Duration::from_secs(10), min Duration::from_secs(10);
        /// The maximum number of objects that a backup's notice about residency names.
        pub backup_objects_listed: usize = 20, min 20;
        /// The number of chains whose newest backup the cluster remembers. Older chains cannot be
        /// continued.
        pub backup_receipts: usize = 10_000, min 256;
        /// The number of earlier attempts whose ends the receipt of a chain remembers.
        pub backup_receipt_ends: usize = 16, min 4;
        /// The number of times that an incremental backup starts again because another has
        /// continued its chain first.
        pub backup_restarts: u32 = 5, min 2;
        /// The most files of a successor that `PruneBackupSeries` verifies within the call.
        pub prune_inline_files: usize = 8, min 0;
        /// The time for which a finished verification lets `PruneBackupSeries` delete chains.
        pub prune_verification_ttl: Duration = Duration::from_secs(6 * 3600), min Duration::from_secs(3600);
        /// The maximum number of spans in a protected timestamp. More are merged with their gaps.
        pub protection_spans: usize = 64, min 1;
        /// The number of hashes per column from which ANALYZE estimates the distinct values.
        pub statistics_hashes: usize = 1024, min 1024;
        /// The maximum number of rows in the sample for histograms and frequent values.
        pub statistics_sample_rows: usize = 8192, min 8192;
        /// The number of columns of a table that get a histogram and frequent values. Those of
        /// indexes come first.
        pub statistics_columns: usize = 64, min 64;
        /// The maximum number of buckets in a histogram.
        pub statistics_buckets: usize = 64, min 64;
        /// The maximum number of frequent values of a column.
        pub statistics_frequent_values: usize = 32, min 32;
        /// The maximum number of frequent prefixes of an indexed text.
        pub statistics_prefixes: usize = 128, min 128;
        /// The number of changed rows that, together with a fifth of the table, triggers a refresh
        /// of its statistics.
        pub statistics_changed_rows: u64 = 500, min 500;
        /// The number of rows read by one statement that triggers the collection of the statistics
        /// which its tables lack.
        pub statistics_rows_read: u64 = 500, min 500;
        /// The number of operators that the optimizer plans for one statement, after which it
        /// tries no more alternatives.
        pub optimizer_effort: usize = 20_000, min 20_000;
        /// The estimated cost, in rows, from which a statement is planned again for its parameters.
        pub custom_plan_cost: u32 = 500, min 500;
        /// The maximum number of partitions or listed values whose rows a scan merges in order.
        pub merged_spans: usize = 64, min 64;
        /// The maximum number of columns and expressions in an index; more fails with 54011.
        pub index_columns: usize = 32, min 32;
        /// The number of runs of consecutive sequence values that a transaction remembers for a
        /// retry.
        pub sequence_runs: usize = 4096, min 1;
        /// The maximum number of advisory locks that a session holds, not counting exclusive locks
        /// of its transaction; more fails with 54000.
        pub advisory_locks: usize = 1024, min 1024;
        /// The time left for a commit once its session has released all advisory locks. It is
        /// finite, since schema changes wait for the deadline of a commit with an unknown outcome.
        pub advisory_unlocked_deadline: Duration = Duration::from_secs(30), min Duration::from_secs(10);

        /// The number of rows that one batch copies to a new primary key.
        pub rekey_rows: u64 = 4000, min 1;
        /// The bytes that one batch copies to a new primary key. A larger row gets its own batch.
        pub rekey_bytes: u64 = 1 << 20, min 1;
        /// The interval at which a primary key change renews its descriptor to show that it is
        /// alive.
        pub rekey_renew: Duration = Duration::from_secs(5), min Duration::from_millis(1);
        /// The time after which another node takes over a stalled schema change from its gateway.
        pub schema_change_takeover: Duration = Duration::from_secs(20), min Duration::from_secs(10);
        /// The time after which other nodes drop the temporary tables of a node whose liveness
        /// record has expired. Its sessions may survive a shorter network failure.
        pub temporary_schema_grace: Duration = Duration::from_secs(1800), min Duration::from_secs(10);
        /// The number of keys of a dropped table that one batch deletes.
        pub delete_keys: u64 = 1000, min 1;
        /// The number of tasks that a restore runs at once, for each node of the cluster.
        pub restore_tasks_per_node: usize = 2, min 1;
        /// The size of the backup's files for one task of a restore, and for each range that it
        /// creates, as far as their boundaries allow.
        pub restore_piece_bytes: u64 = 32 << 20, min 1;
        /// The maximum number of pieces, such as small indexes, in one task of a restore.
        pub restore_task_pieces: usize = 256, min 1;
        /// The size of the rows that a restore writes in one batch.
        pub restore_batch_bytes: usize = 512 << 10, min 1;
        /// The number of notices that a restore keeps. Further ones are counted.
        pub restore_notices: usize = 100, min 10;
        /// The time for which a task of a restore may write after it has read its job's record.
        /// The job waits this long before it repeats or reverts work.
        pub restore_write_lease: Duration = Duration::from_secs(8), min Duration::from_secs(8);
        /// The number of retained-key records that one round of catalog maintenance checks for
        /// remaining data. Later rounds check the others.
        pub retained_probes: usize = 16, min 1;
        /// The time that a table rewrite waits for one more of its new partitions to reach the
        /// allowed nodes before it fails with 55P03.
        pub placement_wait: Duration = Duration::from_secs(60), min Duration::from_secs(30);
        /// The time that a schema change waits for all nodes to adopt a catalog version, or for
        /// another change of the same object, before it fails with 55P03.
        pub schema_change_wait: Duration = Duration::from_secs(60), min Duration::from_secs(15);
        /// The number of attempts of a schema change that conflicts with other changes before it
        /// fails with 40001.
        pub schema_change_tries: u32 = 100, min 10;
        /// The number of times a schema change batch with an ambiguous result is sent before it
        /// fails with 40003.
        pub schema_change_sends: u32 = 5, min 1;
        /// The maximum size of the descriptors that one transaction writes; more fails with 54000.
        pub schema_txn_bytes: usize = 64 << 20, min 8 << 20;
        /// The number of descriptor ids that a transaction reserves at least. Each further
        /// reservation doubles it.
        pub schema_txn_ids: u64 = 16, min 1;
        /// The time after which a statement that waits for a table lock reads the catalog again.
        pub table_lock_poll_interval: Duration = Duration::from_millis(250), min Duration::from_millis(200);
        /// The interval at which a transaction that waits for the users of a table looks for a
        /// deadlock. It must leave other transactions the time to give way.
        pub table_deadlock_interval: Duration = Duration::from_secs(1), min Duration::from_secs(1);
        /// The initial polling interval while a schema change waits.
        pub schema_change_poll_interval: Duration = Duration::from_millis(20), min Duration::from_millis(1);
        /// The polling interval while a statement waits for an offline table.
        pub offline_poll_interval: Duration = Duration::from_millis(20), min Duration::from_millis(1);
        /// The time for which ALTER TABLE first pauses statements to switch to converted rows.
        /// After that they go on, and it tries again with this much more.
        pub table_pause: Duration = Duration::from_secs(1), min Duration::from_millis(1);
        /// The number of historical catalog versions that are cached.
        pub history_versions: usize = 8, min 1;
        /// The number of attempts to read only the changed descriptors while other changes
        /// interfere. After that, the whole catalog is read.
        pub catalog_delta_reads: u32 = 4, min 0;

        /// The maximum number of external connections of a cluster.
        pub external_connections: usize = 1024, min 1024;
        /// The maximum number of schedules of a cluster.
        pub schedules: usize = 256, min 256;
        /// The default of the time after which a schedule cancels its backup.
        pub schedule_deadline: Duration = Duration::from_secs(24 * 3600), min Duration::from_secs(24 * 3600);
        /// The time after which a schedule retries a backup on request, or the deletion of chains.
        pub schedule_retry_delay: Duration = Duration::from_secs(60), min Duration::from_secs(60);
        /// The time between two checks of a schedule's backups in their destination.
        pub schedule_audit_interval: Duration = Duration::from_secs(300), min Duration::from_secs(1);
        /// The number of its newest chains that a schedule checks in their destination.
        pub schedule_audited_chains: usize = 100, min 100;
        /// The number of audits for which a new gap in the revision history counts as a failure.
        pub schedule_gap_alert_audits: u64 = 12, min 2;
        /// The number of replaced passphrases that a schedule keeps to audit their chains.
        pub schedule_former_passphrases: usize = 16, min 2;
        /// The number of its latest jobs that a schedule remembers.
        pub schedule_jobs: usize = 100, min 100;
        /// The number of chains that a schedule remembers for their deletion. Older ones stay in
        /// the collection, and the schedule reports that.
        pub schedule_chains: usize = 4096, min 4096;

        /// The number of concurrent range status requests. Each unresponsive range takes a full RPC
        /// timeout.
        pub range_status_concurrency: usize = 64, min 1;
        /// The number of events that a zone's residency history keeps. Older ones are dropped and
        /// counted.
        pub residency_events: usize = 64, min 16;
        /// The number of spans per zone that the residency history tracks between checks. Further
        /// spans are recorded as a gap.
        pub residency_marks: usize = 4096, min 64;
        /// The number of most recently removed zones whose residency history is kept.
        pub residency_removed: usize = 64, min 1;
        /// The number of residency records that one request reads or writes.
        pub residency_batch: usize = 16, min 1;
        /// The number of attempts of a conformance check that conflicts with other checks before it
        /// fails with 40001.
        pub residency_tries: usize = 8, min 4;
        /// The maximum number of range ids listed in a violation or an event.
        pub ranges_listed: usize = 8, min 1;
        /// The number of ranges that SCATTER rebalances concurrently.
        pub scatter_concurrency: usize = 4, min 1;
        /// The polling interval while RELOCATE or SCATTER waits for a replica to move.
        pub relocation_poll_interval: Duration = Duration::from_millis(100), min Duration::from_millis(1);
        /// The number of polls without progress after which a replica move counts as stuck.
        pub relocation_polls: u32 = 600, min 10;
        /// The number of meta entries that one request reads.
        pub meta_rows: u64 = 1000, min 1;
        /// The number of locks requested from a range at a time for `crdb_internal.cluster_locks`.
        pub locks_per_request: u64 = 1000, min 1;

        /// The length in bytes to which statement texts are truncated in SHOW QUERIES and similar
        /// lists.
        pub statement_text_bytes: usize = 1000, min 3;
        /// The number of rows of `system.recent_events`.
        pub recent_events: u64 = 250, min 250;
        /// The maximum number of fingerprints with statistics. The least recent ones are evicted.
        pub statement_stats: usize = 2000, min 1;
        /// The number of new usage counters after which a node removes those of dropped objects.
        pub usage_prune_interval: usize = 10_000, min 16;
        /// The length in bytes to which the plan of a fingerprint is truncated.
        pub statement_plan_bytes: usize = 2000, min 0;
        /// The interval at which the plan of a fingerprint is sampled again.
        pub statement_plan_interval: Duration = Duration::from_secs(10), min Duration::ZERO;
        /// The number of times that a login counts its user's sessions while younger logins, which
        /// are about to fail, put it over the connection limit.
        pub connection_limit_checks: usize = 20, min 2;
        /// The length in characters to which a statement is truncated in its audit event.
        pub audit_text_chars: usize = 16 << 10, min 16 << 10;
        /// The maximum length of a statement text whose plan is cached. Longer texts rarely repeat,
        /// and their trees are large.
        pub plan_text_bytes: usize = 4 << 10, min 0;
        /// The total length of the statement texts in each of the plan cache's two generations.
        /// A plan counts as a text of at least a 256th of its size.
        pub plan_cache_bytes: usize = 256 << 10, min 0;
    }
}
