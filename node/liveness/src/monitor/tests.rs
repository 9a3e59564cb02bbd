//! Monitors on a model network.

use std::collections::BTreeSet;

use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const STEP: Duration = ms(10);

enum Message {
    Ping(Ping),
    Pong(Pong),
}

struct Node {
    monitor: HealthMonitor,
    around: Surroundings,
    measured: Measurements,
    due: Duration,
    is_paused: bool,
    is_isolated: bool,
}

/// The nodes 1, 2, ... of a cluster.
#[derive(Default)]
struct Cluster {
    now: Duration,
    nodes: BTreeMap<u32, Node>,
    /// The one-way delay of the connections that one node dials to another; `None` drops all.
    delays: BTreeMap<(u32, u32), Option<Duration>>,
    in_flight: Vec<(Duration, u32, u32, Message)>,
    reroutes: Vec<Reroute>,
    ever_slow: BTreeSet<u32>,
}

impl Cluster {
    /// Starts a node for each letter, which names its region.
    fn new(regions: &str) -> Self {
        let all = || (1..).zip(regions.chars());
        let node = |(id, region)| {
            let relation = |other: char| match other == region {
                true => PeerRegion::Same,
                false => PeerRegion::Other(other.into()),
            };
            let peers = all().filter(|it| it.0 != id).map(|it| (NodeId(it.0), relation(it.1)));
            let node = Node {
                monitor: HealthMonitor::new(NodeId(id), Limits::default()),
                around: Surroundings {
                    peers: peers.collect(),
                    serves: true,
                    may_shed: true,
                    may_leave_region: true,
                },
                measured: Measurements::default(),
                due: ms(70) * id,
                is_paused: false,
                is_isolated: false,
            };
            (id, node)
        };
        Self { nodes: all().map(node).collect(), ..Self::default() }
    }

    fn settled(regions: &str) -> Self {
        let mut cluster = Self::new(regions);
        cluster.run(3_000);
        cluster
    }

    fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    fn link(&mut self, ones: &[u32], others: &[u32], delay: Option<u64>) {
        for (a, b) in ones.iter().flat_map(|a| others.iter().map(move |b| (*a, *b))) {
            self.delays.extend([(a, b), (b, a)].map(|it| (it, delay.map(ms))));
        }
    }

    fn send(&mut self, from: u32, to: u32, message: Message) {
        let connection = if matches!(message, Message::Ping(_)) { (from, to) } else { (to, from) };
        if let Some(delay) = self.delays.get(&connection).copied().unwrap_or(Some(ms(0))) {
            self.in_flight.push((self.now + delay, from, to, message));
        }
    }

    fn run(&mut self, millis: u64) {
        let end = self.now + ms(millis);
        while self.now < end {
            self.now += STEP;
            // After a pause, the round comes before the queued messages.
            Vec::from_iter(self.nodes.keys().copied()).into_iter().for_each(|id| self.round(id));
            for (at, from, to, message) in std::mem::take(&mut self.in_flight) {
                let (now, node) = (self.now, self.node(to));
                match message {
                    _ if at > now || node.is_paused => self.in_flight.push((at, from, to, message)),
                    Message::Pong(pong) => node.monitor.on_pong(now, NodeId(from), pong),
                    Message::Ping(ping) => {
                        let pong = node.monitor.on_ping(now, NodeId(from), &ping);
                        self.send(to, from, Message::Pong(pong));
                    }
                }
            }
        }
    }

    fn round(&mut self, id: u32) {
        let (now, node) = (self.now, self.node(id));
        let Some(scheduling) = now.checked_sub(node.due).filter(|_| !node.is_paused) else {
            return;
        };
        let measured = Measurements { scheduling, ..node.measured };
        let round = node.monitor.round(now, measured, node.around.clone());
        (node.due, node.is_isolated) = (now + PING_INTERVAL, round.is_isolated);
        for peer in node.around.peers.clone().into_keys() {
            self.send(id, peer.get(), Message::Ping(round.ping.clone()));
        }
        self.reroutes.extend(round.reroutes);
        self.ever_slow.extend(self.slowness(id).map(|_| id));
    }

