//! Leases: which replica may serve a range, until when, and up to which timestamp.
//!
//! The leaseholder is the raft leader. A [`Lease`] record, replicated as the first command of its
//! term, fixes the timestamp from which the leader serves. A [`LeaseTracker`] derives the
//! expiration from the acknowledgements of the leader's heartbeats. The [`LeaseCell`] publishes the
//! result to the threads that evaluate requests.
//!
//! ```text
//! leader      M0,T0 ──heartbeat seq 7──▶ voter: supports until now + 0.9 E, bound T0 + 0.8 E
//!             ◀──────── LeaseAck seq 7 ──
//! serves until M0 + 0.8 E, timestamps below T0 + 0.8 E   (quorum-th newest pair)
//! ```
//!
//! Invariants:
//! 1. An acknowledgement counts only for the heartbeat that it names, and only in the term and the
//!    process that sent that heartbeat.
//! 2. A lease starts above the start and the end of the previous lease, and above every bound up to
//!    which the previous lease may have served.
//! 3. The cell is cleared before any other replica can learn that the leader has stepped down.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{ReplicaId, Timestamp, nanos};
use crdb_proto::kv;
use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::config::{Mono, PlantedBug, StoreConfig, Timing};

/// The replicated record of a range's lease.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Lease {
    /// The sequence number, which grows with each lease of the range.
    #[prost(uint64, tag = "1")]
    pub(crate) sequence: u64,
    /// The raft term of the leader that holds the lease.
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// The replica id of the leaseholder.
    #[prost(uint64, tag = "3")]
    pub(crate) replica_id: u64,
    /// The exclusive lower limit of the timestamps served under the lease.
    #[prost(message, optional, tag = "4")]
    start: Option<kv::Timestamp>,
    /// Set once the holder has relinquished the lease. No timestamp at or above it was served.
    #[prost(message, optional, tag = "5")]
    end: Option<kv::Timestamp>,
}

/// A support bound: the limit of what a leader may have served with one voter's support.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Bound {
    /// The exclusive upper limit of the timestamps served with that support.
    #[prost(message, optional, tag = "1")]
    bound: Option<kv::Timestamp>,
    /// The term of the supported leader.
    #[prost(uint64, tag = "2")]
    term: u64,
}

impl Bound {
    pub(crate) fn new((bound, term): (Timestamp, u64)) -> Self {
        Self { bound: Some(bound.into()), term }
    }

    pub(crate) fn timestamp(&self) -> Timestamp {
        self.bound.map(Into::into).unwrap_or_default()
    }
}

impl Lease {
    pub(crate) fn start(&self) -> Timestamp {
        self.start.map(Into::into).unwrap_or_default()
    }

    pub(crate) fn end(&self) -> Option<Timestamp> {
        self.end.map(Into::into)
    }

    /// Returns the next lease, for the leader of `term`. That leader proposed it at `now`, with its
    /// own support bound and those of its voters in `bounds`.
    pub(crate) fn successor(
        &self,
        term: u64,
        replica_id: ReplicaId,
        now: Timestamp,
        bounds: &[Bound],
    ) -> Self {
        let mut floor = self.start().max(now);
        if let Some(end) = self.end() {
            floor = floor.max(end);
        }
        for bound in bounds {
            // Bounds for terms before this lease are already below its start. Bounds for its own
            // term are obsolete if its holder relinquished it.
            let settled = bound.term < self.term || (bound.term == self.term && self.end.is_some());
            if !settled {
                floor = floor.max(bound.timestamp());
            }
        }
        Self {
            sequence: self.sequence + 1,
            term,
            replica_id: replica_id.get(),
            start: Some(floor.next().into()),
            end: None,
        }
    }

    /// Returns the initial lease of the right side of a split, whose keys were never served at or
    /// above `end`. It has no holder, and support bounds for terms before `term` do not count.
    pub(crate) fn of_split(term: u64, start: Timestamp, end: Timestamp) -> Self {
        Self { sequence: 0, term, replica_id: 0, start: Some(start.into()), end: Some(end.into()) }
    }

    /// Returns this lease as relinquished at `end`.
    pub(crate) fn relinquished_at(&self, end: Timestamp) -> Self {
        Self { end: Some(end.into()), ..self.clone() }
    }
}

/// The time at which a batch was sent, on the sender's monotonic and hybrid clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SentAt {
    pub(crate) mono: Mono,
    pub(crate) timestamp: Timestamp,
}

impl SentAt {
    /// Returns the later reading of each clock.
    pub(crate) fn latest(self, other: Self) -> Self {
        Self { mono: self.mono.max(other.mono), timestamp: self.timestamp.max(other.timestamp) }
    }
}

/// The acknowledgements a leader has collected in its term.
#[derive(Debug, Default)]
pub(crate) struct LeaseTracker {
    /// The newest acknowledgement of each replica. With three replicas this needs no allocation.
    acks: SmallVec<(u64, SentAt), 2>,
}

