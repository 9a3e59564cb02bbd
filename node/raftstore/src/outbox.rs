//! Batching of a step's outgoing messages. Batches are limited in size, because one that the
//! transport rejects would be lost with all its messages on every retry.
//!
//! Each batch has a sequence number, and the outbox remembers its send time for a while. A lease
//! acknowledgement names the batch it answers, so a late, duplicated or reordered one never extends
//! a lease too far.
//!
//! Heartbeats, their responses, lease acknowledgements and closed timestamps are *signals*, which
//! all ranges send in the same tick. They have a separate limit, by count. If the byte limit split
//! them as finely as entries, one tick would overflow a connection's queue, which would drop the
//! signals of the same ranges every time.
//!
//! There are two lanes. Large entries use the bulk lane, so that heartbeats, votes and
//! acknowledgements on the prompt lane never queue behind megabytes of data; a busy store would
//! otherwise appear dead. Prompt batches may thus overtake bulk ones, which is safe:
//!
//! 1. Raft tolerates reordering. A heartbeat's commit index never exceeds what its receiver has
//!    acknowledged and thus has on disk, and a replica is told to campaign only once it has
//!    acknowledged the whole log.
//! 2. A lease acknowledgement names the newest batch received on either lane. Leader support counts
//!    from the time of arrival, so a batch that arrives later only extends it.
//! 3. A closed timestamp names the lease index that must be applied before it takes effect.
//! 4. Appends of one range to one replica keep their order; see `Leadership::lane`. Reordering
//!    would be safe, but the replica would reject the early append, and the leader would resend
//!    everything.
//!
//! A commit needs only a quorum. Appends for the remaining replicas are *deferrable*: a store that
//! has nothing else to receive gets at most one batch per `append_batching_interval`. Under load it
//! then wakes up and syncs once for several commands. To raft this is only a delay on the network.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdb_keys::{RangeId, StoreId, nanos};
use crdb_proto::peer::{
    ClosedTimestamp, FreezeReport, LeaseAck, RaftBatch, RaftMessage, RangeHeartbeat, ReplicaGone,
    ReplicaProbe, StoreHeartbeat, StoreHeartbeatResponse,
};
use prost::Message as _;

use crate::config::Mono;
use crate::lease::SentAt;
use crate::limits::Limits;

/// The approximate size of a message's envelope.
const FIXED_BYTES: usize = 40;

/// The priority class of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// For small messages, which may overtake bulk batches.
    Prompt,
    /// The prompt lane, for a small append that the commit is not expected to wait for.
    Deferrable,
    /// For large appends and the appends that must follow them.
    Bulk,
}

#[derive(Debug, Default)]
struct PeerOutbox {
    sequence: u64,
    ring: VecDeque<(u64, SentAt)>,
    /// Moving average of the time from a batch to its acknowledgement.
    round_trip: Option<Duration>,
    /// The send time of the newest acknowledged batch.
    acknowledged: Mono,
    prompt: Batches,
    bulk: Batches,
    /// The bytes of the deferrable messages in `prompt`.
    deferrable_bytes: usize,
    /// The time until which deferrable messages are held.
    hold_until: Mono,
}

impl PeerOutbox {
    fn is_empty(&self) -> bool {
        self.prompt.is_empty() && self.bulk.is_empty()
    }

    /// Whether there are deferrable messages and nothing else.
    fn is_deferrable(&self) -> bool {
        self.deferrable_bytes > 0
            && self.deferrable_bytes == self.prompt.bytes
            && self.prompt.signals + self.prompt.full.len() == 0
            && self.bulk.is_empty()
    }
}

/// The batches collected for one lane.
#[derive(Debug, Default)]
struct Batches {
    /// Batches that are full.
    full: Vec<RaftBatch>,
    /// The open batch, the approximate size of its messages, and the number of its signals.
    batch: RaftBatch,
    bytes: usize,
    signals: usize,
}

impl Batches {
    fn is_empty(&self) -> bool {
        self.bytes + self.signals + self.full.len() == 0
    }

    /// Returns a batch with room for about `bytes` more bytes, starting a new one if needed.
    fn batch_with_capacity(&mut self, bytes: usize, bytes_max: usize) -> &mut RaftBatch {
        if self.bytes > 0 && self.bytes + bytes > bytes_max {
            self.close();
        }
        self.bytes += bytes;
        &mut self.batch
    }

