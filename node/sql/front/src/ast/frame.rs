//! The frame clause of a window, with offsets of type `E`.

use std::fmt::{self, Display, Formatter};

/// `ROWS BETWEEN start AND end EXCLUDE ...`.
#[derive(Clone, Debug)]
pub struct WindowFrame<E> {
    /// The unit of the offsets.
    pub units: FrameUnits,
    /// The first row of the frame.
    pub start: FrameBound<E>,
    /// The last row of the frame.
    pub end: FrameBound<E>,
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

/// One end of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameBound<E> {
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

impl<E: Display> Display for WindowFrame<E> {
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

impl<E: Display> Display for FrameBound<E> {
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