impl LeaseTracker {
    /// Discards all acknowledgements, for a new term.
    pub(crate) fn clear(&mut self) {
        self.acks.clear();
    }

    /// Records that `replica` acknowledged the batch sent at `sent`.
    pub(crate) fn record_ack_in(
        &mut self,
        voters: &[u64],
        replica: u64,
        sent: SentAt,
        config: &StoreConfig,
    ) {
        self.record_ack(replica, sent);
        if config.has(PlantedBug::LearnerInQuorum) && !voters.contains(&replica) {
            voters.iter().for_each(|voter| self.record_ack(*voter, sent));
        }
    }

    fn record_ack(&mut self, replica: u64, sent: SentAt) {
        match self.acks.iter_mut().find(|(id, _)| *id == replica) {
            Some((_, ack)) => *ack = ack.latest(sent),
            None => self.acks.push((replica, sent)),
        }
    }

    /// Returns the send time of the newest batch that `replica` has acknowledged.
    pub(crate) fn acknowledged(&self, replica: u64) -> Option<Mono> {
        self.acks.iter().find(|(id, _)| *id == replica).map(|(_, sent)| sent.mono)
    }

    /// Returns the newest send time that a majority of each set of `voters` has acknowledged. The
    /// leader `own` counts as having acknowledged `own_sent`.
    pub(crate) fn quorum_ack_time<'a>(
        &self,
        own: u64,
        own_sent: SentAt,
        voters: impl IntoIterator<Item = &'a [u64]>,
    ) -> Option<SentAt> {
        let mut result: Option<SentAt> = None;
        for set in voters {
            if set.is_empty() {
                continue;
            }
            let mut monos = SmallVec::<Mono, 5>::new();
            let mut timestamps = SmallVec::<Timestamp, 5>::new();
            for replica in set {
                let sent = if *replica == own {
                    own_sent
                } else {
                    let ack = self.acks.iter().find(|(id, _)| id == replica);
                    ack.map(|(_, sent)| *sent).unwrap_or_default()
                };
                monos.push(sent.mono);
                timestamps.push(sent.timestamp);
            }
            monos.sort_unstable();
            timestamps.sort_unstable();
            // A majority of n is n/2 + 1. In ascending order, the value that a majority has reached
            // is at index (n-1)/2.
            let at = (set.len() - 1) / 2;
            let sent = SentAt {
                mono: monos.get(at).copied().unwrap_or_default(),
                timestamp: timestamps.get(at).copied().unwrap_or_default(),
            };
            result = Some(result.map_or(sent, |least| SentAt {
                mono: least.mono.min(sent.mono),
                timestamp: least.timestamp.min(sent.timestamp),
            }));
        }
        result.filter(|sent| sent.mono > Mono::default())
    }
}

/// A lease together with the expiration and the timestamp bound that a quorum currently supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActiveLease {
    /// The lease's sequence number, which each command carries.
    pub(crate) sequence: u64,
    /// The raft term of the lease.
    pub(crate) term: u64,
    /// The exclusive lower limit of the timestamps served.
    pub(crate) start: Timestamp,
    /// The time at which the lease expires.
    pub(crate) expires: Mono,
    /// The exclusive upper limit of the timestamps served.
    pub(crate) bound: Timestamp,
}

impl ActiveLease {
    /// Derives the expiration and the bound of `lease` from the send time that a quorum
    /// acknowledged.
    pub(crate) fn new(lease: &Lease, quorum: SentAt, timing: &Timing) -> Self {
        Self {
            sequence: lease.sequence,
            term: lease.term,
            start: lease.start(),
            expires: quorum.mono.after(timing.lease_duration()),
            bound: quorum.timestamp.add_nanos(nanos(timing.lease_duration())),
        }
    }

    /// Whether `timestamp` may be served at `now`.
    pub(crate) fn covers(&self, now: Mono, timestamp: Timestamp) -> bool {
        now < self.expires && self.start < timestamp && timestamp < self.bound
    }
}

/// The cell through which the scheduler publishes the active lease to the threads that evaluate.
#[derive(Debug, Default)]
pub(crate) struct LeaseCell {
    serving: Mutex<Option<(ActiveLease, Option<SharedQuorum>)>>,
}

impl LeaseCell {
    pub(crate) fn get(&self) -> Option<ActiveLease> {
        let serving = self.serving.lock();
        let (lease, shared) = serving.as_ref()?;
        Some(shared.as_ref().map_or(*lease, |shared| shared.extend(*lease)))
    }

    /// Replaces the lease, which stops following a shared quorum.
    pub(crate) fn set(&self, serving: Option<ActiveLease>) {
        *self.serving.lock() = serving.map(|lease| (lease, None));
    }

