//! The text of slow nodes and faulty links, which all clients of the admin API show alike.

use std::fmt;

use crate::admin::{LinkFault, Liveness, Membership, NodeStatus, SlowCause, Slowness};

/// The remedy for a faulty link.
pub const LINK_ADVICE: &str = "check the network and the firewalls between the nodes";

impl SlowCause {
    /// The name of the cause in columns and metric labels.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Scheduling => "scheduling",
            Self::DiskSync => "disk_sync",
            Self::DiskRead => "disk_read",
            Self::RoundTrip => "round_trip",
            Self::Unreachable => "unreachable",
            Self::DiskStall => "disk_stall",
            Self::Jitter => "jitter",
        }
    }
}

impl Slowness {
    /// The remedy, which calls the node "it".
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self.cause() {
            _ if self.recovering => "wait for it",
            SlowCause::Unknown => "check its log",
            SlowCause::Scheduling => "check its CPU limit, its memory and the load of its machine",
            SlowCause::DiskSync | SlowCause::DiskRead | SlowCause::DiskStall => {
                "check its disk, or replace it"
            }
            SlowCause::RoundTrip => "check its network",
            SlowCause::Jitter => "check its network for packet loss",
            SlowCause::Unreachable => "check its advertised address and its firewall",
        }
    }
}

/// Formats the evidence and its effect, to follow the node's name.
impl fmt::Display for Slowness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.recovering { "is recovering from" } else { "is slow, with" };
        let (own, peers) = (self.own_millis, self.peers_millis);
        let compared = |measure: &str| format!("{state} {measure} of {own} ms (peers: {peers} ms)");
        f.write_str(&match self.cause() {
            SlowCause::Unknown => compared("a delay"),
            SlowCause::Scheduling => compared("a scheduling delay"),
            SlowCause::DiskSync => compared("disk syncs"),
            SlowCause::DiskRead => compared("disk reads"),
            SlowCause::RoundTrip => compared("an added network delay"),
            SlowCause::Jitter => compared("a network jitter"),
            SlowCause::Unreachable => {
                let verb = if self.recovering { "was" } else { "is" };
                format!("{verb} unreachable for most of its peers, or of its region")
            }
            SlowCause::DiskStall => format!("has a disk that stalls, last for {own} ms"),
        })?;
        f.write_str(match self.sheds {
            true => ", so it sheds its leases",
            false => ", but it keeps its leases",
        })
    }
}

/// Formats the evidence and the route, to follow the link's name.
impl fmt::Display for LinkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.broken {
            true => f.write_str("is broken")?,
            false => write!(f, "adds {} ms to a round trip", self.delay_millis)?,
        }
        match self.relay {
            0 => f.write_str(", and no node can relay its traffic"),
            relay => write!(f, ", so n{relay} relays its traffic"),
        }
    }
}

impl NodeStatus {
    /// Describes the node's slowness or its stalling disk, with the remedy, to follow its name.
    #[must_use]
    pub fn describe_slowness(&self) -> Option<String> {
        if self.liveness() != Liveness::Live || self.membership() == Membership::Decommissioned {
            return None;
        }
        // A node of release 0.1 reports a stall without its duration.
        let stall = || "has a disk that stalls: check it, or replace the node".to_owned();
        let slowness = self.slowness.map(|it| format!("{it}: {}", it.advice()));
        slowness.or_else(|| self.disk_stalling.then(stall))
    }
}

/// Returns the members' faulty links with the nodes that report them, those without a relay first.
#[must_use]
pub fn faulty_links(nodes: &[NodeStatus]) -> Vec<(u32, LinkFault)> {
    let id = |node: &NodeStatus| node.descriptor.as_ref().map_or(0, |it| it.node_id);
    let removed = nodes.iter().filter(|it| it.membership() == Membership::Decommissioned);
    let removed: Vec<u32> = removed.map(id).collect();
    let links =
        nodes.iter().flat_map(|node| node.link_faults.iter().map(move |it| (id(node), *it)));
    let mut links: Vec<_> =
        links.filter(|(from, it)| !removed.contains(from) && !removed.contains(&it.peer)).collect();
    links.sort_by_key(|(from, it)| (it.relay != 0, *from, it.peer));
    links
}

/// Describes a faulty link of the node `from`.
#[must_use]
pub fn describe_link(from: u32, fault: &LinkFault) -> String {
    format!("the link from n{from} to n{} {fault}", fault.peer)
}
