//! Leader support: a voter's promise not to help elect another leader for a while after it has
//! acknowledged the current one.
//!
//! A leader serves reads locally while a quorum supports it. The support is tracked here, as a
//! deadline on a clock that never stops, because the raft library forgets its leader whenever it
//! sees a higher term. Until the deadline, the replica defers vote requests before raft sees them,
//! and does not campaign.
//!
//! The deadline comes with a *support bound*: no lease that relies on this support serves a
//! timestamp at or above it. A voter sends its bound with its vote, and the next lease starts above
//! all these bounds. So the timestamps served by two leases never overlap, even if clocks differ.
//!
//! Invariants:
//! 1. Neither a new term nor a change of role clears the deadline or the bound.
//! 2. The bound and its term only grow. Labelling an old bound with a later term is conservative:
//!    new leases respect it for longer.
//! 3. The newest deferred vote request of each candidate is kept for as long as the candidate would
//!    wait for a response, so deferring only costs time.

use std::collections::BTreeMap;

use crdb_keys::{Timestamp, nanos};
use raft::eraftpb::Message;

use crate::config::{Mono, PlantedBug, StoreConfig, Timing};

/// One replica's support deadline and bound, and the vote requests deferred until the deadline.
#[derive(Debug, Default)]
pub(crate) struct LeaderSupport {
    deadline: Mono,
    bound: Timestamp,
    bound_term: u64,
    deferred: BTreeMap<u64, DeferredVote>,
}

/// A vote request that waits for the end of the support.
#[derive(Debug)]
pub(crate) struct DeferredVote {
    pub(crate) request: Message,
    pub(crate) arrived: Mono,
}

impl LeaderSupport {
    /// Returns the state after a restart: the previous process may have supported a leader up to
    /// `bound`, so the replica does not vote before `deadline`.
    pub(crate) fn after_start(deadline: Mono, bound: Timestamp, term: u64) -> Self {
        Self { deadline, bound, bound_term: term, deferred: BTreeMap::new() }
    }

    /// Extends the support for the leader of `term`, whose message was sent at `sent_at` and is
    /// being acknowledged at `now`.
    pub(crate) fn support(&mut self, now: Mono, sent_at: Timestamp, term: u64, timing: &Timing) {
        self.deadline = self.deadline.max(now.after(timing.support_duration()));
        self.record_bound(sent_at, term, timing);
    }

    /// Raises the bound for a message that this replica sent at `sent_at` as the leader of `term`.
    /// The leader itself is part of the quorum that supports its lease.
    pub(crate) fn support_self(&mut self, sent_at: Timestamp, term: u64, config: &StoreConfig) {
        if !config.has(PlantedBug::LeaseForgetsOwnBound) {
            self.record_bound(sent_at, term, &config.timing);
        }
    }

    fn record_bound(&mut self, sent_at: Timestamp, term: u64, timing: &Timing) {
        self.bound = self.bound.max(sent_at.add_nanos(nanos(timing.lease_duration())));
        self.bound_term = self.bound_term.max(term);
    }

    /// Returns the bound and its term, which are sent with a vote.
    pub(crate) fn bound(&self) -> (Timestamp, u64) {
        (self.bound, self.bound_term)
    }

    /// Whether the replica may neither vote nor campaign at `now`.
    pub(crate) fn is_active(&self, now: Mono) -> bool {
        now < self.deadline
    }

    /// Returns the time at which the support ends.
    pub(crate) fn deadline(&self) -> Mono {
        self.deadline
    }

    /// Defers a vote request until the support ends.
    pub(crate) fn defer_vote(&mut self, vote: DeferredVote) {
        let newest = self.deferred.get(&vote.request.from).map_or(0, |it| it.request.term);
        if vote.request.term >= newest {
            self.deferred.insert(vote.request.from, vote);
        }
    }

    /// Drops the requests whose candidates have campaigned again or given up by now. Under a live
    /// leader they would stay for ever, and keep the replica from becoming idle.
    pub(crate) fn expire_deferred_votes(&mut self, now: Mono, timing: &Timing) {
        self.deferred.retain(|_, vote| now.since(vote.arrived) < timing.election_timeout() * 2);
    }

