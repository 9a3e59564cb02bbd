//! The unfinished queries of a transaction, with the rows that were buffered for them. Their
//! invariants are in `results`.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Weak};

use crdb_kv::Txn;
use crdb_sql_exec::{Cursor, RowBatch};
use crdb_sql_expr::row_memory;
use crdb_sql_runtime::memory::{Account, spill_allowance};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::temp::{RunReader, RunWriter};
use crdb_value::{Result, SqlError};
use parking_lot::Mutex;

/// An open result, shared between its handle and its transaction. `None` once the transaction has
/// ended.
#[derive(Clone, Default)]
pub(super) struct SharedResult(pub(super) Arc<Mutex<Option<OpenResult>>>);

impl fmt::Debug for SharedResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedResult")
    }
}

impl SharedResult {
    /// Keeps the result open when another statement fails, for a rollback to a savepoint.
    pub(super) fn survive_errors(&self) {
        self.0.lock().iter_mut().for_each(|left| left.survives_errors = true);
    }
}

/// A query that is not finished, with any rows that were buffered ahead of the client.
pub(super) struct OpenResult {
    /// The running query, or `None` once all rows are buffered.
    cursor: Option<Cursor>,
    node: Arc<NodeRuntime>,
    held: VecDeque<RowBatch>,
    held_bytes: usize,
    /// The buffered rows that did not fit in memory, which follow `held`.
    spilled: RunReader,
    /// The size in bytes of the batch that was returned last.
    out_bytes: usize,
    memory: Account,
    /// The error that ended the query, reported after the buffered rows.
    failed: Option<SqlError>,
    survives_errors: bool,
}

impl OpenResult {
    pub(super) fn new(cursor: Cursor, node: &Arc<NodeRuntime>, memory: Account) -> Self {
        Self {
            cursor: Some(cursor),
            held: VecDeque::new(),
            held_bytes: 0,
            node: Arc::clone(node),
            spilled: RunReader::default(),
            out_bytes: 0,
            memory,
            failed: None,
            survives_errors: false,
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
        let (mut batch, limits) =
            (RowBatch { rows: Vec::new(), bytes: 0, is_foreign: false }, &self.node.limits);
        while batch.rows.len() < limits.batch_rows
            && batch.bytes < limits.batch_bytes.min(spill_allowance(limits))
            && let Some(entry) = self.spilled.next().await?
        {
            batch.bytes += row_memory(&entry.row);
            batch.rows.push(entry.row);
        }
        if !batch.rows.is_empty() {
            return Ok(Some(batch));
        }
        match (&mut self.cursor, self.failed.take()) {
            (_, Some(error)) => Err(error),
            (Some(cursor), None) => cursor.next(kv).await,
            (None, None) => Ok(None),
        }
    }

    /// Buffers all remaining rows, and returns them as a result that belongs to no transaction.
    pub(super) async fn detach(mut self, kv: &mut Option<Txn>) -> Result<SharedResult> {
        self.buffer_remaining(kv).await;
        match self.failed.take() {
            Some(error) => Err(error),
            None => Ok(SharedResult(Arc::new(Mutex::new(Some(self))))),
        }
    }

    /// Reads and buffers all remaining rows. An error is saved for the caller that fetches them.
    pub(super) async fn buffer_remaining(&mut self, kv: &mut Option<Txn>) {
        let Some(cursor) = self.cursor.take() else { return };
        if let Err(error) = self.buffer(cursor, kv).await {
            (self.held, self.held_bytes) = (VecDeque::new(), 0);
            drop(self.memory.resize_to(self.out_bytes));
            self.failed = Some(error.with_detail(
                "The remaining rows of an open result are buffered when its transaction writes.",
            ));
        }
    }

    /// Buffers rows until the query ends or fails. Returns an error only if there is no room.
    async fn buffer(&mut self, mut cursor: Cursor, kv: &mut Option<Txn>) -> Result<()> {
        let (mut writer, temp) = (RunWriter::default(), Arc::clone(&self.node.temp));
        let failed = loop {
            let batch = match cursor.next(kv).await {
                Ok(Some(batch)) => batch,
                end => break end.err(),
            };
            if writer.is_empty() && self.try_hold(&batch)? {
                self.held.push_back(batch);
                continue;
            }
            if batch.is_foreign {
                return Err(crdb_sql_exec::foreign_spill_error());
            }
            for row in batch.rows {
                writer.push(&temp, 0, &row).await?;
            }
        };
        self.spilled = writer.finish(&temp).await?.into_reader();
        self.failed = failed;
        Ok(())
    }

    /// Reserves memory for a batch, or returns false if it should spill.
    fn try_hold(&mut self, batch: &RowBatch) -> Result<bool> {
        let held = self.held_bytes + batch.bytes;
        let total = held + self.out_bytes;
        if !self.node.temp.is_enabled() || batch.is_foreign {
            self.memory.resize_to(total)?;
        } else if held > self.node.limits.spill_bytes || !self.memory.try_resize_to(total) {
            return Ok(false);
        }
        self.held_bytes = held;
        Ok(true)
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

    /// Closes the results that do not survive the failure of a statement.
    pub(super) fn close_after_error(&self) {
        for shared in self.0.iter().filter_map(Weak::upgrade) {
            let left = shared.lock().take_if(|left| !left.survives_errors);
            drop(left);
        }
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
