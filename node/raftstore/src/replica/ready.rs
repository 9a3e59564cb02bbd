//! Handling of raft's `Ready`: log writes and outgoing messages.
//!
//! `collect` runs in the first half of a step. It adds entries and hard state to the store's log
//! batch, and sends the messages that a leader may send before its own log is durable. `advance`
//! runs in the second half, once the batch is written. It sends the votes and acknowledgements
//! that are durable, and returns the committed entries.

use std::cmp::Reverse;

use crdb_proto::peer::{RaftMessage, RangeHeartbeat};
use crdb_storage::{Engine, WriteBatch};
use protobuf::Message as _;
use raft::ProgressState;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::leadership::Leadership;
use super::{Ctx, Replica, is_vote_request};
use crate::config::PlantedBug;
use crate::error::{StoreError, fatal};
use crate::log_sync::SyncNeed;
use crate::outbox::Lane;
use crate::record::{HardState, RecordError};

impl<E: Engine> Replica<E> {
    /// Adds raft's `Ready` to `batch`, and returns the sync that it needs.
    pub(crate) fn collect(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        batch: &mut WriteBatch,
    ) -> Result<SyncNeed, StoreError> {
        if self.ready.is_some() || !self.raw.has_ready() {
            return Ok(SyncNeed::None);
        }
        let mut ready = self.raw.ready();
        if !ready.snapshot().is_empty() {
            self.accept_snapshot(ready.snapshot(), batch)?;
        }
        let store_id = self.store_id;
        let state = HardState::from_raft(&self.raw.raft.hard_state());
        let log = self.raw.mut_store();
        log.append(ready.entries(), batch).map_err(|error| fatal(store_id, error))?;
        log.set_hard_state(state, has_conf_change(ready.entries()), batch);
        // A sole voter leads without a vote request. After a crash it would reuse an unsynced term.
        let leads_new_term = self.is_leader() && self.has_unsynced_term();
        if !leads_new_term {
            ready.take_messages().into_iter().try_for_each(|it| self.send(ctx, it))?;
        }
        if ctx.config.has(PlantedBug::AckBeforeSync) {
            for message in ready.take_persisted_messages() {
                self.send(ctx, message)?;
            }
        }
        let sync = match ready.must_sync() {
            false => SyncNeed::None,
            true if ready.snapshot().is_empty() && !leads_new_term => SyncNeed::Background,
            true => SyncNeed::Blocking,
        };
        self.ready = Some(ready);
        Ok(sync)
    }

