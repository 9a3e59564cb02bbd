//! The loops that keep a member in touch with its cluster: gossip, liveness and the catalog.

pub(super) mod catalog_adoption;
pub(super) mod catalog_watch;
pub(super) mod descriptor;
pub(super) mod gossip;
pub(super) mod gossip_client;
pub(super) mod gossip_loop;
pub(super) mod health_loop;
pub(super) mod heartbeat;
pub(crate) mod inspector;
pub(super) mod node_ids;
pub(super) mod quorum_watch;
pub(super) mod range_census;
pub(super) mod store_feed;
