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
# Secrets with credentials of the registry: [{name: ...}].
imagePullSecrets: []

# One process works at a time; more than one shortens the gap when its machine is lost.
replicas: 1

# Namespaces to work in. Empty: all, by a ClusterRole; otherwise a Role in each of them.
watchNamespaces: []

log:
  # Such as info, or crdb_operator=debug,kube=warn.
  filter: info
  json: true

resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}

# An admission policy that refuses to delete clusters with spec.deletionProtection, and volume
# claims of clusters, unless they carry the label crdb.dev/release=true.
deletionProtection:
  enabled: true

serviceAccount:
  annotations: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# The Helm test makes a one-node cluster, runs SQL on it and removes it: in the release's namespace, or
# in the first of watchNamespaces when that is not among them.
test:
  node:
    repository: crdb-node
    # Version of the node, the tag of its image; empty: the chart's appVersion.
    version: ""
    pullPolicy: IfNotPresent
  # Longest time for each part; `helm test` itself waits 5 minutes unless told otherwise.
  timeoutSeconds: 180
