//! The ballast file: disk space that an administrator can free to restart a node on a full disk.
//!
//! The node never deletes the file itself, because it would then fill that space too. The file
//! grows with the store, since no recovery needs more space than the store holds. Many small nodes
//! can therefore share a large disk.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rand::Rng as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::disk_space::DiskSpace;
use crate::limits::Limits;

/// The size of an empty store's ballast, and of each write that fills the file.
const STEP_BYTES: usize = 1 << 20;

/// Returns the size that a ballast of `current` bytes should have beside `stored` bytes of data.
pub(super) fn next_size(current: u64, stored: u64, space: DiskSpace, limits: &Limits) -> u64 {
    let of_disk = (space.total / 100).max(limits.ballast_recovery_bytes).min(space.total / 4);
    let cap = of_disk.min(limits.ballast_bytes_max);
    // Powers of two, so that the size changes rarely.
    let of_store = stored.saturating_add(STEP_BYTES as u64).checked_next_power_of_two();
    let wanted = of_store.map_or(cap, |bytes| bytes.min(cap));
    if wanted <= current {
        return if current > cap || current / 2 > wanted { wanted } else { current };
    }
    // A ballast that was deleted must not take back the space that it has just freed.
    let left = space.free.saturating_sub(wanted - current);
    if left >= wanted.max(space.total / 10) { wanted } else { current }
}

/// Changes the ballast from `current` to `size` allocated bytes. A failure leaves the old size.
pub(super) fn resize(path: &Path, current: u64, size: u64) -> io::Result<()> {
    // Not `create_dir_all`, which would bring back a data directory that was removed.
    match path.parent().map_or(Ok(()), fs::create_dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    if size <= current {
        return file.set_len(size);
    }
    let allocated = match fallocate(&file, FallocateFlags::empty(), 0, size) {
        Err(Errno::OPNOTSUPP) => fill(&file, current, size),
        result => result.map_err(io::Error::from),
    };
    allocated.or_else(|error| file.set_len(current).and(Err(error)))
}

/// Writes random bytes, which a compressing file system has to store too.
fn fill(file: &File, from: u64, to: u64) -> io::Result<()> {
    let (mut random, mut block) = (StdRng::seed_from_u64(from), vec![0; STEP_BYTES]);
    for offset in (from..to).step_by(STEP_BYTES) {
        block.truncate(usize::try_from(to - offset).unwrap_or(STEP_BYTES));
        random.fill_bytes(&mut block);
        file.write_all_at(&block, offset)?;
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    /// All sizes are in MiB.
    fn next(current: u64, stored: u64, free: u64, total: u64) -> u64 {
        let space = DiskSpace { total: total << 20, free: free << 20, reserve: 0 };
        next_size(current << 20, stored << 20, space, &Limits::default()) >> 20
    }

    #[test]
    fn the_size_follows_the_store_up_to_a_share_of_the_disk() {
        assert_eq!(next(0, 0, 400_000, 500_000), 1);
        assert_eq!(next(1, 20, 400_000, 500_000), 32);
        assert_eq!(next(32, 9_000, 400_000, 500_000), 1_024);
        assert_eq!(next(32, 9_000, 40_000, 50_000), 500);
        assert_eq!(next(32, 2_000, 8_000, 10_000), 256);
        assert_eq!(next(32, 100, 300, 400), 100);
        // It shrinks only after a large change.
        assert_eq!(next(64, 20, 8_000, 10_000), 64);
        assert_eq!(next(64, 10, 8_000, 10_000), 16);
    }

    #[test]
    fn it_grows_only_into_ample_space_and_stays_when_the_disk_fills() {
        assert_eq!(next(0, 9_000, 1_255, 10_000), 0);
        assert_eq!(next(0, 9_000, 1_256, 10_000), 256);
        assert_eq!(next(0, 700, 300, 1_024), 0);
        assert_eq!(next(256, 9_700, 0, 10_000), 256);
    }

    #[test]
    fn the_file_is_allocated_with_and_without_fallocate() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("auxiliary/ballast");
        let check = |size| {
            let file = fs::metadata(&path).unwrap();
            assert!(file.len() == size && file.blocks() * 512 >= size, "{file:?}");
        };
        resize(&path, 0, 2 << 20).unwrap();
        check(2 << 20);
        resize(&path, 2 << 20, 1 << 20).unwrap();
        check(1 << 20);
        fill(&File::options().write(true).open(&path).unwrap(), 1 << 20, 2_500_000).unwrap();
        check(2_500_000);
        resize(&dir.path().join("removed/auxiliary/ballast"), 0, 1).unwrap_err();
    }
}
