# Six nodes in three zones behind Envoy. For HAProxy, write `type: HAProxy` and `haproxy:`.
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: crdb
spec:
  version: v0.2.0
  profile: Dev
  tls:
    mode: Disabled
  topology:
    regions:
      - name: r1
        zones: [r1-a, r1-b, r1-c]
  nodeDefaults:
    hostAntiAffinity: Preferred
    storage:
      data:
        size: 2Gi
  pools:
    - {name: a, region: r1, zone: r1-a, nodes: 2}
    - {name: b, region: r1, zone: r1-b, nodes: 2}
    - {name: c, region: r1, zone: r1-c, nodes: 2}
  loadBalancer:
    type: Envoy
    envoy:
      replicas: 2
      maxConnections: 5000
      drainSeconds: 30
    service:
      perZone: true
