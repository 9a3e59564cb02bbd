# Unit tests of the alert rules, for `promtool test rules`. Each alert needs a case in which it fires
# and one in which it is silent. Clusters and nodes other than the expected ones are near misses.
rule_files:
  - ../../../../charts/crdb-operator/files/monitoring/node-rules.yaml
  - ../../../../charts/crdb-operator/files/monitoring/operator-rules.yaml
evaluation_interval: 1m
tests:
  - name: a cluster is down only if all its nodes are, and namespaces are kept apart
    interval: 1m
    input_series:
      - {series: 'up{job="crdb-node", namespace="db", crdb_cluster="a", instance="n1"}', values: 0x9 1}
      - {series: 'up{job="crdb-node", namespace="db", crdb_cluster="a", instance="n2"}', values: 0x10}
      - {series: 'up{job="crdb-node", namespace="other", crdb_cluster="a", instance="n1"}', values: 1x10}
    alert_rule_test:
      - {alertname: CrdbClusterDown, eval_time: 1m, exp_alerts: []}
      - alertname: CrdbClusterDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, crdb_cluster: a, namespace: db}
            exp_annotations:
              summary: "No node of a answers Prometheus."
              runbook_url: docs/operate/troubleshooting.md#crdbclusterdown
      - {alertname: CrdbClusterDown, eval_time: 10m, exp_alerts: []}

  - name: unavailable ranges are not counted once for each node
    interval: 1m
    input_series:
      - {series: 'ranges_unavailable{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 4 0 4 4 0}
      - {series: 'ranges_unavailable{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 4 0 4 4 0}
    alert_rule_test:
      - {alertname: CrdbRangesUnavailable, eval_time: 0m, exp_alerts: []}
      - {alertname: CrdbRangesUnavailable, eval_time: 2m, exp_alerts: []}
      - alertname: CrdbRangesUnavailable
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, crdb_cluster: a}
            exp_annotations:
              summary: "Ranges of a have lost their quorum (4)."
              runbook_url: docs/operate/troubleshooting.md#crdbrangesunavailable
      - {alertname: CrdbRangesUnavailable, eval_time: 4m, exp_alerts: []}

  - name: under-replicated ranges add up, also while their leader changes
    interval: 1m
    input_series:
      - {series: 'ranges_underreplicated{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 2x7 0x8 0}
      - {series: 'ranges_underreplicated{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 1x7 3x7 0}
      - {series: 'ranges_underreplicated{job="crdb-node", crdb_cluster="a", instance="n3"}', values: 1x15 0}
    alert_rule_test:
      - {alertname: CrdbRangesUnderReplicated, eval_time: 14m, exp_alerts: []}
      - alertname: CrdbRangesUnderReplicated
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a}
            exp_annotations:
              summary: "Ranges of a have too few live replicas (4)."
              runbook_url: docs/operate/troubleshooting.md#crdbrangesunderreplicated
      - {alertname: CrdbRangesUnderReplicated, eval_time: 16m, exp_alerts: []}

  - name: a restart is no outage
    interval: 1m
    input_series:
      - {series: 'liveness_downnodes{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 1x3 0 1x5}
      - {series: 'liveness_downnodes{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 1x3 0 1x5}
    alert_rule_test:
      - {alertname: CrdbNodeDown, eval_time: 5m, exp_alerts: []}
      - alertname: CrdbNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a}
            exp_annotations:
              summary: "Nodes of a are not live (1)."
              runbook_url: docs/operate/troubleshooting.md#crdbnodedown

  - name: a node that is down is not also reported as not scraped
    interval: 1m
    input_series:
      - {series: 'up{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 0x10}
      - {series: 'up{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 1x10}
      - {series: 'liveness_downnodes{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 0x10}
      - {series: 'up{job="crdb-node", crdb_cluster="b", instance="n1"}', values: 0x10}
      - {series: 'liveness_downnodes{job="crdb-node", crdb_cluster="b", instance="n2"}', values: 1x10}
    alert_rule_test:
      - {alertname: CrdbNodeNotScraped, eval_time: 9m, exp_alerts: []}
      - alertname: CrdbNodeNotScraped
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1}
            exp_annotations:
              summary: "Prometheus cannot scrape n1, although all nodes of a are live."
              runbook_url: docs/operate/troubleshooting.md#crdbnodenotscraped

  - name: a slow node is reported despite a missed scrape, and a brief delay is not
    interval: 1m
    input_series:
      - {series: 'node_slow{job="crdb-node", crdb_cluster="a", instance="n1", cause="disk_sync"}', values: 1 1 stale 1x3}
      - {series: 'node_slow_delay_seconds{job="crdb-node", crdb_cluster="a", instance="n1", cause="disk_sync"}', values: 0.3 0.3 stale 0.3x3}
      - {series: 'node_slow{job="crdb-node", crdb_cluster="a", instance="n2", cause="unreachable"}', values: 1x6}
      - {series: 'node_slow_delay_seconds{job="crdb-node", crdb_cluster="a", instance="n2", cause="unreachable"}', values: 0x6}
      - {series: 'node_slow{job="crdb-node", crdb_cluster="a", instance="n3", cause="scheduling"}', values: 1 1 0x4}
      - {series: 'node_slow_delay_seconds{job="crdb-node", crdb_cluster="a", instance="n3", cause="scheduling"}', values: 0.4 0.4 0x4}
    alert_rule_test:
      - {alertname: CrdbSlowNode, eval_time: 4m, exp_alerts: []}
      - alertname: CrdbSlowNode
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1, cause: disk_sync}
            exp_annotations:
              summary: "n1 of a is much slower than its peers: disk_sync, 300ms."
              runbook_url: docs/operate/troubleshooting.md#crdbslownode
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n2, cause: unreachable}
            exp_annotations:
              summary: "n2 of a is much slower than its peers: unreachable."
              runbook_url: docs/operate/troubleshooting.md#crdbslownode

  - name: a faulty link is reported with its relay or its delay
    interval: 1m
    input_series:
      - {series: 'link_broken{job="crdb-node", crdb_cluster="a", instance="n1", peer="2"}', values: 1x15}
      - {series: 'link_relay_node{job="crdb-node", crdb_cluster="a", instance="n1", peer="2"}', values: 3x15}
      - {series: 'link_delay_seconds{job="crdb-node", crdb_cluster="a", instance="n1", peer="2"}', values: 0x15}
      - {series: 'link_broken{job="crdb-node", crdb_cluster="a", instance="n1", peer="4"}', values: 1x15}
      - {series: 'link_relay_node{job="crdb-node", crdb_cluster="a", instance="n1", peer="4"}', values: 0x15}
      - {series: 'link_delay_seconds{job="crdb-node", crdb_cluster="a", instance="n1", peer="4"}', values: 0x15}
      - {series: 'link_broken{job="crdb-node", crdb_cluster="a", instance="n1", peer="5"}', values: 0x15}
      - {series: 'link_relay_node{job="crdb-node", crdb_cluster="a", instance="n1", peer="5"}', values: 3x15}
      - {series: 'link_delay_seconds{job="crdb-node", crdb_cluster="a", instance="n1", peer="5"}', values: 0.15x15}
    alert_rule_test:
      - {alertname: CrdbLinkBroken, eval_time: 4m, exp_alerts: []}
      - alertname: CrdbLinkBroken
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1, peer: "2"}
            exp_annotations:
              summary: "The link from n1 of a to n2 is broken, and n3 relays its traffic."
              runbook_url: docs/operate/troubleshooting.md#crdblinkbroken
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1, peer: "4"}
            exp_annotations:
              summary: "The link from n1 of a to n4 is broken, and no node relays its traffic."
              runbook_url: docs/operate/troubleshooting.md#crdblinkbroken
      - {alertname: CrdbLinkSlow, eval_time: 14m, exp_alerts: []}
      - alertname: CrdbLinkSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1, peer: "5"}
            exp_annotations:
              summary: "The link from n1 of a to n5 adds 150ms to a round trip."
              runbook_url: docs/operate/troubleshooting.md#crdblinkslow

  - name: a decommission stalls unless it moves replicas or has none left
    interval: 1m
    input_series:
      - {series: 'replicas{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 12-1x5 7x20}
      - {series: 'node_decommissioning{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 1x25}
      - {series: 'replicas{job="crdb-node", crdb_cluster="a", instance="moving"}', values: 50-1x25}
      - {series: 'node_decommissioning{job="crdb-node", crdb_cluster="a", instance="moving"}', values: 1x25}
      - {series: 'replicas{job="crdb-node", crdb_cluster="a", instance="empty"}', values: 0x25}
      - {series: 'node_decommissioning{job="crdb-node", crdb_cluster="a", instance="empty"}', values: 1x25}
      - {series: 'replicas{job="crdb-node", crdb_cluster="a", instance="staying"}', values: 7x25}
      - {series: 'node_decommissioning{job="crdb-node", crdb_cluster="a", instance="staying"}', values: 0x25}
    alert_rule_test:
      - {alertname: CrdbDecommissionStalled, eval_time: 15m, exp_alerts: []}
      - alertname: CrdbDecommissionStalled
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1}
            exp_annotations:
              summary: "n1 of a is being decommissioned, but its replicas do not move (7)."
              runbook_url: docs/operate/troubleshooting.md#crdbdecommissionstalled

  - name: a disk has little space left, or loses the rest within a day
    interval: 1m
    input_series:
      - {series: 'capacity_available{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 140x60}
      - {series: 'capacity{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 1000x60}
      - {series: 'capacity_available{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 390-1x60}
      - {series: 'capacity{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 1000x60}
      - {series: 'capacity_available{job="crdb-node", crdb_cluster="a", instance="steady"}', values: 160x60}
      - {series: 'capacity{job="crdb-node", crdb_cluster="a", instance="steady"}', values: 1000x60}
      - {series: 'capacity_available{job="crdb-node", crdb_cluster="a", instance="roomy"}', values: 900-1x60}
      - {series: 'capacity{job="crdb-node", crdb_cluster="a", instance="roomy"}', values: 1000x60}
      - {series: 'capacity_available{job="crdb-node", crdb_cluster="a", instance="joining"}', values: 500x60}
      - {series: 'capacity{job="crdb-node", crdb_cluster="a", instance="joining"}', values: 0x60}
    alert_rule_test:
      - {alertname: CrdbDiskFilling, eval_time: 29m, exp_alerts: []}
      - alertname: CrdbDiskFilling
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1}
            exp_annotations:
              summary: "The disk of n1 of a is filling: 14% is free."
              runbook_url: docs/operate/troubleshooting.md#crdbdiskfilling
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n2}
            exp_annotations:
              summary: "The disk of n2 of a is filling: 35% is free."
              runbook_url: docs/operate/troubleshooting.md#crdbdiskfilling

  - name: a disk is almost full
    interval: 1m
    input_series:
      - {series: 'capacity_available{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 80x4 70x4}
      - {series: 'capacity{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 1000x60}
      - {series: 'capacity_available{job="crdb-node", crdb_cluster="a", instance="joining"}', values: 0x60}
      - {series: 'capacity{job="crdb-node", crdb_cluster="a", instance="joining"}', values: 0x60}
    alert_rule_test:
      - {alertname: CrdbDiskAlmostFull, eval_time: 4m, exp_alerts: []}
      - alertname: CrdbDiskAlmostFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, crdb_cluster: a, job: crdb-node, instance: n1}
            exp_annotations:
              summary: "The disk of n1 of a is almost full: 7% is free."
              runbook_url: docs/operate/troubleshooting.md#crdbdiskalmostfull

  - name: only the node with the wrong clock is reported
    interval: 1m
    input_series:
      - {series: 'clock_offset_meannanos{job="crdb-node", crdb_cluster="a", instance="n1"}', values: -300000000x5}
      - {series: 'clock_offset_limitnanos{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 400000000x5}
      - {series: 'clock_offset_meannanos{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 150000000x5}
      - {series: 'clock_offset_limitnanos{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 400000000x5}
      - {series: 'clock_offset_meannanos{job="crdb-node", crdb_cluster="a", instance="joining"}', values: 1x5}
      - {series: 'clock_offset_limitnanos{job="crdb-node", crdb_cluster="a", instance="joining"}', values: 0x5}
    alert_rule_test:
      - {alertname: CrdbClockOffset, eval_time: 4m, exp_alerts: []}
      - alertname: CrdbClockOffset
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1}
            exp_annotations:
              summary: "The clock offset of n1 of a is 75% of that at which the node stops."
              runbook_url: docs/operate/troubleshooting.md#crdbclockoffset

  - name: a certificate or its CA expires within two weeks
    interval: 1m
    input_series:
      - {series: 'security_certificate_expiration_node{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 1123200x10}
      - {series: 'security_certificate_expiration_ca{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 77760000x10}
      - {series: 'security_certificate_expiration_node{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 2592000x10}
      - {series: 'security_certificate_expiration_ca{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 172800x10}
      - {series: 'security_certificate_expiration_node{job="crdb-node", crdb_cluster="a", instance="valid"}', values: 1296000x10}
      - {series: 'security_certificate_expiration_ca{job="crdb-node", crdb_cluster="a", instance="valid"}', values: 77760000x10}
      - {series: 'security_certificate_expiration_node{job="crdb-node", crdb_cluster="a", instance="insecure"}', values: 0x10}
      - {series: 'security_certificate_expiration_ca{job="crdb-node", crdb_cluster="a", instance="insecure"}', values: 0x10}
    alert_rule_test:
      - {alertname: CrdbCertificateExpiring, eval_time: 9m, exp_alerts: []}
      - alertname: CrdbCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n1}
            exp_annotations:
              summary: "The certificate or CA of n1 of a expires at 1970-01-14 00:00:00 +0000 UTC."
              runbook_url: docs/operate/troubleshooting.md#crdbcertificateexpiring
          - exp_labels: {severity: warning, crdb_cluster: a, job: crdb-node, instance: n2}
            exp_annotations:
              summary: "The certificate or CA of n2 of a expires at 1970-01-03 00:00:00 +0000 UTC."
              runbook_url: docs/operate/troubleshooting.md#crdbcertificateexpiring

  - name: the last backup is too old, in a cluster that has one
    interval: 4m
    input_series:
      - {series: 'backup_last_success_timestamp_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 3600x750}
      - {series: 'schedules_backup_max_age_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 0x750}
      - {series: 'backup_last_success_timestamp_seconds{job="crdb-node", crdb_cluster="never", instance="n1"}', values: 0x750}
    alert_rule_test:
      - {alertname: CrdbBackupTooOld, eval_time: 49h, exp_alerts: []}
      - alertname: CrdbBackupTooOld
        eval_time: 50h
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a}
            exp_annotations:
              summary: "The last good backup of a, or of one of its schedules, is 2d 1h 0m 0s old."
              runbook_url: docs/operate/troubleshooting.md#crdbbackuptooold

  - name: the backup of one schedule is too old
    interval: 1m
    input_series:
      - {series: 'backup_last_success_timestamp_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 1x11}
      - {series: 'schedules_backup_max_age_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 259200x10 60}
    alert_rule_test:
      - alertname: CrdbBackupTooOld
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a}
            exp_annotations:
              summary: "The last good backup of a, or of one of its schedules, is 3d 0h 0m 0s old."
              runbook_url: docs/operate/troubleshooting.md#crdbbackuptooold
      - {alertname: CrdbBackupTooOld, eval_time: 11m, exp_alerts: []}

  - name: a schedule's backups succeed, but cannot be restored
    interval: 1m
    input_series:
      - {series: 'schedules_backup_max_age_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 60x10}
      - {series: 'schedules_backup_restorable_age_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 259200x10}
    alert_rule_test:
      - alertname: CrdbBackupTooOld
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a}
            exp_annotations:
              summary: "The last good backup of a, or of one of its schedules, is 3d 0h 0m 0s old."
              runbook_url: docs/operate/troubleshooting.md#crdbbackuptooold

  - name: a failed backup counts until one succeeds
    interval: 1m
    input_series:
      - {series: 'backup_last_failure_timestamp_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 20x16}
      - {series: 'backup_last_success_timestamp_seconds{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 10x15 30}
      - {series: 'schedules_backup_failing{job="crdb-node", crdb_cluster="b", instance="n1"}', values: 1x15 0}
      - {series: 'backup_last_failure_timestamp_seconds{job="crdb-node", crdb_cluster="never", instance="n1"}', values: 0x16}
      - {series: 'backup_last_success_timestamp_seconds{job="crdb-node", crdb_cluster="never", instance="n1"}', values: 0x16}
    alert_rule_test:
      - alertname: CrdbBackupFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a}
            exp_annotations:
              summary: "The last backup of a, or of one of its schedules, has failed."
              runbook_url: docs/operate/troubleshooting.md#crdbbackupfailing
          - exp_labels: {severity: warning, crdb_cluster: b}
            exp_annotations:
              summary: "The last backup of b, or of one of its schedules, has failed."
              runbook_url: docs/operate/troubleshooting.md#crdbbackupfailing
      - {alertname: CrdbBackupFailing, eval_time: 16m, exp_alerts: []}

  - name: replicas get time to move after a change of constraints
    interval: 1m
    input_series:
      - {series: 'ranges_violating_constraints{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 2x15}
      - {series: 'ranges_violating_constraints{job="crdb-node", crdb_cluster="a", instance="n2"}', values: 1x15}
      - {series: 'ranges_violating_constraints{job="crdb-node", crdb_cluster="moving", instance="n1"}', values: 10-1x10 0x5}
    alert_rule_test:
      - {alertname: CrdbResidencyViolated, eval_time: 14m, exp_alerts: []}
      - alertname: CrdbResidencyViolated
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, crdb_cluster: a}
            exp_annotations:
              summary: "Ranges of a violate the constraints of their zone configuration (3)."
              runbook_url: docs/operate/troubleshooting.md#crdbresidencyviolated

  - name: a damaged store is reported at once
    interval: 1m
    input_series:
      - {series: 'store_damaged{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 0 1}
    alert_rule_test:
      - {alertname: CrdbStoreDamaged, eval_time: 0m, exp_alerts: []}
      - alertname: CrdbStoreDamaged
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, crdb_cluster: a, job: crdb-node, instance: n1}
            exp_annotations:
              summary: "The store of n1 of a has a damaged file."
              runbook_url: docs/operate/troubleshooting.md#crdbstoredamaged

  - name: a bad replica is reported for an hour, even if no scrape saw it
    interval: 1m
    input_series:
      - {series: 'ranges_inconsistent{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 0x70}
      - {series: 'queue_consistency_mismatches{job="crdb-node", crdb_cluster="a", instance="n1"}', values: 0 0 1x68}
      - {series: 'ranges_inconsistent{job="crdb-node", crdb_cluster="b", instance="n1"}', values: 0 0 1 0x67}
    alert_rule_test:
      - {alertname: CrdbRangesInconsistent, eval_time: 1m, exp_alerts: []}
      - alertname: CrdbRangesInconsistent
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, crdb_cluster: a}
            exp_annotations:
              summary: "A replica in a was found to differ or to be damaged."
              runbook_url: docs/operate/troubleshooting.md#crdbrangesinconsistent
          - exp_labels: {severity: critical, crdb_cluster: b}
            exp_annotations:
              summary: "A replica in b was found to differ or to be damaged."
              runbook_url: docs/operate/troubleshooting.md#crdbrangesinconsistent
      - {alertname: CrdbRangesInconsistent, eval_time: 65m, exp_alerts: []}

  - name: the second operator takes over, and later loses the Lease
    interval: 1m
    input_series:
      - {series: 'crdb_operator_leader{job="crdb-operator", instance="first"}', values: 1 1 stale}
      - {series: 'crdb_operator_leader{job="crdb-operator", instance="second"}', values: 0 0 0 1x6 0x5}
    alert_rule_test:
      - {alertname: CrdbOperatorDown, eval_time: 9m, exp_alerts: []}
      - alertname: CrdbOperatorDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "No crdb operator is the leader, or Prometheus cannot scrape it."
              runbook_url: docs/operate/troubleshooting.md#crdboperatordown

  - name: no operator is scraped
    interval: 1m
    input_series:
      - {series: 'up{job="crdb-operator", instance="first"}', values: 0x5}
    alert_rule_test:
      - alertname: CrdbOperatorDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "No crdb operator is the leader, or Prometheus cannot scrape it."
              runbook_url: docs/operate/troubleshooting.md#crdboperatordown

  - name: an operation cannot proceed
    interval: 1m
    input_series:
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="a", type="Decommissioning", status="True", reason="Stalled"}', values: 1x15 stale}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="b", type="Progressing", status="False", reason="Migrating"}', values: 1x15 stale}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="moving", type="Decommissioning", status="True", reason="MovingReplicas"}', values: 1x16}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="held", type="Decommissioning", status="True", reason="AwaitingFinalize"}', values: 1x16}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="migrating", type="Progressing", status="True", reason="Migrating"}', values: 1x16}
    alert_rule_test:
      - {alertname: CrdbOperationStalled, eval_time: 14m, exp_alerts: []}
      - alertname: CrdbOperationStalled
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, crdb_cluster: a, type: Decommissioning, reason: Stalled}
            exp_annotations:
              summary: "An operation on a cannot proceed: Decommissioning is Stalled."
              runbook_url: docs/operate/troubleshooting.md#crdboperationstalled
          - exp_labels: {severity: warning, namespace: db, name: b, crdb_cluster: b, type: Progressing, reason: Migrating}
            exp_annotations:
              summary: "An operation on b cannot proceed: Progressing is Migrating."
              runbook_url: docs/operate/troubleshooting.md#crdboperationstalled
      - {alertname: CrdbOperationStalled, eval_time: 16m, exp_alerts: []}

  - name: an operation that moves no data does not end
    interval: 1m
    input_series:
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="a", type="Progressing", status="True", reason="Upgrading"}', values: 1x120}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="restoring", type="Progressing", status="True", reason="Restoring"}', values: 1x120}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="idle", type="Progressing", status="False", reason="Idle"}', values: 1x120}
    alert_rule_test:
      - {alertname: CrdbOperationSlow, eval_time: 119m, exp_alerts: []}
      - alertname: CrdbOperationSlow
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, crdb_cluster: a, reason: Upgrading}
            exp_annotations:
              summary: "An operation on a does not end: Upgrading."
              runbook_url: docs/operate/troubleshooting.md#crdboperationslow

  - name: a cluster is degraded
    interval: 1m
    input_series:
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="a", type="Degraded", status="True", reason="ZoneMismatch"}', values: 1x15}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="healthy", type="Degraded", status="False", reason="AsExpected"}', values: 1x15}
    alert_rule_test:
      - {alertname: CrdbClusterDegraded, eval_time: 14m, exp_alerts: []}
      - alertname: CrdbClusterDegraded
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, crdb_cluster: a, reason: ZoneMismatch}
            exp_annotations:
              summary: "a is degraded: ZoneMismatch."
              runbook_url: docs/operate/troubleshooting.md#crdbclusterdegraded

  - name: a cluster without pods is unavailable, unless it is stopped
    interval: 1m
    input_series:
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="a", type="Available", status="False", reason="NoSQLEndpoint"}', values: 1x5}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="off", type="Available", status="False", reason="NoSQLEndpoint"}', values: 1x5}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="off", type="Ready", status="False", reason="Stopped"}', values: 1x5}
    alert_rule_test:
      - {alertname: CrdbClusterUnavailable, eval_time: 4m, exp_alerts: []}
      - alertname: CrdbClusterUnavailable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: db, name: a, crdb_cluster: a}
            exp_annotations:
              summary: "a does not serve SQL."
              runbook_url: docs/operate/troubleshooting.md#crdbclusterunavailable

  - name: an invalid spec is not ready
    interval: 1m
    input_series:
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="a", type="Ready", status="False", reason="SpecInvalid"}', values: 1x15}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="off", type="Ready", status="False", reason="Stopped"}', values: 1x15}
    alert_rule_test:
      - {alertname: CrdbClusterNotReady, eval_time: 14m, exp_alerts: []}
      - alertname: CrdbClusterNotReady
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, crdb_cluster: a}
            exp_annotations:
              summary: "a is not ready."
              runbook_url: docs/operate/troubleshooting.md#crdbclusternotready

  - name: a change has failed
    interval: 1m
    input_series:
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="a", type="Stalled", status="True", reason="UpgradeFailed"}', values: 1x1}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="b", type="Reconciling", status="True", reason="Upgrading"}', values: 1x1}
    alert_rule_test:
      - {alertname: CrdbClusterStalled, eval_time: 0m, exp_alerts: []}
      - alertname: CrdbClusterStalled
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, reason: UpgradeFailed, crdb_cluster: a}
            exp_annotations:
              summary: "a cannot reach its spec: UpgradeFailed."
              runbook_url: docs/operate/troubleshooting.md#crdbclusterstalled

  - name: evictions stay blocked
    interval: 1m
    input_series:
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="a", type="EvictionAllowed", status="False", reason="EvictionBlocked"}', values: 1x60}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="off", type="EvictionAllowed", status="False", reason="EvictionBlocked"}', values: 1x60}
      - {series: 'crdb_operator_cluster_condition_reason{job="crdb-operator", namespace="db", name="off", type="Ready", status="False", reason="Stopped"}', values: 1x60}
    alert_rule_test:
      - {alertname: CrdbClusterAtRisk, eval_time: 59m, exp_alerts: []}
      - alertname: CrdbClusterAtRisk
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, reason: EvictionBlocked, crdb_cluster: a}
            exp_annotations:
              summary: "a has a lasting problem: EvictionBlocked."
              runbook_url: docs/operate/troubleshooting.md#crdbclusteratrisk

  - name: a schedule fails
    interval: 1m
    input_series:
      - {series: 'crdb_operator_object_condition{job="crdb-operator", kind="CrdbBackupSchedule", namespace="db", name="a", type="Stalled", status="True", reason="BackupFailed"}', values: 1x1}
      - {series: 'crdb_operator_object_condition{job="crdb-operator", kind="CrdbUser", namespace="db", name="b", type="Stalled", status="True", reason="Rejected"}', values: 1x1}
    alert_rule_test:
      - {alertname: CrdbBackupScheduleFailing, eval_time: 0m, exp_alerts: []}
      - alertname: CrdbBackupScheduleFailing
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, reason: BackupFailed}
            exp_annotations:
              summary: "The backup schedule a is failing: BackupFailed."
              runbook_url: docs/operate/troubleshooting.md#crdbbackupschedulefailing

  - name: the best schedule of a cluster is too old
    interval: 1m
    input_series:
      - {series: 'crdb_operator_backup_schedule_restorable_age_seconds{job="crdb-operator", namespace="db", name="daily", crdb_cluster="a"}', values: 259200x10}
      - {series: 'crdb_operator_backup_schedule_restorable_age_seconds{job="crdb-operator", namespace="db", name="monthly", crdb_cluster="b"}', values: 259200x10}
      - {series: 'crdb_operator_backup_schedule_restorable_age_seconds{job="crdb-operator", namespace="db", name="hourly", crdb_cluster="b"}', values: 60x10}
    alert_rule_test:
      - {alertname: CrdbRestorableTimeTooOld, eval_time: 9m, exp_alerts: []}
      - alertname: CrdbRestorableTimeTooOld
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, crdb_cluster: a}
            exp_annotations:
              summary: "The newest restorable time of a is 3d 0h 0m 0s old."
              runbook_url: docs/operate/troubleshooting.md#crdbrestorabletimetooold

  - name: a restore fails
    interval: 1m
    input_series:
      - {series: 'crdb_operator_object_condition{job="crdb-operator", kind="CrdbRestore", namespace="db", name="a", type="Stalled", status="True", reason="JobFailed"}', values: 1x1}
      - {series: 'crdb_operator_object_condition{job="crdb-operator", kind="CrdbBackup", namespace="db", name="b", type="Reconciling", status="True", reason="Running"}', values: 1x1}
    alert_rule_test:
      - {alertname: CrdbJobFailed, eval_time: 0m, exp_alerts: []}
      - alertname: CrdbJobFailed
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, kind: CrdbRestore, reason: JobFailed}
            exp_annotations:
              summary: "CrdbRestore a has failed or is stuck: JobFailed."
              runbook_url: docs/operate/troubleshooting.md#crdbjobfailed

  - name: a user is refused
    interval: 1m
    input_series:
      - {series: 'crdb_operator_object_condition{job="crdb-operator", kind="CrdbUser", namespace="db", name="a", type="Stalled", status="True", reason="UserExists"}', values: 1x1}
      - {series: 'crdb_operator_object_condition{job="crdb-operator", kind="CrdbUser", namespace="db", name="b", type="Ready", status="True", reason="Applied"}', values: 1x1}
    alert_rule_test:
      - {alertname: CrdbUserFailing, eval_time: 0m, exp_alerts: []}
      - alertname: CrdbUserFailing
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, reason: UserExists}
            exp_annotations:
              summary: "The user a is not as declared: UserExists."
              runbook_url: docs/operate/troubleshooting.md#crdbuserfailing

  - name: an object cannot be decoded
    interval: 1m
    input_series:
      - {series: 'crdb_operator_object_condition{job="crdb-operator", kind="CrdbCluster", namespace="db", name="a", type="Stalled", status="True", reason="Undecodable"}', values: 1x1}
    alert_rule_test:
      - {alertname: CrdbObjectUndecodable, eval_time: 0m, exp_alerts: []}
      - alertname: CrdbObjectUndecodable
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: db, name: a, kind: CrdbCluster}
            exp_annotations:
              summary: "The operator cannot read CrdbCluster a."
              runbook_url: docs/operate/troubleshooting.md#crdbobjectundecodable
