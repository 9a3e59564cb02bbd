//! Parsing of window definitions and their frames.

use super::cursor::Cursor;
use crate::ast::{Expr, FrameBound, FrameExclusion, FrameUnits, WindowFrame, WindowSpec};
use crate::error::Result;

const UNITS: [(&[&str], FrameUnits); 3] = [
    (&["ROWS"], FrameUnits::Rows),
    (&["RANGE"], FrameUnits::Range),
    (&["GROUPS"], FrameUnits::Groups),
];

const EXCLUSIONS: [(&[&str], FrameExclusion); 4] = [
    (&["EXCLUDE", "NO", "OTHERS"], FrameExclusion::NoOthers),
    (&["EXCLUDE", "CURRENT", "ROW"], FrameExclusion::CurrentRow),
    (&["EXCLUDE", "GROUP"], FrameExclusion::Group),
    (&["EXCLUDE", "TIES"], FrameExclusion::Ties),
];

impl Cursor<'_> {
    /// Parses a window definition with its parentheses.
    pub(super) fn window_spec(&mut self) -> Result<WindowSpec> {
        self.in_parens(|cursor| {
            // Version 0.1 did not reserve these words here.
            let is_name =
                cursor.at_name() || cursor.at_any_word(&["LATERAL", "ANALYZE", "ANALYSE"]);
            let has_base =
                is_name && !cursor.at_any_word(&["PARTITION", "ROWS", "RANGE", "GROUPS"]);
            let base = has_base.then(|| cursor.any_ident()).transpose()?;
            let partition_by = match cursor.eat_words(&["PARTITION", "BY"]) {
                true => cursor.comma_separated(Self::expr)?,
                false => Vec::new(),
            };
            let order_by = cursor.order_by()?;
            let frame = cursor.eat_choice(&UNITS).map(|units| cursor.frame(units)).transpose()?;
            Ok(WindowSpec { base, partition_by, order_by, frame })
        })
    }

    fn frame(&mut self, units: FrameUnits) -> Result<Box<WindowFrame<Expr>>> {
        let has_end = self.eat_word("BETWEEN");
        let (start, mut end) = (self.frame_bound()?, FrameBound::CurrentRow);
        if has_end {
            self.expect_word("AND")?;
            end = self.frame_bound()?;
        }
        let exclusion = self.eat_choice(&EXCLUSIONS).unwrap_or_default();
        Ok(Box::new(WindowFrame { units, start, end, exclusion }))
    }

    fn frame_bound(&mut self) -> Result<FrameBound<Expr>> {
        if self.eat_words(&["CURRENT", "ROW"]) {
            return Ok(FrameBound::CurrentRow);
        }
        let offset = match self.bare_interval()? {
            None if !self.eat_word("UNBOUNDED") => Some(self.expr()?),
            interval => interval,
        };
        if self.eat_word("PRECEDING") {
            return Ok(offset.map_or(FrameBound::UnboundedPreceding, FrameBound::Preceding));
        }
        self.expect_word("FOLLOWING")?;
        Ok(offset.map_or(FrameBound::UnboundedFollowing, FrameBound::Following))
    }
}
