# Alerts for coordd. Each has a section in docs/alerts.md: what it means, where to look first, what to do and what to leave.
# One job is one cluster. What all nodes report alike is taken once, by max or min.
groups:
  - name: coordd
    rules:

      # Is the cluster there, and how much more can it lose?
      - alert: CoorddNoLeader
        expr: max by (job) (coordd_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "No node of {{ $labels.job }} knows a leader: nobody gets a lock or an ID, and holders give their locks up when their TTL is over."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnoleader
      - alert: CoorddNoMajority # where nobody is left who could say that there is no leader
        expr: |
          sum by (job) (up{job=~"coordd.*"}) <= count by (job) (up{job=~"coordd.*"}) / 2
          unless on (job) max by (job) (coordd_has_leader) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Most nodes of {{ $labels.job }} are down"
          description: "{{ $value }} nodes of {{ $labels.job }} answer, which is no majority, and none of them knows a leader: nobody gets a lock or an ID."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnomajority
      - alert: CoorddStandbyHasNewestLog
        expr: |
          sum by (job) (increase(coordd_standby_refusals_total[2m])) > 2
          and on (job) max by (job) (coordd_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Only a standby of {{ $labels.job }} has the newest log"
          description: "There is no leader, and a standby refused {{ $value | humanize }} votes in two minutes to members that lack what it has. This does not heal by itself."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddstandbyhasnewestlog
      - alert: CoorddNodeDown
        expr: 'up{job=~"coordd.*"} == 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't be scraped"
          description: "The node {{ $labels.instance }} of {{ $labels.job }} does not answer on its HTTP address."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnodedown
      - alert: CoorddMemberUnreachable
        expr: max by (job) (coordd_members_unreachable) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} can't reach every member"
          description: "{{ $value }} members of {{ $labels.job }} do not answer the leader."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddmemberunreachable
      - alert: CoorddNoFailureTolerance
        # The leader alone knows who answers; a node that is cut off says 0.
        expr: max by (job) (coordd_failure_tolerance == 0 and coordd_is_leader == 1 and coordd_voters > 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "One more failure stops {{ $labels.job }}"
          description: "{{ $labels.job }} has just the majority that it needs: the loss of one more member ends its service."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnofailuretolerance
      - alert: CoorddLeaderChanges
        expr: max by (job) (increase(coordd_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changes often"
          description: "{{ $value | humanize }} leaders in 15 minutes. Each change costs clients the time of an election."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddleaderchanges
      - alert: CoorddPeerConnectionsFail
        expr: increase(coordd_heartbeat_send_failures_total[10m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses its connections to other members"
          description: "{{ $value | humanize }} times in 10 minutes a way from {{ $labels.instance }} to another member failed."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddpeerconnectionsfail
      - alert: CoorddSlowRoundTrips
        # A new connection with TLS takes three round trips, and has half of the shortest election timeout for them.
        expr: |
          histogram_quantile(0.99, sum by (job, instance, peer, le) (rate(coordd_peer_round_trip_seconds_bucket[5m])))
          > on (job, instance) group_left () coordd_election_timeout_seconds / 6
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and {{ $labels.peer }} are too far apart for their election timeouts"
          description: "One of 100 round trips from {{ $labels.instance }} to {{ $labels.peer }} takes longer than {{ $value | humanizeDuration }}, more than a sixth of the shortest election timeout."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddslowroundtrips
      - alert: CoorddRecovering
        expr: coordd_recovering == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not get back what its log lost"
          description: "The log of {{ $labels.instance }} lacks entries that it once acknowledged, and nobody has brought them back yet. Meanwhile it votes only for members that have them."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddrecovering

      # Does it keep up?
      - alert: CoorddProposalsFail
        expr: 'sum by (job) (increase(coordd_proposals_total{result=~"leadership_lost|busy"}[5m])) > 10'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Proposals of {{ $labels.job }} fail"
          description: "{{ $value | humanize }} proposals in 5 minutes were refused as too many, or lost with their leader."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddproposalsfail
      - alert: CoorddApplyLag
        expr: max by (job) (coordd_commit_index) - on (job) group_right () coordd_applied_index > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind"
          description: "{{ $labels.instance }} has {{ $value | humanize }} committed entries not applied yet."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddapplylag
      - alert: CoorddSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (job, op, le) (
            rate(coordd_request_duration_seconds_bucket{code="OK", op!~"member[.].*|leader[.].*|snapshot[.].*"}[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.op }} is slow on {{ $labels.job }}"
          description: "One of 100 requests {{ $labels.op }} takes longer than {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddslowrequests
      - alert: CoorddRefusals
        expr: sum by (job, kind) (increase(coordd_quota_refusals_total[5m])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} refuses requests: {{ $labels.kind }}"
          description: "{{ $value | humanize }} requests in 5 minutes were refused by the limit {{ $labels.kind }}."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddrefusals

      # Disks, and what is written to them.
      - alert: CoorddDiskStalled
        expr: coordd_disk_stalled == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Writes of {{ $labels.instance }} hang"
          description: "A write of the log of {{ $labels.instance }} has been under way for too long, or waits for room. The node does not lead meanwhile."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddiskstalled
      - alert: CoorddDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(coordd_log_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: "One of 100 writes of the log takes longer than {{ $value | humanizeDuration }}; elections begin after 150 ms of silence by default."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddiskslow
      - alert: CoorddDiskNearlyFull
        expr: coordd_disk_free_bytes < 512 * 1024 * 1024 + 2 * coordd_snapshot_size_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: "{{ $value | humanize1024 }}B are left where {{ $labels.instance }} keeps its data. Below 16 MiB it takes no writes."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coordddisknearlyfull
      - alert: CoorddLogNotCut
        expr: coordd_log_entries > 2000000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} is not cut"
          description: "{{ $value | humanize }} entries: snapshots fail, or a member that is behind holds the log back."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddlognotcut

      # NATS, clocks and certificates.
      - alert: CoorddLeaderWithoutNATS
        expr: coordd_nats_connected == 0 and coordd_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Clients of {{ $labels.job }} can't reach the leader"
          description: "The leader {{ $labels.instance }} has lost NATS, and no other member has it either. Holders give their locks up when their TTL is over, and nobody else gets one until it is back."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddleaderwithoutnats
      - alert: CoorddNATSLost
        expr: coordd_nats_connected == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost NATS"
          description: "NATS carries no messages between {{ $labels.instance }} and a majority of the members."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddnatslost
      - alert: CoorddClockJumped
        expr: increase(coordd_clock_jumps_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} jumped"
          description: "The wall clock of {{ $labels.instance }} moved by more than a second at once: it was set, or the machine slept."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddclockjumped
      - alert: CoorddCertificateEnds
        expr: (coordd_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends soon"
          description: "The certificate of {{ $labels.instance }} is good for {{ $value | humanizeDuration }} more. After that no member and no client talks to it."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddcertificateends

      # What clients do.
      - alert: CoorddLocksExpire
        expr: max by (job) (increase(coordd_lock_expirations_total[5m])) > 20
        labels: {severity: warning}
        annotations:
          summary: "Many holders of locks on {{ $labels.job }} vanish"
          description: "{{ $value | humanize }} locks in 5 minutes were lost because the session of their holder expired."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddlocksexpire
      - alert: CoorddWaitersGrow
        expr: |
          max by (job) (coordd_lock_waiters) > 100
          and max by (job) (delta(coordd_lock_waiters[10m])) > 50
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queues for locks grow on {{ $labels.job }}"
          description: "{{ $value }} requests wait for a lock, and they become more."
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
          summary: "A sequence of {{ $labels.job }} nears its end"
          description: "{{ $value | humanizePercentage }} of it are left. Behind its last number nobody gets another one."
          runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddsequencenearend
