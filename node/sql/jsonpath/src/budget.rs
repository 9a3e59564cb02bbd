//! Accounting of steps and memory against the [`Limits`].

use std::cell::Cell;

use crdb_value::{Result, SqlError, SqlState};

use crate::options::Limits;

/// The number of bytes that can be compared or copied in the time of one step.
const BYTES_PER_STEP: usize = 256;

/// The steps and memory that one evaluation has left.
pub(crate) struct Budget {
    limits: Limits,
    steps: Cell<u64>,
    bytes: Cell<usize>,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, steps: Cell::new(limits.steps), bytes: Cell::new(limits.result_bytes) }
    }

    pub(crate) fn steps_left(&self) -> u64 {
        self.steps.get()
    }

    pub(crate) fn spend(&self, steps: usize) -> Result<()> {
        let left = self.steps.get().checked_sub(steps as u64).ok_or_else(|| {
            exceeded(format!("jsonpath evaluation takes more than {} steps", self.limits.steps))
        })?;
        self.steps.set(left);
        Ok(())
    }

    /// Spends the steps for one pass over `bytes`.
    pub(crate) fn scan(&self, bytes: usize) -> Result<()> {
        self.spend(bytes / BYTES_PER_STEP)
    }

    /// Takes memory for the rest of the evaluation.
    pub(crate) fn allocate(&self, bytes: usize) -> Result<()> {
        let left = self.bytes.get().checked_sub(bytes).ok_or_else(|| {
            let limit = self.limits.result_bytes;
            exceeded(format!("jsonpath evaluation needs more than {limit} bytes of memory"))
        })?;
        self.bytes.set(left);
        Ok(())
    }

    /// Returns an empty reservation.
    pub(crate) fn reservation(&self) -> Reservation<'_> {
        Reservation { budget: self, bytes: 0 }
    }
}

fn exceeded(message: String) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT, message)
        .with_hint("Use a more selective path or a smaller document.")
}

/// Memory that returns to the budget on drop.
pub(crate) struct Reservation<'a> {
    budget: &'a Budget,
    bytes: usize,
}

impl Reservation<'_> {
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<()> {
        self.budget.allocate(bytes)?;
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.budget.bytes.update(|left| left + self.bytes);
    }
}
