//! Conversion of windows and their frames.

use sqlparser::ast as sp;

use super::{Converter, Result};
use crate::ast::{
    Expr, FrameBound, FrameExclusion, FrameUnits, WindowClause, WindowFrame, WindowSpec,
};

/// An EXCLUDE clause that the pre-pass removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemovedExclusion {
    pub(crate) exclusion: FrameExclusion,
    /// Whether the pre-pass inserted the name of the base window, by which the clause is found.
    pub(crate) has_stand_in: bool,
}

impl Converter<'_> {
    pub(super) fn window(&mut self, over: sp::WindowType) -> Result<WindowClause> {
        match over {
            sp::WindowType::NamedWindow(name) => Ok(WindowClause::Named(self.ident(name)?)),
            sp::WindowType::WindowSpec(spec) => Ok(WindowClause::Spec(self.window_spec(spec)?)),
        }
    }

    /// Converts a window definition.
    pub(crate) fn window_spec(&mut self, spec: sp::WindowSpec) -> Result<WindowSpec> {
        let sp::WindowSpec { window_name, partition_by, order_by, window_frame } = spec;
        let removed = window_name.as_ref().and_then(|it| self.exclusions.remove(&it.span.start));
        let base = window_name.filter(|_| !removed.is_some_and(|it| it.has_stand_in));
        let exclusion = removed.map(|it| it.exclusion).unwrap_or_default();
        Ok(WindowSpec {
            base: base.map(|name| self.ident(name)).transpose()?,
            partition_by: self.exprs(partition_by)?,
            order_by: self.order_by_exprs(order_by)?,
            frame: window_frame.map(|it| self.frame(it, exclusion).map(Box::new)).transpose()?,
        })
    }

    fn frame(
        &mut self,
        frame: sp::WindowFrame,
        exclusion: FrameExclusion,
    ) -> Result<WindowFrame<Expr>> {
        let sp::WindowFrame { units, start_bound, end_bound } = frame;
        let units = match units {
            sp::WindowFrameUnits::Rows => FrameUnits::Rows,
            sp::WindowFrameUnits::Range => FrameUnits::Range,
            sp::WindowFrameUnits::Groups => FrameUnits::Groups,
        };
        let start = self.frame_bound(start_bound)?;
        let end = self.frame_bound(end_bound.unwrap_or(sp::WindowFrameBound::CurrentRow))?;
        Ok(WindowFrame { units, start, end, exclusion })
    }

    fn frame_bound(&mut self, bound: sp::WindowFrameBound) -> Result<FrameBound<Expr>> {
        Ok(match bound {
            sp::WindowFrameBound::Preceding(None) => FrameBound::UnboundedPreceding,
            sp::WindowFrameBound::Preceding(Some(e)) => FrameBound::Preceding(self.expr(*e)?),
            sp::WindowFrameBound::CurrentRow => FrameBound::CurrentRow,
            sp::WindowFrameBound::Following(Some(e)) => FrameBound::Following(self.expr(*e)?),
            sp::WindowFrameBound::Following(None) => FrameBound::UnboundedFollowing,
        })
    }
}
