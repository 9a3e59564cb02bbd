//! The windows and frames of window functions.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Expr, Ident, OrderBy};

/// The window of a window function.
#[derive(Clone, Debug)]
pub enum WindowClause {
    /// `OVER w`.
    Named(Ident),
    /// `OVER (...)`.
    Spec(WindowSpec),
}

/// `(PARTITION BY ... ORDER BY ... frame)`.
#[derive(Clone, Debug)]
pub struct WindowSpec {
    /// The named window that this one extends.
    pub base: Option<Ident>,
    /// The partitioning expressions.
    pub partition_by: Vec<Expr>,
    /// The order inside a partition.
    pub order_by: Vec<OrderBy>,
    /// The frame clause.
    pub frame: Option<Box<WindowFrame>>,
}

/// `ROWS BETWEEN start AND end EXCLUDE ...`.
#[derive(Clone, Debug)]
pub struct WindowFrame {
    /// The unit of the offsets.
    pub units: FrameUnits,
    /// The first row of the frame.
    pub start: FrameBound,
    /// The last row of the frame.
    pub end: FrameBound,
    /// The rows that are left out.
    pub exclusion: FrameExclusion,
}

/// The unit of a frame's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameUnits {
    /// A number of rows.
    Rows,
    /// A distance between values of the ORDER BY key.
    Range,
    /// A number of peer groups. Peers are rows with equal ORDER BY keys.
    Groups,
}

/// One end of a frame, with an offset of type `E`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameBound<E = Expr> {
    /// `UNBOUNDED PRECEDING`.
    UnboundedPreceding,
    /// `offset PRECEDING`.
    Preceding(E),
    /// `CURRENT ROW`.
    CurrentRow,
    /// `offset FOLLOWING`.
    Following(E),
    /// `UNBOUNDED FOLLOWING`.
    UnboundedFollowing,
}

impl<E> FrameBound<E> {
    /// Returns the offset, if the bound has one.
    pub fn offset(&self) -> Option<&E> {
        match self {
            Self::Preceding(offset) | Self::Following(offset) => Some(offset),
            _ => None,
        }
    }

    /// Converts the offset.
    pub fn try_map<T, X>(&self, f: impl FnOnce(&E) -> Result<T, X>) -> Result<FrameBound<T>, X> {
        Ok(match self {
            Self::UnboundedPreceding => FrameBound::UnboundedPreceding,
            Self::Preceding(offset) => FrameBound::Preceding(f(offset)?),
            Self::CurrentRow => FrameBound::CurrentRow,
            Self::Following(offset) => FrameBound::Following(f(offset)?),
            Self::UnboundedFollowing => FrameBound::UnboundedFollowing,
        })
    }
}

/// The EXCLUDE clause of a frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FrameExclusion {
    /// Nothing is excluded.
    #[default]
    NoOthers,
    /// The current row is excluded.
    CurrentRow,
    /// The current row and its peers are excluded.
    Group,
    /// The current row's peers are excluded, but not the row itself.
    Ties,
}

impl Display for WindowSpec {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut gap = "";
        if let Some(base) = &self.base {
            write!(f, "{base}")?;
            gap = " ";
        }
        if !self.partition_by.is_empty() {
            write!(f, "{gap}PARTITION BY ")?;
            list(f, &self.partition_by)?;
            gap = " ";
        }
        if !self.order_by.is_empty() {
            write!(f, "{gap}ORDER BY ")?;
            list(f, &self.order_by)?;
            gap = " ";
        }
        match &self.frame {
            None => Ok(()),
            Some(frame) => write!(f, "{gap}{frame}"),
        }
    }
}

impl Display for WindowFrame {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exclusion = match self.exclusion {
            FrameExclusion::NoOthers => "",
            FrameExclusion::CurrentRow => " EXCLUDE CURRENT ROW",
            FrameExclusion::Group => " EXCLUDE GROUP",
            FrameExclusion::Ties => " EXCLUDE TIES",
        };
        write!(f, "{} BETWEEN {} AND {}{exclusion}", self.units, self.start, self.end)
    }
}

impl Display for FrameUnits {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rows => "ROWS",
            Self::Range => "RANGE",
            Self::Groups => "GROUPS",
        })
    }
}

impl Display for FrameBound {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnboundedPreceding => f.write_str("UNBOUNDED PRECEDING"),
            Self::Preceding(offset) => write!(f, "{offset} PRECEDING"),
            Self::CurrentRow => f.write_str("CURRENT ROW"),
            Self::Following(offset) => write!(f, "{offset} FOLLOWING"),
            Self::UnboundedFollowing => f.write_str("UNBOUNDED FOLLOWING"),
        }
    }
}