    /// Whether some log write is not known to be durable.
    pub(crate) fn awaits_sync(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// Whether the term is not durable yet. It may not even be in a log batch.
    pub(crate) fn has_unsynced_term(&self) -> bool {
        self.raw.raft.term > self.unsynced.durable_term
    }

    /// Sends the messages that waited for a sync, and counts a leader's own durable entries.
    fn handle_synced(&mut self, ctx: &mut Ctx<'_, E>) -> Result<(), StoreError> {
        let synced = self.unsynced.take_synced(ctx.log);
        if let Some((index, term)) = synced.last_entry
            && self.is_leader()
            && term == self.raw.raft.term
            && let Some(own) = self.raw.raft.mut_prs().get_mut(self.replica_id.get())
            && own.maybe_update(index)
        {
            self.raw.raft.maybe_commit();
        }
        synced.messages.into_iter().try_for_each(|message| self.send(ctx, message))
    }

    /// Advances raft after the log batch is written, and returns the committed entries.
    pub(crate) fn advance(&mut self, ctx: &mut Ctx<'_, E>) -> Result<Vec<Entry>, StoreError> {
        if self.awaits_sync() {
            self.handle_synced(ctx)?;
        }
        let Some(mut ready) = self.ready.take() else { return self.release(ctx, Vec::new()) };
        let last_entry = ready.entries().last().map(|it| (it.index, it.term));
        if ready.must_sync()
            && !self.unsynced.record(ctx.log, self.raw.raft.term, last_entry)
            && let Some((index, _)) = last_entry
            && !ctx.config.has(PlantedBug::CountsUnsyncedLeader)
        {
            // Raft then finds nothing newly persisted, and leaves the leader's own progress alone.
            self.raw.raft.raft_log.persisted = index;
        }
        let mut committed = ready.take_committed_entries();
        ready.take_messages().into_iter().try_for_each(|it| self.send(ctx, it))?;
        for message in ready.take_persisted_messages() {
            if let Some(message) = self.unsynced.hold(message) {
                self.send(ctx, message)?;
            }
        }
        let mut light = self.raw.advance_append(ready);
        for message in light.take_messages() {
            self.send(ctx, message)?;
        }
        committed.extend(light.take_committed_entries());
        if let Some(incoming) = self.adopting.take() {
            self.install_snapshot_state(ctx, incoming);
        }
        self.release(ctx, committed)
    }

    /// Puts a message into the outbox of the store it is for.
    fn send(&mut self, ctx: &mut Ctx<'_, E>, message: Message) -> Result<(), StoreError> {
        let Some(to) = self.addresses.get(&message.to).copied() else {
            tracing::debug!(range = %self.range_id, to = message.to, "no address for a replica");
            return Ok(());
        };
        let kind = message.get_msg_type();
        if self.is_leader() {
            // Acknowledgements of this message extend the lease, whose quorum includes the leader
            // itself.
            self.support_self(ctx);
        }
        match kind {
            MessageType::MsgHeartbeat
                if message.context.is_empty() && !self.receiver_may_lack_range(&message) =>
            {
                ctx.outbox.heartbeat(to, self.heartbeat(&message));
            }
            MessageType::MsgHeartbeatResponse if message.context.is_empty() => {
                ctx.outbox.heartbeat_response(to, self.heartbeat(&message));
            }
            MessageType::MsgSnapshot => self.request_snapshot(ctx, to, message),
            MessageType::MsgAppend if self.is_in_flight(ctx, &message) => {}
            _ => {
                for piece in split_append(message, ctx.config.limits.batch_bytes_max) {
                    let lane = self.lane(&piece, ctx.config.limits.prompt_bytes_max);
                    let sent =
                        self.envelope(&piece).map_err(|error| fatal(self.store_id, error))?;
                    ctx.outbox.message(to, lane, sent);
                }
            }
        }
        Ok(())
    }

    /// Chooses a message's lane. Large appends are bulk, and so are later appends until the replica
    /// has acknowledged the large ones.
    fn lane(&mut self, message: &Message, prompt_bytes_max: usize) -> Lane {
        let Some(led) = self.leadership.as_mut() else { return Lane::Prompt };
        if message.get_msg_type() != MessageType::MsgAppend {
            return Lane::Prompt;
        }
        let progress = self.raw.raft.prs().get(message.to);
        let matched = progress.map_or(0, |progress| progress.matched);
        let bytes = message.get_entries().iter().map(entry_bytes).sum::<usize>();
        let last = message.get_entries().last().map_or(message.index, |entry| entry.index);
        match led.lane(message.to, matched, last, bytes > prompt_bytes_max) {
            Lane::Prompt if self.is_outside_quorum(message.to) => Lane::Deferrable,
            lane => lane,
        }
    }

    /// Whether enough other voters are ahead of `replica` to commit without it. Ties go to the
    /// lower store, so that all ranges spare the same one. A voter that stalls falls behind with
    /// the next command, and so loses its place.
    fn is_outside_quorum(&self, replica: u64) -> bool {
        let (conf, progress) = (&self.applied.conf, self.raw.raft.prs());
        let rank = |replica: u64| {
            let progress =
                progress.get(replica).filter(|it| it.state == ProgressState::Replicate)?;
            Some((progress.matched, Reverse(*self.addresses.get(&replica)?)))
        };
        // Holding back a full window would slow down a replica that is catching up.
        let has_window = progress.get(replica).is_some_and(|it| !it.ins.full());
        let Some(own) = rank(replica).filter(|_| has_window) else { return false };
        let followers = conf.voters.iter().filter(|voter| **voter != self.replica_id.get());
        let ahead = followers.filter(|voter| rank(**voter) > Some(own)).count();
        let is_transferring = self.leadership.as_ref().is_some_and(Leadership::is_transferring);
        let needed = conf.voters.len() / 2 + usize::from(self.awaits_sync());
        ahead >= needed && !conf.is_joint() && !is_transferring
    }

    /// Whether `message` repeats a large probe that may still be in flight. If that probe was lost,
    /// raft's retry gets through after two election timeouts.
    fn is_in_flight(&mut self, ctx: &Ctx<'_, E>, message: &Message) -> bool {
        let Some(led) = self.leadership.as_mut() else { return false };
        let progress = self.raw.raft.prs().get(message.to);
        let bytes = message.get_entries().iter().map(entry_bytes).sum::<usize>();
        let Some(last) = message.get_entries().last().filter(|_| {
            progress.is_some_and(|progress| progress.state == ProgressState::Probe)
                && bytes > ctx.config.limits.prompt_bytes_max
        }) else {
            return false;
        };
        let wait = ctx.config.timing.election_timeout() * 2;
        !led.record_probe(message.to, (message.index, last.index), ctx.now, wait)
    }

    fn heartbeat(&self, message: &Message) -> RangeHeartbeat {
        RangeHeartbeat {
            range_id: self.range_id.get(),
            from_replica: message.from,
            to_replica: message.to,
            term: message.term,
            commit: message.commit,
        }
    }

    fn envelope(&self, message: &Message) -> Result<RaftMessage, RecordError> {
        let encoded = message
            .write_to_bytes()
            .map_err(|error| RecordError::corrupt("a raft message", error.to_string()))?;
        let granted =
            message.get_msg_type() == MessageType::MsgRequestVoteResponse && !message.reject;
        let (bound, bound_term) = self.leader_support.bound();
        let unknown = self.receiver_may_lack_range(message);
        Ok(RaftMessage {
            range_id: self.range_id.get(),
            from_replica: message.from,
            to_replica: message.to,
            message: encoded.into(),
            descriptor: self.descriptor.as_ref().filter(|_| unknown).cloned(),
            vote_bound: granted.then(|| bound.into()),
            vote_bound_term: if granted { bound_term } else { 0 },
        })
    }

    /// Whether the receiver may lack the range, and so needs the descriptor to create its replica.
    /// That is the case until it has acknowledged an entry. Heartbeats carry the descriptor too,
    /// because raft sends an unresponsive replica one append and then waits for a heartbeat
    /// response. Vote requests always carry it: the only other voter may have missed the split that
    /// created the range.
    fn receiver_may_lack_range(&self, message: &Message) -> bool {
        let kind = message.get_msg_type();
        let has_nothing =
            || self.raw.raft.prs().get(message.to).is_some_and(|progress| progress.matched == 0);
        is_vote_request(kind)
            || matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat) && has_nothing()
    }
}

