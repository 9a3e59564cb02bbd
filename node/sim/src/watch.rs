//! The world's periodic work: gossip, checks, and the transitions between the phases of a run.

use crdb_allocator::{StoreInfo, StoreStatus};
use crdb_raftstore::Input;

use crate::client_state::{Client, TxnClientState};
use crate::event::Event;
use crate::node::{Disk, Node};
use crate::time::MS;
use crate::world::{Phase, World};

/// The time without operations after which every store has published its applied state.
const QUIET_PERIOD: u64 = 500 * MS;

/// The age at which a transaction's asynchronous cleanup counts as abandoned, and the interval at
/// which the collector runs.
const ABANDONED_AFTER: u64 = 15_000 * MS;

impl World {
    pub(crate) fn watch(&mut self) -> Result<(), String> {
        let stores = self.stores();
        for index in 0..self.nodes.len() {
            let mut stores = stores.clone();
            for it in &mut stores {
                it.slow = self.node(index).monitor.lock().sheds(it.node_id).unwrap_or(it.slow);
            }
            self.queue_input(index, Input::Stores(stores));
        }
        self.reconfigure();
        self.churn_ranges();
        self.gossip();
        // Comparing replicas reads all their data, which is expensive under a steady load.
        if self.phase != Phase::Faulty || self.is_in_chaos() || self.rng.chance(5) {
            self.check_replicas()?;
            self.check_checksums()?;
        }
        self.check_records()?;
        let has_passed =
            (self.is_in_outage() && self.check_liveness()?) || self.check_gray_failure()?;
        let elapsed = self.now - self.phase_started;
        match self.phase {
            // Faults begin only once the ranges have the replicas to survive them.
            Phase::Forming if self.check_converged().is_ok() => {
                self.enter(Phase::Faulty);
                for index in 0..self.nodes.len() {
                    self.node(index).offset = self.random_clock_offset();
                }
                for client in 0..self.clients.len() {
                    self.schedule_after(0, Event::Invoke { client });
                }
                for client in 0..self.txn_clients.len() {
                    self.schedule_after(0, Event::InvokeTxn { client });
                }
                self.begin_outage();
                self.prepare_gray_failure();
                self.schedule_after(self.plan.fault_gap, Event::Fault);
            }
            Phase::Faulty if has_passed || (self.is_in_chaos() && elapsed > self.plan.faulty) => {
                self.heal();
                self.enter(Phase::Healing);
            }
            Phase::Healing if self.all_served() => {
                self.start_sweep();
            }
            Phase::Forming if elapsed > 60_000 * MS => {
                return Err(format!("the cluster does not form: {}", self.why_not_converged()));
            }
            Phase::Healing | Phase::Sweeping | Phase::Settling if elapsed > 60_000 * MS => {
                return Err(format!(
                    "no recovery a minute after all faults ended ({:?}): {}",
                    self.phase,
                    self.why_not_converged()
                ));
            }
            Phase::Settling
                if self.now > self.collected_at.max(self.phase_started) + ABANDONED_AFTER
                    && self.check_intents().is_err() =>
            {
                self.collected_at = self.now;
                self.collect_abandoned()?;
                if self.is_written_late {
                    self.start_sweep();
                }
            }
            _ => {}
        }
        self.schedule_after(150 * MS, Event::Watch);
        Ok(())
    }

    /// Randomly copies the descriptors of each store into the range caches of the gateways.
    fn gossip(&mut self) {
        for from in 0..self.nodes.len() {
            let Some(handle) = self.node(from).handle.clone() else { continue };
            let ranges: Vec<_> =
                handle.ranges().into_iter().map(|range| range.descriptor).collect();
            for to in 0..self.nodes.len() {
                let heard =
                    from == to || self.rng.chance(30) && !self.network.is_cut(from, to, self.now);
                let Some(gateway) = self.node(to).gateway.as_ref().filter(|_| heard) else {
                    continue;
                };
                for descriptor in &ranges {
                    gateway.cache().insert((**descriptor).clone());
                }
            }
        }
    }

    pub(crate) fn enter(&mut self, phase: Phase) {
        self.trace(|| format!("--- {phase:?}"));
        self.phase = phase;
        self.phase_started = self.now;
    }

    pub(crate) fn stores(&self) -> Vec<StoreInfo> {
        let info = |node: &Node| {
            let down = self.now.saturating_sub(node.down_since);
            let status = match node.is_reachable() {
                true => StoreStatus::Live,
                false if down > self.plan.dead_after => StoreStatus::Dead,
                false => StoreStatus::Suspect,
            };
            let counts = node.handle.as_ref().map(|handle| handle.counts()).unwrap_or_default();
            StoreInfo {
                locality: vec![crate::zones::tier(node.index)],
                status,
                slow: node.monitor.lock().sheds(node.node_id()) == Some(true),
                decommissioning: node.decommissioning,
                replicas: counts.replicas,
                leases: counts.leases,
                capacity_bytes: 100,
                used_bytes: if node.disk == Disk::Full { 99 } else { 0 },
                ..StoreInfo::empty(node.node_id())
            }
        };
        self.nodes.iter().map(info).collect()
    }

    pub(crate) fn is_settled(&self) -> bool {
        // Stores publish their status once per tick, so wait a while after the last write.
        let quiet = self.now > self.active_at + QUIET_PERIOD;
        let idle = self.clients.iter().all(Client::is_idle)
            && self.txn_clients.iter().all(TxnClientState::is_idle);
        quiet && idle && self.check_converged().is_ok() && self.check_intents().is_ok()
    }

    /// Whether every client was served twice since the faults ended.
    fn all_served(&self) -> bool {
        self.clients.iter().all(|client| client.done_since_heal >= 2)
            && self.txn_clients.iter().all(|client| client.done_since_heal >= 2)
    }

    fn start_sweep(&mut self) {
        self.enter(Phase::Sweeping);
        self.is_written_late = false;
        let Some(gateway) = self.pick_gateway(None) else { return };
        let mut job = self.txn_job(self.txn_clients.len(), gateway);
        // The sweep must finish, and may flush each write separately, so it never cancels.
        job.mix.cancel = 0;
        self.spawn(gateway, None, Box::pin(job.sweep()));
    }

    fn why_not_converged(&self) -> String {
        let checks = [self.check_converged(), self.check_intents(), self.swept.clone()];
        let why = checks.into_iter().find_map(Result::err);
        why.unwrap_or_else(|| "no client request succeeded".into())
    }
}
