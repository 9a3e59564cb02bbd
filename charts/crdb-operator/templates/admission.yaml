{{- if .Values.deletionProtection.enabled }}
{{- $name := include "crdb-operator.clusterName" . }}
# Once the deletion of a namespace is accepted, a refusal would only leave it in Terminating. So then
# only a claim with a store that nobody released stays protected.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-protect-clusters
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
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
        request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "crdb-operator.fullname" . }}' ||
        'crdb.dev/drill' in oldObject.metadata.?labels.orValue({})
      message: the operator deletes only the scratch clusters of restore drills
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-protect-clusters
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-protect-clusters
  {{- include "crdb-operator.watchedNamespaces" . | nindent 2 }}
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-protect-volumes
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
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
        request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "crdb-operator.fullname" . }}' ||
        (namespaceObject.?status.?phase.orValue('') == 'Terminating' &&
        !('crdb.dev/cluster-id' in oldObject.metadata.?annotations.orValue({}))) ||
        oldObject.metadata.?labels[?'crdb.dev/release'].orValue('') == 'true'
      messageExpression: >-
        'volume claim ' + oldObject.metadata.name + ' may hold data of cluster ' +
        oldObject.metadata.?labels[?'crdb.dev/cluster'].orValue('unknown') +
        ': label it crdb.dev/release=true before deleting it'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-protect-volumes
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-protect-volumes
  {{- include "crdb-operator.watchedNamespaces" . | nindent 2 }}
  validationActions: [Deny]
---
# A new CA cuts off every client that has a copy of the old one.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-protect-cas
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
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
        request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "crdb-operator.fullname" . }}' ||
        namespaceObject.?status.?phase.orValue('') == 'Terminating' ||
        oldObject.metadata.?labels[?'crdb.dev/release'].orValue('') == 'true'
      messageExpression: >-
        'Secret ' + oldObject.metadata.name + ' holds the CA of a cluster: ' +
        'label it crdb.dev/release=true before deleting it'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-protect-cas
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-protect-cas
  {{- include "crdb-operator.watchedNamespaces" . | nindent 2 }}
  validationActions: [Deny]
---
# Deleting a namespace would stop the pods of a protected cluster and then hang. The API server
# evaluates this policy once for each cluster in the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-protect-namespaces
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-protect-namespaces
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-protect-namespaces
  {{- include "crdb-operator.watchedNamespaces" . | nindent 2 }}
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Deleting a CRD deletes every cluster without asking the policies above, or every CrdbUser with its
# Secret, or ends all scheduled backups.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-protect-crd
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-protect-crd
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-protect-crd
  validationActions: [Deny]
{{- end }}
