//! The two ends of the store heartbeat, which stands for the heartbeats of many quiescent ranges.
//!
//! The leaders' store owns the set of these ranges, its *members*. Each change raises the set's
//! version, and each heartbeat repeats the changes that the followers' store has not confirmed.
//! That store lists in each response the members that it does not support.
//!
//! ```text
//! sender:    epoch, base, version, changes since base, closed timestamp ─▶
//! receiver:                    ◀─ epoch, version, batch sequence, refused members
//!                              ◀─ or reset, if it lacks the set at base: a new epoch begins
//! ```
//!
//! Invariants:
//! 1. After a heartbeat, the receiver has exactly the sender's set as of that heartbeat.
//! 2. A member that the receiver has refused is in every later response, until the sender removes
//!    it or adds it again. So no lost or reordered message hides a refusal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_keys::{RangeId, StoreId, Timestamp};
use crdb_proto::peer::{MemberChange, RangeHeartbeat, StoreHeartbeat, StoreHeartbeatResponse};

use crate::closed::SharedClosed;
use crate::config::Mono;
use crate::lease::{SentAt, StoreAck};
use crate::lease_ack::BatchMeta;

/// The state that a store's quiescent replicas share.
#[derive(Debug, Default)]
pub(crate) struct Quiescence {
    pub(crate) senders: BTreeMap<StoreId, HeartbeatSender>,
    /// The senders of past epochs. Their members wait for their turn to wake, and their last
    /// acknowledgement may still support a lease.
    pub(crate) retired: Vec<HeartbeatSender>,
    pub(crate) receivers: BTreeMap<StoreId, HeartbeatReceiver>,
    /// The number of senders created so far.
    pub(crate) epochs: u64,
    /// The time of each store's last batch.
    pub(crate) heard: BTreeMap<StoreId, Mono>,
    pub(crate) leaders: BTreeSet<RangeId>,
    /// The leaders whose leases are still renewed one by one.
    pub(crate) announced: BTreeSet<RangeId>,
    /// The leaders whose leases may have expired. They wait for their turn to wake.
    pub(crate) lapsed: BTreeSet<RangeId>,
    /// The leader that was checked last.
    pub(crate) checked: RangeId,
    /// The closed timestamp of all quiescent leaders.
    pub(crate) closed: Arc<SharedClosed>,
    /// Whether the closed timestamp advances with the next heartbeats.
    pub(crate) closes: bool,
    /// Whether the second half of the step has leases to renew.
    pub(crate) renews: bool,
}

impl Quiescence {
    /// Ends the epoch of the heartbeats to `store`.
    pub(crate) fn retire_sender(&mut self, store: StoreId) {
        if let Some(mut sender) = self.senders.remove(&store) {
            sender.give_up();
            self.retired.push(sender);
        }
    }

    /// The senders on whose acknowledgements leases may rest.
    pub(crate) fn all_senders(&mut self) -> impl Iterator<Item = &mut HeartbeatSender> {
        self.senders.values_mut().chain(&mut self.retired)
    }
}

/// The state of the heartbeats to one store.
#[derive(Debug)]
pub(crate) struct HeartbeatSender {
    pub(crate) epoch: u64,
    version: u64,
    /// The highest version that the receiver has confirmed.
    confirmed: u64,
    /// The members, each with the version that added it.
    members: BTreeMap<RangeId, u64>,
    /// The latest unconfirmed change of each range.
    changes: BTreeMap<RangeId, MemberChange>,
    /// The send time of the newest acknowledged heartbeat, from which the leases are derived.
    pub(crate) ack: Arc<StoreAck>,
    /// A newer send time, which is published once the store's wall stamp covers it.
    pub(crate) unpublished: Option<SentAt>,
    /// The time of the last response, or else of the creation.
    pub(crate) heard: Mono,
    /// Whether `ack` is too old to extend a lease, as of the last tick.
    pub(crate) is_expired: bool,
    /// Whether the receiver is given up. It gets no heartbeats, and its next batch ends the epoch.
    is_lost: bool,
}

impl HeartbeatSender {
    pub(crate) fn new(epoch: u64, now: Mono) -> Self {
        Self {
            epoch,
            version: 0,
            confirmed: 0,
            members: BTreeMap::new(),
            changes: BTreeMap::new(),
            ack: Arc::default(),
            unpublished: None,
            heard: now,
            is_expired: true,
            is_lost: false,
        }
    }

    /// Adds the range of `heartbeat`, which every store heartbeat then stands for.
    pub(crate) fn add(&mut self, heartbeat: RangeHeartbeat) {
        let range = RangeId(heartbeat.range_id);
        self.record_change(range, Some(heartbeat));
        self.members.insert(range, self.version);
    }

    pub(crate) fn remove(&mut self, range: RangeId) {
        if self.members.remove(&range).is_some() {
            self.record_change(range, None);
        }
    }

