//! The state of one range's garbage collection: when a sweep is due, and where it continues.
//!
//! After a sweep, the next one is due when enough of the range is collectable garbage, or when the
//! threshold has advanced by a tenth of the TTL. None is due while the range has no new writes and
//! no leftover transaction records.

use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_keys::encoding::next_key;
use crdb_proto::kv;
use crdb_raftstore::RangeStatus;

use super::garbage::GarbageAge;
use crate::limits::Limits;

/// The current or last sweep of a range.
#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
    threshold: Timestamp,
    /// The next command; `None` when the sweep is done.
    remaining: Option<GcSpan>,
    /// The age of the range's garbage.
    garbage: GarbageAge,
    /// Bytes of garbage when the sweep began, and bytes that it has removed.
    garbage_at_start: u64,
    removed_bytes: u64,
    /// The applied index at the last check, and the time at which it last changed.
    index: u64,
    unchanged_since: Timestamp,
    /// Whether the sweep left transaction records that were too young to remove.
    records_left: bool,
    /// Whether the last sweep is complete and its threshold was above the newest write.
    clean: bool,
}

/// A few commands of a sweep, and their progress.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Turn {
    pub(super) threshold: Timestamp,
    /// The generation of the descriptor for whose keys the threshold is allowed.
    pub(super) generation: u64,
    /// Whether the writers of the range outrun a paced sweep.
    pub(super) is_behind: bool,
    /// The next command; `None` when the sweep is done.
    pub(super) remaining: Option<GcSpan>,
    pub(super) removed_bytes: u64,
    pub(super) records_left: bool,
}

impl Sweep {
    /// Returns the next turn, if there is work to do. `threshold` is the highest GC threshold
    /// allowed at `now`.
    pub(super) fn next_turn(
        &mut self,
        range: &RangeStatus,
        threshold: Timestamp,
        (now, ttl): (Timestamp, Duration),
        limits: &Limits,
    ) -> Option<Turn> {
        let garbage = range.stats.garbage_bytes();
        self.garbage.record(now, garbage, ttl);
        if range.applied_index != self.index {
            self.index = range.applied_index;
            self.unchanged_since = now;
            self.clean = false;
        }
        // Even a running sweep pauses if its threshold is no longer allowed.
        if threshold < self.threshold {
            return None;
        }
        let collectable = self.garbage.bytes_below(threshold);
        let much = collectable >= limits.gc_garbage_min
            && collectable >= range.stats.total_bytes() / limits.gc_garbage_part;
        let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
        self.remaining = self.remaining.take().and_then(|remaining| remaining.truncate_to(end));
        if self.remaining.is_none() {
            let due = self.threshold.add_nanos(crdb_keys::nanos(ttl / 10)) <= threshold;
            if self.threshold == threshold || self.clean || !(much || due) {
                return None;
            }
            self.remaining =
                Some(GcSpan { start: start.clone(), end: end.clone(), bare: Vec::new() });
            (self.threshold, self.records_left) = (threshold, false);
            (self.garbage_at_start, self.removed_bytes) = (garbage, 0);
        }
        // Collecting at twice the write rate makes each sweep at most half as long as the last.
        let written = (garbage + self.removed_bytes).saturating_sub(self.garbage_at_start);
        let is_behind = much && written > self.removed_bytes / 2;
        let remaining = self.remaining.clone();
        let generation = range.descriptor.generation;
        Some(Turn {
            threshold: self.threshold,
            generation,
            is_behind,
            remaining,
            ..Turn::default()
        })
    }

    /// Records the progress of the turn that [`Self::next_turn`] returned last.
    pub(super) fn finish(&mut self, turn: Turn) {
        self.garbage.record_collected(turn.removed_bytes);
        self.removed_bytes += turn.removed_bytes;
        self.records_left |= turn.records_left;
        self.remaining = turn.remaining;
        self.clean =
            self.remaining.is_none() && !self.records_left && self.unchanged_since < self.threshold;
    }
}

/// The keys that one command scans.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct GcSpan {
    pub(super) start: bytes::Bytes,
    pub(super) end: bytes::Bytes,
    /// Keys of which the previous command left only a tombstone.
    pub(super) bare: Vec<bytes::Bytes>,
}

impl GcSpan {
    /// Truncates the span to `end`, the current end of a range that may have been split.
    fn truncate_to(mut self, end: &bytes::Bytes) -> Option<Self> {
        self.bare.retain(|key| key < end);
        self.end = self.end.min(end.clone());
        (self.start < self.end).then_some(self)
    }

