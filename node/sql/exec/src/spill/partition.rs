//! The division of rows into runs by the hash of their keys.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{Run, RunWriter};
use crdb_value::{Datum, Result, SqlError};

use crate::ExecCtx;

/// The rows whose keys hash to one partition, in the order of their arrival.
pub(crate) struct Partition {
    pub(crate) run: Run,
    /// The number of times that its rows have been partitioned.
    pub(crate) depth: u32,
}

/// Writes rows to `spill_fan_out` partitions. Equal keys at the same depth get the same partition.
pub(crate) struct Partitioner {
    depth: u32,
    writers: Vec<RunWriter>,
    _buffers: HeldBytes,
}

impl Partitioner {
    /// Creates a partitioner for rows that have been partitioned `depth` times before.
    pub(crate) fn new(ctx: &mut ExecCtx<'_>, depth: u32) -> Result<Self> {
        let (fan_out, mut buffers) = (ctx.limits.spill_fan_out, HeldBytes::default());
        ctx.hold(&mut buffers, fan_out * ctx.info.node.temp.block_bytes)?;
        let writers = std::iter::repeat_with(RunWriter::default).take(fan_out).collect();
        Ok(Self { depth: depth + 1, writers, _buffers: buffers })
    }

    /// Returns the number of the partition for a key.
    pub(crate) fn choose<'k>(&self, key: impl IntoIterator<Item = &'k Datum>) -> usize {
        // Each depth has its own hash function, which separates the keys that the last did not.
        let mut hasher = DefaultHasher::new();
        self.depth.hash(&mut hasher);
        key.into_iter().for_each(|value| value.hash(&mut hasher));
        usize::try_from(hasher.finish() % self.writers.len() as u64).unwrap_or_default()
    }

    pub(crate) async fn push(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        partition: usize,
        position: u64,
        row: &[Datum],
    ) -> Result<()> {
        let writer = self.writers.get_mut(partition);
        let writer = writer.ok_or_else(|| SqlError::internal("a row has no partition"))?;
        ctx.spill(writer, position, row).await.map(drop)
    }

    /// Returns all partitions by number, including the empty ones.
    pub(crate) async fn finish(self, ctx: &mut ExecCtx<'_>) -> Result<Vec<Partition>> {
        let mut partitions = Vec::with_capacity(self.writers.len());
        for writer in self.writers {
            partitions.push(Partition { run: ctx.finish_run(writer).await?, depth: self.depth });
        }
        Ok(partitions)
    }
}
