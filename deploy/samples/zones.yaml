# One node in each of the three zones of `make up`. `kubectl crdb create` prints the same for the
# zones of your machines.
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
    - {name: a, region: r1, zone: r1-a, nodes: 1}
    - {name: b, region: r1, zone: r1-b, nodes: 1}
    - {name: c, region: r1, zone: r1-c, nodes: 1}
