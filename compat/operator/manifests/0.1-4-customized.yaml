# Sets every field that a pod's revision depends on.
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: customized
spec:
  version: v0.1.0
  image: {repository: example.com/crdb-node, pullPolicy: Always, pullSecrets: [pull]}
  profile: Dev
  tls: {mode: Disabled}
  topology:
    regions: [{name: r1, zones: [r1-a]}]
  nodeDefaults:
    hostAntiAffinity: Required
    terminationGracePeriodSeconds: 120
    resources: {requests: {cpu: "1"}, limits: {memory: 2Gi}}
    extraArgs: {set: [--cache=1GiB]}
    podTemplate:
      metadata: {labels: {team: shop}}
      spec:
        affinity:
          nodeAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms:
                - matchExpressions: [{key: lifecycle, operator: NotIn, values: [spot]}]
  pools:
    - {name: a, region: r1, zone: r1-a, nodes: 2, nodeSelector: {disk: ssd}}
    - {name: b, region: r1, nodes: 1, resources: {limits: {memory: 4Gi}}, storage: {ephemeral: true}}
  networkPolicy: {enabled: false}
  loadBalancer:
    service: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8]}
