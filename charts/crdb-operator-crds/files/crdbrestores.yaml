apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
        description: One restore into a CrdbCluster. It overwrites nothing. Deleting it cancels a running job.
        properties:
          spec:
            description: One restore into a running cluster.
            properties:
              asOf:
                description: The time to restore to, such as 2026-03-01T12:00:00Z. If omitted, the end of the chain.
                format: date-time
                maxLength: 64
                nullable: true
                type: string
              chain:
                description: The chain, as a CrdbBackup or `kubectl crdb backups` names it. If omitted, the newest one that covers asOf.
                maxLength: 255
                minLength: 1
                nullable: true
                type: string
              cluster:
                description: Name of the CrdbCluster to restore into, which must be in the same namespace.
                maxLength: 24
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              databases:
                description: Exact names of the databases to restore, which must not exist. If omitted, the whole cluster is restored, and must have no data.
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              deadlineSeconds:
                default: 86400
                description: The time after which the restore is cancelled, counted from the creation of the CrdbRestore.
                format: uint32
                maximum: 2592000.0
                minimum: 1.0
                type: integer
              grants:
                description: Restores the owners and grants of the databases, whose roles must exist. Otherwise all their objects belong to root. Needs cluster version 0.2. A whole cluster always keeps its grants.
                type: boolean
              newDatabaseName:
                description: A new name for the only database.
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
              skipZoneConfigs:
                description: Leaves out the zone configurations, for a cluster with other regions. Rows are then placed regardless of their constraints.
                type: boolean
              storage:
                description: The storage of the backups. For those of another cluster, set its directory.
                properties:
                  directory:
                    description: The directory below each URL, or . for none. If omitted, NAMESPACE/CLUSTER, so that clusters can share a URL and a recreated cluster finds the backups of its predecessor.
                    maxLength: 255
                    nullable: true
                    pattern: ^(\.|[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*)$
                    type: string
                  encrypted:
                    description: Encrypts the backups with the entry passphrase of the Secret.
                    type: boolean
                  regions:
                    description: The regions whose rows have a destination of their own.
                    items:
                      description: The destination of one region's rows.
                      properties:
                        name:
                          description: Name of the region, the value of the locality tier `region`.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        secretName:
                          description: The Secret with the credentials of this destination. If omitted, that of the storage.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          type: string
                        url:
                          description: The bucket and path, written like the URL of the storage.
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
                    description: The Secret with the credentials and the passphrase. It must list the name of the cluster in its annotation crdb.dev/backup-for.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  url:
                    description: The bucket and path, as s3://BUCKET/PATH, gs://BUCKET/PATH or azure://CONTAINER/PATH. It may have parameters such as AWS_ENDPOINT and AWS_REGION, and AUTH=implicit for a workload identity, but no credentials.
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
                description: Reads the restored rows back, and fails unless their fingerprints are those of the backup.
                type: boolean
            required:
            - cluster
            - storage
            type: object
            x-kubernetes-validations:
            - message: newDatabaseName needs exactly one entry in databases
              rule: '!has(self.newDatabaseName) || (has(self.databases) && size(self.databases) == 1)'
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
                    minimum: 0.0
                    type: integer
                  chain:
                    description: 'The directory of its chain: a full backup and the incremental ones that follow it.'
                    type: string
                  endTime:
                    description: The time at which it is consistent, to the nanosecond.
                    type: string
                  historyStartTime:
                    description: The earliest time that its revision history covers. Absent if it has none.
                    nullable: true
                    type: string
                  incremental:
                    description: Whether it holds only the changes since the previous backup of its chain.
                    type: boolean
                  notices:
                    description: Warnings, such as that rows have left their region.
                    items:
                      type: string
                    type: array
                  rows:
                    description: The number of rows.
                    format: uint64
                    minimum: 0.0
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
                description: The conditions Complete and Failed, as those of a Job, and Reconciling or Stalled.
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
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              jobID:
                description: Id of the job in SHOW JOBS, recorded before the job is started.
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
                minimum: 0.0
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
