//! Configurations of HAProxy and Envoy in front of the nodes of a cluster.
//!
//! Pure: typed values in, text out. `crdb gen` writes the *standalone* form, a single file that
//! people edit. The operator's proxies run the *managed* form, which a [`Proxy`] describes. The
//! process tests have the real programs validate and run both.
//!
//! Invariants:
//! 1. A proxy never ends a session because a node is not ready or leaves the list: only the node
//!    knows when a session is between transactions.
//! 2. A connection that a node does not accept is tried on another, unseen by the client.
//! 3. Every name that reaches a configuration is a [`Name`], which cannot carry syntax.

pub mod envoy;
pub mod haproxy;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The HTTP path at which a node says whether it takes clients.
const READY_PATH: &str = "/health?ready=1";
/// Time between two health checks of a node.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Time for a node to answer a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Failed checks in a row that take a node out.
const CHECK_FALL: u32 = 2;
/// Time for a node to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Further attempts after a node did not accept a connection.
const CONNECT_RETRIES: u32 = 5;
/// Silence before the first TCP keepalive probe, and between two.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Unanswered probes that end a connection.
const KEEPALIVE_PROBES: u32 = 3;
/// How long a node may leave bytes unacknowledged. Without this bound, a statement sent to a
/// machine that has vanished waits a quarter of an hour.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(30);
/// The connection limit of the standalone forms.
const STANDALONE_CONNECTIONS_MAX: u32 = 4096;

/// How long a draining node has to accept connections until every managed proxy avoids it.
pub fn notice_period() -> Duration {
    CHECK_INTERVAL * CHECK_FALL + CHECK_TIMEOUT + Duration::from_secs(1)
}

/// A text that cannot stand in a configuration.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a name of letters, digits and the signs . - _ :")]
pub struct InvalidName(String);

/// The name of a host or a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Name(String);

impl TryFrom<String> for Name {
    type Error = InvalidName;

    fn try_from(text: String) -> Result<Name, InvalidName> {
        let plain = text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:".contains(c));
        if plain && !text.is_empty() { Ok(Name(text)) } else { Err(InvalidName(text)) }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Where a node or a proxy runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locality {
    /// The region, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The zone, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// A node as a proxy sees it. The standalone forms take a [`Name`] as its host; the managed forms
/// take an address, so that they do not depend on DNS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Endpoint<Host = IpAddr> {
    /// What the proxy calls the node in logs and statistics.
    pub name: Name,
    /// Where the node listens.
    pub host: Host,
    /// Its port for SQL.
    pub sql_port: u16,
    /// Its host for health checks, if that is not `host`. Envoy takes only an IP address.
    #[serde(skip)]
    pub http_host: Option<Name>,
    /// Its port for health checks.
    pub http_port: u16,
    /// Where it runs.
    #[serde(flatten)]
    pub locality: Locality,
}

/// A managed proxy.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// Where clients connect.
    pub sql: SocketAddr,
    /// Where statistics and metrics are served, read-only.
    pub stats: SocketAddr,
    /// The locality whose nodes it prefers; the default prefers none.
    pub locality: Locality,
    /// The most client connections.
    pub connections_max: u32,
    /// Whether it names each client to the node in a PROXY v2 header.
    pub proxy_protocol: bool,
}

impl Proxy {
    /// The endpoints of the proxy's zone, of the rest of its region, and all others, without the
    /// groups that are empty. A group gets connections only while no node before it is ready.
    fn tiers<'a>(&self, endpoints: &'a [Endpoint]) -> Vec<Vec<&'a Endpoint>> {
        let own = &self.locality;
        let distance = |other: &Locality| match own.region.is_some() && other.region == own.region {
            true if own.zone.is_some() && other.zone == own.zone => 0,
            true => 1,
            false => 2,
        };
        let tier = |n| endpoints.iter().filter(|node| distance(&node.locality) == n).collect();
        (0..3).map(tier).filter(|tier: &Vec<_>| !tier.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests;
