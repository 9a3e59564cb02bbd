apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "crdb-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  # The Lease keeps two processes from working at once; a new one need not wait for the old.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels:
      {{- include "crdb-operator.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "crdb-operator.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "crdb-operator.fullname" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "crdb-operator.podSecurityContext" . | nindent 8 }}
      terminationGracePeriodSeconds: 60
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "crdb-operator.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - run
            - --lease={{ include "crdb-operator.fullname" . }}
            - --envoy-image={{ .Values.proxyRepositories.envoy }}:{{ .Values.image.tag | default .Chart.AppVersion }}
            - --haproxy-image={{ .Values.proxyRepositories.haproxy }}:{{ .Values.image.tag | default .Chart.AppVersion }}
            - --log={{ .Values.log.filter }}
            {{- if .Values.log.json }}
            - --log-json
            {{- end }}
            {{- range .Values.watchNamespaces }}
            - --watch-namespace={{ . }}
            {{- end }}
            {{- if kindIs "bool" .Values.assignedUserIDs }}
            - --assigned-user-ids={{ .Values.assignedUserIDs }}
            {{- end }}
            {{- with .Values.trustDomain }}
            - --trust-domain={{ . }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ toJson . }}
            {{- end }}
          env:
            - name: CRDB_OPERATOR_IMAGE_REGISTRY
              value: {{ .Values.registry | default "" | quote }}
            {{- /* Not flags, which the image of an earlier release would refuse. */}}
            {{- range $list, $entries := .Values.allowed }}
            - name: CRDB_OPERATOR_ALLOWED_{{ $list | snakecase | upper }}
              value: {{ join "," $entries | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "crdb-operator.securityContext" . | nindent 12 }}
      # Spreading is preferred, not required, so that one machine or one zone is enough.
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- include "crdb-operator.selectorLabels" $ | nindent 14 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
