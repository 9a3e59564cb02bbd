//! Outages: a few faults and membership commands in quick succession, whose effects persist.
//!
//! The random faults of other runs are over within seconds, so a range that is stuck until the next
//! fault or the final healing goes unnoticed there. An outage ends only once the `liveness` check
//! passes. A steady load keeps the table range busy, so that an absent replica soon needs a
//! snapshot and a distant one always lags.

use bytes::Bytes;
use crdb_keys::{RangeId, StoreId};
use crdb_proto::kv::{BatchRequest, PutRequest, Request, request};
use crdb_raftstore::Input;

use crate::event::Event;
use crate::ids::{index_of, store_id};
use crate::node::Disk;
use crate::plan::Distance;
use crate::scenario::{Outage, OutageStep, Scenario};
use crate::time::MS;
use crate::world::{Phase, World};

/// The range that takes the load.
pub(crate) const BUSY_RANGE: RangeId = RangeId(4);

/// The time between two writes of the load.
const LOAD_INTERVAL: u64 = 40 * MS;

/// The roles of the nodes in the busy range when the outage begins.
struct Roles {
    leader: usize,
    /// The other voters, in random order.
    followers: [usize; 2],
    spare: Option<usize>,
}

impl World {
    /// Whether the faults of an outage are in force.
    pub(crate) fn is_in_outage(&self) -> bool {
        self.phase == Phase::Faulty && self.outage.is_some()
    }

    /// Whether random faults are happening.
    pub(crate) fn is_in_chaos(&self) -> bool {
        self.phase == Phase::Faulty && self.outage.is_none() && self.gray.is_none()
    }

    /// Draws the steps of the outage, if the run has one, and starts the load.
    pub(crate) fn begin_outage(&mut self) {
        let Some(scenario) = self.outage.as_ref().map(|outage| outage.scenario) else { return };
        let roles = self.roles();
        let steps = self.draw_steps(scenario, &roles);
        let (distance, time) = (self.plan.distance, self.plan.snapshot_time / MS);
        self.trace(|| format!("{scenario:?} at {distance:?}, snapshots take {time} ms: {steps:?}"));
        self.outage = Some(Outage { scenario, steps: steps.into() });
        self.schedule_after(0, Event::Load);
    }

    fn roles(&mut self) -> Roles {
        let mut statuses =
            self.nodes.iter().filter_map(|it| Some((it.index, it.status(BUSY_RANGE)?)));
        let (leader, status) =
            statuses.find(|(_, status)| status.is_leaseholder).expect("the cluster has formed");
        let voters: Vec<usize> =
            status.descriptor.replicas.iter().map(|it| index_of(StoreId(it.store_id))).collect();
        let followers: Vec<usize> = voters.iter().copied().filter(|it| *it != leader).collect();
        let mut followers: [usize; 2] = followers.try_into().expect("it has three voters");
        followers.rotate_left(self.rng.index(2));
        let spares: Vec<usize> = (0..self.nodes.len()).filter(|it| !voters.contains(it)).collect();
        Roles { leader, followers, spare: self.rng.pick(&spares) }
    }

