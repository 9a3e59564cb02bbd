//! The steps of a store and the syncs of its log, in the order of a node's store threads.
//!
//! The second half of a step waits for a fast sync. During a slow one the store goes on stepping,
//! and a crash may lose all that it wrote since the start of the last completed sync.

use crate::event::Event;
use crate::node::RunningSync;
use crate::time::MS;
use crate::world::World;

/// The duration from which a sync is slow, and the interval at which a node checks for that.
const SYNC_WAIT_MAX: u64 = 20 * MS;
const SYNC_CHECK_INTERVAL: u64 = 50 * MS;

/// The duration of a sync from which the store may transfer its leases.
const SYNC_STALL: u64 = 500 * MS;

impl World {
    /// Runs the first half of a step, and writes the log.
    pub(crate) fn step(&mut self, index: usize) -> Result<(), String> {
        let now = self.now;
        let node = self.node(index);
        // Ignore a step event that a later scheduling has superseded.
        if node.busy || node.wake_at != now {
            return Ok(());
        }
        if node.paused_until > now {
            let delay = node.paused_until - now;
            node.wake_at = node.paused_until;
            self.schedule_after(delay, Event::Step { node: index });
            return Ok(());
        }
        node.complete_sync(now);
        let mono = node.set_time(now);
        let Some(store) = &mut node.store else { return Ok(()) };
        let outputs =
            store.begin(mono, &mut node.inputs).map_err(|error| format!("step: {error}"))?;
        let starts_sync = store.write_log(mono).map_err(|error| format!("write: {error}"))?;
        let blocks = store.is_finish_blocking();
        (node.busy, node.wake_at) = (true, u64::MAX);
        let (process, running) = (node.process, node.sync);
        self.stats.steps_during_syncs += u64::from(running.is_some());
        self.plan.steady &= running.is_none_or(|it| now - it.began < SYNC_STALL);
        self.dispatch_outputs(index, outputs)?;
        let delay = if starts_sync {
            self.start_sync(index)
        } else if blocks {
            self.sync_duration(index).max(running.map_or(0, |it| it.ends - now))
        } else {
            self.rng.within(0..self.plan.sync)
        };
        self.schedule_after(delay, Event::Finish { node: index, process });
        Ok(())
    }

    /// Starts a sync, and returns the time for which the step waits for it.
    fn start_sync(&mut self, index: usize) -> u64 {
        let (began, duration) = (self.now, self.sync_duration(index));
        let noticed = SYNC_WAIT_MAX + self.rng.within(0..SYNC_CHECK_INTERVAL);
        let node = self.node(index);
        let position = node.engine.position();
        node.sync = Some(RunningSync { began, ends: began + duration, position });
        if node.last_sync >= SYNC_WAIT_MAX { 0 } else { duration.min(noticed) }
    }

    fn sync_duration(&mut self, index: usize) -> u64 {
        let (now, usual) = (self.now, 0..self.plan.sync);
        let node = self.node(index);
        let stall = node.stalled_until.saturating_sub(now);
        let range = if node.slow_disk_until > now { node.slow_sync.clone() } else { usual };
        stall + self.rng.within(range)
    }

    /// Runs the second half of a step, and schedules the next step.
    pub(crate) fn finish(&mut self, index: usize, process: u64) -> Result<(), String> {
        let now = self.now;
        let node = self.node(index);
        if node.process != process || !node.busy {
            return Ok(());
        }
        if node.paused_until > now {
            let delay = node.paused_until - now;
            self.schedule_after(delay, Event::Finish { node: index, process });
            return Ok(());
        }
        node.complete_sync(now);
        let mono = node.set_time(now);
        let Some(store) = &mut node.store else { return Ok(()) };
        let outputs = store.finish(mono).map_err(|error| format!("finish: {error}"))?;
        node.busy = false;
        let pause = crdb_keys::nanos(outputs.next_deadline.since(mono));
        let pause = pause.min(node.sync.map_or(1_000 * MS, |it| it.ends - now));
        let pause = if node.inputs.is_empty() { pause } else { 0 };
        let delay = pause + self.rng.within(0..MS / 20);
        self.node(index).wake_at = now + delay;
        self.schedule_after(delay, Event::Step { node: index });
        self.dispatch_outputs(index, outputs)?;
        self.check_merged()?;
        self.check_leases()
    }
}
