//! Fault injection.
//!
//! Besides single faults there are scripted sequences, which bring a cluster to a state in which a
//! candidate is ready to take a lease that it must not get yet. Random faults alone reach such
//! states too rarely.

use crdb_keys::{Key, RangeId, Timestamp};
use crdb_proto::kv::{
    BatchRequest, PutRequest, Request, SplitRequest, TransferLeaseRequest, UnsplitRequest, request,
};

use crate::event::Event;
use crate::ids::{index_of, node_id, store_id};
use crate::network::Connection;
use crate::node::Disk;
use crate::plan::FaultProfile;
use crate::time::{MS, TOLERATED_OFFSET};
use crate::world::{Phase, World};

impl World {
    pub(crate) fn inject_random_fault(&mut self) {
        if self.phase != Phase::Faulty {
            return;
        }
        self.stats.faults += 1;
        let mut stores = self.nodes.iter().filter_map(|node| node.handle.as_ref());
        self.stats.quiescent_faults += u64::from(stores.any(|it| it.counts().quiescent > 0));
        if self.is_in_outage() {
            return self.advance_outage();
        }
        if let Some(gray) = self.gray {
            return self.inject_gray_fault(gray);
        }
        let nodes = self.nodes.len();
        let victim = self.rng.index(nodes);
        let other = (victim + 1 + self.rng.index(nodes - 1)) % nodes;
        let short = self.rng.within(0..400 * MS);
        let long = self.rng.within(200 * MS..2_500 * MS);
        let until = self.now + long;
        // Not with a planted bug, whose known seed depends on the exact order of events.
        if self.options.bug.is_none()
            && let Some(range) = self.random_range()
        {
            self.begin_checksum(range);
        }
        // Runs that concentrate on one kind of fault still get some of all others.
        let usual = self.rng.chance(15);
        match self.plan.profile {
            FaultProfile::Handovers if !usual => {
                return self.next_fault(|world| world.request_transfer(other));
            }
            FaultProfile::DelayedMessages if !usual => {
                return self.next_fault(|world| world.delay_messages(other));
            }
            _ => {}
        }
        if usual && self.isolate_leader_with_learner() {
            return self.next_fault(|_| {});
        }
        match self.rng.index(if self.has_stalls { 44 } else { 27 }) {
            0 => self.crash(victim, long),
            1 => self.crash(victim, short / 20),
            2 | 3 => self.crash_all(),
            4 => self.crash_leader(long),
            5 => self.isolate(victim, until),
            6 => self.network.cut(victim, other, until),
            7 => self.partition_network(until),
            8 => self.pause(victim, long),
            9 | 10 if !self.plan.steady => self.transfer(other),
            11 => self.jump_clock(victim),
            12 | 36..39 => self.node(victim).slow_disk_until = until,
            13 if !self.plan.steady => self.move_replicas(victim),
            14 if !self.plan.steady => self.drain(victim, short),
            17..20 => self.split_range(),
            20 => self.unsplit_range(),
            21..23 if !self.plan.steady => self.request_transfer(other),
            23 => self.make_links_lossy(until),
            24 | 25 => self.delay_leader_messages(until),
            26 => self.destroy_disk(victim),
            27..33 => self.crash_leader_during_sync(),
            33..36 => self.stall_disk(victim, long),
            39..42 if !self.plan.steady => self.report_isolation(victim, long),
            42 | 43 => self.delay_connection(victim, other, until),
            _ => self.scripted_fault(),
        }
        self.next_fault(|_| {});
    }

    /// Injects the fault `harm` and schedules the next one.
    fn next_fault(&mut self, harm: impl FnOnce(&mut Self)) {
        harm(self);
        let gap = self.rng.within(0..self.plan.fault_gap * 2);
        self.schedule_after(gap, Event::Fault);
    }