    /// Returns a batch with room for one more signal, starting a new one if needed.
    fn batch_with_signal_capacity(&mut self, signals_max: usize) -> &mut RaftBatch {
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

    /// Moves all batches to `out`, in the order in which they were filled.
    fn drain_into(&mut self, to: StoreId, out: &mut Vec<(StoreId, RaftBatch)>) {
        if !self.full.is_empty() {
            out.extend(std::mem::take(&mut self.full).into_iter().map(|batch| (to, batch)));
        }
        if let Some(batch) = self.take_open() {
            out.push((to, batch));
        }
    }
}

/// Collects messages by receiver.
#[derive(Debug)]
pub(crate) struct Outbox {
    incarnation: u64,
    bytes_max: usize,
    signals_max: usize,
    /// The time for which a sent batch can be acknowledged, in nanoseconds.
    ring_nanos: u64,
    batching_interval: Duration,
    peers: BTreeMap<StoreId, PeerOutbox>,
    acknowledged: Mono,
}

impl Outbox {
    pub(crate) fn new(incarnation: u64, limits: &Limits) -> Self {
        let ring_nanos = nanos(limits.lease_ack_window);
        let (bytes_max, signals_max) = (limits.batch_bytes_max, limits.batch_signals_max);
        let (batching_interval, peers) = (limits.append_batching_interval, BTreeMap::new());
        Self {
            incarnation,
            bytes_max,
            signals_max,
            ring_nanos,
            batching_interval,
            peers,
            acknowledged: Mono::default(),
        }
    }

    /// Returns a prompt batch for `to` with room for one more signal.
    fn batch_for_signal(&mut self, to: StoreId) -> &mut RaftBatch {
        self.peers.entry(to).or_default().prompt.batch_with_signal_capacity(self.signals_max)
    }

    pub(crate) fn message(&mut self, to: StoreId, lane: Lane, message: RaftMessage) {
        let descriptor = message.descriptor.as_ref().map_or(0, prost::Message::encoded_len);
        let bytes = message.message.len() + descriptor + FIXED_BYTES;
        let peer = self.peers.entry(to).or_default();
        let batches = match lane {
            Lane::Prompt => &mut peer.prompt,
            Lane::Deferrable => {
                peer.deferrable_bytes += bytes;
                &mut peer.prompt
            }
            Lane::Bulk => &mut peer.bulk,
        };
        batches.batch_with_capacity(bytes, self.bytes_max).messages.push(message);
    }

    pub(crate) fn heartbeat(&mut self, to: StoreId, heartbeat: RangeHeartbeat) {
        self.batch_for_signal(to).heartbeats.push(heartbeat);
    }

    pub(crate) fn heartbeat_response(&mut self, to: StoreId, response: RangeHeartbeat) {
        self.batch_for_signal(to).heartbeat_responses.push(response);
    }

    pub(crate) fn store_heartbeat(&mut self, to: StoreId, heartbeat: StoreHeartbeat) {
        self.batch_for_signal(to).store_heartbeat = Some(heartbeat);
    }

    pub(crate) fn store_heartbeat_response(
        &mut self,
        to: StoreId,
        response: StoreHeartbeatResponse,
    ) {
        self.batch_for_signal(to).store_heartbeat_response = Some(response);
    }

    pub(crate) fn lease_ack(&mut self, to: StoreId, ack: LeaseAck) {
        self.batch_for_signal(to).lease_acks.push(ack);
    }

    pub(crate) fn closed(&mut self, to: StoreId, closed: ClosedTimestamp) {
        self.batch_for_signal(to).closed.push(closed);
    }

    pub(crate) fn probe(&mut self, to: StoreId, range: RangeId, replica_id: u64) {
        let probe = ReplicaProbe { range_id: range.get(), replica_id };
        self.batch_for_signal(to).probes.push(probe);
    }

    pub(crate) fn freeze_report(&mut self, to: StoreId, report: FreezeReport) {
        self.batch_for_signal(to).freezes.push(report);
    }

    pub(crate) fn gone(&mut self, to: StoreId, gone: ReplicaGone) {
        let prompt = &mut self.peers.entry(to).or_default().prompt;
        prompt.batch_with_capacity(gone.encoded_len(), self.bytes_max).gone.push(gone);
    }

    /// Returns the time at which held messages are due, if there are any.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let holding = self.peers.values().filter(|peer| peer.deferrable_bytes > 0);
        holding.map(|peer| peer.hold_until).min()
    }

    /// Takes the batches that are due and stamps them as sent at `sent`. Each store's prompt
    /// batches precede its bulk ones.
    pub(crate) fn flush(&mut self, sent: SentAt) -> Vec<(StoreId, RaftBatch)> {
        let oldest = sent.mono.0.saturating_sub(self.ring_nanos);
        let mut batches = Vec::new();
        for (to, peer) in &mut self.peers {
            while peer.ring.front().is_some_and(|(_, sent)| sent.mono.0 < oldest) {
                peer.ring.pop_front();
            }
            if peer.is_empty() || peer.is_deferrable() && sent.mono < peer.hold_until {
                continue;
            }
            peer.deferrable_bytes = 0;
            peer.hold_until = sent.mono.after(self.batching_interval);
            // A batch is a large value, so it is moved once and stamped in place.
            let first = batches.len();
            peer.prompt.drain_into(*to, &mut batches);
            let prompt_count = batches.len() - first;
            peer.bulk.drain_into(*to, &mut batches);
            for (at, (_, batch)) in batches.iter_mut().skip(first).enumerate() {
                batch.prompt = at < prompt_count;
                peer.sequence += 1;
                peer.ring.push_back((peer.sequence, sent));
                batch.incarnation = self.incarnation;
                batch.sequence = peer.sequence;
                batch.sent_at = Some(sent.timestamp.into());
            }
        }
        batches
    }

