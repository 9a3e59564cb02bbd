//! Handling of a store's inputs: routing them to replicas, and creating and destroying replicas.
//!
//! A replica is created when a message for it arrives with a descriptor that lists it. It is
//! destroyed when it applies its own removal, or when a newer descriptor proves the removal. That
//! descriptor comes from a peer or, if no known peer has the range any more, from a lookup through
//! the meta range. A tombstone keeps a late message from recreating the replica. Replica ids are
//! never reused, so a removed replica cannot vote again. For merged ranges, see `merged`.

use crdb_keys::layout::RangeLocal;
use crdb_keys::{RangeId, ReplicaId, StoreId, Timestamp};
use crdb_proto::CheckKnown as _;
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::{LeaseAck, RaftBatch, RaftMessage, ReplicaGone, ReplicaProbe};
use crdb_storage::Engine;
use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};

use crate::config::{Mono, PlantedBug};
use crate::error::{StoreError, fatal};
use crate::input::Input;
use crate::leader_support::LeaderSupport;
use crate::lease::Bound;
use crate::lease_ack::BatchMeta;
use crate::log_sync::SyncNeed;
use crate::output::DescriptorChange;
use crate::proposal::Proposal;
use crate::record::{self, ReplicaRecord, Tombstone};
use crate::replica::{MessageError, Replica, is_vote_request};
use crate::snapshot::{self, ReceivedSnapshot};
use crate::store::Store;

impl<E: Engine> Store<E> {
    /// Handles one input.
    pub(crate) fn handle_input(&mut self, now: Mono, input: Input) -> Result<(), StoreError> {
        match input {
            Input::Raft { from, batch } => self.handle_batch(now, from, batch)?,
            Input::Propose(proposal) => self.handle_proposal(now, proposal),
            Input::Snapshot(received) => self.handle_snapshot(now, *received)?,
            Input::SnapshotIngested { range_id, files, result } => {
                self.handle_ingested(now, range_id, files, result)?;
            }
            Input::SnapshotReport { id, outcome } => {
                self.on_range(now, id.range_id, |replica, ctx| {
                    replica.report_snapshot(ctx, id, outcome)
                });
            }
            Input::Unreachable(store) => {
                // Quiescent ranges have no append in flight that could be lost.
                for range in self.active.clone() {
                    self.on_range(now, range, |replica, ctx| {
                        replica.report_unreachable(ctx, store);
                    });
                }
            }
            Input::Stores(stores) => {
                let news = stores.len() != self.stores.len()
                    || stores
                        .iter()
                        .zip(&self.stores)
                        .any(|(new, old)| !new.has_same_placement(old));
                self.placement += u64::from(news);
                self.stores = stores;
            }
            Input::SpanConfigs(configs) => {
                let changes = |(range, replica): (&RangeId, &mut Box<Replica<E>>)| {
                    replica.reconfigure(&self.span_configs, &configs).then_some(*range)
                };
                for range in Vec::from_iter(self.replicas.iter_mut().filter_map(changes)) {
                    self.with(now, range, |_, _| ());
                }
                self.span_configs = configs;
            }
            Input::TransferLease { range_id, target } => {
                self.on_range(now, range_id, |replica, ctx| replica.transfer_lease(ctx, target));
            }
            Input::ChangeReplicas { range_id, change } => {
                self.on_range(now, range_id, |replica, ctx| replica.change_replicas(ctx, &change));
            }
            Input::Descriptor(descriptor) => self.handle_descriptor(now, &descriptor),
            Input::Counted { range_id, began, base } => {
                self.on_range(now, range_id, |replica, ctx| {
                    replica.finish_recount(ctx, began, base)
                });
            }
            Input::Checksum { range_id, id } => {
                self.on_range(now, range_id, |replica, ctx| replica.propose_checksum(ctx, id));
            }
            Input::Verdict { range_id, verdict } => {
                self.on_range(now, range_id, |replica, ctx| replica.propose_verdict(ctx, verdict));
            }
            Input::Drain(draining) => self.draining = draining,
            Input::Unhealthy(unhealthy) => self.unhealthy = unhealthy,
            Input::Isolated(isolated) => self.isolated = isolated,
        }
        Ok(())
    }