    /// Alternates between moving most leases to one node and delaying the messages to that node.
    fn delay_messages(&mut self, first: usize) {
        if let Some(delayed_node) = self.delayed_node.take() {
            let until = self.now + self.rng.within(600 * MS..1_500 * MS);
            return self.delay_incoming(delayed_node, until);
        }
        self.delayed_node = Some(first);
        let keys: Vec<Key> = self.txn_keys.groups.iter().map(|(start, _)| start.clone()).collect();
        let elsewhere = self.rng.index(keys.len());
        for (at, key) in keys.into_iter().enumerate() {
            let to = if at == elsewhere { (first + 1) % self.nodes.len() } else { first };
            let to_node = node_id(to).get();
            self.send_admin_request(request::Kind::TransferLease(TransferLeaseRequest {
                key,
                to_node,
            }));
        }
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) {
        self.network.heal();
        self.runtime.end_long_pauses();
        for index in 0..self.nodes.len() {
            let now = self.now;
            // The cluster need not recover while clock offsets exceed the maximum.
            let node = self.node(index);
            node.offset = node.offset.min(TOLERATED_OFFSET);
            node.paused_until = now;
            (node.slow_disk_until, node.stalled_until) = (now, now);
            node.decommissioning = false;
            (node.isolated, node.disk) = (false, Disk::Available);
            let up = node.is_up() || node.lost;
            let input = Box::new(crdb_raftstore::Input::Drain(false));
            self.schedule_after(0, Event::Input { to: index, input });
            if !up {
                self.schedule_after(0, Event::Restart { node: index });
            }
        }
    }

    fn crash_all(&mut self) {
        for index in 0..self.nodes.len() {
            let apart = self.rng.within(0..3 * MS);
            let restart_after = self.rng.within(0..800 * MS);
            self.schedule_after(apart, Event::CrashNow { node: index, restart_after });
        }
    }

    fn crash_leader(&mut self, restart_after: u64) {
        if let Some((leader, _)) = self.random_leader() {
            self.crash(leader, restart_after);
        }
    }

    fn stall_disk(&mut self, victim: usize, length: u64) {
        self.trace(|| format!("the disk of s{} stalls for {} ms", victim + 1, length / MS));
        self.node(victim).stalled_until = self.now + length;
    }

    /// Stalls the disk of a leader that reaches only one follower. Then both lose power, and the
    /// range continues without that follower, which alone has synced the last entries.
    fn crash_leader_during_sync(&mut self) {
        let Some((leader, others)) = self.random_leader() else { return };
        let Some(reached) = self.rng.pick(&others) else { return };
        let power = self.rng.within(100 * MS..900 * MS);
        self.stall_disk(leader, power);
        for other in others.into_iter().filter(|it| *it != reached) {
            self.cut_both_directions(leader, other, self.now + power);
        }
        // Clients may be pausing. None of them uses these keys.
        for key in ["\x03b", "\x04b", "\x05b"] {
            self.send_admin_request(request::Kind::Put(PutRequest {
                key: key.into(),
                value: "0".into(),
            }));
        }
        self.schedule_after(power, Event::CrashNow { node: leader, restart_after: MS });
        self.schedule_after(power, Event::CrashNow { node: reached, restart_after: 2_500 * MS });
    }

    /// Tells a store that it receives nothing, which need not be true.
    fn report_isolation(&mut self, victim: usize, length: u64) {
        let victim = self.random_leader().map_or(victim, |(leader, _)| leader);
        self.trace(|| format!("s{} counts as isolated for {} ms", victim + 1, length / MS));
        if self.rng.chance(70) {
            let until = self.now + length;
            (0..self.nodes.len()).for_each(|from| self.network.cut(from, victim, until));
        }
        for (delay, isolated) in [(0, true), (length + 500 * MS, false)] {
            let input = Box::new(crdb_raftstore::Input::Isolated(isolated));
            self.schedule_after(delay, Event::Input { to: victim, input });
        }
    }

    fn delay_connection(&mut self, from: usize, to: usize, until: u64) {
        let kind = if self.rng.chance(50) { Connection::Raft } else { Connection::Kv };
        let late = self.rng.within(1_000 * MS..4_000 * MS);
        self.trace(|| {
            format!("{kind:?} from s{} to s{} is {} ms late", from + 1, to + 1, late / MS)
        });
        self.network.delay_connection((from, to, kind), late, until);
    }