    fn pause(&mut self, id: u32, millis: u64) {
        self.node(id).is_paused = true;
        self.run(millis);
        self.node(id).is_paused = false;
    }

    fn slowness(&self, id: u32) -> Option<Slowness> {
        self.nodes[&id].monitor.report().slowness
    }

    /// Lists the faulty links as node, peer and relay.
    fn faults(&self) -> Vec<(u32, u32, u32)> {
        let all = self.nodes.iter().flat_map(|(id, node)| {
            node.monitor.report().link_faults.iter().map(|it| (*id, it.peer, it.relay))
        });
        all.collect()
    }
}

#[test]
fn a_broken_link_has_a_relay_within_a_second_and_until_it_has_recovered() {
    for phase in (0..200).step_by(10) {
        let mut cluster = Cluster::settled("aaa");
        cluster.run(phase);
        cluster.link(&[1], &[2], None);
        cluster.run(1_000);
        assert_eq!(cluster.faults(), [(1, 2, 3), (2, 1, 3)], "{phase}");
        cluster.run(20_000);
        cluster.link(&[1], &[2], Some(0));
        cluster.run(1_000);
        assert_eq!(cluster.faults().len(), 2);
        cluster.run(2_000);
        let closes = Vec::from_iter(cluster.reroutes.iter().map(|it| it.closes));
        assert_eq!(closes, [true, true, false, false]);
        assert!(cluster.faults().is_empty() && cluster.ever_slow.is_empty());
    }
}

#[test]
fn a_relay_is_in_the_region_if_possible_and_is_replaced_when_it_fails() {
    let mut cluster = Cluster::new("aabab");
    cluster.link(&[1], &[2], None);
    cluster.run(5_000);
    assert_eq!(cluster.faults(), [(1, 2, 4), (2, 1, 4)]);
    cluster.node(2).around.may_leave_region = false;
    cluster.pause(4, 1_200);
    assert_eq!(cluster.faults(), [(1, 2, 3), (2, 1, 0)]);
}

#[test]
fn a_single_pause_makes_no_fault() {
    for (pause, delay) in (100..8_000).step_by(130).zip([0, 40, 150].into_iter().cycle()) {
        let mut cluster = Cluster::new("abb");
        cluster.link(&[1], &[2, 3], Some(delay));
        cluster.run(3_000 + pause % 200);
        for node in [1, 2] {
            cluster.pause(node, pause);
            cluster.run(10);
            assert!(!cluster.node(node).is_isolated);
            cluster.run(6_000);
        }
        assert!(cluster.reroutes.is_empty() && cluster.ever_slow.is_empty(), "{pause} {delay}");
    }
}

#[test]
fn each_cause_is_found_at_its_node_within_six_seconds() {
    use SlowCause::{DiskRead, DiskSync, RoundTrip, Scheduling, Unreachable};
    for regions in ["aaa", "abc", "aabbc"] {
        for cause in [Scheduling, DiskSync, DiskRead, RoundTrip, Unreachable] {
            let mut cluster = Cluster::settled(regions);
            match cause {
                DiskSync => cluster.node(1).measured.sync = ms(300),
                DiskRead => cluster.node(1).measured.read = ms(100),
                RoundTrip => cluster.link(&[1], &[2, 3, 4, 5], Some(150)),
                Unreachable => cluster.delays.extend((2..=5).map(|it| ((it, 1), None))),
                _ => {}
            }
            for half_second in 1..=60 {
                let pause = if cause == Scheduling { 400 } else { 0 };
                cluster.pause(1, pause);
                cluster.run(500 - pause);
                let found = cluster.slowness(1).filter(|it| it.sheds).map(|it| it.cause());
                assert!(half_second < 12 || found == Some(cause), "{regions} {cause:?} {found:?}");
            }
            assert_eq!(cluster.node(1).is_isolated, cause == Unreachable);
            assert_eq!((cluster.ever_slow, cluster.reroutes), ([1].into(), vec![]), "{cause:?}");
        }
    }
}

