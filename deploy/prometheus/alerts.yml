# Alerts for Prometheus. Load it by rule_files, and scrape each node's `http`
# address with job="teralog":
#
#   rule_files: [teralog-alerts.yml]
#   scrape_configs:
#     - job_name: teralog
#       static_configs: [{targets: ["127.0.0.1:7480"]}]
#       # With TLS and logins, as after `cluster init`:
#       scheme: https
#       tls_config: {ca_file: ca.crt}
#       basic_auth: {username: monitor, password_file: monitor.password}
#
# If it scrapes several clusters, such as a source and its standby, give the targets of each
# a label of their own, as in labels: {cluster: east}. Every alert then carries it.
#
# Severity page needs action now, ticket within a day. Each alert's runbook is the section of the
# manual that says what to do. The Debian package has the manual in /usr/share/doc/teralog.
#
# Check it with: promtool check rules alerts.yml
groups:
  - name: teralog-serving
    rules:
      - alert: TeralogDown
        expr: up{job="teralog"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          runbook: "docs/monitor/alerts.md#service-and-replication"
      # These two report what `teralog cluster health` does. Lost redundancy alone
      # pages no one: TeralogBrokerFenced and TeralogUnderReplicated cover it.
      - alert: TeralogUnhealthy
        expr: sum by (job, cluster, kind) (teralog_health_findings{severity="problem", kind!~"broker_down|under_replicated"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the cluster has the problem {{ $labels.kind }}; teralog cluster health gives the cause and the command that helps"
          runbook: "docs/monitor/findings.md#{{ $labels.kind }}"
      - alert: TeralogHealthWarning
        expr: sum by (job, cluster, kind) (teralog_health_findings{severity="warning", kind!="configuration"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the cluster has the warning {{ $labels.kind }}; teralog cluster health gives the cause and the command that helps"
          runbook: "docs/monitor/findings.md#{{ $labels.kind }}"
      - alert: TeralogNotReady
        expr: teralog_ready == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not ready; /readyz says why"
          runbook: "docs/monitor/alerts.md#service-and-replication"
      - alert: TeralogNoLeader
        expr: teralog_metadata_leader_known == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has no controller: failover and metadata changes have stopped"
          runbook: "docs/monitor/findings.md#no_controller"
      - alert: TeralogPartitionsOffline
        expr: teralog_partitions_expected - teralog_partitions_in_service > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} are out of service; /recovery says why"
          runbook: "docs/monitor/findings.md#replica_offline"
      - alert: TeralogPanics
        expr: increase(teralog_request_panics_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} failed requests because of a bug; its log has the stack"
          runbook: "docs/monitor/alerts.md#service-and-replication"

  - name: teralog-disks
    rules:
      - alert: TeralogDirectoryOffline
        expr: teralog_directory_up == 0
        labels: {severity: page}
        annotations:
          summary: "the data directory {{ $labels.dir }} of {{ $labels.instance }} is offline until a restart"
          runbook: "docs/monitor/findings.md#directory_failed"
      - alert: TeralogDiskFilling
        expr: teralog_directory_mark == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the file system of {{ $labels.dir }} of {{ $labels.instance }} is fuller than disk-warn"
          runbook: "docs/monitor/findings.md#disk_filling"
      - alert: TeralogDiskFull
        expr: teralog_directory_mark >= 2
        labels: {severity: page}
        annotations:
          summary: "the file system of {{ $labels.dir }} of {{ $labels.instance }} is so full that produce is refused"
          runbook: "docs/monitor/findings.md#disk_full"
      - alert: TeralogDiskFullSoon
        expr: >-
          predict_linear(teralog_directory_free_bytes[1h], 4 * 3600) < 0
          and teralog_directory_free_bytes < 0.5 * teralog_directory_total_bytes
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "at this rate the file system of {{ $labels.dir }} of {{ $labels.instance }} is full within four hours"
          runbook: "docs/monitor/alerts.md#disks-and-storage"
      - alert: TeralogFlushStalls
        expr: teralog_flush_running_seconds > 5
        labels: {severity: page}
        annotations:
          summary: "an fsync in {{ $labels.dir }} of {{ $labels.instance }} has run for {{ $value }} s; at flush-lost the directory goes offline"
          runbook: "docs/monitor/findings.md#disk_slow"
      - alert: TeralogFlushSlow
        expr: histogram_quantile(0.99, sum by (job, cluster, instance, dir, le) (rate(teralog_flush_seconds_bucket[10m]))) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "P99 flush time in {{ $labels.dir }} of {{ $labels.instance }} is above one second"
          runbook: "docs/monitor/alerts.md#disks-and-storage"
      - alert: TeralogUnflushedAge
        expr: teralog_unflushed_seconds > 30
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "records on {{ $labels.instance }} have been unflushed for {{ $value }} s"
          runbook: "docs/monitor/alerts.md#disks-and-storage"
      - alert: TeralogDamage
        expr: teralog_damaged_ranges > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} ranges of offsets on {{ $labels.instance }} are damaged on disk; /recovery has them"
          runbook: "docs/monitor/findings.md#offsets_unreadable"
      - alert: TeralogRetentionHeld
        expr: teralog_retention_withheld_bytes > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "retention by age is late on {{ $labels.instance }} after downtime or a clock jump; check the clock"
          runbook: "docs/monitor/findings.md#retention_held"

  - name: teralog-limits
    rules:
      - alert: TeralogRefuses
        expr: sum by (job, cluster, instance, reason) (rate(teralog_refused_total[5m])) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value }} requests a second: {{ $labels.reason }}"
          runbook: "docs/monitor/alerts.md#load"
      - alert: TeralogConnectionsRefused
        expr: increase(teralog_connections_refused_total[5m]) > 0 or increase(teralog_kafka_connections_rejected_total[5m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is refusing connections"
          runbook: "docs/monitor/alerts.md#load"
      - alert: TeralogDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (instance, job, cluster) teralog_build
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors in use"
          runbook: "docs/monitor/alerts.md#load"
      - alert: TeralogProduceSlow
        expr: histogram_quantile(0.99, sum by (job, cluster, instance, le) (rate(teralog_request_seconds_bucket{api="Produce"}[10m]))) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "P99 produce latency on {{ $labels.instance }} is above one second; teralog_stage_seconds says where"
          runbook: "docs/monitor/alerts.md#load"
      - alert: TeralogTransactionOpenTooLong
        expr: teralog_txn_oldest_open_seconds > 300
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "a transaction on {{ $labels.instance }} has delayed read_committed consumers for {{ $value | humanizeDuration }}; see teralog txn ls --hanging"
          runbook: "docs/monitor/findings.md#transaction_long"
      - alert: TeralogDelayedRecordsOverdue
        expr: teralog_delay_overdue_seconds > 60
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "delayed records on {{ $labels.instance }} are {{ $value | humanizeDuration }} overdue; see teralog delay ls --summary"
          runbook: "docs/monitor/findings.md#delays_overdue"
      - alert: TeralogCertificateExpires
        expr: teralog_tls_certificate_expires_seconds - time() < 14 * 24 * 3600
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "docs/monitor/findings.md#certificate_expiring"
      - alert: TeralogBrokerSlow
        expr: teralog_broker_slow == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is far slower than its peers and demoted; see teralog cluster health"
          runbook: "docs/monitor/findings.md#broker_slow"
      - alert: TeralogBrokerFenced
        expr: teralog_broker_up == 0 and on (instance, job, cluster) teralog_controller == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "node {{ $labels.node }} is out of service; see teralog node ls"
          runbook: "docs/monitor/findings.md#broker_down"
      - alert: TeralogPartitionsLeaderless
        expr: teralog_cluster_partitions_offline > 0 and on (instance, job, cluster) teralog_controller == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions have no leader; see teralog cluster health"
          runbook: "docs/monitor/findings.md#partitions_offline"
      - alert: TeralogUnderMinISR
        expr: teralog_cluster_partitions_under_min_isr > 0 and on (instance, job, cluster) teralog_controller == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions have too few in-sync replicas to commit records"
          runbook: "docs/monitor/findings.md#under_min_isr"
      - alert: TeralogUnderReplicated
        expr: teralog_cluster_partitions_under_replicated > 0 and on (instance, job, cluster) teralog_controller == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} partitions have a replica that is out of sync"
          runbook: "docs/monitor/findings.md#under_replicated"
      - alert: TeralogISRFlapping
        expr: increase(teralog_isr_shrinks_total[5m]) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "followers of {{ $labels.instance }} keep falling out of sync; see teralog_replica_lag_seconds"
          runbook: "docs/monitor/alerts.md#service-and-replication"
      - alert: TeralogPossibleLoss
        expr: increase(teralog_events_total{kind="possible_loss"}[15m]) > 0 or teralog_events_total{kind="possible_loss"} > 0 unless teralog_events_total offset 15m
        labels: {severity: page}
        annotations:
          summary: "a leader was elected that may lack committed records; /events on {{ $labels.instance }} has the offsets"
          runbook: "docs/monitor/alerts.md#service-and-replication"
      - alert: TeralogCompactionFails
        expr: increase(teralog_compaction_failures_total[5m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "compaction keeps failing on {{ $labels.instance }}; see the event compaction_failed"
          runbook: "docs/monitor/alerts.md#disks-and-storage"
      - alert: TeralogSegmentUnreadable
        expr: teralog_partitions_unreadable > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot open a segment; see the event segment_unreadable"
          runbook: "docs/monitor/findings.md#segment_unreadable"
      - alert: TeralogTierFailing
        expr: teralog_tier_failing_partitions > 0 or increase(teralog_tier_errors_total[2m]) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the object store fails for {{ $labels.instance }}, so its disks fill up; see the event tier_failed"
          runbook: "docs/monitor/findings.md#tier_failing"
      - alert: TeralogTierDamaged
        expr: increase(teralog_tier_damaged_reads_total[15m]) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} met a missing or damaged object; the event tier_failed has the offsets"
          runbook: "docs/monitor/findings.md#offsets_unreadable"
      - alert: TeralogBackupFailed
        expr: max without (instance) (teralog_backup_failed) == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "the latest backup failed; see teralog backup status"
          runbook: "docs/monitor/findings.md#backup_failed"
      - alert: TeralogBackupOverdue
        expr: max without (instance) (teralog_backup_overdue) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "no scheduled backup has succeeded for two intervals; see teralog backup status"
          runbook: "docs/monitor/findings.md#backup_overdue"

  - name: teralog-groups
    rules:
      - alert: TeralogGroupLag
        expr: max by (job, cluster, group, topic) (teralog_group_lag_seconds unless ignoring (topic) teralog_group_standby == 1) > 600
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "group {{ $labels.group }} is {{ $value | humanizeDuration }} behind on {{ $labels.topic }}; see teralog group why"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogGroupStopped
        expr: max by (job, cluster, group) (teralog_group_stopped) == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "records wait for group {{ $labels.group }}, which has no members; start its service"
          runbook: "docs/monitor/findings.md#group_stopped"
      - alert: TeralogWorkOverdue
        expr: max by (job, cluster, group) (teralog_group_oldest_unfinished_seconds) > 900
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "group {{ $labels.group }} has not finished a record from {{ $value | humanizeDuration }} ago; see teralog group why"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogBacklogFull
        expr: max by (job, cluster, topic) (teralog_backlog_bytes) >= max by (job, cluster, topic) (teralog_backlog_limit_bytes unless teralog_backlog_standby == 1)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.topic }} has reached backlog.bytes and refuses its producers; teralog cluster health names the group"
          runbook: "docs/monitor/findings.md#backlog_full"
      - alert: TeralogBacklogFillsDisk
        expr: teralog_backlog_disk_full_seconds < 6 * 3600
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "a group's backlog or a hold fills {{ $labels.dir }} in {{ $value | humanizeDuration }}; teralog cluster health names it"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogGroupOvertaken
        expr: teralog_group_overtaken_partitions > 0 unless teralog_group_standby == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "records were deleted before group {{ $labels.group }} consumed them"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogGroupRebalanceStuck
        expr: teralog_group_rebalancing == 1
        for: 3m
        labels: {severity: ticket}
        annotations:
          summary: "group {{ $labels.group }} keeps rebalancing; teralog group why names the member"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogGroupHeartbeatTimeouts
        expr: increase(teralog_group_heartbeat_timeouts_total[15m]) > 10
        labels: {severity: ticket}
        annotations:
          summary: "members of groups on {{ $labels.instance }} keep timing out; the group_rebalanced events name them"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogDeadLetters
        expr: max by (job, cluster, group) (teralog_group_dead_letters unless teralog_group_standby == 1) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "group {{ $labels.group }} has {{ $value }} dead letters; see teralog dlq peek"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogMirrorFailed
        expr: teralog_mirror_failed > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "mirror {{ $labels.mirror }} has stopped or missed records; teralog mirror status says why"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
      - alert: TeralogMirrorBehind
        expr: teralog_mirror_lag_seconds > 300 or teralog_mirror_errors > 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "mirror {{ $labels.mirror }} is behind or keeps retrying on {{ $labels.instance }}"
          runbook: "docs/monitor/alerts.md#applications-and-mirrors"
  - name: teralog-security
    rules:
      - alert: TeralogAuditStalled
        expr: max by (job, cluster) (teralog_audit_pending) > 0 unless sum by (job, cluster) (rate(teralog_audit_records_total[5m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "audit records do not reach the audit topic; see teralog cluster health"
          runbook: "docs/monitor/alerts.md#security-and-tracing"
      - alert: TeralogAuditOverflow
        expr: increase(teralog_audit_overflow_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} had too many distinct events to audit each resource; see teralog audit ls --since 15m"
          runbook: "docs/monitor/alerts.md#security-and-tracing"
      - alert: TeralogLoginsFailing
        expr: sum without (outcome) (increase(teralog_logins_total{outcome!="ok"}[5m])) > 20
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "logins keep failing on {{ $labels.instance }}; see teralog audit ls --outcome failed"
          runbook: "docs/monitor/alerts.md#security-and-tracing"
      - alert: TeralogAccessDenied
        expr: increase(teralog_access_denied_total[5m]) > 20
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "ACLs keep denying requests on {{ $labels.instance }}; see teralog audit ls --outcome denied"
          runbook: "docs/monitor/alerts.md#security-and-tracing"
      - alert: TeralogTracesDropped
        expr: rate(teralog_traces_total{outcome="dropped"}[5m]) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} drops spans; check the collector or lower trace-sample"
          runbook: "docs/monitor/alerts.md#security-and-tracing"
