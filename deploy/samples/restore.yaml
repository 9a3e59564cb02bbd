# The cluster of production.yaml, starting from the newest backup of backup.yaml. It serves no clients
# until that is restored. The Secret of backup.yaml must exist.
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: crdb
spec:
  version: v0.2.0
  profile: Production
  tls:
    mode: OperatorCA
  networkPolicy:
    allowedSources:
      - podSelector: {}    # the pods of this namespace
  nodeDefaults:
    resources:
      requests: {cpu: "2", memory: 8Gi}
      limits: {memory: 8Gi}
    storage:
      data:
        size: 100Gi
    podTemplate:
      spec:
        topologySpreadConstraints:
          - topologyKey: topology.kubernetes.io/zone
            maxSkew: 1
            whenUnsatisfiable: ScheduleAnyway
            labelSelector:
              matchLabels: {crdb.dev/cluster: crdb, app.kubernetes.io/component: node}
  pools:
    - {name: a, nodes: 3}
  databases:
    - {name: app, create: true, owner: app, dialect: postgresql}
  restore:
    storage:
      url: s3://my-bucket/backups?AWS_REGION=eu-west-1
      secretName: backups
      encrypted: true