    fn random_range(&mut self) -> Option<RangeId> {
        let ranges: Vec<RangeId> = self.ranges.iter().copied().collect();
        self.rng.pick(&ranges)
    }

    /// Picks a random range, and returns its leader and its other stores.
    fn random_leader(&mut self) -> Option<(usize, Vec<usize>)> {
        let range = self.random_range()?;
        for node in &self.nodes {
            let Some(handle) = &node.handle else { continue };
            let Some(status) = handle
                .ranges()
                .into_iter()
                .find(|status| status.descriptor.range_id == range.get())
            else {
                continue;
            };
            if status.is_leader {
                let replicas = status.descriptor.replicas.iter();
                let others = replicas
                    .map(|replica| index_of(crdb_keys::StoreId(replica.store_id)))
                    .filter(|index| *index != node.index)
                    .collect();
                return Some((node.index, others));
            }
        }
        None
    }

    /// Cuts a leader off from its voters, but not from its learner; false if no range has one.
    fn isolate_leader_with_learner(&mut self) -> bool {
        let found = self.nodes.iter().find_map(|node| {
            let mut led = node.handle.as_ref()?.ranges().into_iter().filter(|it| it.is_leader);
            let range = led.find(|it| it.descriptor.replicas.iter().any(|it| !it.votes()))?;
            Some((node.index, range.descriptor))
        });
        let Some((leader, range)) = found else { return false };
        self.trace(|| format!("s{} is cut off from the voters of r{}", leader + 1, range.range_id));
        let voters = range.replicas.iter().filter(|replica| replica.votes());
        let voters = voters.map(|it| index_of(crdb_keys::StoreId(it.store_id)));
        for voter in voters.filter(|voter| *voter != leader) {
            self.cut_both_directions(leader, voter, self.now + 2_500 * MS);
        }
        true
    }

    fn isolate(&mut self, victim: usize, until: u64) {
        let (to, from) = match self.rng.index(3) {
            0 => (true, false),
            1 => (false, true),
            _ => (true, true),
        };
        self.trace(|| format!("s{} is cut off, in {to}, out {from}", victim + 1));
        for index in 0..self.nodes.len() {
            if to {
                self.network.cut(index, victim, until);
            }
            if from {
                self.network.cut(victim, index, until);
            }
        }
    }

    fn partition_network(&mut self, until: u64) {
        let sides: Vec<bool> = self.nodes.iter().map(|node| node.index % 2 == 0).collect();
        let flip = self.rng.chance(50);
        let single = self.rng.index(sides.len());
        for (a, left) in sides.iter().enumerate() {
            for (b, right) in sides.iter().enumerate() {
                let apart = if flip { (a == single) != (b == single) } else { left != right };
                if apart {
                    self.network.cut(a, b, until);
                }
            }
        }
    }

    pub(crate) fn pause(&mut self, victim: usize, length: u64) {
        let now = self.now;
        self.trace(|| format!("s{} pauses for {} ms", victim + 1, length / MS));
        self.node(victim).paused_until = now + length;
    }

    fn transfer(&mut self, target: usize) {
        let Some(range_id) = self.random_range() else { return };
        let target = self.rng.chance(80).then(|| store_id(target));
        for index in 0..self.nodes.len() {
            let input = crdb_raftstore::Input::TransferLease { range_id, target };
            self.schedule_after(0, Event::Input { to: index, input: Box::new(input) });
        }
    }

    /// Sends an admin request through a random gateway.
    pub(crate) fn send_admin_request(&mut self, kind: request::Kind) {
        let Some(gateway) = self.pick_gateway(None) else { return };
        self.trace(|| format!("s{} asks for {kind:?}", gateway + 1));
        let of = self.node(gateway).gateway.as_ref().expect("the node is up");
        let requests = vec![Request { kind: Some(kind) }];
        // The result is ignored, since the request may legitimately fail.
        let work = of.send(BatchRequest { header: None, requests }, drop);
        self.spawn(gateway, None, work);
    }

