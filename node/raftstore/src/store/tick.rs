//! The tick of a store, which visits every replica that is not quiescent.

use std::sync::atomic::Ordering;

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

    /// Ticks every replica that is not quiescent, and finds those that have become idle or unused.
    pub(super) fn tick(&mut self, now: Mono, tick: Tick) {
        self.pending_messages.expire(now);
        self.handle.shared.pinned.expire(now);
        let memory = self.config().limits.stalled_store_memory;
        self.stalled_at.retain(|_, at| now.since(*at) < memory);
        self.tick_quiescent(now);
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
        self.for_ranges(now, &busy, |replica, ctx| replica.tick(ctx, tick));
        busy.retain(|range| !self.dirty.contains(range));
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
