{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "crdb-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "crdb-operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "crdb-operator.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: 8080}]
  egress:
    # A selector cannot name the API server.
    - ports:
        {{- range .Values.networkPolicy.apiServerPorts }}
        - port: {{ . }}
        {{- end }}
    - ports: [{port: 26258}]
      to:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: crdb, app.kubernetes.io/component: node}
{{- end }}
