//! Range merges: their replicated records, and what a descriptor proves about them.
//!
//! The left range takes over the data of its right neighbour in place, so both must be on the same
//! stores. Only the log of the left range decides whether a merge happens.
//!
//! ```text
//! right   stops serving ─ Freeze{left at generation g, T} ─▶ log ─▶ applied, synced
//!                                                                      │ each tick
//! left    FreezeReport from every store ◀──────────────────────────────┘
//!           ├─ latch all ─ Merge ─▶ log ─▶ wider descriptor; the right replica is deleted
//!           └─ merge_timeout ─ Describe ─▶ log ─▶ generation g + 1
//! right   sees a left neighbour beyond generation g ─ Thaw ─▶ log ─▶ serves again
//! ```
//!
//! A frozen range still elects leaders and acquires leases, so that it can thaw, but it serves
//! nothing under them. `replica::freeze` is the right side, `replica::merge` the left side, and
//! `merged` the store's part.
//!
//! Invariants:
//! 1. A merge takes effect only at generation g, and a range thaws only on proof that its left
//!    neighbour is beyond g without having merged it. So a range is never both merged and thawed.
//! 2. A merge is proposed only after every store has reported, so every replica that applies it
//!    finds the right range's final data. A reported replica stays until the merge is decided.
//! 3. The right range served and closed nothing above T. The left one writes its keys only above T.
//! 4. Each descriptor that holds a key has a higher generation than the earlier ones that held it.
//! 5. The id of a range that was merged away is never used again.

use crdb_proto::kv::{self, RangeDescriptor};
use prost::Message;

use crate::range_stats::AppliedStats;

/// The command that freezes a range, and its record in the applied state.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Freeze {
    /// The range to merge into, at the only generation at which it may do so.
    #[prost(message, required, tag = "1")]
    pub(crate) left: RangeDescriptor,
    /// The generation of the range to freeze.
    #[prost(uint64, tag = "2")]
    pub(crate) generation: u64,
    /// T, an upper bound on the timestamps that the range has read, written or closed.
    #[prost(message, required, tag = "3")]
    pub(crate) at: kv::Timestamp,
    /// Unreplicated locks.
    #[prost(message, repeated, tag = "4")]
    pub(crate) locks: Vec<kv::LockInfo>,
}

/// The command by which a range takes over its frozen right neighbour.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Merge {
    /// The descriptor of the left range after the merge.
    #[prost(message, required, tag = "1")]
    pub(crate) merged: RangeDescriptor,
    /// The last descriptor of the right range.
    #[prost(message, required, tag = "2")]
    pub(crate) right: RangeDescriptor,
    #[prost(message, required, tag = "3")]
    pub(crate) freeze: Freeze,
    /// The right range's statistics.
    #[prost(message, required, tag = "4")]
    pub(crate) stats: AppliedStats,
    /// The right range's GC threshold.
    #[prost(message, optional, tag = "5")]
    pub(crate) gc_threshold: Option<kv::Timestamp>,
    /// The highest id of the right range and of the ranges that were merged into it.
    #[prost(uint64, tag = "6")]
    pub(crate) merged_id_max: u64,
}

/// The outcome of the merge that a range was frozen for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MergeOutcome {
    Merged,
    Aborted,
}

impl Freeze {
    /// Whether this freeze is for a merge into `left` at its present generation.
    pub(crate) fn is_for(&self, left: &RangeDescriptor) -> bool {
        (self.left.range_id, self.left.generation) == (left.range_id, left.generation)
    }

    /// Returns the outcome that the applied descriptor `other` proves for the frozen range `right`.
    ///
    /// A later left neighbour alone proves nothing: it may have merged the range and split again at
    /// the same key. The age of its end boundary tells the two cases apart.
    pub(crate) fn outcome(
        &self,
        right: &RangeDescriptor,
        other: &RangeDescriptor,
    ) -> Option<MergeOutcome> {
        if proves_merged(other, right) {
            return Some(MergeOutcome::Merged);
        }
        if other.end_key != right.start_key || other.generation <= self.left.generation {
            return None;
        }
        let is_new_boundary = other.end_generation > self.left.generation;
        Some(if is_new_boundary { MergeOutcome::Merged } else { MergeOutcome::Aborted })
    }
}

/// Whether the applied descriptor `newer` proves that the range `old` was merged away. A range
/// holds its start key for as long as it exists.
pub(crate) fn proves_merged(newer: &RangeDescriptor, old: &RangeDescriptor) -> bool {
    newer.range_id != old.range_id
        && newer.generation > old.generation
        && (&newer.start_key..&newer.end_key).contains(&&old.start_key)
}

/// Returns the descriptor of `left` after it has merged `right`.
pub(crate) fn merged_descriptor(
    left: &RangeDescriptor,
    right: &RangeDescriptor,
) -> RangeDescriptor {
    RangeDescriptor {
        generation: left.generation.max(right.generation) + 1,
        end_key: right.end_key.clone(),
        end_generation: right.end_generation.max(1),
        closed_lead_millis: left.closed_lead_millis.max(right.closed_lead_millis),
        ..left.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(range_id: u64, span: &'static str, generations: (u64, u64)) -> RangeDescriptor {
        let (start, end) = span.split_at(1);
        RangeDescriptor {
            range_id,
            start_key: start.into(),
            end_key: end.into(),
            generation: generations.0,
            end_generation: generations.1,
            ..RangeDescriptor::default()
        }
    }

    #[test]
    fn a_descriptor_proves_the_outcome_of_a_merge_or_nothing() {
        use MergeOutcome::{Aborted, Merged};
        let (left, right) = (range(4, "fm", (6, 0)), range(5, "mz", (8, 0)));
        let freeze = Freeze { left: left.clone(), ..Freeze::default() };
        for (other, expected) in [
            (left.clone(), None),
            (right.clone(), None),
            (merged_descriptor(&left, &right), Some(Merged)),
            // The range before the split that created the right one.
            (range(4, "fz", (5, 0)), None),
            (range(4, "fm", (7, 0)), Some(Aborted)),
            // The two sides of a split of the left range, and the range that merged it.
            (range(4, "fh", (7, 0)), None),
            (range(6, "hm", (7, 0)), Some(Aborted)),
            (range(3, "am", (9, 1)), Some(Aborted)),
            // The two sides of a split at the same key after the merge.
            (range(4, "fm", (10, 10)), Some(Merged)),
            (range(7, "mz", (10, 1)), Some(Merged)),
        ] {
            assert_eq!(freeze.outcome(&right, &other), expected, "{other:?}");
        }
    }
}
