//! Global reads: a range closes timestamps ahead of the clock, so that every replica serves
//! current reads as [follower reads](crate::follower).
//!
//! ```text
//!        now            now + maximum offset      closed = now + lead
//! ────────┼──────────────────────┼───────────────────────┼─┼────────────▶
//!         a read, and its uncertainty interval             a new intent
//! ```
//!
//! Writes go above the closed timestamp, and so into the future. Only intents are stored there. A
//! transaction commits once its gateway's clock has passed them, which is the *commit wait*. A
//! batch that commits by itself waits for the leaseholder's clock instead. Meanwhile it holds the
//! closed timestamp back, so gateways avoid such batches.
//!
//! The span configuration decides whether a range has a lead. The descriptor records the greatest
//! that it may be using, for the leases that follow. The leaseholder lowers the record once its
//! clock has caught up, so a range that was split from a global one does not keep the costs.
//!
//! Invariants:
//! 1. No version, record or clock is at a timestamp that no node's wall clock has reached.
//! 2. A leaseholder closes no more than the applied descriptor's lead above its lease's bound.
//! 3. A new lease writes above its start plus that lead, so above all that earlier ones closed.

use std::cmp::Ordering;
use std::time::Duration;

use crdb_keys::{Timestamp, nanos};
use crdb_proto::kv::RangeDescriptor;

/// The most by which an intent lies above the closed timestamp. It is a few logical ticks.
const INTENT_MARGIN: Duration = Duration::from_millis(1);

/// Returns the greatest lead that the range may be using.
pub(crate) fn recorded_lead(range: &RangeDescriptor) -> Duration {
    Duration::from_millis(range.closed_lead_millis.into())
}

/// Returns a timestamp above all that the leases before one that begins at `start` have closed or
/// written, or `None` if the range has no lead.
pub(crate) fn inherited_floor(range: &RangeDescriptor, start: Timestamp) -> Option<Timestamp> {
    let lead = recorded_lead(range) + INTENT_MARGIN;
    (range.closed_lead_millis > 0).then(|| start.add_nanos(nanos(lead)))
}

/// Returns the descriptor that records `lead`, if it differs and covers the `closed` timestamp.
pub(crate) fn with_lead(
    range: &RangeDescriptor,
    lead: Duration,
    closed: Timestamp,
    now: Timestamp,
) -> Option<RangeDescriptor> {
    let closed_lead_millis = u32::try_from(lead.as_millis()).unwrap_or(u32::MAX);
    let is_covered = closed.add_nanos(nanos(INTENT_MARGIN)) < now.add_nanos(nanos(lead));
    let changes = match closed_lead_millis.cmp(&range.closed_lead_millis) {
        Ordering::Greater => true,
        Ordering::Equal => false,
        Ordering::Less => is_covered,
    };
    changes.then(|| RangeDescriptor {
        generation: range.generation + 1,
        closed_lead_millis,
        ..range.clone()
    })
}
