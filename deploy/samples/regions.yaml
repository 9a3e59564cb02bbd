# Two regions. The rows of partition eu never leave Europe; all other data has replicas in both.
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: global
spec:
  version: v0.2.0
  profile: Dev
  tls:
    mode: Disabled
  topology:
    regions:
      - {name: us-east, zones: [us-east-1a, us-east-1b]}
      - {name: eu-west, zones: [eu-west-1a]}
  pools:
    - {name: east-a, region: us-east, zone: us-east-1a, nodes: 2}
    - {name: east-b, region: us-east, zone: us-east-1b, nodes: 2}
    - {name: eu-a, region: eu-west, zone: eu-west-1a, nodes: 3}
  replication:
    zoneReplicas: {us-east-1a: 1, us-east-1b: 1, eu-west-1a: 1}
    zoneConfigs:
      - {target: TABLE shop.sessions, gcTTLSeconds: 600}
  databases:
    - name: shop
      partitions:
        - {table: users, name: eu, regions: [eu-west]}
        - {table: users, name: us, regions: [us-east]}
