//! The rules for liveness records: node health, heartbeats and the oldest catalog version in use.

use std::fmt;
use std::time::Duration;

use crdb_keys::{NodeId, Timestamp};

use crate::{LivenessRecord, Membership, Removed};

/// The interval between a node's liveness heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The time for which a record is valid after a heartbeat.
pub const RECORD_VALIDITY: Duration = Duration::from_secs(6);
/// The default time after its record expires at which a node counts as dead.
pub const DEAD_AFTER: Duration = Duration::from_secs(300);

/// The health of a node according to its liveness record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Health {
    /// Its record is valid.
    Live,
    /// Its record expired recently.
    Suspect,
    /// Its record expired so long ago that its replicas are replaced.
    Dead,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Live => "live",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
        })
    }
}

/// Returns a node's health at `now`. It is dead once its record has been expired for `dead_after`,
/// or immediately on expiry if it is decommissioned, since it cannot return.
#[must_use]
pub fn health(record: &LivenessRecord, now: Timestamp, dead_after: Duration) -> Health {
    if now < record.expiration {
        return Health::Live;
    }
    let dead_after = crdb_keys::nanos(dead_after);
    if record.membership == Membership::Decommissioned
        || now >= record.expiration.add_nanos(dead_after)
    {
        Health::Dead
    } else {
        Health::Suspect
    }
}

/// The error for a process that may not renew its node's record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeartbeatError {
    /// A later process of the same node has taken over the record.
    #[error(
        "another process runs as {node} (epoch {theirs}, ours {ours}); stop one of the two, and \
         never start two processes on copies of one data directory"
    )]
    Superseded {
        /// The node.
        node: NodeId,
        /// Epoch of this process.
        ours: u64,
        /// The epoch in the record.
        theirs: u64,
    },
    /// The node id belongs to another store.
    #[error(
        "{node} belongs to store {theirs}, not to store {ours}; start it with an empty --store"
    )]
    OtherStore {
        /// The node.
        node: NodeId,
        /// Store of this process.
        ours: String,
        /// Store in the record.
        theirs: String,
    },
    /// The node was decommissioned.
    #[error(transparent)]
    Removed(Removed),
}

/// The state that a process reports in each heartbeat.
#[derive(Clone, Copy, Debug)]
pub struct ProcessState<'a> {
    /// The node id.
    pub node: NodeId,
    /// The store's UUID.
    pub store_uuid: &'a str,
    /// The random number that identifies the process.
    pub incarnation: u64,
    /// The epoch taken with the first heartbeat; `None` before that.
    pub epoch: Option<u64>,
    /// Whether the node is draining.
    pub draining: bool,
    /// The oldest catalog version that a statement on the node still uses.
    pub min_catalog_version_in_use: u64,
}

/// Returns the record that a heartbeat at `now` writes over `current`. A process's first heartbeat
/// takes the next epoch. A decommissioned node keeps heartbeating while it can still be
/// recommissioned; see [`ChangeContext::window`](crate::ChangeContext).
pub fn heartbeat(
    current: Option<&LivenessRecord>,
    process: &ProcessState<'_>,
    now: Timestamp,
    window: Option<Duration>,
) -> Result<LivenessRecord, HeartbeatError> {
    let ProcessState { node, store_uuid, incarnation, .. } = *process;
    let current = current.cloned().unwrap_or_default();
    let epoch = process.epoch.unwrap_or(current.epoch + 1);
    if !current.store_uuid.is_empty() && current.store_uuid != store_uuid {
        let (ours, theirs) = (store_uuid.to_owned(), current.store_uuid);
        return Err(HeartbeatError::OtherStore { node, ours, theirs });
    }
    if current.epoch > epoch {
        return Err(HeartbeatError::Superseded { node, ours: epoch, theirs: current.epoch });
    }
    if let Some(removed) = current.removed()
        && (current.incarnation != incarnation || !current.in_recommission_window(window, now))
    {
        return Err(HeartbeatError::Removed(removed));
    }
    let validity = crdb_keys::nanos(RECORD_VALIDITY);
    Ok(LivenessRecord {
        node,
        epoch,
        // Never shorten the expiration: a slow clock must not revoke time that others rely on.
        expiration: now.add_nanos(validity).max(current.expiration),
        draining: process.draining,
        min_catalog_version_in_use: process.min_catalog_version_in_use,
        store_uuid: store_uuid.to_owned(),
        incarnation,
        revision: current.revision + 1,
        ..current
    })
}

