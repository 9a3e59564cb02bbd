//! Configurations of Envoy: one listener with `tcp_proxy`, and one cluster.
//!
//! The structs mirror the messages of Envoy's v3 API whose shape differs between the two forms;
//! the messages that are the same everywhere are literals.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    CHECK_FALL, CHECK_INTERVAL, CHECK_TIMEOUT, CONNECT_RETRIES, CONNECT_TIMEOUT, Endpoint,
    KEEPALIVE, KEEPALIVE_PROBES, Name, Proxy, READY_PATH, STANDALONE_CONNECTIONS_MAX,
    UNACKNOWLEDGED_TIMEOUT,
};

/// The path of the Prometheus metrics at [`Proxy::stats`].
pub const METRICS_PATH: &str = "/stats/prometheus";

const CLUSTER: &str = "crdb";
/// Envoy's overprovisioning factor, in percent. Envoy spills to the next priority when a priority's
/// healthy fraction times this factor is below 100 %. With this value, it does so only when no node
/// of that priority is healthy.
const OVERPROVISIONING: u32 = 100_000;
/// Level and name of the socket option on Linux.
const TCP_USER_TIMEOUT: (u32, u32) = (6, 18);

#[derive(Serialize)]
struct Cluster {
    name: &'static str,
    #[serde(flatten)]
    discovery: Discovery,
    #[serde(flatten)]
    proxy_protocol: Option<ProxyProtocol>,
    connect_timeout: String,
    health_checks: [HealthCheck; 1],
    outlier_detection: Value,
    common_lb_config: Value,
    circuit_breakers: Value,
    upstream_connection_options: Value,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "SCREAMING_SNAKE_CASE")]
enum Discovery {
    StrictDns {
        dns_lookup_family: &'static str,
        load_assignment: Value,
    },
    Eds {
        eds_cluster_config: Value,
        ignore_health_on_host_removal: bool,
        load_balancing_policy: Value,
        upstream_bind_config: Value,
    },
}

#[derive(Serialize)]
struct ProxyProtocol {
    transport_socket: Value,
    transport_socket_matches: [Value; 1],
}

#[derive(Serialize)]
struct HealthCheck {
    http_health_check: Value,
    interval: String,
    no_traffic_interval: String,
    timeout: String,
    unhealthy_threshold: u32,
    healthy_threshold: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    transport_socket_match_criteria: Option<Value>,
}

/// Renders a complete configuration that listens on `port` on all interfaces and balances round
/// robin.
pub fn standalone(port: u16, endpoints: &[Endpoint<Name>]) -> String {
    let nodes: Vec<Value> = endpoints.iter().map(endpoint).collect();
    let discovery = Discovery::StrictDns {
        dns_lookup_family: "V4_PREFERRED",
        load_assignment: json!({"cluster_name": CLUSTER, "endpoints": [{"lb_endpoints": nodes}]}),
    };
    yaml(json!({
        "overload_manager": connection_limit(STANDALONE_CONNECTIONS_MAX),
        "static_resources": {
            "listeners": [listener(&address(Ipv4Addr::UNSPECIFIED, port))],
            "clusters": [cluster(discovery, STANDALONE_CONNECTIONS_MAX, false)],
        },
    }))
}

/// Renders the bootstrap configuration of a managed proxy. `endpoints_file` holds the output of
/// [`endpoints`]; Envoy reloads it whenever a file is renamed to that path.
pub fn bootstrap(proxy: &Proxy, endpoints_file: &Path) -> String {
    let least_connections = extension(
        "envoy.load_balancing_policies.least_request",
        "load_balancing_policies.least_request.v3.LeastRequest",
        &json!({"selection_method": "FULL_SCAN"}),
    );
    let (level, name) = TCP_USER_TIMEOUT;
    let discovery = Discovery::Eds {
        eds_cluster_config: json!({"eds_config": {
            "path_config_source": {"path": endpoints_file.to_string_lossy()},
        }}),
        ignore_health_on_host_removal: true,
        load_balancing_policy: json!({"policies": [{"typed_extension_config": least_connections}]}),
        upstream_bind_config: json!({
            "source_address": {"address": proxy.sql.ip(), "port_value": 0},
            "socket_options": [
                {"level": level, "name": name, "int_value": UNACKNOWLEDGED_TIMEOUT.as_millis()},
            ],
        }),
    };
    // The other admin endpoints would let any client stop the proxy.
    let read_only = json!([
        {"exact": "/stats"}, {"prefix": "/stats?"}, {"prefix": METRICS_PATH},
        {"prefix": "/clusters"}, {"prefix": "/config_dump"}, {"exact": "/ready"},
    ]);
    let stats = address(proxy.stats.ip(), proxy.stats.port());
    yaml(json!({
        "node": {"id": CLUSTER, "cluster": CLUSTER},
        "admin": {"address": stats, "allow_paths": read_only, "ignore_global_conn_limit": true},
        "overload_manager": connection_limit(proxy.connections_max),
        "static_resources": {
            "listeners": [listener(&address(proxy.sql.ip(), proxy.sql.port()))],
            "clusters": [cluster(discovery, proxy.connections_max, proxy.proxy_protocol)],
        },
    }))
}

