apiVersion: v2
name: crdb-operator-crds
description: The custom resource definitions of the operator of the SQL database crdb
type: application
version: 0.2.0
appVersion: v0.2.0
kubeVersion: ">=1.31.0-0"
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/crds: |
    - kind: CrdbCluster
      version: v1alpha1
      name: crdbclusters.crdb.dev
      displayName: Database cluster
      description: A replicated SQL database cluster
    - kind: CrdbUser
      version: v1alpha1
      name: crdbusers.crdb.dev
      displayName: Database user
      description: A SQL user, with a Secret from which applications connect
    - kind: CrdbBackup
      version: v1alpha1
      name: crdbbackups.crdb.dev
      displayName: Backup
      description: One backup of a cluster
    - kind: CrdbBackupSchedule
      version: v1alpha1
      name: crdbbackupschedules.crdb.dev
      displayName: Backup schedule
      description: Recurring backups, with their retention and their restore drills
    - kind: CrdbRestore
      version: v1alpha1
      name: crdbrestores.crdb.dev
      displayName: Restore
      description: One restore into a cluster