    /// Handles the result of a lookup.
    fn handle_descriptor(&mut self, now: Mono, descriptor: &RangeDescriptor) {
        if descriptor.check_known().is_err() {
            return;
        }
        let range = RangeId(descriptor.range_id);
        if self.proves_removal(range, descriptor) {
            self.destroy(range);
        }
        self.destroy_merged(descriptor);
        for right in self.frozen_ranges() {
            self.learn_merge_outcome(now, right, descriptor);
        }
    }

    fn handle_proposal(&mut self, now: Mono, proposal: Proposal) {
        let range = proposal.range_id;
        self.dirty.insert(range);
        let mut proposal = Some(proposal);
        self.with(now, range, |replica, ctx| {
            if let Some(proposal) = proposal.take() {
                replica.propose(ctx, proposal);
            }
        });
        if let Some(proposal) = proposal {
            // The replica was removed after the evaluation; the command never reached a log.
            proposal.slot.complete(crate::completion::ProposalResult::NotLeaseholder);
        }
    }

    pub(crate) fn on_range(
        &mut self,
        now: Mono,
        range: RangeId,
        work: impl FnOnce(&mut Replica<E>, &mut crate::replica::Ctx<'_, E>),
    ) {
        self.dirty.insert(range);
        self.with(now, range, work);
    }

    fn handle_batch(
        &mut self,
        now: Mono,
        from: StoreId,
        mut batch: RaftBatch,
    ) -> Result<(), StoreError> {
        let sent_at = batch.sent_at.map(Timestamp::from).unwrap_or_default();
        let creditable = self.may_acknowledge(&batch);
        if let Err(error) = self.clock().update(sent_at) {
            tracing::warn!(%from, %error, "a peer's clock is off");
        }
        let meta = BatchMeta {
            from,
            incarnation: batch.incarnation,
            sequence: batch.sequence,
            sent_at,
            creditable,
        };
        self.record_batch(now, from);
        for message in std::mem::take(&mut batch.messages) {
            self.handle_message(now, &meta, message)?;
        }
        self.handle_idle_signals(now, &meta, &mut batch);
        // Heartbeats travel in a compact form, because most batches hold nothing else.
        let kinds = [
            (batch.heartbeats, MessageType::MsgHeartbeat),
            (batch.heartbeat_responses, MessageType::MsgHeartbeatResponse),
        ];
        for (heartbeats, kind) in kinds {
            for heartbeat in heartbeats {
                let range = RangeId(heartbeat.range_id);
                if !self.is_addressed(range, heartbeat.to_replica) {
                    continue;
                }
                self.dirty.insert(range);
                let result = self.with(now, range, |replica, ctx| {
                    replica.receive_heartbeat(ctx, &meta, &heartbeat, kind)
                });
                check_delivery(range, from, result)?;
            }
        }
        let incarnation = self.config().incarnation;
        if let Some(ack) = batch.lease_acks.last().filter(|ack| ack.incarnation == incarnation) {
            self.outbox.sample_round_trip(from, self.outbox.send_time(from, ack.sequence), now);
        }
        for ack in &batch.lease_acks {
            self.handle_lease_ack(now, from, ack);
        }
        for probe in &batch.probes {
            self.handle_probe(from, probe);
        }
        for report in &batch.freezes {
            self.handle_freeze_report(now, from, report);
        }
        for closed in &batch.closed {
            let range = RangeId(closed.range_id);
            if let Some(idle) = self.idle.get_mut(range) {
                idle.receive_closed(closed);
            } else {
                self.with(now, range, |replica, _| replica.receive_closed(closed));
            }
        }
        if let Some(heartbeat) = &batch.store_heartbeat {
            self.handle_store_heartbeat(now, &meta, heartbeat);
        }
        if let Some(response) = &batch.store_heartbeat_response {
            self.handle_store_heartbeat_response(now, from, response);
        }
        for gone in batch.gone {
            self.handle_gone(gone);
        }
        Ok(())
    }

    /// Lets idle replicas handle their heartbeats and heartbeat responses, and removes those from
    /// `batch`.
    fn handle_idle_signals(&mut self, now: Mono, meta: &BatchMeta, batch: &mut RaftBatch) {
        batch.heartbeats.retain(|heartbeat| {
            let range = RangeId(heartbeat.range_id);
            let idle = self.idle.get_mut(range).filter(|idle| idle.is(heartbeat.to_replica));
            let timing = &self.handle.shared.config.timing;
            let owed = idle.as_ref().is_some_and(|idle| idle.has_pending_ack());
            let response = idle.and_then(|idle| idle.heartbeat(now, meta, heartbeat, timing));
            if let Some(response) = response {
                self.responses.push((meta.from, response));
                self.pending_acks.extend((!owed).then_some(range));
            }
            response.is_none()
        });
        batch.heartbeat_responses.retain(|response| {
            let range = RangeId(response.range_id);
            let idle = self.idle.get_mut(range).filter(|idle| idle.is(response.to_replica));
            let taken = idle.is_some_and(|idle| idle.heartbeat_response(now, response));
            self.renewing.extend(taken.then_some(range));
            !taken
        });
    }

    /// Whether `range` has a replica here with the id `replica`.
    fn is_addressed(&self, range: RangeId, replica: u64) -> bool {
        self.replicas.get(&range).is_some_and(|here| here.replica_id.get() == replica)
    }

    fn handle_message(
        &mut self,
        now: Mono,
        meta: &BatchMeta,
        envelope: RaftMessage,
    ) -> Result<(), StoreError> {
        let range = RangeId(envelope.range_id);
        let message = match Message::parse_from_bytes(&envelope.message) {
            Ok(message) => message,
            Err(error) => {
                tracing::warn!(%range, from = %meta.from, %error, "a raft message is damaged");
                return Ok(());
            }
        };
        if message.to != envelope.to_replica || message.from != envelope.from_replica {
            tracing::warn!(%range, from = %meta.from, "a raft message contradicts its envelope");
            return Ok(());
        }
        if let Err(unknown) = envelope.descriptor.check_known() {
            tracing::warn!(%range, from = %meta.from, %unknown, "rejected a raft message");
            return Ok(());
        }
        let to = ReplicaId(envelope.to_replica);
        if self.sender_was_removed(range, message.from) {
            self.send_gone(meta.from, range, message.from);
            return Ok(());
        }
        if !self.admit(range, to, envelope.descriptor)? {
            let kind = message.get_msg_type();
            // A heartbeat with commit index 0 is safe to deliver later: it assumes nothing about
            // the replica's log.
            let greets = kind == MessageType::MsgHeartbeat && message.commit == 0;
            if !self.replicas.contains_key(&range) && (is_vote_request(kind) || greets) {
                let until = now.after(self.config().timing.election_timeout());
                self.pending_messages.hold(until, range, *meta, message);
            }
            return Ok(());
        }
        let bound =
            envelope.vote_bound.map(|bound| Bound::new((bound.into(), envelope.vote_bound_term)));
        self.dirty.insert(range);
        let result =
            self.with(now, range, |replica, ctx| replica.receive(ctx, meta, message, bound));
        check_delivery(range, meta.from, result)
    }

    /// Whether this store has the replica `to` and can deliver a message to it. Creates the replica
    /// if the message came with a descriptor that lists it.
    fn admit(
        &mut self,
        range: RangeId,
        to: ReplicaId,
        descriptor: Option<RangeDescriptor>,
    ) -> Result<bool, StoreError> {
        if let Some(here) = self.replicas.get(&range) {
            if here.replica_id == to {
                return Ok(true);
            }
            if here.replica_id > to {
                return Ok(false);
            }
        }
        let store = self.config().store_id;
        let Some(descriptor) =
            descriptor.filter(|descriptor| contains_replica(descriptor, store, to))
        else {
            return Ok(false);
        };
        if self.replicas.contains_key(&range) {
            // This store's replica was removed and a new one added while the store was unreachable.
            if !self.proves_removal(range, &descriptor) {
                return Ok(false);
            }
            self.destroy(range);
        }
        self.destroy_merged(&descriptor);
        if self.overlaps_other_range(range, &descriptor, &[]) {
            // The split that created the range is not applied here yet.
            return Ok(false);
        }
        self.create(range, to)
    }

    /// Creates an uninitialized replica, unless a tombstone forbids it.
    fn create(&mut self, range: RangeId, to: ReplicaId) -> Result<bool, StoreError> {
        let store = self.config().store_id;
        let tombstone: Option<Tombstone> =
            record::read(&self.handle.shared.engine, range, RangeLocal::Tombstone)
                .map_err(|error| fatal(store, error))?;
        let floor = tombstone.map_or(0, |tombstone| tombstone.next_replica_id);
        let tombstoned = self.tombstoned.get(&range).copied().unwrap_or_default();
        if to.get() < floor.max(tombstoned) {
            return Ok(false);
        }
        // The deletion of an earlier replica is still in the unwritten log batch, so the engine
        // would return its old state. The next message creates the replica.
        if self.tombstoned.contains_key(&range) {
            return Ok(false);
        }
        tracing::info!(%range, replica = %to, "creating a replica");
        record::write(
            &mut self.log_batch,
            range,
            RangeLocal::Replica,
            &ReplicaRecord { replica_id: to.get() },
        );
        let deadline = self.restart_vote_deadline();
        let bound = self.restart_bound;
        let replica = Replica::load(&self.handle, range, to, |term, _| {
            LeaderSupport::after_start(deadline, bound, term)
        })?;
        self.replicas.insert(range, Box::new(replica));
        self.active.insert(range);
        self.dirty.insert(range);
        Ok(true)
    }

    /// Creates the replica of the range `right`, which split off from `left`. Its state is already
    /// on disk.
    pub(crate) fn create_right_replica(
        &mut self,
        now: Mono,
        left: RangeId,
        right: &RangeDescriptor,
    ) -> Result<(), StoreError> {
        let range = RangeId(right.range_id);
        let Some(replica_id) = self.replicas.get(&left).map(|left| left.replica_id) else {
            return Ok(());
        };
        tracing::info!(range = %left, right = %range, "applied a split");
        // An uninitialized replica of the right side may already be supporting a leader.
        let leader_support =
            self.remove(range).map(|old| old.into_leader_support()).unwrap_or_default();
        let replica = Replica::load(&self.handle, range, replica_id, |_, _| leader_support)?;
        self.replicas.insert(range, Box::new(replica));
        self.active.insert(range);
        self.dirty.insert(range);
        let first = self.with(now, left, |left, _| left.is_leader_and_leaseholder()) == Some(true);
        self.with(now, range, |replica, ctx| {
            replica.refresh_status(ctx);
            ctx.outputs
                .descriptors
                .push(DescriptorChange { descriptor: right.clone(), leader: first });
            if first {
                replica.campaign_after_split(ctx);
            }
        });
        for (meta, message) in self.pending_messages.take(range) {
            if message.to == replica_id.get() {
                let result = self
                    .with(now, range, |replica, ctx| replica.receive(ctx, &meta, message, None));
                check_delivery(range, meta.from, result)?;
            }
        }
        Ok(())
    }

    /// Returns the time until which new replicas defer votes, because the previous process may have
    /// supported a leader.
    pub(crate) fn restart_vote_deadline(&self) -> Mono {
        if self.restart_bound.is_zero() || self.config().has(PlantedBug::VoteAfterRestart) {
            return Mono::default();
        }
        self.opened_at.after(self.config().timing.election_timeout())
    }

    fn handle_snapshot(&mut self, now: Mono, received: ReceivedSnapshot) -> Result<(), StoreError> {
        let ReceivedSnapshot { from, incoming } = received;
        let range = RangeId(incoming.descriptor.range_id);
        let to = ReplicaId(incoming.message.to);
        let subsumed = self.subsumed_by_snapshot(&incoming.descriptor);
        let files = incoming.files;
        let mut unused = Some(incoming);
        if let Some(incoming) = &unused
            && (incoming.message.term == 0
                || self.overlaps_other_range(range, &incoming.descriptor, &subsumed))
        {
            tracing::warn!(%range, %from, "rejected a snapshot that overlaps another range");
        } else if self.admit(range, to, unused.as_ref().map(|new| new.descriptor.clone()))? {
            self.on_range(now, range, |replica, ctx| {
                unused = unused.take().and_then(|new| replica.receive_snapshot(ctx, from, new));
            });
        }
        // The deletions and the accepted snapshot go into the same log batch.
        if unused.as_ref().is_none_or(|unused| unused.files != files) {
            subsumed.into_iter().for_each(|other| self.destroy(other));
        }
        if let Some(unused) = unused {
            self.remove_files(unused.files);
        }
        Ok(())
    }

    /// Resumes a replica whose snapshot data has been ingested.
    fn handle_ingested(
        &mut self,
        now: Mono,
        range: RangeId,
        files: u64,
        result: Result<(), crdb_storage::Error>,
    ) -> Result<(), StoreError> {
        let store = self.config().store_id;
        result.map_err(|source| StoreError::Storage { store, source })?;
        let mut batch = std::mem::take(&mut self.log_batch);
        self.on_range(now, range, |replica, ctx| replica.on_ingested(ctx, files, &mut batch));
        self.log_batch = batch;
        // The removal of the record must be durable before the files are deleted.
        self.sync_need = SyncNeed::Blocking;
        self.ingested.push(files);
        Ok(())
    }

    /// Whether a range here holds keys of `descriptor`, other than `range` and the `subsumed` ones.
    fn overlaps_other_range(
        &self,
        range: RangeId,
        descriptor: &RangeDescriptor,
        subsumed: &[RangeId],
    ) -> bool {
        let is_other = |id: RangeId| id != range && !subsumed.contains(&id);
        // Fast path for the usual case, a split that is not applied here yet.
        if self.handle.find_by_key(&descriptor.start_key).is_some_and(|it| is_other(it.range_id)) {
            return true;
        }
        let mut others = self.replicas.iter().filter(|(id, _)| is_other(**id));
        others.any(|(_, replica)| replica.overlaps(descriptor))
    }

    fn handle_lease_ack(&mut self, now: Mono, from: StoreId, ack: &LeaseAck) {
        let range = RangeId(ack.range_id);
        let config = &self.handle.shared.config;
        let sent = self.outbox.send_time(from, ack.sequence);
        let Some(mut sent) = sent.filter(|_| ack.incarnation == config.incarnation) else { return };
        if config.has(PlantedBug::AckCreditsNewest) {
            sent = self.outbox.newest_sent(from).unwrap_or(sent);
        }
        let idle = self.idle.get_mut(range).filter(|idle| idle.is(ack.to_replica));
        if idle.is_some_and(|idle| idle.record_ack(ack, sent, config)) {
            self.renewing.push(range);
        } else if self.is_addressed(range, ack.to_replica) {
            self.on_range(now, range, |replica, ctx| replica.record_ack(ctx, ack, sent));
        }
    }

    /// Whether the descriptor applied here shows that the replica `from` of `range` was removed.
    fn sender_was_removed(&self, range: RangeId, from: u64) -> bool {
        let here = self.replicas.get(&range).and_then(|here| here.descriptor());
        here.is_some_and(|descriptor| {
            from < descriptor.next_replica_id
                && !descriptor.replicas.iter().any(|replica| replica.replica_id == from)
        })
    }

    fn send_gone(&mut self, to: StoreId, range: RangeId, replica_id: u64) {
        let descriptor = self.replicas.get(&range).and_then(|here| here.descriptor()).cloned();
        self.outbox.gone(to, ReplicaGone { range_id: range.get(), replica_id, descriptor });
    }

    fn handle_probe(&mut self, from: StoreId, probe: &ReplicaProbe) {
        let range = RangeId(probe.range_id);
        if self.sender_was_removed(range, probe.replica_id) {
            self.send_gone(from, range, probe.replica_id);
        }
    }

    fn handle_gone(&mut self, gone: ReplicaGone) {
        let range = RangeId(gone.range_id);
        let Some(descriptor) = gone.descriptor else { return };
        if let Err(unknown) = descriptor.check_known() {
            tracing::warn!(%range, %unknown, "ignored an unreadable removal notice");
            return;
        }
        if self.is_addressed(range, gone.replica_id) && self.proves_removal(range, &descriptor) {
            self.destroy(range);
        }
    }

    /// Whether `descriptor`, applied by a peer, proves that this store's replica was removed and
    /// can be destroyed. A replica that is ingesting a snapshot stays, and learns of its removal
    /// again later.
    fn proves_removal(&self, range: RangeId, descriptor: &RangeDescriptor) -> bool {
        let here = self.replicas.get(&range).filter(|here| !here.is_ingesting());
        let Some(here) = here.filter(|_| !self.config().has(PlantedBug::OrphanStays)) else {
            return false;
        };
        let id = here.replica_id.get();
        let known = here.descriptor().map_or(0, |descriptor| descriptor.generation);
        descriptor.range_id == range.get()
            && descriptor.generation > known
            && descriptor.next_replica_id > id
            && !descriptor.replicas.iter().any(|replica| replica.replica_id == id)
    }

    /// Destroys the replicas that applied their own removal.
    pub(crate) fn destroy_removed(&mut self) {
        let is_removed =
            |range: &&RangeId| self.replicas.get(range).is_some_and(|replica| replica.is_removed());
        let removed: Vec<RangeId> = self.watched.iter().filter(is_removed).copied().collect();
        for range in removed {
            self.destroy(range);
        }
    }

    /// Removes a replica from the store's in-memory state and returns it, woken if it was idle.
    fn remove(&mut self, range: RangeId) -> Option<Box<Replica<E>>> {
        let mut replica = self.replicas.remove(&range)?;
        self.unquiesce(range);
        self.active.remove(&range);
        if let Some(idle) = self.idle.ticking.remove(&range) {
            replica.wake(idle);
        }
        if let Some(files) = replica.abandon_snapshot() {
            self.remove_files(files);
        }
        Some(replica)
    }

    /// Stops a replica whose records are being deleted, and returns it.
    pub(crate) fn evict(&mut self, range: RangeId) -> Option<Box<Replica<E>>> {
        let mut replica = self.remove(range)?;
        replica.shut_down();
        self.handle.remove(range);
        self.dirty.remove(&range);
        self.moving.remove(&range);
        self.throttled.retain(|(_, waiting)| *waiting != range);
        Some(replica)
    }

    /// Deletes a replica and all its data, and writes a tombstone.
    pub(crate) fn destroy(&mut self, range: RangeId) {
        let Some(replica) = self.evict(range) else { return };
        tracing::info!(%range, replica = %replica.replica_id, "destroying a replica");
        if let Some(descriptor) = replica.descriptor() {
            snapshot::clear_data(&mut self.log_batch, descriptor);
        }
        let next_replica_id = replica.replica_id.get() + 1;
        record::replace_by_tombstone(&mut self.log_batch, range, next_replica_id);
        self.sync_need = SyncNeed::Blocking;
        self.tombstoned.insert(range, next_replica_id);
    }
}

/// Whether `descriptor` has the replica `replica` on `store`.
fn contains_replica(descriptor: &RangeDescriptor, store: StoreId, replica: ReplicaId) -> bool {
    descriptor
        .replicas
        .iter()
        .any(|listed| listed.store_id == store.get() && listed.replica_id == replica.get())
}

/// Logs a warning for a malformed message, and returns an error that must stop the store.
fn check_delivery(
    range: RangeId,
    from: StoreId,
    result: Option<Result<(), MessageError>>,
) -> Result<(), StoreError> {
    match result {
        Some(Err(MessageError::Malformed(why))) => {
            tracing::warn!(%range, %from, why, "rejected a raft message");
            Ok(())
        }
        Some(Err(MessageError::Fatal(error))) => Err(error),
        Some(Ok(())) | None => Ok(()),
    }
}
