//! Quiescence: unused ranges share one heartbeat per pair of stores.
//!
//! A quiescent replica is not ticked, and sends and receives nothing of its own. The
//! [store heartbeat](crate::store_heartbeat) stands for its raft heartbeat, its lease
//! acknowledgement and its closed timestamp, so its cost does not grow with the number of ranges.
//! The leaseholder still serves reads, and so do the followers.
//!
//! ```text
//!        no new entry for a while               every follower's store has confirmed
//! idle ───────────────────────────▶ announced ───────────────────────────────────────▶ shared
//!   ▲      each follower quiesces    lease renewed per range,       lease derived from the
//!   │      too, or refuses           from the stores' responses     stores' responses
//!   └── any other message or proposal, a refusal, a write, an expired lease, a silent leader
//! ```
//!
//! Failure detection is unchanged. A store that misses the heartbeats of another for an election
//! timeout wakes their followers, with the election timers at the time of the last one. A range
//! stays quiescent while a minority is down, and wakes when one of those stores returns.
//!
//! Waking thousands of leaders at once would make a step longer than a lease, so they take turns.
//! One whose lease has expired stays quiescent until its turn or until a request needs it. After a
//! short stall, the next responses renew all leases and none has to wake.
//!
//! Invariants:
//! 1. A follower that wakes takes over its store's support for the leader, before it sees any
//!    message. From then on, every response of the store lists it as refused.
//! 2. A response extends a range's lease only if the range was a member of the confirmed version,
//!    and is not refused.
//! 3. A write leaves the shared closed timestamp before it gets its own timestamp. The followers
//!    learn of that no later than of the next closed timestamp.
//! 4. The shared closed timestamp does not advance while a quiescent leader may lack its lease.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_keys::{RangeId, StoreId, Timestamp, nanos};
use crdb_proto::peer::{MemberChange, StoreHeartbeat, StoreHeartbeatResponse};
use crdb_settings::Version;
use crdb_storage::Engine;

use crate::config::{Mono, PlantedBug};
use crate::lease_ack::BatchMeta;
use crate::replica::{IdleReplica, Tick};
use crate::store::Store;
use crate::store_heartbeat::{HeartbeatOrder, HeartbeatReceiver, HeartbeatSender, Quiescence};

impl<E: Engine> Store<E> {
    /// Wakes the quiescent replicas that need this tick, and checks some of the leaders.
    pub(crate) fn tick_quiescent(&mut self, now: Mono) {
        let (timing, state) = (self.handle.shared.config.timing, &mut self.quiescence);
        let mut silent = Vec::new();
        for (store, receiver) in &mut state.receivers {
            match receiver.silent_ticks + 1 < timing.election_ticks {
                true => receiver.silent_ticks += 1,
                false => silent.push(*store),
            }
        }
        let mut doubtful = Vec::from_iter(state.announced.iter().copied());
        for sender in state.all_senders() {
            let is_expired = now >= sender.ack.get().mono.after(timing.lease_duration());
            if !std::mem::replace(&mut sender.is_expired, is_expired) && is_expired {
                doubtful.extend(sender.members());
            }
            if now.since(sender.heard) >= timing.election_timeout() * 2 {
                sender.give_up();
            }
        }
        state.lapsed.extend(doubtful.into_iter().filter(|it| !self.handle.holds_lease(*it, now)));
        state.renews |= !state.announced.is_empty();
        state.closed.take_leavers().into_iter().for_each(|range| self.unquiesce(range));
        self.wake_some_leaders(now);
        silent.into_iter().for_each(|store| self.drop_receiver(store));
        self.check_some_leaders(now);
    }

    /// Wakes the next leaders that have to: first those without a lease, then those whose follower
    /// has returned, then all others if the store sheds its leases.
    fn wake_some_leaders(&mut self, now: Mono) {
        let (max, sheds) = (self.config().limits.wakes_per_tick_max, self.sheds_leases());
        let (state, mut waking) = (&mut self.quiescence, Vec::new());
        while waking.len() < max
            && let Some(range) = state.lapsed.pop_first()
        {
            waking.extend((!self.handle.holds_lease(range, now)).then_some(range));
        }
        let returned = state.retired.iter().flat_map(HeartbeatSender::members);
        let shed = sheds.then_some(&state.leaders);
        let left = max - waking.len();
        waking.extend(returned.chain(shed.into_iter().flatten().copied()).take(left));
        waking.into_iter().for_each(|range| self.unquiesce(range));
        self.quiescence.retired.retain(|sender| !sender.is_unused());
    }