    /// Makes the lease follow `quorum`. Returns false if there is none, or it would end earlier.
    pub(crate) fn share(&self, quorum: SharedQuorum) -> bool {
        let mut serving = self.serving.lock();
        let Some((lease, shared)) = serving.as_mut() else { return false };
        let extended = quorum.extend(*lease);
        *shared =
            (extended.expires >= lease.expires && extended.bound >= lease.bound).then_some(quorum);
        shared.is_some()
    }
}

/// The send time of the newest store heartbeat that another store has acknowledged.
#[derive(Debug, Default)]
pub(crate) struct StoreAck(Mutex<SentAt>);

impl StoreAck {
    pub(crate) fn get(&self) -> SentAt {
        *self.0.lock()
    }

    pub(crate) fn record(&self, sent: SentAt) {
        let known = &mut *self.0.lock();
        *known = known.latest(sent);
    }
}

/// The source of a quiescent range's lease, which is extended without visiting the range.
#[derive(Debug)]
pub(crate) struct SharedQuorum {
    /// The acknowledgements of all voters but the leader.
    pub(crate) acks: SmallVec<Arc<StoreAck>, 2>,
    pub(crate) duration: Duration,
}

impl SharedQuorum {
    /// Returns `lease` with the expiration and the bound that a majority supports.
    fn extend(&self, lease: ActiveLease) -> ActiveLease {
        let mut acks: SmallVec<SentAt, 4> = self.acks.iter().map(|ack| ack.get()).collect();
        // Both clocks of a store only advance, so this orders the timestamps too.
        acks.sort_unstable_by_key(|sent| (sent.mono, sent.timestamp));
        // The leader is the newest of the n + 1 voters; see `quorum_ack_time`.
        let quorum = acks.get(acks.len() / 2).copied().unwrap_or_default();
        let bound = quorum.timestamp.add_nanos(nanos(self.duration));
        ActiveLease { expires: quorum.mono.after(self.duration), bound, ..lease }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::new(seconds * 1_000_000_000, 0)
    }

    fn sent(seconds: u64) -> SentAt {
        SentAt { mono: Mono(seconds * 1_000_000_000), timestamp: at(seconds) }
    }

    #[test]
    fn a_lease_starts_above_the_bounds_of_its_predecessor() {
        let first = Lease::default().successor(5, ReplicaId(1), at(10), &[]);
        assert_eq!((first.sequence, first.start()), (1, at(10).next()));
        // Bounds for term 5 count; those for term 4 are covered by the first lease.
        let bounds = [Bound::new((at(12), 5)), Bound::new((at(99), 4))];
        let second = first.successor(7, ReplicaId(2), at(11), &bounds);
        assert_eq!((second.sequence, second.start()), (2, at(12).next()));
        // Once a lease has ended, bounds for its own term are obsolete too, but later ones are not.
        let ended = second.relinquished_at(at(13));
        let bounds = [Bound::new((at(20), 7)), Bound::new((at(14), 8))];
        let third = ended.successor(9, ReplicaId(3), at(13), &bounds);
        assert_eq!(third.start(), at(14).next());
        assert_eq!(third.end(), None);
    }

    #[test]
    fn a_lease_rests_on_a_majority_of_each_configuration() {
        let mut tracker = LeaseTracker::default();
        let voters: &[u64] = &[1, 2, 3];
        assert_eq!(tracker.quorum_ack_time(1, sent(9), [voters]), None);
        tracker.record_ack(2, sent(5));
        assert_eq!(tracker.quorum_ack_time(1, sent(9), [voters]), Some(sent(5)));
        tracker.record_ack(3, sent(7));
        // Late and duplicate acknowledgements change nothing.
        tracker.record_ack(3, sent(4));
        assert_eq!(tracker.quorum_ack_time(1, sent(9), [voters]), Some(sent(7)));
        // Joint: the majority of the other set is 1 and 4, and 4 is silent.
        let joint: &[u64] = &[1, 4];
        assert_eq!(tracker.quorum_ack_time(1, sent(9), [voters, joint]), None);
        tracker.record_ack(4, sent(6));
        assert_eq!(tracker.quorum_ack_time(1, sent(9), [voters, joint]), Some(sent(6)));
        // A sole voter is its own quorum.
        assert_eq!(tracker.quorum_ack_time(1, sent(9), [&[1_u64][..], &[]]), Some(sent(9)));
    }

    #[test]
    fn a_leaseholder_serves_between_start_and_bound_until_it_expires() {
        let lease = Lease::default().successor(5, ReplicaId(1), at(10), &[]);
        let serving = ActiveLease::new(&lease, sent(20), &Timing::default());
        assert!(serving.covers(Mono(20_799_999_999), at(20)));
        assert!(!serving.covers(Mono(20_800_000_000), at(20)));
        assert!(!serving.covers(Mono(20_000_000_000), lease.start()));
        assert!(!serving.covers(Mono(20_000_000_000), Timestamp::new(20_800_000_000, 0)));
    }
}
