//! Runs: sequences of rows in temporary storage, written once and read in order.
//!
//! Each entry is its length in four bytes, its position and its values. Entries cross the
//! boundaries of blocks, so a row may be of any size.

use std::collections::VecDeque;
use std::sync::Arc;

use crdb_sql_catalog::encoding::{put_varint, take_varint};
use crdb_sql_expr::row_memory;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::codec::{Codec, corrupt};
use super::space::{Block, TempSpace};
use crate::memory::HeldBytes;

const LENGTH_BYTES: usize = size_of::<u32>();

/// A row with a number by which an operator restores the order of its rows.
pub struct Entry {
    pub position: u64,
    pub row: Row,
}

/// A run that is being written. It buffers less than one block.
#[derive(Default)]
pub struct RunWriter {
    blocks: VecDeque<Arc<Block>>,
    buffer: Vec<u8>,
    codec: Codec,
    rows: u64,
    largest_row: usize,
}

impl RunWriter {
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Appends an entry, and returns its encoded size.
    pub async fn push(
        &mut self,
        space: &Arc<TempSpace>,
        position: u64,
        row: &[Datum],
    ) -> Result<usize> {
        let start = self.buffer.len();
        self.buffer.extend([0; LENGTH_BYTES]);
        put_varint(&mut self.buffer, position);
        self.codec.put_values(&mut self.buffer, row);
        let size = self.buffer.len() - start;
        let length = u32::try_from(size - LENGTH_BYTES).map_err(|_| {
            SqlError::new(SqlState::PROGRAM_LIMIT, "a row of more than 4 GiB cannot be spilled")
        })?;
        self.buffer.splice(start..start + LENGTH_BYTES, length.to_le_bytes());
        self.rows += 1;
        self.largest_row = self.largest_row.max(row_memory(row));
        if self.buffer.len() >= space.block_bytes {
            let full = std::mem::take(&mut self.buffer);
            let mut blocks = full.chunks_exact(space.block_bytes);
            for block in &mut blocks {
                self.blocks.push_back(Arc::new(space.write(block.to_vec()).await?));
            }
            self.buffer.reserve_exact(space.block_bytes);
            self.buffer.extend(blocks.remainder());
        }
        Ok(size)
    }

    pub async fn finish(self, space: &Arc<TempSpace>) -> Result<Run> {
        let Self { mut blocks, buffer, codec, rows, largest_row } = self;
        let block_bytes = if blocks.is_empty() { buffer.len() } else { space.block_bytes };
        if !buffer.is_empty() {
            blocks.push_back(Arc::new(space.write(buffer).await?));
        }
        Ok(Run { blocks, codec: Arc::new(codec), rows, reader_bytes: block_bytes + largest_row })
    }
}

/// A complete run. Its clones share their blocks, so it is cloned to be read again.
#[derive(Clone, Default)]
pub struct Run {
    blocks: VecDeque<Arc<Block>>,
    codec: Arc<Codec>,
    /// The number of entries.
    pub rows: u64,
    /// The memory that reading it takes: one block and its largest row.
    pub reader_bytes: usize,
}

impl Run {
    pub fn into_reader(self) -> RunReader {
        RunReader { run: self, buffer: Vec::new(), at: 0 }
    }

    /// Whether a short run has `row`. It is read on the calling thread.
    pub fn contains_blocking(&self, row: &[Datum]) -> Result<bool> {
        let bytes =
            self.blocks.iter().map(|it| it.read_blocking()).collect::<Result<Vec<_>>>()?.concat();
        let mut input = bytes.as_slice();
        for _ in 0..self.rows {
            input = input.get(LENGTH_BYTES..).ok_or_else(corrupt)?;
            take_varint(&mut input)?;
            if self.codec.take_values(&mut input)? == row {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A reader of a run, which drops each block once it has read it.
#[derive(Default)]
pub struct RunReader {
    /// The blocks and the number of entries that remain.
    run: Run,
    buffer: Vec<u8>,
    /// The number of bytes of `buffer` that were consumed.
    at: usize,
}

impl RunReader {
    pub async fn next(&mut self) -> Result<Option<Entry>> {
        let Some(remaining) = self.run.rows.checked_sub(1) else { return Ok(None) };
        self.run.rows = remaining;
        self.fill(LENGTH_BYTES).await?;
        let length = self.unread().first_chunk().ok_or_else(corrupt)?;
        let size = LENGTH_BYTES + u32::from_le_bytes(*length) as usize;
        self.fill(size).await?;
        let mut input = self.unread().get(LENGTH_BYTES..size).ok_or_else(corrupt)?;
        let position = take_varint(&mut input)?;
        let row = self.run.codec.take_values(&mut input)?;
        self.at += size;
        // Do not keep the encoding of a large row beside the row.
        if size > self.unread().len() {
            (self.buffer, self.at) = (self.unread().to_vec(), 0);
        }
        Ok(Some(Entry { position, row }))
    }

    fn unread(&self) -> &[u8] {
        self.buffer.get(self.at..).unwrap_or_default()
    }

    /// Reads blocks until `bytes` are buffered.
    async fn fill(&mut self, bytes: usize) -> Result<()> {
        while self.unread().len() < bytes {
            let block = self.run.blocks.pop_front().ok_or_else(corrupt)?.read().await?;
            self.buffer.drain(..std::mem::take(&mut self.at));
            self.buffer.extend(block);
        }
        Ok(())
    }
}

/// Rows that are read repeatedly: the first in memory, and those that did not fit in a run.
pub struct StoredRows {
    pub in_memory: Vec<Row>,
    pub spilled: Run,
    /// The reservation for `in_memory`.
    pub _held: HeldBytes,
}