    /// Picks a key that clients use, or its immediate successor.
    pub(crate) fn random_key(&mut self) -> Option<Key> {
        let keys: Vec<Key> = self.keys.iter().chain(&self.txn_keys.all).cloned().collect();
        let key = self.rng.pick(&keys)?;
        Some(if self.rng.chance(30) { crdb_keys::encoding::next_key(&key).into() } else { key })
    }

    pub(crate) fn split_range(&mut self) {
        let Some(key) = self.random_key() else { return };
        let new_range_id = 100 + self.runtime.unique_number();
        let sticky_until = self.rng.chance(50).then(|| Timestamp::MAX.into());
        self.send_admin_request(request::Kind::Split(SplitRequest {
            key,
            new_range_id,
            sticky_until,
        }));
    }

    fn unsplit_range(&mut self) {
        let Some(key) = self.random_key() else { return };
        self.send_admin_request(request::Kind::Unsplit(UnsplitRequest { key }));
    }

    /// Requests a lease transfer for the range of `key`, which is about to be written.
    pub(crate) fn transfer_lease_before_write(&mut self, key: Key) {
        let target = self.rng.index(self.nodes.len());
        let to_node = node_id(target).get();
        self.send_admin_request(request::Kind::TransferLease(TransferLeaseRequest {
            key,
            to_node,
        }));
    }

    fn request_transfer(&mut self, target: usize) {
        let Some(key) = self.random_key() else { return };
        let to_node = node_id(target).get();
        self.send_admin_request(request::Kind::TransferLease(TransferLeaseRequest {
            key,
            to_node,
        }));
    }

    /// Drains a node, and then either restarts it or cancels the drain.
    fn drain(&mut self, victim: usize, after: u64) {
        self.trace(|| format!("s{} drains for {} ms", victim + 1, after / MS));
        let tell = |draining| {
            let input = Box::new(crdb_raftstore::Input::Drain(draining));
            Event::Input { to: victim, input }
        };
        self.schedule_after(0, tell(true));
        if self.rng.chance(70) {
            let restart_after = self.rng.within(0..400 * MS);
            self.schedule_after(after, Event::CrashNow { node: victim, restart_after });
        } else {
            self.schedule_after(after, tell(false));
        }
    }

    fn jump_clock(&mut self, victim: usize) {
        let offset = self.random_clock_offset();
        self.trace(|| format!("the clock of s{} now leads by {} ms", victim + 1, offset / MS));
        self.node(victim).offset = offset;
    }

    /// Starts or cancels the decommissioning of a node. In a cluster of three, ranges continue with
    /// two replicas.
    fn move_replicas(&mut self, victim: usize) {
        let alone = self.nodes.len() - usize::from(self.nodes.iter().any(|node| node.lost)) < 3;
        for index in 0..self.nodes.len() {
            let leaves = index == victim && !alone && !self.node(index).decommissioning;
            self.node(index).decommissioning = leaves;
        }
    }

    /// Destroys a node's disk permanently. This happens at most once per run, and only with more
    /// than three nodes, so that every range keeps a majority and can be repaired.
    fn destroy_disk(&mut self, victim: usize) {
        if self.nodes.len() <= 3 || self.nodes.iter().any(|node| node.lost) {
            return;
        }
        self.crash(victim, 0);
        self.trace(|| format!("the disk of s{} is gone", victim + 1));
        self.node(victim).destroy_disk();
        self.replica_states.forget(victim);
    }

