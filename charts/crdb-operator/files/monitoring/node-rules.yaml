# Prometheus alert rules for database nodes. The chart renders this file into its PrometheusRule.
#
# The targets need job="crdb-node" and the label crdb_cluster; see prometheus.yaml. Each runbook_url
# is a path in the repository: replace the part before the # with the address of your copy.
groups:
  - name: crdb-node
    rules:
      - alert: CrdbClusterDown
        expr: max by (namespace, crdb_cluster) (up{job="crdb-node"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ $labels.crdb_cluster }} answers Prometheus.
          runbook_url: docs/operate/troubleshooting.md#crdbclusterdown

      # Each node counts for the whole cluster, so a sum would be too high.
      - alert: CrdbRangesUnavailable
        expr: max by (namespace, crdb_cluster) (ranges_unavailable{job="crdb-node"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Ranges of {{ $labels.crdb_cluster }} have lost their quorum ({{ $value }}).
          runbook_url: docs/operate/troubleshooting.md#crdbrangesunavailable

      - alert: CrdbRangesUnderReplicated
        expr: sum by (namespace, crdb_cluster) (ranges_underreplicated{job="crdb-node"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Ranges of {{ $labels.crdb_cluster }} have too few live replicas ({{ $value }}).
          runbook_url: docs/operate/troubleshooting.md#crdbrangesunderreplicated

      # The other nodes report it, because a node without a pod is no target at all.
      - alert: CrdbNodeDown
        expr: max by (namespace, crdb_cluster) (liveness_downnodes{job="crdb-node"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Nodes of {{ $labels.crdb_cluster }} are not live ({{ $value }}).
          runbook_url: docs/operate/troubleshooting.md#crdbnodedown

      - alert: CrdbNodeNotScraped
        expr: |-
          up{job="crdb-node"} == 0
          and on (namespace, crdb_cluster)
          max by (namespace, crdb_cluster) (liveness_downnodes{job="crdb-node"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Prometheus cannot scrape {{ $labels.instance }}, although all nodes of
            {{ $labels.crdb_cluster }} are live.
          runbook_url: docs/operate/troubleshooting.md#crdbnodenotscraped

      # The ranges bridge the scrapes that a slow node misses, and the pauses of a recurring fault.
      - alert: CrdbSlowNode
        expr: |-
          max_over_time(node_slow_delay_seconds{job="crdb-node"}[2m])
          and max_over_time(node_slow{job="crdb-node"}[2m]) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.crdb_cluster }} is much slower than its peers:
            {{ $labels.cause }}{{ if $value }}, {{ $value | humanizeDuration }}{{ end }}.
          runbook_url: docs/operate/troubleshooting.md#crdbslownode

      - alert: CrdbLinkBroken
        expr: |-
          link_relay_node{job="crdb-node"}
          and max_over_time(link_broken{job="crdb-node"}[2m]) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The link from {{ $labels.instance }} of {{ $labels.crdb_cluster }} to n{{ $labels.peer }} is broken, and
            {{ if $value }}n{{ $value }}{{ else }}no node{{ end }} relays its traffic.
          runbook_url: docs/operate/troubleshooting.md#crdblinkbroken

      - alert: CrdbLinkSlow
        expr: max_over_time(link_delay_seconds{job="crdb-node"}[2m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            The link from {{ $labels.instance }} of {{ $labels.crdb_cluster }} to n{{ $labels.peer }} adds
            {{ $value | humanizeDuration }} to a round trip.
          runbook_url: docs/operate/troubleshooting.md#crdblinkslow

      - alert: CrdbDecommissionStalled
        expr: |-
          replicas{job="crdb-node"} > 0
          and node_decommissioning{job="crdb-node"} == 1
          and delta(replicas{job="crdb-node"}[5m]) >= 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.crdb_cluster }} is being decommissioned, but its
            replicas do not move ({{ $value }}).
          runbook_url: docs/operate/troubleshooting.md#crdbdecommissionstalled

      - alert: CrdbDiskFilling
        expr: |-
          capacity_available{job="crdb-node"} / capacity{job="crdb-node"} < 0.15
          or
          capacity_available{job="crdb-node"} / capacity{job="crdb-node"} < 0.4
          and predict_linear(capacity_available{job="crdb-node"}[6h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} of {{ $labels.crdb_cluster }} is filling:
            {{ $value | humanizePercentage }} is free.
          runbook_url: docs/operate/troubleshooting.md#crdbdiskfilling

      # The threshold at which a store gets no new replicas.
      - alert: CrdbDiskAlmostFull
        expr: capacity_available{job="crdb-node"} / capacity{job="crdb-node"} < 0.075
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} of {{ $labels.crdb_cluster }} is almost full:
            {{ $value | humanizePercentage }} is free.
          runbook_url: docs/operate/troubleshooting.md#crdbdiskalmostfull

      - alert: CrdbClockOffset
        expr: |-
          abs(clock_offset_meannanos{job="crdb-node"})
          / (clock_offset_limitnanos{job="crdb-node"} > 0) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The clock offset of {{ $labels.instance }} of {{ $labels.crdb_cluster }} is
            {{ $value | humanizePercentage }} of that at which the node stops.
          runbook_url: docs/operate/troubleshooting.md#crdbclockoffset

      # An insecure node reports 0. The operator renews a 90-day certificate 30 days before its end.
      - alert: CrdbCertificateExpiring
        expr: |-
          (security_certificate_expiration_node{job="crdb-node"} > 0) < time() + 14 * 86400
          or
          (security_certificate_expiration_ca{job="crdb-node"} > 0) < time() + 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate or CA of {{ $labels.instance }} of {{ $labels.crdb_cluster }} expires at
            {{ $value | humanizeTimestamp }}.
          runbook_url: docs/operate/troubleshooting.md#crdbcertificateexpiring

      # Twice the interval of daily backups. The timestamp is 0 in a cluster without backups.
      - alert: CrdbBackupTooOld
        expr: |-
          max by (namespace, crdb_cluster) (schedules_backup_max_age_seconds{job="crdb-node"}) > 48 * 3600
          or
          max by (namespace, crdb_cluster) (schedules_backup_restorable_age_seconds{job="crdb-node"}) > 48 * 3600
          or
          time() - max by (namespace, crdb_cluster) (backup_last_success_timestamp_seconds{job="crdb-node"} > 0) > 48 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The last good backup of {{ $labels.crdb_cluster }}, or of one of its schedules, is
            {{ $value | humanizeDuration }} old.
          runbook_url: docs/operate/troubleshooting.md#crdbbackuptooold

      - alert: CrdbBackupFailing
        expr: |-
          max by (namespace, crdb_cluster) (schedules_backup_failing{job="crdb-node"}) > 0
          or
          max by (namespace, crdb_cluster) (backup_last_failure_timestamp_seconds{job="crdb-node"})
          > max by (namespace, crdb_cluster) (backup_last_success_timestamp_seconds{job="crdb-node"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last backup of {{ $labels.crdb_cluster }}, or of one of its schedules, has failed.
          runbook_url: docs/operate/troubleshooting.md#crdbbackupfailing

      - alert: CrdbResidencyViolated
        expr: sum by (namespace, crdb_cluster) (ranges_violating_constraints{job="crdb-node"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Ranges of {{ $labels.crdb_cluster }} violate the constraints of their zone
            configuration ({{ $value }}).
          runbook_url: docs/operate/troubleshooting.md#crdbresidencyviolated

      - alert: CrdbStoreDamaged
        expr: store_damaged{job="crdb-node"} > 0
        labels: {severity: critical}
        annotations:
          summary: The store of {{ $labels.instance }} of {{ $labels.crdb_cluster }} has a damaged file.
          runbook_url: docs/operate/troubleshooting.md#crdbstoredamaged

      # A repair can be over between two scrapes, so findings of the last hour count too.
      - alert: CrdbRangesInconsistent
        expr: |-
          max by (namespace, crdb_cluster) (ranges_inconsistent{job="crdb-node"}) > 0
          or
          max by (namespace, crdb_cluster) (increase(queue_consistency_mismatches{job="crdb-node"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: A replica in {{ $labels.crdb_cluster }} was found to differ or to be damaged.
          runbook_url: docs/operate/troubleshooting.md#crdbrangesinconsistent
