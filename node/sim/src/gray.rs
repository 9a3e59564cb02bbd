//! Gray failures: one node or link half works, and the other gateways must stay fast.
//!
//! Each healthy gateway has a client that sends one request at a time. While the fault lasts:
//! 1. No request takes longer than [`GAP_MAX`], including its retries.
//! 2. After [`RECOVERY_TIME`], nearly all take less than [`LATENCY_MAX`].
//! 3. By then a slow node reports that it is slow. No other node ever does.

use std::sync::Arc;

use bytes::Bytes;
use crdb_kv::Sender as _;
use crdb_proto::kv::{BatchRequest, GetRequest, PutRequest, Request, request};
use crdb_raftstore::Input;

use crate::event::Event;
use crate::exec::{TaskReport, TaskRequest};
use crate::gray_state::{GrayFailure, GrayFault, Prober};
use crate::ids::store_id;
use crate::network::Connection;
use crate::plan::Distance;
use crate::time::MS;
use crate::world::{Phase, World};

const GAP_MAX: u64 = 1_500 * MS;
/// The same while every quorum has a slow disk.
const SLOW_MAJORITY_GAP_MAX: u64 = 9_000 * MS;
const RECOVERY_TIME: u64 = 8_000 * MS;
const FAULT_DURATION: u64 = 11_000 * MS;

/// Twice the longest write in a healthy cluster.
const LATENCY_MAX: u64 = 40 * MS;

/// The percentage of requests that may be slower, because rebalancing goes on.
const SLOW_PERCENT_MAX: u32 = 10;

/// The longest pause between two requests of a client.
const PROBE_PAUSE_MAX: u64 = 150 * MS;

impl World {
    /// The gray failure of the run, during its fault phase.
    pub(crate) fn active_gray_failure(&self) -> Option<GrayFailure> {
        self.gray.filter(|_| self.phase == Phase::Faulty)
    }

    /// Starts the monitors and the clients, and usually gives the victim the leases.
    pub(crate) fn prepare_gray_failure(&mut self) {
        let Some(gray) = &mut self.gray else { return };
        gray.begins = self.now + self.plan.fault_gap;
        let gray = *gray;
        if gray.fault == GrayFault::DistantRegion {
            let round_trip = self.rng.within(100 * MS..200 * MS);
            self.plan.distance = Distance { round_trip, node: Some(gray.victim) };
        }
        let mut ranges = self.ranges.clone();
        ranges.retain(|_| self.rng.chance(80));
        for node in 0..self.nodes.len() {
            self.start_monitor(node);
            if gray.spares(node) {
                self.schedule_after(self.plan.fault_gap - 500 * MS, Event::Probe { node });
            }
            for range_id in ranges.iter().copied() {
                if node != gray.victim && self.node(gray.victim).status(range_id).is_some() {
                    let target = Some(store_id(gray.victim));
                    self.queue_input(node, Input::TransferLease { range_id, target });
                }
            }
        }
    }

    pub(crate) fn inject_gray_fault(&mut self, gray: GrayFailure) {
        self.trace(|| format!("{gray:?}"));
        let GrayFailure { fault, victim, peer, begins } = gray;
        let until = begins + FAULT_DURATION;
        let others = (0..self.nodes.len()).filter(|it| *it != victim);
        let late = self.rng.within(1_000 * MS..4_000 * MS);
        let (from, to) = if self.rng.chance(50) { (victim, peer) } else { (peer, victim) };
        match fault {
            GrayFault::SlowDisk => {
                let sync = self.rng.within(80 * MS..600 * MS);
                self.node(victim).slow_down_disk(sync..sync + sync / 4, until);
            }
            GrayFault::StalledDisk => self.node(victim).stalled_until = until,
            GrayFault::Stutter => {
                let pause = self.rng.within(300 * MS..450 * MS);
                self.pause(victim, pause);
                self.schedule_after(pause + 100 * MS, Event::Fault);
            }
            GrayFault::Delay => {
                let delay = self.rng.within(70 * MS..170 * MS);
                for other in others {
                    self.network.slow(victim, other, delay, until);
                    self.network.slow(other, victim, delay, until);
                }
            }
            GrayFault::InboundPartition => {
                others.for_each(|it| self.network.cut(it, victim, until))
            }
            GrayFault::OutboundPartition => {
                others.for_each(|it| self.network.cut(victim, it, until));
            }
            GrayFault::Undialable => {
                for other in others {
                    for kind in [Connection::Raft, Connection::Kv, Connection::Ping] {
                        self.network.delay_connection((other, victim, kind), FAULT_DURATION, until);
                    }
                }
            }
            GrayFault::PartialPartition => self.cut_both_directions(victim, peer, until),
            GrayFault::OneWayLink => self.network.cut(from, to, until),
            GrayFault::LateLink => self.network.slow(from, to, late, until),
            GrayFault::LateConnection(kind) => {
                self.network.delay_connection((victim, peer, kind), late, until);
            }
            GrayFault::Overload => {
                self.nodes.iter_mut().for_each(|it| it.slow_down_disk(40 * MS..120 * MS, until));
            }
            GrayFault::SlowMajority => {
                let sync = self.rng.within(450 * MS..800 * MS);
                others.for_each(|it| self.node(it).slow_down_disk(sync..sync + sync / 8, until));
            }
            GrayFault::DistantRegion => {}
        }
    }