/// Returns the oldest catalog version in use by any node whose record is valid at `now`, or `None`
/// if there is no such node.
#[must_use]
pub fn catalog_version_floor<'a>(
    records: impl IntoIterator<Item = &'a LivenessRecord>,
    now: Timestamp,
) -> Option<u64> {
    records
        .into_iter()
        .filter(|record| now < record.expiration)
        .map(|record| record.min_catalog_version_in_use)
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::new(seconds * SECOND, 0)
    }

    fn process(epoch: Option<u64>, incarnation: u64) -> ProcessState<'static> {
        ProcessState {
            node: NodeId(1),
            store_uuid: "s1",
            incarnation,
            epoch,
            draining: false,
            min_catalog_version_in_use: 5,
        }
    }

    fn record(epoch: u64, now: u64) -> LivenessRecord {
        heartbeat(None, &process(Some(epoch), epoch), at(now), None).unwrap()
    }

    #[test]
    fn health_goes_from_live_to_suspect_to_dead() {
        let record = record(1, 100);
        let dead_after = Duration::from_secs(300);
        assert_eq!(health(&record, at(105), dead_after), Health::Live);
        assert_eq!(health(&record, at(106), dead_after), Health::Suspect);
        assert_eq!(health(&record, at(405), dead_after), Health::Suspect);
        assert_eq!(health(&record, at(406), dead_after), Health::Dead);
        let gone = LivenessRecord { membership: Membership::Decommissioned, ..record };
        assert_eq!(health(&gone, at(106), dead_after), Health::Dead);
    }

    #[test]
    fn a_new_process_takes_the_next_epoch_and_the_old_one_stops() {
        let first = record(1, 100);
        let second = heartbeat(Some(&first), &process(None, 2), at(101), None).unwrap();
        assert_eq!((second.epoch, second.revision), (2, 2));
        let error = heartbeat(Some(&second), &process(Some(1), 1), at(102), None).unwrap_err();
        assert_eq!(error, HeartbeatError::Superseded { node: NodeId(1), ours: 1, theirs: 2 });
    }

    #[test]
    fn a_slow_clock_does_not_shorten_the_record() {
        let first = record(1, 100);
        let draining = ProcessState { draining: true, ..process(Some(1), 1) };
        let again = heartbeat(Some(&first), &draining, at(50), None).unwrap();
        assert_eq!(again.expiration, first.expiration);
        assert!(again.draining);
    }

    #[test]
    fn another_store_cannot_take_over_a_node_id() {
        let other = ProcessState { store_uuid: "s2", ..process(None, 2) };
        let error = heartbeat(Some(&record(1, 100)), &other, at(900), None).unwrap_err();
        assert!(matches!(error, HeartbeatError::OtherStore { .. }), "{error}");
    }

    #[test]
    fn only_the_original_process_renews_a_decommissioned_node() {
        let gone = LivenessRecord {
            membership: Membership::Decommissioned,
            membership_since_nanos: 100 * SECOND,
            ..record(1, 100)
        };
        let beat = |process: &ProcessState<'_>, now, window: Option<u64>| {
            let window = window.map(Duration::from_secs);
            heartbeat(Some(&gone), process, at(now), window).map(|record| record.membership)
        };
        let removed = HeartbeatError::Removed(gone.removed().unwrap());
        let (old, new) = (process(Some(1), 1), process(None, 2));
        assert_eq!(beat(&old, 900, None), Ok(Membership::Decommissioned));
        assert_eq!(beat(&old, 104, Some(5)), Ok(Membership::Decommissioned));
        assert_eq!(beat(&old, 105, Some(5)), Err(removed.clone()));
        assert_eq!(beat(&new, 101, None), Err(removed));
    }

    #[test]
    fn expired_records_do_not_hold_back_the_catalog_version() {
        let old = LivenessRecord { min_catalog_version_in_use: 3, ..record(1, 100) };
        let fresh = LivenessRecord { min_catalog_version_in_use: 7, ..record(1, 104) };
        assert_eq!(catalog_version_floor([&old, &fresh], at(105)), Some(3));
        assert_eq!(catalog_version_floor([&old, &fresh], at(107)), Some(7));
        assert_eq!(catalog_version_floor([&old, &fresh], at(120)), None);
    }
}