    /// Whether any vote request is deferred.
    pub(crate) fn has_deferred_votes(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Takes the deferred vote requests, ordered by candidate.
    pub(crate) fn take_deferred_votes(&mut self) -> Vec<DeferredVote> {
        std::mem::take(&mut self.deferred).into_values().collect()
    }

    /// Resets the deadline and the bound. Only a planted bug calls it.
    pub(crate) fn clear_for_planted_bug(&mut self) {
        *self = Self { deferred: std::mem::take(&mut self.deferred), ..Self::default() };
    }
}

/// Returns a bound that covers all support given before a crash. It is the persisted wall stamp
/// plus the stamp's validity, or `now` if that is later, plus the maximum offset by which a
/// leader's clock may have been ahead, plus the lease duration.
pub(crate) fn bound_after_restart(
    now: Timestamp,
    stamp: Timestamp,
    max_offset_nanos: u64,
    config: &StoreConfig,
) -> Timestamp {
    now.max(stamp.add_nanos(nanos(STAMP_VALIDITY)))
        .add_nanos(nanos(config.timing.lease_duration()))
        .add_nanos(max_offset_nanos)
}

/// Returns the timestamp below which a sole voter may serve while `stamp` is its persisted wall
/// stamp. After a restart it only has to wait for this bound, because it supported no other
/// replica.
pub(crate) fn sole_voter_bound(stamp: Timestamp) -> Timestamp {
    stamp.add_nanos(nanos(STAMP_VALIDITY))
}

/// The time for which a persisted wall stamp covers acknowledgements.
pub(crate) const STAMP_VALIDITY: std::time::Duration = std::time::Duration::from_millis(500);
/// The age at which the wall stamp is persisted again.
pub(crate) const STAMP_INTERVAL: std::time::Duration = std::time::Duration::from_millis(300);

#[cfg(test)]
mod tests {
    use raft::eraftpb::MessageType;

    use super::*;

    fn request(from: u64, term: u64) -> Message {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgRequestVote);
        message.from = from;
        message.term = term;
        message
    }

    #[test]
    fn the_deadline_and_the_bound_only_grow() {
        let timing = Timing::default();
        let mut leader_support = LeaderSupport::default();
        leader_support.support(Mono(0), Timestamp::new(5_000_000_000, 3), 4, &timing);
        assert!(leader_support.is_active(Mono(899_999_999)));
        assert!(!leader_support.is_active(Mono(900_000_000)));
        assert_eq!(leader_support.bound(), (Timestamp::new(5_800_000_000, 3), 4));
        // A later leader with a slower clock.
        leader_support.support(Mono(100_000_000), Timestamp::new(4_900_000_000, 0), 6, &timing);
        assert_eq!(leader_support.deadline(), Mono(1_000_000_000));
        assert_eq!(leader_support.bound(), (Timestamp::new(5_800_000_000, 3), 6));
    }

    #[test]
    fn the_newest_request_of_each_candidate_is_held() {
        let mut leader_support = LeaderSupport::default();
        for (from, term) in [(2, 5), (3, 5), (2, 7), (3, 4)] {
            leader_support
                .defer_vote(DeferredVote { request: request(from, term), arrived: Mono(0) });
        }
        let deferred: Vec<_> = leader_support
            .take_deferred_votes()
            .into_iter()
            .map(|vote| (vote.request.from, vote.request.term))
            .collect();
        assert_eq!(deferred, [(2, 7), (3, 5)]);
        assert!(!leader_support.has_deferred_votes());
    }

    #[test]
    fn the_bound_after_a_restart_covers_every_acknowledgement_under_the_stamp() {
        let config = StoreConfig::new(crdb_keys::NodeId(1), crdb_keys::StoreId(1), 7);
        let (stamp, offset) = (Timestamp::new(10_000_000_000, 0), 500_000_000);
        // The last acknowledgement the stamp allows, of a leader whose clock leads by the offset.
        let sent_at = stamp.add_nanos(nanos(STAMP_VALIDITY)).add_nanos(offset);
        let mut leader_support = LeaderSupport::default();
        leader_support.record_bound(sent_at, 1, &config.timing);
        // The wall clock was set back meanwhile.
        let bound = bound_after_restart(Timestamp::new(9_000_000_000, 0), stamp, offset, &config);
        assert!(bound >= leader_support.bound().0);
    }
}