    /// Sends a request for a random range through the gateway of `node`, until it succeeds.
    pub(crate) fn probe(&mut self, node: usize) {
        if self.active_gray_failure().is_none() {
            return;
        }
        // No other client uses these keys.
        let prefix = self.rng.pick(&["\x03", "\x04", "\x05"]).unwrap_or_default();
        let key = Bytes::from(format!("{prefix}a{node}"));
        let kind = match self.rng.chance(70) {
            true => request::Kind::Put(PutRequest { key, value: Bytes::from_static(b"0") }),
            false => request::Kind::Get(GetRequest { key, ..GetRequest::default() }),
        };
        let batch = BatchRequest { header: None, requests: vec![Request { kind: Some(kind) }] };
        self.node(node).prober.waits_since = Some(self.now);
        let sender = Arc::clone(&self.node(node).gateway.as_ref().expect("no node crashes").sender);
        let runtime = Arc::clone(&self.runtime);
        let work = async move {
            while let Err(error) = sender.send(batch.clone()).await {
                runtime.trace(|| format!("the probe of s{} failed: {error}", node + 1));
                runtime.sleep(MS).await;
            }
            runtime.submit(TaskRequest::Report(Box::new(TaskReport::Probed { node })));
        };
        self.spawn(node, None, Box::pin(work));
    }

    /// Records the latency of a request that has succeeded, and schedules the next.
    pub(crate) fn record_probe(&mut self, node: usize) -> Result<(), String> {
        self.active_at = self.now;
        let Some(gray) = self.active_gray_failure() else { return Ok(()) };
        self.check_gap(gray, node)?;
        let now = self.now;
        let prober = &mut self.node(node).prober;
        let latency = prober.waits_since.take().map_or(0, |since| now - since);
        if now >= gray.begins + RECOVERY_TIME {
            prober.measured += 1;
            prober.slow += u32::from(latency > LATENCY_MAX);
        }
        self.trace(|| format!("the probe of s{} took {} ms", node + 1, latency / MS));
        let pause = self.rng.within(0..PROBE_PAUSE_MAX);
        self.schedule_after(pause, Event::Probe { node });
        Ok(())
    }

    fn check_gap(&mut self, gray: GrayFailure, node: usize) -> Result<(), String> {
        let since = self.node(node).prober.waits_since;
        let max = match gray.fault {
            GrayFault::SlowMajority => SLOW_MAJORITY_GAP_MAX,
            _ => GAP_MAX,
        };
        match since.map(|since| self.now - since).filter(|gap| *gap > max) {
            Some(gap) => Err(format!("s{} served nothing for {} ms: {gray:?}", node + 1, gap / MS)),
            None => Ok(()),
        }
    }

    /// Checks the verdicts and the latencies, and returns whether the gray failure is over.
    pub(crate) fn check_gray_failure(&mut self) -> Result<bool, String> {
        let Some(gray) = self.active_gray_failure() else { return Ok(false) };
        let elapsed = self.now.saturating_sub(gray.begins);
        let is_over = elapsed >= FAULT_DURATION;
        let can_recover = !matches!(
            gray.fault,
            GrayFault::Overload | GrayFault::SlowMajority | GrayFault::DistantRegion
        );
        for node in 0..self.nodes.len() {
            let slowness = self.node(node).monitor.lock().report().slowness;
            let is_faulty = node == gray.victim && gray.fault.is_of_node();
            let is_due = gray.fault.slows_victim() && elapsed >= RECOVERY_TIME && !is_over;
            let Prober { measured, slow, .. } = self.node(node).prober;
            let problem = if slowness.is_some() && !is_faulty {
                format!("is healthy, but reports {slowness:?}")
            } else if is_faulty && is_due && !slowness.is_some_and(|it| it.sheds) {
                "is slow, but does not shed its work".to_owned()
            } else if is_over && can_recover && slow * 100 > measured * SLOW_PERCENT_MAX {
                format!("still served {slow} of {measured} requests slowly")
            } else {
                continue;
            };
            return Err(format!("s{} {problem}: {gray:?}", node + 1));
        }
        if is_over {
            (0..self.nodes.len()).try_for_each(|node| self.check_gap(gray, node))?;
        }
        Ok(is_over)
    }
}
