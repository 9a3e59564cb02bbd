//! Finds the rows in the frame of a row.

use std::ops::Range;

use crdb_sql_expr::{EvalCtx, Expr};
use crdb_sql_plan::physical::Window;
use crdb_sqlfront::ast::{FrameBound, FrameExclusion, FrameUnits};
use crdb_value::{Datum, Decimal, Interval, Result, SqlError, SqlState};

use super::partition::Partition;

/// The positions of a frame's rows, in order. An exclusion cuts a frame into up to three parts.
pub(super) type FrameRows = [Range<usize>; 3];

/// A frame clause whose offsets are evaluated.
pub(super) struct Bounds<'p> {
    window: &'p Window,
    start: FrameBound<Datum>,
    end: FrameBound<Datum>,
}

/// The side of a frame that a bound limits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Start,
    End,
}

fn evaluate_offset(eval: &EvalCtx<'_>, e: &Expr, side: &str) -> Result<Datum> {
    let offset = e.eval(eval, &[])?;
    let is_valid = match &offset {
        Datum::Null => {
            let message = format!("frame {side} offset must not be null");
            return Err(SqlError::new(SqlState::NULL_NOT_ALLOWED, message));
        }
        Datum::Int(value) => *value >= 0,
        Datum::Float(value) => *value >= 0.0,
        Datum::Decimal(value) => *value >= Decimal::zero(),
        Datum::Interval(value) => *value >= Interval::default(),
        _ => false,
    };
    let message = || format!("frame {side} offset must not be negative");
    is_valid
        .then_some(offset)
        .ok_or_else(|| SqlError::new(SqlState::INVALID_FRAME_OFFSET, message()))
}

impl<'p> Bounds<'p> {
    pub(super) fn new(eval: &EvalCtx<'_>, window: &'p Window) -> Result<Self> {
        let start = window.frame.start.try_map(|e| evaluate_offset(eval, e, "starting"))?;
        let end = window.frame.end.try_map(|e| evaluate_offset(eval, e, "ending"))?;
        Ok(Self { window, start, end })
    }

    /// Returns the frame of `row`.
    pub(super) fn rows(
        &self,
        eval: &EvalCtx<'_>,
        partition: &Partition,
        row: usize,
    ) -> Result<FrameRows> {
        let Range { start, end } = self.span(eval, partition, row)?;
        let (excluded, kept) = match self.window.frame.exclusion {
            FrameExclusion::NoOthers => return Ok([start..end, 0..0, 0..0]),
            FrameExclusion::CurrentRow => (row..row + 1, 0..0),
            FrameExclusion::Group => (partition.peers(row), 0..0),
            FrameExclusion::Ties => (partition.peers(row), row..row + 1),
        };
        let parts = [start..excluded.start, kept, excluded.end..end];
        Ok(parts.map(|part| part.start.clamp(start, end)..part.end.clamp(start, end)))
    }

    /// Returns the frame of `row` without its exclusion.
    pub(super) fn span(
        &self,
        eval: &EvalCtx<'_>,
        partition: &Partition,
        row: usize,
    ) -> Result<Range<usize>> {
        let start = self.position(eval, partition, row, Side::Start)?;
        Ok(start..self.position(eval, partition, row, Side::End)?.max(start))
    }

    /// Returns the position of the frame's first row, or the one after its last.
    fn position(
        &self,
        eval: &EvalCtx<'_>,
        partition: &Partition,
        row: usize,
        side: Side,
    ) -> Result<usize> {
        let bound = if side == Side::Start { &self.start } else { &self.end };
        let units = self.window.frame.units;
        let current = if units == FrameUnits::Rows { row } else { partition.group_of(row) };
        let edge = current + usize::from(side == Side::End);
        let count = |offset: &i64| usize::try_from(*offset).unwrap_or(usize::MAX);
        let unit = match bound {
            FrameBound::UnboundedPreceding => 0,
            FrameBound::UnboundedFollowing => usize::MAX,
            FrameBound::CurrentRow => edge,
            FrameBound::Preceding(Datum::Int(offset)) => edge.saturating_sub(count(offset)),
            FrameBound::Following(Datum::Int(offset)) => edge.saturating_add(count(offset)),
            // The offsets of RANGE are never integers, because its keys are widened.
            FrameBound::Preceding(offset) | FrameBound::Following(offset) => {
                let is_preceding = matches!(bound, FrameBound::Preceding(_));
                self.search(eval, partition, current, (offset, is_preceding), side)?
            }
        };
        Ok(match units {
            FrameUnits::Rows => unit.min(partition.len()),
            FrameUnits::Range | FrameUnits::Groups => partition.group_start(unit),
        })
    }

    /// Returns the first group in a RANGE frame, or the one after its last. The frame of a NULL key
    /// ends at its peers, because NULL plus an offset is NULL.
    fn search(
        &self,
        eval: &EvalCtx<'_>,
        partition: &Partition,
        current: usize,
        (offset, is_preceding): (&Datum, bool),
        side: Side,
    ) -> Result<usize> {
        let (groups, window) = (partition.groups(), self.window);
        let (Some(arithmetic), Some(order), Some(group)) =
            (&window.frame.arithmetic, window.keys.last(), groups.get(current))
        else {
            return Err(SqlError::internal("a RANGE frame has no key"));
        };
        let shift = if is_preceding == order.order.descending {
            &arithmetic.add
        } else {
            &arithmetic.subtract
        };
        let bound = shift.eval(eval, &[group.key.clone(), offset.clone()])?;
        // An infinite offset that cancels an infinite key reaches every number.
        let is_cancelled =
            order.order.semantics.is_postgres() && bound.is_nan() && !group.key.is_nan();
        let bound = if is_cancelled { &group.key } else { &bound };
        Ok(groups.partition_point(|group| {
            if is_cancelled && !group.key.is_null() && !group.key.is_nan() {
                return side == Side::End;
            }
            let ordering = order.order.compare(&group.key, bound);
            ordering.is_lt() || (side == Side::End && ordering.is_eq())
        }))
    }
}
