//! Analysis of a window's frame clause.

use crdb_sql_expr::Expr;
use crdb_sqlfront::ast::{self, BinaryOp, FrameBound, FrameUnits};
use crdb_value::cast::CastContext;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::raw::{Raw, Typed, lower};
use super::scope::{Clause, Scope};
use crate::physical::{Frame, RangeArithmetic};

pub(super) fn windowing_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::WINDOWING_ERROR, message.into())
}

/// Fails if the kinds of the bounds put the end of the frame before its start.
fn check_bounds(frame: &ast::WindowFrame<ast::Expr>) -> Result<()> {
    use FrameBound::{CurrentRow, Following, Preceding, UnboundedFollowing, UnboundedPreceding};
    Err(windowing_error(match (&frame.start, &frame.end) {
        (UnboundedFollowing, _) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, UnboundedPreceding) => "frame end cannot be UNBOUNDED PRECEDING",
        (CurrentRow, Preceding(_)) => "frame starting from current row cannot have preceding rows",
        (Following(_), Preceding(_) | CurrentRow) => {
            "frame starting from following row cannot have preceding rows"
        }
        _ => return Ok(()),
    }))
}

/// Returns the type to which a RANGE frame widens its key, and the type of its offsets.
fn range_types(order: &[SqlType]) -> Result<(SqlType, SqlType)> {
    use SqlType as T;
    Ok(match order {
        [T::Int2 | T::Int4 | T::Int8 | T::Numeric] => (T::Numeric, T::Numeric),
        [T::Float4 | T::Float8] => (T::Float8, T::Float8),
        [T::Date | T::Timestamp] => (T::Timestamp, T::Interval),
        [T::TimestampTz] => (T::TimestampTz, T::Interval),
        [T::Time | T::Interval] => (T::Interval, T::Interval),
        [other] => {
            return Err(SqlError::unsupported(format!("RANGE with an offset on type {other}")));
        }
        _ => {
            return Err(windowing_error(
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column",
            ));
        }
    })
}

impl Analyzer<'_> {
    /// Analyzes the frame of a window whose ORDER BY keys have the types `order`.
    pub(super) fn frame(
        &mut self,
        frame: &ast::WindowFrame<ast::Expr>,
        order: &[SqlType],
    ) -> Result<Frame> {
        check_bounds(frame)?;
        let ast::WindowFrame { units, exclusion, .. } = *frame;
        if units == FrameUnits::Groups && order.is_empty() {
            return Err(windowing_error("GROUPS mode requires an ORDER BY clause"));
        }
        let has_offset = frame.start.offset().or(frame.end.offset()).is_some();
        let (mut offset_type, mut arithmetic) = (SqlType::Int8, None);
        if units == FrameUnits::Range && has_offset {
            let types = range_types(order)?;
            offset_type = types.1;
            arithmetic = order.first().map(|key| self.range_arithmetic(*key, types)).transpose()?;
        }
        let start = frame.start.try_map(|e| self.frame_offset(e, offset_type))?;
        let end = frame.end.try_map(|e| self.frame_offset(e, offset_type))?;
        Ok(Frame { units, start, end, exclusion, arithmetic })
    }

    fn frame_offset(&mut self, e: &ast::Expr, ty: SqlType) -> Result<Expr> {
        const CLAUSE: &str = "a window frame";
        let typed = self.expr(&mut Scope::default(), e, Clause::Plain(CLAUSE))?;
        let offset = self.coerce(typed, TypeSpec::plain(ty), CastContext::Assignment)?;
        self.lower_uncorrelated(offset, CLAUSE)
    }

    fn range_arithmetic(
        &mut self,
        key: SqlType,
        (wide, offset): (SqlType, SqlType),
    ) -> Result<RangeArithmetic> {
        let column = |at, ty| Typed::new(Raw::Column(at), ty);
        let widen = self.coerce(column(0, key), TypeSpec::plain(wide), CastContext::Explicit)?;
        let mut apply = |op| {
            lower(self.operator(&op, column(0, wide), column(1, offset), ast::Pos::UNKNOWN)?.expr)
        };
        let (add, subtract) = (apply(BinaryOp::Plus)?, apply(BinaryOp::Minus)?);
        Ok(RangeArithmetic { widen: lower(widen)?, add, subtract })
    }
}
