//! The state of the direct link to one peer.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::LinkFault;
use crdb_proto::peer::HealthReport;

use super::window::{Hysteresis, Window};
use crate::Limits;

/// The interval between the rounds of a monitor. Peers rely on it, so it is not a limit.
pub const PING_INTERVAL: Duration = Duration::from_millis(200);

/// The region of a peer, relative to this node's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PeerRegion {
    /// One of the two nodes has no region.
    #[default]
    Unknown,
    /// This node's region.
    Same,
    /// Another region, by its name.
    Other(String),
}

/// A third node's latest contact with the peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer {
    /// The peer has answered a ping that was sent at this time or later.
    pub(super) heard: Duration,
    pub(super) round_trip: Duration,
    pub(super) received: Duration,
    /// Whether the peer is ready for clients, and not slow.
    pub(super) healthy: bool,
}

/// The times by which round trips exceed the usual one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Excess {
    /// The smallest of a second, which packet loss hardly raises.
    pub(super) delay: Duration,
    /// The largest of two seconds, since packet loss spares many a single one.
    pub(super) jitter: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Link {
    pub(super) region: PeerRegion,
    /// The send time of the newest answered ping.
    pub(super) answered: Option<Duration>,
    /// The rounds since the last pong. Unlike a time, they exclude a pause of this node.
    pub(super) silent_rounds: u32,
    /// The time that a new connection needs for its handshakes, which is not silence.
    pub(super) reconnect_time: Duration,
    /// The arrival of the peer's newest ping.
    pub(super) pinged: Option<Duration>,
    pub(super) report: HealthReport,
    pub(super) offers: BTreeMap<NodeId, Offer>,
    /// The time since which the peer is known to run without answering.
    unreachable_since: Option<Duration>,
    /// Whether the peer was silent to all, so that it may be starting.
    was_down: bool,
    pub(super) fault: Option<LinkFault>,
    pub(super) hysteresis: Hysteresis,
    /// The shortest round trip, and the time at which one near it was last measured.
    shortest: Option<(Duration, Duration)>,
    /// Whether the peer's shortest round trip was taken into account.
    has_inherited: bool,
    /// The shortest and the longest round trip of the current second.
    second: Option<(Duration, Duration)>,
    last_jitter: Duration,
    pub(super) round_trips: Window,
}

impl Link {
    pub(super) fn record_pong(&mut self, now: Duration, sent: Duration, limits: &Limits) {
        let round_trip = now.saturating_sub(sent);
        (self.answered, self.silent_rounds) = (self.answered.max(Some(sent)), 0);
        (self.unreachable_since, self.was_down) = (None, false);
        self.reconnect_time = Duration::ZERO;
        let (least, most) = self.second.unwrap_or((round_trip, round_trip));
        self.second = Some((least.min(round_trip), most.max(round_trip)));
        let (shortest, seen) = self.shortest.unwrap_or((round_trip, now));
        if round_trip < shortest + limits.slow_delay_min / 2 {
            self.shortest = Some((shortest.min(round_trip), now));
        } else if matches!(self.region, PeerRegion::Other(_))
            && now >= seen + limits.round_trip_memory
        {
            self.shortest = Some((round_trip, now));
        }
    }

    /// Adopts the peer's shortest round trip once, so that a restart does not make a delay
    /// usual. Without regions a restart must do that: nothing else could, after a node has moved.
    pub(super) fn inherit_shortest(&mut self, now: Duration, theirs: Duration) {
        if self.region != PeerRegion::Unknown && !std::mem::replace(&mut self.has_inherited, true) {
            self.shortest = Some((self.shortest().map_or(theirs, |it| it.min(theirs)), now));
        }
    }

    pub(super) fn shortest(&self) -> Option<Duration> {
        self.shortest.map(|it| it.0)
    }

    /// Ends a second in which this node was `paused` for so long, and returns its excess if it had
    /// any round trip.
    pub(super) fn end_second(&mut self, paused: Duration, limits: &Limits) -> Option<Excess> {
        let second = self.second.take();
        let (least, most) = second.unwrap_or_default();
        self.round_trips.push(most);
        let usual = self.usual_round_trip(limits) + paused;
        let before = std::mem::replace(&mut self.last_jitter, most.saturating_sub(usual));
        second.map(|_| Excess {
            delay: least.saturating_sub(usual),
            jitter: self.last_jitter.max(before),
        })
    }

    pub(super) fn usual_round_trip(&self, limits: &Limits) -> Duration {
        let shortest = self.shortest().unwrap_or_default();
        match self.region {
            PeerRegion::Same => shortest.min(limits.regional_round_trip_max),
            PeerRegion::Unknown | PeerRegion::Other(_) => shortest,
        }
    }

    /// The time for which a pong has been overdue.
    pub(super) fn silence(&self) -> Duration {
        let overdue = PING_INTERVAL.saturating_mul(self.silent_rounds.saturating_sub(1));
        overdue.saturating_sub(self.reconnect_time)
    }

    pub(super) fn is_silent(&self, limits: &Limits) -> bool {
        self.answered.is_none() || self.silence() >= limits.ping_timeout
    }

    /// The peer's report, unless it is outdated.
    pub(super) fn fresh_report(&self, limits: &Limits) -> Option<&HealthReport> {
        (self.answered.is_some() && self.silence() < limits.report_validity).then_some(&self.report)
    }

    /// Whether a third node vouches for the peer.
    pub(super) fn is_reported_healthy(&self, now: Duration, limits: &Limits) -> bool {
        self.offers.values().any(|it| it.healthy && self.shows_life(now, it.heard, limits))
    }

    /// Whether `heard` is recent, and so long after the last pong that the peer did not stop then.
    pub(super) fn shows_life(&self, now: Duration, heard: Duration, limits: &Limits) -> bool {
        let stopped_by = self.answered.map(|it| it + PING_INTERVAL + self.usual_round_trip(limits));
        stopped_by.is_none_or(|it| heard > it + PING_INTERVAL / 2)
            && now < heard + limits.report_validity
    }

    /// Returns whether the link is silent although the peer runs. Called in each round.
    pub(super) fn check_broken(&mut self, now: Duration, limits: &Limits) -> bool {
        let mut signs = self.offers.values().map(|it| it.heard).chain(self.pinged);
        if !signs.any(|heard| self.shows_life(now, heard, limits)) {
            self.unreachable_since = None;
            self.was_down |= self.silence() >= limits.report_validity;
            return false;
        }
        // After a pause of the peer, the next round has its pong.
        let grace = match self.was_down || self.answered.is_none() {
            true => limits.link_start_timeout,
            false => PING_INTERVAL / 2,
        };
        now >= *self.unreachable_since.get_or_insert(now) + grace && self.is_silent(limits)
    }

    pub(super) fn relay(&self) -> Option<NodeId> {
        self.fault.map(|it| NodeId(it.relay)).filter(|it| it.get() != 0)
    }
}
