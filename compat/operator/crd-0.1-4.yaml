apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: crdbclusters.crdb.dev
spec:
  group: crdb.dev
  names:
    categories:
    - crdb
    kind: CrdbCluster
    plural: crdbclusters
    shortNames:
    - crdb
    singular: crdbcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.nodes.desired
      name: Desired
      type: integer
    - jsonPath: .status.nodes.ready
      name: Ready
      type: integer
    - jsonPath: .status.version.running
      name: Version
      type: string
    - jsonPath: .status.conditions[?(@.type=="Available")].status
      name: Available
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.ranges.underReplicated
      name: UnderRepl
      type: integer
    - jsonPath: .status.operation.type
      name: Op
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.clusterID
      name: ClusterID
      priority: 1
      type: string
    - jsonPath: .status.endpoints.sql
      name: SQL
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A replicated SQL database cluster.
        properties:
          spec:
            description: Desired state of a database cluster.
            properties:
              databases:
                description: Regions of databases and partitions, a short form of replication.zoneConfigs.
                items:
                  description: The regions of a database and of its partitions.
                  properties:
                    name:
                      description: Exact name of the database. The operator waits until it exists; it neither creates nor drops it.
                      maxLength: 128
                      minLength: 1
                      type: string
                    partitions:
                      description: Partitions that have regions of their own.
                      items:
                        description: The regions of a partition.
                        properties:
                          name:
                            description: Exact name of the partition.
                            maxLength: 128
                            minLength: 1
                            type: string
                          regions:
                            description: The only regions that may hold its rows. Leases prefer the first one.
                            items:
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                          table:
                            description: Exact name of the table.
                            maxLength: 128
                            minLength: 1
                            type: string
                        required:
                        - name
                        - regions
                        - table
                        type: object
                      maxItems: 128
                      type: array
                    regions:
                      description: The only regions that may hold its data. Leases prefer the first one.
                      items:
                        type: string
                      maxItems: 16
                      type: array
                  required:
                  - name
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              decommission:
                description: Nodes that leave the cluster, each a place of its pool that stays empty, or is filled anew with replace. Taking an entry back in time keeps the node. `kubectl crdb decommission` writes them.
                items:
                  description: A node that is to leave the cluster.
                  properties:
                    clusterID:
                      description: Id of the cluster that the node belongs to, status.clusterID. An entry for another cluster is ignored, so that a manifest that is used again removes no node of the new cluster.
                      maxLength: 36
                      minLength: 1
                      type: string
                    finalize:
                      default: Automatic
                      description: 'Automatic, or Manual: the node stays, empty, until this is set to Automatic, and can be taken back all the while.'
                      enum:
                      - Automatic
                      - Manual
                      type: string
                    nodeID:
                      description: Id that the database gave the node; it is never given out twice.
                      format: uint32
                      minimum: 1.0
                      type: integer
                    reason:
                      description: Why, for people.
                      maxLength: 256
                      nullable: true
                      type: string
                    replace:
                      default: false
                      description: Adds a new node to the pool first. Without it the place stays empty.
                      type: boolean
                    source:
                      default: Live
                      description: 'Live, or Dead for a node that never returns. A node that is down is not removed as Live: it may come back.'
                      enum:
                      - Live
                      - Dead
                      type: string
                    storeUUID:
                      description: Store of the node. If the node has another one, the entry is ignored.
                      maxLength: 36
                      minLength: 1
                      nullable: true
                      type: string
                  required:
                  - clusterID
                  - nodeID
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - nodeID
                x-kubernetes-list-type: map
              decommissionPolicy:
                default:
                  maxParallel: 1
                  stalledAfterSeconds: 60
                  victimOrder:
                  - Listed
                  - NotReady
                  - Newest
                description: How nodes leave, and which ones leave when a pool shrinks.
                properties:
                  maxParallel:
                    default: 1
                    description: How many nodes of one zone may move their replicas at the same time. Nodes of different zones always take turns. A pool without a zone counts as a zone of its own.
                    format: uint32
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                  stalledAfterSeconds:
                    default: 60
                    description: A node from which no replica has moved for this long is reported as Stalled, and no longer holds up the next node.
                    format: uint32
                    maximum: 86400.0
                    minimum: 60.0
                    type: integer
                  victimOrder:
                    default:
                    - Listed
                    - NotReady
                    - Newest
                    description: Which nodes leave when a pool has too many. The first rule that tells two nodes apart decides; if none does, the newer node leaves.
                    items:
                      description: A reason to choose one node before another when a pool shrinks.
                      enum:
                      - Listed
                      - NotReady
                      - Newest
                      - Oldest
                      type: string
                    maxItems: 4
                    type: array
                type: object
              deletionPolicy:
                default:
                  whenDecommissioned: Retain
                  whenDeleted: Retain
                description: What happens to volumes.
                properties:
                  whenDecommissioned:
                    default: Retain
                    description: When a node has left the cluster for good. Delete concerns nodes that leave while it is set; volumes that were kept before stay.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  whenDeleted:
                    default: Retain
                    description: When this object is deleted. With Delete the object stays until the operator has deleted the volumes of all its nodes, also of those that left earlier.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
              deletionProtection:
                default: true
                description: Whether deleting this object is refused, by the admission policy of the operator's chart.
                type: boolean
              image:
                default:
                  pullPolicy: IfNotPresent
                  repository: crdb-node
                description: Where the image of the nodes comes from.
                properties:
                  digest:
                    description: Digest that wins over the tag, for example sha256:6f0c...
                    maxLength: 160
                    nullable: true
                    pattern: ^sha(256|512):[0-9a-f]{64,128}$
                    type: string
                  pullPolicy:
                    default: IfNotPresent
                    description: When the image is pulled.
                    enum:
                    - IfNotPresent
                    - Always
                    - Never
                    type: string
                  pullSecrets:
                    description: Names of Secrets of this namespace that hold credentials of the registry.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  repository:
                    default: crdb-node
                    description: Repository without tag; the tag is spec.version.
                    maxLength: 255
                    minLength: 1
                    type: string
                type: object
              loadBalancer:
                default:
                  service:
                    externalTrafficPolicy: Cluster
                    loadBalancerSourceRanges: []
                    perZone: false
                    port: 26257
                    type: ClusterIP
                  type: Service
                  zoneAware: true
                description: How clients reach the nodes.
                properties:
                  envoy:
                    description: The proxies of type Envoy.
                    nullable: true
                    properties:
                      drainSeconds:
                        default: 30
                        description: How long a proxy that is being replaced keeps its sessions. Afterwards the nodes end them between transactions, with SQLSTATE 57P01.
                        format: uint32
                        maximum: 86400.0
                        minimum: 5.0
                        type: integer
                      image:
                        description: Full reference of the image; left out, the one that comes with the operator.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      maxConnections:
                        default: 5000
                        description: The most client connections of one proxy.
                        format: uint32
                        maximum: 100000.0
                        minimum: 1.0
                        type: integer
                      proxyProtocol:
                        default: true
                        description: Tells the nodes the address of each client. Turn it off where the network rewrites source addresses between pods; sessions are then cut when a proxy stops.
                        type: boolean
                      replicas:
                        default: 2
                        description: Proxies in each zone.
                        format: uint32
                        maximum: 16.0
                        minimum: 1.0
                        type: integer
                      resources:
                        description: Requests and limits of a proxy's container; left out, requests of 50m and 64Mi.
                        nullable: true
                        properties:
                          limits:
                            additionalProperties:
                              minimum: 0.0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'The most that the container may use, for example memory: 8Gi.'
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              minimum: 0.0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'What is set aside for the container, for example cpu: "2", memory: 8Gi.'
                            maxProperties: 16
                            type: object
                        type: object
                    type: object
                  haproxy:
                    description: The proxies of type HAProxy.
                    nullable: true
                    properties:
                      drainSeconds:
                        default: 30
                        description: How long a proxy that is being replaced keeps its sessions. Afterwards the nodes end them between transactions, with SQLSTATE 57P01.
                        format: uint32
                        maximum: 86400.0
                        minimum: 5.0
                        type: integer
                      image:
                        description: Full reference of the image; left out, the one that comes with the operator.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      maxConnections:
                        default: 5000
                        description: The most client connections of one proxy.
                        format: uint32
                        maximum: 100000.0
                        minimum: 1.0
                        type: integer
                      proxyProtocol:
                        default: true
                        description: Tells the nodes the address of each client. Turn it off where the network rewrites source addresses between pods; sessions are then cut when a proxy stops.
                        type: boolean
                      replicas:
                        default: 2
                        description: Proxies in each zone.
                        format: uint32
                        maximum: 16.0
                        minimum: 1.0
                        type: integer
                      resources:
                        description: Requests and limits of a proxy's container; left out, requests of 50m and 64Mi.
                        nullable: true
                        properties:
                          limits:
                            additionalProperties:
                              minimum: 0.0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'The most that the container may use, for example memory: 8Gi.'
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              minimum: 0.0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'What is set aside for the container, for example cpu: "2", memory: 8Gi.'
                            maxProperties: 16
                            type: object
                        type: object
                    type: object
                  service:
                    default:
                      externalTrafficPolicy: Cluster
                      loadBalancerSourceRanges: []
                      perZone: false
                      port: 26257
                      type: ClusterIP
                    description: The Service for SQL clients. Its address is the same for every type.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the Service.
                        maxProperties: 32
                        type: object
                      externalTrafficPolicy:
                        default: Cluster
                        description: 'Cluster, or Local: only nodes on the machine that took the connection.'
                        enum:
                        - Cluster
                        - Local
                        type: string
                      loadBalancerSourceRanges:
                        default: []
                        description: Addresses that may connect through a Service of type LoadBalancer.
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 64
                        type: array
                      nodePort:
                        description: Port on every machine; left out, Kubernetes chooses one.
                        format: uint16
                        maximum: 65535.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      perZone:
                        default: false
                        description: One more Service of type ClusterIP for each zone, named CLUSTER-sql-ZONE.
                        type: boolean
                      port:
                        default: 26257
                        description: Port for SQL clients.
                        format: uint16
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                      type:
                        default: ClusterIP
                        description: ClusterIP, NodePort or LoadBalancer.
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: 'a Service of type LoadBalancer needs loadBalancerSourceRanges: without TLS anybody who reaches it has all rights'
                      rule: self.type != 'LoadBalancer' || size(self.loadBalancerSourceRanges) > 0
                    - message: loadBalancerSourceRanges belongs to a Service of type LoadBalancer
                      rule: self.type == 'LoadBalancer' || size(self.loadBalancerSourceRanges) == 0
                    - message: nodePort belongs to a Service of type NodePort or LoadBalancer
                      rule: self.type != 'ClusterIP' || !has(self.nodePort)
                    - message: externalTrafficPolicy Local belongs to a Service of type NodePort or LoadBalancer
                      rule: self.type != 'ClusterIP' || self.externalTrafficPolicy == 'Cluster'
                  type:
                    default: Service
                    description: Service, Envoy or HAProxy. It can be changed while the cluster is in use.
                    enum:
                    - Service
                    - Envoy
                    - HAProxy
                    type: string
                  zoneAware:
                    default: true
                    description: Keeps connections in the client's zone while a node there is ready. Turn it off if most clients run in one zone.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: envoy belongs to type Envoy
                  rule: self.type == 'Envoy' || !has(self.envoy)
                - message: haproxy belongs to type HAProxy
                  rule: self.type == 'HAProxy' || !has(self.haproxy)
              maintenance:
                description: Nodes that give their leases and clients away, and stay where they are with their data. They serve again when their entries are taken out, or shortly after the operator is gone. `kubectl crdb drain` writes them.
                items:
                  description: A node that is to serve nobody for a while.
                  properties:
                    clusterID:
                      description: Id of the cluster that the node belongs to, status.clusterID. An entry for another cluster is ignored.
                      maxLength: 36
                      minLength: 1
                      type: string
                    nodeID:
                      description: Id that the database gave the node.
                      format: uint32
                      minimum: 1.0
                      type: integer
                    reason:
                      description: Why, for people.
                      maxLength: 256
                      nullable: true
                      type: string
                  required:
                  - clusterID
                  - nodeID
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - nodeID
                x-kubernetes-list-type: map
              networkPolicy:
                default:
                  enabled: true
                description: Whether the network between pods is restricted.
                properties:
                  enabled:
                    default: true
                    description: Makes a NetworkPolicy that opens the RPC port to the cluster's nodes and the operator only.
                    type: boolean
                type: object
              nodeDefaults:
                default:
                  storage:
                    data:
                      size: 10Gi
                    ephemeral: false
                description: What every pool's nodes have in common.
                properties:
                  extraArgs:
                    description: Flags of `crdb start` added to or taken from those that the operator passes.
                    nullable: true
                    properties:
                      set:
                        description: Flags added or replaced, for example --cache=1GiB.
                        items:
                          maxLength: 512
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-validations:
                        - message: extraArgs.set takes --cache=, --max-sql-memory= and --max-offset= with a number and its unit, and --logtostderr; other flags belong to the operator, or do not exist
                          rule: self.all(a, a.matches('^--((cache|max-sql-memory|max-offset)=[0-9]+([.][0-9]+)?[A-Za-z%]*|logtostderr(=[A-Za-z]+)?)$'))
                      unset:
                        description: Names of flags taken away, for example --cache.
                        items:
                          maxLength: 512
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-validations:
                        - message: extraArgs.unset takes --cache, --max-sql-memory, --max-offset and --logtostderr; other flags belong to the operator, or do not exist
                          rule: self.all(a, a.matches('^--(cache|max-sql-memory|max-offset|logtostderr)$'))
                    type: object
                  hostAntiAffinity:
                    description: 'Whether two nodes may run on one machine: Required, never; Preferred, only when there is no other. Default: Required in profile Production, Preferred in Dev.'
                    enum:
                    - Required
                    - Preferred
                    nullable: true
                    type: string
                  podTemplate:
                    description: Labels, annotations and pod spec merged over what the operator makes. Fields that would give pods more rights than nodes have (host paths, accounts, Secrets, privileges) are refused.
                    nullable: true
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  resources:
                    description: Requests and limits of a node's container. The cache is a quarter of the memory limit.
                    nullable: true
                    properties:
                      limits:
                        additionalProperties:
                          minimum: 0.0
                          nullable: false
                          pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: 'The most that the container may use, for example memory: 8Gi.'
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          minimum: 0.0
                          nullable: false
                          pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: 'What is set aside for the container, for example cpu: "2", memory: 8Gi.'
                        maxProperties: 16
                        type: object
                    type: object
                  storage:
                    default:
                      data:
                        size: 10Gi
                      ephemeral: false
                    description: Where a node keeps its data; fixed once the cluster is initialized.
                    properties:
                      data:
                        default:
                          size: 10Gi
                        description: The volume of the node's store.
                        properties:
                          size:
                            default: 10Gi
                            description: Size asked for, for example 100Gi.
                            minimum: 1.0
                            nullable: false
                            pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          storageClassName:
                            description: Storage class; left out, the default class of the Kubernetes cluster.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        type: object
                      ephemeral:
                        default: false
                        description: 'Keeps the data in the pod instead of on a volume: it is lost with the pod. Profile Dev only.'
                        type: boolean
                    type: object
                  terminationGracePeriodSeconds:
                    description: How long a node may take to stop. It is raised to the sum of the cluster settings server.shutdown.* plus 30 s; less than 60 is refused.
                    format: int64
                    maximum: 86400.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              nodeLoss:
                default:
                  autoReplace: WhenVolumeLost
                  graceSeconds: 600
                description: What happens when a node is lost.
                properties:
                  autoReplace:
                    default: WhenVolumeLost
                    description: Never; WhenVolumeLost, when its data is gone for certain; or Always, also when its machine is gone or does not answer. A new node takes the place of a lost one, whose volume is treated as that of any node that leaves.
                    enum:
                    - Never
                    - WhenVolumeLost
                    - Always
                    type: string
                  graceSeconds:
                    default: 600
                    description: How long the database must not have heard of the node before that.
                    format: uint32
                    maximum: 604800.0
                    minimum: 30.0
                    type: integer
                type: object
              pools:
                description: Groups of nodes in one zone each. A pool can be removed once its nodes is 0.
                items:
                  description: A group of nodes in one zone.
                  properties:
                    name:
                      description: Name of the pool, part of the names of its nodes.
                      maxLength: 20
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    nodeSelector:
                      additionalProperties:
                        type: string
                      description: Labels that machines must have besides.
                      maxProperties: 16
                      type: object
                    nodes:
                      description: Number of places for nodes. Entries of decommission leave places empty. When it is lowered, nodes that are not ready leave first, then the newest.
                      format: uint32
                      maximum: 99.0
                      minimum: 0.0
                      type: integer
                    region:
                      description: Region of the pool, one of topology.regions; the locality tier `region` of its nodes.
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                    resources:
                      description: Requests and limits in place of the common ones.
                      nullable: true
                      properties:
                        limits:
                          additionalProperties:
                            minimum: 0.0
                            nullable: false
                            pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          description: 'The most that the container may use, for example memory: 8Gi.'
                          maxProperties: 16
                          type: object
                        requests:
                          additionalProperties:
                            minimum: 0.0
                            nullable: false
                            pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          description: 'What is set aside for the container, for example cpu: "2", memory: 8Gi.'
                          maxProperties: 16
                          type: object
                      type: object
                    storage:
                      description: Storage in place of the common one; fixed once the cluster is initialized.
                      nullable: true
                      properties:
                        data:
                          default:
                            size: 10Gi
                          description: The volume of the node's store.
                          properties:
                            size:
                              default: 10Gi
                              description: Size asked for, for example 100Gi.
                              minimum: 1.0
                              nullable: false
                              pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            storageClassName:
                              description: Storage class; left out, the default class of the Kubernetes cluster.
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                          type: object
                        ephemeral:
                          default: false
                          description: 'Keeps the data in the pod instead of on a volume: it is lost with the pod. Profile Dev only.'
                          type: boolean
                      type: object
                    zone:
                      description: Zone of the pool, one of its region's zones; the locality tier `zone` of its nodes. They run only on machines with this value of the label topology.kubernetes.io/zone. Left out, any machine will do.
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                  required:
                  - name
                  - nodes
                  type: object
                  x-kubernetes-validations:
                  - message: a pool with a zone needs a region
                    rule: '!has(self.zone) || has(self.region)'
                maxItems: 32
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              profile:
                default: Production
                description: 'How strict the cluster is: Production, or Dev for clusters whose data may be lost. Only Dev is accepted until secure mode exists.'
                enum:
                - Production
                - Dev
                type: string
              reconcile:
                default: Enabled
                description: 'Enabled, or Paused: the operator only observes and writes status.'
                enum:
                - Enabled
                - Paused
                type: string
              replication:
                description: How many replicas data has, and where. The operator undoes what SQL changes in these configurations, and leaves all others alone.
                nullable: true
                properties:
                  default:
                    description: The configuration of RANGE default, which all user data inherits.
                    nullable: true
                    properties:
                      constraints:
                        description: 'Where replicas may be: one entry for all replicas, or entries that each count some.'
                        items:
                          description: Constraints that a replica's node has to meet together.
                          properties:
                            all:
                              description: Tiers that the node must have (+region=eu) or must not have (-zone=eu-1a).
                              items:
                                type: string
                              type: array
                            replicas:
                              description: How many replicas this concerns; every one when absent.
                              format: uint32
                              minimum: 1.0
                              nullable: true
                              type: integer
                          required:
                          - all
                          type: object
                        nullable: true
                        type: array
                      gcTTLSeconds:
                        description: How long overwritten versions are kept.
                        format: int32
                        minimum: 1.0
                        nullable: true
                        type: integer
                      leasePreferences:
                        description: Where the lease should be, the best place first. Each place is a list of constraints.
                        items:
                          items:
                            type: string
                          type: array
                        nullable: true
                        type: array
                      numReplicas:
                        description: Replicas of each range.
                        format: int32
                        minimum: 1.0
                        nullable: true
                        type: integer
                      numVoters:
                        description: How many of the replicas vote; all of them when absent.
                        format: int32
                        minimum: 1.0
                        nullable: true
                        type: integer
                      rangeMaxBytes:
                        description: Size at which a range is split.
                        format: int64
                        nullable: true
                        type: integer
                      rangeMinBytes:
                        description: Least size of a range; set it together with rangeMaxBytes.
                        format: int64
                        nullable: true
                        type: integer
                      takeOver:
                        description: Replaces a configuration that somebody set by SQL. Without this, such a one is left alone.
                        type: boolean
                      voterConstraints:
                        description: Where the voting replicas must be.
                        items:
                          description: Constraints that a replica's node has to meet together.
                          properties:
                            all:
                              description: Tiers that the node must have (+region=eu) or must not have (-zone=eu-1a).
                              items:
                                type: string
                              type: array
                            replicas:
                              description: How many replicas this concerns; every one when absent.
                              format: uint32
                              minimum: 1.0
                              nullable: true
                              type: integer
                          required:
                          - all
                          type: object
                        nullable: true
                        type: array
                    type: object
                  zoneConfigs:
                    description: Configurations of single objects. Removing an entry makes its object inherit again.
                    items:
                      description: The zone configuration of one object.
                      properties:
                        constraints:
                          description: 'Where replicas may be: one entry for all replicas, or entries that each count some.'
                          items:
                            description: Constraints that a replica's node has to meet together.
                            properties:
                              all:
                                description: Tiers that the node must have (+region=eu) or must not have (-zone=eu-1a).
                                items:
                                  type: string
                                type: array
                              replicas:
                                description: How many replicas this concerns; every one when absent.
                                format: uint32
                                minimum: 1.0
                                nullable: true
                                type: integer
                            required:
                            - all
                            type: object
                          nullable: true
                          type: array
                        gcTTLSeconds:
                          description: How long overwritten versions are kept.
                          format: int32
                          minimum: 1.0
                          nullable: true
                          type: integer
                        leasePreferences:
                          description: Where the lease should be, the best place first. Each place is a list of constraints.
                          items:
                            items:
                              type: string
                            type: array
                          nullable: true
                          type: array
                        numReplicas:
                          description: Replicas of each range.
                          format: int32
                          minimum: 1.0
                          nullable: true
                          type: integer
                        numVoters:
                          description: How many of the replicas vote; all of them when absent.
                          format: int32
                          minimum: 1.0
                          nullable: true
                          type: integer
                        rangeMaxBytes:
                          description: Size at which a range is split.
                          format: int64
                          nullable: true
                          type: integer
                        rangeMinBytes:
                          description: Least size of a range; set it together with rangeMaxBytes.
                          format: int64
                          nullable: true
                          type: integer
                        takeOver:
                          description: Replaces a configuration that somebody set by SQL. Without this, such a one is left alone.
                          type: boolean
                        target:
                          description: 'The object, as in SQL: RANGE meta, DATABASE shop, TABLE shop.users, INDEX shop.users@users_pkey, or PARTITION eu OF TABLE shop.users.'
                          maxLength: 512
                          minLength: 1
                          type: string
                        voterConstraints:
                          description: Where the voting replicas must be.
                          items:
                            description: Constraints that a replica's node has to meet together.
                            properties:
                              all:
                                description: Tiers that the node must have (+region=eu) or must not have (-zone=eu-1a).
                                items:
                                  type: string
                                type: array
                              replicas:
                                description: How many replicas this concerns; every one when absent.
                                format: uint32
                                minimum: 1.0
                                nullable: true
                                type: integer
                            required:
                            - all
                            type: object
                          nullable: true
                          type: array
                      required:
                      - target
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - target
                    x-kubernetes-list-type: map
                  zoneReplicas:
                    additionalProperties:
                      format: uint8
                      maximum: 255.0
                      minimum: 0.0
                      type: integer
                    description: 'Replicas of each range by zone, such as {us-east-1a: 2, us-east-1b: 2, us-east-1c: 1}. Their sum is the number of replicas, unless default.numReplicas asks for more.'
                    maxProperties: 32
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'zoneReplicas stands for default.constraints: set only one of them'
                  rule: '!has(self.zoneReplicas) || !has(self.default) || !has(self.default.constraints)'
              tls:
                description: How connections are protected. Required, and without a default.
                properties:
                  mode:
                    description: 'Source of the certificates. Only Disabled is accepted until secure mode exists: traffic is not encrypted and nobody is authenticated.'
                    enum:
                    - OperatorCA
                    - CertManager
                    - UserProvided
                    - Disabled
                    type: string
                    x-kubernetes-validations:
                    - message: 'only tls.mode Disabled is accepted: secure mode comes with a later version'
                      rule: self == 'Disabled'
                required:
                - mode
                type: object
              topology:
                description: Regions and zones that pools may name.
                nullable: true
                properties:
                  regions:
                    description: Regions. Where spec.replication declares the default without lease preferences, leases prefer the regions in this order.
                    items:
                      description: A region and its zones.
                      properties:
                        name:
                          description: Name of the region, the value of the locality tier `region`.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        zones:
                          default: []
                          description: Zones, named as the label topology.kubernetes.io/zone of the machines names them.
                          items:
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                            type: string
                          maxItems: 16
                          type: array
                          x-kubernetes-list-type: set
                      required:
                      - name
                      type: object
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                required:
                - regions
                type: object
              upgrade:
                default: {}
                description: How changes reach nodes that run.
                properties:
                  restartRequest:
                    description: Any new text restarts every node once, one after the other, each when all ranges have their replicas again. A changed pod template reaches nodes in this way, or when their pods are replaced for other reasons. `kubectl crdb restart` writes it.
                    maxLength: 63
                    type: string
                type: object
              version:
                description: Version of the nodes, for example v0.1.0. It is the tag of the image.
                maxLength: 64
                minLength: 2
                pattern: ^v[0-9]+\.[0-9]+\.[0-9]+([-.][0-9A-Za-z.-]+)?$
                type: string
            required:
            - pools
            - tls
            - version
            type: object
            x-kubernetes-validations:
            - fieldPath: .profile
              message: 'only profile Dev is accepted: Production needs secure mode, which comes with a later version'
              rule: self.profile == 'Dev'
            - message: every pool's region must be listed in topology.regions
              rule: '!has(self.topology) ? self.pools.all(p, !has(p.region)) : self.pools.all(p, !has(p.region) || self.topology.regions.exists(r, r.name == p.region))'
            - message: every pool's zone must be listed in the zones of its region in topology.regions
              rule: '!has(self.topology) || self.pools.all(p, !has(p.region) || !has(p.zone) || self.topology.regions.all(r, r.name != p.region || p.zone in r.zones))'
            - message: 'a pool can be removed once its nodes is 0: set that first'
              rule: oldSelf.pools.all(o, o.nodes == 0 || self.pools.exists(p, p.name == o.name))
            - message: 'a cluster needs at least one node: pools[].nodes of one pool must be above 0'
              rule: self.pools.exists(p, p.nodes > 0)
            - message: 'region and zone of a pool are immutable: make a new pool'
              rule: oldSelf.pools.all(o, self.pools.all(p, p.name != o.name || (has(p.region) == has(o.region) && has(p.zone) == has(o.zone) && (!has(o.region) || p.region == o.region) && (!has(o.zone) || p.zone == o.zone))))
          status:
            description: Observed state of a database cluster.
            nullable: true
            properties:
              clusterID:
                description: Id of the cluster, chosen once before the first node is initialized.
                nullable: true
                type: string
              conditions:
                description: What holds and what does not, with reasons.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: Where clients connect.
                nullable: true
                properties:
                  external:
                    description: Address of the cloud's load balancer, if there is one.
                    nullable: true
                    type: string
                  http:
                    description: Host and port for HTTP within the Kubernetes cluster.
                    type: string
                  sql:
                    description: Host and port for SQL within the Kubernetes cluster.
                    type: string
                required:
                - http
                - sql
                type: object
              loadBalancer:
                description: What stands between clients and nodes.
                nullable: true
                properties:
                  drainingProxies:
                    description: Proxies that get no new connections and wait for their sessions to end.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  nodeDrainSeconds:
                    description: The longest drain of a node, by the cluster settings as they were last read.
                    format: uint32
                    minimum: 0.0
                    nullable: true
                    type: integer
                  serving:
                    description: What new connections go through. It differs from the spec until that type is ready.
                    enum:
                    - Service
                    - Envoy
                    - HAProxy
                    type: string
                  zones:
                    description: The zones that have nodes.
                    items:
                      description: What serves the clients of one zone.
                      properties:
                        name:
                          description: The zone; for pools without one their region, or `default`.
                          type: string
                        readyNodes:
                          description: Nodes that take connections.
                          format: uint32
                          minimum: 0.0
                          type: integer
                        readyProxies:
                          description: Proxies of the declared type that take connections.
                          format: uint32
                          minimum: 0.0
                          type: integer
                        sql:
                          description: Host and port of the zone's own Service, with spec.loadBalancer.service.perZone.
                          nullable: true
                          type: string
                      required:
                      - name
                      - readyNodes
                      - readyProxies
                      type: object
                    maxItems: 64
                    type: array
                required:
                - drainingProxies
                - serving
                type: object
              nodeRows:
                description: State of each node that the database knows, those that left included; at most 100 of them.
                items:
                  description: State of a node.
                  properties:
                    decommission:
                      description: How far the node is on its way out; absent when it stays, and once nothing is left to do.
                      nullable: true
                      properties:
                        blockers:
                          description: What is in the way.
                          items:
                            type: string
                          maxItems: 5
                          type: array
                        bytesPerSecond:
                          default: 0
                          description: Bytes that leave the node each second; 0 while that is not known.
                          format: uint64
                          minimum: 0.0
                          type: integer
                        declared:
                          default: false
                          description: Whether the spec had it leave, and not somebody who asked the database itself. Such a node stays when the spec does not ask for it any more.
                          type: boolean
                        etaSeconds:
                          default: 0
                          description: Seconds until the node is empty at that rate; 0 while that is not known.
                          format: uint64
                          minimum: 0.0
                          type: integer
                        lost:
                          description: Whether it was given up as lost. It leaves then, also if it returns meanwhile.
                          type: boolean
                        message:
                          default: ''
                          description: The same in words, with what it waits for.
                          type: string
                        remainingReplicas:
                          default: 0
                          description: Replicas that are still there; refreshed at intervals.
                          format: uint64
                          minimum: 0.0
                          type: integer
                        stalledSince:
                          description: Since when nothing has moved, if that is long.
                          format: date-time
                          nullable: true
                          type: string
                        startReplicas:
                          default: 0
                          description: Replicas on the node when it began to leave.
                          format: uint64
                          minimum: 0.0
                          type: integer
                        state:
                          description: What happens to it now.
                          enum:
                          - Blocked
                          - Stalled
                          - AwaitingFinalize
                          - DrainingLeases
                          - MovingReplicas
                          - RemovingSlot
                          - Preflight
                          type: string
                      required:
                      - state
                      type: object
                    draining:
                      default: false
                      description: Whether the node is draining.
                      type: boolean
                    k8sNode:
                      description: Machine that the pod runs on.
                      nullable: true
                      type: string
                    leases:
                      default: 0
                      description: Leases held by the node; refreshed at intervals.
                      format: uint64
                      minimum: 0.0
                      type: integer
                    liveness:
                      description: Whether the database sees the node alive.
                      enum:
                      - Live
                      - Suspect
                      - Dead
                      - Unknown
                      type: string
                    maintenance:
                      description: Whether spec.maintenance had it drain.
                      type: boolean
                    membership:
                      description: Membership of a node in the database.
                      enum:
                      - Active
                      - Decommissioning
                      - Decommissioned
                      nullable: true
                      type: string
                    name:
                      description: Name of the slot. A node whose slot another one has since has its id behind it, as in prod-a-1.n1.
                      type: string
                    nodeID:
                      description: Id that the database gave the node; absent before it joined.
                      format: uint32
                      minimum: 0.0
                      nullable: true
                      type: integer
                    pod:
                      description: Name of the pod.
                      type: string
                    pool:
                      description: Pool of the slot.
                      type: string
                    ranges:
                      default: 0
                      description: Replicas on the node; refreshed at intervals.
                      format: uint64
                      minimum: 0.0
                      type: integer
                    ready:
                      description: Whether the pod is Ready.
                      type: boolean
                    region:
                      description: Region of the pool.
                      nullable: true
                      type: string
                    removal:
                      description: Whether the node could leave, as the database said at most 30 s ago.
                      nullable: true
                      properties:
                        messages:
                          description: Warnings, or what is in the way.
                          items:
                            type: string
                          maxItems: 5
                          type: array
                        verdict:
                          description: The short answer.
                          enum:
                          - Ready
                          - Degraded
                          - Refused
                          type: string
                      required:
                      - verdict
                      type: object
                    storeUUID:
                      description: UUID of the node's store.
                      nullable: true
                      type: string
                    usedBytes:
                      default: 0
                      description: Bytes used on the node's disk, in steps of 64 MiB; refreshed at intervals.
                      format: uint64
                      minimum: 0.0
                      type: integer
                    version:
                      description: Version that the node runs.
                      nullable: true
                      type: string
                    zone:
                      description: Zone of the pool.
                      nullable: true
                      type: string
                  required:
                  - liveness
                  - name
                  - pod
                  - pool
                  - ready
                  type: object
                maxItems: 100
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              nodes:
                description: Numbers of nodes.
                nullable: true
                properties:
                  desired:
                    description: Nodes that the pools ask for, without the places that entries of decommission leave empty.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  live:
                    description: Nodes that the database sees alive.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  ready:
                    description: Nodes whose pods are Ready, without those that are to leave.
                    format: uint32
                    minimum: 0.0
                    type: integer
                required:
                - desired
                - live
                - ready
                type: object
              observedGeneration:
                description: Generation of the spec that this status speaks of.
                format: int64
                nullable: true
                type: integer
              observedTime:
                description: When the operator wrote this status. It does so about every five minutes even if nothing changes, so a much older status is no longer looked after.
                format: date-time
                nullable: true
                type: string
              operation:
                description: The one disruptive step under way, written before it is done.
                nullable: true
                properties:
                  nodeID:
                    description: Node that it concerns, when it changes the membership of one.
                    format: uint32
                    minimum: 0.0
                    nullable: true
                    type: integer
                  podUID:
                    description: Pod of the slot when the step was chosen.
                    nullable: true
                    type: string
                  slot:
                    description: Name of the slot it is done to.
                    type: string
                  startTime:
                    description: When the step was chosen.
                    format: date-time
                    type: string
                  storeUUID:
                    description: Store of the slot when the step was chosen.
                    nullable: true
                    type: string
                  type:
                    description: What is done.
                    enum:
                    - Bootstrap
                    - ReplacePod
                    - RestartPod
                    - Drain
                    - Undrain
                    - Decommission
                    - Recommission
                    - RemoveSlot
                    - DeleteVolume
                    - ReplaceClaim
                    type: string
                required:
                - slot
                - startTime
                - type
                type: object
              pools:
                description: State of each pool.
                items:
                  description: State of a pool.
                  properties:
                    desired:
                      description: Nodes that the pool asks for, without the places that entries of decommission leave empty.
                      format: uint32
                      minimum: 0.0
                      type: integer
                    lastSlot:
                      description: Highest slot number ever given out.
                      format: uint32
                      minimum: 0.0
                      type: integer
                    name:
                      description: Name of the pool.
                      type: string
                    ready:
                      description: Nodes whose pods are Ready, without those that are to leave.
                      format: uint32
                      minimum: 0.0
                      type: integer
                    zone:
                      description: Zone of the pool.
                      nullable: true
                      type: string
                  required:
                  - desired
                  - lastSlot
                  - name
                  - ready
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              ranges:
                description: Numbers of ranges; absent while no node answers.
                nullable: true
                properties:
                  constraintViolations:
                    description: Ranges with a replica in a place that the zone configs do not allow.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  total:
                    description: All ranges.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  unavailable:
                    description: Ranges without a quorum.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  underReplicated:
                    description: Ranges with fewer live replicas than wanted.
                    format: uint64
                    minimum: 0.0
                    type: integer
                required:
                - constraintViolations
                - total
                - unavailable
                - underReplicated
                type: object
              version:
                description: Versions that run.
                nullable: true
                properties:
                  active:
                    description: Version of the cluster, that every node supports.
                    nullable: true
                    type: string
                  running:
                    description: Version of the running nodes, the lowest when they differ.
                    nullable: true
                    type: string
                  target:
                    description: Version that the spec asks for.
                    type: string
                required:
                - target
                type: object
              zoneConfigs:
                description: State of each zone configuration, those that need attention first; at most 256 of them.
                items:
                  description: State of a zone configuration that is declared, or that somebody set by SQL.
                  properties:
                    appliedTime:
                      description: When this configuration, or one that it inherits from, changed last.
                      format: date-time
                      nullable: true
                      type: string
                    live:
                      additionalProperties:
                        type: string
                      description: The fields that the object has in the database, by their names in the spec.
                      type: object
                    message:
                      description: Why it does not.
                      type: string
                    rangesToGo:
                      description: Ranges that still have to split or to move replicas; absent until that is measured.
                      format: uint64
                      minimum: 0.0
                      nullable: true
                      type: integer
                    state:
                      description: Whether the database has the declared configuration.
                      enum:
                      - Rejected
                      - UserManaged
                      - Pending
                      - TargetMissing
                      - Applied
                      - Undeclared
                      type: string
                    target:
                      description: The object, as in SQL.
                      type: string
                    underReplicated:
                      default: 0
                      description: Ranges that lack replicas.
                      format: uint64
                      minimum: 0.0
                      type: integer
                    unsatisfiable:
                      description: Why the nodes of the cluster cannot satisfy the configuration.
                      type: string
                    violations:
                      description: The constraints that ranges violate now.
                      items:
                        type: string
                      type: array
                  required:
                  - state
                  - target
                  type: object
                maxItems: 256
                type: array
            type: object
        required:
        - spec
        title: CrdbCluster
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be no longer than 24 characters: names of the nodes are made from it'
          rule: size(self.metadata.name) <= 24
        - message: metadata.name must start with a letter and hold only lower case letters, digits and '-'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'spec.version of an initialized cluster cannot be changed: upgrades come with a later version of the operator'
          rule: self.spec.version == oldSelf.spec.version || !has(oldSelf.status) || !has(oldSelf.status.conditions) || !oldSelf.status.conditions.exists(c, c.type == 'Initialized' && c.status == 'True')
        - message: 'spec.image of an initialized cluster cannot be changed: upgrades come with a later version of the operator'
          rule: self.spec.image == oldSelf.spec.image || !has(oldSelf.status) || !has(oldSelf.status.conditions) || !oldSelf.status.conditions.exists(c, c.type == 'Initialized' && c.status == 'True')
        - message: 'storage of an initialized cluster cannot be changed: resizing comes with a later version of the operator'
          rule: (self.spec.nodeDefaults.storage == oldSelf.spec.nodeDefaults.storage && oldSelf.spec.pools.all(o, self.spec.pools.all(p, p.name != o.name || (has(p.storage) == has(o.storage) && (!has(o.storage) || p.storage == o.storage))))) || !has(oldSelf.status) || !has(oldSelf.status.conditions) || !oldSelf.status.conditions.exists(c, c.type == 'Initialized' && c.status == 'True')
    served: true
    storage: true
    subresources:
      status: {}
