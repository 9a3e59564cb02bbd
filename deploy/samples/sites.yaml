# The first site of `make up SITES=3`. It starts as an ordinary cluster with TLS; `kubectl crdb site
# add` makes it the site us, and copies it to the Kubernetes clusters of eu and ap.
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: crdb
spec:
  version: v0.2.0
  profile: Dev
  tls:
    mode: OperatorCA
  topology:
    regions:
      - {name: us, zones: [us-a]}
      - {name: eu, zones: [eu-a]}
      - {name: ap, zones: [ap-a]}
  nodeDefaults:
    hostAntiAffinity: Preferred
    # Without a request, the control planes on the same machine starve the nodes.
    resources:
      requests: {cpu: 250m}
    storage:
      data:
        size: 2Gi
  pools:
    - {name: us, region: us, zone: us-a, nodes: 1}
