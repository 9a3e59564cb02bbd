//! The exchange of the transaction and of result batches between a session and its cursor. The
//! protocol is described in `cursor`.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use crdb_kv::Txn;
use crdb_value::{Result, Row, SqlError};
use parking_lot::Mutex;

/// A batch of result rows with their size in bytes.
pub struct RowBatch {
    pub rows: Vec<Row>,
    pub bytes: usize,
}

/// The slot through which a session and its cursor exchange the transaction and result batches.
#[derive(Default)]
pub(super) struct TxnSlot {
    pub(super) txn: Mutex<Option<Txn>>,
    pub(super) batch: Mutex<Option<RowBatch>>,
}

/// A cursor's handle on the session's transaction, which it takes from the slot on first use.
pub(super) struct BorrowedTxn {
    txn: Option<Txn>,
    slot: Arc<TxnSlot>,
}

impl BorrowedTxn {
    pub(super) fn new(slot: &Arc<TxnSlot>) -> Self {
        Self { txn: None, slot: Arc::clone(slot) }
    }

    pub(super) fn txn(&mut self) -> Result<&mut Txn> {
        if self.txn.is_none() {
            self.txn = self.slot.txn.lock().take();
        }
        self.txn.as_mut().ok_or_else(|| SqlError::internal("a cursor ran without a transaction"))
    }

    fn return_txn(&mut self) {
        if let Some(txn) = self.txn.take() {
            *self.slot.txn.lock() = Some(txn);
        }
    }

    /// Publishes a batch and pauses until the caller asks for the next one.
    pub(super) async fn yield_batch(&mut self, batch: RowBatch) {
        self.return_txn();
        *self.slot.batch.lock() = Some(batch);
        let mut stopped = false;
        // No waker is needed: the next call of `Cursor::next` polls again.
        let asked = |_: &mut Context<'_>| match std::mem::replace(&mut stopped, true) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        };
        poll_fn(asked).await;
    }
}

impl Drop for BorrowedTxn {
    fn drop(&mut self) {
        self.return_txn();
    }
}
