//! Scans that compute a range's MVCC statistics: for a split, for a recount, and for the checks of
//! tests. See [`range_stats`](crate::range_stats).

use std::sync::Arc;

use crdb_keys::layout::RangeLocal;
use crdb_keys::{RangeId, Span};
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::{Engine, MvccStats, Reader, SpanCount};

use crate::handle::StoreHandle;
use crate::input::Input;
use crate::limits::Limits;
use crate::range_stats;
use crate::range_stats::{AppliedStats, SplitStats};
use crate::record;
use crate::record::{AppliedState, RecordError};

/// Computes the statistics for a split. The range is latched meanwhile, so it counts only a side
/// that is small. If neither is, it estimates the right side from the sizes on disk.
pub(crate) fn split_stats<E: Engine>(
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
    let whole = stored_stats(snapshot, RangeId(left.range_id))?;
    let size = |side| range_stats::approximate_bytes(engine, side);
    let (left, right) = (size(left)?, size(right)?);
    let sums = whole.sums.share(right, left.saturating_add(right));
    Ok(SplitStats { sums, is_left: false, estimated: true })
}

fn span_of(descriptor: &RangeDescriptor) -> Span {
    Span::new(descriptor.start_key.clone(), descriptor.end_key.clone())
}

/// Reads the stored statistics of a range.
pub(crate) fn stored_stats(
    reader: &impl Reader,
    range: RangeId,
) -> Result<AppliedStats, RecordError> {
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
    _permit: Arc<()>,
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
        permit: Arc<()>,
    ) -> Self {
        Self {
            range_id: RangeId(descriptor.range_id),
            began: stats.count_began,
            snapshot: store.engine().snapshot(),
            since: stats.since,
            count: SpanCount::new(&span_of(descriptor)),
            page: store.config().limits.count_page,
            _permit: permit,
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

/// Checks a range's stored statistics against a scan; for tests. Returns whether they are marked as
/// exact, `None` if there is no such range, or an error that describes the mismatch.
pub fn check_stats(reader: &impl Reader, range: RangeId) -> Result<Option<bool>, String> {
    let descriptor: Option<RangeDescriptor> =
        record::read(reader, range, RangeLocal::Descriptor).map_err(|error| error.to_string())?;
    let Some(descriptor) = descriptor else { return Ok(None) };
    let stats = stored_stats(reader, range).map_err(|error| error.to_string())?;
    if stats.exact {
        let found = crdb_storage::count(reader, &span_of(&descriptor));
        let found = found.map_err(|error| error.to_string())?;
        if found != stats.sums {
            return Err(format!("{range} says that it holds {:?}, it holds {found:?}", stats.sums));
        }
    }
    Ok(Some(stats.exact))
}
