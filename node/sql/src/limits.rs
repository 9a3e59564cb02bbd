//! The bounds of the SQL layer: at how many rows, bytes or tries a statement stops, waits, goes on
//! in another request, or is refused.
//!
//! What users meet as a refusal (the size of a row, of a key, of a list) is a promise of the
//! product: its least value is that of production, so that no draw of a test moves it. All others
//! only change in how many steps the same result comes about, or whether the client has to repeat
//! what the node would have repeated itself.

use std::time::Duration;

crdb_settings::limits! {
    /// Bounds of the SQL layer of a node.
    pub struct Limits {
        /// Bytes of rows that one statement may hold; more is 53200. Of a node with more memory for
        /// SQL than a few times that it may hold a part, see `memory_part`.
        pub memory_bytes: usize = 64 << 20, min 1 << 20;
        /// One statement may hold all memory for SQL of its node divided by this.
        pub memory_part: usize = 4, min 1;
        /// Bytes in which a statement takes memory from its node.
        pub memory_step: usize = 64 << 10, min 1;
        /// Bytes of a result that are held back before its first rows go to the client, if
        /// `sql.defaults.results_buffer.size` says no less. After that a conflict is 40001.
        pub results_bytes: usize = 64 << 20, min 0;
        /// Bytes of a row, its key and its value as they are stored; more is 54000.
        pub row_bytes: usize = 16 << 20, min 16 << 20;
        /// Bytes of a row's key as it is stored; more is 54000. Any key can be split at.
        pub key_bytes: usize = 4 << 10, min 4 << 10;
        /// Columns of a table; more is 54011.
        pub columns: usize = 1600, min 1600;
        /// Columns of a result, as many as the wire protocol can count; more is 54011.
        pub result_columns: usize = 32_767, min 32_767;
        /// Records and arrays that may lie inside each other; more is 54000.
        pub record_depth: usize = 4, min 4;
        /// Bytes of a text that a pattern with look-around or back references is matched with; more
        /// is 54000. Such a match may take quadratic time, and cannot give way.
        pub backtracking_bytes: usize = 8 << 10, min 64;
        /// Bytes of a string that a function builds; more is 54000.
        pub string_bytes: usize = 16 << 20, min 16 << 20;
        /// Bytes of the operands of one function or operator; more is 54000. What they build is a
        /// few times that, so that values cannot be doubled again and again until the memory of the
        /// node is gone.
        pub operand_bytes: usize = 32 << 20, min 32 << 20;
        /// Keys that the lists of a condition name together. A further list is tested on the rows;
        /// a list that alone is longer, and whose length is known only when the statement runs, is
        /// 54000.
        pub points: usize = 200_000, min 200_000;
        /// Listed values and ranges of the partitions of one table, those of a subpartition once
        /// for each value of its parents; more is 54000.
        pub partition_spans: usize = 4096, min 4096;
        /// Bytes of one line of a COPY; more is 54000. Bytes are twice as long in text.
        pub copy_line_bytes: usize = 48 << 20, min 48 << 20;
        /// Bytes of the descriptors that one step of a schema change writes; more is 54000.
        pub schema_change_bytes: usize = 8 << 20, min 8 << 20;
        /// The least `range_max_bytes` of a zone configuration; less is 23514. Tests of splits by
        /// size go below.
        pub range_max_bytes_min: u64 = 64 << 20, min 1;

        /// Rows that an operator hands on at once.
        pub batch_rows: usize = 1024, min 1;
        /// Rows that a scan hands to an aggregate at once: so few that they stay in the processor's
        /// caches, and their memory in that of the thread's allocator.
        pub piece_rows: usize = 64, min 1;
        /// Bytes of the rows that an operator makes before it hands them on.
        pub batch_bytes: usize = 1 << 20, min 1;
        /// How long a statement computes before others get their turn.
        pub slice: Duration = Duration::from_millis(1), min Duration::from_millis(1);
        /// Rows that it goes over before they do, however quick it is.
        pub slice_rows: usize = 10_000, min 1;
        /// Rows that one scan request asks for.
        pub scan_rows: u64 = 10_000, min 1;
        /// Bytes that one scan request asks for; its answer has at most one row more.
        pub scan_bytes: u64 = 1 << 20, min 1;
        /// Rows that one scan request of a statement that locks asks for. Fewer: each costs the
        /// leaseholder a lock, and maybe the clean-up of an intent.
        pub lock_rows: u64 = 1000, min 1;
        /// Keys that one request looks up.
        pub lookup_keys: usize = 512, min 1;
        /// Keys that the first request looks up, when nothing is known of the size of the rows.
        pub lookup_first: usize = 16, min 1;
        /// Bytes of rows that one request should find, going by the rows before. Larger answers
        /// leave the processor's caches before they are decoded.
        pub lookup_bytes: usize = 2 << 20, min 1;
        /// How many times `lookup_bytes` a request may find where rows are larger than those
        /// before. Then it is given up, and fewer keys are asked for.
        pub lookup_excess: usize = 8, min 1;

        /// How long a statement or a commit waits for the liveness record of its node to be valid
        /// again before it fails: on a busy machine the record may lapse although nobody is cut
        /// off.
        pub liveness_wait: Duration = Duration::from_secs(10), min Duration::ZERO;
        /// Pause between two looks at the record meanwhile.
        pub liveness_pause: Duration = Duration::from_millis(50), min Duration::from_millis(1);
        /// How often a statement is run again after a conflict before it fails with 40001.
        pub retries: u32 = 10, min 0;
        /// Conflicts after which a write that is alone in its transaction locks all that it reads.
        pub optimistic_tries: u32 = 3, min 1;
        /// Steps of a transaction that may run again by itself; beyond, a conflict is 40001.
        pub log_steps: usize = 1000, min 0;
        /// Bytes of the trees and parameters of these steps, about; beyond, a conflict is 40001.
        /// (What of their answers is kept is a setting of the cluster.)
        pub log_bytes: usize = 16 << 20, min 0;

        /// New rows from which on a large transaction sends them at once instead of looking them
        /// up.
        pub sent_unread_rows: usize = 100, min 20;

        /// Rows of one INSERT of a COPY.
        pub copy_rows: usize = 500, min 1;
        /// Bytes of the rows of one INSERT of a COPY, but for the last row.
        pub copy_bytes: usize = 1 << 20, min 1;
        /// Parameters of one INSERT of a COPY, if it has more rows than one.
        pub copy_params: usize = 65_000, min 1;

        /// Rows that are moved to a new primary key by one batch.
        pub rekey_rows: u64 = 4000, min 1;
        /// Bytes read and written by one such batch; a row that is larger goes alone.
        pub rekey_bytes: u64 = 1 << 20, min 1;
        /// How often the descriptor says that the move goes on.
        pub rekey_renew: Duration = Duration::from_secs(5), min Duration::from_millis(1);
        /// After this long another node takes a schema change over from the gateway that began it.
        pub take_over: Duration = Duration::from_secs(20), min Duration::from_secs(10);
        /// Keys of dropped tables that are deleted by one batch.
        pub delete_keys: u64 = 1000, min 1;
        /// Records of retained keys whose ranges one round of the upkeep asks whether they are
        /// empty; the others are asked by later rounds.
        pub retained_probes: usize = 16, min 1;
        /// How long a rewrite of a table waits for the next of its new partitions to reach the
        /// allowed nodes before it fails with 55P03.
        pub placement_wait: Duration = Duration::from_secs(60), min Duration::from_secs(30);
        /// How long a schema change waits for the nodes to adopt a catalog version, or for another
        /// one of the same object, before it fails with 55P03.
        pub schema_change_wait: Duration = Duration::from_secs(60), min Duration::from_secs(15);
        /// How often a schema change is computed anew after another came first; then 40001.
        pub schema_change_tries: u32 = 100, min 10;
        /// How often a batch of a schema change is sent while its outcome is unknown; then 40003.
        pub schema_change_sends: u32 = 5, min 1;
        /// Pause between the first looks at what a schema change waits for.
        pub schema_change_pause: Duration = Duration::from_millis(20), min Duration::from_millis(1);
        /// Pause before a statement looks again at a table that is offline.
        pub offline_pause: Duration = Duration::from_millis(20), min Duration::from_millis(1);
        /// Versions of the past's catalog that are kept.
        pub past_versions: usize = 8, min 1;

        /// Ranges asked at once. Those that do not answer take as long as a call may take.
        pub ranges_asked: usize = 64, min 1;
        /// Events that the residency history of a zone keeps; older ones are dropped and counted.
        pub residency_events: usize = 64, min 16;
        /// Spans of a zone that it follows between two checks; further ones are a gap in it.
        pub residency_marks: usize = 4096, min 64;
        /// Removed zones whose history is kept, the latest ones.
        pub residency_removed: usize = 64, min 1;
        /// Records of the history that one request reads or writes.
        pub residency_batch: usize = 16, min 1;
        /// Checks that may lose against concurrent ones before the caller gets 40001.
        pub residency_tries: usize = 8, min 4;
        /// Ranges that a violation or an event names.
        pub ranges_named: usize = 8, min 1;
        /// Ranges scattered at once.
        pub scattered_at_once: usize = 4, min 1;
        /// How long a range is left alone between two looks at how far a replica has moved.
        pub relocation_pause: Duration = Duration::from_millis(100), min Duration::from_millis(1);
        /// Such looks that find nothing changed before the move counts as stuck.
        pub relocation_looks: u32 = 600, min 10;
        /// Meta entries read by one request.
        pub meta_rows: u64 = 1000, min 1;
        /// Locks asked of one range at a time.
        pub locks_asked: u64 = 1000, min 1;

        /// Bytes of a statement's text that others are shown; of a longer one its beginning.
        pub shown_bytes: usize = 1000, min 3;
        /// Bytes of a text whose plan is kept: longer ones are rarely sent twice, and their trees
        /// are large.
        pub plan_text_bytes: usize = 4 << 10, min 0;
        /// Bytes of the texts whose plans are kept, in each of two generations; trees and plans
        /// take up to some hundred times that.
        pub plan_cache_bytes: usize = 256 << 10, min 0;
    }
}