#[test]
fn a_slow_link_gets_a_relay_and_blames_no_node() {
    let mut cluster = Cluster::settled("aaa");
    cluster.link(&[1], &[2], Some(150));
    cluster.run(30_000);
    assert_eq!(cluster.faults(), [(1, 2, 3), (2, 1, 3)]);
    assert_eq!(Vec::from_iter(cluster.reroutes.iter().map(|it| it.closes)), [false; 2]);
    assert!(cluster.ever_slow.is_empty());
}

#[test]
fn distance_and_common_load_are_no_fault() {
    let mut cluster = Cluster::new("aaabbbc");
    cluster.link(&[7], &[1, 2, 3, 4, 5, 6], Some(150));
    cluster.run(10_000);
    cluster.link(&[1, 2, 3], &[4, 5, 6, 7], Some(200));
    cluster.run(10_000);
    for sync in [300, 1] {
        cluster.nodes.values_mut().for_each(|it| it.measured.sync = ms(sync));
        cluster.run(10_000);
    }
    assert_eq!((cluster.ever_slow, cluster.reroutes), ([].into(), vec![]));
}

#[test]
fn the_recovery_period_doubles_with_each_relapse() {
    let mut cluster = Cluster::settled("aaa");
    for period in [30_000, 60_000, 120_000] {
        cluster.node(1).measured.sync = ms(300);
        cluster.run(6_000);
        cluster.node(1).measured.sync = ms(1);
        cluster.run(period);
        assert!(cluster.slowness(1).is_some_and(|it| it.recovering && it.sheds));
        cluster.run(4_000);
        assert_eq!(cluster.slowness(1), None);
    }
}

#[test]
fn a_slow_node_serves_when_too_few_others_do() {
    let mut cluster = Cluster::settled("aaa");
    let sheds = |cluster: &mut Cluster| {
        cluster.run(6_000);
        [1, 2].map(|id| cluster.slowness(id).map(|it| it.sheds))
    };
    cluster.node(1).measured.sync = ms(300);
    cluster.node(3).around.serves = false;
    assert_eq!(sheds(&mut cluster), [Some(true), None]);
    cluster.node(2).is_paused = true;
    assert_eq!(sheds(&mut cluster), [Some(false), None]);
    (cluster.node(2).is_paused, cluster.node(2).measured.read) = (false, ms(300));
    cluster.node(3).around.serves = true;
    assert_eq!(sheds(&mut cluster), [Some(false); 2]);
}

#[test]
fn the_last_node_of_a_region_keeps_its_clients() {
    let mut cluster = Cluster::settled("aabbc");
    cluster.node(1).measured.sync = ms(300);
    for has_neighbour in [true, false] {
        cluster.node(2).around.serves = has_neighbour;
        cluster.run(6_000);
        let monitor = &cluster.node(1).monitor;
        assert_eq!(monitor.sheds(NodeId(1)), Some(true));
        assert_eq!(monitor.sheds_clients(), has_neighbour);
    }
}

#[test]
fn a_neighbour_that_has_recovered_takes_the_clients_of_a_slow_node() {
    let mut cluster = Cluster::settled("aabbc");
    cluster.node(1).measured.sync = ms(300);
    cluster.run(6_000);
    cluster.node(1).measured.sync = ms(1);
    cluster.run(6_000);
    cluster.node(2).measured.sync = ms(300);
    cluster.run(6_000);
    assert_eq!([1, 2].map(|id| cluster.node(id).monitor.sheds_clients()), [false, true]);
}

#[test]
fn a_peer_whose_store_is_blocked_counts_as_silent() {
    let mut cluster = Cluster::settled("aaa");
    for (step, is_silent) in [(900, true), (0, false)] {
        cluster.node(1).measured.step = ms(step);
        cluster.run(600);
        assert_eq!(cluster.node(2).monitor.is_silent(NodeId(1)), is_silent);
    }
}

