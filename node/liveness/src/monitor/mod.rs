//! The health monitor, which detects gray failures: faulty links, and a node that is slow.
//!
//! In each round a node pings every peer over the direct link. The pong carries the peer's own
//! delays, and its contact with the nodes for which the sender wants a relay. No range is involved,
//! so the monitor also works while a slow node leads the system ranges.
//!
//! Invariants:
//! 1. A link is broken only on evidence that the peer ran after it fell silent. A crash or a pause
//!    closes no connection.
//! 2. A route has at most one relay.
//! 3. A node judges only itself, and only against peers. Delays that all share make none slow.
//! 4. A slow node sheds its work only while at least as many nodes serve as are slow.

mod link;
mod routes;
mod slowness;
#[cfg(test)]
mod tests;
mod window;

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::{LinkFault, SlowCause, Slowness};
use crdb_proto::peer::{HealthReport, Ping, Pong, RelayOffer};

use self::link::{Excess, Link, Offer};
pub use self::link::{PING_INTERVAL, PeerRegion};
pub use self::routes::Reroute;
use self::routes::Router;
use self::slowness::Delays;
pub use self::slowness::Measurements;
use self::window::{Hysteresis, from_millis, median, to_millis};
use crate::Limits;

/// The state of a node and its cluster at the start of a round.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// All other nodes.
    pub peers: BTreeMap<NodeId, PeerRegion>,
    /// Whether the node is ready for clients, apart from its slowness.
    pub serves: bool,
    /// Whether a slow node may shed its work.
    pub may_shed: bool,
    /// Whether a relay may be in another region than both ends.
    pub may_leave_region: bool,
}

/// The work that a round leaves to its driver.
#[derive(Clone, Debug)]
pub struct Round {
    /// The ping for every peer.
    pub ping: Ping,
    /// The routes that have changed.
    pub reroutes: Vec<Reroute>,
    /// Whether no peer's pings arrive any more.
    pub is_isolated: bool,
}

/// The health monitor of one node. Times are readings of one monotonic clock.
#[derive(Debug)]
pub struct HealthMonitor {
    own: NodeId,
    limits: Limits,
    links: BTreeMap<NodeId, Link>,
    delays: Delays,
    second_ends: Duration,
    /// The rounds since any peer's last ping; `None` before the first.
    unpinged_rounds: Option<u32>,
    report: HealthReport,
    unreachable_since: Option<Duration>,
    /// The recovery period after the node was unreachable.
    reachability: Hysteresis,
    /// The time of the last round.
    now: Duration,
}

impl HealthMonitor {
    /// Creates the monitor of the node `own`.
    #[must_use]
    pub fn new(own: NodeId, limits: Limits) -> Self {
        Self {
            own,
            limits,
            links: BTreeMap::new(),
            delays: Delays::default(),
            second_ends: Duration::ZERO,
            unpinged_rounds: None,
            report: HealthReport::default(),
            unreachable_since: None,
            reachability: Hysteresis::default(),
            now: Duration::ZERO,
        }
    }

    /// This node's health as of the last round.
    #[must_use]
    pub fn report(&self) -> &HealthReport {
        &self.report
    }

    /// Returns whether `node` is slow and sheds its work, or `None` if it does not report here.
    #[must_use]
    pub fn sheds(&self, node: NodeId) -> Option<bool> {
        let report = match node == self.own {
            true => &self.report,
            false => self.links.get(&node)?.fresh_report(&self.limits)?,
        };
        Some(report.slowness.is_some_and(|it| it.sheds))
    }

    /// Whether this node leaves its load balancers. The last of several in a region stays, because
    /// a regional balancer has no other.
    #[must_use]
    pub fn sheds_clients(&self) -> bool {
        let regional = || self.links.values().filter(|it| it.region == PeerRegion::Same);
        let mut reports = regional().filter_map(|it| it.fresh_report(&self.limits));
        let Some(own) = self.report.slowness.filter(|it| it.sheds) else { return false };
        regional().next().is_none()
            || reports.any(|it| it.serves && !is_as_slow(it, own))
            || regional().any(|it| it.is_reported_healthy(self.now, &self.limits))
    }

