//! The free space of the store's file system.

use crate::limits::Limits;
use crate::store_file::StoreDir;

/// A measurement of the store's file system, in bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct DiskSpace {
    pub(crate) total: u64,
    pub(crate) free: u64,
    /// The space that snapshots must leave free. It is gossiped, so that all allocators agree on
    /// when the store is full.
    pub(crate) reserve: u64,
}

impl DiskSpace {
    pub(crate) fn measure(dir: &StoreDir, limits: &Limits) -> rustix::io::Result<Self> {
        let stat = rustix::fs::statvfs(dir.path())?;
        let total = stat.f_frsize.saturating_mul(stat.f_blocks);
        let free = stat.f_frsize.saturating_mul(stat.f_bavail);
        Ok(Self { total, free, reserve: (total / 20).min(limits.disk_reserve_bytes) })
    }
}
