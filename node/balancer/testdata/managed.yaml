admin:
  address:
    socket_address:
      address: 0.0.0.0
      port_value: 9901
  allow_paths:
  - exact: /stats
  - prefix: /stats?
  - prefix: /stats/prometheus
  - prefix: /clusters
  - prefix: /config_dump
  - exact: /ready
  ignore_global_conn_limit: true
node:
  cluster: crdb
  id: crdb
overload_manager:
  resource_monitors:
  - name: envoy.resource_monitors.global_downstream_max_connections
    typed_config:
      '@type': type.googleapis.com/envoy.extensions.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig
      max_active_downstream_connections: 5000
static_resources:
  clusters:
  - circuit_breakers:
      thresholds:
      - max_connections: 5000
        max_pending_requests: 5000
        max_requests: 5000
    common_lb_config:
      healthy_panic_threshold:
        value: 0
      update_merge_window: 0s
    connect_timeout: 1s
    eds_cluster_config:
      eds_config:
        path_config_source:
          path: ./endpoints.yaml
    health_checks:
    - healthy_threshold: 1
      http_health_check:
        path: /health?ready=1
      interval: 0.5s
      no_traffic_interval: 0.5s
      timeout: 1s
      transport_socket_match_criteria:
        health_check: true
      unhealthy_threshold: 2
    ignore_health_on_host_removal: true
    load_balancing_policy:
      policies:
      - typed_extension_config:
          name: envoy.load_balancing_policies.least_request
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.load_balancing_policies.least_request.v3.LeastRequest
            selection_method: FULL_SCAN
    name: crdb
    outlier_detection:
      base_ejection_time: 3s
      consecutive_local_origin_failure: 1
      interval: 1s
      max_ejection_percent: 100
      max_ejection_time: 3s
      split_external_local_origin_errors: true
    transport_socket:
      name: envoy.transport_sockets.upstream_proxy_protocol
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport
        config:
          version: V2
        transport_socket:
          name: envoy.transport_sockets.raw_buffer
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer
    transport_socket_matches:
    - match:
        health_check: true
      name: health_check
      transport_socket:
        name: envoy.transport_sockets.raw_buffer
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer
    type: EDS
    upstream_bind_config:
      socket_options:
      - int_value: 30000
        level: 6
        name: 18
      source_address:
        address: 0.0.0.0
        port_value: 0
    upstream_connection_options:
      tcp_keepalive:
        keepalive_interval: 10
        keepalive_probes: 3
        keepalive_time: 10
  listeners:
  - address:
      socket_address:
        address: 0.0.0.0
        port_value: 26257
    filter_chains:
    - filters:
      - name: envoy.filters.network.tcp_proxy
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy
          backoff_options:
            base_interval: 0.05s
            max_interval: 0.5s
          cluster: crdb
          idle_timeout: 0s
          max_connect_attempts: 6
          stat_prefix: sql
    name: sql
    tcp_keepalive:
      keepalive_interval: 10
      keepalive_probes: 3
      keepalive_time: 10