    /// Returns the send time of batch `sequence` to `to`, if it can still be acknowledged.
    pub(crate) fn send_time(&self, to: StoreId, sequence: u64) -> Option<SentAt> {
        let ring = &self.peers.get(&to)?.ring;
        let at = ring.binary_search_by_key(&sequence, |(sequence, _)| *sequence).ok()?;
        ring.get(at).map(|(_, sent)| *sent)
    }

    /// Updates the round-trip estimate for `from`, whose acknowledgement of a batch from `sent`
    /// arrived at `now`.
    pub(crate) fn sample_round_trip(&mut self, from: StoreId, sent: Option<SentAt>, now: Mono) {
        if let (Some(sent), Some(peer)) = (sent, self.peers.get_mut(&from)) {
            self.acknowledged = self.acknowledged.max(sent.mono);
            peer.acknowledged = peer.acknowledged.max(sent.mono);
            let sample = now.since(sent.mono);
            peer.round_trip = Some(peer.round_trip.map_or(sample, |old| (old * 3 + sample) / 4));
        }
    }

    /// Returns the send time of the newest batch that any store has acknowledged.
    pub(crate) fn acknowledged(&self) -> Mono {
        self.acknowledged
    }

    /// Whether a store's acknowledgements trail those of the promptest by more than `limit`.
    pub(crate) fn is_late(&self, store: StoreId, limit: Duration) -> bool {
        self.peers.get(&store).is_some_and(|it| self.acknowledged > it.acknowledged.after(limit))
    }

    /// Returns the estimated round-trip time to a store; zero before its first acknowledgement.
    pub(crate) fn round_trip(&self, to: StoreId) -> Duration {
        self.peers.get(&to).and_then(|peer| peer.round_trip).unwrap_or_default()
    }

    /// Returns the send time of the newest batch to `to`. Only a planted bug uses it.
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
        let sent =
            SentAt { mono: crate::config::Mono(5), timestamp: crdb_keys::Timestamp::new(9, 0) };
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
        // A message larger than the limit gets a batch of its own.
        let wanted = [
            (1, vec![400, 400], 0),
            (2, vec![400], 0),
            (3, vec![5_000], 0),
            (4, vec![10], 23),
            (5, vec![], 7),
        ];
        assert_eq!(shape, wanted);
        assert!(batches.iter().all(|(_, batch)| batch.incarnation == 7));
        assert!((1..=5).all(|sequence| outbox.send_time(to, sequence).is_some()));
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
        let sent =
            SentAt { mono: crate::config::Mono(5), timestamp: crdb_keys::Timestamp::new(9, 0) };
        assert_eq!(outbox.flush(sent).len(), 1);
    }

    #[test]
    fn deferrable_appends_wait_for_the_interval_or_for_any_other_message() {
        let limits =
            Limits { append_batching_interval: Duration::from_nanos(10), ..Limits::default() };
        let (mut outbox, to) = (Outbox::new(7, &limits), StoreId(2));
        let mut send = |now, lanes: &[Lane]| {
            lanes.iter().for_each(|lane| outbox.message(to, *lane, message(10)));
            let sent = SentAt { mono: Mono(now), timestamp: crdb_keys::Timestamp::new(9, 0) };
            let batches = outbox.flush(sent).into_iter().map(|(_, batch)| batch.messages.len());
            (batches.collect::<Vec<_>>(), outbox.deadline().map(|due| due.0))
        };
        assert_eq!(send(100, &[Lane::Deferrable]), (vec![1], None), "nothing was sent recently");
        assert_eq!(send(101, &[Lane::Deferrable]), (vec![], Some(110)));
        assert_eq!(send(109, &[Lane::Deferrable]), (vec![], Some(110)));
        assert_eq!(send(110, &[]), (vec![2], None));
        assert_eq!(send(111, &[Lane::Deferrable, Lane::Prompt]), (vec![2], None));
        assert_eq!(send(112, &[Lane::Deferrable, Lane::Bulk]), (vec![1, 1], None));
    }

    #[test]
    fn prompt_messages_share_no_batch_with_bulk_ones() {
        let (mut outbox, to) = (Outbox::new(7, &Limits::default()), StoreId(2));
        outbox.message(to, Lane::Bulk, message(500_000));
        outbox.message(to, Lane::Prompt, message(10));
        outbox.message(to, Lane::Bulk, message(20));
        outbox.lease_ack(to, LeaseAck::default());
        let sent =
            SentAt { mono: crate::config::Mono(5), timestamp: crdb_keys::Timestamp::new(9, 0) };
        let batches = outbox.flush(sent).into_iter();
        let shape = batches.map(|(_, batch)| {
            let sizes: Vec<_> = batch.messages.iter().map(|m| m.message.len()).collect();
            (batch.sequence, batch.prompt, sizes, batch.lease_acks.len())
        });
        let wanted = [(1, true, vec![10], 1), (2, false, vec![500_000, 20], 0)];
        assert_eq!(shape.collect::<Vec<_>>(), wanted);
    }
}