/// Renders the endpoints of a managed proxy, with one Envoy priority for each locality tier.
pub fn endpoints(proxy: &Proxy, endpoints: &[Endpoint]) -> String {
    let tiers = proxy.tiers(endpoints).into_iter().enumerate().map(|(priority, tier)| {
        let nodes: Vec<Value> = tier.into_iter().map(endpoint).collect();
        json!({"priority": priority, "lb_endpoints": nodes})
    });
    yaml(json!({"resources": [{
        "@type": "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
        "cluster_name": CLUSTER,
        "policy": {"overprovisioning_factor": OVERPROVISIONING},
        "endpoints": tiers.collect::<Vec<_>>(),
    }]}))
}

fn connection_limit(connections_max: u32) -> Value {
    let monitor = extension(
        "envoy.resource_monitors.global_downstream_max_connections",
        "resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig",
        &json!({"max_active_downstream_connections": connections_max}),
    );
    json!({"resource_monitors": [monitor]})
}

fn listener(address: &Value) -> Value {
    let tcp_proxy = extension(
        "envoy.filters.network.tcp_proxy",
        "filters.network.tcp_proxy.v3.TcpProxy",
        &json!({
            "stat_prefix": "sql",
            "cluster": CLUSTER,
            "idle_timeout": "0s",
            "max_connect_attempts": CONNECT_RETRIES + 1,
            // Ejection is asynchronous: without a pause all attempts may go to one dead node.
            "backoff_options": {"base_interval": "0.05s", "max_interval": "0.5s"},
        }),
    );
    json!({
        "name": "sql",
        "address": address,
        "tcp_keepalive": keepalive(),
        "filter_chains": [{"filters": [tcp_proxy]}],
    })
}

fn cluster(discovery: Discovery, connections_max: u32, proxy_protocol: bool) -> Cluster {
    // Health checks go to the HTTP port, which takes no PROXY header.
    let checks = json!({"health_check": true});
    let plain = extension(
        "envoy.transport_sockets.raw_buffer",
        "transport_sockets.raw_buffer.v3.RawBuffer",
        &json!({}),
    );
    Cluster {
        name: CLUSTER,
        discovery,
        proxy_protocol: proxy_protocol.then(|| ProxyProtocol {
            transport_socket: extension(
                "envoy.transport_sockets.upstream_proxy_protocol",
                "transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport",
                &json!({"config": {"version": "V2"}, "transport_socket": plain}),
            ),
            transport_socket_matches: [
                json!({"name": "health_check", "match": checks, "transport_socket": plain}),
            ],
        }),
        connect_timeout: seconds(CONNECT_TIMEOUT),
        health_checks: [HealthCheck {
            http_health_check: json!({"path": READY_PATH}),
            interval: seconds(CHECK_INTERVAL),
            no_traffic_interval: seconds(CHECK_INTERVAL),
            timeout: seconds(CHECK_TIMEOUT),
            unhealthy_threshold: CHECK_FALL,
            healthy_threshold: 1,
            transport_socket_match_criteria: proxy_protocol.then_some(checks),
        }],
        outlier_detection: json!({
            "split_external_local_origin_errors": true,
            "consecutive_local_origin_failure": 1,
            "interval": "1s",
            "base_ejection_time": "3s",
            "max_ejection_time": "3s",
            "max_ejection_percent": 100,
        }),
        common_lb_config: json!({
            // By default Envoy uses unhealthy nodes too once half of all are unhealthy.
            "healthy_panic_threshold": {"value": 0},
            // By default an ejection reaches the workers up to a second late, after the last retry.
            "update_merge_window": "0s",
        }),
        circuit_breakers: json!({"thresholds": [{
            "max_connections": connections_max,
            "max_pending_requests": connections_max,
            "max_requests": connections_max,
        }]}),
        upstream_connection_options: json!({"tcp_keepalive": keepalive()}),
    }
}

fn endpoint(node: &Endpoint<impl Serialize>) -> Value {
    let check = match &node.http_host {
        None => json!({"port_value": node.http_port}),
        Some(host) => json!({"address": address(host, node.http_port)}),
    };
    json!({"endpoint": {
        "hostname": node.name,
        "address": address(&node.host, node.sql_port),
        "health_check_config": check,
    }})
}

fn extension(name: &str, message: &str, fields: &Value) -> Value {
    let mut config = fields.as_object().cloned().unwrap_or_default();
    let url = format!("type.googleapis.com/envoy.extensions.{message}");
    config.insert("@type".to_owned(), url.into());
    json!({"name": name, "typed_config": config})
}

fn address(host: impl Serialize, port: u16) -> Value {
    json!({"socket_address": {"address": host, "port_value": port}})
}

fn keepalive() -> Value {
    json!({
        "keepalive_time": KEEPALIVE.as_secs(),
        "keepalive_interval": KEEPALIVE.as_secs(),
        "keepalive_probes": KEEPALIVE_PROBES,
    })
}

fn seconds(duration: Duration) -> String {
    format!("{}s", duration.as_secs_f64())
}

fn yaml(mut document: Value) -> String {
    // Otherwise the order depends on a feature of serde_json that any crate may switch on.
    document.sort_all_objects();
    serde_yaml::to_string(&document).expect("YAML can express every JSON value")
}