    /// Whether `peer` has stopped answering and no relay reaches it, or its store is blocked.
    #[must_use]
    pub fn is_silent(&self, peer: NodeId) -> bool {
        let Some(link) = self.links.get(&peer) else { return false };
        link.silence() >= self.limits.ping_timeout && link.relay().is_none()
            || link.fresh_report(&self.limits).is_some_and(|it| it.store_blocked)
    }

    /// Answers a peer's ping.
    pub fn on_ping(&mut self, now: Duration, from: NodeId, ping: &Ping) -> Pong {
        self.unpinged_rounds = Some(0);
        self.links.entry(from).and_modify(|it| it.pinged = Some(now));
        let askers = self.links.get(&from).and_then(|it| it.report.slowness);
        let offers = ping.wanted.iter().filter_map(|node| {
            let link = self.links.get(&NodeId(*node))?;
            Some(RelayOffer {
                node: *node,
                age_millis: to_millis(now.saturating_sub(link.answered?)),
                round_trip_millis: to_millis(link.round_trips.recurring()),
                healthy: link.report.serves
                    && match askers {
                        Some(askers) => !is_as_slow(&link.report, askers),
                        None => link.report.slowness.is_none(),
                    },
            })
        });
        let shortest = self.links.get(&from).and_then(Link::shortest);
        Pong {
            sent_millis: ping.sent_millis,
            offers: offers.collect(),
            report: Some(self.report.clone()),
            shortest_round_trip_millis: shortest.map(to_millis),
        }
    }

    /// Records a peer's answer to a ping.
    pub fn on_pong(&mut self, now: Duration, from: NodeId, pong: Pong) {
        let Some(link) = self.links.get_mut(&from) else { return };
        let sent = Duration::from_millis(pong.sent_millis).min(now);
        link.record_pong(now, sent, &self.limits);
        if let Some(theirs) = pong.shortest_round_trip_millis {
            link.inherit_shortest(now, from_millis(theirs));
        }
        if let Some(report) = pong.report {
            link.report = report;
        }
        for RelayOffer { node, age_millis, round_trip_millis, healthy } in pong.offers {
            let heard = sent.checked_sub(from_millis(age_millis));
            if let (Some(heard), Some(link)) = (heard, self.links.get_mut(&NodeId(node))) {
                let round_trip = from_millis(round_trip_millis);
                link.offers.insert(from, Offer { heard, round_trip, received: now, healthy });
            }
        }
    }

    /// Records that the connection for pings was closed. A new one has its first pong after four
    /// round trips.
    pub fn on_disconnect(&mut self, peer: NodeId) {
        if let Some(link) = self.links.get_mut(&peer).filter(|it| !it.is_silent(&self.limits)) {
            link.reconnect_time = link.usual_round_trip(&self.limits) * 4;
        }
    }

    /// Runs a round. It is due every [`PING_INTERVAL`], and missed ones are not made up for.
    pub fn round(&mut self, now: Duration, measured: Measurements, around: Surroundings) -> Round {
        let Surroundings { peers, serves, may_shed, may_leave_region } = around;
        self.now = now;
        let gone = self
            .links
            .iter()
            .filter(|(peer, it)| it.relay().is_some() && !peers.contains_key(peer));
        let mut reroutes = Vec::from_iter(gone.map(|(peer, _)| Reroute {
            peer: *peer,
            relay: None,
            closes: true,
        }));
        self.links.retain(|peer, _| peers.contains_key(peer));
        for (peer, region) in &peers {
            let link = self.links.entry(*peer).or_default();
            link.region.clone_from(region);
            link.silent_rounds = link.silent_rounds.saturating_add(1);
        }
        self.delays.record(measured);
        if now >= self.second_ends {
            self.second_ends = now + Duration::from_secs(1).saturating_sub(PING_INTERVAL / 2);
            self.end_second(now);
        }
        let mut router =
            Router { links: &mut self.links, now, may_leave_region, limits: &self.limits };
        reroutes.extend(peers.into_keys().filter_map(|peer| router.route(peer)));
        self.report = HealthReport {
            delays_millis: self.delays.reported(),
            slowness: self.judge(now, may_shed),
            link_faults: self.links.values().filter_map(|it| it.fault).collect(),
            serves,
            store_blocked: measured.step >= self.limits.ping_timeout,
        };
        self.unpinged_rounds = self.unpinged_rounds.map(|it| it.saturating_add(1));
        let unpinged = PING_INTERVAL.saturating_mul(self.unpinged_rounds.unwrap_or(0));
        Round { ping: self.ping(now), reroutes, is_isolated: unpinged >= self.limits.ping_timeout }
    }

