//! The limits on the evaluation of one batch.

crdb_settings::limits! {
    /// The limits at which the evaluation of a batch stops early.
    ///
    /// Only `command_bytes` fails a batch. The others produce a partial response with a resume
    /// span, after at least one key.
    pub struct Limits {
        /// The maximum size of the writes of one batch; a larger batch is rejected. A row may take
        /// 16 MiB, and the rest is for other writes that the gateway sends with it.
        pub command_bytes: usize = 24 << 20, min 24 << 20;
        /// Bytes of keys and values that one batch returns or validates.
        pub response_bytes: u64 = 4 << 20, min 1;
        /// Keys that one scan or validation visits.
        pub scan_keys: u64 = 20_000, min 1;
        /// The work of the scan programs of one batch. An operation on a row costs the row's size
        /// in bytes plus 64.
        pub program_work: u64 = 32 << 20, min 1;
        /// Bytes of groups and aggregate states that the program of one scan holds.
        pub program_bytes: usize = 4 << 20, min 1;
        /// The number of puts from which a batch checks whether the span of their keys is empty,
        /// which saves a lookup per key.
        pub empty_span_puts: usize = 32, min 1;
        /// Conflicting intents that one batch reports.
        pub conflicting_intents: usize = 128, min 1;
        /// Intents that a scan holds in memory at a time.
        pub intent_page: usize = 256, min 1;
        /// Bytes of intents that a scan holds in memory at a time, exceeded by at most one. A scan
        /// that stops has read up to this much in vain.
        pub intent_page_bytes: usize = 128 << 10, min 1;
        /// Bytes of intents that one batch resolves or reverts.
        pub resolve_bytes: usize = 1 << 20, min 1;
        /// Intents that one request resolves or reverts.
        pub resolve_keys: u64 = 10_000, min 1;
        /// Bytes of keys that one range deletion removes, if the request sets a key limit.
        pub delete_range_bytes: usize = 1 << 20, min 1;
        /// Deletions of versions, and of records, in one GC request that sets no limit of its own.
        /// A range deletion counts as one.
        pub gc_versions: u64 = 1_000, min 1;
        /// The number of adjacent versions at which GC uses a range deletion.
        pub gc_range_versions: usize = 64, min 2;
        /// Bytes of keys that one GC request deletes or reports.
        pub gc_bytes: usize = 4 << 20, min 1;
        /// Versions that one GC request reads. Intents and records have a separate budget of the
        /// same size.
        pub gc_read_entries: u64 = 50_000, min 1;
        /// Bytes of versions that one GC request reads, and likewise of intents and records.
        pub gc_read_bytes: usize = 16 << 20, min 1;
        /// Abandoned transaction records that one GC request reports. Each may list many intents.
        pub gc_abandoned: usize = 16, min 1;
    }
}
