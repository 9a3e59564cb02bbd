# Prometheus alert rules for the operator. The chart renders this file into its PrometheusRule.
#
# Scrape the operator with honor_labels, so that the label namespace stays that of each cluster.
groups:
  - name: crdb-operator
    rules:
      - alert: CrdbOperatorDown
        expr: absent(crdb_operator_leader{job="crdb-operator"} == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No crdb operator is the leader, or Prometheus cannot scrape it.
          runbook_url: docs/operate/troubleshooting.md#crdboperatordown

      - alert: CrdbOperationStalled
        expr: |-
          max by (namespace, name, type, reason) (
            crdb_operator_cluster_condition_reason{job="crdb-operator", type="Decommissioning", reason=~"Blocked|Stalled"}
            or
            crdb_operator_cluster_condition_reason{job="crdb-operator", type="Progressing", status="False", reason=~"DrainRefused|Migrating"}
          )
        for: 15m
        labels:
          severity: warning
          crdb_cluster: "{{ $labels.name }}"
        annotations:
          summary: "An operation on {{ $labels.name }} cannot proceed: {{ $labels.type }} is {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdboperationstalled

      # A decommission or a restore takes as long as its data needs.
      - alert: CrdbOperationSlow
        expr: |-
          max by (namespace, name, reason) (
            crdb_operator_cluster_condition_reason{job="crdb-operator", type="Progressing", status="True", reason!~"Decommissioning|Restoring"}
          )
        for: 2h
        labels:
          severity: warning
          crdb_cluster: "{{ $labels.name }}"
        annotations:
          summary: "An operation on {{ $labels.name }} does not end: {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdboperationslow

      - alert: CrdbClusterDegraded
        expr: |-
          max by (namespace, name, reason) (
            crdb_operator_cluster_condition_reason{job="crdb-operator", type="Degraded", status="True"}
          )
        for: 15m
        labels:
          severity: warning
          crdb_cluster: "{{ $labels.name }}"
        annotations:
          summary: "{{ $labels.name }} is degraded: {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdbclusterdegraded

      # It needs no node to be a target, unlike CrdbClusterDown.
      - alert: CrdbClusterUnavailable
        expr: |-
          max by (namespace, name) (
            crdb_operator_cluster_condition_reason{job="crdb-operator", type="Available", status="False"}
          )
          unless on (namespace, name)
          crdb_operator_cluster_condition_reason{job="crdb-operator", type="Ready", reason=~"Stopped|Restoring"}
        for: 5m
        labels:
          severity: critical
          crdb_cluster: "{{ $labels.name }}"
        annotations:
          summary: "{{ $labels.name }} does not serve SQL."
          runbook_url: docs/operate/troubleshooting.md#crdbclusterunavailable

      # The reason is no label, because each change of it would restart the wait.
      - alert: CrdbClusterNotReady
        expr: |-
          max by (namespace, name) (
            crdb_operator_cluster_condition_reason{job="crdb-operator", type="Ready", status="False", reason!~"Stopped|Restoring"}
          )
        for: 15m
        labels:
          severity: warning
          crdb_cluster: "{{ $labels.name }}"
        annotations:
          summary: "{{ $labels.name }} is not ready."
          runbook_url: docs/operate/troubleshooting.md#crdbclusternotready

      - alert: CrdbClusterStalled
        expr: |-
          max by (namespace, name, reason) (
            crdb_operator_cluster_condition_reason{job="crdb-operator", type="Stalled", status="True"}
          )
        for: 1m
        labels:
          severity: warning
          crdb_cluster: "{{ $labels.name }}"
        annotations:
          summary: "{{ $labels.name }} cannot reach its spec: {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdbclusterstalled

      # Problems that stall no change.
      - alert: CrdbClusterAtRisk
        expr: |-
          max by (namespace, name, reason) (
            crdb_operator_cluster_condition_reason{job="crdb-operator", type!~"Reconciling|Stalled", reason=~"CertificateExpiring|CoordinatorPending|EvictionBlocked|Grandfathered|NotBound|NotRevoked|ReducedCapacity|ResidencyViolated|SpecDiffers|StaleIntent|UnderReplicated|Unsatisfiable|Violating"}
          )
          unless on (namespace, name)
          crdb_operator_cluster_condition_reason{job="crdb-operator", type="Ready", reason=~"Stopped"}
        for: 1h
        labels:
          severity: warning
          crdb_cluster: "{{ $labels.name }}"
        annotations:
          summary: "{{ $labels.name }} has a lasting problem: {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdbclusteratrisk

      - alert: CrdbBackupScheduleFailing
        expr: |-
          max by (namespace, name, reason) (
            crdb_operator_object_condition{job="crdb-operator", kind="CrdbBackupSchedule", type="Stalled", status="True"}
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The backup schedule {{ $labels.name }} is failing: {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdbbackupschedulefailing

      # The best schedule counts, so that a monthly one beside an hourly one raises nothing.
      - alert: CrdbRestorableTimeTooOld
        expr: |-
          min by (namespace, crdb_cluster) (crdb_operator_backup_schedule_restorable_age_seconds{job="crdb-operator"}) > 48 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The newest restorable time of {{ $labels.crdb_cluster }} is {{ $value | humanizeDuration }} old."
          runbook_url: docs/operate/troubleshooting.md#crdbrestorabletimetooold

      - alert: CrdbJobFailed
        expr: |-
          max by (kind, namespace, name, reason) (
            crdb_operator_object_condition{job="crdb-operator", kind=~"CrdbBackup|CrdbRestore", type="Stalled", status="True"}
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} has failed or is stuck: {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdbjobfailed

      - alert: CrdbUserFailing
        expr: |-
          max by (namespace, name, reason) (
            crdb_operator_object_condition{job="crdb-operator", kind="CrdbUser", type="Stalled", status="True"}
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The user {{ $labels.name }} is not as declared: {{ $labels.reason }}."
          runbook_url: docs/operate/troubleshooting.md#crdbuserfailing

      - alert: CrdbObjectUndecodable
        expr: |-
          max by (kind, namespace, name) (
            crdb_operator_object_condition{job="crdb-operator", reason="Undecodable"}
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The operator cannot read {{ $labels.kind }} {{ $labels.name }}."
          runbook_url: docs/operate/troubleshooting.md#crdbobjectundecodable
