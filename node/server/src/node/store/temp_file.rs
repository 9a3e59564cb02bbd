//! The file to which the statements of a node spill.
//!
//! All statements share one file, so that spilling takes one file descriptor however many runs it
//! writes. The file consists of slots, each for one block.
//!
//! Invariants:
//! 1. The file is unlinked before it holds data, so it vanishes with the process. It is closed when
//!    its last block is dropped, and until then, freed slots are returned to the file system.
//! 2. Every call to the file system runs on a blocking thread, except in `read_blocking`.
//! 3. A write is refused unless it leaves the store's reserve free, and a margin above that.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::{Arc, Weak};

use crdb_sql::{TempBlock, TempStorage};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use super::disk_space::DiskSpace;
use crate::limits::{AllLimits, Limits};
use crate::store_file::StoreDir;

/// The usual block size of file systems. A hole frees only the blocks that it covers entirely.
const PAGE_BYTES: u64 = 4096;

/// Temporary storage in the store's directory.
#[derive(Clone)]
pub(crate) struct FileTempStorage {
    dir: Arc<StoreDir>,
    tracker: TaskTracker,
    limits: Arc<Limits>,
    slot_bytes: u64,
    /// The file, while it has blocks.
    file: Arc<Mutex<Weak<TempFile>>>,
}

impl FileTempStorage {
    pub(crate) fn new(dir: Arc<StoreDir>, tracker: TaskTracker, limits: &AllLimits) -> Self {
        let slot_bytes = (limits.sql.spill_block_bytes as u64).next_multiple_of(PAGE_BYTES);
        Self { dir, tracker, limits: Arc::new(limits.server), slot_bytes, file: Arc::default() }
    }

    fn write_blocking(&self, bytes: &[u8]) -> io::Result<Slot> {
        check_space(DiskSpace::measure(&self.dir, &self.limits)?, bytes.len(), &self.limits)?;
        let file = self.file()?;
        let index = file.slots.lock().allocate();
        let slot = Slot { file, index, length: bytes.len() };
        slot.file.file.write_all_at(bytes, index * self.slot_bytes)?;
        Ok(slot)
    }

    fn file(&self) -> io::Result<Arc<TempFile>> {
        let mut current = self.file.lock();
        if let Some(file) = current.upgrade() {
            return Ok(file);
        }
        let file = Arc::new(TempFile {
            file: create_unlinked(&self.dir.temp())?,
            slot_bytes: self.slot_bytes,
            slots: Mutex::default(),
            tracker: self.tracker.clone(),
            runtime: Handle::current(),
        });
        *current = Arc::downgrade(&file);
        Ok(file)
    }
}

impl TempStorage for FileTempStorage {
    fn write(&self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<Box<dyn TempBlock>>> {
        Box::pin(async move {
            let storage = self.clone();
            let slot =
                self.tracker.spawn_blocking(move || storage.write_blocking(&bytes)).await??;
            let block: Box<dyn TempBlock> = Box::new(FileBlock(Arc::new(slot)));
            Ok(block)
        })
    }
}

/// Fails if writing `bytes` would leave the store too little space.
fn check_space(space: DiskSpace, bytes: usize, limits: &Limits) -> io::Result<()> {
    let kept = space.reserve + limits.temp_margin_bytes.min(space.total / 10);
    if space.free >= kept + bytes as u64 {
        return Ok(());
    }
    let reason = format!("the last {} MiB of the disk are kept for the store", kept >> 20);
    Err(io::Error::new(io::ErrorKind::StorageFull, reason))
}

/// Creates a file in `dir` that only the owner can read and that has no name.
fn create_unlinked(dir: &Path) -> io::Result<File> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    // A process that was killed right after the next step has left an empty file.
    let path = dir.join("spill");
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file =
        OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

struct TempFile {
    file: File,
    slot_bytes: u64,
    slots: Mutex<Slots>,
    tracker: TaskTracker,
    /// The runtime that frees space, since a block may be dropped on any thread.
    runtime: Handle,
}

/// The allocation of a file's slots.
#[derive(Default)]
struct Slots {
    /// The number of slots that were ever used.
    end: u64,
    used: u64,
    /// The unused slots that still take space on the disk.
    released: BTreeSet<u64>,
    /// The unused slots that take none.
    holes: BTreeSet<u64>,
    /// Whether a thread is turning `released` into `holes`.
    is_cleaning: bool,
}

impl Slots {
    fn allocate(&mut self) -> u64 {
        self.used += 1;
        self.released.pop_first().or_else(|| self.holes.pop_first()).unwrap_or_else(|| {
            self.end += 1;
            self.end - 1
        })
    }

