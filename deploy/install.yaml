# Everything of both charts with their default values, for kubectl apply --server-side.
# Made by `cargo xtask manifests`.
---
apiVersion: v1
kind: Namespace
metadata:
  name: crdb-operator
---
# Source: crdb-operator-crds/templates/crdbbackups.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: crdbbackups.crdb.dev
spec:
  group: crdb.dev
  names:
    categories:
    - crdb
    kind: CrdbBackup
    plural: crdbbackups
    singular: crdbbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    - jsonPath: .status.percent
      name: Percent
      type: integer
    - jsonPath: .status.backup.incremental
      name: Incremental
      type: boolean
    - jsonPath: .status.backup.bytes
      name: Bytes
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.backup.chain
      name: Chain
      priority: 1
      type: string
    - jsonPath: .status.jobID
      name: Job
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One backup of a CrdbCluster. Deleting it cancels a running job,
          and deletes no file.
        properties:
          spec:
            description: One backup of a whole cluster.
            properties:
              cluster:
                description: Name of the CrdbCluster, which must be in the same namespace.
                maxLength: 24
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              deadlineSeconds:
                default: 14400
                description: The time after which the backup is cancelled, counted
                  from the creation of this object.
                format: uint32
                maximum: 2592000
                minimum: 1
                type: integer
              incremental:
                description: Appends to the chain that ends last, or for a backup
                  of a schedule to that schedule's. If this cluster cannot continue
                  it, the backup is a full one.
                type: boolean
              protectSeconds:
                default: 0
                description: The longest time for which the versions that the next
                  incremental backup needs are kept from garbage collection.
                format: uint32
                maximum: 31536000
                minimum: 0
                type: integer
              revisionHistory:
                default: true
                description: Includes all versions of the rows, so that any time can
                  be restored.
                type: boolean
              storage:
                description: The storage of the backup.
                properties:
                  directory:
                    description: The directory below each URL, or . for none. If omitted,
                      NAMESPACE/CLUSTER, so that clusters can share a URL and a recreated
                      cluster finds the backups of its predecessor.
                    maxLength: 255
                    nullable: true
                    pattern: ^(\.|[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*)$
                    type: string
                  encrypted:
                    description: Encrypts the backups with the entry passphrase of
                      the Secret.
                    type: boolean
                  regions:
                    description: The regions whose rows have a destination of their
                      own.
                    items:
                      description: The destination of one region's rows.
                      properties:
                        name:
                          description: Name of the region, the value of the locality
                            tier `region`.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        secretName:
                          description: The Secret with the credentials of this destination.
                            If omitted, that of the storage.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          type: string
                        url:
                          description: The bucket and path, written like the URL of
                            the storage.
                          maxLength: 1024
                          pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                          type: string
                          x-kubernetes-validations:
                          - message: credentials belong in the Secret of secretName
                            rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                      required:
                      - name
                      - url
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  secretName:
                    description: The Secret with the credentials and the passphrase.
                      It must list the name of the cluster in its annotation crdb.dev/backup-for.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  url:
                    description: The bucket and path, as s3://BUCKET/PATH, gs://BUCKET/PATH
                      or azure://CONTAINER/PATH. It may have parameters such as AWS_ENDPOINT
                      and AWS_REGION, and AUTH=implicit for a workload identity, but
                      no credentials.
                    maxLength: 1024
                    pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                    type: string
                    x-kubernetes-validations:
                    - message: credentials belong in the Secret of secretName
                      rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                required:
                - url
                type: object
                x-kubernetes-validations:
                - message: encrypted needs secretName, for the passphrase
                  rule: '!has(self.encrypted) || !self.encrypted || has(self.secretName)'
              takeOver:
                description: Writes to a directory whose newest backup is of another
                  cluster, although this cluster was not restored from it.
                type: boolean
            required:
            - cluster
            - storage
            type: object
          status:
            default:
              observedGeneration: -1
            description: The state of a backup or restore job.
            nullable: true
            properties:
              active:
                description: Whether the job may exist and was not seen to end.
                type: boolean
              backup:
                description: The backup that was written or restored.
                nullable: true
                properties:
                  bytes:
                    description: The size of its files.
                    format: uint64
                    minimum: 0
                    type: integer
                  chain:
                    description: 'The directory of its chain: a full backup and the
                      incremental ones that follow it.'
                    type: string
                  endTime:
                    description: The time at which it is consistent, to the nanosecond.
                    type: string
                  historyStartTime:
                    description: The earliest time that its revision history covers.
                      Absent if it has none.
                    nullable: true
                    type: string
                  incremental:
                    description: Whether it holds only the changes since the previous
                      backup of its chain.
                    type: boolean
                  notices:
                    description: Warnings, such as that rows have left their region.
                    items:
                      type: string
                    type: array
                  rows:
                    description: The number of rows.
                    format: uint64
                    minimum: 0
                    type: integer
                required:
                - bytes
                - chain
                - endTime
                - incremental
                - rows
                type: object
              clusterID:
                description: Id of the cluster that has the job.
                nullable: true
                type: string
              collection:
                description: 'The location of the backups: the URL with its directory.'
                type: string
              completionTime:
                description: The time at which the phase became Succeeded or Failed.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: The conditions Complete and Failed, as those of a Job,
                  and Reconciling or Stalled.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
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
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              jobID:
                description: Id of the job in SHOW JOBS, recorded before the job is
                  started.
                nullable: true
                type: string
              message:
                description: The current activity, the result or the error.
                type: string
              observedGeneration:
                description: The generation of the object that this status describes.
                format: int64
                nullable: true
                type: integer
              percent:
                description: The estimated progress, from 0 to 100.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              phase:
                default: Pending
                description: Pending, Running, Succeeded or Failed.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                type: string
              reason:
                description: The cause of the phase, in one word.
                type: string
              startTime:
                description: The time at which the job was first seen.
                format: date-time
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: CrdbBackup
        type: object
        x-kubernetes-validations:
        - message: 'spec is immutable: create another CrdbBackup'
          rule: self.spec == oldSelf.spec
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: crdb-operator-crds/templates/crdbbackupschedules.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: crdbbackupschedules.crdb.dev
spec:
  group: crdb.dev
  names:
    categories:
    - crdb
    kind: CrdbBackupSchedule
    plural: crdbbackupschedules
    singular: crdbbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .status.lastSuccess.time
      name: Last-Success
      type: date
    - jsonPath: .status.conditions[?(@.type=="BackupCurrent")].status
      name: Current
      type: string
    - jsonPath: .status.conditions[?(@.type=="DrillPassed")].status
      name: Drill
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.newestRestorableTime
      name: Restorable
      priority: 1
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Recurring backups of a CrdbCluster, with their retention and
          their restore drills.
        properties:
          spec:
            description: Recurring backups of a cluster, with their retention and
              their restore drills.
            properties:
              cluster:
                description: Name of the CrdbCluster, which must be in the same namespace.
                  Immutable.
                maxLength: 24
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              deadlineSeconds:
                default: 14400
                description: The time after which a backup is cancelled.
                format: uint32
                maximum: 2592000
                minimum: 1
                type: integer
              drill:
                description: Restores the schedule's newest backup into a scratch
                  cluster, to prove that it works.
                nullable: true
                properties:
                  deadlineSeconds:
                    default: 14400
                    description: The time after which a drill fails, including the
                      start of the scratch cluster.
                    format: uint32
                    maximum: 2592000
                    minimum: 1
                    type: integer
                  podTemplate:
                    description: The pod template of the scratch cluster. If omitted,
                      that of the cluster without its priority class and its labels,
                      except those of Azure's workload identity.
                    nullable: true
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  pools:
                    description: The pools of the scratch cluster. If omitted, those
                      of the cluster.
                    items:
                      description: A group of nodes in one zone.
                      properties:
                        name:
                          description: Name of the pool, part of the names of its
                            nodes.
                          maxLength: 20
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        nodeSelector:
                          additionalProperties:
                            type: string
                          description: Additional labels that the machines must have.
                          maxProperties: 16
                          type: object
                        nodes:
                          description: The number of nodes, including those that entries
                            in spec.decommission remove. When it is lowered, nodes
                            that are not ready are removed first, then the newest.
                          format: uint32
                          maximum: 99
                          minimum: 0
                          type: integer
                        region:
                          description: Region of the pool, one of topology.regions;
                            the locality tier `region` of its nodes.
                          maxLength: 63
                          minLength: 1
                          nullable: true
                          type: string
                        resources:
                          description: Requests and limits that override nodeDefaults.resources.
                          nullable: true
                          properties:
                            limits:
                              additionalProperties:
                                minimum: 0
                                nullable: false
                                pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                                x-kubernetes-int-or-string: true
                              description: 'The resource limits of the container,
                                for example memory: 8Gi.'
                              maxProperties: 16
                              type: object
                            requests:
                              additionalProperties:
                                minimum: 0
                                nullable: false
                                pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                                x-kubernetes-int-or-string: true
                              description: 'The resources reserved for the container,
                                for example cpu: "2", memory: 8Gi.'
                              maxProperties: 16
                              type: object
                          type: object
                        storage:
                          description: Storage that overrides nodeDefaults.storage.
                          nullable: true
                          properties:
                            data:
                              default:
                                size: 10Gi
                              description: The volume of the node's store.
                              properties:
                                autoGrow:
                                  description: Expands a volume beyond its size when
                                    it fills up.
                                  nullable: true
                                  properties:
                                    limit:
                                      description: The size beyond which the volume
                                        is not expanded, for example 1Ti.
                                      minimum: 1
                                      nullable: false
                                      pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                                      x-kubernetes-int-or-string: true
                                    stepPercent:
                                      default: 50
                                      description: The size of each expansion, as
                                        a share of the volume.
                                      format: uint32
                                      maximum: 1000
                                      minimum: 10
                                      type: integer
                                    thresholdPercent:
                                      default: 75
                                      description: The share of the volume that the
                                        store must use.
                                      format: uint32
                                      maximum: 90
                                      minimum: 1
                                      type: integer
                                  required:
                                  - limit
                                  type: object
                                size:
                                  default: 10Gi
                                  description: The requested size, for example 100Gi.
                                    Raising it expands the volumes online. Lowering
                                    it below a size that they have reached replaces
                                    the nodes one at a time.
                                  minimum: 1
                                  nullable: false
                                  pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                                  x-kubernetes-int-or-string: true
                                storageClassName:
                                  description: The storage class. Defaults to the
                                    Kubernetes cluster's default class. Naming another
                                    class replaces the nodes one at a time.
                                  maxLength: 253
                                  minLength: 1
                                  nullable: true
                                  type: string
                              type: object
                            ephemeral:
                              default: false
                              description: 'Keeps the data in the pod instead of on
                                a volume: it is lost with the pod. Profile Dev only.
                                Immutable once the cluster is initialized.'
                              type: boolean
                          type: object
                        zone:
                          description: The zone of the pool, one of its region's zones.
                            It is the locality tier `zone` of the nodes, which run
                            only on machines with this value of the label topology.kubernetes.io/zone.
                            If omitted, they run on any machine.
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
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  request:
                    description: Changing this value runs one drill.
                    maxLength: 63
                    type: string
                  schedule:
                    description: The times of the drills, as a cron expression in
                      UTC. If omitted, only on request.
                    maxLength: 128
                    minLength: 1
                    nullable: true
                    type: string
                  skipZoneConfigs:
                    description: Leaves out the zone configurations, for pools that
                      lack a region of the cluster. Rows are then placed regardless
                      of their constraints.
                    type: boolean
                type: object
              fullSchedule:
                description: The times after which the next backup is a full one,
                  as a cron expression. The others are incremental. If omitted, every
                  backup is a full one.
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
              historyLimit:
                default: 10
                description: The number of CrdbBackups to keep of those that succeeded,
                  and of those that failed. Deleting the older ones deletes no file.
                format: uint32
                maximum: 200
                minimum: 1
                type: integer
              intervalSeconds:
                description: The interval of further incremental backups between the
                  scheduled ones, such as 10. They create no CrdbBackup, and the nodes
                  compact them.
                format: uint32
                maximum: 86400
                minimum: 1
                nullable: true
                type: integer
              maxAgeSeconds:
                description: The age at which the last successful backup is overdue.
                  If omitted, it is overdue once the deadline of the next scheduled
                  one has passed, or 5 minutes after intervalSeconds.
                format: uint32
                maximum: 63072000
                minimum: 1
                nullable: true
                type: integer
              retentionSeconds:
                description: The period before the last run that must stay restorable.
                  Older chains that this schedule began are deleted, except its newest.
                  If omitted, no file is deleted.
                format: uint32
                maximum: 2000000000
                minimum: 1
                nullable: true
                type: integer
              revisionHistory:
                default: true
                description: Includes all versions of the rows, so that any time can
                  be restored. They are kept from garbage collection until the next
                  backup, unless all are full ones and over a week apart.
                type: boolean
              schedule:
                description: The times of the backups, as a cron expression in UTC
                  such as "0 * * * *" or @hourly. The first backup starts at once.
                maxLength: 128
                minLength: 1
                type: string
              storage:
                description: The storage of the backups.
                properties:
                  directory:
                    description: The directory below each URL, or . for none. If omitted,
                      NAMESPACE/CLUSTER, so that clusters can share a URL and a recreated
                      cluster finds the backups of its predecessor.
                    maxLength: 255
                    nullable: true
                    pattern: ^(\.|[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*)$
                    type: string
                  encrypted:
                    description: Encrypts the backups with the entry passphrase of
                      the Secret.
                    type: boolean
                  regions:
                    description: The regions whose rows have a destination of their
                      own.
                    items:
                      description: The destination of one region's rows.
                      properties:
                        name:
                          description: Name of the region, the value of the locality
                            tier `region`.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        secretName:
                          description: The Secret with the credentials of this destination.
                            If omitted, that of the storage.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          type: string
                        url:
                          description: The bucket and path, written like the URL of
                            the storage.
                          maxLength: 1024
                          pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                          type: string
                          x-kubernetes-validations:
                          - message: credentials belong in the Secret of secretName
                            rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                      required:
                      - name
                      - url
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  secretName:
                    description: The Secret with the credentials and the passphrase.
                      It must list the name of the cluster in its annotation crdb.dev/backup-for.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  url:
                    description: The bucket and path, as s3://BUCKET/PATH, gs://BUCKET/PATH
                      or azure://CONTAINER/PATH. It may have parameters such as AWS_ENDPOINT
                      and AWS_REGION, and AUTH=implicit for a workload identity, but
                      no credentials.
                    maxLength: 1024
                    pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                    type: string
                    x-kubernetes-validations:
                    - message: credentials belong in the Secret of secretName
                      rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                required:
                - url
                type: object
                x-kubernetes-validations:
                - message: encrypted needs secretName, for the passphrase
                  rule: '!has(self.encrypted) || !self.encrypted || has(self.secretName)'
              suspend:
                description: Starts no backup and no drill, and deletes no file. Running
                  ones continue.
                type: boolean
              takeOver:
                description: Writes to a directory whose newest backup is of another
                  cluster, although this cluster was not restored from it. Its own
                  then become the newest.
                type: boolean
            required:
            - cluster
            - schedule
            - storage
            type: object
            x-kubernetes-validations:
            - message: 'cluster is immutable: create another CrdbBackupSchedule'
              rule: self.cluster == oldSelf.cluster
          status:
            default:
              observedGeneration: -1
            description: Observed state of a schedule.
            nullable: true
            properties:
              adoptedChains:
                description: The chains that this schedule began and that do not record
                  its name.
                items:
                  type: string
                type: array
              chains:
                description: The restorable chains in the location, oldest first;
                  at most 100, of which this schedule's newest have precedence.
                items:
                  description: A full backup and the incremental ones that follow
                    it.
                  properties:
                    backups:
                      description: The number of backups.
                      format: uint32
                      minimum: 0
                      type: integer
                    bytes:
                      description: The size of their files.
                      format: uint64
                      minimum: 0
                      type: integer
                    clusterID:
                      description: Id of the cluster that wrote it. Absent with nodes
                        before v0.2.
                      type: string
                    continuous:
                      description: Whether every time in between can be restored,
                        and not only those of the backups.
                      type: boolean
                    endTime:
                      description: The latest time that can be restored.
                      type: string
                    managed:
                      description: Whether this schedule began it for this cluster,
                        so that its retention applies.
                      type: boolean
                    name:
                      description: The directory of the chain.
                      type: string
                    periods:
                      description: The newest periods in which every time can be restored,
                        unless the chain is continuous.
                      items:
                        description: A period in which every time can be restored.
                        properties:
                          endTime:
                            description: The last time.
                            type: string
                          startTime:
                            description: The first time.
                            type: string
                        required:
                        - endTime
                        - startTime
                        type: object
                      type: array
                    series:
                      description: 'The schedule that began it, if that is recorded:
                        NAMESPACE/NAME for a CrdbBackupSchedule.'
                      type: string
                    startTime:
                      description: The earliest time that can be restored.
                      type: string
                  required:
                  - backups
                  - bytes
                  - continuous
                  - endTime
                  - name
                  - startTime
                  type: object
                type: array
              clusterID:
                description: Id of the cluster that is backed up.
                nullable: true
                type: string
              collection:
                description: 'The location of the backups: the URL with its directory.'
                type: string
              conditions:
                description: The conditions Ready, BackupCurrent, Restorable and DrillPassed,
                  and Reconciling or Stalled.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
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
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              drill:
                description: The drill that runs, or whose scratch cluster is being
                  removed.
                nullable: true
                properties:
                  durationSeconds:
                    description: The time from the beginning until the restore ended,
                      with the start of the scratch cluster.
                    format: uint32
                    minimum: 0
                    nullable: true
                    type: integer
                  ownsName:
                    description: Whether the name of the scratch cluster was free,
                      so that its volumes are the drill's.
                    type: boolean
                  request:
                    description: The value of spec.drill.request at that time.
                    type: string
                  restore:
                    description: The state of the restore.
                    properties:
                      active:
                        description: Whether the job may exist and was not seen to
                          end.
                        type: boolean
                      backup:
                        description: The backup that was written or restored.
                        nullable: true
                        properties:
                          bytes:
                            description: The size of its files.
                            format: uint64
                            minimum: 0
                            type: integer
                          chain:
                            description: 'The directory of its chain: a full backup
                              and the incremental ones that follow it.'
                            type: string
                          endTime:
                            description: The time at which it is consistent, to the
                              nanosecond.
                            type: string
                          historyStartTime:
                            description: The earliest time that its revision history
                              covers. Absent if it has none.
                            nullable: true
                            type: string
                          incremental:
                            description: Whether it holds only the changes since the
                              previous backup of its chain.
                            type: boolean
                          notices:
                            description: Warnings, such as that rows have left their
                              region.
                            items:
                              type: string
                            type: array
                          rows:
                            description: The number of rows.
                            format: uint64
                            minimum: 0
                            type: integer
                        required:
                        - bytes
                        - chain
                        - endTime
                        - incremental
                        - rows
                        type: object
                      clusterID:
                        description: Id of the cluster that has the job.
                        nullable: true
                        type: string
                      collection:
                        description: 'The location of the backups: the URL with its
                          directory.'
                        type: string
                      completionTime:
                        description: The time at which the phase became Succeeded
                          or Failed.
                        format: date-time
                        nullable: true
                        type: string
                      conditions:
                        description: The conditions Complete and Failed, as those
                          of a Job, and Reconciling or Stalled.
                        items:
                          description: Condition contains details for one aspect of
                            the current state of this API Resource.
                          properties:
                            lastTransitionTime:
                              description: lastTransitionTime is the last time the
                                condition transitioned from one status to another.
                                This should be when the underlying condition changed.  If
                                that is not known, then using the time when the API
                                field changed is acceptable.
                              format: date-time
                              type: string
                            message:
                              description: message is a human readable message indicating
                                details about the transition. This may be an empty
                                string.
                              type: string
                            observedGeneration:
                              description: observedGeneration represents the .metadata.generation
                                that the condition was set based upon. For instance,
                                if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration
                                is 9, the condition is out of date with respect to
                                the current state of the instance.
                              format: int64
                              type: integer
                            reason:
                              description: reason contains a programmatic identifier
                                indicating the reason for the condition's last transition.
                                Producers of specific condition types may define expected
                                values and meanings for this field, and whether the
                                values are considered a guaranteed API. The value
                                should be a CamelCase string. This field may not be
                                empty.
                              type: string
                            status:
                              description: status of the condition, one of True, False,
                                Unknown.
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
                        maxItems: 8
                        type: array
                        x-kubernetes-list-map-keys:
                        - type
                        x-kubernetes-list-type: map
                      jobID:
                        description: Id of the job in SHOW JOBS, recorded before the
                          job is started.
                        nullable: true
                        type: string
                      message:
                        description: The current activity, the result or the error.
                        type: string
                      observedGeneration:
                        description: The generation of the object that this status
                          describes.
                        format: int64
                        nullable: true
                        type: integer
                      percent:
                        description: The estimated progress, from 0 to 100.
                        format: uint32
                        minimum: 0
                        nullable: true
                        type: integer
                      phase:
                        default: Pending
                        description: Pending, Running, Succeeded or Failed.
                        enum:
                        - Pending
                        - Running
                        - Succeeded
                        - Failed
                        type: string
                      reason:
                        description: The cause of the phase, in one word.
                        type: string
                      startTime:
                        description: The time at which the job was first seen.
                        format: date-time
                        nullable: true
                        type: string
                    type: object
                  startTime:
                    description: The time at which the drill began.
                    format: date-time
                    type: string
                  volumeWarning:
                    description: The warning that the volumes of the scratch cluster
                      outlive it, with the restored data.
                    nullable: true
                    type: string
                required:
                - restore
                - startTime
                type: object
              gaps:
                description: The periods that the backups in the location should cover
                  and do not; at most 100.
                items:
                  description: A period that backups should cover and do not.
                  properties:
                    chain:
                      description: The directory of the chain.
                      type: string
                    damaged:
                      description: Whether the cause is a missing or damaged file.
                      type: boolean
                    endTime:
                      description: The end of the period.
                      type: string
                    managed:
                      description: Whether the chain is this schedule's.
                      type: boolean
                    message:
                      description: The cause.
                      type: string
                    startTime:
                      description: The start of the period.
                      type: string
                  required:
                  - chain
                  - endTime
                  - message
                  - startTime
                  type: object
                type: array
              interval:
                description: The state of the backups of spec.intervalSeconds.
                nullable: true
                properties:
                  dueTime:
                    description: The time at which that job is due.
                    format: date-time
                    nullable: true
                    type: string
                  jobID:
                    description: Id of the running or next job, recorded before it
                      is started.
                    nullable: true
                    type: string
                  message:
                    description: The error of that run.
                    type: string
                  reason:
                    description: The reason why the last run has failed, if it has.
                    type: string
                  startTime:
                    description: The time since which they are taken.
                    format: date-time
                    nullable: true
                    type: string
                type: object
              lastDrill:
                description: The last drill that passed or failed.
                nullable: true
                properties:
                  durationSeconds:
                    description: The time from the beginning until the restore ended,
                      with the start of the scratch cluster.
                    format: uint32
                    minimum: 0
                    nullable: true
                    type: integer
                  ownsName:
                    description: Whether the name of the scratch cluster was free,
                      so that its volumes are the drill's.
                    type: boolean
                  request:
                    description: The value of spec.drill.request at that time.
                    type: string
                  restore:
                    description: The state of the restore.
                    properties:
                      active:
                        description: Whether the job may exist and was not seen to
                          end.
                        type: boolean
                      backup:
                        description: The backup that was written or restored.
                        nullable: true
                        properties:
                          bytes:
                            description: The size of its files.
                            format: uint64
                            minimum: 0
                            type: integer
                          chain:
                            description: 'The directory of its chain: a full backup
                              and the incremental ones that follow it.'
                            type: string
                          endTime:
                            description: The time at which it is consistent, to the
                              nanosecond.
                            type: string
                          historyStartTime:
                            description: The earliest time that its revision history
                              covers. Absent if it has none.
                            nullable: true
                            type: string
                          incremental:
                            description: Whether it holds only the changes since the
                              previous backup of its chain.
                            type: boolean
                          notices:
                            description: Warnings, such as that rows have left their
                              region.
                            items:
                              type: string
                            type: array
                          rows:
                            description: The number of rows.
                            format: uint64
                            minimum: 0
                            type: integer
                        required:
                        - bytes
                        - chain
                        - endTime
                        - incremental
                        - rows
                        type: object
                      clusterID:
                        description: Id of the cluster that has the job.
                        nullable: true
                        type: string
                      collection:
                        description: 'The location of the backups: the URL with its
                          directory.'
                        type: string
                      completionTime:
                        description: The time at which the phase became Succeeded
                          or Failed.
                        format: date-time
                        nullable: true
                        type: string
                      conditions:
                        description: The conditions Complete and Failed, as those
                          of a Job, and Reconciling or Stalled.
                        items:
                          description: Condition contains details for one aspect of
                            the current state of this API Resource.
                          properties:
                            lastTransitionTime:
                              description: lastTransitionTime is the last time the
                                condition transitioned from one status to another.
                                This should be when the underlying condition changed.  If
                                that is not known, then using the time when the API
                                field changed is acceptable.
                              format: date-time
                              type: string
                            message:
                              description: message is a human readable message indicating
                                details about the transition. This may be an empty
                                string.
                              type: string
                            observedGeneration:
                              description: observedGeneration represents the .metadata.generation
                                that the condition was set based upon. For instance,
                                if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration
                                is 9, the condition is out of date with respect to
                                the current state of the instance.
                              format: int64
                              type: integer
                            reason:
                              description: reason contains a programmatic identifier
                                indicating the reason for the condition's last transition.
                                Producers of specific condition types may define expected
                                values and meanings for this field, and whether the
                                values are considered a guaranteed API. The value
                                should be a CamelCase string. This field may not be
                                empty.
                              type: string
                            status:
                              description: status of the condition, one of True, False,
                                Unknown.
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
                        maxItems: 8
                        type: array
                        x-kubernetes-list-map-keys:
                        - type
                        x-kubernetes-list-type: map
                      jobID:
                        description: Id of the job in SHOW JOBS, recorded before the
                          job is started.
                        nullable: true
                        type: string
                      message:
                        description: The current activity, the result or the error.
                        type: string
                      observedGeneration:
                        description: The generation of the object that this status
                          describes.
                        format: int64
                        nullable: true
                        type: integer
                      percent:
                        description: The estimated progress, from 0 to 100.
                        format: uint32
                        minimum: 0
                        nullable: true
                        type: integer
                      phase:
                        default: Pending
                        description: Pending, Running, Succeeded or Failed.
                        enum:
                        - Pending
                        - Running
                        - Succeeded
                        - Failed
                        type: string
                      reason:
                        description: The cause of the phase, in one word.
                        type: string
                      startTime:
                        description: The time at which the job was first seen.
                        format: date-time
                        nullable: true
                        type: string
                    type: object
                  startTime:
                    description: The time at which the drill began.
                    format: date-time
                    type: string
                  volumeWarning:
                    description: The warning that the volumes of the scratch cluster
                      outlive it, with the restored data.
                    nullable: true
                    type: string
                required:
                - restore
                - startTime
                type: object
              lastFullTime:
                description: The start of the newest full backup that succeeded.
                format: date-time
                nullable: true
                type: string
              lastLoss:
                description: The last loss of restorable times that a listing found.
                nullable: true
                properties:
                  message:
                    description: The times that were lost, and the cause.
                    type: string
                  time:
                    description: The time at which it was found.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - message
                type: object
              lastScheduleTime:
                description: The time at which the last CrdbBackup was created.
                format: date-time
                nullable: true
                type: string
              lastSuccess:
                description: The newest backup that succeeded.
                nullable: true
                properties:
                  name:
                    description: Name of the CrdbBackup.
                    type: string
                  time:
                    description: The time at which it started.
                    format: date-time
                    type: string
                required:
                - name
                - time
                type: object
              listedAfter:
                description: Name of the CrdbBackup after which the chains were last
                  listed.
                nullable: true
                type: string
              listing:
                description: The last listing of the location.
                nullable: true
                properties:
                  attemptTime:
                    description: The time of the last attempt.
                    format: date-time
                    nullable: true
                    type: string
                  limited:
                    description: Whether the nodes are too old to report gaps, clusters
                      and schedules.
                    type: boolean
                  message:
                    description: The error of that attempt.
                    type: string
                  reason:
                    description: The reason why the last attempt to delete expired
                      chains or to list has failed.
                    type: string
                  stale:
                    description: Whether the last attempt could not list them.
                    type: boolean
                  successTime:
                    description: The time as of which the chains and gaps are listed.
                    format: date-time
                    nullable: true
                    type: string
                  truncated:
                    description: Whether the location has more chains than the status
                      shows.
                    type: boolean
                type: object
              newestRestorableTime:
                description: The latest time that this schedule's backups can restore.
                nullable: true
                type: string
              nextScheduleTime:
                description: The time at which the next backup is due.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              oldestRestorableTime:
                description: The earliest such time. There may be gaps between the
                  two.
                nullable: true
                type: string
              startTime:
                description: The time since which that cluster is backed up to that
                  location.
                format: date-time
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: CrdbBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be no longer than 40 characters: names of the
            backups are made from it'
          rule: size(self.metadata.name) <= 40
        - message: metadata.name must start with a letter and hold only lower case
            letters, digits and '-'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: crdb-operator-crds/templates/crdbclusters.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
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
              clusterSettings:
                additionalProperties:
                  type: string
                description: Cluster settings by name, with quoted values. They apply
                  without a restart. The operator reverts SQL changes to them, and
                  resets a setting that is removed from this map.
                maxProperties: 128
                type: object
              databases:
                description: Databases to create, and the regions of databases and
                  partitions as a short form of replication.zoneConfigs.
                items:
                  description: A database, and the regions of its data.
                  properties:
                    create:
                      description: Creates the database unless it exists. Otherwise
                        the operator waits until it does.
                      type: boolean
                    dialect:
                      description: 'The dialect of new sessions in the database: cockroachdb
                        or postgresql. If omitted, it is left as it is.'
                      enum:
                      - cockroachdb
                      - postgresql
                      nullable: true
                      type: string
                    multiRegion:
                      description: The regions and the survival goal of a multi-region
                        database, whose tables take a LOCALITY. If omitted, they are
                        left as they are.
                      nullable: true
                      properties:
                        primaryRegion:
                          description: The region of the tables that name no other.
                          maxLength: 63
                          minLength: 1
                          type: string
                        regions:
                          description: The other regions. One that is not listed is
                            dropped from the database, unless it has rows.
                          items:
                            type: string
                          maxItems: 16
                          type: array
                        survive:
                          description: 'The failure that the database survives: zone,
                            which is the default, or region.'
                          enum:
                          - zone
                          - region
                          nullable: true
                          type: string
                      required:
                      - primaryRegion
                      type: object
                    name:
                      description: Exact name of the database. The operator never
                        drops it.
                      maxLength: 128
                      minLength: 1
                      type: string
                    owner:
                      description: Exact name of the user or role that owns the database,
                        once that exists. If omitted, the owner is left as it is,
                        which is root for a new database.
                      maxLength: 63
                      minLength: 1
                      nullable: true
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
                            description: The only regions that may hold its rows.
                              Leases prefer the first one.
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
                      description: The only regions that may hold its data. Leases
                        prefer the first one.
                      items:
                        type: string
                      maxItems: 16
                      type: array
                    sqlDialect:
                      description: The dialect of new sessions in the database, by
                        its name in SQL, such as postgresql15. It replaces dialect,
                        which has only two of the names. If omitted, it is left as
                        it is.
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: 'owner and dialect of a database need create: true'
                    rule: (has(self.create) && self.create) || (!has(self.owner) &&
                      !has(self.dialect))
                  - message: 'sqlDialect needs create: true, and replaces dialect'
                    rule: '!has(self.sqlDialect) || (has(self.create) && self.create
                      && !has(self.dialect))'
                  - message: 'multiRegion needs create: true, and replaces regions
                      and partitions'
                    rule: '!has(self.multiRegion) || (has(self.create) && self.create
                      && !has(self.regions) && !has(self.partitions))'
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              decommission:
                description: Nodes to decommission. Each entry reduces its pool by
                  one node, unless it sets replace. Removing an entry before the decommission
                  completes keeps the node. `kubectl crdb decommission` writes these
                  entries.
                items:
                  description: A request to decommission a node.
                  properties:
                    clusterID:
                      description: The ID of the node's cluster, from status.clusterID.
                        An entry with another ID is ignored, so that reusing a manifest
                        cannot remove a node of a new cluster.
                      maxLength: 36
                      minLength: 1
                      type: string
                    finalize:
                      default: Automatic
                      description: Automatic or Manual. With Manual, the emptied node
                        stays a member, and can be recommissioned, until this is set
                        to Automatic.
                      enum:
                      - Automatic
                      - Manual
                      type: string
                    nodeID:
                      description: The node's ID in the database. IDs are never reused.
                      format: uint32
                      minimum: 1
                      type: integer
                    reason:
                      description: A free-text reason.
                      maxLength: 256
                      nullable: true
                      type: string
                    replace:
                      default: false
                      description: Adds a replacement node to the pool first. Otherwise
                        the pool keeps one node fewer.
                      type: boolean
                    source:
                      default: Live
                      description: Live, or Dead for a node that will never return.
                        With Live, a node that is down is not removed, because it
                        may come back.
                      enum:
                      - Live
                      - Dead
                      type: string
                    storeUUID:
                      description: The UUID of the node's store. The entry is ignored
                        if the node has a different store.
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
                description: The concurrency of decommissions, and the scale-down
                  order.
                properties:
                  maxParallel:
                    default: 1
                    description: The number of nodes in one zone that may be decommissioned
                      concurrently. Nodes in different zones are always decommissioned
                      in turn. A pool without a zone counts as its own zone.
                    format: uint32
                    maximum: 16
                    minimum: 1
                    type: integer
                  stalledAfterSeconds:
                    default: 60
                    description: The time without progress after which a decommission
                      is reported as Stalled and stops blocking the next one.
                    format: uint32
                    maximum: 86400
                    minimum: 60
                    type: integer
                  victimOrder:
                    default:
                    - Listed
                    - NotReady
                    - Newest
                    description: The order in which nodes are removed when a pool
                      is scaled down. The first rule that distinguishes two nodes
                      decides. If none does, the newer node is removed.
                    items:
                      description: A rule for choosing the node to remove when a pool
                        is scaled down.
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
                description: The retention of volumes after a deletion or decommission.
                properties:
                  whenDecommissioned:
                    default: Retain
                    description: The policy when a node is decommissioned. Delete
                      applies to nodes decommissioned while it is set, not to volumes
                      retained earlier.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  whenDeleted:
                    default: Retain
                    description: The policy when this object is deleted. With Delete,
                      a finalizer keeps the object until the volumes of all nodes,
                      including decommissioned ones, are deleted.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
              deletionProtection:
                default: true
                description: Whether the admission policy of the operator's chart
                  refuses to delete this object once the cluster is initialized.
                type: boolean
              image:
                default:
                  pullPolicy: IfNotPresent
                  repository: crdb-node
                description: The container image of the nodes.
                properties:
                  digest:
                    description: A digest that overrides the tag, for example sha256:6f0c...
                    maxLength: 160
                    nullable: true
                    pattern: ^sha(256|512):[0-9a-f]{64,128}$
                    type: string
                  pullPolicy:
                    default: IfNotPresent
                    description: The image pull policy.
                    enum:
                    - IfNotPresent
                    - Always
                    - Never
                    type: string
                  pullSecrets:
                    description: Names of Secrets in this namespace that hold registry
                      credentials.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  repository:
                    default: crdb-node
                    description: Repository without tag; the tag is spec.version.
                      A name without a slash is looked up in the registry of the operator's
                      chart. Changing it, or the digest, upgrades the cluster.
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
                description: The load balancer for SQL clients.
                properties:
                  envoy:
                    description: The proxies of type Envoy.
                    nullable: true
                    properties:
                      drainSeconds:
                        default: 30
                        description: The drain period of a proxy that is being replaced.
                          After it, the nodes close the remaining sessions between
                          transactions, with SQLSTATE 57P01.
                        format: uint32
                        maximum: 86400
                        minimum: 5
                        type: integer
                      image:
                        description: The full image reference. Defaults to the image
                          that ships with the operator.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      maxConnections:
                        default: 5000
                        description: The limit on client connections per proxy.
                        format: uint32
                        maximum: 100000
                        minimum: 1
                        type: integer
                      proxyProtocol:
                        default: true
                        description: Passes each client's address to the nodes with
                          the PROXY protocol. Turn it off if the network rewrites
                          source addresses between pods; a stopping proxy then drops
                          its sessions.
                        type: boolean
                      replicas:
                        default: 2
                        description: Proxies in each zone.
                        format: uint32
                        maximum: 16
                        minimum: 1
                        type: integer
                      resources:
                        description: Resource requests and limits of the proxy container.
                          Defaults to requests of 50m and 64Mi.
                        nullable: true
                        properties:
                          limits:
                            additionalProperties:
                              minimum: 0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'The resource limits of the container, for
                              example memory: 8Gi.'
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              minimum: 0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'The resources reserved for the container,
                              for example cpu: "2", memory: 8Gi.'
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
                        description: The drain period of a proxy that is being replaced.
                          After it, the nodes close the remaining sessions between
                          transactions, with SQLSTATE 57P01.
                        format: uint32
                        maximum: 86400
                        minimum: 5
                        type: integer
                      image:
                        description: The full image reference. Defaults to the image
                          that ships with the operator.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      maxConnections:
                        default: 5000
                        description: The limit on client connections per proxy.
                        format: uint32
                        maximum: 100000
                        minimum: 1
                        type: integer
                      proxyProtocol:
                        default: true
                        description: Passes each client's address to the nodes with
                          the PROXY protocol. Turn it off if the network rewrites
                          source addresses between pods; a stopping proxy then drops
                          its sessions.
                        type: boolean
                      replicas:
                        default: 2
                        description: Proxies in each zone.
                        format: uint32
                        maximum: 16
                        minimum: 1
                        type: integer
                      resources:
                        description: Resource requests and limits of the proxy container.
                          Defaults to requests of 50m and 64Mi.
                        nullable: true
                        properties:
                          limits:
                            additionalProperties:
                              minimum: 0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'The resource limits of the container, for
                              example memory: 8Gi.'
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              minimum: 0
                              nullable: false
                              pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            description: 'The resources reserved for the container,
                              for example cpu: "2", memory: 8Gi.'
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
                    description: The Service for SQL clients. Its address is the same
                      for every type.
                    properties:
                      allocateLoadBalancerNodePorts:
                        description: Set to false to give a Service of type LoadBalancer
                          no node port, if the cloud's load balancer sends traffic
                          directly to pods.
                        nullable: true
                        type: boolean
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the Service.
                        maxProperties: 32
                        type: object
                      externalTrafficPolicy:
                        default: Cluster
                        description: Cluster, or Local to route only to nodes on the
                          machine that accepted the connection.
                        enum:
                        - Cluster
                        - Local
                        type: string
                      ipFamilyPolicy:
                        description: SingleStack, PreferDualStack or RequireDualStack.
                          If omitted, Kubernetes uses SingleStack.
                        maxLength: 16
                        nullable: true
                        pattern: ^(SingleStack|PreferDualStack|RequireDualStack)$
                        type: string
                      loadBalancerClass:
                        description: The implementation of a Service of type LoadBalancer.
                          Kubernetes does not let it change.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        type: string
                      loadBalancerSourceRanges:
                        default: []
                        description: 'Addresses that may connect through the cloud''s
                          load balancer. They do not guard the node port behind it:
                          see allocateLoadBalancerNodePorts and networkPolicy.allowedSources.
                          Required for type LoadBalancer while any node accepts clients
                          without authentication.'
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 64
                        type: array
                      nodePort:
                        description: The node port. If omitted, Kubernetes chooses
                          one.
                        format: uint16
                        maximum: 65535
                        minimum: 1
                        nullable: true
                        type: integer
                      perZone:
                        default: false
                        description: Creates an additional ClusterIP Service for each
                          zone, named CLUSTER-sql-ZONE.
                        type: boolean
                      port:
                        default: 26257
                        description: Port for SQL clients.
                        format: uint16
                        maximum: 65535
                        minimum: 1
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
                    - message: loadBalancerSourceRanges belongs to a Service of type
                        LoadBalancer
                      rule: self.type == 'LoadBalancer' || size(self.loadBalancerSourceRanges)
                        == 0
                    - message: allocateLoadBalancerNodePorts and loadBalancerClass
                        belong to a Service of type LoadBalancer
                      rule: self.type == 'LoadBalancer' || (!has(self.allocateLoadBalancerNodePorts)
                        && !has(self.loadBalancerClass))
                    - message: nodePort belongs to a Service of type NodePort or LoadBalancer
                      rule: self.type != 'ClusterIP' || !has(self.nodePort)
                    - message: externalTrafficPolicy Local belongs to a Service of
                        type NodePort or LoadBalancer
                      rule: self.type != 'ClusterIP' || self.externalTrafficPolicy
                        == 'Cluster'
                  type:
                    default: Service
                    description: Service, Envoy or HAProxy. It can be changed while
                      the cluster is in use.
                    enum:
                    - Service
                    - Envoy
                    - HAProxy
                    type: string
                  zoneAware:
                    default: true
                    description: Keeps connections in the client's zone while a node
                      there is ready. Turn it off if most clients run in one zone.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: envoy belongs to type Envoy
                  rule: self.type == 'Envoy' || !has(self.envoy)
                - message: haproxy belongs to type HAProxy
                  rule: self.type == 'HAProxy' || !has(self.haproxy)
              maintenance:
                description: Nodes to drain for maintenance. A drained node keeps
                  its data but has no leases or clients. It serves again when its
                  entry is removed, or shortly after the operator stops. `kubectl
                  crdb drain` writes these entries.
                items:
                  description: A request to drain a node for maintenance.
                  properties:
                    clusterID:
                      description: The ID of the node's cluster, from status.clusterID.
                        An entry with another ID is ignored.
                      maxLength: 36
                      minLength: 1
                      type: string
                    nodeID:
                      description: The node's ID in the database.
                      format: uint32
                      minimum: 1
                      type: integer
                    reason:
                      description: A free-text reason.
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
              multiCluster:
                description: Makes this object one site of a database that spans several
                  Kubernetes clusters. topology then lists the regions of all sites,
                  and pools only the nodes of this one.
                nullable: true
                properties:
                  clusterID:
                    description: The id of the database, from status.clusterID of
                      the first site. Required once a second site is listed. An object
                      that has it never initializes a database.
                    maxLength: 36
                    nullable: true
                    pattern: ^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$
                    type: string
                  coordinator:
                    description: The site that writes zone configurations, settings,
                      databases and users, runs backup schedules, finalizes upgrades
                      and removes sites. It changes once all live sites agree.
                    maxLength: 63
                    minLength: 1
                    type: string
                  site:
                    description: The name of this site. It cannot be changed.
                    maxLength: 63
                    minLength: 1
                    type: string
                  sites:
                    description: All sites, including this one. Deleting an entry
                      does not remove its site; set its state.
                    items:
                      description: One site, as the others reach and trust it.
                      properties:
                        caBundle:
                          description: The CAs that introduce this site, from its
                            status.multiCluster.caBundle. Later CAs travel through
                            the database, so a rotation needs no change here.
                          maxLength: 16384
                          type: string
                        cidrs:
                          description: The networks of this site's pods, to which
                            the NetworkPolicies of the other sites open the RPC port.
                          items:
                            maxLength: 49
                            type: string
                          maxItems: 16
                          type: array
                        joinHost:
                          description: A name that resolves to this site's pods, if
                            peerDomain itself does not, as with the Multi-Cluster
                            Services API.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        name:
                          description: Name of the site.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        peerDomain:
                          description: The domain under which every site resolves
                            this site's pods as POD.peerDomain, for example prod-peers.db.svc.eu.example.
                            Required for an active site.
                          maxLength: 189
                          type: string
                        state:
                          default: Active
                          description: 'Active, or Removed: the coordinator revokes
                            the site and decommissions its nodes, provided that none
                            of them is live.'
                          enum:
                          - Active
                          - Removed
                          type: string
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
                - coordinator
                - site
                - sites
                type: object
              networkPolicy:
                default:
                  enabled: true
                description: The NetworkPolicies that restrict traffic to the nodes
                  and proxies.
                properties:
                  allowedSources:
                    description: The clients that may reach the SQL and HTTP ports,
                      written like the `from` list of a NetworkPolicy. An empty list
                      allows none. If omitted, every source is allowed, even in a
                      namespace that denies traffic by default.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic
                        to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock.
                            If this field is set then neither of the other fields
                            can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should
                                not be included within an IPBlock Valid examples are
                                "192.168.1.0/24" or "2001:db8::/64" Except values
                                will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector
                                  that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship
                                      to a set of values. Valid operators are In,
                                      NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                      If the operator is In or NotIn, the values array
                                      must be non-empty. If the operator is Exists
                                      or DoesNotExist, the values array must be empty.
                                      This array is replaced during a strategic merge
                                      patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                                A single {key,value} in the matchLabels map is equivalent
                                to an element of matchExpressions, whose key field
                                is "key", the operator is "In", and the values array
                                contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector
                                  that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship
                                      to a set of values. Valid operators are In,
                                      NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                      If the operator is In or NotIn, the values array
                                      must be non-empty. If the operator is Exists
                                      or DoesNotExist, the values array must be empty.
                                      This array is replaced during a strategic merge
                                      patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                                A single {key,value} in the matchLabels map is equivalent
                                to an element of matchExpressions, whose key field
                                is "key", the operator is "In", and the values array
                                contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    nullable: true
                    type: array
                  enabled:
                    default: true
                    description: Creates NetworkPolicies that open the RPC port only
                      to the cluster's nodes and the operator, and the SQL and HTTP
                      ports to allowedSources.
                    type: boolean
                type: object
              nodeDefaults:
                default:
                  storage:
                    data:
                      size: 10Gi
                    ephemeral: false
                description: Node settings shared by all pools.
                properties:
                  extraArgs:
                    description: Flags to add to, or remove from, the operator's `crdb
                      start` command.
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
                        - message: extraArgs.set takes --cache=, --max-sql-memory=,
                            --max-disk-temp-storage= and --max-offset= with a number
                            and its unit, and --logtostderr; other flags belong to
                            the operator, or do not exist
                          rule: self.all(a, a.matches('^--((cache|max-sql-memory|max-disk-temp-storage|max-offset)=[0-9]+([.][0-9]+)?[A-Za-z%]*|logtostderr(=[A-Za-z]+)?)$'))
                      unset:
                        description: Names of flags to remove, for example --cache.
                        items:
                          maxLength: 512
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-validations:
                        - message: extraArgs.unset takes --cache, --max-sql-memory,
                            --max-disk-temp-storage, --max-offset and --logtostderr;
                            other flags belong to the operator, or do not exist
                          rule: self.all(a, a.matches('^--(cache|max-sql-memory|max-disk-temp-storage|max-offset|logtostderr)$'))
                    type: object
                  hostAntiAffinity:
                    description: 'The anti-affinity between nodes. With Required,
                      two nodes never share a machine. With Preferred, they do only
                      if no other machine fits. Default: Required in profile Production,
                      Preferred in Dev.'
                    enum:
                    - Required
                    - Preferred
                    nullable: true
                    type: string
                  podTemplate:
                    description: Labels, annotations and a pod spec that are merged
                      into the generated pod template. Fields that would grant more
                      privileges (host paths, service accounts, Secrets, privileged
                      mode) are rejected. The operator's chart limits priority classes,
                      tolerations, schedulers and annotations.
                    nullable: true
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  resources:
                    description: Requests and limits of a node's container. The cache
                      is a quarter of the memory limit.
                    nullable: true
                    properties:
                      limits:
                        additionalProperties:
                          minimum: 0
                          nullable: false
                          pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: 'The resource limits of the container, for example
                          memory: 8Gi.'
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          minimum: 0
                          nullable: false
                          pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: 'The resources reserved for the container, for
                          example cpu: "2", memory: 8Gi.'
                        maxProperties: 16
                        type: object
                    type: object
                  storage:
                    default:
                      data:
                        size: 10Gi
                      ephemeral: false
                    description: The storage of each node.
                    properties:
                      data:
                        default:
                          size: 10Gi
                        description: The volume of the node's store.
                        properties:
                          autoGrow:
                            description: Expands a volume beyond its size when it
                              fills up.
                            nullable: true
                            properties:
                              limit:
                                description: The size beyond which the volume is not
                                  expanded, for example 1Ti.
                                minimum: 1
                                nullable: false
                                pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                                x-kubernetes-int-or-string: true
                              stepPercent:
                                default: 50
                                description: The size of each expansion, as a share
                                  of the volume.
                                format: uint32
                                maximum: 1000
                                minimum: 10
                                type: integer
                              thresholdPercent:
                                default: 75
                                description: The share of the volume that the store
                                  must use.
                                format: uint32
                                maximum: 90
                                minimum: 1
                                type: integer
                            required:
                            - limit
                            type: object
                          size:
                            default: 10Gi
                            description: The requested size, for example 100Gi. Raising
                              it expands the volumes online. Lowering it below a size
                              that they have reached replaces the nodes one at a time.
                            minimum: 1
                            nullable: false
                            pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          storageClassName:
                            description: The storage class. Defaults to the Kubernetes
                              cluster's default class. Naming another class replaces
                              the nodes one at a time.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        type: object
                      ephemeral:
                        default: false
                        description: 'Keeps the data in the pod instead of on a volume:
                          it is lost with the pod. Profile Dev only. Immutable once
                          the cluster is initialized.'
                        type: boolean
                    type: object
                  terminationGracePeriodSeconds:
                    description: The termination grace period of a node. It is raised
                      to the sum of the cluster settings server.shutdown.* plus 30
                      s. Values below 60 are rejected.
                    format: int64
                    maximum: 86400
                    minimum: 1
                    nullable: true
                    type: integer
                type: object
              nodeLoss:
                default:
                  autoReplace: WhenVolumeLost
                  graceSeconds: 600
                description: The handling of lost nodes.
                properties:
                  autoReplace:
                    default: WhenVolumeLost
                    description: Never, WhenVolumeLost (the node's data is certainly
                      gone) or Always (also if its machine is gone or unreachable).
                      A new node replaces the lost one, and the old volume is treated
                      as after any decommission.
                    enum:
                    - Never
                    - WhenVolumeLost
                    - Always
                    type: string
                  graceSeconds:
                    default: 600
                    description: The time for which the database must have had no
                      heartbeat from the node before it is replaced.
                    format: uint32
                    maximum: 604800
                    minimum: 30
                    type: integer
                type: object
              pools:
                description: Groups of nodes, each in one zone. A pool can be removed
                  once its nodes field is 0.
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
                      description: Additional labels that the machines must have.
                      maxProperties: 16
                      type: object
                    nodes:
                      description: The number of nodes, including those that entries
                        in spec.decommission remove. When it is lowered, nodes that
                        are not ready are removed first, then the newest.
                      format: uint32
                      maximum: 99
                      minimum: 0
                      type: integer
                    region:
                      description: Region of the pool, one of topology.regions; the
                        locality tier `region` of its nodes.
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                    resources:
                      description: Requests and limits that override nodeDefaults.resources.
                      nullable: true
                      properties:
                        limits:
                          additionalProperties:
                            minimum: 0
                            nullable: false
                            pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          description: 'The resource limits of the container, for
                            example memory: 8Gi.'
                          maxProperties: 16
                          type: object
                        requests:
                          additionalProperties:
                            minimum: 0
                            nullable: false
                            pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                            x-kubernetes-int-or-string: true
                          description: 'The resources reserved for the container,
                            for example cpu: "2", memory: 8Gi.'
                          maxProperties: 16
                          type: object
                      type: object
                    storage:
                      description: Storage that overrides nodeDefaults.storage.
                      nullable: true
                      properties:
                        data:
                          default:
                            size: 10Gi
                          description: The volume of the node's store.
                          properties:
                            autoGrow:
                              description: Expands a volume beyond its size when it
                                fills up.
                              nullable: true
                              properties:
                                limit:
                                  description: The size beyond which the volume is
                                    not expanded, for example 1Ti.
                                  minimum: 1
                                  nullable: false
                                  pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                                  x-kubernetes-int-or-string: true
                                stepPercent:
                                  default: 50
                                  description: The size of each expansion, as a share
                                    of the volume.
                                  format: uint32
                                  maximum: 1000
                                  minimum: 10
                                  type: integer
                                thresholdPercent:
                                  default: 75
                                  description: The share of the volume that the store
                                    must use.
                                  format: uint32
                                  maximum: 90
                                  minimum: 1
                                  type: integer
                              required:
                              - limit
                              type: object
                            size:
                              default: 10Gi
                              description: The requested size, for example 100Gi.
                                Raising it expands the volumes online. Lowering it
                                below a size that they have reached replaces the nodes
                                one at a time.
                              minimum: 1
                              nullable: false
                              pattern: ^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$
                              x-kubernetes-int-or-string: true
                            storageClassName:
                              description: The storage class. Defaults to the Kubernetes
                                cluster's default class. Naming another class replaces
                                the nodes one at a time.
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                          type: object
                        ephemeral:
                          default: false
                          description: 'Keeps the data in the pod instead of on a
                            volume: it is lost with the pod. Profile Dev only. Immutable
                            once the cluster is initialized.'
                          type: boolean
                      type: object
                    zone:
                      description: The zone of the pool, one of its region's zones.
                        It is the locality tier `zone` of the nodes, which run only
                        on machines with this value of the label topology.kubernetes.io/zone.
                        If omitted, they run on any machine.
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
              power:
                default: Running
                description: 'Running, or Stopped: the nodes end their sessions, then
                  their pods are deleted. The volumes are kept.'
                enum:
                - Running
                - Stopped
                type: string
              profile:
                default: Production
                description: Production, or Dev for clusters whose data may be lost.
                  Production needs TLS, a CPU request, a memory limit, volumes, and
                  three nodes in different zones or on different machines. It refuses
                  a decommission that would leave ranges with too few replicas.
                enum:
                - Production
                - Dev
                type: string
              reconcile:
                default: Enabled
                description: 'Enabled, or Paused: the operator only observes and writes
                  status.'
                enum:
                - Enabled
                - Paused
                type: string
              replication:
                description: The number and placement of replicas. The operator reverts
                  SQL changes to the zone configurations declared here, and ignores
                  all others.
                nullable: true
                properties:
                  default:
                    description: The configuration of RANGE default, which all user
                      data inherits.
                    nullable: true
                    properties:
                      constraints:
                        description: 'Placement constraints: one entry for all replicas,
                          or several entries that each have a replica count.'
                        items:
                          description: Constraints that a replica's node must all
                            satisfy.
                          properties:
                            all:
                              description: Tiers that the node must have (+region=eu)
                                or must not have (-zone=eu-1a).
                              items:
                                type: string
                              type: array
                            replicas:
                              description: The number of replicas that these constraints
                                apply to. Defaults to all.
                              format: uint32
                              minimum: 1
                              nullable: true
                              type: integer
                          required:
                          - all
                          type: object
                        nullable: true
                        type: array
                      gcTTLSeconds:
                        description: The retention of overwritten versions, in seconds.
                        format: int32
                        minimum: 1
                        nullable: true
                        type: integer
                      leasePreferences:
                        description: Preferred leaseholder locations, best first.
                          Each is a list of constraints.
                        items:
                          items:
                            type: string
                          type: array
                        nullable: true
                        type: array
                      numReplicas:
                        description: Replicas of each range.
                        format: int32
                        minimum: 1
                        nullable: true
                        type: integer
                      numVoters:
                        description: The number of voting replicas. By default all
                          replicas vote.
                        format: int32
                        minimum: 1
                        nullable: true
                        type: integer
                      rangeMaxBytes:
                        description: Size at which a range is split.
                        format: int64
                        nullable: true
                        type: integer
                      rangeMinBytes:
                        description: The minimum size of a range. Set it together
                          with rangeMaxBytes.
                        format: int64
                        nullable: true
                        type: integer
                      takeOver:
                        description: Replaces a configuration that was set through
                          SQL. Otherwise such a configuration is left unchanged.
                        type: boolean
                      voterConstraints:
                        description: Placement constraints for the voting replicas.
                        items:
                          description: Constraints that a replica's node must all
                            satisfy.
                          properties:
                            all:
                              description: Tiers that the node must have (+region=eu)
                                or must not have (-zone=eu-1a).
                              items:
                                type: string
                              type: array
                            replicas:
                              description: The number of replicas that these constraints
                                apply to. Defaults to all.
                              format: uint32
                              minimum: 1
                              nullable: true
                              type: integer
                          required:
                          - all
                          type: object
                        nullable: true
                        type: array
                    type: object
                  zoneConfigs:
                    description: Zone configurations of individual objects. Removing
                      an entry makes the object inherit again.
                    items:
                      description: The zone configuration of one object.
                      properties:
                        constraints:
                          description: 'Placement constraints: one entry for all replicas,
                            or several entries that each have a replica count.'
                          items:
                            description: Constraints that a replica's node must all
                              satisfy.
                            properties:
                              all:
                                description: Tiers that the node must have (+region=eu)
                                  or must not have (-zone=eu-1a).
                                items:
                                  type: string
                                type: array
                              replicas:
                                description: The number of replicas that these constraints
                                  apply to. Defaults to all.
                                format: uint32
                                minimum: 1
                                nullable: true
                                type: integer
                            required:
                            - all
                            type: object
                          nullable: true
                          type: array
                        gcTTLSeconds:
                          description: The retention of overwritten versions, in seconds.
                          format: int32
                          minimum: 1
                          nullable: true
                          type: integer
                        leasePreferences:
                          description: Preferred leaseholder locations, best first.
                            Each is a list of constraints.
                          items:
                            items:
                              type: string
                            type: array
                          nullable: true
                          type: array
                        numReplicas:
                          description: Replicas of each range.
                          format: int32
                          minimum: 1
                          nullable: true
                          type: integer
                        numVoters:
                          description: The number of voting replicas. By default all
                            replicas vote.
                          format: int32
                          minimum: 1
                          nullable: true
                          type: integer
                        rangeMaxBytes:
                          description: Size at which a range is split.
                          format: int64
                          nullable: true
                          type: integer
                        rangeMinBytes:
                          description: The minimum size of a range. Set it together
                            with rangeMaxBytes.
                          format: int64
                          nullable: true
                          type: integer
                        takeOver:
                          description: Replaces a configuration that was set through
                            SQL. Otherwise such a configuration is left unchanged.
                          type: boolean
                        target:
                          description: 'The object, as in SQL: RANGE meta, DATABASE
                            shop, TABLE shop.users, INDEX shop.users@users_pkey, or
                            PARTITION eu OF TABLE shop.users.'
                          maxLength: 512
                          minLength: 1
                          type: string
                        voterConstraints:
                          description: Placement constraints for the voting replicas.
                          items:
                            description: Constraints that a replica's node must all
                              satisfy.
                            properties:
                              all:
                                description: Tiers that the node must have (+region=eu)
                                  or must not have (-zone=eu-1a).
                                items:
                                  type: string
                                type: array
                              replicas:
                                description: The number of replicas that these constraints
                                  apply to. Defaults to all.
                                format: uint32
                                minimum: 1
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
                      maximum: 255
                      minimum: 0
                      type: integer
                    description: 'Replicas of each range by zone, such as {us-east-1a:
                      2, us-east-1b: 2, us-east-1c: 1}. Their sum is the number of
                      replicas, unless default.numReplicas asks for more.'
                    maxProperties: 32
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'zoneReplicas stands for default.constraints: set only
                    one of them'
                  rule: '!has(self.zoneReplicas) || !has(self.default) || !has(self.default.constraints)'
              restore:
                description: The backup from which a new cluster starts. It serves
                  no clients until that is restored. A cluster that already exists
                  is not changed.
                nullable: true
                properties:
                  asOf:
                    description: The time to restore to, such as 2026-03-01T12:00:00Z.
                      If omitted, the end of the chain.
                    format: date-time
                    maxLength: 64
                    nullable: true
                    type: string
                  chain:
                    description: The chain, as a CrdbBackup or `kubectl crdb backups`
                      names it. If omitted, the newest one that covers asOf.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                  deadlineSeconds:
                    default: 86400
                    description: The time after which the restore is cancelled, counted
                      from the creation of the CrdbRestore.
                    format: uint32
                    maximum: 2592000
                    minimum: 1
                    type: integer
                  skipZoneConfigs:
                    description: Leaves out the zone configurations, for a cluster
                      with other regions. Rows are then placed regardless of their
                      constraints.
                    type: boolean
                  storage:
                    description: The storage of the backups. For those of another
                      cluster, set its directory.
                    properties:
                      directory:
                        description: The directory below each URL, or . for none.
                          If omitted, NAMESPACE/CLUSTER, so that clusters can share
                          a URL and a recreated cluster finds the backups of its predecessor.
                        maxLength: 255
                        nullable: true
                        pattern: ^(\.|[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*)$
                        type: string
                      encrypted:
                        description: Encrypts the backups with the entry passphrase
                          of the Secret.
                        type: boolean
                      regions:
                        description: The regions whose rows have a destination of
                          their own.
                        items:
                          description: The destination of one region's rows.
                          properties:
                            name:
                              description: Name of the region, the value of the locality
                                tier `region`.
                              maxLength: 63
                              minLength: 1
                              pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                              type: string
                            secretName:
                              description: The Secret with the credentials of this
                                destination. If omitted, that of the storage.
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              type: string
                            url:
                              description: The bucket and path, written like the URL
                                of the storage.
                              maxLength: 1024
                              pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                              type: string
                              x-kubernetes-validations:
                              - message: credentials belong in the Secret of secretName
                                rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                          required:
                          - name
                          - url
                          type: object
                        maxItems: 16
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      secretName:
                        description: The Secret with the credentials and the passphrase.
                          It must list the name of the cluster in its annotation crdb.dev/backup-for.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      url:
                        description: The bucket and path, as s3://BUCKET/PATH, gs://BUCKET/PATH
                          or azure://CONTAINER/PATH. It may have parameters such as
                          AWS_ENDPOINT and AWS_REGION, and AUTH=implicit for a workload
                          identity, but no credentials.
                        maxLength: 1024
                        pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                        type: string
                        x-kubernetes-validations:
                        - message: credentials belong in the Secret of secretName
                          rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                    required:
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: encrypted needs secretName, for the passphrase
                      rule: '!has(self.encrypted) || !self.encrypted || has(self.secretName)'
                  verify:
                    description: Reads the restored rows back, and fails unless their
                      fingerprints are those of the backup.
                    type: boolean
                required:
                - storage
                type: object
              serviceAccount:
                description: The ServiceAccount of the nodes.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Its annotations, such as the one that names the cloud
                      role of a workload identity.
                    maxProperties: 32
                    type: object
                type: object
              tls:
                description: TLS settings. Required, with no default.
                properties:
                  caLifetimeSeconds:
                    description: The lifetime of a CA that the operator generates,
                      which is rotated after two thirds of it. If omitted, 10 years.
                    format: uint32
                    maximum: 2000000000
                    minimum: 120
                    nullable: true
                    type: integer
                  caOverlapSeconds:
                    description: The time that clients get in a CA rotation to load
                      the new CA, and then again to load their new certificates. If
                      omitted, one day. It is shortened if a certificate would expire.
                    format: uint32
                    maximum: 2000000000
                    minimum: 0
                    nullable: true
                    type: integer
                  caRotationRequest:
                    description: Changing this value rotates a CA that the operator
                      generated. `kubectl crdb cert rotate-ca` sets this field. The
                      suffix `,overlap=SECONDS` replaces caOverlapSeconds for that
                      rotation.
                    maxLength: 63
                    type: string
                  caSecretName:
                    description: A Secret with the tls.crt and tls.key of a CA, which
                      mode OperatorCA uses instead of generating one. It must have
                      the label crdb.dev/cluster with the name of this cluster.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  certificateLifetimeSeconds:
                    description: The lifetime of node and client certificates, which
                      are renewed after two thirds of it. If omitted, 90 days.
                    format: uint32
                    maximum: 2000000000
                    minimum: 60
                    nullable: true
                    type: integer
                  clusterBinding:
                    description: Whether certificates must have the URI name in status.tls.clusterName.
                      Optional also accepts those without a name, and Disabled issues
                      none with it. If omitted, the name is required once no client
                      lacks it, unless the operator has generated the CA.
                    enum:
                    - Required
                    - Optional
                    - Disabled
                    nullable: true
                    type: string
                  extraDNSNames:
                    description: More DNS names for the node certificate, such as
                      that of an external load balancer.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      type: string
                    maxItems: 32
                    type: array
                  extraIPAddresses:
                    description: More IP addresses for the node certificate.
                    items:
                      maxLength: 45
                      minLength: 2
                      type: string
                    maxItems: 32
                    type: array
                  issuerRef:
                    description: The issuer of mode CertManager. It must put its CA
                      into ca.crt.
                    nullable: true
                    properties:
                      group:
                        description: API group of the issuer. If omitted, cert-manager.io.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      kind:
                        description: Kind of the issuer, such as ClusterIssuer. If
                          omitted, Issuer. The operator's chart must allow each issuer
                          of another kind or group.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                      name:
                        description: Name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  mode:
                    description: 'The source of the certificates: OperatorCA, CertManager
                      or UserProvided. With Disabled, traffic is not encrypted and
                      clients are not authenticated. A running cluster can leave Disabled,
                      by two rolling restarts, and cannot return to it.'
                    enum:
                    - OperatorCA
                    - CertManager
                    - UserProvided
                    - Disabled
                    type: string
                  nodeSecretName:
                    description: The Secret with the nodes' ca.crt, tls.crt and tls.key
                      in mode UserProvided. It must have the label crdb.dev/cluster
                      with the name of this cluster.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  plaintextClients:
                    description: The handling of SQL clients that use no TLS or have
                      no credentials.
                    enum:
                    - Accept
                    - Refuse
                    nullable: true
                    type: string
                  renewalRequest:
                    description: Changing this value renews the certificates of the
                      nodes and of root in mode OperatorCA. `kubectl crdb cert renew`
                      sets this field.
                    maxLength: 63
                    type: string
                  rootSecretName:
                    description: The Secret with the client certificate of root in
                      mode UserProvided, with the same keys and label. The operator
                      uses it for the admin API.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                required:
                - mode
                type: object
                x-kubernetes-validations:
                - message: tls.caSecretName belongs to mode OperatorCA
                  rule: self.mode == 'OperatorCA' || !has(self.caSecretName)
                - message: tls.issuerRef belongs to mode CertManager, which requires
                    it
                  rule: (self.mode == 'CertManager') == has(self.issuerRef)
                - message: tls.nodeSecretName and tls.rootSecretName belong to mode
                    UserProvided, which requires both
                  rule: (self.mode == 'UserProvided') == has(self.nodeSecretName)
                    && (self.mode == 'UserProvided') == has(self.rootSecretName)
                - message: tls.certificateLifetimeSeconds must be at least 3600 with
                    cert-manager
                  rule: self.mode != 'CertManager' || !has(self.certificateLifetimeSeconds)
                    || self.certificateLifetimeSeconds >= 3600
                - message: tls.plaintextClients cannot be Refuse in mode Disabled
                  rule: self.mode != 'Disabled' || !has(self.plaintextClients) ||
                    self.plaintextClients == 'Accept'
              topology:
                description: The regions and zones that pools may refer to.
                nullable: true
                properties:
                  regions:
                    description: The regions. If spec.replication declares a default
                      without lease preferences, leases prefer the regions in this
                      order.
                    items:
                      description: A region and its zones.
                      properties:
                        name:
                          description: Name of the region, the value of the locality
                            tier `region`.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        zones:
                          default: []
                          description: The zones, as values of the Kubernetes node
                            label topology.kubernetes.io/zone.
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
                description: Upgrades and rolling restarts of running nodes.
                properties:
                  backup:
                    description: A full backup that must succeed before the first
                      node is upgraded.
                    nullable: true
                    properties:
                      deadlineSeconds:
                        default: 14400
                        description: The time after which the backup is cancelled,
                          and the upgrade refused.
                        format: uint32
                        maximum: 2592000
                        minimum: 1
                        type: integer
                      storage:
                        description: The storage of the backup.
                        properties:
                          directory:
                            description: The directory below each URL, or . for none.
                              If omitted, NAMESPACE/CLUSTER, so that clusters can
                              share a URL and a recreated cluster finds the backups
                              of its predecessor.
                            maxLength: 255
                            nullable: true
                            pattern: ^(\.|[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*)$
                            type: string
                          encrypted:
                            description: Encrypts the backups with the entry passphrase
                              of the Secret.
                            type: boolean
                          regions:
                            description: The regions whose rows have a destination
                              of their own.
                            items:
                              description: The destination of one region's rows.
                              properties:
                                name:
                                  description: Name of the region, the value of the
                                    locality tier `region`.
                                  maxLength: 63
                                  minLength: 1
                                  pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                  type: string
                                secretName:
                                  description: The Secret with the credentials of
                                    this destination. If omitted, that of the storage.
                                  maxLength: 253
                                  minLength: 1
                                  nullable: true
                                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                                  type: string
                                url:
                                  description: The bucket and path, written like the
                                    URL of the storage.
                                  maxLength: 1024
                                  pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                                  type: string
                                  x-kubernetes-validations:
                                  - message: credentials belong in the Secret of secretName
                                    rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                              required:
                              - name
                              - url
                              type: object
                            maxItems: 16
                            type: array
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                          secretName:
                            description: The Secret with the credentials and the passphrase.
                              It must list the name of the cluster in its annotation
                              crdb.dev/backup-for.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                            type: string
                          url:
                            description: The bucket and path, as s3://BUCKET/PATH,
                              gs://BUCKET/PATH or azure://CONTAINER/PATH. It may have
                              parameters such as AWS_ENDPOINT and AWS_REGION, and
                              AUTH=implicit for a workload identity, but no credentials.
                            maxLength: 1024
                            pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                            type: string
                            x-kubernetes-validations:
                            - message: credentials belong in the Secret of secretName
                              rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                        required:
                        - url
                        type: object
                        x-kubernetes-validations:
                        - message: encrypted needs secretName, for the passphrase
                          rule: '!has(self.encrypted) || !self.encrypted || has(self.secretName)'
                    required:
                    - storage
                    type: object
                  canary:
                    description: The health checks of the first upgraded node.
                    nullable: true
                    properties:
                      maxErrorPercent:
                        default: 5
                        description: The percentage points by which the canary's share
                          of failed statements may exceed that of the other nodes.
                          100 turns the check off.
                        format: uint32
                        maximum: 100
                        minimum: 0
                        type: integer
                      readyTimeoutSeconds:
                        default: 600
                        description: The time for which the canary may be unready.
                          It is also the timeout of the preflight pod.
                        format: uint32
                        maximum: 86400
                        minimum: 1
                        type: integer
                      soakSeconds:
                        default: 300
                        description: The time for which the canary must be Ready before
                          the next node is upgraded.
                        format: uint32
                        maximum: 604800
                        minimum: 0
                        type: integer
                    type: object
                  finalization:
                    description: 'The trigger that raises the cluster version after
                      an upgrade, which enables the new features and ends the possibility
                      of a rollback. Default: Automatic.'
                    enum:
                    - Automatic
                    - Manual
                    nullable: true
                    type: string
                  finalizeAfterSeconds:
                    description: 'The time between the upgrade of the last node and
                      an automatic finalization. Default: 86400.'
                    format: uint32
                    maximum: 31536000
                    minimum: 0
                    nullable: true
                    type: integer
                  finalizeRequest:
                    description: Setting this to the value of status.upgrade.id finalizes
                      that upgrade as soon as all nodes are upgraded. `kubectl crdb
                      upgrade finalize` sets this field.
                    maxLength: 160
                    type: string
                  maintenanceWindow:
                    description: The times at which podUpdatePolicy Rolling may restart
                      a node. If omitted, at any time.
                    nullable: true
                    properties:
                      days:
                        description: The days on which the window opens. If omitted,
                          every day.
                        items:
                          description: A day of the week.
                          enum:
                          - Monday
                          - Tuesday
                          - Wednesday
                          - Thursday
                          - Friday
                          - Saturday
                          - Sunday
                          type: string
                        maxItems: 7
                        type: array
                      durationMinutes:
                        description: The length of the window. It may extend into
                          the next day.
                        format: uint32
                        maximum: 1440
                        minimum: 1
                        type: integer
                      start:
                        description: The time at which the window opens, as HH:MM
                          in UTC.
                        maxLength: 5
                        pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                        type: string
                    required:
                    - durationMinutes
                    - start
                    type: object
                  paused:
                    description: Holds an upgrade, and a rolling restart, before its
                      next node. A rollback continues.
                    type: boolean
                  podUpdatePolicy:
                    description: The time at which a change of resources, arguments
                      or the pod template reaches running pods. With OnRestart, the
                      default, it waits for restartRequest or another replacement
                      of the pod. With Rolling, the operator restarts the nodes in
                      turn.
                    enum:
                    - OnRestart
                    - Rolling
                    nullable: true
                    type: string
                  restartRequest:
                    description: Changing this value restarts every node once. Nodes
                      restart in turn, each after all ranges are fully replicated.
                      `kubectl crdb restart` sets this field.
                    maxLength: 63
                    type: string
                  retryRequest:
                    description: Changing this value tries an upgrade again that was
                      refused or rolled back automatically. `kubectl crdb upgrade
                      resume` sets this field.
                    maxLength: 63
                    type: string
                type: object
              version:
                description: Version of the nodes, for example v0.2.0. It is the tag
                  of the image. Changing it upgrades the cluster, and setting the
                  old value again before the finalization rolls it back.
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
            - fieldPath: .tls.mode
              message: 'profile Production needs TLS: choose another tls.mode, or
                profile Dev'
              rule: self.profile != 'Production' || self.tls.mode != 'Disabled'
            - message: 'profile Production needs authenticated clients: tls.plaintextClients
                cannot be Accept'
              rule: self.profile != 'Production' || !has(self.tls.plaintextClients)
                || self.tls.plaintextClients == 'Refuse'
            - message: profile Production needs requests.cpu and limits.memory, in
                a pool's resources or else in nodeDefaults.resources
              rule: 'self.profile != ''Production'' || self.pools.all(p, p.nodes ==
                0 || (has(p.resources) ? has(p.resources.requests) && ''cpu'' in p.resources.requests
                && has(p.resources.limits) && ''memory'' in p.resources.limits : has(self.nodeDefaults.resources)
                && has(self.nodeDefaults.resources.requests) && ''cpu'' in self.nodeDefaults.resources.requests
                && has(self.nodeDefaults.resources.limits) && ''memory'' in self.nodeDefaults.resources.limits))'
            - message: 'profile Production needs volumes: storage.ephemeral must be
                false'
              rule: 'self.profile != ''Production'' || self.pools.all(p, p.nodes ==
                0 || !(has(p.storage) ? p.storage.ephemeral : self.nodeDefaults.storage.ephemeral))'
            - message: profile Production needs at least three nodes
              rule: self.profile != 'Production' || has(self.multiCluster) || self.pools.map(p,
                p.nodes).sum() >= 3
            - message: profile Production needs nodes in three zones, or nodeDefaults.hostAntiAffinity
                Required
              rule: self.profile != 'Production' || !has(self.nodeDefaults.hostAntiAffinity)
                || self.pools.all(p, p.nodes == 0) || self.nodeDefaults.hostAntiAffinity
                == 'Required' || (has(self.topology) && self.topology.regions.map(r,
                size(r.zones.filter(z, self.pools.exists(p, p.nodes > 0 && has(p.zone)
                && p.zone == z)))).sum() >= 3)
            - message: every pool's region must be listed in topology.regions
              rule: '!has(self.topology) ? self.pools.all(p, !has(p.region)) : self.pools.all(p,
                !has(p.region) || self.topology.regions.exists(r, r.name == p.region))'
            - message: every pool's zone must be listed in the zones of its region
                in topology.regions
              rule: '!has(self.topology) || self.pools.all(p, !has(p.region) || !has(p.zone)
                || self.topology.regions.all(r, r.name != p.region || p.zone in r.zones))'
            - fieldPath: .loadBalancer.service
              message: 'a Service of type LoadBalancer needs loadBalancerSourceRanges:
                without TLS anybody who reaches it has all rights'
              rule: self.loadBalancer.service.type != 'LoadBalancer' || size(self.loadBalancer.service.loadBalancerSourceRanges)
                > 0 || (self.tls.mode != 'Disabled' && (!has(self.tls.plaintextClients)
                || self.tls.plaintextClients == 'Refuse'))
            - message: 'power cannot be Stopped with ephemeral storage: the data would
                be lost with the pods'
              rule: 'self.power != ''Stopped'' || self.pools.all(p, p.nodes == 0 ||
                !(has(p.storage) ? p.storage.ephemeral : self.nodeDefaults.storage.ephemeral))'
            - message: 'a cluster needs at least one node: pools[].nodes of one pool
                must be above 0'
              rule: self.pools.exists(p, p.nodes > 0) || (has(self.multiCluster) &&
                has(self.multiCluster.clusterID))
          status:
            default:
              observedGeneration: -1
            description: Observed state of a database cluster.
            nullable: true
            properties:
              clusterID:
                description: Id of the cluster, chosen once before the first node
                  is initialized.
                nullable: true
                type: string
              clusterSettings:
                description: State of each entry of spec.clusterSettings.
                items:
                  description: State of a declared cluster setting.
                  properties:
                    applied:
                      description: That value as the database prints it. Absent until
                        it is applied.
                      nullable: true
                      type: string
                    error:
                      description: The database's reason for rejecting the value.
                      nullable: true
                      type: string
                    name:
                      description: Name of the setting.
                      type: string
                    value:
                      description: The declared value that was last written.
                      type: string
                  required:
                  - name
                  - value
                  type: object
                type: array
              conditions:
                description: The cluster's conditions.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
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
              databases:
                description: State of each database that the operator creates.
                items:
                  description: The status of a database that the operator creates.
                  properties:
                    dialect:
                      description: 'The dialect of new sessions in the database: cockroachdb
                        or postgresql. If omitted, it is left as it is.'
                      enum:
                      - cockroachdb
                      - postgresql
                      nullable: true
                      type: string
                    message:
                      description: The reason why the state is not Applied.
                      type: string
                    multiRegion:
                      description: The declared regions that the state refers to.
                      nullable: true
                      properties:
                        primaryRegion:
                          description: The region of the tables that name no other.
                          maxLength: 63
                          minLength: 1
                          type: string
                        regions:
                          description: The other regions. One that is not listed is
                            dropped from the database, unless it has rows.
                          items:
                            type: string
                          maxItems: 16
                          type: array
                        survive:
                          description: 'The failure that the database survives: zone,
                            which is the default, or region.'
                          enum:
                          - zone
                          - region
                          nullable: true
                          type: string
                      required:
                      - primaryRegion
                      type: object
                    name:
                      description: Name of the database.
                      type: string
                    owner:
                      description: The declared owner that the state refers to.
                      nullable: true
                      type: string
                    sqlDialect:
                      description: The declared sqlDialect that the state refers to.
                      nullable: true
                      type: string
                    state:
                      description: Rejected, OwnerMissing, Pending or Applied.
                      enum:
                      - Rejected
                      - OwnerMissing
                      - Pending
                      - Applied
                      type: string
                    survivalProblems:
                      description: The reasons why the survival goal is not met now.
                      items:
                        type: string
                      type: array
                  required:
                  - name
                  - state
                  type: object
                maxItems: 32
                type: array
              endpoints:
                description: The addresses for clients.
                nullable: true
                properties:
                  external:
                    description: Address of the cloud's load balancer, if there is
                      one.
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
                description: The status of the load balancer.
                nullable: true
                properties:
                  drainingProxies:
                    description: Proxies that get no new connections and wait for
                      their sessions to end.
                    format: uint32
                    minimum: 0
                    type: integer
                  nodeDrainSeconds:
                    description: The maximum duration of a node drain, computed from
                      the last read cluster settings.
                    format: uint32
                    minimum: 0
                    nullable: true
                    type: integer
                  serving:
                    description: The type that handles new connections. It differs
                      from the spec until the new type is ready.
                    enum:
                    - Service
                    - Envoy
                    - HAProxy
                    type: string
                  zones:
                    description: The zones that have nodes.
                    items:
                      description: The SQL endpoint of one zone.
                      properties:
                        name:
                          description: The zone name. For pools without a zone, their
                            region or `default`.
                          type: string
                        readyNodes:
                          description: The number of nodes that accept connections.
                          format: uint32
                          minimum: 0
                          type: integer
                        readyProxies:
                          description: The number of proxies of the declared type
                            that accept connections.
                          format: uint32
                          minimum: 0
                          type: integer
                        sql:
                          description: Host and port of the zone's own Service, if
                            spec.loadBalancer.service.perZone is set.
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
              multiCluster:
                description: The state of spec.multiCluster.
                nullable: true
                properties:
                  caBundle:
                    description: This site's CAs and certificate names, for its entry
                      in spec.multiCluster.sites.
                    type: string
                  closed:
                    description: Whether this site serves no clients, because it has
                      not joined, or another site still restores the database.
                    type: boolean
                  coordinator:
                    description: The coordinator that the database has recorded.
                    nullable: true
                    type: string
                  lease:
                    description: The disruption lease, unless it is free.
                    nullable: true
                    properties:
                      purpose:
                        description: The work for which it is held, such as "restart
                          prod-a-1".
                        type: string
                      site:
                        description: The site that holds it.
                        type: string
                    required:
                    - purpose
                    - site
                    type: object
                  sites:
                    description: Each site of the spec or of the database, including
                      this one.
                    items:
                      description: State of one site.
                      properties:
                        cidrs:
                          description: The networks that it declares for its own pods.
                          items:
                            type: string
                          type: array
                        heartbeatTime:
                          description: The last heartbeat of its operator, as of status.observedTime.
                          format: date-time
                          nullable: true
                          type: string
                        link:
                          description: The result of the last probe from a node of
                            this object. Absent if none could be made.
                          nullable: true
                          properties:
                            failedStage:
                              description: A stage of the connection between two sites.
                              enum:
                              - DNS
                              - Route
                              - TLS
                              - Identity
                              - MTU
                              - Clock
                              - Membership
                              nullable: true
                              type: string
                            message:
                              description: The error of that stage.
                              type: string
                          type: object
                        liveNodes:
                          default: 0
                          description: The number of those that are live.
                          format: uint32
                          minimum: 0
                          type: integer
                        name:
                          description: Name of the site.
                          type: string
                        nodeIDs:
                          description: The ids of its nodes that are not decommissioned.
                          items:
                            format: uint32
                            minimum: 0
                            type: integer
                          type: array
                        operatorVersion:
                          description: The version of its operator.
                          type: string
                        phase:
                          description: The state that the database has recorded.
                          enum:
                          - Joining
                          - Active
                          - Removing
                          - Removed
                          type: string
                        regions:
                          description: The regions of its pools.
                          items:
                            type: string
                          type: array
                        stopped:
                          description: Whether it has asked for a stop, and has no
                            live node.
                          type: boolean
                        versions:
                          description: The versions of its nodes.
                          items:
                            type: string
                          type: array
                      required:
                      - name
                      - phase
                      type: object
                    type: array
                  stopDeferred:
                    description: Whether spec.power asks for a stop of this site alone,
                      which waits for the disruption lease and for every range to
                      have a quorum without it.
                    type: boolean
                type: object
              nodeRows:
                description: The status of each node that the database knows, including
                  decommissioned ones. At most 100 entries.
                items:
                  description: State of a node.
                  properties:
                    decommission:
                      description: The progress of the node's decommission. Absent
                        if there is none or it is complete.
                      nullable: true
                      properties:
                        blockers:
                          description: The reasons why the decommission cannot proceed.
                          items:
                            type: string
                          maxItems: 5
                          type: array
                        bytesPerSecond:
                          default: 0
                          description: The transfer rate in bytes per second, or 0
                            if unknown.
                          format: uint64
                          minimum: 0
                          type: integer
                        declared:
                          default: false
                          description: Whether the spec requested the decommission,
                            rather than a direct request to the database. If so, removing
                            the request from the spec recommissions the node.
                          type: boolean
                        etaSeconds:
                          default: 0
                          description: The estimated seconds until the node is empty,
                            or 0 if unknown.
                          format: uint64
                          minimum: 0
                          type: integer
                        lost:
                          description: Whether the node was declared lost. It is then
                            decommissioned even if it returns.
                          type: boolean
                        message:
                          default: ""
                          description: A description of the phase and of what it is
                            waiting for.
                          type: string
                        remainingBytes:
                          default: 0
                          description: The size of the replicas that are still there;
                            refreshed at intervals.
                          format: uint64
                          minimum: 0
                          type: integer
                        remainingReplicas:
                          default: 0
                          description: Replicas that are still there; refreshed at
                            intervals.
                          format: uint64
                          minimum: 0
                          type: integer
                        stalledSince:
                          description: The time of the last progress, if the decommission
                            is stalled.
                          format: date-time
                          nullable: true
                          type: string
                        startBytes:
                          default: 0
                          description: The size of the node's replicas when the decommission
                            began, or 0 if unknown.
                          format: uint64
                          minimum: 0
                          type: integer
                        startReplicas:
                          default: 0
                          description: The number of replicas on the node when the
                            decommission began.
                          format: uint64
                          minimum: 0
                          type: integer
                        state:
                          description: The current phase.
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
                      minimum: 0
                      type: integer
                    linkFaults:
                      description: The first few of the node's broken or slow links
                        to running peers, with their relays.
                      items:
                        type: string
                      type: array
                    liveness:
                      description: The node's liveness according to the database.
                      enum:
                      - Live
                      - Suspect
                      - Dead
                      - Unknown
                      type: string
                    maintenance:
                      description: Whether the node was drained because of spec.maintenance.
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
                      description: The name of the slot. If another node has since
                        taken the slot, the node ID is appended, as in prod-a-1.n1.
                      type: string
                    nodeID:
                      description: The node's ID in the database. Absent until the
                        node has joined.
                      format: uint32
                      minimum: 0
                      nullable: true
                      type: integer
                    placement:
                      description: The result of comparing the machine's zone with
                        the pool's. Absent if the pool has no zone or region, or the
                        pod has no machine.
                      nullable: true
                      properties:
                        message:
                          description: The details, unless the state is Verified.
                          type: string
                        state:
                          description: Whether the machine is in the declared zone.
                          enum:
                          - Verified
                          - Mismatch
                          - Unverified
                          type: string
                      required:
                      - state
                      type: object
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
                      minimum: 0
                      type: integer
                    ready:
                      description: Whether the pod is Ready.
                      type: boolean
                    region:
                      description: Region of the pool.
                      nullable: true
                      type: string
                    removal:
                      description: The result of the decommission preflight check,
                        at most 30 s old.
                      nullable: true
                      properties:
                        messages:
                          description: Warnings, or the reasons for a refusal.
                          items:
                            type: string
                          maxItems: 5
                          type: array
                        verdict:
                          description: Whether the node can be decommissioned.
                          enum:
                          - Ready
                          - Degraded
                          - Refused
                          type: string
                      required:
                      - verdict
                      type: object
                    slowness:
                      description: The evidence that the node is much slower than
                        its peers. Absent if it is not.
                      nullable: true
                      type: string
                    storeUUID:
                      description: UUID of the node's store.
                      nullable: true
                      type: string
                    usedBytes:
                      default: 0
                      description: Bytes used on the node's disk, in steps of 64 MiB;
                        refreshed at intervals.
                      format: uint64
                      minimum: 0
                      type: integer
                    version:
                      description: Version that the node runs.
                      nullable: true
                      type: string
                    volume:
                      description: The node's volume. Absent while its claim is not
                        bound.
                      nullable: true
                      properties:
                        capacityBytes:
                          description: The size that the volume has.
                          format: uint64
                          minimum: 0
                          type: integer
                        storageClassName:
                          description: The storage class.
                          nullable: true
                          type: string
                      required:
                      - capacityBytes
                      type: object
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
                description: Node counts.
                nullable: true
                properties:
                  desired:
                    description: The number of nodes that the pools ask for, minus
                      those removed by spec.decommission.
                    format: uint32
                    minimum: 0
                    type: integer
                  live:
                    description: The number of nodes that the database considers live.
                    format: uint32
                    minimum: 0
                    type: integer
                  ready:
                    description: The number of nodes whose pods are Ready, excluding
                      nodes to be decommissioned.
                    format: uint32
                    minimum: 0
                    type: integer
                required:
                - desired
                - live
                - ready
                type: object
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              observedTime:
                description: The time at which the operator wrote this status. It
                  rewrites the status about every five minutes, so a much older time
                  means that the cluster is not being reconciled.
                format: date-time
                nullable: true
                type: string
              operation:
                description: The disruptive step in progress, recorded before it starts.
                nullable: true
                properties:
                  nodeID:
                    description: The affected node, if the step changes a node's membership.
                    format: uint32
                    minimum: 0
                    nullable: true
                    type: integer
                  podUID:
                    description: The UID of the slot's pod when the step was planned.
                    nullable: true
                    type: string
                  slot:
                    description: The name of the affected slot.
                    type: string
                  startTime:
                    description: The time at which the step was planned.
                    format: date-time
                    type: string
                  storeUUID:
                    description: The UUID of the slot's store when the step was planned.
                    nullable: true
                    type: string
                  type:
                    description: The type of the step.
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
              operatorLease:
                description: The leader election Lease of the operator that wrote
                  this status, as NAMESPACE/NAME. The status is current only while
                  that Lease is renewed.
                nullable: true
                type: string
              pools:
                description: State of each pool.
                items:
                  description: State of a pool.
                  properties:
                    desired:
                      description: The number of nodes that the pool asks for, minus
                        those removed by spec.decommission.
                      format: uint32
                      minimum: 0
                      type: integer
                    lastSlot:
                      description: The highest slot number ever assigned.
                      format: uint32
                      minimum: 0
                      type: integer
                    name:
                      description: Name of the pool.
                      type: string
                    ready:
                      description: The number of nodes whose pods are Ready, excluding
                        nodes to be decommissioned.
                      format: uint32
                      minimum: 0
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
              power:
                description: The effect of spec.power. Absent if the cluster was never
                  stopped.
                nullable: true
                properties:
                  since:
                    description: The time at which the state began. A node's downtime
                      counts from the start of Running.
                    format: date-time
                    type: string
                  state:
                    description: The current state.
                    enum:
                    - Draining
                    - Stopping
                    - Stopped
                    - Running
                    type: string
                required:
                - since
                - state
                type: object
              ranges:
                description: Range counts. Absent while no node responds.
                nullable: true
                properties:
                  constraintViolations:
                    description: Ranges with a replica that violates its zone configuration.
                    format: uint64
                    minimum: 0
                    type: integer
                  total:
                    description: All ranges.
                    format: uint64
                    minimum: 0
                    type: integer
                  unavailable:
                    description: Ranges without a quorum.
                    format: uint64
                    minimum: 0
                    type: integer
                  underReplicated:
                    description: Ranges with fewer live replicas than configured.
                    format: uint64
                    minimum: 0
                    type: integer
                required:
                - constraintViolations
                - total
                - unavailable
                - underReplicated
                type: object
              release:
                description: The release that the nodes run, or that an upgrade started
                  from.
                nullable: true
                properties:
                  digest:
                    description: The value of spec.image.digest.
                    nullable: true
                    type: string
                  repository:
                    description: The value of spec.image.repository.
                    type: string
                  version:
                    description: The value of spec.version.
                    type: string
                required:
                - repository
                - version
                type: object
              restore:
                description: The state of spec.restore.
                nullable: true
                properties:
                  collection:
                    description: The location from which the cluster was restored.
                      Present once it has succeeded.
                    nullable: true
                    type: string
                  message:
                    description: The current activity, the result or the error.
                    type: string
                  state:
                    description: Restoring, Failed, Succeeded, or Skipped for a cluster
                      that was not new.
                    enum:
                    - Restoring
                    - Failed
                    - Succeeded
                    - Skipped
                    type: string
                required:
                - message
                - state
                type: object
              tls:
                description: The state of TLS and of the certificates. Absent in mode
                  Disabled.
                nullable: true
                properties:
                  caRotationRequest:
                    description: The last spec.tls.caRotationRequest for which a CA
                      was generated.
                    type: string
                  certificates:
                    description: The certificates in the cluster's Secrets.
                    items:
                      description: A certificate in one of the cluster's Secrets.
                      properties:
                        fingerprint:
                          description: The SHA-256 hash of the certificate.
                          type: string
                        notAfter:
                          description: The time at which the certificate expires.
                          format: date-time
                          type: string
                        renewalTime:
                          description: The time at which two thirds of its life have
                            passed.
                          format: date-time
                          type: string
                        role:
                          description: Node, Root, CA, NextCA or PreviousCA.
                          enum:
                          - Node
                          - Root
                          - CA
                          - NextCA
                          - PreviousCA
                          type: string
                      required:
                      - fingerprint
                      - notAfter
                      - renewalTime
                      - role
                      type: object
                    maxItems: 32
                    type: array
                  clusterName:
                    description: The URI that names this cluster in a certificate's
                      subject alternative names. Absent if certificates are issued
                      without it.
                    nullable: true
                    type: string
                  mode:
                    description: The mode that the operator follows.
                    enum:
                    - OperatorCA
                    - CertManager
                    - UserProvided
                    - Disabled
                    type: string
                  peers:
                    description: 'Plaintext, Mixed or TLS: the connections that nodes
                      accept from each other.'
                    enum:
                    - Plaintext
                    - Mixed
                    - TLS
                    type: string
                  pendingSlots:
                    description: The slots that have not reported loading the current
                      certificate and CAs.
                    items:
                      type: string
                    maxItems: 100
                    type: array
                  plaintextClients:
                    description: Accept while any node accepts SQL clients without
                      authentication, otherwise Refuse.
                    enum:
                    - Accept
                    - Refuse
                    type: string
                  plaintextSessions:
                    description: The number of such sessions on the nodes that run
                      with certificates. Absent unless all nodes report it.
                    format: uint64
                    minimum: 0
                    nullable: true
                    type: integer
                  renewalRequest:
                    description: The last spec.tls.renewalRequest for which certificates
                      were issued.
                    type: string
                  rotation:
                    description: The CA rotation in progress.
                    nullable: true
                    properties:
                      message:
                        description: The event that ends the phase.
                        type: string
                      phase:
                        description: TrustBoth, Reissue or DropOld.
                        enum:
                        - TrustBoth
                        - Reissue
                        - DropOld
                        type: string
                    required:
                    - message
                    - phase
                    type: object
                required:
                - mode
                - peers
                - plaintextClients
                type: object
              upgrade:
                description: The state of an upgrade. Absent once it is finalized
                  or withdrawn.
                nullable: true
                properties:
                  clusterVersion:
                    description: The cluster version when the upgrade began. A rollback
                      is possible while it is active.
                    type: string
                  failure:
                    description: The reason why the upgrade was refused or rolled
                      back automatically.
                    nullable: true
                    type: string
                  from:
                    description: The release to which a rollback returns.
                    properties:
                      digest:
                        description: The value of spec.image.digest.
                        nullable: true
                        type: string
                      repository:
                        description: The value of spec.image.repository.
                        type: string
                      version:
                        description: The value of spec.version.
                        type: string
                    required:
                    - repository
                    - version
                    type: object
                  id:
                    description: The identity of this upgrade, for spec.upgrade.finalizeRequest.
                    type: string
                  message:
                    description: The current step, or what it is waiting for.
                    type: string
                  phase:
                    description: The current phase.
                    enum:
                    - Preflight
                    - Refused
                    - Canary
                    - Rolling
                    - AwaitingFinalize
                    - Finalizing
                    - RollingBack
                    - RolledBack
                    type: string
                  phaseTime:
                    description: The time at which the phase began.
                    format: date-time
                    type: string
                  retryRequest:
                    description: The value of spec.upgrade.retryRequest when the upgrade
                      began.
                    type: string
                  to:
                    description: The target release.
                    properties:
                      digest:
                        description: The value of spec.image.digest.
                        nullable: true
                        type: string
                      repository:
                        description: The value of spec.image.repository.
                        type: string
                      version:
                        description: The value of spec.version.
                        type: string
                    required:
                    - repository
                    - version
                    type: object
                  totalNodes:
                    description: The number of nodes.
                    format: uint32
                    minimum: 0
                    type: integer
                  upgradedNodes:
                    description: The number of nodes whose pods have the target release.
                    format: uint32
                    minimum: 0
                    type: integer
                required:
                - clusterVersion
                - from
                - id
                - message
                - phase
                - phaseTime
                - to
                - totalNodes
                - upgradedNodes
                type: object
              version:
                description: The running and target versions.
                nullable: true
                properties:
                  active:
                    description: The active cluster version, which every node supports.
                    nullable: true
                    type: string
                  running:
                    description: Version of the running nodes, the lowest when they
                      differ.
                    nullable: true
                    type: string
                  target:
                    description: Version that the spec asks for.
                    type: string
                required:
                - target
                type: object
              zoneConfigs:
                description: State of each zone configuration, those that need attention
                  first; at most 256 of them.
                items:
                  description: The status of a zone configuration that is declared
                    in the spec or was set through SQL.
                  properties:
                    appliedTime:
                      description: The time of the last change to this configuration
                        or one that it inherits from.
                      format: date-time
                      nullable: true
                      type: string
                    bytes:
                      description: The size of the keys and values in all ranges of
                        the zone. Present with `bytesToGo`.
                      format: uint64
                      minimum: 0
                      nullable: true
                      type: integer
                    bytesToGo:
                      description: The size of those ranges' keys and values. Absent
                        unless data still has to move.
                      format: uint64
                      minimum: 0
                      nullable: true
                      type: integer
                    live:
                      additionalProperties:
                        type: string
                      description: The fields that the object has in the database,
                        by their names in the spec.
                      type: object
                    message:
                      description: The reason why the declared configuration is not
                        applied.
                      type: string
                    rangesToGo:
                      description: The number of ranges that still have to split or
                        move replicas. Absent until it is measured.
                      format: uint64
                      minimum: 0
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
                      minimum: 0
                      type: integer
                    unsatisfiable:
                      description: The reason why the cluster's nodes cannot satisfy
                        the configuration.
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
        - message: 'metadata.name must be no longer than 24 characters: names of the
            nodes are made from it'
          rule: size(self.metadata.name) <= 24
        - message: metadata.name must start with a letter and hold only lower case
            letters, digits and '-'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'tls.mode cannot return to Disabled once nodes run with certificates:
            to let clients in without TLS, set tls.plaintextClients to Accept'
          rule: self.spec.tls.mode != 'Disabled' || oldSelf.spec.tls.mode == 'Disabled'
            || !has(oldSelf.status) || !has(oldSelf.status.clusterID) || !has(oldSelf.status.tls)
            || oldSelf.status.tls.peers == 'Plaintext'
        - message: 'profile Production needs authenticated clients, and this cluster
            accepts others: set tls.plaintextClients to Refuse'
          rule: self.spec.profile != 'Production' || oldSelf.spec.profile == 'Production'
            || has(self.spec.tls.plaintextClients) || !has(oldSelf.status) || !has(oldSelf.status.clusterID)
            || (has(oldSelf.status.tls) && oldSelf.status.tls.plaintextClients ==
            'Refuse')
        - message: multiCluster cannot be removed, and its site cannot be changed
          rule: '!has(oldSelf.spec.multiCluster) || !has(oldSelf.status) || !has(oldSelf.status.multiCluster)
            || !has(oldSelf.status.clusterID) || (has(self.spec.multiCluster) && self.spec.multiCluster.site
            == oldSelf.spec.multiCluster.site)'
        - message: 'multiCluster.clusterID cannot be removed: this site would initialize
            a second database'
          rule: '!has(oldSelf.spec.multiCluster) || !has(oldSelf.spec.multiCluster.clusterID)
            || (has(oldSelf.status) && has(oldSelf.status.clusterID)) || (has(self.spec.multiCluster)
            && has(self.spec.multiCluster.clusterID))'
        - message: 'a pool can be removed once its nodes is 0: set that first'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.clusterID) || oldSelf.spec.pools.all(o,
            o.nodes == 0 || self.spec.pools.exists(p, p.name == o.name))'
        - message: 'region and zone of a pool are immutable: make a new pool'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.clusterID) || oldSelf.spec.pools.all(o,
            self.spec.pools.all(p, p.name != o.name || (has(p.region) == has(o.region)
            && has(p.zone) == has(o.zone) && (!has(o.region) || p.region == o.region)
            && (!has(o.zone) || p.zone == o.zone))))'
        - message: 'storage.ephemeral of an initialized cluster cannot be changed:
            make a new pool'
          rule: 'oldSelf.spec.pools.all(o, self.spec.pools.all(p, p.name != o.name
            || (has(p.storage) ? p.storage.ephemeral : self.spec.nodeDefaults.storage.ephemeral)
            == (has(o.storage) ? o.storage.ephemeral : oldSelf.spec.nodeDefaults.storage.ephemeral)))
            || !has(oldSelf.status) || !has(oldSelf.status.conditions) || !oldSelf.status.conditions.exists(c,
            c.type == ''Initialized'' && c.status == ''True'')'
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: crdb-operator-crds/templates/crdbrestores.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: crdbrestores.crdb.dev
spec:
  group: crdb.dev
  names:
    categories:
    - crdb
    kind: CrdbRestore
    plural: crdbrestores
    singular: crdbrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    - jsonPath: .status.percent
      name: Percent
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.backup.chain
      name: Chain
      priority: 1
      type: string
    - jsonPath: .status.jobID
      name: Job
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One restore into a CrdbCluster. It overwrites nothing. Deleting
          it cancels a running job.
        properties:
          spec:
            description: One restore into a running cluster.
            properties:
              asOf:
                description: The time to restore to, such as 2026-03-01T12:00:00Z.
                  If omitted, the end of the chain.
                format: date-time
                maxLength: 64
                nullable: true
                type: string
              chain:
                description: The chain, as a CrdbBackup or `kubectl crdb backups`
                  names it. If omitted, the newest one that covers asOf.
                maxLength: 255
                minLength: 1
                nullable: true
                type: string
              cluster:
                description: Name of the CrdbCluster to restore into, which must be
                  in the same namespace.
                maxLength: 24
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              databases:
                description: Exact names of the databases to restore, which must not
                  exist. If omitted, the whole cluster is restored, and must have
                  no data.
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              deadlineSeconds:
                default: 86400
                description: The time after which the restore is cancelled, counted
                  from the creation of the CrdbRestore.
                format: uint32
                maximum: 2592000
                minimum: 1
                type: integer
              grants:
                description: Restores the owners and grants of the databases, whose
                  roles must exist. Otherwise all their objects belong to root. Needs
                  cluster version 0.2. A whole cluster always keeps its grants.
                type: boolean
              newDatabaseName:
                description: A new name for the only database.
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
              skipZoneConfigs:
                description: Leaves out the zone configurations, for a cluster with
                  other regions. Rows are then placed regardless of their constraints.
                type: boolean
              storage:
                description: The storage of the backups. For those of another cluster,
                  set its directory.
                properties:
                  directory:
                    description: The directory below each URL, or . for none. If omitted,
                      NAMESPACE/CLUSTER, so that clusters can share a URL and a recreated
                      cluster finds the backups of its predecessor.
                    maxLength: 255
                    nullable: true
                    pattern: ^(\.|[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*)$
                    type: string
                  encrypted:
                    description: Encrypts the backups with the entry passphrase of
                      the Secret.
                    type: boolean
                  regions:
                    description: The regions whose rows have a destination of their
                      own.
                    items:
                      description: The destination of one region's rows.
                      properties:
                        name:
                          description: Name of the region, the value of the locality
                            tier `region`.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        secretName:
                          description: The Secret with the credentials of this destination.
                            If omitted, that of the storage.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          type: string
                        url:
                          description: The bucket and path, written like the URL of
                            the storage.
                          maxLength: 1024
                          pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                          type: string
                          x-kubernetes-validations:
                          - message: credentials belong in the Secret of secretName
                            rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                      required:
                      - name
                      - url
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  secretName:
                    description: The Secret with the credentials and the passphrase.
                      It must list the name of the cluster in its annotation crdb.dev/backup-for.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  url:
                    description: The bucket and path, as s3://BUCKET/PATH, gs://BUCKET/PATH
                      or azure://CONTAINER/PATH. It may have parameters such as AWS_ENDPOINT
                      and AWS_REGION, and AUTH=implicit for a workload identity, but
                      no credentials.
                    maxLength: 1024
                    pattern: ^(s3|gs|azure)://[^/?#@ ]+([/?][^#@ ]*)?$
                    type: string
                    x-kubernetes-validations:
                    - message: credentials belong in the Secret of secretName
                      rule: '!self.matches(''(?i)[?&][A-Z_]*(KEY|KEY_ID|SECRET|TOKEN|CREDENTIALS)='')'
                required:
                - url
                type: object
                x-kubernetes-validations:
                - message: encrypted needs secretName, for the passphrase
                  rule: '!has(self.encrypted) || !self.encrypted || has(self.secretName)'
              verify:
                description: Reads the restored rows back, and fails unless their
                  fingerprints are those of the backup.
                type: boolean
            required:
            - cluster
            - storage
            type: object
            x-kubernetes-validations:
            - message: newDatabaseName needs exactly one entry in databases
              rule: '!has(self.newDatabaseName) || (has(self.databases) && size(self.databases)
                == 1)'
          status:
            default:
              observedGeneration: -1
            description: The state of a backup or restore job.
            nullable: true
            properties:
              active:
                description: Whether the job may exist and was not seen to end.
                type: boolean
              backup:
                description: The backup that was written or restored.
                nullable: true
                properties:
                  bytes:
                    description: The size of its files.
                    format: uint64
                    minimum: 0
                    type: integer
                  chain:
                    description: 'The directory of its chain: a full backup and the
                      incremental ones that follow it.'
                    type: string
                  endTime:
                    description: The time at which it is consistent, to the nanosecond.
                    type: string
                  historyStartTime:
                    description: The earliest time that its revision history covers.
                      Absent if it has none.
                    nullable: true
                    type: string
                  incremental:
                    description: Whether it holds only the changes since the previous
                      backup of its chain.
                    type: boolean
                  notices:
                    description: Warnings, such as that rows have left their region.
                    items:
                      type: string
                    type: array
                  rows:
                    description: The number of rows.
                    format: uint64
                    minimum: 0
                    type: integer
                required:
                - bytes
                - chain
                - endTime
                - incremental
                - rows
                type: object
              clusterID:
                description: Id of the cluster that has the job.
                nullable: true
                type: string
              collection:
                description: 'The location of the backups: the URL with its directory.'
                type: string
              completionTime:
                description: The time at which the phase became Succeeded or Failed.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: The conditions Complete and Failed, as those of a Job,
                  and Reconciling or Stalled.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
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
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              jobID:
                description: Id of the job in SHOW JOBS, recorded before the job is
                  started.
                nullable: true
                type: string
              message:
                description: The current activity, the result or the error.
                type: string
              observedGeneration:
                description: The generation of the object that this status describes.
                format: int64
                nullable: true
                type: integer
              percent:
                description: The estimated progress, from 0 to 100.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              phase:
                default: Pending
                description: Pending, Running, Succeeded or Failed.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                type: string
              reason:
                description: The cause of the phase, in one word.
                type: string
              startTime:
                description: The time at which the job was first seen.
                format: date-time
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: CrdbRestore
        type: object
        x-kubernetes-validations:
        - message: 'spec is immutable: create another CrdbRestore'
          rule: self.spec == oldSelf.spec
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: crdb-operator-crds/templates/crdbusers.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: crdbusers.crdb.dev
spec:
  group: crdb.dev
  names:
    categories:
    - crdb
    kind: CrdbUser
    plural: crdbusers
    singular: crdbuser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.username
      name: User
      type: string
    - jsonPath: .status.secretName
      name: Secret
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.authentication
      name: Auth
      priority: 1
      type: string
    - jsonPath: .status.certificateNotAfter
      name: Expires
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A SQL user of a CrdbCluster, with a Secret from which applications
          connect.
        properties:
          spec:
            description: Desired state of a SQL user.
            properties:
              authentication:
                default: Password
                description: 'Password, or Certificate: the user has no password,
                  and the operator issues and renews a client certificate. That needs
                  a cluster with tls.mode OperatorCA.'
                enum:
                - Password
                - Certificate
                type: string
              cluster:
                description: Name of the CrdbCluster, which must be in the same namespace.
                  Immutable.
                maxLength: 24
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              database:
                default: defaultdb
                description: The database in the Secret's URLs.
                maxLength: 128
                minLength: 1
                type: string
              deletionPolicy:
                default: Retain
                description: 'Retain, or Drop: the SQL user is dropped when this object
                  is deleted.'
                enum:
                - Retain
                - Drop
                type: string
              grants:
                description: The user's privileges. Removing one revokes it. Privileges
                  that were never listed here are left alone.
                items:
                  description: Privileges on an object.
                  properties:
                    database:
                      description: Exact name of the database.
                      maxLength: 128
                      minLength: 1
                      nullable: true
                      type: string
                    name:
                      description: Exact name of the table or sequence.
                      maxLength: 128
                      minLength: 1
                      nullable: true
                      type: string
                    privileges:
                      description: Keywords of GRANT in upper case, such as SELECT,
                        ALL or VIEWJOB.
                      items:
                        maxLength: 32
                        pattern: ^[A-Z]+$
                        type: string
                      minItems: 1
                      type: array
                    schema:
                      description: Exact name of the schema. If omitted, public.
                      maxLength: 128
                      minLength: 1
                      nullable: true
                      type: string
                    target:
                      description: System, Database, Schema, Table, Sequence, AllTables
                        or AllSequences. The last two cover the present and future
                        objects of a schema.
                      enum:
                      - System
                      - Database
                      - Schema
                      - Table
                      - Sequence
                      - AllTables
                      - AllSequences
                      type: string
                  required:
                  - privileges
                  - target
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-validations:
                - message: a grant needs a database, unless its target is System,
                    which takes none
                  rule: self.all(g, has(g.database) == (g.target != 'System'))
                - message: a grant needs a name if its target is Table or Sequence,
                    and takes none otherwise
                  rule: self.all(g, has(g.name) == (g.target in ['Table', 'Sequence']))
                - message: a grant takes no schema if its target is System or Database
                  rule: self.all(g, !has(g.schema) || !(g.target in ['System', 'Database']))
              mountPath:
                default: /etc/crdb
                description: The directory in which applications mount the Secret.
                  Its URLs name files there.
                maxLength: 255
                minLength: 1
                pattern: ^/
                type: string
              passwordSecret:
                description: The Secret that holds the password. It must list the
                  name of this object in its annotation crdb.dev/password-for. If
                  omitted, a password is generated.
                nullable: true
                properties:
                  key:
                    default: password
                    description: The entry with the password. Every byte counts, also
                      a final line break.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[-._a-zA-Z0-9]+$
                    type: string
                  name:
                    description: Name of the Secret.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                required:
                - name
                type: object
              roles:
                description: Exact names of the roles that the user is a member of.
                  Removing one revokes it.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: set
              secretName:
                description: Name of the Secret that the operator writes. If omitted,
                  the name of this object followed by -credentials. Immutable.
                maxLength: 253
                minLength: 1
                nullable: true
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                type: string
              takeOver:
                description: Takes over a SQL user that no CrdbUser of this name created,
                  replaces its password, and revokes what another CrdbUser granted.
                  Otherwise such a user is left unchanged.
                type: boolean
              username:
                description: Exact name of the SQL user. If omitted, the name of this
                  object. Immutable.
                maxLength: 63
                minLength: 1
                nullable: true
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: passwordSecret belongs to authentication Password
              rule: self.authentication == 'Password' || !has(self.passwordSecret)
            - message: 'cluster, username and secretName are immutable: create another
                CrdbUser'
              rule: self.cluster == oldSelf.cluster && has(self.username) == has(oldSelf.username)
                && (!has(self.username) || self.username == oldSelf.username) && has(self.secretName)
                == has(oldSelf.secretName) && (!has(self.secretName) || self.secretName
                == oldSelf.secretName)
          status:
            default:
              observedGeneration: -1
            description: Observed state of a SQL user.
            nullable: true
            properties:
              certificateNotAfter:
                description: The time at which the client certificate expires.
                format: date-time
                nullable: true
                type: string
              clusterID:
                description: Id of the cluster that the fields managed, roles and
                  grants refer to.
                nullable: true
                type: string
              conditions:
                description: The conditions Ready, LoginReady and PrivilegesGranted,
                  and Reconciling or Stalled.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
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
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              grants:
                description: The privileges that this object may have granted, recorded
                  before it does.
                items:
                  description: Privileges on an object.
                  properties:
                    database:
                      description: Exact name of the database.
                      maxLength: 128
                      minLength: 1
                      nullable: true
                      type: string
                    name:
                      description: Exact name of the table or sequence.
                      maxLength: 128
                      minLength: 1
                      nullable: true
                      type: string
                    privileges:
                      description: Keywords of GRANT in upper case, such as SELECT,
                        ALL or VIEWJOB.
                      items:
                        maxLength: 32
                        pattern: ^[A-Z]+$
                        type: string
                      minItems: 1
                      type: array
                    schema:
                      description: Exact name of the schema. If omitted, public.
                      maxLength: 128
                      minLength: 1
                      nullable: true
                      type: string
                    target:
                      description: System, Database, Schema, Table, Sequence, AllTables
                        or AllSequences. The last two cover the present and future
                        objects of a schema.
                      enum:
                      - System
                      - Database
                      - Schema
                      - Table
                      - Sequence
                      - AllTables
                      - AllSequences
                      type: string
                  required:
                  - privileges
                  - target
                  type: object
                type: array
              managed:
                description: Whether the database has confirmed that this object created
                  or took over the SQL user.
                type: boolean
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              roles:
                description: The roles that this object may have granted, recorded
                  before it does.
                items:
                  type: string
                type: array
              secretName:
                description: Name of the Secret for applications, once it is written.
                nullable: true
                type: string
              username:
                description: Name of the SQL user.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: CrdbUser
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be no longer than 63 characters: it is the
            value of a label'
          rule: size(self.metadata.name) <= 63
        - message: 'the SQL user names root, node, admin and public are reserved:
            choose another spec.username'
          rule: '!((has(self.spec.username) ? self.spec.username : self.metadata.name)
            in [''root'', ''node'', ''admin'', ''public''])'
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: crdb-operator/templates/disruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: crdb-operator
  namespace: crdb-operator
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: crdb-operator
      app.kubernetes.io/instance: crdb-operator
---
# Source: crdb-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: crdb-operator
  namespace: crdb-operator
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
---
# Source: crdb-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: crdb-operator
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
rules:
  # The only patch sets the finalizer of a cluster whose volumes are deleted with it.
  - apiGroups: [crdb.dev]
    resources: [crdbclusters]
    verbs: [get, list, watch, patch]
  - apiGroups: [crdb.dev]
    resources: [crdbclusters/status]
    verbs: [patch]
  # An owner reference that blocks deletion needs it where that is enforced.
  - apiGroups: [crdb.dev]
    resources: [crdbclusters/finalizers]
    verbs: [update]
  # The only patch sets the finalizer of a CrdbUser whose SQL user is dropped with it.
  - apiGroups: [crdb.dev]
    resources: [crdbusers]
    verbs: [get, list, watch, patch]
  - apiGroups: [crdb.dev]
    resources: [crdbusers/status]
    verbs: [patch]
  # The only patch sets the finalizer of a running job. Schedules and clusters create these objects, and
  # delete their own.
  - apiGroups: [crdb.dev]
    resources: [crdbbackups, crdbrestores]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [crdb.dev]
    resources: [crdbbackupschedules]
    verbs: [get, list, watch]
  - apiGroups: [crdb.dev]
    resources: [crdbbackups/status, crdbbackupschedules/status, crdbrestores/status]
    verbs: [patch]
  # The scratch clusters of restore drills.
  - apiGroups: [crdb.dev]
    resources: [crdbclusters]
    verbs: [create, delete]
  # Applying an object that does not exist yet needs create beside patch. The StatefulSet of a node that
  # left the cluster is deleted.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # Envoy and HAProxy, and the list of nodes that they read.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, watch, create, patch, delete]
  # What an apply cannot mend is replaced, which is an update.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get, list, create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, update, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, create, patch, delete]
  # A pod that is down is deleted so that it is made anew from a mended template.
  # A pod is annotated so that its kubelet fetches changed certificates or a list of nodes at once.
  # The only pod that is created checks the image of an upgrade.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  # A pod whose node the database does not hear of is not called ready any more.
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  # A pod that runs is restarted by eviction, which heeds the disruption budget.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Volume claims are marked with the store on them, and expanded. They are deleted only where
  # spec.deletionPolicy says Delete, and after a restore drill.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  # Certificates, and the credentials of CrdbUsers. Secrets are read by name, never listed or watched.
  # They are deleted only with the volumes of their cluster.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, update, delete]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  # Only events say why a pod is refused, or why its volume is not attached.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: crdb-operator/templates/rbac.yaml
# The operator compares the zone of each pod's machine with the declared one, and warns of a storage
# class that retains the volumes which a cluster is to delete.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: crdb-operator-nodes
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
---
# Source: crdb-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: crdb-operator
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: crdb-operator
subjects:
  - kind: ServiceAccount
    name: crdb-operator
    namespace: crdb-operator
---
# Source: crdb-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: crdb-operator-nodes
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: crdb-operator-nodes
subjects:
  - kind: ServiceAccount
    name: crdb-operator
    namespace: crdb-operator
---
# Source: crdb-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: crdb-operator-leader
  namespace: crdb-operator
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [crdb-operator]
    verbs: [get, update]
---
# Source: crdb-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: crdb-operator-leader
  namespace: crdb-operator
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: crdb-operator-leader
subjects:
  - kind: ServiceAccount
    name: crdb-operator
    namespace: crdb-operator
---
# Source: crdb-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: crdb-operator
  namespace: crdb-operator
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  replicas: 2
  # The Lease keeps two processes from working at once; a new one need not wait for the old.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: crdb-operator
      app.kubernetes.io/instance: crdb-operator
  template:
    metadata:
      labels:
        helm.sh/chart: crdb-operator-0.2.0
        app.kubernetes.io/name: crdb-operator
        app.kubernetes.io/instance: crdb-operator
        app.kubernetes.io/version: "v0.2.0"
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/part-of: crdb
    spec:
      serviceAccountName: crdb-operator
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      containers:
        - name: operator
          image: crdb-operator:v0.2.0
          imagePullPolicy: IfNotPresent
          args:
            - run
            - --lease=crdb-operator
            - --envoy-image=crdb-envoy:v0.2.0
            - --haproxy-image=crdb-haproxy:v0.2.0
            - --log=info
            - --log-json
          env:
            - name: CRDB_OPERATOR_IMAGE_REGISTRY
              value: ""
            - name: CRDB_OPERATOR_ALLOWED_ANNOTATIONS
              value: "*"
            - name: CRDB_OPERATOR_ALLOWED_ISSUERS
              value: ""
            - name: CRDB_OPERATOR_ALLOWED_PRIORITY_CLASSES
              value: "*"
            - name: CRDB_OPERATOR_ALLOWED_SCHEDULERS
              value: "*"
            - name: CRDB_OPERATOR_ALLOWED_TOLERATIONS
              value: "*"
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: http
              containerPort: 8080
              protocol: TCP
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
            privileged: false
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            seccompProfile:
              type: RuntimeDefault
      # Spreading is preferred, not required, so that one machine or one zone is enough.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: crdb-operator
              app.kubernetes.io/instance: crdb-operator
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: crdb-operator
              app.kubernetes.io/instance: crdb-operator
---
# Source: crdb-operator/templates/admission.yaml
# Once the deletion of a namespace is accepted, a refusal would only leave it in Terminating. So then
# only a claim with a store that nobody released stays protected.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: crdb-operator-protect-clusters
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [crdb.dev]
        apiVersions: ["*"]
        resources: [crdbclusters]
        operations: [DELETE]
  validations:
    - expression: >-
        !oldObject.spec.?deletionProtection.orValue(true) ||
        !oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'Initialized' && c.status == 'True') ||
        namespaceObject.?status.?phase.orValue('') == 'Terminating' ||
        oldObject.metadata.?labels[?'crdb.dev/release'].orValue('') == 'true'
      messageExpression: >-
        'cluster ' + oldObject.metadata.name + ' is protected: set spec.deletionProtection to false, ' +
        'or label it crdb.dev/release=true, before deleting it'
      reason: Forbidden
    - expression: >-
        request.userInfo.username != 'system:serviceaccount:crdb-operator:crdb-operator' ||
        'crdb.dev/drill' in oldObject.metadata.?labels.orValue({})
      message: the operator deletes only the scratch clusters of restore drills
      reason: Forbidden
---
# Source: crdb-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: crdb-operator-protect-volumes
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  failurePolicy: Fail
  # By label or by annotation: the protection must not end with a label that somebody removes.
  matchConditions:
    - name: volumes-of-clusters
      expression: >-
        'crdb.dev/cluster' in oldObject.metadata.?labels.orValue({}) ||
        'crdb.dev/cluster-id' in oldObject.metadata.?annotations.orValue({})
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["*"]
        resources: [persistentvolumeclaims]
        operations: [DELETE]
  validations:
    - expression: >-
        request.userInfo.username == 'system:serviceaccount:crdb-operator:crdb-operator' ||
        (namespaceObject.?status.?phase.orValue('') == 'Terminating' &&
        !('crdb.dev/cluster-id' in oldObject.metadata.?annotations.orValue({}))) ||
        oldObject.metadata.?labels[?'crdb.dev/release'].orValue('') == 'true'
      messageExpression: >-
        'volume claim ' + oldObject.metadata.name + ' may hold data of cluster ' +
        oldObject.metadata.?labels[?'crdb.dev/cluster'].orValue('unknown') +
        ': label it crdb.dev/release=true before deleting it'
      reason: Forbidden
---
# Source: crdb-operator/templates/admission.yaml
# A new CA cuts off every client that has a copy of the old one.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: crdb-operator-protect-cas
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  failurePolicy: Fail
  matchConditions:
    - name: secrets-of-cas
      expression: >-
        oldObject.metadata.name == oldObject.metadata.?labels[?'crdb.dev/cluster'].orValue('') + '-tls-ca'
  matchConstraints:
    objectSelector:
      matchLabels: {app.kubernetes.io/managed-by: crdb-operator}
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["*"]
        resources: [secrets]
        operations: [DELETE]
  validations:
    - expression: >-
        request.userInfo.username == 'system:serviceaccount:crdb-operator:crdb-operator' ||
        namespaceObject.?status.?phase.orValue('') == 'Terminating' ||
        oldObject.metadata.?labels[?'crdb.dev/release'].orValue('') == 'true'
      messageExpression: >-
        'Secret ' + oldObject.metadata.name + ' holds the CA of a cluster: ' +
        'label it crdb.dev/release=true before deleting it'
      reason: Forbidden
---
# Source: crdb-operator/templates/admission.yaml
# Deleting a namespace would stop the pods of a protected cluster and then hang. The API server
# evaluates this policy once for each cluster in the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: crdb-operator-protect-namespaces
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  # Without the CRD there is no cluster to protect, and namespaces must stay deletable.
  failurePolicy: Ignore
  paramKind:
    apiVersion: crdb.dev/v1alpha1
    kind: CrdbCluster
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["*"]
        resources: [namespaces]
        operations: [DELETE]
  validations:
    - expression: >-
        !params.spec.?deletionProtection.orValue(true) ||
        !params.?status.?conditions.orValue([]).exists(c, c.type == 'Initialized' && c.status == 'True') ||
        params.metadata.?labels[?'crdb.dev/release'].orValue('') == 'true'
      messageExpression: >-
        'the namespace holds the protected cluster ' + params.metadata.name +
        ': set its spec.deletionProtection to false before deleting the namespace'
      reason: Forbidden
---
# Source: crdb-operator/templates/admission.yaml
# Deleting a CRD deletes every cluster without asking the policies above, or every CrdbUser with its
# Secret, or ends all scheduled backups.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: crdb-operator-protect-crd
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        resources: [customresourcedefinitions]
        resourceNames: [crdbclusters.crdb.dev, crdbusers.crdb.dev, crdbbackupschedules.crdb.dev]
        operations: [DELETE]
  validations:
    - expression: oldObject.metadata.?labels[?'crdb.dev/release'].orValue('') == 'true'
      message: >-
        deleting this definition stops every database cluster, or removes every CrdbUser or backup
        schedule: label it crdb.dev/release=true first
      reason: Forbidden
---
# Source: crdb-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: crdb-operator-protect-clusters
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  policyName: crdb-operator-protect-clusters
  # All namespaces are watched.
  validationActions: [Deny]
---
# Source: crdb-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: crdb-operator-protect-volumes
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  policyName: crdb-operator-protect-volumes
  # All namespaces are watched.
  validationActions: [Deny]
---
# Source: crdb-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: crdb-operator-protect-cas
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  policyName: crdb-operator-protect-cas
  # All namespaces are watched.
  validationActions: [Deny]
---
# Source: crdb-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: crdb-operator-protect-namespaces
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  policyName: crdb-operator-protect-namespaces
  # All namespaces are watched.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: crdb-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: crdb-operator-protect-crd
  labels:
    helm.sh/chart: crdb-operator-0.2.0
    app.kubernetes.io/name: crdb-operator
    app.kubernetes.io/instance: crdb-operator
    app.kubernetes.io/version: "v0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: crdb
spec:
  policyName: crdb-operator-protect-crd
  validationActions: [Deny]
