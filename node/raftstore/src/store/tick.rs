//! The tick of a store, which visits every replica that is neither quiescent nor parked.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use crdb_keys::RangeId;
use crdb_storage::Engine;

use super::Store;
use crate::config::{Mono, StoreConfig};
use crate::replica::Tick;

impl<E: Engine> Store<E> {
    /// Schedules the next tick, and returns the periodic work that is due in this one.
    pub(super) fn count_tick(&mut self, now: Mono) -> Tick {
        let length = self.config().timing.tick;
        // Missed ticks are dropped: a store that was paused must not campaign before it has read
        // the messages sent meanwhile.
        self.next_tick = self.next_tick.after(length).max(Mono(now.0 + 1));
        self.ticks += 1;
        let interval = self.config().settings.side_transport_interval();
        // Allow half a tick of slack, so that a slightly early tick does not skip an interval.
        let since = now.after(length / 2).since(self.side_transport_sent_at);
        let closes = !interval.is_zero() && since >= interval;
        if closes {
            self.side_transport_sent_at = now;
        }
        let StoreConfig { limits, timing, .. } = self.config();
        Tick {
            is_due: self.ticks.is_multiple_of(limits.queue_ticks),
            closes,
            sends_store_heartbeats: self.ticks.is_multiple_of(timing.heartbeat_ticks as u64),
        }
    }

    /// Ticks the active replicas, and finds those that have become idle or unused.
    pub(super) fn tick(&mut self, now: Mono, tick: Tick) {
        self.pending_messages.expire(now);
        self.handle.shared.pinned.expire(now);
        let memory = self.config().limits.stalled_store_memory;
        self.stalled_at.retain(|_, at| now.since(*at) < memory);
        self.tick_quiescent(now);
        let (admitted, campaigns_left) = self.admit_campaigns(now);
        let active = std::mem::take(&mut self.active);
        let (mut ctx, _, idle) = self.parts(now);
        let (mut busy, mut heartbeated, mut unused) = (Vec::new(), Vec::new(), Vec::new());
        // Both are ordered by id, and `ticking` is a subset of `active`.
        let mut idle = idle.ticking.iter_mut().peekable();
        for range in &active {
            let found = idle.next_if(|(id, _)| *id == range).map(|(_, idle)| idle);
            match found.and_then(|it| it.tick(&mut ctx, tick).then_some(it)) {
                Some(idle) => {
                    heartbeated.extend(idle.sent_heartbeats().then_some(*range));
                    unused.extend(idle.is_unused(&ctx).then_some(*range));
                }
                None => busy.push(*range),
            }
        }
        self.active = active;
        self.renewing.append(&mut heartbeated);
        self.handle.shared.counters.busy_ticks.fetch_add(busy.len() as u64, Ordering::Relaxed);
        self.tick_busy(now, tick, &busy, &admitted, campaigns_left);
        busy.retain(|range| !self.dirty.contains(range) && self.active.contains(range));
        let (ctx, replicas, idle) = self.parts(now);
        for range in busy {
            if idle.ticking.len() < ctx.config.limits.idle_replicas_max {
                let found = replicas.get_mut(&range).and_then(|replica| replica.idle(&ctx));
                unused.extend(found.as_ref().filter(|it| it.is_unused(&ctx)).map(|_| range));
                idle.ticking.extend(found.map(|found| (range, found)));
            }
        }
        self.send_store_heartbeats(now, tick, &unused);
    }

    /// Unparks the replicas whose turn it is, and unparks or wakes those that requests wait for.
    /// Returns them, and the number of other replicas that may campaign in this tick.
    fn admit_campaigns(&mut self, now: Mono) -> (BTreeSet<RangeId>, usize) {
        let max = self.config().limits.campaigns_per_tick_max;
        let is_due = |range| {
            self.active.contains(&range)
                && self.replicas.get(&range).is_some_and(|replica| replica.is_campaign_due(now))
        };
        let mut admitted = self.campaigns.next_turns(max, is_due);
        let left = max - admitted.len();
        self.active.extend(admitted.iter().filter(|range| self.replicas.contains_key(range)));
        let awaited = std::mem::take(&mut *self.handle.shared.awaited.lock());
        for range in awaited {
            if self.quiescence.leaders.contains(&range) {
                self.unquiesce(range);
            }
            if self.campaigns.unpark(range) && self.replicas.contains_key(&range) {
                self.active.insert(range);
            }
            admitted.insert(range);
        }
        (admitted, left)
    }

    /// Gives each of `busy` a full tick, or parks it if it would campaign beyond the limit.
    fn tick_busy(
        &mut self,
        now: Mono,
        tick: Tick,
        busy: &[RangeId],
        admitted: &BTreeSet<RangeId>,
        mut campaigns_left: usize,
    ) {
        let mut parked = Vec::new();
        for range in busy.iter().copied() {
            let ready = self.with(now, range, |replica, ctx| {
                let needs_turn = replica.is_campaign_due(now) && !admitted.contains(&range);
                if needs_turn && campaigns_left == 0 {
                    parked.push((range, replica.park(ctx)));
                } else {
                    campaigns_left -= usize::from(needs_turn);
                    replica.tick(ctx, tick);
                }
                replica.has_ready() || replica.must_renew(now)
            });
            if ready == Some(true) {
                self.dirty.insert(range);
            }
        }
        for (range, _) in &parked {
            self.active.remove(range);
        }
        self.campaigns.park(&parked);
    }

    /// Renews the leases of the idle leaders that sent heartbeats or received acknowledgements in
    /// this step.
    pub(super) fn renew_idle(&mut self, now: Mono) {
        let mut ranges = std::mem::take(&mut self.renewing);
        ranges.sort_unstable();
        ranges.dedup();
        let (ctx, _, idle) = self.parts(now);
        // The remaining replicas were woken meanwhile or lost their lease, and take the normal
        // path.
        ranges.retain(|range| match idle.ticking.get_mut(range) {
            Some(idle) => !idle.renew(&ctx),
            None => !idle.quiescent.contains_key(range),
        });
        self.dirty.extend(ranges);
    }
}
