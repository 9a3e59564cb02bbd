overload_manager:
  resource_monitors:
  - name: envoy.resource_monitors.global_downstream_max_connections
    typed_config:
      '@type': type.googleapis.com/envoy.extensions.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig
      max_active_downstream_connections: 4096
static_resources:
  clusters:
  - circuit_breakers:
      thresholds:
      - max_connections: 4096
        max_pending_requests: 4096
        max_requests: 4096
    common_lb_config:
      healthy_panic_threshold:
        value: 0
      update_merge_window: 0s
    connect_timeout: 1s
    dns_lookup_family: V4_PREFERRED
    health_checks:
    - healthy_threshold: 1
      http_health_check:
        path: /health?ready=1
      interval: 0.5s
      no_traffic_interval: 0.5s
      timeout: 1s
      unhealthy_threshold: 2
    load_assignment:
      cluster_name: crdb
      endpoints:
      - lb_endpoints:
        - endpoint:
            address:
              socket_address:
                address: localhost
                port_value: 26257
            health_check_config:
              port_value: 8080
            hostname: west-a
        - endpoint:
            address:
              socket_address:
                address: 10.0.0.2
                port_value: 26257
            health_check_config:
              port_value: 8080
            hostname: east-b
        - endpoint:
            address:
              socket_address:
                address: fd00::3
                port_value: 26257
            health_check_config:
              port_value: 8080
            hostname: east-a
    name: crdb
    outlier_detection:
      base_ejection_time: 3s
      consecutive_local_origin_failure: 1
      interval: 1s
      max_ejection_percent: 100
      max_ejection_time: 3s
      split_external_local_origin_errors: true
    type: STRICT_DNS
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
