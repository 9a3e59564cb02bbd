//! Lists the rows in a store by reading its files directly, without contacting a node.

use std::ops::ControlFlow;
use std::path::Path;

use crdb_keys::{Key, Timestamp, layout};
use crdb_rocks::RocksEngine;
use crdb_storage::{Error, Family, Reader as _, mvcc};

/// One committed version of a row.
#[derive(Debug)]
pub struct StoredVersion<'a> {
    /// The key of the row.
    pub key: Key,
    /// The commit timestamp of the version.
    pub timestamp: Timestamp,
    /// The encoded row; `None` if this version deletes it.
    pub value: Option<&'a [u8]>,
}

/// Visits every version of every table row in the data directory `store`, in key order and newest
/// first. A node may be running on it.
///
/// # Errors
/// The directory is not a store, or its files cannot be read.
pub fn visit_versions(
    store: &Path,
    mut visit: impl FnMut(StoredVersion<'_>) -> ControlFlow<()>,
) -> Result<(), Error> {
    let engine = RocksEngine::open_read_only(&store.join(crate::store_file::ENGINE_DIR))?;
    let (start, end) = mvcc::engine_span(&layout::tables_span());
    engine.scan(Family::State, &start, &end, &mut |key, stored| {
        let (key, timestamp) = mvcc::decode_version_key(key)?;
        let value = mvcc::stored_value(&key, stored)?;
        Ok(visit(StoredVersion { key, timestamp, value }))
    })
}
