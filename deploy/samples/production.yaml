# A secure cluster that survives the loss of a machine. It needs three machines with 2 free CPUs and
# 8 GiB each, and a default storage class. To survive the loss of a zone, give each zone a pool, as
# zones.yaml does. user.yaml declares the owner of the database.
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
