//! The gray failures of a live node: its slowness and its faulty links.

/// The faults that a node reports of itself. A node of release 0.1 reports no links.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeFaults {
    /// The evidence that the node is slow and the remedy, worded to follow its name.
    pub slowness: Option<String>,
    /// Whether the node sheds its work because it is slow.
    pub sheds: bool,
    /// Whether its disk stalls, so that no quorum may count on it.
    pub stalls: bool,
    /// The faulty links to other members, those without a relay first.
    pub links: Vec<FaultyLink>,
}

/// A broken or slow link from a node to a running peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultyLink {
    /// The peer's node id.
    pub peer: u32,
    /// Whether the link is broken, as opposed to slow.
    pub broken: bool,
    /// The description, which names both nodes and the relay.
    pub message: String,
}