    /// Returns the span of the next command, or `None` at the end of the sweep. `removed` is the
    /// number of the returned transaction records that were removed.
    pub(super) fn next(self, collected: kv::GcResponse, removed: usize) -> Option<Self> {
        let kv::GcResponse { resume, bare, .. } = collected;
        if removed > 0 {
            // A command returns a limited number of records, so scan the same keys again.
            return Some(Self { bare, ..self });
        }
        match (resume, bare.last()) {
            (Some(resume), _) => Some(Self { start: resume.start, end: resume.end, bare }),
            (None, Some(last)) => {
                let (start, end) = (last.clone(), next_key(last).into());
                Some(Self { start, end, bare })
            }
            (None, None) => None,
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use crdb_proto::kv::RangeDescriptor;
    use crdb_storage::MvccStats;

    use super::*;

    const TTL: Duration = Duration::from_secs(100);

    pub(crate) fn range(applied_index: u64) -> RangeStatus {
        let descriptor = RangeDescriptor {
            range_id: 5,
            start_key: "b".into(),
            end_key: "d".into(),
            ..RangeDescriptor::default()
        };
        RangeStatus { descriptor: Arc::new(descriptor), applied_index, ..RangeStatus::default() }
    }

    pub(crate) fn at(seconds: u64) -> Timestamp {
        Timestamp::new(seconds * 1_000_000_000, 0)
    }

    fn span(start: &'static str, end: &'static str, bare: &[&'static str]) -> GcSpan {
        let bare = bare.iter().map(|key| bytes::Bytes::from(*key)).collect();
        GcSpan { start: start.into(), end: end.into(), bare }
    }

    fn holding(garbage: u64) -> RangeStatus {
        let stats = MvccStats { val_bytes: garbage.cast_signed(), ..MvccStats::default() };
        RangeStatus { stats, ..range(7) }
    }

    fn turn(sweep: &mut Sweep, range: &RangeStatus, threshold: u64, now: u64) -> Option<Turn> {
        sweep.next_turn(range, at(threshold), (at(now), TTL), &Limits::default())
    }

    /// Returns the first key and the threshold of the turn due for a range at applied index
    /// `index`.
    fn due(
        sweep: &mut Sweep,
        index: u64,
        threshold: u64,
        now: u64,
    ) -> Option<(bytes::Bytes, Timestamp)> {
        let turn = turn(sweep, &range(index), threshold, now)?;
        Some((turn.remaining.unwrap().start, turn.threshold))
    }

    fn swept(sweep: &mut Sweep, resume: Option<&'static str>, records_left: bool) {
        let remaining = resume.map(|start| span(start, "d", &[]));
        sweep.finish(Turn { remaining, records_left, ..Turn::default() });
    }

    #[test]
    fn a_range_is_swept_early_when_much_of_it_is_collectable() {
        let mut sweep = Sweep::default();
        let mut index = 0;
        let mut due = |sweep: &mut Sweep, garbage: u64, threshold: u64, now: u64| {
            index += 1;
            let range = RangeStatus { applied_index: index, ..holding(garbage) };
            turn(sweep, &range, threshold, now).map(|_| swept(sweep, None, false)).is_some()
        };
        assert!(due(&mut sweep, 0, 100, 200));
        assert!(!due(&mut sweep, 1 << 20, 101, 209));
        // The threshold has advanced by a tenth of the TTL, so a sweep is due in any case.
        assert!(due(&mut sweep, 1 << 20, 205, 305));
        // The garbage was first sampled at 209.
        assert!(!due(&mut sweep, 1 << 20, 208, 308));
        assert!(due(&mut sweep, 1 << 20, 209, 309));
        sweep.garbage.record_collected(1 << 20);
        assert!(!due(&mut sweep, 0, 212, 312));
    }

    #[test]
    fn a_range_is_swept_in_turns_and_skipped_when_clean() {
        let mut sweep = Sweep::default();
        let start = |due: Option<(bytes::Bytes, Timestamp)>| due.map(|(start, _)| start);
        assert_eq!(start(due(&mut sweep, 7, 50, 150)), Some("b".into()));
        swept(&mut sweep, Some("c"), false);
        // The sweep resumes with its own threshold, unless the TTL was raised.
        assert_eq!(due(&mut sweep, 7, 49, 155), None);
        assert_eq!(due(&mut sweep, 9, 60, 160), Some(("c".into(), at(50))));
        swept(&mut sweep, None, false);
        assert_eq!(due(&mut sweep, 9, 59, 159), None);
        assert_eq!(due(&mut sweep, 9, 61, 161), Some(("b".into(), at(61))));
        swept(&mut sweep, None, false);
        // The writes since 160 were above the threshold of the last sweep.
        assert_eq!(start(due(&mut sweep, 9, 170, 270)), Some("b".into()));
        swept(&mut sweep, None, false);
        assert_eq!(due(&mut sweep, 9, 900, 1000), None);
        assert_eq!(start(due(&mut sweep, 10, 901, 1001)), Some("b".into()));
    }

    #[test]
    fn a_sweep_ends_where_its_range_was_split() {
        let remaining = || span("b5", "d", &["b1", "b4"]);
        assert_eq!(remaining().truncate_to(&"c".into()), Some(span("b5", "c", &["b1", "b4"])));
        assert_eq!(remaining().truncate_to(&"b3".into()), None);
    }

    /// Simulates an hour of writers that create `rate` bytes of garbage a second, and a collector
    /// that removes 1 MiB a second when paced and 20 MiB when not. Returns the peak garbage, in
    /// seconds of writing, and the seconds without pacing.
    fn simulate(rate: u64) -> (u64, u64) {
        let (mut sweep, mut removed) = (Sweep::default(), 0);
        let (mut most, mut unpaced) = (0, 0);
        for now in 1..3_600_u64 {
            let garbage = now * rate - removed;
            most = most.max(garbage / rate);
            let range = RangeStatus { applied_index: now, ..holding(garbage) };
            let Some(mut turn) = turn(&mut sweep, &range, now.saturating_sub(100), now) else {
                continue;
            };
            unpaced += u64::from(turn.is_behind);
            let collectable = turn.threshold.wall_nanos / 1_000_000_000 * rate - removed;
            turn.removed_bytes = collectable.min(if turn.is_behind { 20 << 20 } else { 1 << 20 });
            turn.remaining.take_if(|_| turn.removed_bytes == collectable);
            removed += turn.removed_bytes;
            sweep.finish(turn);
        }
        (most, unpaced)
    }

    #[test]
    fn garbage_levels_off_at_any_write_rate_and_slow_writers_leave_the_sweep_paced() {
        for rate in [100 << 10, 900 << 10, 1_100 << 10, 3 << 20, 15 << 20] {
            let (most, unpaced) = simulate(rate);
            assert!(most <= 150, "{most} s of garbage at {rate} bytes a second");
            assert!(rate > 100 << 10 || unpaced == 0, "{unpaced} s without pacing");
        }
    }

    #[test]
    fn the_sweep_of_a_dropped_table_stays_paced() {
        let mut sweep = Sweep::default();
        assert_eq!(turn(&mut sweep, &holding(1 << 30), 0, 100), None);
        for done in 0..8 {
            let turn = turn(&mut sweep, &holding((8 - done) << 27), 100, 200).unwrap();
            assert!(!turn.is_behind);
            sweep.finish(Turn { removed_bytes: 1 << 27, ..turn });
        }
    }

    #[test]
    fn a_span_is_scanned_again_after_abandoned_records_were_removed() {
        let (first, last) = (span("b", "d", &[]), span("c", "d", &[]));
        let resume = kv::Span { start: "c".into(), end: "d".into() };
        let part = kv::GcResponse { resume: Some(resume), ..kv::GcResponse::default() };
        let end = kv::GcResponse::default();
        assert_eq!(first.clone().next(part.clone(), 16), Some(first.clone()));
        assert_eq!(first.clone().next(part, 0), Some(last.clone()));
        assert_eq!(last.clone().next(end.clone(), 1), Some(last.clone()));
        // Records that cannot be cleaned up do not block the sweep.
        assert_eq!(last.clone().next(end.clone(), 0), None);
        // The next command removes keys with only a tombstone left; at the end, an extra command
        // does.
        let deleted = kv::GcResponse { bare: vec!["c1".into(), "c2".into()], ..end };
        assert_eq!(last.next(deleted, 0), Some(span("c2", "c2\0", &["c1", "c2"])));
    }

    #[test]
    fn a_range_with_leftover_records_is_swept_again() {
        let mut sweep = Sweep::default();
        assert!(due(&mut sweep, 7, 0, 100).is_none());
        assert!(due(&mut sweep, 7, 150, 250).is_some());
        // The first half of the range has leftover records, the second half has none.
        swept(&mut sweep, Some("c"), true);
        assert!(due(&mut sweep, 7, 151, 251).is_some());
        swept(&mut sweep, None, false);
        assert!(due(&mut sweep, 7, 155, 255).is_none());
        assert!(due(&mut sweep, 7, 161, 261).is_some());
        swept(&mut sweep, None, false);
        assert!(due(&mut sweep, 7, 900, 1000).is_none());
    }
}
