//! The kinds of gray failures, and the state of a run that has one. `gray` runs them.

use crate::network::Connection;
use crate::rng::Rng;

/// A lasting fault that leaves its node, the victim, running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GrayFault {
    SlowDisk,
    StalledDisk,
    /// The victim is paused for most of the time.
    Stutter,
    /// All links of the victim are slow.
    Delay,
    /// The victim receives nothing.
    InboundPartition,
    /// Nothing from the victim arrives.
    OutboundPartition,
    /// Only the connections that the victim has opened work.
    Undialable,
    /// The link to one peer drops everything.
    PartialPartition,
    /// The same in one direction.
    OneWayLink,
    /// The link to one peer is seconds late.
    LateLink,
    /// One of the victim's connections to one peer is seconds late.
    LateConnection(Connection),
    /// All disks are slow, which is no node's fault.
    Overload,
    /// The disks of all other nodes take most of a second for each sync. The cluster must serve.
    SlowMajority,
    /// The victim is in a distant region, which is no fault either.
    DistantRegion,
}

impl GrayFault {
    const ALL: [Self; 16] = [
        Self::SlowDisk,
        Self::StalledDisk,
        Self::Stutter,
        Self::Delay,
        Self::InboundPartition,
        Self::OutboundPartition,
        Self::Undialable,
        Self::PartialPartition,
        Self::OneWayLink,
        Self::LateLink,
        Self::LateConnection(Connection::Raft),
        Self::LateConnection(Connection::Kv),
        Self::LateConnection(Connection::Ping),
        Self::Overload,
        Self::SlowMajority,
        Self::DistantRegion,
    ];

    /// Whether the victim must come to report itself as slow.
    pub(crate) fn slows_victim(self) -> bool {
        use GrayFault::{Delay, SlowDisk, StalledDisk, Stutter, Undialable};
        matches!(self, SlowDisk | StalledDisk | Stutter | Delay | Undialable)
    }

    /// Whether the fault is the victim's, as opposed to that of one link or of no node.
    pub(crate) fn is_of_node(self) -> bool {
        self.slows_victim() || matches!(self, Self::InboundPartition | Self::OutboundPartition)
    }
}

/// The client that measures the latency of one gateway.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Prober {
    /// The first attempt of the request that has not succeeded yet.
    pub(crate) waits_since: Option<u64>,
    /// The requests after the recovery time, and the slow ones among them.
    pub(crate) measured: u32,
    pub(crate) slow: u32,
}

/// The gray failure of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GrayFailure {
    pub(crate) fault: GrayFault,
    pub(crate) victim: usize,
    /// The other end of a faulty link.
    pub(crate) peer: usize,
    /// The start of the fault.
    pub(crate) begins: u64,
}

impl GrayFailure {
    pub(crate) fn draw(rng: &mut Rng, nodes: usize) -> Self {
        let fault = rng.pick(&GrayFault::ALL).expect("there are faults");
        let victim = rng.index(nodes);
        Self { fault, victim, peer: (victim + 1 + rng.index(nodes - 1)) % nodes, begins: 0 }
    }

    /// Whether the clients of `node` must be served promptly. Pings have a connection of their own,
    /// so a gateway does not notice that only its KV connection is late.
    pub(crate) fn spares(self, node: usize) -> bool {
        let is_unnoticed = self.fault == GrayFault::LateConnection(Connection::Kv);
        node != self.victim || !(self.fault.is_of_node() || is_unnoticed)
    }
}

/// Whether the run of `seed` has a gray failure instead of random faults.
#[must_use]
pub fn has_gray_failure(seed: u64) -> bool {
    // These runs have neither an outage nor zone configurations.
    seed % 14 == 13
}
