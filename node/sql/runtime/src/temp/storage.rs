//! The interface of temporary storage, and its implementation in memory.

use std::io;

use futures::future::{BoxFuture, ready};

/// A node's temporary storage. Its futures must not block, and may be dropped at any time.
pub trait TempStorage: Send + Sync {
    /// Stores a block of at most `Limits::spill_block_bytes`. Fails with
    /// [`io::ErrorKind::StorageFull`] if the disk cannot spare the space.
    fn write(&self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<Box<dyn TempBlock>>>;
}

/// A stored block. Dropping it frees its space, and must not block.
pub trait TempBlock: Send + Sync {
    /// Returns the bytes that were written.
    fn read(&self) -> BoxFuture<'_, io::Result<Vec<u8>>>;

    /// Like [`Self::read`], for the small blocks that an expression needs, since it cannot wait.
    fn read_blocking(&self) -> io::Result<Vec<u8>>;
}

/// Temporary storage in memory, for tests and simulations.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryTempStorage;

impl TempStorage for MemoryTempStorage {
    fn write(&self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<Box<dyn TempBlock>>> {
        let block: Box<dyn TempBlock> = Box::new(MemoryBlock(bytes));
        Box::pin(ready(Ok(block)))
    }
}

struct MemoryBlock(Vec<u8>);

impl TempBlock for MemoryBlock {
    fn read(&self) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        Box::pin(ready(Ok(self.0.clone())))
    }

    fn read_blocking(&self) -> io::Result<Vec<u8>> {
        Ok(self.0.clone())
    }
}
