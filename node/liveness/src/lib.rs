//! Node liveness and membership: the record that each node keeps in the liveness range, and the
//! rules for it.
//!
//! The rules are pure functions that derive a node's health, the record that a heartbeat writes,
//! and the allowed membership transitions. The server writes the record every
//! [`HEARTBEAT_INTERVAL`] with a conditional put on the bytes that it read, so two processes with
//! the same node id cannot both keep it alive.
//!
//! ```text
//! Active ◀──▶ Decommissioning ──▶ Decommissioned      loses its replicas, then has none
//!   ▲                                  │
//!   └── while its process lives, and the recommission window is open
//! ```
//!
//! Replica placement, catalog changes and the status commands depend on these records. Leases do
//! not: the raft store renews them with raft's own heartbeats.
//!
//! A live node may still be slow, or lack a link. The [`HealthMonitor`] detects that.
//!
//! Invariants:
//! 1. Each process of a node takes a higher epoch, and never overwrites a record of a later epoch.
//! 2. Each write increments the revision, which therefore orders the records of a node.
//! 3. A node id belongs to one store forever.
//! 4. Only the process that was running when a node was decommissioned can renew its record, and
//!    only until the recommission window ends.
//! 5. Health depends only on the record and the time. A node that never wrote a record is unknown,
//!    not dead.

mod limits;
mod membership;
mod monitor;
mod record;
mod rules;

pub use limits::Limits;
pub use membership::{ChangeContext, MembershipError, Removed, change_membership};
pub use monitor::{
    HealthMonitor, Measurements, PING_INTERVAL, PeerRegion, Reroute, Round, Surroundings,
};
pub use record::{DecodeError, LivenessRecord, Membership};
pub use rules::{
    DEAD_AFTER, HEARTBEAT_INTERVAL, Health, HeartbeatError, ProcessState, RECORD_VALIDITY,
    catalog_version_floor, health, heartbeat,
};