    /// Quiesces the leaders among `candidates` that can, and sends the heartbeats if they are due.
    pub(crate) fn send_store_heartbeats(&mut self, now: Mono, tick: Tick, candidates: &[RangeId]) {
        self.quiescence.closes |= tick.closes;
        let announced = self.quiescence.announced.len();
        if self.config().settings.version().has(Version::SCALE) {
            for range in candidates {
                if self.quiescence.announced.len() >= self.config().limits.quiescing_ranges_max {
                    break;
                }
                self.quiesce_leader(now, *range);
            }
        }
        // A new member has just stopped its own heartbeats.
        if !tick.sends_store_heartbeats && self.quiescence.announced.len() == announced {
            return;
        }
        if std::mem::take(&mut self.quiescence.closes) {
            self.close_quiescent(now);
        }
        let state = &mut self.quiescence;
        state.senders.retain(|_, sender| !sender.is_unused());
        for (store, sender) in &state.senders {
            if let Some(heartbeat) = sender.heartbeat(state.closed.get()) {
                self.outbox.store_heartbeat(*store, heartbeat);
            }
        }
    }

    fn quiesce_leader(&mut self, now: Mono, range: RangeId) {
        let Some(idle) = self.idle.ticking.get(&range) else { return };
        let (config, state) = (&self.handle.shared.config, &mut self.quiescence);
        let is_silent = |store: StoreId| {
            let silence = config.timing.election_timeout() * 2;
            state.heard.get(&store).is_none_or(|heard| now.since(*heard) >= silence)
        };
        if !idle.has_no_work(is_silent) || !idle.share_closed(&state.closed) {
            return;
        }
        for (store, heartbeat) in idle.heartbeats() {
            let sender = state.senders.entry(store).or_insert_with(|| {
                state.epochs += 1;
                HeartbeatSender::new(state.epochs, now)
            });
            if is_silent(store) {
                sender.give_up();
            }
            sender.add(heartbeat);
        }
        state.leaders.insert(range);
        state.announced.insert(range);
        self.mark_quiescent(range);
    }

    fn mark_quiescent(&mut self, range: RangeId) {
        self.idle.quiescent.extend(self.idle.ticking.remove_entry(&range));
        self.active.remove(&range);
        self.handle.shared.counters.quiescent.fetch_add(1, Ordering::Relaxed);
    }

    /// Advances the closed timestamp of the quiescent leaders, unless a lease may not cover it.
    fn close_quiescent(&mut self, now: Mono) {
        let (config, state) = (self.config(), &self.quiescence);
        if !state.lapsed.is_empty() {
            return;
        }
        let behind = nanos(config.settings.closed_target());
        let target = Timestamp::new(self.sent.timestamp.wall_nanos.saturating_sub(behind), 0);
        // A shared lease that has not expired rests on acknowledgements that have not either.
        let senders = state.senders.values().chain(&state.retired);
        let acks = senders.filter(|it| !it.is_expired).map(|it| it.ack.get());
        let shared = acks.map(|ack| ack.timestamp.add_nanos(nanos(config.timing.lease_duration())));
        let own = state.announced.iter().map(|range| self.handle.lease_of(*range, now));
        let mut bounds = shared.chain(own.map(|it| it.map_or(Timestamp::ZERO, |it| it.bound)));
        if !state.leaders.is_empty() && bounds.all(|bound| target < bound) {
            state.closed.close(target).into_iter().for_each(|range| self.unquiesce(range));
        }
    }

    /// Gives the next few quiescent leaders the periodic work that a tick would.
    fn check_some_leaders(&mut self, now: Mono) {
        let Quiescence { leaders, checked, .. } = &self.quiescence;
        let later = leaders.range((Bound::Excluded(*checked), Bound::Unbounded));
        let next = later.chain(leaders.range(..=*checked));
        let next = Vec::from_iter(next.take(self.config().limits.quiescent_checks_max).copied());
        for range in next {
            self.quiescence.checked = range;
            self.check_leader(now, range);
        }
    }

