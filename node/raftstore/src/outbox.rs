//! What leaves for other stores at the end of a step, in batches of a bounded size: one that no
//! connection takes would be lost with all that is in it, again and again.
//!
//! Each batch carries a sequence number, and the outbox remembers for a while when each was built.
//! A lease acknowledgement names the batch it answers, so a late, doubled or reordered one can
//! never count for more than it proves.
//!
//! Heartbeats, their answers, lease acknowledgements and closed timestamps are *signals*: every
//! range sends them in the same tick. They have a bound of their own, by number. If they were cut
//! as finely as entries may be, one tick would overflow the queue of a link, and the queue would
//! drop the signals of the same ranges every time.
//!
//! There are two lanes: large entries have batches of their own, so that heartbeats, votes and
//! acknowledgements never stand behind megabytes of them. A busy store would look like one that is
//! gone. So what is prompt may overtake bulk that was sent before, which is safe:
//!
//! 1. Raft takes messages in any order, as networks deliver them. A heartbeat says no more is
//!    committed than its receiver has acknowledged, and so has on its disk; a replica is told to
//!    campaign only once it has acknowledged the whole log.
//! 2. A lease acknowledgement names the newest batch that arrived, whichever lane it took. The
//!    promise that it stands for counts from the moment of arrival, so what arrives later only
//!    prolongs it.
//! 3. A closed timestamp names the command behind which it counts, and waits for it.
//! 4. Appends of one range to one replica do not overtake each other, see `Leadership::lane`: that
//!    would lose nothing, but the replica would refuse what comes too early, and be sent all of it
//!    again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdb_keys::{RangeId, StoreId, nanos};
use crdb_proto::peer::{
    ClosedTimestamp, LeaseAck, RaftBatch, RaftMessage, RangeHeartbeat, ReplicaGone, ReplicaProbe,
};
use prost::Message as _;

use crate::config::Mono;
use crate::lease::SentAt;
use crate::limits::Limits;

/// About the bytes of a message's envelope.
const FIXED_BYTES: usize = 40;

/// Which way a message takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Past all bulk.
    Prompt,
    /// In the order of what is large.
    Bulk,
}

#[derive(Debug, Default)]
struct Peer {
    sequence: u64,
    ring: VecDeque<(u64, SentAt)>,
    /// Moving average of the time from a batch to its acknowledgement.
    round_trip: Option<Duration>,
    prompt: Batches,
    bulk: Batches,
}

/// What is collected for one lane.
#[derive(Debug, Default)]
struct Batches {
    /// Batches that are full.
    full: Vec<RaftBatch>,
    /// The one that is being filled, about the bytes of its messages, and the number of its
    /// signals.
    batch: RaftBatch,
    bytes: usize,
    signals: usize,
}

impl Batches {
    /// The batch that takes something of about `bytes` bytes.
    fn with_room(&mut self, bytes: usize, bytes_max: usize) -> &mut RaftBatch {
        if self.bytes > 0 && self.bytes + bytes > bytes_max {
            self.close();
        }
        self.bytes += bytes;
        &mut self.batch
    }

    /// The batch that takes one more signal.
    fn with_room_for_signal(&mut self, signals_max: usize) -> &mut RaftBatch {
        if self.signals >= signals_max {
            self.close();
        }
        self.signals += 1;
        &mut self.batch
    }

    fn close(&mut self) {
        let open = self.take_open();
        self.full.extend(open);
    }

    fn take_open(&mut self) -> Option<RaftBatch> {
        let held = std::mem::take(&mut self.bytes) + std::mem::take(&mut self.signals);
        (held > 0).then(|| std::mem::take(&mut self.batch))
    }

    /// All of them, in the order in which they were filled.
    fn take(&mut self) -> impl Iterator<Item = RaftBatch> + use<> {
        std::mem::take(&mut self.full).into_iter().chain(self.take_open())
    }
}

/// Collects messages by receiver.
#[derive(Debug)]
pub(crate) struct Outbox {
    incarnation: u64,
    bytes_max: usize,
    signals_max: usize,
    /// How long a batch may be acknowledged.
    ring_nanos: u64,
    peers: BTreeMap<StoreId, Peer>,
}