    /// Takes adjacent released slots.
    fn take_released(&mut self) -> Option<Range<u64>> {
        let start = self.released.pop_first()?;
        let mut end = start + 1;
        while self.released.remove(&end) {
            end += 1;
        }
        Some(start..end)
    }
}

impl TempFile {
    /// Returns the space of released slots to the file system.
    fn clean(&self) {
        let mut slots = self.slots.lock();
        // An unused file is about to be closed, which is faster.
        while slots.used > 0
            && let Some(range) = slots.take_released()
        {
            parking_lot::MutexGuard::unlocked(&mut slots, || self.punch_hole(&range));
            slots.holes.extend(range);
        }
        slots.is_cleaning = false;
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&self, slots: &Range<u64>) {
        use rustix::fs::{FallocateFlags, fallocate};
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let length = (slots.end - slots.start) * self.slot_bytes;
        if let Err(error) = fallocate(&self.file, flags, slots.start * self.slot_bytes, length) {
            // The slots are reused all the same, and closing the file frees them.
            tracing::debug!(%error, "cannot punch a hole into the temporary file");
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn punch_hole(&self, _slots: &Range<u64>) {}
}

/// A slot in use.
struct Slot {
    file: Arc<TempFile>,
    index: u64,
    length: usize,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut slots = self.file.slots.lock();
        slots.used -= 1;
        slots.released.insert(self.index);
        if !std::mem::replace(&mut slots.is_cleaning, true) {
            drop(slots);
            let file = Arc::clone(&self.file);
            self.file.tracker.spawn_blocking_on(move || file.clean(), &self.file.runtime);
        }
    }
}

/// A block. A read in progress shares its slot, which is not reused before the read ends.
struct FileBlock(Arc<Slot>);

impl TempBlock for FileBlock {
    fn read(&self) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        let slot = Arc::clone(&self.0);
        Box::pin(async move { self.0.file.tracker.spawn_blocking(move || slot.read()).await? })
    }

    fn read_blocking(&self) -> io::Result<Vec<u8>> {
        self.0.read()
    }
}

impl Slot {
    fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.length];
        self.file.file.read_exact_at(&mut bytes, self.index * self.file.slot_bytes)?;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    async fn wait_for_cleaning(tracker: &TaskTracker) {
        tracker.close();
        tracker.wait().await;
        tracker.reopen();
    }

    #[tokio::test]
    async fn blocks_share_a_private_file_without_a_name_that_ends_with_them() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = Arc::new(StoreDir::open(temporary.path()).unwrap());
        let (tracker, mut limits) = (TaskTracker::new(), AllLimits::default());
        (limits.server.disk_reserve_bytes, limits.server.temp_margin_bytes) = (0, 0);
        let storage = FileTempStorage::new(Arc::clone(&dir), tracker.clone(), &limits);
        let (mut blocks, size) = (Vec::new(), limits.sql.spill_block_bytes);
        for byte in 0..8 {
            blocks.push(storage.write(vec![byte; size]).await.unwrap());
        }
        let metadata = || storage.file.lock().upgrade().map(|it| it.file.metadata().unwrap());
        let full = metadata().unwrap();
        assert_eq!((full.mode() & 0o777, full.nlink()), (0o600, 0));
        assert_eq!(dir.temp().metadata().unwrap().mode() & 0o777, 0o700);

        blocks.drain(..6);
        wait_for_cleaning(&tracker).await;
        assert!(cfg!(not(target_os = "linux")) || metadata().unwrap().blocks() < full.blocks() / 2);
        blocks.push(storage.write(vec![9; 3]).await.unwrap());
        assert_eq!(metadata().unwrap().len(), full.len(), "a slot is reused");
        for (block, expected) in blocks.iter().zip([vec![6; size], vec![7; size], vec![9; 3]]) {
            assert!(block.read().await.unwrap() == expected);
        }

        drop(blocks);
        wait_for_cleaning(&tracker).await;
        assert!(metadata().is_none(), "the file is closed");
    }

    #[test]
    fn a_write_leaves_the_reserve_and_the_margin_free() {
        let space = |free| DiskSpace { total: 100 << 30, free, reserve: 5 << 30 };
        check_space(space((6 << 30) + 10), 10, &Limits::default()).unwrap();
        let error = check_space(space((6 << 30) + 9), 10, &Limits::default()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }
}