    /// Runs a scripted fault sequence on a leader L, a follower A that supports it, and a follower
    /// B that would replace it.
    fn scripted_fault(&mut self) {
        let Some((leader, mut others)) = self.random_leader() else { return };
        if self.rng.chance(50) {
            others.reverse();
        }
        let (Some(a), Some(b)) = (others.first().copied(), others.get(1).copied()) else {
            return;
        };
        let until = self.now + self.rng.within(1_500 * MS..3_500 * MS);
        let ripe = self.rng.within(900 * MS..1_700 * MS);
        // Sequence 3 exceeds the maximum clock offset, which only some runs allow.
        let script = match self.rng.index(6) {
            3 if !self.skewed => 5,
            script => script,
        };
        self.trace(|| {
            format!("scripted fault {script}: L s{}, A s{}, B s{}", leader + 1, a + 1, b + 1)
        });
        match script {
            // B is cut off from L and campaigns; A restarts just after it supported L.
            0 => {
                self.cut_both_directions(leader, b, until);
                self.schedule_after(ripe, Event::CrashNow { node: a, restart_after: MS });
                self.schedule_after(ripe, Event::CutNow { from: leader, to: a, until });
                self.schedule_after(ripe, Event::CutNow { from: a, to: leader, until });
            }
            // L pauses until both followers campaign. Then A supports L again while B's campaign
            // for a higher term continues.
            1 => {
                self.cut_both_directions(leader, b, until);
                self.pause(leader, ripe);
                self.network.make_lossy(b, a, 60, self.now + ripe + 100 * MS);
                let cut = ripe + self.rng.within(50 * MS..400 * MS);
                self.schedule_after(cut, Event::CutNow { from: leader, to: a, until });
            }
            // Responses to L are delayed, and then L can no longer reach its followers.
            2 => {
                let late = self.rng.within(300 * MS..900 * MS);
                for follower in [a, b] {
                    self.network.slow(follower, leader, late, until);
                    let cut = self.rng.within(300 * MS..900 * MS);
                    self.schedule_after(cut, Event::CutNow { from: leader, to: follower, until });
                }
            }
            // Only A supports L, and A's clock is between those of L and B. Then A crashes, L's
            // clock jumps back, and L votes for B.
            3 => {
                for (node, offset) in [(leader, 900 * MS), (a, 450 * MS), (b, 0)] {
                    self.node(node).offset = offset;
                }
                self.cut_both_directions(leader, b, self.now + ripe + 1_300 * MS);
                self.schedule_after(ripe, Event::CrashNow { node: a, restart_after: 2_500 * MS });
                self.schedule_after(ripe, Event::SetOffset { node: leader, offset: 0 });
            }
            // A's disk stalls while B misses L's writes. Then L and A lose power, and A and B
            // continue without L. This exposes anything that A acknowledged before its sync.
            4 => {
                let power = self.rng.within(40 * MS..200 * MS);
                self.cut_both_directions(leader, b, self.now + power);
                self.node(a).slow_disk_until = self.now + power;
                self.schedule_after(power, Event::CrashNow { node: a, restart_after: MS });
                self.schedule_after(
                    power,
                    Event::CrashNow { node: leader, restart_after: 2_500 * MS },
                );
            }
            // L is partitioned and keeps serving until its lease expires.
            _ => {
                let cut = self.rng.within(0..300 * MS);
                for follower in [a, b] {
                    self.schedule_after(cut, Event::CutNow { from: leader, to: follower, until });
                    self.schedule_after(cut, Event::CutNow { from: follower, to: leader, until });
                }
            }
        }
    }

    /// Delays all messages to a leader and sets its clock behind all others, so that it learns late
    /// of writes elsewhere.
    fn delay_leader_messages(&mut self, until: u64) {
        if let Some((leader, _)) = self.random_leader() {
            self.delay_incoming(leader, until);
        }
    }

    fn delay_incoming(&mut self, delayed_node: usize, until: u64) {
        self.trace(|| format!("s{} receives all messages late", delayed_node + 1));
        let offset = self.plan.offset;
        for node in 0..self.nodes.len() {
            if node != delayed_node {
                let late = self.rng.within(80 * MS..250 * MS);
                self.network.slow(node, delayed_node, late, until);
                self.node(node).offset = offset;
            }
        }
        self.node(delayed_node).offset = 0;
        self.preferred_gateway = Some((delayed_node, until));
    }

    /// Makes every link lossy until `until`.
    fn make_links_lossy(&mut self, until: u64) {
        for from in 0..self.nodes.len() {
            for to in 0..self.nodes.len() {
                self.network.make_lossy(from, to, 15, until);
            }
        }
    }

    pub(crate) fn cut_both_directions(&mut self, a: usize, b: usize, until: u64) {
        self.network.cut(a, b, until);
        self.network.cut(b, a, until);
    }
}
