# The smallest cluster: three nodes anywhere, on volumes of the default storage class.
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: minimal
spec:
  version: v0.2.0
  profile: Dev
  tls:
    mode: Disabled
  pools:
    - name: default
      nodes: 3
