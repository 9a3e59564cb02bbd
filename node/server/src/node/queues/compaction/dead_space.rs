//! Estimates the deleted data in each span of the store, and chooses the spans to compact.
//!
//! The *size* of a span is the larger of its bytes on disk and its peak live bytes since its last
//! compaction. The first survives a restart; the second also reveals the deletion of data that
//! compresses well or is still in the write-ahead log. Its *dead* bytes are its size minus its live
//! bytes.
//!
//! Invariants:
//! 1. A compaction rewrites at most a few live bytes for each dead one in its span.
//! 2. A span that is still shrinking is compacted once it has stopped, or after a time limit.
//! 3. A compaction that frees nothing, because a snapshot pins the data, is retried with backoff.
//! 4. A compaction writes its output before it deletes its input, and a full disk stops the node.
//!    So a span waits while its live bytes would take more than half of the free space.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use crdb_storage::{Family, FamilySpan};

use crate::limits::Limits;

/// Dead bytes have settled if they changed by at most 1/N since the last measurement.
const SETTLED_DIVISOR: u64 = 16;

/// A measurement of one span.
#[derive(Clone, Debug)]
pub(super) struct SpanUsage {
    pub(super) span: FamilySpan,
    /// Live bytes, before compression.
    pub(super) live: u64,
    /// Bytes on disk.
    pub(super) disk: u64,
}

/// The history of one span.
#[derive(Clone, Copy, Debug, Default)]
struct SpanHistory {
    /// The peak of the live bytes since the last compaction.
    peak: u64,
    /// The size and the dead bytes at the last measurement.
    size: u64,
    dead: u64,
    /// The time at which the dead fraction reached the compaction threshold.
    due_since: Option<Duration>,
    /// Consecutive compactions after which the span was still due, and the end of the backoff.
    attempts: u32,
    not_before: Duration,
}

impl SpanHistory {
    /// Adds a measurement, and returns whether the span may join a compaction. An empty span may,
    /// so that it does not separate its neighbours.
    fn measure(&mut self, usage: &SpanUsage, now: Duration, limits: &Limits) -> bool {
        self.peak = self.peak.max(usage.live);
        self.size = self.peak.max(usage.disk);
        let before = std::mem::replace(&mut self.dead, self.size - usage.live);
        let is_due = self.dead >= self.size / limits.compaction_dead_part;
        if !is_due || self.dead < limits.compaction_dead_min {
            (self.attempts, self.not_before) = (0, Duration::ZERO);
        }
        if !is_due || self.dead == 0 {
            self.due_since = None;
            return is_due;
        }
        let waited = now.saturating_sub(*self.due_since.get_or_insert(now));
        let settled = before.abs_diff(self.dead) <= self.dead / SETTLED_DIVISOR;
        self.not_before <= now && (settled || waited >= limits.compaction_delay_max)
    }

    fn record_compaction(&mut self, now: Duration, limits: &Limits) {
        let backoff = limits.compaction_retry_min.saturating_mul(1 << self.attempts.min(16));
        let not_before = now + backoff.min(limits.compaction_retry_max);
        *self = Self { attempts: self.attempts + 1, not_before, ..Self::default() };
    }
}

/// The history of every span of a store.
#[derive(Debug, Default)]
pub(super) struct DeadSpace {
    spans: BTreeMap<(Family, Bytes, Bytes), SpanHistory>,
}

impl DeadSpace {
    /// Records a measurement of all spans, ordered by family and key, and returns the spans to
    /// compact. Small adjacent spans are merged.
    pub(super) fn plan(
        &mut self,
        usages: &[SpanUsage],
        free_bytes: u64,
        now: Duration,
        limits: &Limits,
    ) -> Vec<FamilySpan> {
        let name = |span: &FamilySpan| (span.family, span.start.clone(), span.end.clone());
        let mut known = std::mem::take(&mut self.spans);
        let mut groups: Vec<SpanGroup> = Vec::new();
        for usage in usages {
            let span = &usage.span;
            let mut history = known.remove(&name(span)).unwrap_or_default();
            if history.measure(usage, now, limits) {
                match groups.last_mut().filter(|group| group.can_absorb(span, history.size, limits))
                {
                    Some(group) => group.push(usage, &history),
                    None => groups.push(SpanGroup::new(usage, &history)),
                }
            }
            self.spans.insert(name(span), history);
        }
        groups.retain(|group| {
            group.dead >= limits.compaction_dead_min && group.kept <= free_bytes / 2
        });
        for part in groups.iter().flat_map(|group| &group.parts) {
            self.spans.entry(name(part)).or_default().record_compaction(now, limits);
        }
        groups.into_iter().map(|group| group.whole).collect()
    }
}

/// Adjacent spans that are compacted together.
struct SpanGroup {
    whole: FamilySpan,
    parts: Vec<FamilySpan>,
    size: u64,
    dead: u64,
    /// An upper bound on the bytes that the compaction writes.
    kept: u64,
}

