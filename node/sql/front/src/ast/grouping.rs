//! The grouping sets of a GROUP BY.

use std::fmt::{self, Display, Formatter};

/// The structure of a GROUP BY that is more than a list of expressions. The expressions stay in
/// the query's `group_by`, and the numbers here are positions in it.
#[derive(Clone, Debug)]
pub struct Grouping {
    /// `GROUP BY DISTINCT`, which removes duplicate sets.
    pub distinct: bool,
    /// The items of the clause, whose sets are combined as a cross product.
    pub items: Vec<GroupingItem>,
}

/// An item of GROUP BY or of GROUPING SETS.
#[derive(Clone, Debug)]
pub enum GroupingItem {
    /// One set: `a`, `(a, b)` or `()`.
    Set(Vec<usize>),
    /// `ROLLUP (...)`: every prefix of the list.
    Rollup(Vec<Vec<usize>>),
    /// `CUBE (...)`: every subset of the list.
    Cube(Vec<Vec<usize>>),
    /// `GROUPING SETS (...)`: the sets of all items.
    Sets(Vec<GroupingItem>),
}

impl Grouping {
    /// Writes the clause after `GROUP BY`.
    pub(super) fn write(&self, f: &mut Formatter<'_>, keys: &[impl Display]) -> fmt::Result {
        f.write_str(if self.distinct { "DISTINCT " } else { "" })?;
        separated(f, &self.items, |f, item| item.write(f, keys))
    }
}

impl GroupingItem {
    fn write(&self, f: &mut Formatter<'_>, keys: &[impl Display]) -> fmt::Result {
        let set = |f: &mut Formatter<'_>, set: &Vec<usize>| {
            let (open, close) = if set.len() == 1 { ("", "") } else { ("(", ")") };
            f.write_str(open)?;
            separated(f, set, |f, at| keys.get(*at).map_or(Ok(()), |key| key.fmt(f)))?;
            f.write_str(close)
        };
        match self {
            Self::Set(positions) => return set(f, positions),
            Self::Rollup(sets) | Self::Cube(sets) => {
                f.write_str(if matches!(self, Self::Cube(_)) { "CUBE (" } else { "ROLLUP (" })?;
                separated(f, sets, set)?;
            }
            Self::Sets(items) => {
                f.write_str("GROUPING SETS (")?;
                separated(f, items, |f, item| item.write(f, keys))?;
            }
        }
        f.write_str(")")
    }
}

fn separated<T>(
    f: &mut Formatter<'_>,
    items: &[T],
    write: impl Fn(&mut Formatter<'_>, &T) -> fmt::Result,
) -> fmt::Result {
    for (at, item) in items.iter().enumerate() {
        f.write_str(if at > 0 { ", " } else { "" })?;
        write(f, item)?;
    }
    Ok(())
}
