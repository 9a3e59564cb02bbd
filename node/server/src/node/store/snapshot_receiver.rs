//! Writes incoming snapshots to disk, off the store thread, and hands complete ones to the store.

use std::sync::Arc;

use crdb_keys::StoreId;
use crdb_proto::peer::{SnapshotFrame, SnapshotQueue, SnapshotResult};
use crdb_raftstore::{Input, SnapshotError};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::warn;

use super::admission::Admission;
use super::disk_space::DiskSpace;
use super::engine::DiskStore;
use super::inbox::Inbox;
use super::snapshot_burst::SnapshotBurst;
use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::tasks::Tasks;
use crate::store_file::StoreDir;

/// The receiver of all snapshots for the local store.
pub(crate) struct SnapshotReceiver {
    pub(crate) store: DiskStore,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) burst: Arc<SnapshotBurst>,
    pub(crate) dir: Arc<StoreDir>,
    pub(crate) tasks: Tasks,
    pub(crate) limits: Limits,
}

impl SnapshotReceiver {
    /// Fails, with the reason for the sender, if `bytes` more would use the disk's reserve.
    pub(crate) fn check_space(&self, bytes: u64) -> Result<(), String> {
        let space = DiskSpace::measure(&self.dir, &self.limits).map_err(|error| {
            format!("cannot measure the free space of this node's disk: {error}")
        })?;
        check_free_space(bytes, space.free, space.reserve)
    }

    /// Writes a snapshot on a blocking thread as its frames arrive.
    pub(crate) async fn receive(
        self: Arc<Self>,
        from: StoreId,
        queue: SnapshotQueue,
        frames: mpsc::Receiver<SnapshotFrame>,
    ) -> SnapshotResult {
        self.wait_for_compactions().await;
        let receiver = Arc::clone(&self);
        let write = move || receiver.write(from, queue, frames);
        let written = self.tasks.tracker.spawn_blocking_on(write, &self.tasks.main).await;
        let written = written.unwrap_or_else(|error| Err(error.to_string()));
        SnapshotResult { accepted: written.is_ok(), message: written.err().unwrap_or_default() }
    }

    /// Delays a snapshot while the engine has too many level-0 files, but not until its sender
    /// times out: repairing a range is worth a slower store.
    async fn wait_for_compactions(&self) {
        let (engine, limits) = (self.store.engine(), &self.limits);
        let until = Instant::now() + limits.snapshot_stall / 2;
        let lags = || engine.level0_files().is_ok_and(|files| files > limits.snapshot_level0_files);
        let wait = async {
            while lags() && Instant::now() < until {
                tokio::time::sleep(limits.disk_check_interval).await;
            }
        };
        self.tasks.stop.run_until_cancelled(wait).await;
    }

    fn write(
        &self,
        from: StoreId,
        queue: SnapshotQueue,
        mut frames: mpsc::Receiver<SnapshotFrame>,
    ) -> Result<(), String> {
        let opening = frames.blocking_recv().ok_or("the snapshot has no frames")?;
        let header = opening.header.ok_or("the snapshot has no header")?;
        let range = header.range_id;
        let refused = |error: SnapshotError| {
            warn!(range, %from, %error, "rejected an incoming snapshot");
            error.to_string()
        };
        let mut receiver = self.store.receive_snapshot(from, header).map_err(refused)?;
        while let Some(frame) = frames.blocking_recv() {
            std::thread::sleep(self.admission.snapshot_pause(queue, elapsed()));
            self.check_space(frame.encoded_len() as u64)?;
            if receiver.add_frame(&frame).map_err(refused)? {
                break;
            }
        }
        let received = receiver.finish().map_err(refused)?;
        self.burst.extend(elapsed());
        self.inbox.push(Input::Snapshot(Box::new(received)));
        Ok(())
    }
}

fn check_free_space(bytes: u64, free: u64, reserve: u64) -> Result<(), String> {
    if free >= bytes.saturating_add(reserve) {
        return Ok(());
    }
    let mib = |bytes: u64| bytes >> 20;
    Err(format!(
        "the receiver's disk is nearly full: {} MiB are free, {} MiB of them are reserved, and \
         the range needs {} MiB; give the node a larger disk, or add nodes",
        mib(free),
        mib(reserve),
        mib(bytes)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_never_filled() {
        assert_eq!(check_free_space(50 << 20, 100 << 20, 50 << 20), Ok(()));
        let error = check_free_space(51 << 20, 100 << 20, 50 << 20).unwrap_err();
        assert!(error.contains("100 MiB are free, 50 MiB of them are reserved"), "{error}");
        check_free_space(u64::MAX, 100, 1).unwrap_err();
    }
}
