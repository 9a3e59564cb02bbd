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
  # Lets the operator read Nodes, to verify that each pod runs in its zone. Unset: yes, unless the
  # release has no other cluster-wide object (watchNamespaces is set and deletionProtection is off).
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

# An admission policy that refuses to delete clusters with spec.deletionProtection, and volume
# claims of clusters, unless they carry the label crdb.dev/release=true.
deletionProtection:
  enabled: true

# A NetworkPolicy for the operator's pods, needed if their namespace denies traffic by default. It
# allows metrics in, and connections to the API server and the database nodes out.
networkPolicy:
  enabled: false
  apiServerPorts: [443, 6443]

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
