# Three nodes on any Kubernetes cluster with a default storage class. They spread over zones where
# they can, but are not pinned: `kubectl crdb create` prints a manifest with a pool for each zone.
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: crdb
spec:
  version: v0.2.0
  profile: Dev
  tls:
    mode: Disabled
  # Without TLS, whoever connects is root. This admits only the pods of the same namespace.
  networkPolicy:
    allowedSources:
      - podSelector: {}
  nodeDefaults:
    resources:
      requests: {cpu: 100m, memory: 512Mi}
      limits: {cpu: "1", memory: 1Gi}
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
