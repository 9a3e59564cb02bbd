resources:
- '@type': type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment
  cluster_name: crdb
  endpoints:
  - lb_endpoints:
    - endpoint:
        address:
          socket_address:
            address: 10.0.0.3
            port_value: 26257
        health_check_config:
          port_value: 8080
        hostname: east-a
    priority: 0
  - lb_endpoints:
    - endpoint:
        address:
          socket_address:
            address: 10.0.0.2
            port_value: 26257
        health_check_config:
          port_value: 8080
        hostname: east-b
    priority: 1
  - lb_endpoints:
    - endpoint:
        address:
          socket_address:
            address: 10.0.0.1
            port_value: 26257
        health_check_config:
          port_value: 8080
        hostname: west-a
    priority: 2
  policy:
    overprovisioning_factor: 100000
