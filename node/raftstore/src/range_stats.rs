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

use std::sync::Arc;

use crdb_keys::layout::RangeLocal;
use crdb_keys::{RangeId, Span, nanos};
use crdb_proto::kv;
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::{Engine, MvccStats, Reader, SpanCount};
use prost::Message;

use crate::config::Mono;
use crate::handle::{ReplicaHandle, StoreHandle};
use crate::io::Input;
use crate::limits::Limits;
use crate::record::{AppliedState, RecordError};
use crate::{admin, record};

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

/// Computes the statistics for a split. The range is latched meanwhile, so it counts only a side
/// that is small. If neither is, it estimates the right side from the sizes on disk.
pub(crate) fn divide<E: Engine>(
    engine: &E,
    snapshot: &E::Snapshot,
    (left, right): (&RangeDescriptor, &RangeDescriptor),
    limits: &Limits,
) -> Result<SplitStats, RecordError> {
    for (side, is_left) in [(right, false), (left, true)] {
        let mut count = SpanCount::new(&span_of(side));
        if let Some(sums) = count.advance(snapshot, limits.split_counted_max)? {
            return Ok(SplitStats { sums, is_left, estimated: false });
        }
    }
    let whole = applied(snapshot, RangeId(left.range_id))?;
    let size = |side| admin::approximate_bytes(engine, side);
    let (left, right) = (size(left)?, size(right)?);
    let sums = whole.sums.share(right, left.saturating_add(right));
    Ok(SplitStats { sums, is_left: false, estimated: true })
}

fn span_of(descriptor: &RangeDescriptor) -> Span {
    Span::new(descriptor.start_key.clone(), descriptor.end_key.clone())
}

/// Reads the stored statistics of a range.
fn applied(reader: &impl Reader, range: RangeId) -> Result<AppliedStats, RecordError> {
    let state: Option<AppliedState> = record::read(reader, range, RangeLocal::AppliedState)?;
    Ok(state.and_then(|state| state.stats).unwrap_or_default())
}

/// A scan that recounts a range's statistics. It reads an engine snapshot, so a worker can run it
/// at any pace. If it is dropped, the leader restarts the recount after a timeout.
pub struct RangeCount<E: Engine> {
    range_id: RangeId,
    began: u64,
    snapshot: E::Snapshot,
    /// The changes between the start of the recount and the engine snapshot.
    since: MvccStats,
    count: SpanCount,
    page: u64,
    /// Counts this scan against the store's limit of concurrent recounts.
    _place: Arc<()>,
}

impl<E: Engine> std::fmt::Debug for RangeCount<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "count of {}", self.range_id)
    }
}

impl<E: Engine> RangeCount<E> {
    pub(crate) fn new(
        store: &StoreHandle<E>,
        descriptor: &RangeDescriptor,
        stats: &AppliedStats,
        place: Arc<()>,
    ) -> Self {
        Self {
            range_id: RangeId(descriptor.range_id),
            began: stats.count_began,
            snapshot: store.engine().snapshot(),
            since: stats.since,
            count: SpanCount::new(&span_of(descriptor)),
            page: store.config().limits.count_page,
            _place: place,
        }
    }

    /// Scans the next page. After the last one, returns the input that reports the result to the
    /// store.
    pub fn advance(&mut self) -> Result<Option<Input>, crdb_storage::Error> {
        let found = self.count.advance(&self.snapshot, self.page)?;
        Ok(found.map(|sums| Input::Counted {
            range_id: self.range_id,
            began: self.began,
            base: sums - self.since,
        }))
    }
}

/// Builds the response to a range status request.
pub(crate) fn status<E: Engine>(
    store: &StoreHandle<E>,
    replica: &ReplicaHandle,
    snapshot: &E::Snapshot,
    request: &kv::RangeStatusRequest,
    (lease_sequence, now): (u64, Mono),
) -> Result<kv::RangeStatusResponse, RecordError> {
    let descriptor = &*replica.descriptor();
    let own = store.config().store_id.get();
    let stats = request.with_stats.then(|| applied(snapshot, replica.range_id)).transpose()?;
    let (waits, live_voters) = replica.queue_status();
    let waiting = waits.map(|(_, since)| now.since(since));
    let probe_end = (&request.probe_end).min(&descriptor.end_key);
    // A count with a budget of zero entries finishes only if the span is empty.
    let probe =
        || SpanCount::new(&Span::new(request.key.clone(), probe_end.clone())).advance(snapshot, 0);
    let probe_empty = request.key < *probe_end && probe()?.is_some();
    Ok(kv::RangeStatusResponse {
        probe_empty,
        descriptor: Some(descriptor.clone()),
        leaseholder: descriptor.replicas.iter().find(|replica| replica.store_id == own).copied(),
        approximate_bytes: admin::approximate_bytes(store.engine(), descriptor)?,
        stats: stats.map(|stats| stats.sums.to_wire(!stats.exact)),
        closed_timestamp: Some(
            replica.writes.closed().max(replica.closed_timestamps.closed()).into(),
        ),
        gc_threshold: Some(replica.closed_timestamps.threshold().into()),
        lease_sequence,
        waits_for: waits.map(|(reason, _)| reason.to_string()).unwrap_or_default(),
        waiting_nanos: waiting.map_or(0, nanos),
        live_voters: u32::try_from(live_voters).unwrap_or(u32::MAX),
    })
}

/// Checks a range's stored statistics against a scan; for tests. Returns whether they are marked as
/// exact, `None` if there is no such range, or an error that describes the mismatch.
pub fn check_stats(reader: &impl Reader, range: RangeId) -> Result<Option<bool>, String> {
    let descriptor: Option<RangeDescriptor> =
        record::read(reader, range, RangeLocal::Descriptor).map_err(|error| error.to_string())?;
    let Some(descriptor) = descriptor else { return Ok(None) };
    let stats = applied(reader, range).map_err(|error| error.to_string())?;
    if stats.exact {
        let found = crdb_storage::count(reader, &span_of(&descriptor));
        let found = found.map_err(|error| error.to_string())?;
        if found != stats.sums {
            return Err(format!("{range} says that it holds {:?}, it holds {found:?}", stats.sums));
        }
    }
    Ok(Some(stats.exact))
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
