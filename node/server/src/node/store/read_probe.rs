//! Test reads from the store's disk.
//!
//! Real reads would not do: their cost depends on the load, and a node that has shed its leases has
//! none by which to notice its recovery.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Advice, fadvise};
use tokio_util::task::TaskTracker;
use tracing::debug;

use super::disk_health::DiskHealth;
use crate::clock::elapsed;

/// The alignment of the bytes that are evicted before a read; the kernel evicts only whole pages.
const EVICTED_BYTES: u64 = 64 << 10;

/// The loop that times a read of the disk.
pub(crate) struct ReadProbe {
    pub(crate) disk: Arc<DiskHealth>,
    /// The directory of the engine's files.
    pub(crate) directory: PathBuf,
    pub(crate) tracker: TaskTracker,
    pub(crate) interval: Duration,
}

impl ReadProbe {
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(self.interval).await;
            let (disk, directory) = (Arc::clone(&self.disk), self.directory.clone());
            if let Ok(Err(error)) =
                self.tracker.spawn_blocking(move || read(&directory, &disk)).await
            {
                // A compaction may have deleted the file. The engine reports real damage.
                debug!(%error, "a test read failed");
            }
        }
    }
}

/// Reads the end of a table file, which the engine keeps in its own cache, past the page cache.
fn read(directory: &Path, disk: &DiskHealth) -> io::Result<()> {
    let mut paths = fs::read_dir(directory)?.flatten().map(|it| it.path());
    let table = paths.find(|it| it.extension().is_some_and(|it| it == "sst"));
    let file = File::open(table.unwrap_or_else(|| directory.join("CURRENT")))?;
    let last = file.metadata()?.len().saturating_sub(1);
    fadvise(&file, last - last % EVICTED_BYTES, None, Advice::DontNeed)?;
    disk.reads.begin(elapsed());
    let read = file.read_at(&mut [0], last);
    disk.reads.end(elapsed());
    read.map(drop)
}
