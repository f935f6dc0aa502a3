# Alert rules for coordd. docs/alerts.md has a runbook for each. Use one job per cluster. Values
# that are equal on all nodes are aggregated with max or min.
groups:
  - name: coordd
    rules:

      # Availability and failure tolerance.
      - alert: CoorddNoLeader
        expr: max by (job) (coordd_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "No node of {{ $labels.job }} has a leader. Locks and IDs cannot be issued, and holders lose their locks when their TTL expires."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnoleader
      - alert: CoorddNoMajority # fires even if no node is left to report the missing leader
        expr: |
          sum by (job) (up{job=~"coordd.*"}) <= count by (job) (up{job=~"coordd.*"}) / 2
          unless on (job) max by (job) (coordd_has_leader) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has lost quorum"
          description: "Only {{ $value }} nodes of {{ $labels.job }} are up, which is not a quorum, and none has a leader. Locks and IDs cannot be issued."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnomajority
      - alert: CoorddCommitsStalled
        # Leaders that step down in turn would reset the timer of a rule without the range.
        expr: |
          max by (job) (max_over_time(coordd_commits_stalled[1m])) == 1
          unless on (job) max by (job) (changes(coordd_commit_index[1m])) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Writes on {{ $labels.job }} do not commit"
          description: "{{ $labels.job }} has a leader, but no entry has reached the disks of a quorum for a minute. Locks and IDs cannot be issued, and holders lose their locks when their TTL expires."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddcommitsstalled
      - alert: CoorddStandbyHasNewestLog
        expr: |
          sum by (job) (increase(coordd_standby_refusals_total[2m])) > 2
          and on (job) max by (job) (coordd_has_leader) == 0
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
      - alert: CoorddMemberUnreachable
        expr: max by (job) (coordd_members_unreachable) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} cannot reach every member"
          description: "{{ $value }} members of {{ $labels.job }} are unreachable from the leader."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddmemberunreachable
      - alert: CoorddNoFailureTolerance
        # Only the leader knows which members are reachable; a partitioned node reports 0.
        expr: max by (job) (coordd_failure_tolerance == 0 and coordd_is_leader == 1 and coordd_voters > 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} cannot tolerate another failure"
          description: "{{ $labels.job }} has a bare quorum. Losing one more member makes the cluster unavailable."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnofailuretolerance
      - alert: CoorddLeaderChanges
        expr: max by (job) (increase(coordd_leader_changes_total[15m])) > 5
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
          histogram_quantile(0.99, sum by (job, instance, peer, le) (rate(coordd_peer_round_trip_seconds_bucket[5m])))
          > on (job, instance) group_left () coordd_election_timeout_seconds / 6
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

      # Performance.
      - alert: CoorddProposalsFail
        expr: 'sum by (job) (increase(coordd_proposals_total{result=~"leadership_lost|busy"}[5m])) > 10'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Proposals are failing on {{ $labels.job }}"
          description: "{{ $value | humanize }} proposals in 5 minutes were rejected because of overload or lost in a leader change."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddproposalsfail
      - alert: CoorddApplyLag
        expr: max by (job) (coordd_commit_index) - on (job) group_right () coordd_applied_index > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is lagging"
          description: "{{ $labels.instance }} has {{ $value | humanize }} committed entries left to apply."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddapplylag
      - alert: CoorddSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (job, op, le) (
            rate(coordd_request_duration_seconds_bucket{code="OK", op!~"member[.].*|leader[.].*|snapshot[.].*"}[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.op }} is slow on {{ $labels.job }}"
          description: "The p99 latency of {{ $labels.op }} requests is {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddslowrequests
      - alert: CoorddRefusals
        expr: sum by (job, kind) (increase(coordd_quota_refusals_total[5m])) > 10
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
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(coordd_log_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: "The p99 latency of log writes is {{ $value | humanizeDuration }}. By default, an election starts after 150 ms without a heartbeat."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddiskslow
      - alert: CoorddDiskNearlyFull
        expr: coordd_disk_free_bytes < 512 * 1024 * 1024 + 2 * coordd_snapshot_size_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: "The data directory of {{ $labels.instance }} has {{ $value | humanize1024 }}B free. Below 16 MiB the node rejects writes."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddisknearlyfull
      - alert: CoorddLogNotCut
        expr: coordd_log_entries > 2000000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} is not being compacted"
          description: "The log has {{ $value | humanize }} entries. Either snapshots are failing, or a lagging member is blocking compaction."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddlognotcut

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
          description: "{{ $labels.instance }} cannot reach a quorum of members over NATS."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnatslost
      - alert: CoorddClockJumped
        expr: increase(coordd_clock_jumps_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} jumped"
          description: "The wall clock of {{ $labels.instance }} jumped by more than a second: the clock was stepped or the host was suspended."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddclockjumped
      - alert: CoorddCertificateEnds
        expr: (coordd_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon"
          description: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. Peers and clients will then reject the node."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddcertificateends
      - alert: CoorddAccessReloadFailed
        expr: coordd_access_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reload its users or tokens"
          description: "The users file or a token file of {{ $labels.instance }} is invalid. The previous credentials remain in force, and the node would fail to restart."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddaccessreloadfailed

      # Client activity.
      - alert: CoorddLocksExpire
        expr: max by (job) (increase(coordd_lock_expirations_total[5m])) > 20
        labels: {severity: warning}
        annotations:
          summary: "Many locks are expiring on {{ $labels.job }}"
          description: "{{ $value | humanize }} locks were lost in 5 minutes because their holders' sessions expired."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddlocksexpire
      - alert: CoorddWaitersGrow
        expr: |
          max by (job) (coordd_lock_waiters) > 100
          and max by (job) (delta(coordd_lock_waiters[10m])) > 50
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Lock queues are growing on {{ $labels.job }}"
          description: "{{ $value }} requests are waiting for locks, and the number is rising."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddwaitersgrow
      - alert: CoorddMarksNearQuota
        expr: max by (job) (coordd_mark_quota_used_ratio) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Completion records on {{ $labels.job }} are near their quota"
          description: "{{ $value | humanizePercentage }} of a quota is used. At 100%, run-once jobs are rejected."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddmarksnearquota
      - alert: CoorddSequenceNearEnd
        expr: min by (job) (coordd_sequence_remaining_ratio_min) < 0.1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A sequence on {{ $labels.job }} is nearly exhausted"
          description: "{{ $value | humanizePercentage }} of a sequence remains. Requests fail once the sequence is exhausted."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddsequencenearend
