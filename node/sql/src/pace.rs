//! How a statement that computes for long lets others run.
//!
//! The tasks of all sessions share the threads of their node with much that cannot wait: other
//! sessions, heartbeats, the clock of time limits. So whatever goes over rows counts them here, and
//! gives way once it has computed for a slice of time. That is also when a statement sees that it
//! is cancelled, and when it is dropped because its time is over.
//!
//! ```text
//! for row in rows {
//!     pace.row().await?;      an addition and a comparison per row,
//!     ...                     a look at flag and clock every few rows,
//! }                           a turn of all others after every slice
//! ```
//!
//! Invariants:
//! 1. Between two looks at the clock lie no more than [`STEP_MAX`] rows, and so few of them that
//!    they take a part of a slice if they cost what the ones before did.
//! 2. After `slice_rows` rows others get their turn, whatever the clock says.

use crdb_value::Result;

use crate::activity::CancelFlag;
use crate::limits::Limits;
use crate::node::SqlNode;

/// Most rows between two looks at the clock: a look costs as much as a cheap row or two.
const STEP_MAX: usize = 64;

/// Counts what a statement does, and lets others run in between.
pub(crate) struct Pace<'a> {
    node: &'a SqlNode,
    cancel: &'a CancelFlag,
    slice: Slice,
}

impl<'a> Pace<'a> {
    pub(crate) fn new(node: &'a SqlNode, cancel: &'a CancelFlag) -> Self {
        Self { node, cancel, slice: Slice::begin(node.clock.wall_nanos(), 1) }
    }

    /// Counts a row, or a step of work that takes about as long, and lets others run where a slice
    /// ends. Fails if the statement is to stop.
    #[inline]
    pub(crate) async fn row(&mut self) -> Result<()> {
        if self.slice.spend() { self.look().await } else { Ok(()) }
    }

    #[cold]
    async fn look(&mut self) -> Result<()> {
        self.cancel.check()?;
        if self.slice.look(self.node.clock.wall_nanos(), &self.node.limits) {
            self.node.timer.yield_now().await;
            self.cancel.check()?;
            self.slice = Slice::begin(self.node.clock.wall_nanos(), self.slice.step);
        }
        Ok(())
    }
}

/// How far a statement has come since others had their turn.
#[derive(Debug)]
struct Slice {
    /// Rows so far.
    spent: usize,
    /// At so many of them the clock is looked at.
    look_at: usize,
    /// Rows between two looks.
    step: usize,
    /// When the slice began.
    began: u64,
    /// When the clock was last looked at.
    looked: u64,
}

impl Slice {
    fn begin(now: u64, step: usize) -> Self {
        Self { spent: 0, look_at: step, step, began: now, looked: now }
    }

    /// Counts a row; true when the clock is to be looked at.
    #[inline]
    fn spend(&mut self) -> bool {
        self.spent += 1;
        self.spent >= self.look_at
    }

    /// Takes note of the time. True when the slice is over.
    fn look(&mut self, now: u64, limits: &Limits) -> bool {
        let slice = crdb_keys::nanos(limits.slice);
        // A clock that was set back has nothing to say about the slice: it is over.
        let since = |then| now.checked_sub(then).unwrap_or(u64::MAX);
        self.step = if since(self.looked) < slice / 4 {
            (2 * self.step).min(STEP_MAX).min(limits.slice_rows)
        } else {
            (self.step / 4).max(1)
        };
        self.looked = now;
        self.look_at = (self.spent + self.step).min(limits.slice_rows);
        self.spent >= limits.slice_rows || since(self.began) >= slice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goes over rows of given costs: how long the longest slice was, and how often the clock was
    /// looked at.
    fn longest(costs: impl IntoIterator<Item = u64>) -> (u64, usize) {
        let limits = Limits::default();
        let (mut now, mut longest, mut looks) = (1_000, 0, 0);
        let mut slice = Slice::begin(now, 1);
        for cost in costs {
            if slice.spend() {
                looks += 1;
                if slice.look(now, &limits) {
                    longest = longest.max(now - slice.began);
                    slice = Slice::begin(now, slice.step);
                }
            }
            now += cost;
        }
        (longest.max(now - slice.began), looks)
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
            let (longest, _) = longest(std::iter::repeat_n(cost, 50_000));
            assert!(longest <= most, "{cost} ns a row: {longest} ns");
        }
    }

    #[test]
    fn rows_that_become_dear_are_noticed_after_a_few() {
        let costs = std::iter::repeat_n(20, 100_000).chain(std::iter::repeat_n(1_000_000, 1000));
        let (longest, _) = longest(costs);
        assert!(longest <= 66_000_000, "{longest} ns");
    }

    #[test]
    fn the_clock_is_looked_at_seldom_where_rows_are_cheap() {
        let (_, looks) = longest(std::iter::repeat_n(100, 64_000));
        assert!(looks <= 1_100, "{looks} looks");
    }

    #[test]
    fn a_clock_that_stands_or_goes_back_ends_a_slice_too() {
        let limits = Limits::default();
        let mut slice = Slice::begin(1_000, 1);
        assert!(slice.look(999, &limits), "it went back");
        let mut slice = Slice::begin(1_000, 1);
        let over = (0..limits.slice_rows).filter(|_| slice.spend() && slice.look(1_000, &limits));
        assert_eq!(over.count(), 1);
    }
}
