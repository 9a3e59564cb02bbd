//! The cursors of a session: their lifetimes, and the reading of their queries.
//!
//! A cursor's query runs like any other. If its rows exceed the results buffer, it stays open as a
//! streamed result of the transaction (`results`), which FETCH reads batch by batch.
//!
//! Invariants:
//! 1. A cursor shows the data as of its DECLARE, as any open result does.
//! 2. A cursor whose query still runs belongs to the open transaction. Before a commit, the cursors
//!    WITH HOLD buffer all their rows, and the others are closed after it.
//! 3. The rows of a cursor were either verified by the replay log, or have disabled it. FETCH
//!    therefore needs no replay.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_sql_expr::row_memory;
use crdb_sql_plan::named::CursorDesc;
use crdb_sql_runtime::yield_budget::YieldBudget;
use crdb_value::{Result, Row, SqlError, SqlState};

use super::cursor_rows::{CursorRows, Movement, Step};
use super::open_result::SharedResult;
use super::result_rights::ResultRights;
use super::{CancelFlag, Session};

/// An open cursor.
pub(super) struct OpenCursor {
    pub(super) desc: Arc<CursorDesc>,
    pub(super) rows: CursorRows,
    /// The rows after `rows`, if there may be any.
    pub(super) query: Option<SharedResult>,
    /// The number of savepoints that precede the cursor, or `None` once its transaction has
    /// committed.
    pub(super) savepoints: Option<usize>,
    /// Whether a movement has failed or was interrupted, so that the position is lost.
    pub(super) has_failed: bool,
    /// The privileges that each FETCH checks.
    pub(super) rights: ResultRights,
}

/// The cursors of a session, by name.
#[derive(Default)]
pub(super) struct Cursors(pub(super) BTreeMap<String, OpenCursor>);

pub(super) fn undefined_cursor(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}

fn failed_cursor(name: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, format!("portal \"{name}\" cannot be run"))
}

impl Cursors {
    pub(super) fn get(&mut self, name: &str) -> Result<&mut OpenCursor> {
        self.0.get_mut(name).ok_or_else(|| undefined_cursor(name))
    }

    /// Closes the transaction's cursors that follow at least this number of savepoints.
    pub(super) fn rollback(&mut self, savepoints: usize) {
        self.0.retain(|_, cursor| cursor.savepoints < Some(savepoints));
    }

    /// Records that only this number of savepoints is left.
    pub(super) fn release(&mut self, savepoints: usize) {
        for cursor in self.0.values_mut() {
            cursor.savepoints = cursor.savepoints.min(Some(savepoints));
        }
    }

    /// Closes the cursors of a committed transaction, except those WITH HOLD.
    pub(super) fn commit(&mut self) {
        self.0.retain(|_, cursor| {
            cursor.savepoints.take().is_none() || cursor.desc.is_holdable && !cursor.has_failed
        });
    }
}

impl Session {
    /// Reads the queries of the cursors WITH HOLD to their ends, before their transaction commits.
    pub(super) async fn hold_cursors(&mut self, cancel: &CancelFlag) -> Result<()> {
        let Some(open) = &mut self.txn else { return Ok(()) };
        for (name, cursor) in &mut self.cursors.0 {
            let is_due =
                cursor.desc.is_holdable && cursor.savepoints.is_some() && !cursor.has_failed;
            let Some(shared) = cursor.query.as_mut().filter(|_| is_due) else { continue };
            let query = shared.0.lock().take().ok_or_else(|| failed_cursor(name))?;
            match Box::pin(query.detach(&mut open.kv)).await {
                Ok(detached) => *shared = detached,
                Err(error) => return Err(self.end_retries(error)),
            }
            cancel.check()?;
        }
        Ok(())
    }

    /// Adds the next batch of a cursor's query to its rows.
    async fn read_cursor_batch(&mut self, name: &str, cancel: &CancelFlag) -> Result<()> {
        cancel.check()?;
        let shared = self.cursors.get(name)?.query.clone().ok_or_else(|| failed_cursor(name))?;
        let mut query = shared.0.lock().take().ok_or_else(|| failed_cursor(name))?;
        let batch = match &mut self.txn {
            Some(open) => query.next(&mut open.kv).await,
            None => query.next(&mut None).await,
        };
        let batch = batch.map_err(|error| self.end_retries(error))?;
        let cursor = self.cursors.get(name)?;
        match batch {
            Some(batch) => {
                batch.rows.into_iter().try_for_each(|row| cursor.rows.push(row))?;
                *shared.0.lock() = Some(query);
            }
            None => (cursor.query, cursor.rows.is_complete) = (None, true),
        }
        Ok(())
    }

    /// Moves a cursor, and returns the number of rows that it passed. With `out`, it collects them,
    /// and stops once they fill a batch. `movement` is then what remains to be done.
    pub(super) async fn move_cursor(
        &mut self,
        name: &str,
        movement: &mut Movement,
        mut out: Option<&mut Vec<Row>>,
        cancel: &CancelFlag,
    ) -> Result<u64> {
        if std::mem::replace(&mut self.cursors.get(name)?.has_failed, true) {
            return Err(failed_cursor(name));
        }
        let node = Arc::clone(&self.info.node);
        let mut yield_budget = YieldBudget::new(&node, cancel);
        let (mut passed, mut bytes) = (0, 0);
        while movement.count > 0 && bytes < node.limits.batch_bytes {
            yield_budget.spend().await?;
            match self.cursors.get(name)?.rows.step(movement.is_backward)? {
                Step::NeedsBatch => self.read_cursor_batch(name, cancel).await?,
                Step::End => movement.count = 0,
                Step::Row(row) => {
                    passed += 1;
                    movement.count -= 1;
                    if let Some(out) = &mut out {
                        bytes += row_memory(&row);
                        out.push(row);
                    }
                }
            }
        }
        self.cursors.get(name)?.has_failed = false;
        Ok(passed)
    }
}