    fn ping(&self, now: Duration) -> Ping {
        let is_doubtful = |it: &Link| {
            let limit = it.usual_round_trip(&self.limits) + self.limits.slow_delay_min;
            it.fault.is_some() || it.silent_rounds > 1 || it.round_trips.recurring() >= limit
        };
        let wanted = self.links.iter().filter(|(_, it)| is_doubtful(it));
        Ping {
            sent_millis: u64::try_from(now.as_millis()).unwrap_or(u64::MAX).max(1),
            wanted: wanted.map(|(peer, _)| peer.get()).collect(),
        }
    }

    fn end_second(&mut self, now: Duration) {
        let paused = self.delays.scheduling();
        let excesses = Vec::from_iter(self.links.values_mut().filter_map(|it| {
            Some((it.end_second(paused, &self.limits)?, it.region == PeerRegion::Same))
        }));
        let of_most_links = |measure: fn(Excess) -> Duration| {
            let most = median(excesses.iter().map(|it| measure(it.0))).unwrap_or_default();
            // A node with fast links in its region is not at fault if the others become distant.
            let regional = median(excesses.iter().filter(|it| it.1).map(|it| measure(it.0)));
            regional.map_or(most, |it| it.min(most))
        };
        let excess =
            Excess { delay: of_most_links(|it| it.delay), jitter: of_most_links(|it| it.jitter) };
        self.delays.end_second(now, excess, &self.limits);
    }

    /// Whether the links to most peers in the region are broken, and have no relay within it. A
    /// single one says nothing about its ends.
    fn is_cut_off_from_region(&self) -> bool {
        let is_regional = |link: &&Link| link.region == PeerRegion::Same;
        let regional = || self.links.values().filter(is_regional);
        let is_cut = |link: &&Link| {
            let relay = link.relay().and_then(|it| self.links.get(&it));
            link.fault.is_some_and(|it| it.broken) && relay.filter(is_regional).is_none()
        };
        regional().filter(is_cut).count() > (regional().count() / 2).max(1)
    }

    fn judge(&mut self, now: Duration, may_shed: bool) -> Option<Slowness> {
        let peers =
            Vec::from_iter(self.links.values().filter_map(|it| it.fresh_report(&self.limits)));
        let is_cut = |it: &LinkFault| it.peer == self.own.get() && it.broken && it.relay == 0;
        let cut_off = peers.iter().filter(|it| it.link_faults.iter().any(is_cut)).count();
        let is_unreachable = cut_off * 2 > peers.len() || self.is_cut_off_from_region();
        self.unreachable_since = is_unreachable.then(|| self.unreachable_since.unwrap_or(now));
        let lasts =
            self.unreachable_since.is_some_and(|it| now >= it + self.limits.unreachable_min);
        if lasts {
            self.reachability.record(now, self.limits.node_recovery, &self.limits);
        }
        let unreachable = (lasts || self.reachability.holds(now)).then(|| Slowness {
            cause: SlowCause::Unreachable.into(),
            recovering: !is_unreachable,
            ..Slowness::default()
        });
        let regional = self.links.values().filter(|it| it.region == PeerRegion::Same);
        let regional = Vec::from_iter(regional.filter_map(|it| it.fresh_report(&self.limits)));
        let delayed = self.delays.judge(now, [&peers, &regional], peers.len(), &self.limits);
        let slowness = unreachable.into_iter().chain(delayed).max_by_key(severity)?;
        let is_slow = |it: &HealthReport| is_as_slow(it, slowness);
        let slow = 1 + peers.iter().filter(|it| is_slow(it)).count();
        let serving = peers.iter().filter(|it| it.serves && !is_slow(it)).count();
        Some(Slowness { sheds: may_shed && serving >= slow, ..slowness })
    }
}

/// Orders verdicts. A node takes work from one with a higher severity.
fn severity(slowness: &Slowness) -> u8 {
    match slowness.cause() {
        _ if slowness.recovering => 0,
        SlowCause::Unreachable => 2,
        _ => 1,
    }
}

/// Whether a peer is no better than a node with the slowness `own`.
fn is_as_slow(peer: &HealthReport, own: Slowness) -> bool {
    peer.slowness.is_some_and(|it| severity(&it) >= severity(&own))
}