    /// Runs the replicate queue and updates the status if either is due. The range stays quiescent
    /// unless that gives it work.
    fn check_leader(&mut self, now: Mono, range: RangeId) {
        self.catch_up(range);
        let (ctx, _, idle) = self.parts(now);
        if !idle.quiescent.get_mut(&range).is_some_and(|idle| idle.needs_check(&ctx)) {
            return;
        }
        let Some(before) = idle.quiescent.remove(&range) else { return };
        let (heartbeats, handle) = (before.heartbeats(), Arc::clone(before.handle()));
        idle.ticking.insert(range, before);
        let after = self.with(now, range, |replica, ctx| {
            replica.check_while_quiescent(ctx);
            replica.idle(ctx)
        });
        let senders = &self.quiescence.senders;
        let is_lost = |store| senders.get(&store).is_some_and(HeartbeatSender::is_lost);
        match after.flatten() {
            Some(idle) if idle.heartbeats() == heartbeats && idle.has_no_work(is_lost) => {
                self.idle.quiescent.insert(range, idle);
                self.quiescence.announced.insert(range);
                self.quiescence.renews = true;
            }
            idle => {
                self.idle.ticking.extend(idle.map(|idle| (range, idle)));
                handle.stop_sharing();
                self.mark_active(range);
                self.dirty.insert(range);
            }
        }
    }

    /// Brings a quiescent replica's own record up to date with the store heartbeats.
    fn catch_up(&mut self, range: RangeId) {
        let Some(idle) = self.idle.quiescent.get_mut(&range) else { return };
        let (config, state) = (&self.handle.shared.config, &self.quiescence);
        match idle.leader_store().map(|store| state.receivers.get(&store)) {
            Some(receiver) => {
                receiver.into_iter().for_each(|it| idle.catch_up_follower(it, config))
            }
            None => {
                let confirming =
                    |store| state.senders.get(&store).filter(|it| it.has_confirmed(range));
                idle.catch_up_leader(confirming, self.sent, config);
            }
        }
    }

    /// Makes a replica an ordinary idle one if it is quiescent.
    pub(crate) fn unquiesce(&mut self, range: RangeId) {
        self.catch_up(range);
        let Some(mut idle) = self.idle.quiescent.remove(&range) else { return };
        idle.unquiesce(self.sent.mono, &self.config().timing);
        let receivers = &mut self.quiescence.receivers;
        if let Some(receiver) = idle.leader_store().and_then(|store| receivers.get_mut(&store)) {
            receiver.supported.remove(&range);
            receiver.refused.insert(range);
        }
        self.idle.ticking.insert(range, idle);
        self.mark_active(range);
    }

    fn mark_active(&mut self, range: RangeId) {
        let state = &mut self.quiescence;
        if state.leaders.remove(&range) {
            state.announced.remove(&range);
            state.lapsed.remove(&range);
            state.all_senders().for_each(|sender| sender.remove(range));
        }
        self.active.insert(range);
        self.handle.shared.counters.quiescent.fetch_sub(1, Ordering::Relaxed);
    }

    /// Records that a batch has arrived from `store`. If it was given up, its replicas need to hear
    /// from their leaders.
    pub(crate) fn record_batch(&mut self, now: Mono, store: StoreId) {
        self.quiescence.heard.insert(store, now);
        if self.quiescence.senders.get(&store).is_some_and(HeartbeatSender::is_lost) {
            self.quiescence.retire_sender(store);
        }
    }

    fn drop_receiver(&mut self, store: StoreId) {
        let supported = self.quiescence.receivers.get(&store).map(|it| it.supported.clone());
        supported.into_iter().flatten().for_each(|range| self.unquiesce(range));
        self.quiescence.receivers.remove(&store);
    }

