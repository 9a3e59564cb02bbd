apiVersion: v2
name: crdb-operator
description: The operator of the SQL database crdb
type: application
version: 0.2.0
appVersion: v0.2.0
kubeVersion: ">=1.31.0-0"
keywords: [database, sql, operator]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
  artifacthub.io/images: |
    - name: operator
      image: crdb-operator:v0.2.0
    - name: node
      image: crdb-node:v0.2.0
