//! Generates HAProxy and Envoy configurations that balance SQL clients over a cluster's nodes.
//!
//! The crate is pure: typed values in, text out. `crdb gen` writes the *standalone* form, a single
//! file for users to edit. The operator's proxies run the *managed* form, which a [`Proxy`]
//! describes. The process tests validate and run both forms with the real binaries.
//!
//! Invariants:
//! 1. A proxy never ends a session because a node is not ready or leaves the list: only the node
//!    knows when a session is between transactions.
//! 2. A connection that a node does not accept is transparently retried on another node.
//! 3. Every name in a configuration is a [`Name`], which cannot inject syntax.

pub mod envoy;
pub mod haproxy;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The HTTP path of a node's readiness check.
const READY_PATH: &str = "/health?ready=1";
/// The interval between health checks of a node.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of consecutive failed checks that mark a node as down.
const CHECK_FALL: u32 = 2;
/// The timeout for connecting to a node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of retries after a failed connection attempt.
const CONNECT_RETRIES: u32 = 5;
/// The idle time before the first TCP keepalive probe, and the interval between probes.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// The number of unanswered probes that close a connection.
const KEEPALIVE_PROBES: u32 = 3;
/// The timeout for a node to acknowledge sent bytes (`TCP_USER_TIMEOUT`). Without it, a statement
/// sent to a vanished machine would hang for 15 minutes.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(30);
/// The connection limit of the standalone forms.
const STANDALONE_CONNECTIONS_MAX: u32 = 4096;

/// The time for which a draining node must keep accepting connections, so that every managed proxy
/// notices that it is not ready.
pub fn notice_period() -> Duration {
    CHECK_INTERVAL * CHECK_FALL + CHECK_TIMEOUT + Duration::from_secs(1)
}

/// The error for a name with characters that are unsafe in a configuration file.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a valid name: use only letters, digits and the characters . - _ :")]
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

/// The region and zone of a node or a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locality {
    /// The region, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The zone, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// A node as a backend of a proxy. The standalone forms take a [`Name`] as its host; the managed
/// forms take an IP address, so that they do not depend on DNS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Endpoint<Host = IpAddr> {
    /// The node's name in the proxy's logs and statistics.
    pub name: Name,
    /// The host of the node's SQL listener.
    pub host: Host,
    /// The SQL port.
    pub sql_port: u16,
    /// The host for health checks, if it differs from `host`. Envoy accepts only an IP address.
    #[serde(skip)]
    pub http_host: Option<Name>,
    /// The port for health checks.
    pub http_port: u16,
    /// The node's region and zone.
    #[serde(flatten)]
    pub locality: Locality,
}

/// The settings of a proxy that the operator manages.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// The listen address for SQL clients.
    pub sql: SocketAddr,
    /// The listen address for read-only statistics and metrics.
    pub stats: SocketAddr,
    /// The locality whose nodes the proxy prefers; the default prefers none.
    pub locality: Locality,
    /// The maximum number of client connections.
    pub connections_max: u32,
    /// Whether the proxy passes each client's address to the node in a PROXY v2 header.
    pub proxy_protocol: bool,
}

impl Proxy {
    /// Groups the endpoints by distance: the proxy's zone, the rest of its region, and all others.
    /// Empty groups are omitted. A group gets connections only while no nearer node is ready.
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