    pub(crate) fn handle_store_heartbeat(
        &mut self,
        now: Mono,
        meta: &BatchMeta,
        heartbeat: &StoreHeartbeat,
    ) {
        let (from, epoch) = (meta.from, heartbeat.epoch);
        let order = self.quiescence.receivers.get(&from).map(|it| it.order_of(meta, heartbeat));
        match order.unwrap_or(HeartbeatOrder::Unrelated) {
            HeartbeatOrder::Outdated => return,
            HeartbeatOrder::Next => {}
            HeartbeatOrder::Unrelated if heartbeat.base == 0 => {
                self.drop_receiver(from);
                self.quiescence.receivers.insert(from, HeartbeatReceiver::new(meta, epoch));
            }
            HeartbeatOrder::Unrelated => {
                let (incarnation, reset) = (meta.incarnation, true);
                let reset =
                    StoreHeartbeatResponse { incarnation, epoch, reset, ..Default::default() };
                return self.outbox.store_heartbeat_response(from, reset);
            }
        }
        let Some(receiver) = self.quiescence.receivers.get_mut(&from) else { return };
        let (applied, closed) = (receiver.version, Arc::clone(&receiver.closed));
        // First, so that a member that is removed restarts its election timer.
        receiver.record_heartbeat(now, meta, heartbeat.version);
        for change in heartbeat.changes.iter().filter(|change| change.version > applied) {
            self.change_member(from, change);
        }
        let leavers = closed.close(heartbeat.closed.map(Timestamp::from).unwrap_or_default());
        leavers.into_iter().for_each(|range| self.unquiesce(range));
    }

    fn change_member(&mut self, from: StoreId, change: &MemberChange) {
        let range = RangeId(change.range_id);
        if self.quiescence.receivers.get(&from).is_some_and(|it| it.supported.contains(&range)) {
            self.unquiesce(range);
        }
        let Some(receiver) = self.quiescence.receivers.get_mut(&from) else { return };
        receiver.refused.remove(&range);
        let Some(heartbeat) = &change.heartbeat else { return };
        let idle = self.idle.ticking.get(&range).filter(|idle| idle.follows(from, heartbeat));
        if idle.is_some_and(|idle| idle.share_closed(&receiver.closed)) {
            receiver.supported.insert(range);
            self.mark_quiescent(range);
        } else {
            receiver.refused.insert(range);
        }
    }

    pub(crate) fn handle_store_heartbeat_response(
        &mut self,
        now: Mono,
        from: StoreId,
        response: &StoreHeartbeatResponse,
    ) {
        let config = &self.handle.shared.config;
        let sender = self.quiescence.senders.get(&from).filter(|it| it.epoch == response.epoch);
        let Some(sender) = sender.filter(|_| response.incarnation == config.incarnation) else {
            return;
        };
        if response.reset {
            return self.quiescence.retire_sender(from);
        }
        let mut refused = Vec::from_iter(response.refused.iter().copied().map(RangeId));
        let ignores = config.has(PlantedBug::QuiescenceIgnoresRefusal);
        refused.retain(|range| sender.was_added_by(*range, response.version) && !ignores);
        refused.into_iter().for_each(|range| self.unquiesce(range));
        let sent = self.outbox.send_time(from, response.sequence);
        self.outbox.sample_round_trip(from, sent, now);
        if let Some(sender) = self.quiescence.senders.get_mut(&from) {
            sender.record_response(response.version, sent, now);
            self.quiescence.renews = true;
        }
    }

    /// Responds to the store heartbeats of this step, and extends the leases of quiescent ranges.
    /// Called once the step is durable, with a wall stamp that covers it.
    pub(crate) fn renew_quiescent(&mut self, now: Mono) {
        let state = &mut self.quiescence;
        for (store, receiver) in &mut state.receivers {
            if let Some(response) = receiver.take_response() {
                self.outbox.store_heartbeat_response(*store, response);
            }
        }
        if !std::mem::take(&mut state.renews) {
            return;
        }
        for sender in state.senders.values_mut() {
            if let Some(sent) = sender.unpublished.take() {
                sender.ack.record(sent);
                // The next tick finds out if it has expired already.
                sender.is_expired = false;
            }
        }
        for range in state.announced.clone() {
            self.catch_up(range);
            let (ctx, _, idle) = self.parts(now);
            if !idle.quiescent.get_mut(&range).is_some_and(|idle| idle.renew(&ctx)) {
                self.dirty.insert(range);
                continue;
            }
            let (config, state) = (&self.handle.shared.config, &mut self.quiescence);
            let settled = |store| {
                state.senders.get(&store).filter(|it| it.has_confirmed(range) || it.is_lost())
            };
            let share = |idle: &IdleReplica| idle.share_lease(settled, &config.timing);
            if self.idle.quiescent.get(&range).is_some_and(share) {
                state.announced.remove(&range);
            }
        }
    }
}