    fn draw_steps(&mut self, scenario: Scenario, roles: &Roles) -> Vec<(OutageStep, u64)> {
        let Roles { leader, followers: [first, second], spare } = *roles;
        let spare = spare.unwrap_or(second);
        let rng = &mut self.rng;
        let other = if rng.chance(50) { leader } else { second };
        let any = if rng.chance(30) { leader } else { first };
        let fail = if rng.chance(70) { OutageStep::Crash } else { OutageStep::Isolate };
        let full = if rng.chance(75) { Disk::NearlyFull } else { Disk::Full };
        // Long enough for the leader to truncate its log.
        let away = rng.within(3_000 * MS..5_000 * MS);
        let soon = rng.within(0..1_500 * MS);
        let far = |node| Distance { round_trip: 0, node: Some(node) };
        let round_trip = rng.within(100 * MS..300 * MS);
        match scenario {
            Scenario::SecondFailure => {
                let mut steps = vec![(fail(first), away)];
                steps.extend(rng.chance(30).then_some((OutageStep::Split, soon)));
                let mut last = [(fail(other), soon), (OutageStep::Return(first), soon)];
                last.rotate_left(rng.index(2));
                steps.extend(last);
                steps
            }
            Scenario::LeaseBounce => vec![
                (fail(first), away),
                (OutageStep::Return(first), 500 * MS + soon),
                (OutageStep::MoveLease(second), rng.within(100 * MS..1_000 * MS)),
                (OutageStep::MoveLease(leader), 0),
            ],
            Scenario::DecommissionAfterFailure => {
                vec![(fail(first), soon), (OutageStep::Decommission(other), 0)]
            }
            Scenario::FullSpare => {
                let leave = if rng.chance(50) { fail } else { OutageStep::Decommission };
                vec![(OutageStep::Fill(spare, full), soon), (leave(any), 0)]
            }
            Scenario::FullVoter => {
                vec![
                    (OutageStep::Fill(any, full), 0),
                    (fail(any), away),
                    (OutageStep::Return(any), 0),
                ]
            }
            Scenario::DistantSpare => {
                self.plan.distance = Distance { round_trip, ..far(spare) };
                vec![(OutageStep::Decommission(any), 0)]
            }
            Scenario::DistantLease => {
                self.plan.distance = Distance { round_trip, ..far(first) };
                vec![(OutageStep::DemandLease(first), 0)]
            }
            Scenario::InterruptedMerge => vec![
                (OutageStep::SplitForMerge, away),
                (OutageStep::Merge, self.time_within_merge()),
                (fail(other), 0),
            ],
        }
    }

    /// Takes the next step of the outage.
    pub(crate) fn advance_outage(&mut self) {
        let next = self.outage.as_mut().and_then(|outage| outage.steps.pop_front());
        let Some((step, pause)) = next else { return };
        self.trace(|| format!("outage: {step:?}"));
        let (now, nodes) = (self.now, self.nodes.len());
        match step {
            // Longer than any run.
            OutageStep::Crash(node) => self.crash(node, 3_600_000 * MS),
            OutageStep::Isolate(node) => {
                (0..nodes).for_each(|other| self.cut_both_directions(node, other, u64::MAX));
                let node = self.node(node);
                (node.isolated, node.down_since) = (true, now);
            }
            OutageStep::Return(node) => {
                self.node(node).isolated = false;
                for other in 0..nodes {
                    if !self.node(other).isolated {
                        self.network.repair(node, other);
                        self.network.repair(other, node);
                    }
                }
                self.schedule_after(0, Event::Restart { node });
            }
            OutageStep::Decommission(node) => {
                self.node(node).decommissioning = true;
                self.liveness.decommissioned_at = now;
            }
            OutageStep::Fill(node, disk) => self.node(node).disk = disk,
            OutageStep::Split => self.split_range(),
            OutageStep::SplitForMerge => self.split_for_merge(Bytes::from_static(b"\x05b")),
            OutageStep::Merge => drop(self.request_merge()),
            OutageStep::MoveLease(node) => self.move_busy_lease(node),
            OutageStep::DemandLease(node) => self.liveness.lease_wanted_at = Some(node),
        }
        self.restart_liveness();
        self.schedule_after(pause, Event::Fault);
    }

    /// Asks the current leader of the busy range to transfer its lease to `target`.
    pub(crate) fn move_busy_lease(&mut self, target: usize) {
        for node in (0..self.nodes.len()).filter(|node| *node != target) {
            self.queue_input(
                node,
                Input::TransferLease { range_id: BUSY_RANGE, target: Some(store_id(target)) },
            );
        }
    }

    /// Writes a new key into the busy range, without waiting for the previous write.
    pub(crate) fn write_load(&mut self) {
        if !self.is_in_outage() {
            return;
        }
        self.schedule_after(LOAD_INTERVAL, Event::Load);
        let Some(node) = self.nodes.iter().find(|node| node.is_reachable()) else { return };
        let Some(gateway) = &node.gateway else { return };
        // The key sorts before all client keys, so it stays in the busy range when that splits.
        let key = Bytes::from(format!("\x05a{}", self.now / LOAD_INTERVAL));
        let put = request::Kind::Put(PutRequest { key, value: Bytes::from_static(b"0") });
        let batch = BatchRequest { header: None, requests: vec![Request { kind: Some(put) }] };
        let (node, work) = (node.index, gateway.send(batch, drop));
        self.spawn(node, None, work);
    }
}
