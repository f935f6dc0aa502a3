# Alert rules for coordd. docs/alerts.md has a runbook for each. Use one job per cluster.
#
# Alertmanager routes by target labels, so a rule aggregates its result `without` the labels of a
# node. Other labels, such as a zone, may also differ between nodes. A condition on the whole
# cluster therefore matches `on` the labels that identify the cluster.
groups:
  - name: coordd
    rules:

      # Availability and failure tolerance.
      - alert: CoorddNoLeader
        expr: |
          max without (instance, pod) (coordd_has_leader) == 0
          unless on (cluster, namespace, job) coordd_has_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "No node of {{ $labels.job }} has a leader. Locks and IDs cannot be issued, and holders lose their locks when their TTL expires."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnoleader
      - alert: CoorddNoMajority # fires even if no node is left to report the missing leader
        # Service discovery drops the target of a deleted pod, so the rule also counts the voters.
        expr: |
          group without (instance, pod) (up{job=~"coordd.*"}) * on (cluster, namespace, job) group_left () (
            sum by (cluster, namespace, job) (up{job=~"coordd.*"})
            <= max by (cluster, namespace, job) (coordd_voters or count by (cluster, namespace, job) (up{job=~"coordd.*"})) / 2)
          unless on (cluster, namespace, job) coordd_has_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has lost quorum"
          description: "Only {{ $value }} nodes of {{ $labels.job }} are up, which is not a quorum, and none has a leader. Locks and IDs cannot be issued."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnomajority
      - alert: CoorddMetricsAbsent
        # absent() would drop the labels, and would stay silent while any other cluster has metrics.
        expr: |
          group without (instance, pod) (last_over_time(coordd_has_leader[7d]))
          unless on (cluster, namespace, job) coordd_has_leader
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} reports no metrics"
          description: "No node of {{ $labels.job }} reports metrics. Either all nodes are gone, or Prometheus cannot scrape them."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddmetricsabsent
      - alert: CoorddCommitsStalled
        # Leaders that step down in turn would reset the timer of a rule without the range.
        expr: |
          max without (instance, pod) (max_over_time(coordd_commits_stalled[1m])) == 1
          unless on (cluster, namespace, job) changes(coordd_commit_index[1m]) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Writes on {{ $labels.job }} do not commit"
          description: "{{ $labels.job }} has a leader, but no entry has reached the disks of a quorum for a minute. Locks and IDs cannot be issued, and holders lose their locks when their TTL expires."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddcommitsstalled
      - alert: CoorddStandbyHasNewestLog
        expr: |
          sum without (instance, pod) (increase(coordd_standby_refusals_total[2m])) > 2
          and on (cluster, namespace, job) max by (cluster, namespace, job) (coordd_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Only a standby of {{ $labels.job }} has the newest log"
          description: "There is no leader, and a standby denied {{ $value | humanize }} votes in two minutes to members whose logs are behind its own. This requires operator action."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddstandbyhasnewestlog
      - alert: CoorddNodeDown
        expr: 'up{job=~"coordd.*"} == 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "Node {{ $labels.instance }} of {{ $labels.job }} is not responding on its HTTP address."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnodedown
      - alert: CoorddNodeMissing
        # The leader's count takes precedence, because a partitioned node can miss a scale-down.
        expr: |
          max without (instance, pod) (coordd_voters)
          - on (cluster, namespace, job) group_left () count by (cluster, namespace, job) (up{job=~"coordd.*"}) > 0
          unless on (cluster, namespace, job)
            max by (cluster, namespace, job) (coordd_voters and coordd_is_leader == 1)
            <= count by (cluster, namespace, job) (up{job=~"coordd.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has fewer scrape targets than voters"
          description: "{{ $value }} voters of {{ $labels.job }} have no scrape target. Their pods may be deleted or Pending."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnodemissing
      - alert: CoorddMemberUnreachable
        expr: max without (instance, pod) (coordd_members_unreachable) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} cannot reach every member"
          description: "{{ $value }} members of {{ $labels.job }} are unreachable from the leader."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddmemberunreachable
      - alert: CoorddNoFailureTolerance
        # In releases up to 0.4.0, only the leader's value is valid.
        expr: max without (instance, pod) (coordd_failure_tolerance == 0 and coordd_is_leader == 1 and coordd_voters > 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} cannot tolerate another failure"
          description: "{{ $labels.job }} has no healthy voter to spare. Losing one more member makes the cluster unavailable."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnofailuretolerance
      - alert: CoorddLeaderChanges
        expr: max without (instance, pod) (increase(coordd_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Frequent leader changes on {{ $labels.job }}"
          description: "{{ $value | humanize }} leader changes in 15 minutes. Clients wait for an election during each."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddleaderchanges
      - alert: CoorddPeerConnectionsFail
        expr: increase(coordd_heartbeat_send_failures_total[10m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "Peer connections from {{ $labels.instance }} are failing"
          description: "Connections from {{ $labels.instance }} to other members failed {{ $value | humanize }} times in 10 minutes."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddpeerconnectionsfail
      - alert: CoorddSlowRoundTrips
        # A TLS connection needs three round trips within half of the minimum election timeout.
        expr: |
          histogram_quantile(0.99, sum without (transport) (rate(coordd_peer_round_trip_seconds_bucket[5m])))
          > ignoring (peer) group_left () coordd_election_timeout_seconds / 6
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Latency between {{ $labels.instance }} and {{ $labels.peer }} is too high for the election timeout"
          description: "The p99 round-trip time from {{ $labels.instance }} to {{ $labels.peer }} is {{ $value | humanizeDuration }}, more than a sixth of the minimum election timeout."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddslowroundtrips
      - alert: CoorddRecovering
        expr: coordd_recovering == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not recovered its lost log entries"
          description: "The log of {{ $labels.instance }} is still missing entries that it once acknowledged. Until it recovers them, the node votes only for members that have them."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddrecovering
      - alert: CoorddReplicaDiverged
        # The range keeps the alert active while the node is down, and after all nodes have restarted.
        expr: 'last_over_time(coordd_replica_comparison{result!="agrees"}[2h]) == 1'
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} has diverged"
          description: '{{ $labels.instance }} of {{ $labels.job }} has applied the same log as the other members, but its state differs from {{ if eq $labels.result "differs" }}that of the majority{{ else }}that of another member, and no state has a majority{{ end }}.'
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddreplicadiverged

      # Performance.
      - alert: CoorddProposalsFail
        expr: 'sum without (instance, pod, result) (increase(coordd_proposals_total{result=~"leadership_lost|busy"}[5m])) > 10'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Proposals are failing on {{ $labels.job }}"
          description: "{{ $value | humanize }} proposals in 5 minutes were rejected because of overload or lost in a leader change."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddproposalsfail
      - alert: CoorddApplyLag
        expr: |
          max by (cluster, namespace, job) (coordd_commit_index)
          - on (cluster, namespace, job) group_right () coordd_applied_index > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is lagging"
          description: "{{ $labels.instance }} has {{ $value | humanize }} committed entries left to apply."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddapplylag
      - alert: CoorddSlowRequests
        expr: |
          histogram_quantile(0.99, sum without (instance, pod, code) (
            rate(coordd_request_duration_seconds_bucket{code="OK", op!~"member[.].*|leader[.].*|snapshot[.].*"}[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.op }} is slow on {{ $labels.job }}"
          description: "The p99 latency of {{ $labels.op }} requests is {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddslowrequests
      - alert: CoorddRefusals
        expr: sum without (instance, pod) (increase(coordd_quota_refusals_total[5m])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is rejecting requests: {{ $labels.kind }}"
          description: "{{ $value | humanize }} requests in 5 minutes were rejected by the {{ $labels.kind }} limit."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddrefusals

      # Storage.
      - alert: CoorddDiskStalled
        expr: coordd_disk_stalled == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Disk writes on {{ $labels.instance }} are stalled"
          description: "A log write on {{ $labels.instance }} is taking too long or is waiting for disk space. The node cannot lead until the write completes."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddiskstalled
      - alert: CoorddDiskSlow
        expr: histogram_quantile(0.99, rate(coordd_log_sync_duration_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: "The p99 latency of log writes is {{ $value | humanizeDuration }}. By default, an election starts after 150 ms without a heartbeat."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddiskslow
      - alert: CoorddDiskNearlyFull
        # The value is -1 if the node cannot read its free space.
        expr: |
          coordd_disk_free_bytes < 512 * 1024 * 1024 + 2 * coordd_snapshot_size_bytes
          or (coordd_disk_stalled unless coordd_disk_free_bytes) * 0 - 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: "The data directory of {{ $labels.instance }} has {{ if lt $value 0.0 }}an unknown amount of space{{ else }}{{ $value | humanize1024 }}B{{ end }} free. Below 16 MiB the node rejects writes."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddisknearlyfull
      - alert: CoorddLogNotCut
        expr: coordd_log_entries > 2000000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} is not being compacted"
          description: "The log has {{ $value | humanize }} entries. Either snapshots are failing, or a lagging member is blocking compaction."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddlognotcut

      # Backups. The chart replaces the limit of 26 hours.
      - alert: CoorddBackupsStopped
        expr: |
          group without (instance, pod, scheduled) (coordd_backup_last_success_timestamp_seconds)
          * on (cluster, namespace, job) group_left ()
            (time() - max by (cluster, namespace, job) (coordd_backup_last_success_timestamp_seconds > 0))
          > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Backups of {{ $labels.job }} have stopped"
          description: "The last successful backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddbackupsstopped
      - alert: CoorddNoBackup
        # The chart's ServiceMonitor adds the label `scheduled` if backups are enabled. The ranges
        # keep a restart from resetting the timer.
        expr: |
          group without (instance, pod, scheduled) (last_over_time(coordd_backup_last_success_timestamp_seconds{scheduled="true"}[1h]))
          unless on (cluster, namespace, job) max_over_time(coordd_backup_last_success_timestamp_seconds[1h]) > 0
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no successful backup"
          description: "Backups of {{ $labels.job }} are scheduled, but none has succeeded."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnobackup

      # NATS, clocks and certificates.
      - alert: CoorddLeaderWithoutNATS
        expr: coordd_nats_connected == 0 and coordd_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Clients of {{ $labels.job }} cannot reach the leader"
          description: "The leader {{ $labels.instance }} and all other members have lost NATS. Holders lose their locks when their TTL expires, and no lock is granted until NATS recovers."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddleaderwithoutnats
      - alert: CoorddNATSLost
        expr: coordd_nats_connected == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost NATS"
          description: "{{ $labels.instance }} lacks its NATS server, a required subscription or a path to a quorum of members."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnatslost
      - alert: CoorddNATSShared
        expr: coordd_nats_shared == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} shares its NATS subjects"
          description: "{{ $labels.instance }} has detected another cluster or a JetStream stream on its NATS subjects."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnatsshared
      - alert: CoorddClockJumped
        expr: increase(coordd_clock_jumps_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} jumped"
          description: "The wall clock of {{ $labels.instance }} jumped by more than a second: the clock was stepped or the host was suspended."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddclockjumped
      - alert: CoorddAuditRecordsDropped
        expr: increase(coordd_audit_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped audit records"
          description: "The audit log of {{ $labels.instance }} is incomplete: its stderr is blocked, or failed logins exceed the rate limit."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddauditrecordsdropped
      - alert: CoorddCertificateEnds
        expr: (coordd_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon"
          description: "A certificate in the {{ $labels.kind }} chain of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. New TLS connections will then fail."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddcertificateends
      - alert: CoorddCertificateReloadFailed
        expr: coordd_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reload its certificates"
          description: "The certificate, key or CA file of {{ $labels.instance }} is unusable. The previous certificates remain in use, and the node would fail to restart."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddcertificatereloadfailed
      - alert: CoorddHandshakesFail
        # Any client or port scanner can fail a handshake, so the client listeners have a threshold.
        expr: |
          increase(coordd_tls_handshake_failures_total{kind!~"nats|http"}[5m]) > 0
          or increase(coordd_tls_handshake_failures_total[5m]) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes of {{ $labels.instance }} are failing: {{ $labels.kind }}"
          description: "{{ $value | humanize }} handshakes on {{ $labels.kind }} connections of {{ $labels.instance }} failed in 5 minutes."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddhandshakesfail
      - alert: CoorddAccessReloadFailed
        expr: coordd_access_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reload its users or tokens"
          description: "The users file or a token file of {{ $labels.instance }} is invalid. The previous credentials remain in force, and the node would fail to restart."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddaccessreloadfailed

      # Quotas and memory.
      - alert: CoorddNamespaceNearQuota
        # Prometheus renames the label to exported_namespace if the target has a namespace label.
        expr: |
          label_replace(label_replace(
            max without (instance, pod) (coordd_namespace_usage / coordd_namespace_quota) > 0.8,
            "quota_namespace", "$1", "namespace", "(.+)"),
            "quota_namespace", "$1", "exported_namespace", "(.+)")
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Namespace {{ $labels.quota_namespace }} on {{ $labels.job }} is near its quota of {{ $labels.resource }}"
          description: "Namespace {{ $labels.quota_namespace }} uses {{ $value | humanizePercentage }} of its quota of {{ $labels.resource }}."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnamespacenearquota
      - alert: CoorddNamespaceRejected
        expr: |
          label_replace(label_replace(
            sum without (instance, pod) (
              label_replace(increase(coordd_namespace_rate_rejections_total[5m]), "cause", "rate", "", "")
              or label_replace(increase(coordd_namespace_quota_rejections_total[5m]), "cause", "quota", "", "")
              or label_replace(increase(coordd_namespace_overload_rejections_total[5m]), "cause", "overload", "", "")
            ) > 10,
            "quota_namespace", "$1", "namespace", "(.+)"),
            "quota_namespace", "$1", "exported_namespace", "(.+)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is rejecting requests of namespace {{ $labels.quota_namespace }}: {{ $labels.cause }}"
          description: "{{ $value | humanize }} requests of namespace {{ $labels.quota_namespace }} were rejected in 5 minutes. For the namespace *, the log has the name."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnamespacerejected
      - alert: CoorddMemoryNearLimit
        # Garbage adds 75% to the live heap, and a node that installs a snapshot has two states.
        expr: coordd_memory_live_bytes / (coordd_memory_limit_bytes > 0) > 1 / 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The state of {{ $labels.instance }} is outgrowing its memory limit"
          description: "The live heap of {{ $labels.instance }} is {{ $value | humanizePercentage }} of its memory limit. Near 50%, all nodes can run out of memory together."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddmemorynearlimit

      # Client activity.
      - alert: CoorddLocksExpire
        expr: max without (instance, pod) (increase(coordd_lock_expirations_total[5m])) > 20
        labels: {severity: warning}
        annotations:
          summary: "Many locks are expiring on {{ $labels.job }}"
          description: "{{ $value | humanize }} locks were lost in 5 minutes because their holders' sessions expired."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddlocksexpire
      - alert: CoorddWaitersGrow
        expr: |
          max without (instance, pod) (coordd_lock_waiters) > 100
          and max without (instance, pod) (delta(coordd_lock_waiters[10m])) > 50
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Lock queues are growing on {{ $labels.job }}"
          description: "{{ $value }} requests are waiting for locks, and the number is rising."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddwaitersgrow
      - alert: CoorddMarksNearQuota
        expr: max without (instance, pod) (coordd_mark_quota_used_ratio) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Marks on {{ $labels.job }} are near their quota"
          description: "{{ $value | humanizePercentage }} of a quota is used. At 100%, run-once jobs are rejected."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddmarksnearquota
      - alert: CoorddSequenceNearEnd
        expr: min without (instance, pod) (coordd_sequence_remaining_ratio_min) < 0.1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A sequence on {{ $labels.job }} is nearly exhausted"
          description: "{{ $value | humanizePercentage }} of a sequence remains. Requests fail once the sequence is exhausted."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddsequencenearend

      # Run-once jobs. Each rule uses the series of single jobs (--metrics-names), or else the count.
      # Only the leader exports these series, so the last values apply while no leader is scraped.
      - alert: CoorddJobFailing
        # A retry ends the state "failed", so the rule uses consecutive failures.
        expr: |
          max without (instance, pod) (
            (coordd_job_consecutive_failures or on (cluster, namespace, job) coordd_jobs_failing > 0)
            or (
              last_over_time(coordd_job_consecutive_failures[5m])
              or on (cluster, namespace, job) last_over_time(coordd_jobs_failing[5m]) > 0
            ) unless on (cluster, namespace, job) coordd_jobs_failing)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.job_name }}Job {{ . }}{{ else }}A job{{ end }} on {{ $labels.job }} is failing"
          description: "{{ with $labels.job_name }}Consecutive failures of job {{ . }} in namespace {{ $labels.job_namespace }}{{ else }}Jobs whose due run failed{{ end }}: {{ $value }}."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddjobfailing
      - alert: CoorddJobOverdue
        expr: |
          max without (instance, pod, state) (
            (coordd_job_overdue or on (cluster, namespace, job) coordd_jobs{state="overdue"} > 0)
            or (
              last_over_time(coordd_job_overdue[5m])
              or on (cluster, namespace, job) last_over_time(coordd_jobs{state="overdue"}[5m]) > 0
            ) unless on (cluster, namespace, job) coordd_jobs{state="overdue"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.job_name }}Job {{ . }}{{ else }}A job{{ end }} on {{ $labels.job }} is overdue"
          description: "{{ with $labels.job_name }}Job {{ . }} in namespace {{ $labels.job_namespace }} missed a scheduled run{{ else }}Jobs that missed a scheduled run: {{ $value }}{{ end }}. Either no host started the run, or an earlier run hangs."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddjoboverdue
      - alert: CoorddJobRunsIncomplete
        # The next run ends the states "failed" and "overdue", often before their alerts fire.
        expr: |
          max without (instance, pod) (
            (coordd_job_incomplete or on (cluster, namespace, job, cause) coordd_jobs_incomplete > 0)
            or (
              last_over_time(coordd_job_incomplete[5m])
              or on (cluster, namespace, job, cause) last_over_time(coordd_jobs_incomplete[5m]) > 0
            ) unless on (cluster, namespace, job) coordd_jobs_incomplete)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.job_name }}Job {{ . }}{{ else }}A job{{ end }} on {{ $labels.job }} has {{ $labels.cause }} runs"
          description: "{{ with $labels.job_name }}Job {{ . }} in namespace {{ $labels.job_namespace }}{{ else }}At least one job{{ end }} continued with a later run within the last 30 minutes, and has not completed a {{ $labels.cause }} run."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddjobrunsincomplete

      # Shard groups. The rules select their series like those for jobs.
      - alert: CoorddShardGroupDown
        expr: |
          max without (instance, pod, state) (
            (
              coordd_shard_group_state{state="down"}
              or on (cluster, namespace, job) coordd_shard_groups{state="down"} > 0
            ) or (
              last_over_time(coordd_shard_group_state{state="down"}[5m])
              or on (cluster, namespace, job) last_over_time(coordd_shard_groups{state="down"}[5m]) > 0
            ) unless on (cluster, namespace, job) coordd_shard_groups)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.group_name }}Shard group {{ . }}{{ else }}A shard group{{ end }} on {{ $labels.job }} is down"
          description: "{{ with $labels.group_name }}Group {{ . }} in namespace {{ $labels.group_namespace }}{{ else }}At least one group{{ end }} has no workers, and its last worker crashed or lost its connection."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupdown
      - alert: CoorddShardGroupDegraded
        # Includes "down", because workers in a crash loop alternate between the two states.
        expr: |
          max without (instance, pod, state) (
            (
              coordd_shard_group_state{state=~"degraded|down"}
              or on (cluster, namespace, job) coordd_shard_groups{state=~"degraded|down"} > 0
            ) or (
              last_over_time(coordd_shard_group_state{state=~"degraded|down"}[5m])
              or on (cluster, namespace, job) last_over_time(coordd_shard_groups{state=~"degraded|down"}[5m]) > 0
            ) unless on (cluster, namespace, job) coordd_shard_groups)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.group_name }}Shard group {{ . }}{{ else }}A shard group{{ end }} on {{ $labels.job }} is degraded"
          description: "{{ with $labels.group_name }}Group {{ . }} in namespace {{ $labels.group_namespace }}{{ else }}At least one group{{ end }} has unowned, stuck, failing or stalled shards."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupdegraded
      - alert: CoorddShardGroupStopped
        expr: |
          max without (instance, pod, state) (
            (
              coordd_shard_group_state{state="stopped"}
              or on (cluster, namespace, job) coordd_shard_groups{state="stopped"} > 0
            ) or (
              last_over_time(coordd_shard_group_state{state="stopped"}[5m])
              or on (cluster, namespace, job) last_over_time(coordd_shard_groups{state="stopped"}[5m]) > 0
            ) unless on (cluster, namespace, job) coordd_shard_groups)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.group_name }}Shard group {{ . }}{{ else }}A shard group{{ end }} on {{ $labels.job }} is stopped"
          description: "{{ with $labels.group_name }}Group {{ . }} in namespace {{ $labels.group_namespace }}{{ else }}At least one group{{ end }} has no workers, and its last worker exited cleanly."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupstopped
      - alert: CoorddShardWorkerBroken
        # The range covers leader changes, and the worker's attempts to run shards again.
        expr: max without (instance, pod) (max_over_time(coordd_shard_workers_broken[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A shard worker on {{ $labels.job }} is broken"
          description: "Workers on which most shards fail: {{ $value }}."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardworkerbroken
