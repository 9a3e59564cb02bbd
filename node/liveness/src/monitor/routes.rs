//! The detection of faulty links, and the choice of their relays.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::LinkFault;

use super::link::{Link, PeerRegion};
use super::window::to_millis;
use crate::Limits;

/// A change of the route to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reroute {
    /// The peer.
    pub peer: NodeId,
    /// The relay for new connections; `None` is the direct link.
    pub relay: Option<NodeId>,
    /// Whether the old route is broken, so that its requests will get no response.
    pub closes: bool,
}

/// The links of a node during one round.
pub(super) struct Router<'a> {
    pub(super) links: &'a mut BTreeMap<NodeId, Link>,
    pub(super) now: Duration,
    pub(super) may_leave_region: bool,
    pub(super) limits: &'a Limits,
}

/// A node that can relay to a peer.
#[derive(Clone, Copy)]
struct Candidate {
    node: NodeId,
    /// The round trip over both hops.
    round_trip: Duration,
    is_in_third_region: bool,
    /// Whether it is ready, and so not about to stop.
    serves: bool,
    is_slow: bool,
}

impl Router<'_> {
    /// Updates the fault of the link to `peer`, and returns the change of its route.
    pub(super) fn route(&mut self, peer: NodeId) -> Option<Reroute> {
        let (now, limits) = (self.now, self.limits);
        let is_broken = self.links.get_mut(&peer)?.check_broken(now, limits);
        let candidates = self.candidates(self.links.get(&peer)?);
        let link = self.links.get_mut(&peer)?;
        let old = link.relay();
        let best = candidates.iter().filter(|it| it.serves || is_broken).min_by_key(|it| {
            // Relays at about the same distance share the peers among them.
            let distance = (it.round_trip * 4).as_nanos() / limits.slow_delay_min.as_nanos();
            let is_new = Some(it.node) != old;
            (
                !it.serves,
                it.is_in_third_region,
                it.is_slow,
                is_new,
                distance,
                it.node.get() ^ peer.get(),
            )
        });
        let direct = match link.fault {
            Some(_) => link.round_trips.recurring(),
            None => link.round_trips.sustained(),
        };
        let delay = direct.saturating_sub(link.usual_round_trip(limits));
        // Without a faster way, one of the two nodes is slow and not the link.
        let is_slow =
            delay >= limits.slow_delay_min && best.is_some_and(|it| it.round_trip * 2 < direct);
        let relay = best.map_or(0, |it| it.node.get());
        link.fault = if is_broken || is_slow {
            link.hysteresis.record(now, limits.link_recovery, limits);
            let delay_millis = if is_broken { 0 } else { to_millis(delay) };
            Some(LinkFault { peer: peer.get(), broken: is_broken, delay_millis, relay })
        } else {
            let recovering = link.fault.filter(|_| relay != 0 && link.hysteresis.holds(now));
            recovering.map(|it| LinkFault { relay, ..it })
        };
        let closes = match old {
            Some(old) => {
                (relay != 0 || link.silence().is_zero())
                    && candidates.iter().all(|it| it.node != old)
            }
            None => is_broken,
        };
        (link.relay() != old).then(|| Reroute { peer, relay: link.relay(), closes })
    }

    fn candidates(&self, link: &Link) -> Vec<Candidate> {
        let (now, limits) = (self.now, self.limits);
        let newest = link.offers.values().map(|it| it.heard).chain(link.answered).max();
        let candidates = link.offers.iter().filter_map(|(node, offer)| {
            let hop = self.links.get(node)?;
            let round_trip = hop.round_trips.recurring() + offer.round_trip;
            let works = !hop.is_silent(limits)
                && now < offer.received + limits.report_validity
                && Some(offer.heard + round_trip + limits.ping_timeout) > newest
                && (!link.is_silent(limits) || link.shows_life(now, offer.heard, limits));
            works.then(|| Candidate {
                node: *node,
                round_trip,
                is_in_third_region: hop.region != PeerRegion::Same && hop.region != link.region,
                serves: hop.report.serves,
                is_slow: hop.report.slowness.is_some(),
            })
        });
        candidates.filter(|it| self.may_leave_region || !it.is_in_third_region).collect()
    }
}