#[test]
fn a_busy_region_and_a_restarted_peer_make_no_node_slow() {
    let mut cluster = Cluster::settled("aabbcc");
    for id in [1, 2] {
        cluster.node(id).measured.sync = ms(80);
    }
    cluster.run(10_000);
    assert!(cluster.ever_slow.is_empty());
    let mut cluster = Cluster::new("aa");
    cluster.nodes.values_mut().for_each(|it| it.measured.sync = ms(80));
    cluster.run(10_000);
    cluster.node(2).monitor = HealthMonitor::new(NodeId(2), Limits::default());
    cluster.run(10_000);
    assert!(cluster.ever_slow.is_empty());
}

#[test]
fn a_recovering_node_relieves_a_slow_one() {
    let mut cluster = Cluster::settled("aaa");
    for id in [1, 2] {
        cluster.node(id).measured.sync = ms(300);
        cluster.run(8_000);
        cluster.node(id).measured.sync = ms(1);
    }
    assert_eq!([1, 2].map(|id| cluster.slowness(id).unwrap().sheds), [false, true]);
}

#[test]
fn a_reconnect_over_a_long_distance_breaks_no_link() {
    let mut cluster = Cluster::new("abb");
    cluster.link(&[1], &[2, 3], Some(150));
    cluster.run(5_000);
    cluster.node(1).monitor.on_disconnect(NodeId(2));
    cluster.delays.insert((1, 2), None);
    cluster.run(3 * 300 + 200);
    cluster.link(&[1], &[2], Some(150));
    cluster.run(5_000);
    assert_eq!(cluster.reroutes, []);
}

#[test]
fn retransmissions_on_all_links_make_a_node_slow() {
    let mut cluster = Cluster::settled("aaa");
    // No two links are late in the same second.
    for peer in [2, 3].into_iter().cycle().take(7) {
        cluster.link(&[1], &[peer], Some(200));
        cluster.run(200);
        cluster.link(&[1], &[peer], Some(0));
        cluster.run(800);
    }
    assert_eq!(cluster.slowness(1).map(|it| it.cause()), Some(SlowCause::Jitter));
    assert_eq!(cluster.ever_slow, [1].into());
}

#[test]
fn packet_loss_on_all_links_makes_no_node_slow_and_hides_no_delay() {
    let mut cluster = Cluster::settled("aaa");
    // By chance the loss hits all links once, and then only those of one node.
    for second in 0..20 {
        let hit: &[u32] = if second == 0 { &[1, 2] } else { &[1] };
        cluster.link(hit, &[2, 3], Some(150));
        cluster.run(200);
        cluster.link(hit, &[2, 3], Some(0));
        cluster.run(800);
    }
    assert!(cluster.ever_slow.is_empty());
    cluster.link(&[1], &[2, 3], Some(150));
    cluster.run(6_000);
    assert_eq!(cluster.slowness(1).map(|it| it.cause()), Some(SlowCause::RoundTrip));
}

#[test]
fn a_restart_does_not_hide_a_slow_network() {
    for regions in ["aaa", "abc"] {
        let mut cluster = Cluster::settled(regions);
        cluster.link(&[1], &[2, 3], Some(70));
        cluster.run(10_000);
        cluster.node(1).monitor = HealthMonitor::new(NodeId(1), Limits::default());
        cluster.run(10_000);
        assert_eq!(cluster.slowness(1).map(|it| it.cause()), Some(SlowCause::RoundTrip));
        assert_eq!(cluster.ever_slow, [1].into());
        // Between regions the new distance becomes the usual one in the end.
        cluster.run(1_900_000);
        assert_eq!(cluster.slowness(1).is_some(), regions == "aaa");
    }
}

#[test]
fn retransmissions_on_the_only_link_blame_neither_end() {
    let mut cluster = Cluster::settled("aaa");
    cluster.node(3).is_paused = true;
    cluster.run(3_000);
    cluster.delays.insert((1, 2), Some(ms(100)));
    cluster.run(10_000);
    assert!(cluster.ever_slow.is_empty());
}