impl Outbox {
    pub(crate) fn new(incarnation: u64, limits: &Limits) -> Self {
        let ring_nanos = nanos(limits.acknowledge_within);
        let (bytes_max, signals_max) = (limits.batch_bytes_max, limits.batch_signals_max);
        Self { incarnation, bytes_max, signals_max, ring_nanos, peers: BTreeMap::new() }
    }

    /// The prompt batch that takes one more signal.
    fn signal(&mut self, to: StoreId) -> &mut RaftBatch {
        self.peers.entry(to).or_default().prompt.with_room_for_signal(self.signals_max)
    }

    pub(crate) fn message(&mut self, to: StoreId, lane: Lane, message: RaftMessage) {
        let descriptor = message.descriptor.as_ref().map_or(0, prost::Message::encoded_len);
        let bytes = message.message.len() + descriptor + FIXED_BYTES;
        let peer = self.peers.entry(to).or_default();
        let batches = match lane {
            Lane::Prompt => &mut peer.prompt,
            Lane::Bulk => &mut peer.bulk,
        };
        batches.with_room(bytes, self.bytes_max).messages.push(message);
    }

    pub(crate) fn heartbeat(&mut self, to: StoreId, heartbeat: RangeHeartbeat) {
        self.signal(to).heartbeats.push(heartbeat);
    }

    pub(crate) fn heartbeat_response(&mut self, to: StoreId, response: RangeHeartbeat) {
        self.signal(to).heartbeat_responses.push(response);
    }

    pub(crate) fn lease_ack(&mut self, to: StoreId, ack: LeaseAck) {
        self.signal(to).lease_acks.push(ack);
    }

    pub(crate) fn closed(&mut self, to: StoreId, closed: ClosedTimestamp) {
        self.signal(to).closed.push(closed);
    }

    pub(crate) fn probe(&mut self, to: StoreId, range: RangeId, replica_id: u64) {
        let probe = ReplicaProbe { range_id: range.get(), replica_id };
        self.signal(to).probes.push(probe);
    }

    pub(crate) fn gone(&mut self, to: StoreId, gone: ReplicaGone) {
        let prompt = &mut self.peers.entry(to).or_default().prompt;
        prompt.with_room(gone.encoded_len(), self.bytes_max).gone.push(gone);
    }

    /// Takes what was collected, as batches sent at `sent`: to each store what is prompt, then the
    /// rest.
    pub(crate) fn flush(&mut self, sent: SentAt) -> Vec<(StoreId, RaftBatch)> {
        let oldest = sent.mono.0.saturating_sub(self.ring_nanos);
        let mut batches = Vec::new();
        for (to, peer) in &mut self.peers {
            while peer.ring.front().is_some_and(|(_, sent)| sent.mono.0 < oldest) {
                peer.ring.pop_front();
            }
            let prompt = peer.prompt.take().map(|batch| RaftBatch { prompt: true, ..batch });
            for mut batch in prompt.chain(peer.bulk.take()) {
                peer.sequence += 1;
                peer.ring.push_back((peer.sequence, sent));
                batch.incarnation = self.incarnation;
                batch.sequence = peer.sequence;
                batch.sent_at = Some(sent.timestamp.into());
                batches.push((*to, batch));
            }
        }
        batches
    }

    /// When batch `sequence` to `to` was sent, if that is not too long ago.
    pub(crate) fn sent(&self, to: StoreId, sequence: u64) -> Option<SentAt> {
        let ring = &self.peers.get(&to)?.ring;
        let at = ring.binary_search_by_key(&sequence, |(sequence, _)| *sequence).ok()?;
        ring.get(at).map(|(_, sent)| *sent)
    }

    /// Takes the acknowledgement `ack`, which came from `from` at `now`, as a sample of the round
    /// trip.
    pub(crate) fn sample_round_trip(&mut self, from: StoreId, ack: &LeaseAck, now: Mono) {
        let sent = self.sent(from, ack.sequence).filter(|_| ack.incarnation == self.incarnation);
        if let (Some(sent), Some(peer)) = (sent, self.peers.get_mut(&from)) {
            let sample = now.since(sent.mono);
            peer.round_trip = Some(peer.round_trip.map_or(sample, |old| (old * 3 + sample) / 4));
        }
    }

