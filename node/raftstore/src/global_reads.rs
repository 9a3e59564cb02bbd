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
//! that it may ever have used, for the leases that follow.
//!
//! Invariants:
//! 1. No version, record or clock is at a timestamp that no node's wall clock has reached.
//! 2. A leaseholder closes no more than the applied descriptor's lead above its lease's bound.
//! 3. A new lease writes above its start plus that lead, so above all that earlier ones closed.

use std::time::Duration;

use crdb_keys::{Timestamp, nanos};
use crdb_proto::kv::RangeDescriptor;

/// Returns the greatest lead that the range may have used.
pub(crate) fn recorded_lead(range: &RangeDescriptor) -> Duration {
    Duration::from_millis(range.closed_lead_millis.into())
}

/// Returns a timestamp above all that the leases before one that begins at `start` have closed or
/// written, or `None` if the range has never had a lead.
pub(crate) fn inherited_floor(range: &RangeDescriptor, start: Timestamp) -> Option<Timestamp> {
    // Intents lie a few logical ticks above the closed timestamp.
    let lead = recorded_lead(range) + Duration::from_millis(1);
    (range.closed_lead_millis > 0).then(|| start.add_nanos(nanos(lead)))
}

/// Returns the descriptor that allows `lead`, unless `range` does already.
pub(crate) fn with_lead(range: &RangeDescriptor, lead: Duration) -> Option<RangeDescriptor> {
    let closed_lead_millis = u32::try_from(lead.as_millis()).unwrap_or(u32::MAX);
    (closed_lead_millis > range.closed_lead_millis).then(|| RangeDescriptor {
        generation: range.generation + 1,
        closed_lead_millis,
        ..range.clone()
    })
}