fn entry_bytes(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len()
}

/// Whether `entries` contains a configuration change.
fn has_conf_change(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal)
}

/// Splits an append into messages of about `bytes_max` bytes, since raft merges all that a
/// returning replica has missed into one. A single entry may exceed the limit.
fn split_append(mut message: Message, bytes_max: usize) -> Vec<Message> {
    let total: usize = message.get_entries().iter().map(entry_bytes).sum();
    if message.get_msg_type() != MessageType::MsgAppend || total <= bytes_max {
        return vec![message];
    }
    let entries = message.take_entries();
    let mut pieces = vec![message];
    let mut bytes = 0;
    for entry in entries {
        let Some(last) = pieces.last_mut() else { break };
        let before = last.get_entries().last().map(|entry| (entry.index, entry.term));
        if let Some((index, log_term)) = before
            && bytes + entry_bytes(&entry) > bytes_max
        {
            let mut next = last.clone();
            next.clear_entries();
            (next.index, next.log_term) = (index, log_term);
            pieces.push(next);
            bytes = 0;
        }
        bytes += entry_bytes(&entry);
        if let Some(last) = pieces.last_mut() {
            last.mut_entries().push(entry);
        }
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_append_is_cut_between_entries() {
        let mut append = Message { index: 6, log_term: 2, commit: 9, ..Message::default() };
        append.set_msg_type(MessageType::MsgAppend);
        for (index, term, bytes) in [(7, 2, 40), (8, 3, 40), (9, 3, 500), (10, 4, 10), (11, 4, 10)]
        {
            let data = vec![0; bytes].into();
            append.mut_entries().push(Entry { index, term, data, ..Entry::default() });
        }
        let shape = |bytes_max| {
            split_append(append.clone(), bytes_max)
                .into_iter()
                .map(|piece| {
                    assert_eq!((piece.get_msg_type(), piece.commit), (MessageType::MsgAppend, 9));
                    let entries: Vec<_> = piece.get_entries().iter().map(|e| e.index).collect();
                    (piece.index, piece.log_term, entries)
                })
                .collect::<Vec<_>>()
        };
        let cut = [(6, 2, vec![7, 8]), (8, 3, vec![9]), (9, 3, vec![10, 11])];
        assert_eq!(shape(100), cut);
        assert_eq!(shape(600), [(6, 2, vec![7, 8, 9, 10, 11])]);
        let single = [
            (6, 2, vec![7]),
            (7, 2, vec![8]),
            (8, 3, vec![9]),
            (9, 3, vec![10]),
            (10, 4, vec![11]),
        ];
        assert_eq!(shape(1), single);
    }
}
