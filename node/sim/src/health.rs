//! The driver of the nodes' health monitors, in the runs with a gray failure: rounds, pings and
//! changes of routes.

use std::time::Duration;

use crdb_keys::nanos;
use crdb_kv::TransportError;
use crdb_liveness::{Measurements, PING_INTERVAL, PeerRegion, Reroute, Surroundings};
use crdb_raftstore::Input;

use crate::event::{Event, HealthEvent};
use crate::ids::{index_of_node, node_id, store_id};
use crate::world::World;

impl World {
    pub(crate) fn start_monitor(&mut self, node: usize) {
        let delay = self.rng.within(0..nanos(PING_INTERVAL));
        self.schedule_round(node, delay);
    }

    fn schedule_round(&mut self, node: usize, delay: u64) {
        let event = Box::new(HealthEvent::Round { due: self.now + delay });
        self.schedule_after(delay, Event::Health { node, event });
    }

    pub(crate) fn handle_health(&mut self, index: usize, event: Box<HealthEvent>) {
        let now = self.now;
        let node = self.node(index);
        if node.paused_until > now {
            let delay = node.paused_until - now;
            return self.schedule_after(delay, Event::Health { node: index, event });
        }
        let mono = Duration::from_nanos(node.mono(now).0);
        match *event {
            HealthEvent::Round { due } => {
                let measured = Measurements {
                    scheduling: Duration::from_nanos(now - due),
                    sync: Duration::from_nanos(node.latest_sync(now)),
                    ..Measurements::default()
                };
                self.run_round(index, mono, measured);
            }
            HealthEvent::Ping { from, ping } => {
                let pong = node.monitor.lock().on_ping(mono, node_id(from), &ping);
                let event = Box::new(HealthEvent::Pong { from: index, pong });
                self.send(index, from, Event::Health { node: from, event });
            }
            HealthEvent::Pong { from, pong } => {
                node.monitor.lock().on_pong(mono, node_id(from), pong);
            }
        }
    }

    fn run_round(&mut self, index: usize, mono: Duration, measured: Measurements) {
        let peers = (0..self.nodes.len()).filter(|it| *it != index);
        let region = |peer| match self.plan.distance.one_way_latency(index, peer) {
            0 => PeerRegion::Same,
            _ => PeerRegion::Other("distant".to_owned()),
        };
        let around = Surroundings {
            peers: peers.clone().map(|peer| (node_id(peer), region(peer))).collect(),
            serves: true,
            may_shed: true,
            may_leave_region: true,
        };
        let node = self.node(index);
        let round = node.monitor.lock().round(mono, measured, around);
        let report = node.monitor.lock().report().clone();
        if std::mem::replace(&mut node.reports_isolation, round.is_isolated) != round.is_isolated {
            self.trace(|| format!("s{} is isolated: {}", index + 1, round.is_isolated));
            self.queue_input(index, Input::Isolated(round.is_isolated));
        }
        if report.slowness.is_some() || !report.link_faults.is_empty() {
            self.trace(|| format!("s{} reports {report:?}", index + 1));
        }
        for peer in peers {
            let event = Box::new(HealthEvent::Ping { from: index, ping: round.ping.clone() });
            self.send(index, peer, Event::Health { node: peer, event });
        }
        round.reroutes.into_iter().for_each(|it| self.reroute(index, it));
        self.schedule_round(index, nanos(PING_INTERVAL));
    }

    fn reroute(&mut self, index: usize, reroute: Reroute) {
        self.trace(|| format!("s{}: {reroute:?}", index + 1));
        let peer = index_of_node(reroute.peer);
        self.network.set_relay(index, peer, reroute.relay.map(index_of_node));
        let calls = self.node(index).calls.remove(&peer).filter(|_| reroute.closes);
        for caller in calls.into_iter().flatten() {
            self.on_response(&caller, Err(TransportError::Lost("the link is broken".to_owned())));
        }
        self.queue_input(index, Input::Unreachable(store_id(peer)));
    }
}