#[test]
fn a_second_long_pause_makes_a_node_slow_unless_all_have_them() {
    for paused in [&[1][..], &[1, 2, 3]] {
        let mut cluster = Cluster::settled("aaa");
        cluster.run(5_000);
        for cycle in 0..12 {
            paused.iter().for_each(|id| cluster.node(*id).is_paused = true);
            cluster.run(2_000);
            paused.iter().for_each(|id| cluster.node(*id).is_paused = false);
            cluster.run(4_000);
            let is_slow = cluster.slowness(1).is_some_and(|it| it.sheds && !it.recovering);
            assert_eq!(is_slow, cycle > 0 && paused.len() == 1, "{paused:?} {cycle}");
        }
        cluster.run(55_000);
        assert_eq!(cluster.slowness(1), None);
    }
}

#[test]
fn a_second_slow_disk_does_not_end_the_first_verdict() {
    let mut cluster = Cluster::settled("aaa");
    for id in [1, 3] {
        cluster.node(id).measured.sync = ms(300);
        cluster.run(8_000);
    }
    cluster.run(60_000);
    let states = [1, 2, 3].map(|id| cluster.slowness(id).map(|it| (it.recovering, it.sheds)));
    assert_eq!(states, [Some((false, false)), None, Some((false, false))]);
}

#[test]
fn a_node_that_is_cut_off_from_its_region_sheds_its_work() {
    for may_leave_region in [true, false] {
        let mut cluster = Cluster::settled("aaabb");
        cluster.nodes.values_mut().for_each(|it| it.around.may_leave_region = may_leave_region);
        cluster.link(&[1], &[2, 3], None);
        cluster.run(3_000);
        assert!(cluster.ever_slow.is_empty());
        cluster.run(3_000);
        assert_eq!(cluster.slowness(1).map(|it| it.cause()), Some(SlowCause::Unreachable));
        assert_eq!(cluster.ever_slow, [1].into());
        assert!(cluster.node(1).monitor.sheds_clients());
        // If no node of the region is better, all keep their clients.
        cluster.link(&[2], &[3], None);
        cluster.run(6_000);
        assert!([1, 2, 3].iter().all(|id| !cluster.node(*id).monitor.sheds_clients()));
    }
}

#[test]
fn slow_disks_stay_reported_when_the_last_fast_node_dies() {
    let mut cluster = Cluster::settled("aaa");
    for id in [1, 2] {
        cluster.node(id).measured.sync = ms(300);
        cluster.run(8_000);
    }
    cluster.node(3).is_paused = true;
    cluster.run(60_000);
    assert_eq!([1, 2].map(|id| cluster.slowness(id).map(|it| it.recovering)), [Some(false); 2]);
}

#[test]
fn an_unreachable_node_has_a_recovery_period() {
    let mut cluster = Cluster::settled("aaabb");
    cluster.link(&[1], &[2, 3], None);
    cluster.run(7_000);
    cluster.link(&[1], &[2, 3], Some(0));
    cluster.run(25_000);
    assert!(cluster.slowness(1).is_some_and(|it| it.recovering && it.sheds));
    cluster.run(15_000);
    assert_eq!(cluster.slowness(1), None);
}

#[test]
fn an_unreachable_node_sheds_its_work_to_slow_ones() {
    for slow in [[2, 4], [2, 3]] {
        let mut cluster = Cluster::settled("aaabb");
        cluster.nodes.values_mut().for_each(|it| it.around.may_leave_region = false);
        for id in slow {
            cluster.node(id).measured.sync = ms(300);
            cluster.run(7_000);
        }
        cluster.link(&[1], &[2, 3], None);
        cluster.run(7_000);
        assert!(cluster.node(1).monitor.sheds_clients(), "{slow:?}");
        assert!([2, 3].iter().any(|id| !cluster.node(*id).monitor.sheds_clients()), "{slow:?}");
    }
}
