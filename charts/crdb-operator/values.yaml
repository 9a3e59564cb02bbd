# The registry, with an optional path, of the operator, node and proxy images, such as
# registry.example.com/crdb. It is put before every repository whose name has no slash.
registry: ""
image:
  # Repository of the operator's image.
  repository: crdb-operator
  # Tag of the image; empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# Repositories of the images for spec.loadBalancer.type Envoy and HAProxy; the tag is the operator's.
proxyRepositories:
  envoy: crdb-envoy
  haproxy: crdb-haproxy
# Secrets with credentials of the registry: [{name: ...}]. Each cluster names those of its own
# namespace, in spec.image.pullSecrets.
imagePullSecrets: []

# Operator pods, spread over zones and machines. One is the leader, and another takes over about ten
# seconds after its machine is lost.
replicas: 2

# Namespaces to watch, each with its own Role. Empty: all namespaces, with a ClusterRole.
watchNamespaces: []

rbac:
  # Lets the operator read Nodes, to verify that each pod runs in its zone, and StorageClasses, for
  # their reclaim policy. Unset: yes, unless the release has no other cluster-wide object
  # (watchNamespaces is set and deletionProtection is off).
  readNodes:
  # Groups that may read the operator's Lease, by which `kubectl crdb` notices within seconds that a
  # status is stale. For users without that right it takes twelve minutes.
  leaseReaderGroups: []

log:
  # The log filter, such as info, or crdb_operator=debug,kube=warn.
  filter: info
  json: true

resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}

# An admission policy that refuses to delete clusters with spec.deletionProtection, and the volume
# claims and CAs of clusters, unless they carry the label crdb.dev/release=true.
deletionProtection:
  enabled: true

# The shared resources that clusters may use. An entry is NAME, or NAMESPACE:NAME for one namespace.
# "*" is any name that Kubernetes does not reserve for itself, and "**" any name. A running cluster
# keeps what it already uses. See docs/operate/operator.md#what-a-cluster-may-use.
allowed:
  # Priority classes in podTemplate. Reserved: system-*.
  priorityClasses: ["*"]
  # Keys of tolerations in podTemplate. Reserved: no key, CriticalAddonsOnly, and *.kubernetes.io/*.
  tolerations: ["*"]
  # Schedulers in podTemplate, besides the default one.
  schedulers: ["*"]
  # Keys of annotations in podTemplate. Reserved: those that turn AppArmor off.
  annotations: ["*"]
  # Issuers besides the Issuers of a cluster's own namespace, such as db:ClusterIssuer/company, or
  # KIND.GROUP/NAME for an external one. Whoever may use one gets its certificates for any name.
  issuers: []

# A NetworkPolicy for the operator's pods, needed if their namespace denies traffic by default. It
# allows metrics in, and connections to the API server and the database nodes out.
networkPolicy:
  enabled: false
  apiServerPorts: [443, 6443]

# The DNS name in the URI crdb://DOMAIN/NAMESPACE/CLUSTER that binds certificates to a cluster.
# Kubernetes clusters that share a CA need different ones. Empty: cluster.local.
trustDomain: ""

# Leaves the user and group ids of database pods to the platform. Unset: true on OpenShift.
assignedUserIDs:

# Additional arguments and environment variables of the operator; see `crdb-operator run --help`.
extraArgs: []
extraEnv: []

serviceAccount:
  annotations: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# `helm test` creates a one-node cluster, runs SQL on it and deletes it. It uses the release's namespace
# if that is watched, and otherwise the first of watchNamespaces.
test:
  node:
    repository: crdb-node
    # Version of the node, the tag of its image; empty: the chart's appVersion.
    version: ""
    pullPolicy: IfNotPresent
  # The timeout of each step. `helm test` has its own timeout, 5 minutes by default.
  timeoutSeconds: 180

# Objects for the Prometheus Operator, whose CRDs must be installed, and for Grafana. They cover the
# clusters of all watched namespaces. See docs/operate/monitoring.md.
monitoring:
  enabled: false
  # The namespace of these objects; empty: the release's.
  namespace: ""
  # Additional labels of the PodMonitors and the PrometheusRule, by which a Prometheus selects them.
  labels: {}
  # The namespaces whose clusters are scraped and alerted on. Empty: the watched ones.
  clusterNamespaces: []
  podMonitors:
    enabled: true
    # The scrape interval, such as 30s; empty: that of Prometheus. The rules need at most 2m.
    interval: ""
    # The tlsConfig for secure nodes. Empty: their certificates are not verified, because each
    # cluster has its own CA. Prometheus sends no credentials.
    nodeTLSConfig: {}
    # Additional relabelings of the targets and of the samples, in all three PodMonitors.
    relabelings: []
    metricRelabelings: []
  rules:
    enabled: true
    # The address of your copy of docs/operate/troubleshooting.md. Each alert appends its anchor.
    # Empty: alerts give that path.
    runbookURL: ""
    # Additional labels of every alert.
    alertLabels: {}
    # The names of alerts to leave out.
    disabled: []
    # Changes of expr, for, labels or annotations by alert, such as {CrdbNodeDown: {for: 10m}}.
    overrides: {}
  dashboards:
    enabled: true
    # Additional labels and annotations of the ConfigMaps, by which Grafana's sidecar finds and
    # files them.
    labels: {grafana_dashboard: "1"}
    annotations: {}
