//! The simulated network: one link for each direction between two stores.

use std::collections::BTreeMap;

use crate::plan::Plan;
use crate::rng::Rng;

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    cut_until: u64,
    slow_until: u64,
    extra: u64,
    lossy_until: u64,
    loss: u32,
}

/// One of the connections that a node opens to each peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Connection {
    Raft,
    Kv,
    Ping,
}

/// State of all links.
#[derive(Debug, Default)]
pub(crate) struct Network {
    links: BTreeMap<(usize, usize), Link>,
    /// The delay of each late connection, and its end.
    late: BTreeMap<(usize, usize, Connection), (u64, u64)>,
    relays: BTreeMap<(usize, usize), Option<usize>>,
}

impl Network {
    /// Drops all messages from `from` to `to` until `until`.
    pub(crate) fn cut(&mut self, from: usize, to: usize, until: u64) {
        let link = self.links.entry((from, to)).or_default();
        link.cut_until = link.cut_until.max(until);
    }

    /// Delays everything from `from` to `to` by `extra` until `until`.
    pub(crate) fn slow(&mut self, from: usize, to: usize, extra: u64, until: u64) {
        let link = self.links.entry((from, to)).or_default();
        (link.extra, link.slow_until) = (extra, until);
    }

    /// Delays one connection by `extra` until `until`. The others on its link overtake it.
    pub(crate) fn delay_connection(
        &mut self,
        connection: (usize, usize, Connection),
        extra: u64,
        until: u64,
    ) {
        self.late.insert(connection, (extra, until));
    }

    /// The node through which `from` connects to `to`, if not directly.
    pub(crate) fn relay(&self, from: usize, to: usize) -> Option<usize> {
        *self.relays.get(&(from, to))?
    }

    pub(crate) fn set_relay(&mut self, from: usize, to: usize, relay: Option<usize>) {
        self.relays.insert((from, to), relay);
    }

    /// Drops `percent` of the messages from `from` to `to` until `until`.
    pub(crate) fn make_lossy(&mut self, from: usize, to: usize, percent: u32, until: u64) {
        let link = self.links.entry((from, to)).or_default();
        (link.loss, link.lossy_until) = (percent, until);
    }

    /// Whether nothing gets through from `from` to `to`.
    pub(crate) fn is_cut(&self, from: usize, to: usize, now: u64) -> bool {
        let is_cut =
            |link: (usize, usize)| self.links.get(&link).is_some_and(|it| now < it.cut_until);
        match self.relay(from, to) {
            Some(relay) => is_cut((from, relay)) || is_cut((relay, to)),
            None => is_cut((from, to)),
        }
    }

    /// Repairs the link from `from` to `to`.
    pub(crate) fn repair(&mut self, from: usize, to: usize) {
        self.links.remove(&(from, to));
    }

    /// Repairs all links.
    pub(crate) fn heal(&mut self) {
        self.links.clear();
        self.late.clear();
    }

    /// Returns the arrival times of a message sent at `now`: none if it is lost, two if it is
    /// duplicated.
    pub(crate) fn arrival_times(
        &self,
        rng: &mut Rng,
        plan: &Plan,
        healthy: bool,
        (from, to): (usize, usize),
        connection: Option<Connection>,
        now: u64,
    ) -> Vec<u64> {
        let link = self.links.get(&(from, to)).copied().unwrap_or_default();
        if now < link.cut_until {
            return Vec::new();
        }
        let loss = if now < link.lossy_until { link.loss } else { 0 };
        if !healthy && rng.chance(plan.drop.max(loss)) {
            return Vec::new();
        }
        let extra = if now < link.slow_until { link.extra } else { 0 };
        let extra = extra + if healthy { 0 } else { plan.distance.one_way_latency(from, to) };
        let late = connection.and_then(|it| self.late.get(&(from, to, it)));
        let extra = extra + late.filter(|(_, until)| now < *until).map_or(0, |(delay, _)| *delay);
        let copies = if !healthy && rng.chance(plan.duplicate) { 2 } else { 1 };
        let longest = if healthy { plan.delay.0 * 4 } else { plan.delay.1 };
        (0..copies).map(|_| now + extra + rng.within(plan.delay.0..longest)).collect()
    }
}
