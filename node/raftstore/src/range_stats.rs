//! A range's MVCC statistics, which are part of its applied state.
//!
//! Each command carries its change to the statistics and every replica applies it, so a range's
//! size is known without a scan. [`crdb_storage::MvccStats`] defines what is counted.
//!
//! The statistics of a new range are exact, and commands keep them exact. They become estimates
//! when a range splits into two large halves, or when a version without statistics writes to it.
//! The leader then has them recounted:
//!
//! ```text
//! leader     Recount{began: 0} ─▶ log: each replica sums up the changes from here on
//! driver     scans an engine snapshot, page by page, while the range serves
//! leader     Recount{began, base} ─▶ log: statistics = scan result + changes since
//! ```
//!
//! Invariants:
//! 1. Statistics that are marked as exact equal the result of a scan of the applied state.
//! 2. Replicas at the same applied index have equal statistics.

use crdb_keys::Span;
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::{Engine, Family, MvccStats, mvcc};
use prost::Message;

/// The MVCC statistics of a range, and the state of a running recount.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct AppliedStats {
    #[prost(message, required, tag = "1")]
    pub(crate) sums: MvccStats,
    /// Whether `sums` is exact rather than estimated.
    #[prost(bool, tag = "2")]
    pub(crate) exact: bool,
    /// The index of the command that began the running recount; 0 if there is none.
    #[prost(uint64, tag = "3")]
    pub(crate) count_began: u64,
    /// The changes since the recount began.
    #[prost(message, required, tag = "4")]
    pub(crate) since: MvccStats,
}

impl AppliedStats {
    /// Wraps statistics that are known to be exact.
    pub(crate) fn exact(sums: MvccStats) -> Self {
        Self { sums, exact: true, ..Self::default() }
    }

    /// Applies a command's change. `None`, from a version without statistics, turns them into an
    /// estimate.
    pub(crate) fn change(&mut self, change: Option<MvccStats>) {
        match change {
            Some(change) => {
                self.sums += change;
                if self.count_began > 0 {
                    self.since += change;
                }
            }
            None => *self = Self { sums: self.sums, ..Self::default() },
        }
    }

    /// Applies a command that begins or ends a recount.
    pub(crate) fn recount(&mut self, recount: &Recount, index: u64) {
        if recount.began == 0 {
            (self.count_began, self.since) = (index, MvccStats::default());
        } else if recount.began == self.count_began {
            *self = Self::exact(recount.base + self.since);
        }
    }

    /// Divides the statistics at a split: keeps those of the left side and returns those of the
    /// right.
    pub(crate) fn split(&mut self, part: Option<&SplitStats>) -> Self {
        let Some(part) = part else {
            *self = Self { sums: self.sums, ..Self::default() };
            return Self::default();
        };
        let rest = self.sums - part.sums;
        let (left, right) = if part.is_left { (part.sums, rest) } else { (rest, part.sums) };
        // One side was counted. The other is exact only if the total was.
        let (counted, known) = (!part.estimated, !part.estimated && self.exact);
        let exact = if part.is_left { (counted, known) } else { (known, counted) };
        *self = Self { sums: left, exact: exact.0, ..Self::default() };
        Self { sums: right, exact: exact.1, ..Self::default() }
    }

    /// Adds the statistics of a merged range. A running recount is cancelled.
    pub(crate) fn merge(&mut self, right: &Self) {
        let exact = self.exact && right.exact;
        *self = Self { sums: self.sums + right.sums, exact, ..Self::default() };
    }
}

/// The command that begins or ends a recount.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Recount {
    /// Zero to begin a recount; otherwise the index of the command that began the recount to end.
    #[prost(uint64, tag = "1")]
    pub(crate) began: u64,
    /// The scan's result, minus the changes between the start of the recount and the scan's engine
    /// snapshot.
    #[prost(message, required, tag = "2")]
    pub(crate) base: MvccStats,
}

/// The statistics of one side of a split.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct SplitStats {
    #[prost(message, required, tag = "1")]
    pub(crate) sums: MvccStats,
    /// Whether `sums` belongs to the left side.
    #[prost(bool, tag = "2")]
    pub(crate) is_left: bool,
    #[prost(bool, tag = "3")]
    pub(crate) estimated: bool,
}

/// Returns the engine's estimate of the range's size on disk, in bytes.
pub(crate) fn approximate_bytes(
    engine: &impl Engine,
    descriptor: &RangeDescriptor,
) -> Result<u64, crdb_storage::Error> {
    let span = Span::new(descriptor.start_key.clone(), descriptor.end_key.clone());
    let (start, end) = mvcc::engine_span(&span);
    let mut bytes = 0;
    for family in [Family::State, Family::Lock] {
        bytes += engine.approximate_size(family, &start, &end)?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums(val_bytes: i64) -> MvccStats {
        MvccStats { val_bytes, ..MvccStats::default() }
    }

    #[test]
    fn a_recount_includes_concurrent_changes() {
        let mut stats = AppliedStats { sums: sums(7), ..AppliedStats::default() };
        stats.change(Some(sums(1)));
        stats.recount(&Recount::default(), 50);
        stats.change(Some(sums(10)));
        // The engine snapshot is taken here: it has 100, of which 10 were written since the recount
        // began.
        let end = Recount { began: 50, base: sums(100) - sums(10) };
        stats.change(Some(sums(5)));
        assert!(!stats.exact);
        let mut other = stats;
        stats.recount(&end, 60);
        assert_eq!(stats, AppliedStats::exact(sums(105)));
        // Another recount began, or a command wrote without statistics.
        let mut again = other;
        again.recount(&Recount::default(), 55);
        again.recount(&end, 60);
        other.change(None);
        other.recount(&end, 60);
        assert!(!again.exact && !other.exact);
    }

    #[test]
    fn the_sides_of_a_split_are_known_if_one_was_counted_and_the_whole_was_known() {
        let split = |exact, is_left, estimated| {
            let mut left = AppliedStats { exact, ..AppliedStats::exact(sums(10)) };
            let right = left.split(Some(&SplitStats { sums: sums(3), is_left, estimated }));
            let of = |stats: AppliedStats| (stats.sums.val_bytes, stats.exact);
            (of(left), of(right))
        };
        assert_eq!(split(true, true, false), ((3, true), (7, true)));
        assert_eq!(split(true, false, false), ((7, true), (3, true)));
        assert_eq!(split(false, true, false), ((3, true), (7, false)));
        assert_eq!(split(false, false, false), ((7, false), (3, true)));
        assert_eq!(split(true, false, true), ((7, false), (3, false)));
        let mut left = AppliedStats::exact(sums(10));
        assert!(!left.split(None).exact && !left.exact);
    }
}
