//! A buffer of vote requests and heartbeats for ranges that this store does not have yet.
//!
//! After a split, the range's leader campaigns for the right side at once, and the vote request may
//! arrive before this store has applied the split. Dropping the request would cost an election
//! timeout, so it is buffered for that long; by then the candidate has sent another.
//!
//! A leader sends nothing to an unresponsive replica until that answers a heartbeat. If heartbeats
//! were dropped, a store that lags by a chain of splits would apply only one split per heartbeat.

use std::collections::BTreeMap;

use crdb_keys::RangeId;
use raft::eraftpb::Message;

use crate::config::Mono;
use crate::lease_ack::BatchMeta;
use crate::limits::Limits;

/// The newest message of each sender, by range.
#[derive(Debug)]
pub(crate) struct PendingMessages {
    ranges_max: usize,
    senders_max: usize,
    ranges: BTreeMap<RangeId, (Mono, Vec<(BatchMeta, Message)>)>,
}

impl PendingMessages {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            ranges_max: limits.pending_ranges_max,
            senders_max: limits.pending_senders_max,
            ranges: BTreeMap::new(),
        }
    }

    /// Buffers `request` until the deadline `until`, unless the buffer is full.
    pub(crate) fn hold(&mut self, until: Mono, range: RangeId, meta: BatchMeta, request: Message) {
        if self.ranges.len() >= self.ranges_max && !self.ranges.contains_key(&range) {
            return;
        }
        let (deadline, held) = self.ranges.entry(range).or_insert((until, Vec::new()));
        *deadline = until;
        if let Some(place) = held.iter_mut().find(|(_, held)| held.from == request.from) {
            if place.1.term <= request.term {
                *place = (meta, request);
            }
        } else if held.len() < self.senders_max {
            held.push((meta, request));
        }
    }

    /// Removes and returns the messages buffered for `range`.
    pub(crate) fn take(&mut self, range: RangeId) -> Vec<(BatchMeta, Message)> {
        self.ranges.remove(&range).map(|(_, held)| held).unwrap_or_default()
    }

    /// Drops the messages whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Mono) {
        self.ranges.retain(|_, (deadline, _)| now < *deadline);
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::{StoreId, Timestamp};
    use raft::eraftpb::MessageType;

    use super::*;

    #[test]
    fn the_newest_request_of_each_candidate_is_held_for_a_while() {
        let meta = BatchMeta {
            from: StoreId(1),
            incarnation: 1,
            sequence: 1,
            sent_at: Timestamp::ZERO,
            creditable: true,
        };
        let request = |from, term| {
            let mut request = Message { from, term, ..Message::default() };
            request.set_msg_type(MessageType::MsgRequestVote);
            request
        };
        let mut votes = PendingMessages::new(&Limits::default());
        for (from, term) in [(1, 6), (2, 6), (1, 7), (2, 5)] {
            votes.hold(Mono(10), RangeId(9), meta, request(from, term));
        }
        votes.hold(Mono(5), RangeId(8), meta, request(1, 6));
        votes.expire(Mono(5));
        assert!(votes.take(RangeId(8)).is_empty());
        let held: Vec<_> =
            votes.take(RangeId(9)).iter().map(|(_, held)| (held.from, held.term)).collect();
        assert_eq!(held, [(1, 7), (2, 6)]);
        assert!(votes.take(RangeId(9)).is_empty());
    }
}