    /// The round trip to a store; zero before it has acknowledged anything.
    pub(crate) fn round_trip(&self, to: StoreId) -> Duration {
        self.peers.get(&to).and_then(|peer| peer.round_trip).unwrap_or_default()
    }

    /// When the newest batch to `to` was sent: only the planted bug asks.
    pub(crate) fn newest_sent(&self, to: StoreId) -> Option<SentAt> {
        self.peers.get(&to)?.ring.back().map(|(_, sent)| *sent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(bytes: usize) -> RaftMessage {
        RaftMessage { message: vec![0; bytes].into(), ..RaftMessage::default() }
    }

    #[test]
    fn batches_are_cut_at_their_size_and_each_can_be_acknowledged() {
        let limits = Limits { batch_bytes_max: 1_000, batch_signals_max: 23, ..Limits::default() };
        let (mut outbox, to) = (Outbox::new(7, &limits), StoreId(2));
        let sent = SentAt { mono: crate::Mono(5), timestamp: crdb_keys::Timestamp::new(9, 0) };
        assert!(outbox.flush(sent).is_empty());
        for bytes in [400, 400, 400, 5_000, 10] {
            outbox.message(to, Lane::Prompt, message(bytes));
        }
        for _ in 0..30 {
            outbox.heartbeat(to, RangeHeartbeat::default());
        }
        let batches = outbox.flush(sent);
        let shape: Vec<_> = batches
            .iter()
            .map(|(_, batch)| {
                let sizes: Vec<_> = batch.messages.iter().map(|m| m.message.len()).collect();
                (batch.sequence, sizes, batch.heartbeats.len())
            })
            .collect();
        // What is larger than a batch goes alone.
        let wanted = [
            (1, vec![400, 400], 0),
            (2, vec![400], 0),
            (3, vec![5_000], 0),
            (4, vec![10], 23),
            (5, vec![], 7),
        ];
        assert_eq!(shape, wanted);
        assert!(batches.iter().all(|(_, batch)| batch.incarnation == 7));
        assert!((1..=5).all(|sequence| outbox.sent(to, sequence).is_some()));
        assert!(outbox.flush(sent).is_empty());
    }

    #[test]
    fn the_signals_of_a_tick_stay_together_however_finely_entries_are_cut() {
        let limits = Limits { batch_bytes_max: 1, ..Limits::default() };
        let (mut outbox, to) = (Outbox::new(7, &limits), StoreId(2));
        for _ in 0..50 {
            outbox.heartbeat(to, RangeHeartbeat::default());
            outbox.closed(to, ClosedTimestamp::default());
        }
        let sent = SentAt { mono: crate::Mono(5), timestamp: crdb_keys::Timestamp::new(9, 0) };
        assert_eq!(outbox.flush(sent).len(), 1);
    }

    #[test]
    fn what_is_prompt_shares_no_batch_with_bulk() {
        let (mut outbox, to) = (Outbox::new(7, &Limits::default()), StoreId(2));
        outbox.message(to, Lane::Bulk, message(500_000));
        outbox.message(to, Lane::Prompt, message(10));
        outbox.message(to, Lane::Bulk, message(20));
        outbox.lease_ack(to, LeaseAck::default());
        let sent = SentAt { mono: crate::Mono(5), timestamp: crdb_keys::Timestamp::new(9, 0) };
        let batches = outbox.flush(sent).into_iter();
        let shape = batches.map(|(_, batch)| {
            let sizes: Vec<_> = batch.messages.iter().map(|m| m.message.len()).collect();
            (batch.sequence, batch.prompt, sizes, batch.lease_acks.len())
        });
        let wanted = [(1, true, vec![10], 1), (2, false, vec![500_000, 20], 0)];
        assert_eq!(shape.collect::<Vec<_>>(), wanted);
    }
}
