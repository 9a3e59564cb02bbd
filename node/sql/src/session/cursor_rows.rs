//! The position of a cursor, and the rows that it has read from its query.
//!
//! Rows are numbered from 1. Position 0 is before the first row, and the number of rows plus 1 is
//! after the last. A scrollable cursor keeps all rows that it has read. Any other keeps only those
//! ahead of its position.

use std::collections::VecDeque;

use crdb_sql_expr::row_memory;
use crdb_sql_runtime::memory::Account;
use crdb_sqlfront::ast::FetchDirection;
use crdb_value::{Result, Row, SqlError, SqlState};

/// A movement over consecutive rows. It stops early at either end.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Movement {
    pub(super) is_backward: bool,
    pub(super) count: u64,
}

impl Movement {
    const ALL: u64 = u64::MAX;

    fn forward(count: u64) -> Self {
        Self { is_backward: false, count }
    }

    fn backward(count: u64) -> Self {
        Self { is_backward: true, count }
    }
}

/// The outcome of moving a cursor by one row.
pub(super) enum Step {
    Row(Row),
    /// The cursor is now before the first row or after the last.
    End,
    /// The cursor has not moved, because the query's next batch is needed.
    NeedsBatch,
}

/// A cursor's position and its buffered rows.
pub(super) struct CursorRows {
    rows: VecDeque<Row>,
    /// The number of rows that were read from the query.
    read: u64,
    position: u64,
    /// Whether the query has ended.
    pub(super) is_complete: bool,
    is_scrollable: bool,
    bytes: usize,
    memory: Account,
}

impl CursorRows {
    /// Creates a cursor whose first `passed` rows have already gone to the client.
    pub(super) fn new(is_scrollable: bool, passed: u64, memory: Account) -> Self {
        Self {
            rows: VecDeque::new(),
            read: passed,
            position: passed,
            is_complete: false,
            is_scrollable,
            bytes: 0,
            memory,
        }
    }

    /// Adds the next row of the query.
    pub(super) fn push(&mut self, row: Row) -> Result<()> {
        self.bytes += row_memory(&row);
        self.memory.resize_to(self.bytes).map_err(|error| {
            if !self.is_scrollable {
                return error;
            }
            error.with_detail("A SCROLL cursor keeps the rows that it has passed in memory.")
        })?;
        self.rows.push_back(row);
        self.read += 1;
        Ok(())
    }

    /// Whether the cursor is on a row, and not before the first or after the last.
    pub(super) fn is_on_row(&self) -> bool {
        (1..=self.read).contains(&self.position)
    }

    /// Translates a direction into three movements. The rows of the last one are the result.
    pub(super) fn plan(&self, direction: FetchDirection) -> Result<[Movement; 3]> {
        use FetchDirection as D;
        let (stay, all) = (Movement::default(), Movement::ALL);
        let by = |is_backward: bool, count: i64| Movement {
            is_backward: is_backward != (count < 0),
            count: count.unsigned_abs(),
        };
        // Skips all rows of a movement but the last.
        let last_of = |first: Movement, to: Movement| {
            [first, Movement { count: to.count - 1, ..to }, Movement { count: 1, ..to }]
        };
        let movements = match direction {
            _ if repeats_row(direction) && !self.is_on_row() => [stay; 3],
            _ if repeats_row(direction) => last_of(Movement::backward(1), Movement::forward(1)),
            D::Forward(count) => {
                [stay, stay, count.map_or(Movement::forward(all), |n| by(false, n))]
            }
            D::Backward(count) => {
                [stay, stay, count.map_or(Movement::backward(all), |n| by(true, n))]
            }
            D::Relative(count) => last_of(stay, by(false, count)),
            D::Absolute(0) => [Movement::backward(self.position), stay, stay],
            D::Absolute(count @ ..0) => last_of(Movement::forward(all), by(false, count)),
            D::Absolute(row) => match row.unsigned_abs() {
                row if row > self.position => last_of(stay, Movement::forward(row - self.position)),
                row => last_of(Movement::backward(self.position - row + 1), Movement::forward(1)),
            },
        };
        if !self.is_scrollable && movements.iter().any(|it| it.is_backward && it.count > 0) {
            return Err(SqlError::new(
                SqlState::OBJECT_NOT_IN_STATE,
                "cursor can only scan forward",
            )
            .with_hint("Declare it with SCROLL option to enable backward scan."));
        }
        Ok(movements)
    }

    /// Moves by one row.
    pub(super) fn step(&mut self, is_backward: bool) -> Result<Step> {
        self.position = match is_backward {
            true => self.position.saturating_sub(1),
            false if self.position < self.read || self.is_complete => {
                self.position.min(self.read) + 1
            }
            false => return Ok(Step::NeedsBatch),
        };
        let row = if self.is_scrollable {
            let at = self.position.checked_sub(1).and_then(|at| usize::try_from(at).ok());
            at.and_then(|at| self.rows.get(at)).cloned()
        } else {
            let row = self.rows.pop_front();
            self.bytes -= row.as_deref().map_or(0, row_memory);
            self.memory.resize_to(self.bytes)?;
            row
        };
        Ok(row.map_or(Step::End, Step::Row))
    }
}

/// Whether a direction selects the current row again.
pub(super) fn repeats_row(direction: FetchDirection) -> bool {
    use FetchDirection as D;
    matches!(direction, D::Forward(Some(0)) | D::Backward(Some(0)) | D::Relative(0))
}
