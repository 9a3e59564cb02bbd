//! The unfinished queries of a transaction, with the rows that were buffered for them. Their
//! invariants are in `results`.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Weak};

use crdb_kv::Txn;
use crdb_value::{Result, SqlError};
use parking_lot::Mutex;

use crate::exec::{Cursor, RowBatch};
use crate::memory::Account;

/// An open result, shared between its handle and its transaction. `None` once the transaction has
/// ended.
#[derive(Clone, Default)]
pub(super) struct SharedResult(pub(super) Arc<Mutex<Option<OpenResult>>>);

impl fmt::Debug for SharedResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedResult")
    }
}

/// A query that is not finished, with any rows that were buffered ahead of the client.
pub(super) struct OpenResult {
    /// The running query, or `None` once all rows are buffered.
    cursor: Option<Cursor>,
    held: VecDeque<RowBatch>,
    held_bytes: usize,
    /// The size in bytes of the batch that was returned last.
    out_bytes: usize,
    memory: Account,
    /// The error that ended the query, reported after the buffered rows.
    failed: Option<SqlError>,
}

impl OpenResult {
    pub(super) fn new(cursor: Cursor, memory: Account) -> Self {
        Self {
            cursor: Some(cursor),
            held: VecDeque::new(),
            held_bytes: 0,
            out_bytes: 0,
            memory,
            failed: None,
        }
    }

    /// Returns the next batch, whose memory stays reserved until the following call.
    pub(super) async fn next(&mut self, kv: &mut Option<Txn>) -> Result<Option<RowBatch>> {
        let next = self.take(kv).await?;
        self.out_bytes = next.as_ref().map_or(0, |batch| batch.bytes);
        self.memory.resize_to(self.held_bytes + self.out_bytes)?;
        Ok(next)
    }

    async fn take(&mut self, kv: &mut Option<Txn>) -> Result<Option<RowBatch>> {
        if let Some(batch) = self.held.pop_front() {
            self.held_bytes -= batch.bytes;
            return Ok(Some(batch));
        }
        match (&mut self.cursor, self.failed.take()) {
            (_, Some(error)) => Err(error),
            (Some(cursor), None) => cursor.next(kv).await,
            (None, None) => Ok(None),
        }
    }

    /// Reads and buffers all remaining rows. An error is saved for the caller that fetches them.
    pub(super) async fn buffer_remaining(&mut self, kv: &mut Option<Txn>) {
        let Some(mut cursor) = self.cursor.take() else { return };
        let failed = loop {
            match cursor.next(kv).await {
                Ok(None) => return,
                Ok(Some(batch)) => {
                    self.held_bytes += batch.bytes;
                    if let Err(error) = self.memory.resize_to(self.held_bytes + self.out_bytes) {
                        (self.held, self.held_bytes) = (VecDeque::new(), 0);
                        drop(self.memory.resize_to(self.out_bytes));
                        break error.with_detail(
                            "The remaining rows of an open result are buffered when its transaction writes.",
                        );
                    }
                    self.held.push_back(batch);
                }
                Err(error) => break error,
            }
        };
        self.failed = Some(failed);
    }
}

/// The open results of a transaction.
#[derive(Default)]
pub(super) struct OpenResults(pub(super) Vec<Weak<Mutex<Option<OpenResult>>>>);

impl OpenResults {
    pub(super) fn add(&mut self, left: OpenResult) -> SharedResult {
        let shared = SharedResult(Arc::new(Mutex::new(Some(left))));
        self.0.retain(|known| known.strong_count() > 0);
        self.0.push(Arc::downgrade(&shared.0));
        shared
    }

    /// Closes all open results.
    pub(super) fn close(&mut self) {
        for shared in self.0.drain(..).filter_map(|known| known.upgrade()) {
            let left = shared.lock().take();
            drop(left);
        }
    }
}

impl Drop for OpenResults {
    fn drop(&mut self) {
        self.close();
    }
}
