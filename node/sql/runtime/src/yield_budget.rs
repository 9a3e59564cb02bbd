//! Cooperative yielding for statements that compute for a long time.
//!
//! Sessions share the node's threads with work that cannot wait: other sessions, heartbeats and
//! timers. Every loop over rows therefore charges each row to a [`YieldBudget`], which yields after
//! a time slice. That is also when a statement notices a cancellation, and when a timeout can drop
//! it.
//!
//! ```text
//! for row in rows {
//!     yield_budget.spend().await?;    per row: an addition and a comparison
//!     ...                             every few rows: a check of the cancel flag and the clock
//! }                                   after each time slice: a yield
//! ```
//!
//! Invariants:
//! 1. At most `STEP_MAX` rows pass between two clock checks, and few enough that they take only a
//!    fraction of a slice if they cost as much as the previous rows.
//! 2. A statement yields after `slice_rows` rows, whatever the clock says.

use crdb_sql_catalog::limits::Limits;
use crdb_value::Result;

use crate::activity::CancelFlag;
use crate::node::NodeRuntime;

/// The maximum number of rows between clock checks. A check costs as much as one or two cheap rows.
const STEP_MAX: usize = 64;

/// Counts a statement's work and yields to other tasks after each time slice.
pub struct YieldBudget<'a> {
    node: &'a NodeRuntime,
    cancel: &'a CancelFlag,
    slice: Slice,
}

impl<'a> YieldBudget<'a> {
    pub fn new(node: &'a NodeRuntime, cancel: &'a CancelFlag) -> Self {
        Self { node, cancel, slice: Slice::begin(node.clock.wall_nanos(), 1) }
    }

    /// Charges one row or a similar unit of work, and yields if the time slice has ended. Fails if
    /// the statement was cancelled.
    #[inline]
    pub async fn spend(&mut self) -> Result<()> {
        if self.slice.spend() { self.check().await } else { Ok(()) }
    }

    #[cold]
    async fn check(&mut self) -> Result<()> {
        self.cancel.check()?;
        if self.slice.check(self.node.clock.wall_nanos(), &self.node.limits) {
            self.node.timer.yield_now().await;
            self.cancel.check()?;
            self.slice = Slice::begin(self.node.clock.wall_nanos(), self.slice.step);
        }
        Ok(())
    }
}

/// A statement's progress since it last yielded.
#[derive(Debug)]
struct Slice {
    /// The number of rows charged in this slice.
    spent: usize,
    /// The value of `spent` at which the clock is checked next.
    check_at: usize,
    /// The number of rows between clock checks.
    step: usize,
    /// The start of the slice, in nanoseconds.
    began: u64,
    /// The time of the last clock check, in nanoseconds.
    checked: u64,
}

impl Slice {
    fn begin(now: u64, step: usize) -> Self {
        Self { spent: 0, check_at: step, step, began: now, checked: now }
    }

    /// Counts a row, and returns whether the clock should be checked.
    #[inline]
    fn spend(&mut self) -> bool {
        self.spent += 1;
        self.spent >= self.check_at
    }

    /// Adapts the check interval to the elapsed time, and returns whether the slice has ended.
    fn check(&mut self, now: u64, limits: &Limits) -> bool {
        let slice = crdb_keys::nanos(limits.time_slice);
        // If the clock went backwards, end the slice.
        let since = |then| now.checked_sub(then).unwrap_or(u64::MAX);
        self.step = if since(self.checked) < slice / 4 {
            (2 * self.step).min(STEP_MAX).min(limits.slice_rows)
        } else {
            (self.step / 4).max(1)
        };
        self.checked = now;
        self.check_at = (self.spent + self.step).min(limits.slice_rows);
        self.spent >= limits.slice_rows || since(self.began) >= slice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates rows with the given costs. Returns the longest slice and the number of clock
    /// checks.
    fn longest_slice(costs: impl IntoIterator<Item = u64>) -> (u64, usize) {
        let limits = Limits::default();
        let (mut now, mut longest, mut checks) = (1_000, 0, 0);
        let mut slice = Slice::begin(now, 1);
        for cost in costs {
            if slice.spend() {
                checks += 1;
                if slice.check(now, &limits) {
                    longest = longest.max(now - slice.began);
                    slice = Slice::begin(now, slice.step);
                }
            }
            now += cost;
        }
        (longest.max(now - slice.began), checks)
    }

    #[test]
    fn a_slice_is_about_a_millisecond_or_a_row_or_two() {
        for (cost, most) in [
            (20, 1_000_000),
            (1_000, 1_100_000),
            (10_000, 1_400_000),
            (400_000, 2_000_000),
            (20_000_000, 40_000_000),
        ] {
            let (longest, _) = longest_slice(std::iter::repeat_n(cost, 50_000));
            assert!(longest <= most, "{cost} ns a row: {longest} ns");
        }
    }

    #[test]
    fn rows_that_become_dear_are_noticed_after_a_few() {
        let costs = std::iter::repeat_n(20, 100_000).chain(std::iter::repeat_n(1_000_000, 1000));
        let (longest, _) = longest_slice(costs);
        assert!(longest <= 66_000_000, "{longest} ns");
    }

    #[test]
    fn the_clock_is_looked_at_seldom_where_rows_are_cheap() {
        let (_, checks) = longest_slice(std::iter::repeat_n(100, 64_000));
        assert!(checks <= 1_100, "{checks} looks");
    }

    #[test]
    fn a_clock_that_stands_or_goes_back_ends_a_slice_too() {
        let limits = Limits::default();
        let mut slice = Slice::begin(1_000, 1);
        assert!(slice.check(999, &limits), "it went back");
        let mut slice = Slice::begin(1_000, 1);
        let over = (0..limits.slice_rows).filter(|_| slice.spend() && slice.check(1_000, &limits));
        assert_eq!(over.count(), 1);
    }
}
