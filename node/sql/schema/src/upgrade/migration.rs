//! The interface of the work that belongs to a step of the cluster version.

use bytes::Bytes;
use crdb_settings::Version;
use crdb_value::Result;
use futures::future::BoxFuture;

/// A rewrite of stored data that a cluster version needs.
///
/// It runs as a job once every node has its version, so no node writes the old format any more. The
/// next step of the finalization waits for it.
pub trait Migration: Send + Sync {
    /// Its version, which must have jobs. A version has one migration at most.
    fn version(&self) -> Version;

    /// Its description in SHOW JOBS.
    fn description(&self) -> &str;

    /// Does a bounded part of the work, from `checkpoint`, which is empty at first. Returns the
    /// next checkpoint, or `None` at the end.
    ///
    /// A part may run again, also on two nodes at once. After an error it is retried.
    fn run_from(&self, checkpoint: Bytes) -> BoxFuture<'_, Result<Option<Bytes>>>;
}