    fn record_change(&mut self, range: RangeId, heartbeat: Option<RangeHeartbeat>) {
        self.version += 1;
        if !self.is_lost {
            let change = MemberChange { range_id: range.get(), version: self.version, heartbeat };
            self.changes.insert(range, change);
        }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = RangeId> {
        self.members.keys().copied()
    }

    /// Whether the receiver is known to have seen that `range` is a member.
    pub(crate) fn has_confirmed(&self, range: RangeId) -> bool {
        self.was_added_by(range, self.confirmed)
    }

    /// Whether `range` is a member, and has been one since `version` or earlier.
    pub(crate) fn was_added_by(&self, range: RangeId, version: u64) -> bool {
        self.members.get(&range).is_some_and(|added| *added <= version)
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(crate) fn give_up(&mut self) {
        self.is_lost = true;
        self.changes.clear();
    }

    /// Whether the set is empty at both ends.
    pub(crate) fn is_unused(&self) -> bool {
        self.members.is_empty() && self.changes.is_empty()
    }

    pub(crate) fn heartbeat(&self, closed: Timestamp) -> Option<StoreHeartbeat> {
        (!self.is_lost).then(|| StoreHeartbeat {
            epoch: self.epoch,
            base: self.confirmed,
            version: self.version,
            changes: self.changes.values().copied().collect(),
            closed: Some(closed.into()),
        })
    }

    /// Records a response whose refusals were handled. `sent` is the time of the batch that it
    /// acknowledges, if any.
    pub(crate) fn record_response(&mut self, version: u64, sent: Option<SentAt>, now: Mono) {
        self.heard = now;
        if version > self.confirmed {
            self.confirmed = version;
            self.changes.retain(|_, change| change.version > version);
        }
        if let Some(sent) = sent {
            self.unpublished = Some(self.unpublished.map_or(sent, |known| known.latest(sent)));
        }
    }
}

/// The state of the heartbeats from one store.
#[derive(Debug)]
pub(crate) struct HeartbeatReceiver {
    incarnation: u64,
    epoch: u64,
    pub(crate) version: u64,
    /// The newest batch with a heartbeat.
    sequence: u64,
    /// The members whose replicas here are quiescent.
    pub(crate) supported: BTreeSet<RangeId>,
    /// The other members.
    pub(crate) refused: BTreeSet<RangeId>,
    pub(crate) heard: Mono,
    /// The ticks since `heard`.
    pub(crate) silent_ticks: usize,
    /// The arrival and the send time of the newest heartbeat that may be acknowledged.
    pub(crate) support: Option<(Mono, Timestamp)>,
    pub(crate) closed: Arc<SharedClosed>,
    /// The sequence for the response that is due, or 0 for one that acknowledges nothing.
    due: Option<u64>,
}

/// The relation of a heartbeat to the state of its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeartbeatOrder {
    /// A later heartbeat has overtaken it.
    Outdated,
    /// Its changes apply to the receiver's set.
    Next,
    /// It does not continue the receiver's set.
    Unrelated,
}

impl HeartbeatReceiver {
    /// Creates the state for an epoch whose first heartbeat arrives.
    pub(crate) fn new(meta: &BatchMeta, epoch: u64) -> Self {
        Self {
            incarnation: meta.incarnation,
            epoch,
            version: 0,
            sequence: 0,
            supported: BTreeSet::new(),
            refused: BTreeSet::new(),
            heard: Mono::default(),
            silent_ticks: 0,
            support: None,
            closed: Arc::default(),
            due: None,
        }
    }

    pub(crate) fn order_of(&self, meta: &BatchMeta, heartbeat: &StoreHeartbeat) -> HeartbeatOrder {
        let is_same_process = meta.incarnation == self.incarnation;
        if is_same_process && meta.sequence < self.sequence {
            HeartbeatOrder::Outdated
        } else if is_same_process && heartbeat.epoch == self.epoch && heartbeat.base <= self.version
        {
            HeartbeatOrder::Next
        } else {
            HeartbeatOrder::Unrelated
        }
    }

    /// Records a heartbeat whose changes were applied.
    pub(crate) fn record_heartbeat(&mut self, now: Mono, meta: &BatchMeta, version: u64) {
        (self.version, self.sequence) = (version, meta.sequence);
        (self.heard, self.silent_ticks) = (now, 0);
        let due = self.due.get_or_insert(0);
        if meta.creditable {
            let sent_at = self.support.map_or(meta.sent_at, |(_, known)| known.max(meta.sent_at));
            (self.support, *due) = (Some((now, sent_at)), meta.sequence);
        }
    }

    /// Takes the response that is due. Called once the step is durable.
    pub(crate) fn take_response(&mut self) -> Option<StoreHeartbeatResponse> {
        Some(StoreHeartbeatResponse {
            sequence: self.due.take()?,
            incarnation: self.incarnation,
            epoch: self.epoch,
            version: self.version,
            refused: self.refused.iter().map(|range| range.get()).collect(),
            reset: false,
        })
    }
}
