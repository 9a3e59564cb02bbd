//! Configurations of HAProxy 2.6 and later.

use std::fmt::Display;

use crate::{
    CHECK_FALL, CHECK_INTERVAL, CHECK_TIMEOUT, CONNECT_RETRIES, CONNECT_TIMEOUT, Endpoint,
    KEEPALIVE, KEEPALIVE_PROBES, Name, Proxy, READY_PATH, STANDALONE_CONNECTIONS_MAX,
    UNACKNOWLEDGED_TIMEOUT,
};

/// The path of the Prometheus metrics at [`Proxy::stats`].
pub const METRICS_PATH: &str = "/metrics";

/// Connections that are reserved for statistics, so that a full proxy can still be observed.
const STATS_CONNECTIONS: u32 = 16;

/// Renders a complete configuration that listens on `port` on all interfaces and balances round
/// robin.
pub fn standalone(port: u16, endpoints: &[Endpoint<Name>]) -> String {
    let servers: String = endpoints.iter().map(|node| server(node, "")).collect();
    format!(
        "\
global
  maxconn {STANDALONE_CONNECTIONS_MAX}

defaults
    mode                tcp

    # A session that is silent for longer than the client or server timeout is closed. Keep both
    # above your longest statement and above the idle time of your connection pools.
    retries             2
    timeout connect     5s
    timeout client      10m
    timeout server      10m

    # Probe silent clients, and try another node when one does not accept a connection.
    option              clitcpka
    option              redispatch 1

listen psql
    bind :{port}
    mode tcp
    balance roundrobin
    option httpchk GET {READY_PATH}
{servers}"
    )
}

/// Renders the complete configuration of a managed proxy, which reloads it when the endpoints
/// change.
pub fn managed(proxy: &Proxy, endpoints: &[Endpoint]) -> String {
    let tiers = proxy.tiers(endpoints);
    let servers = |tier: usize, options: &str| -> String {
        tiers.get(tier).into_iter().flatten().map(|node| server(node, options)).collect()
    };
    // A retry stays within its backend, so the second tier is the backup of the first. A backend
    // has only these two levels; the third tier needs another.
    let (nearest, backups, far) = (servers(0, ""), servers(1, " backup"), servers(2, ""));
    let Proxy { sql, stats, connections_max, .. } = proxy;
    let (all, defaults) = (connections_max.saturating_add(STATS_CONNECTIONS), defaults(proxy));
    format!(
        "\
global
    maxconn {all}
    nbthread 2
    # After a reload every node counts as ready until its first check.
    max-spread-checks 1ms

{defaults}
frontend sql
    bind {sql}
    maxconn {connections_max}
    # A worker that is being replaced counts no servers in any backend, and has to stay near.
    use_backend far if {{ nbsrv(near) eq 0 }} {{ nbsrv(far) gt 0 }}
    default_backend near

backend near
{nearest}{backups}
backend far
{far}
frontend stats
    bind {stats}
    mode http
    maxconn {STATS_CONNECTIONS}
    timeout client 10s
    http-request use-service prometheus-exporter if {{ path {METRICS_PATH} }}
    stats enable
    stats uri /stats
"
    )
}

fn defaults(proxy: &Proxy) -> String {
    let [connect, check, interval, keepalive, unacknowledged] =
        [CONNECT_TIMEOUT, CHECK_TIMEOUT, CHECK_INTERVAL, KEEPALIVE, UNACKNOWLEDGED_TIMEOUT]
            .map(|duration| format!("{}ms", duration.as_millis()));
    let header = if proxy.proxy_protocol { " send-proxy-v2" } else { "" };
    format!(
        "\
defaults
    mode tcp
    balance leastconn
    retries {CONNECT_RETRIES}
    option redispatch 1
    option allbackups
    option httpchk GET {READY_PATH}
    timeout connect {connect}
    timeout check {check}
    # Idle sessions stay as long as HAProxy allows; keepalives find the dead ones.
    timeout client 24d
    timeout server 24d
    timeout client-fin {keepalive}
    timeout server-fin {keepalive}
    option tcpka
    clitcpka-idle {keepalive}
    clitcpka-intvl {keepalive}
    clitcpka-cnt {KEEPALIVE_PROBES}
    srvtcpka-idle {keepalive}
    srvtcpka-intvl {keepalive}
    srvtcpka-cnt {KEEPALIVE_PROBES}
    default-server inter {interval} fall {CHECK_FALL} rise 1 tcp-ut {unacknowledged}{header}
    default-server observe layer4 error-limit 1 on-error mark-down
"
    )
}

fn server(node: &Endpoint<impl Display>, options: &str) -> String {
    let Endpoint { name, host, sql_port, http_host, http_port, .. } = node;
    let check = match http_host.as_ref().map(Name::to_string) {
        None => String::new(),
        Some(host) if host.contains(':') => format!(" addr [{host}]"),
        Some(host) => format!(" addr {host}"),
    };
    // HAProxy splits the port off at the last colon, so an IPv6 address needs no brackets here.
    format!("    server {name} {host}:{sql_port} check{check} port {http_port}{options}\n")
}
