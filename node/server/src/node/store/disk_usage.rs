//! The disk space that the data directory takes, and the loop that measures it.
//!
//! The engine's own figures omit its write-ahead log, preallocated space and files that await
//! deletion, so the files themselves are measured.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use super::ballast;
use super::disk_space::DiskSpace;
use crate::limits::Limits;
use crate::store_file::StoreDir;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// One measurement of the data directory and its file system.
#[derive(Clone, Copy, Default)]
pub(crate) struct DiskUsage {
    /// The allocated bytes of all files, including the ballast and the logs.
    pub(crate) used: u64,
    pub(crate) space: DiskSpace,
    /// The length of the engine's files.
    stored: u64,
}

impl DiskUsage {
    /// Measures the directory, blocking on the disk. Files that vanish meanwhile are skipped.
    pub(crate) fn measure(dir: &StoreDir, limits: &Limits) -> Self {
        let (mut usage, mut seen, engine) = (Self::default(), HashSet::new(), dir.db());
        // Only the node's own directories: the store may be the root of a shared volume.
        let mut left = vec![engine.clone(), dir.logs()];
        left.extend(StoreDir::ballast(dir.path()).parent().map(Path::to_owned));
        while let Some(directory) = left.pop() {
            for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
                let Ok(file) = entry.metadata() else { continue };
                if file.is_dir() {
                    left.push(entry.path());
                } else if file.nlink() == 1 || seen.insert(file.ino()) {
                    usage.used += file.blocks() * BLOCK_BYTES;
                    usage.stored += if directory.starts_with(&engine) { file.len() } else { 0 };
                }
            }
        }
        Self { space: DiskSpace::measure(dir, limits).unwrap_or_default(), ..usage }
    }
}

/// The loop that measures the data directory and resizes its ballast.
pub(crate) struct DiskUsageLoop {
    pub(crate) latest: Arc<Mutex<DiskUsage>>,
    pub(crate) dir: Arc<StoreDir>,
    pub(crate) tracker: TaskTracker,
    pub(crate) limits: Limits,
}

impl DiskUsageLoop {
    pub(crate) async fn run(self) {
        let mut has_warned = false;
        loop {
            let (dir, latest) = (Arc::clone(&self.dir), Arc::clone(&self.latest));
            let limits = self.limits;
            let step = self.tracker.spawn_blocking(move || {
                let usage = DiskUsage::measure(&dir, &limits);
                *latest.lock() = usage;
                adjust_ballast(&StoreDir::ballast(dir.path()), usage, &limits)
            });
            let error = step.await.ok().and_then(Result::err);
            if let Some(error) = error.as_ref().filter(|_| !has_warned) {
                warn!(%error, "cannot resize the ballast file");
            }
            has_warned = error.is_some();
            tokio::time::sleep(limits.disk_usage_interval).await;
        }
    }
}

fn adjust_ballast(path: &Path, usage: DiskUsage, limits: &Limits) -> std::io::Result<()> {
    // A copy of the store may have made the file sparse.
    let allocated = |file: fs::Metadata| file.len().min(file.blocks() * BLOCK_BYTES);
    let current = fs::metadata(path).map_or(0, allocated);
    let size = ballast::next_size(current, usage.stored, usage.space, limits);
    // A total of zero means that the file system could not be measured.
    if size != current && usage.space.total > 0 {
        ballast::resize(path, current, size)?;
        info!(path = %path.display(), bytes = size, "resized the ballast file");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocated_space_counts_and_hard_links_count_once() {
        let temporary = tempfile::tempdir().unwrap();
        let (dir, limits) = (StoreDir::open(temporary.path()).unwrap(), Limits::default());
        fs::create_dir_all(dir.db().join("ingest")).unwrap();
        fs::write(dir.db().join("000004.log"), vec![1; 3 << 20]).unwrap();
        fs::hard_link(dir.db().join("000004.log"), dir.db().join("ingest/link")).unwrap();
        ballast::resize(&StoreDir::ballast(dir.path()), 0, 4 << 20).unwrap();
        let usage = DiskUsage::measure(&dir, &limits);
        assert_eq!((usage.stored, usage.used >> 20), (3 << 20, 7));
    }
}