impl SpanGroup {
    fn new(usage: &SpanUsage, history: &SpanHistory) -> Self {
        let whole = usage.span.clone();
        let mut group = Self { whole, parts: Vec::new(), size: 0, dead: 0, kept: 0 };
        group.push(usage, history);
        group
    }

    fn can_absorb(&self, span: &FamilySpan, size: u64, limits: &Limits) -> bool {
        let is_adjacent = self.whole.family == span.family && self.whole.end == span.start;
        let is_small = self.dead < limits.compaction_dead_min;
        is_adjacent && (is_small || self.size + size <= limits.compaction_bytes_max)
    }

    fn push(&mut self, usage: &SpanUsage, history: &SpanHistory) {
        self.whole.end = usage.span.end.clone();
        self.parts.push(usage.span.clone());
        self.kept += usage.live.min(usage.disk);
        self.size += history.size;
        self.dead += history.dead;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FREE_MIB: u64 = 400;

    /// Measures adjacent spans, given as (live MiB, disk MiB). Returns each planned compaction as a
    /// half-open range of span indexes.
    fn plan(space: &mut DeadSpace, second: u64, spans: &[(u64, u64)]) -> Vec<(u8, u8)> {
        let usages = (0..).zip(spans).map(|(at, (live, disk)): (u8, _)| {
            let (start, end) = (vec![at].into(), vec![at + 1].into());
            let span = FamilySpan { family: Family::State, start, end };
            SpanUsage { span, live: live << 20, disk: disk << 20 }
        });
        let usages: Vec<SpanUsage> = usages.collect();
        let planned =
            space.plan(&usages, FREE_MIB << 20, Duration::from_secs(second), &Limits::default());
        planned.iter().map(|span| (span.start[0], span.end[0])).collect()
    }

    /// Returns the compactions planned for a store that has just started and does not change.
    fn settled(spans: &[(u64, u64)]) -> Vec<(u8, u8)> {
        let mut space = DeadSpace::default();
        assert_eq!(plan(&mut space, 0, spans), []);
        plan(&mut space, 5, spans)
    }

    #[test]
    fn a_span_is_compacted_if_enough_of_its_files_is_dead() {
        assert_eq!(settled(&[(100, 100), (0, 100), (80, 100), (70, 100)]), [(1, 2), (3, 4)]);
        assert_eq!(settled(&[(500, 50), (0, 0), (100, 100), (0, 4)]), []);
    }

    #[test]
    fn a_compaction_must_not_fill_the_disk() {
        let half = FREE_MIB / 2;
        assert_eq!(settled(&[(half, 500), (half + 1, 500), (0, 5_000)]), [(0, 1), (2, 3)]);
    }

    #[test]
    fn small_neighbours_are_compacted_together_and_large_ones_apart() {
        assert_eq!(settled(&[(0, 3), (0, 0), (0, 3), (0, 3), (9, 9), (0, 3)]), [(0, 4)]);
        assert_eq!(settled(&[(0, 200), (0, 200), (0, 200), (0, 900)]), [(0, 2), (2, 3), (3, 4)]);
    }

    #[test]
    fn a_deletion_is_noticed_although_the_files_are_smaller_than_the_rest() {
        let mut space = DeadSpace::default();
        assert_eq!(plan(&mut space, 0, &[(500, 50)]), []);
        assert_eq!(plan(&mut space, 5, &[(100, 50)]), []);
        assert_eq!(plan(&mut space, 10, &[(100, 50)]), [(0, 1)]);
        assert!((15..900).all(|second| plan(&mut space, second, &[(100, 10)]).is_empty()));
    }

    #[test]
    fn a_span_that_keeps_changing_is_compacted_after_a_delay() {
        let mut space = DeadSpace::default();
        let mut seconds = (0..100).step_by(5);
        let first =
            seconds.find(|at| !plan(&mut space, *at, &[(0, 100 + at % 10 * 20)]).is_empty());
        assert_eq!(first, Some(Limits::default().compaction_delay_max.as_secs()));
    }

    #[test]
    fn a_compaction_that_frees_nothing_is_repeated_with_backoff() {
        let mut space = DeadSpace::default();
        let seconds = (0..2_000).step_by(5);
        let tried: Vec<u64> =
            seconds.filter(|at| !plan(&mut space, *at, &[(0, 100)]).is_empty()).collect();
        assert_eq!(tried, [5, 25, 65, 145, 305, 625, 1_225, 1_825]);
        // A successful compaction resets the backoff.
        assert_eq!(plan(&mut space, 2_000, &[(0, 0)]), []);
        assert_eq!(plan(&mut space, 2_005, &[(0, 100)]), []);
        assert_eq!(plan(&mut space, 2_010, &[(0, 100)]), [(0, 1)]);
    }
}
