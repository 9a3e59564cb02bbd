//! The accounting of a node's temporary storage.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crdb_sql_catalog::limits::Limits;
use crdb_value::{Result, SqlError, SqlState};

use super::storage::{TempBlock, TempStorage};
use crate::memory::spill_allowance;

/// The use of a node's temporary storage, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TempUsage {
    /// The bytes that are stored now.
    pub current: u64,
    /// The bytes written since the node started.
    pub written: u64,
    /// The bytes read since the node started.
    pub read: u64,
}

/// The temporary storage that all sessions of a node share.
pub struct TempSpace {
    storage: Arc<dyn TempStorage>,
    limit: u64,
    /// The size of a full block.
    pub block_bytes: usize,
    current: AtomicU64,
    written: AtomicU64,
    read: AtomicU64,
}

impl TempSpace {
    pub fn new(storage: Arc<dyn TempStorage>, limit: u64, limits: &Limits) -> Arc<Self> {
        // An operator buffers one block for each partition that it writes or run that it merges.
        let affordable = spill_allowance(limits) / limits.spill_fan_out;
        Arc::new(Self {
            storage,
            limit,
            block_bytes: limits.spill_block_bytes.min(affordable).max(1),
            current: AtomicU64::new(0),
            written: AtomicU64::new(0),
            read: AtomicU64::new(0),
        })
    }

    /// Whether statements may spill.
    pub fn is_enabled(&self) -> bool {
        self.limit > 0
    }

    pub(crate) fn usage(&self) -> TempUsage {
        let [current, written, read] =
            [&self.current, &self.written, &self.read].map(|it| it.load(Ordering::Relaxed));
        TempUsage { current, written, read }
    }

    /// Stores a block. Fails with 53100 at the node's limit, or if the disk is nearly full.
    pub(super) async fn write(self: &Arc<Self>, bytes: Vec<u8>) -> Result<Block> {
        let size = bytes.len() as u64;
        let add = |current: u64| current.checked_add(size).filter(|sum| *sum <= self.limit);
        if self.current.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            return Err(limit_exceeded(self.limit));
        }
        let reservation = Reservation { space: Arc::clone(self), size };
        let stored = self.storage.write(bytes).await.map_err(|error| storage_error(&error))?;
        self.written.fetch_add(size, Ordering::Relaxed);
        Ok(Block { stored, reservation })
    }
}

/// A stored block, which counts towards the node's limit.
pub(super) struct Block {
    stored: Box<dyn TempBlock>,
    reservation: Reservation,
}

impl Block {
    pub(super) async fn read(&self) -> Result<Vec<u8>> {
        self.count_read(self.stored.read().await)
    }

    pub(super) fn read_blocking(&self) -> Result<Vec<u8>> {
        self.count_read(self.stored.read_blocking())
    }

    fn count_read(&self, read: io::Result<Vec<u8>>) -> Result<Vec<u8>> {
        let bytes = read.map_err(|error| storage_error(&error))?;
        self.reservation.space.read.fetch_add(self.reservation.size, Ordering::Relaxed);
        Ok(bytes)
    }
}

struct Reservation {
    space: Arc<TempSpace>,
    size: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.space.current.fetch_sub(self.size, Ordering::Relaxed);
    }
}

fn limit_exceeded(limit: u64) -> SqlError {
    SqlError::new(
        SqlState::DISK_FULL,
        format!("the statements of this node need more than its temporary storage of {limit} bytes"),
    )
    .with_hint(
        "Select fewer rows or columns, or repeat the statement when others have ended; or start the \
         nodes with a larger --max-disk-temp-storage.",
    )
}

fn storage_error(error: &io::Error) -> SqlError {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            let message = format!("could not write to temporary file: {error}");
            SqlError::new(SqlState::DISK_FULL, message).with_hint(
                "Select fewer rows or columns, or run the statement on another node; or free space \
                 on the disk of this node's store.",
            )
        }
        _ => SqlError::new(SqlState("58030"), format!("could not access temporary file: {error}")),
    }
}
