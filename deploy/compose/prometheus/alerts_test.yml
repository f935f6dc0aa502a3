# Each alert is silent before its fault, fires for the affected cluster, and is silent for a near
# miss.
rule_files:
  - alerts.yml
evaluation_interval: 15s
tests:

  # Near miss: a normal election that ends within a minute, even if another node is partitioned.
  - name: CoorddNoLeader
    interval: 15s
    input_series:
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n1"}', values: '1x20 0x40'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n1"}', values: '1x20 0x2 1x40'}
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n2"}', values: '1x20 0x40'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n2"}', values: '1x20 0x43'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoLeader", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoLeader", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Half is not a quorum. Near misses: one of three is down; only learners are down.
  - name: CoorddNoMajority
    interval: 15s
    input_series:
      - {series: 'up{job="coordd-bad", instance="n1"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-bad", instance="n2"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-bad", instance="n3"}', values: '1x20 0x40'}
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n1"}', values: '1x20 stale'}
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n2"}', values: '1x20 stale'}
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n3"}', values: '1x20 stale'}
      - {series: 'up{job="coordd-half", instance="n1"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-half", instance="n2"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-half", instance="n3"}', values: '1x60'}
      - {series: 'up{job="coordd-half", instance="n4"}', values: '1x60'}
      - {series: 'coordd_has_leader{job="coordd-half", instance="n3"}', values: '1x20 0x40'}
      - {series: 'coordd_has_leader{job="coordd-half", instance="n4"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-near", instance="n1"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-near", instance="n2"}', values: '1x60'}
      - {series: 'up{job="coordd-near", instance="n3"}', values: '1x60'}
      - {series: 'up{job="coordd-learners", instance="n1"}', values: '1x60'}
      - {series: 'up{job="coordd-learners", instance="n2"}', values: '1x60'}
      - {series: 'up{job="coordd-learners", instance="n3"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-learners", instance="n4"}', values: '1x20 0x40'}
      - {series: 'coordd_has_leader{job="coordd-learners", instance="n1"}', values: '1x60'}
      - {series: 'coordd_has_leader{job="coordd-learners", instance="n2"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoMajority", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoMajority", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-half"}', value: 1}]}

  # Near miss: a standby also denies votes in a successful election.
  - name: CoorddStandbyHasNewestLog
    interval: 15s
    input_series:
      - {series: 'coordd_standby_refusals_total{job="coordd-bad", instance="n3"}', values: '0x20 1+1x40'}
      - {series: 'coordd_standby_refusals_total{job="coordd-near", instance="n3"}', values: '0x20 1+1x40'}
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n3"}', values: '1x20 0x40'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n3"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddStandbyHasNewestLog", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddStandbyHasNewestLog", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # The alert outlasts a restart, and resolves when the node agrees. Near miss: a dispute that ends
  # when the last member has finished its hash.
  - name: CoorddReplicaDiverged
    interval: 15s
    input_series:
      - {series: 'coordd_replica_comparison{job="coordd-bad", instance="n1", result="differs"}', values: '0x20 1x20 stale _x240 0x20'}
      - {series: 'coordd_replica_comparison{job="coordd-near", instance="n1", result="agrees"}', values: '1x20 0 1x300'}
      - {series: 'coordd_replica_comparison{job="coordd-near", instance="n1", result="disputed"}', values: '0x20 1 0x300'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddReplicaDiverged", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddReplicaDiverged", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddReplicaDiverged", alertstate="firing"})', eval_time: 70m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddReplicaDiverged", alertstate="firing"})', eval_time: 73m}

  # Near miss: one failed scrape.
  - name: CoorddNodeDown
    interval: 15s
    input_series:
      - {series: 'up{job="coordd-bad", instance="n1"}', values: '1x20 0x40'}
      - {series: 'up{job="coordd-near", instance="n1"}', values: '1x20 0 1x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNodeDown", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNodeDown", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: followers always report 0.
  - name: CoorddMemberUnreachable
    interval: 15s
    input_series:
      - {series: 'coordd_members_unreachable{job="coordd-bad", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_members_unreachable{job="coordd-near", instance="n1"}', values: '0x60'}
      - {series: 'coordd_members_unreachable{job="coordd-bad", instance="n2"}', values: '0x60'}
      - {series: 'coordd_members_unreachable{job="coordd-near", instance="n2"}', values: '0x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMemberUnreachable", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMemberUnreachable", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Two voters remain during a replacement. Near misses: a partitioned node of five reports no
  # tolerance; a single node.
  - name: CoorddNoFailureTolerance
    interval: 15s
    input_series:
      - {series: 'coordd_failure_tolerance{job="coordd-bad", instance="n1"}', values: '1x20 0x40'}
      - {series: 'coordd_is_leader{job="coordd-bad", instance="n1"}', values: '1x60'}
      - {series: 'coordd_voters{job="coordd-bad", instance="n1"}', values: '3x60'}
      - {series: 'coordd_failure_tolerance{job="coordd-bad", instance="n2"}', values: '1x60'}
      - {series: 'coordd_is_leader{job="coordd-bad", instance="n2"}', values: '0x60'}
      - {series: 'coordd_voters{job="coordd-bad", instance="n2"}', values: '3x60'}
      - {series: 'coordd_failure_tolerance{job="coordd-replaces", instance="n1"}', values: '1x20 0x40'}
      - {series: 'coordd_is_leader{job="coordd-replaces", instance="n1"}', values: '1x60'}
      - {series: 'coordd_voters{job="coordd-replaces", instance="n1"}', values: '3x20 2x40'}
      - {series: 'coordd_failure_tolerance{job="coordd-near", instance="n1"}', values: '2x20 1x40'}
      - {series: 'coordd_is_leader{job="coordd-near", instance="n1"}', values: '1x60'}
      - {series: 'coordd_voters{job="coordd-near", instance="n1"}', values: '5x60'}
      - {series: 'coordd_failure_tolerance{job="coordd-near", instance="n5"}', values: '2x20 0x40'}
      - {series: 'coordd_is_leader{job="coordd-near", instance="n5"}', values: '0x60'}
      - {series: 'coordd_voters{job="coordd-near", instance="n5"}', values: '5x60'}
      - {series: 'coordd_failure_tolerance{job="coordd-alone", instance="n1"}', values: '0x60'}
      - {series: 'coordd_is_leader{job="coordd-alone", instance="n1"}', values: '1x60'}
      - {series: 'coordd_voters{job="coordd-alone", instance="n1"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoFailureTolerance", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoFailureTolerance", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-replaces"}', value: 1}]}

  # Near miss: an upgrade of three nodes changes the leader three times.
  - name: CoorddLeaderChanges
    interval: 15s
    input_series:
      - {series: 'coordd_leader_changes_total{job="coordd-bad", instance="n1"}', values: '1x20 2+1x8 9x40'}
      - {series: 'coordd_leader_changes_total{job="coordd-near", instance="n1"}', values: '1x20 2 3 4x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLeaderChanges", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLeaderChanges", alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: a restarted member breaks each connection once.
  - name: CoorddPeerConnectionsFail
    interval: 15s
    input_series:
      - {series: 'coordd_heartbeat_send_failures_total{job="coordd-bad", instance="n1"}', values: '0x20 1+1x40'}
      - {series: 'coordd_heartbeat_send_failures_total{job="coordd-near", instance="n1"}', values: '0x20 2x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddPeerConnectionsFail", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddPeerConnectionsFail", alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # 26 ms with timeouts of 150 ms. Near miss: 23 ms; sites that are 200 ms apart, with timeouts of 3 s.
  - name: CoorddSlowRoundTrips
    interval: 15s
    input_series:
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-bad", instance="n1", peer="n2", transport="tcp", le="0.0128"}', values: '0+9500x101'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-bad", instance="n1", peer="n2", transport="tcp", le="0.0256"}', values: '0+10000x20 209897+9897x80'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-bad", instance="n1", peer="n2", transport="tcp", le="0.0512"}', values: '0+10000x101'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-bad", instance="n1", peer="n2", transport="tcp", le="+Inf"}', values: '0+10000x101'}
      - {series: 'coordd_election_timeout_seconds{job="coordd-bad", instance="n1"}', values: '0.15x100'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-near", instance="n1", peer="n2", transport="tcp", le="0.0128"}', values: '0+10000x20 209450+9450x80'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-near", instance="n1", peer="n2", transport="tcp", le="0.0256"}', values: '0+10000x101'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-near", instance="n1", peer="n2", transport="tcp", le="0.0512"}', values: '0+10000x101'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-near", instance="n1", peer="n2", transport="tcp", le="+Inf"}', values: '0+10000x101'}
      - {series: 'coordd_election_timeout_seconds{job="coordd-near", instance="n1"}', values: '0.15x100'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-far", instance="n1", peer="n2", transport="tcp", le="0.1024"}', values: '0x101'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-far", instance="n1", peer="n2", transport="tcp", le="0.2048"}', values: '0+10000x101'}
      - {series: 'coordd_peer_round_trip_seconds_bucket{job="coordd-far", instance="n1", peer="n2", transport="tcp", le="+Inf"}', values: '0+10000x101'}
      - {series: 'coordd_election_timeout_seconds{job="coordd-far", instance="n1"}', values: '3x100'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddSlowRoundTrips", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddSlowRoundTrips", alertstate="firing"})', eval_time: 22m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: a log is mostly repaired within a minute.
  - name: CoorddRecovering
    interval: 15s
    input_series:
      - {series: 'coordd_recovering{job="coordd-bad", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_recovering{job="coordd-near", instance="n1"}', values: '0x20 1x4 0x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddRecovering", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddRecovering", alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Neither result is enough alone. Near misses: a single leader failure loses many proposals; a
  # follower rejects all.
  - name: CoorddProposalsFail
    interval: 15s
    input_series:
      - {series: 'coordd_proposals_total{job="coordd-bad", instance="n1", result="leadership_lost"}', values: '0x20 0.4+0.4x80'}
      - {series: 'coordd_proposals_total{job="coordd-bad", instance="n1", result="busy"}', values: '0x20 0.4+0.4x80'}
      - {series: 'coordd_proposals_total{job="coordd-near", instance="n1", result="leadership_lost"}', values: '0x20 500x80'}
      - {series: 'coordd_proposals_total{job="coordd-bad", instance="n2", result="not_leader"}', values: '0x100'}
      - {series: 'coordd_proposals_total{job="coordd-near", instance="n2", result="not_leader"}', values: '0+9x100'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddProposalsFail", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddProposalsFail", alertstate="firing"})', eval_time: 21m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: a node that applies a batch.
  - name: CoorddApplyLag
    interval: 15s
    input_series:
      - {series: 'coordd_commit_index{job="coordd-bad", instance="n1"}', values: '5000x20 50000x40'}
      - {series: 'coordd_commit_index{job="coordd-near", instance="n1"}', values: '5000x20 50000x40'}
      - {series: 'coordd_applied_index{job="coordd-bad", instance="n1"}', values: '5000x20 50000x40'}
      - {series: 'coordd_applied_index{job="coordd-near", instance="n1"}', values: '5000x20 50000x40'}
      - {series: 'coordd_applied_index{job="coordd-bad", instance="n2"}', values: '5000x60'}
      - {series: 'coordd_applied_index{job="coordd-near", instance="n2"}', values: '5000x20 41000x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddApplyLag", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddApplyLag", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # 0.26 s. Near misses: 0.24 s; admin requests, which may be slow.
  - name: CoorddSlowRequests
    interval: 15s
    input_series:
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-bad", op="lock.acquire", code="OK", le="0.2048"}', values: '0+1000x20 20986+986x60'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-bad", op="lock.acquire", code="OK", le="0.4096"}', values: '0+1000x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-bad", op="lock.acquire", code="OK", le="+Inf"}', values: '0+1000x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="lock.acquire", code="OK", le="0.2048"}', values: '0+1000x20 20988+988x60'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="lock.acquire", code="OK", le="0.4096"}', values: '0+1000x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="lock.acquire", code="OK", le="+Inf"}', values: '0+1000x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="snapshot.save", code="OK", le="0.2048"}', values: '0x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="snapshot.save", code="OK", le="0.4096"}', values: '0+10x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="snapshot.save", code="OK", le="+Inf"}', values: '0+10x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="member.add", code="OK", le="0.2048"}', values: '0x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="member.add", code="OK", le="0.4096"}', values: '0+10x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="member.add", code="OK", le="+Inf"}', values: '0+10x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="leader.transfer", code="OK", le="0.2048"}', values: '0x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="leader.transfer", code="OK", le="0.4096"}', values: '0+10x81'}
      - {series: 'coordd_request_duration_seconds_bucket{job="coordd-near", op="leader.transfer", code="OK", le="+Inf"}', values: '0+10x81'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddSlowRequests", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddSlowRequests", alertstate="firing"})', eval_time: 17m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: one client that sends a few requests too many.
  - name: CoorddRefusals
    interval: 15s
    input_series:
      - {series: 'coordd_quota_refusals_total{job="coordd-bad", kind="rate", instance="n1"}', values: '0x20 5+5x60'}
      - {series: 'coordd_quota_refusals_total{job="coordd-near", kind="rate", instance="n1"}', values: '0x20 9x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddRefusals", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddRefusals", alertstate="firing"})', eval_time: 13m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: only one follower receives no entries, and the others commit.
  - name: CoorddCommitsStalled
    interval: 15s
    input_series:
      - {series: 'coordd_commits_stalled{job="coordd-bad", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_commit_index{job="coordd-bad", instance="n1"}', values: '0+1x20 20x40'}
      - {series: 'coordd_commits_stalled{job="coordd-near", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_commit_index{job="coordd-near", instance="n1"}', values: '0+1x20 20x40'}
      - {series: 'coordd_commit_index{job="coordd-near", instance="n2"}', values: '0+1x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddCommitsStalled", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddCommitsStalled", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: a write that waits for a moment.
  - name: CoorddDiskStalled
    interval: 15s
    input_series:
      - {series: 'coordd_disk_stalled{job="coordd-bad", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_disk_stalled{job="coordd-near", instance="n1"}', values: '0x20 1 0x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddDiskStalled", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddDiskStalled", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  - name: CoorddDiskSlow
    interval: 15s
    input_series:
      - {series: 'coordd_log_sync_duration_seconds_bucket{job="coordd-bad", instance="n1", le="0.0512"}', values: '0+10x20 200x60'}
      - {series: 'coordd_log_sync_duration_seconds_bucket{job="coordd-near", instance="n1", le="0.0512"}', values: '0+10x80'}
      - {series: 'coordd_log_sync_duration_seconds_bucket{job="coordd-bad", instance="n1", le="0.2048"}', values: '0+10x80'}
      - {series: 'coordd_log_sync_duration_seconds_bucket{job="coordd-near", instance="n1", le="0.2048"}', values: '0+10x80'}
      - {series: 'coordd_log_sync_duration_seconds_bucket{job="coordd-bad", instance="n1", le="+Inf"}', values: '0+10x80'}
      - {series: 'coordd_log_sync_duration_seconds_bucket{job="coordd-near", instance="n1", le="+Inf"}', values: '0+10x80'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddDiskSlow", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddDiskSlow", alertstate="firing"})', eval_time: 16m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: the same space is enough where snapshots are small.
  - name: CoorddDiskNearlyFull
    interval: 15s
    input_series:
      - {series: 'coordd_disk_free_bytes{job="coordd-bad", instance="n1"}', values: '9000000000x20 900000000x60'}
      - {series: 'coordd_disk_free_bytes{job="coordd-near", instance="n1"}', values: '9000000000x20 900000000x60'}
      - {series: 'coordd_disk_free_bytes{job="coordd-unreadable", instance="n1"}', values: '9000000000x20 stale'}
      - {series: 'coordd_disk_stalled{job="coordd-unreadable", instance="n1"}', values: '0x80'}
      - {series: 'coordd_disk_stalled{job="coordd-near", instance="n1"}', values: '0x80'}
      - {series: 'coordd_snapshot_size_bytes{job="coordd-bad", instance="n1"}', values: '300000000x80'}
      - {series: 'coordd_snapshot_size_bytes{job="coordd-near", instance="n1"}', values: '1000000x80'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddDiskNearlyFull", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddDiskNearlyFull", alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-unreadable"}', value: 1}]}

  # Near miss: entries retained for a member that is catching up.
  - name: CoorddLogNotCut
    interval: 15s
    input_series:
      - {series: 'coordd_log_entries{job="coordd-bad", instance="n1"}', values: '500000x20 2100000x80'}
      - {series: 'coordd_log_entries{job="coordd-near", instance="n1"}', values: '500000x20 1500000x80'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLogNotCut", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLogNotCut", alertstate="firing"})', eval_time: 16m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: a follower can lose NATS without harm to clients.
  - name: CoorddLeaderWithoutNATS
    interval: 15s
    input_series:
      - {series: 'coordd_nats_connected{job="coordd-bad", instance="n1"}', values: '1x20 0x40'}
      - {series: 'coordd_nats_connected{job="coordd-near", instance="n1"}', values: '1x20 0x40'}
      - {series: 'coordd_is_leader{job="coordd-bad", instance="n1"}', values: '1x60'}
      - {series: 'coordd_is_leader{job="coordd-near", instance="n1"}', values: '0x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLeaderWithoutNATS", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLeaderWithoutNATS", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: an immediate reconnect.
  - name: CoorddNATSLost
    interval: 15s
    input_series:
      - {series: 'coordd_nats_connected{job="coordd-bad", instance="n1"}', values: '1x20 0x40'}
      - {series: 'coordd_nats_connected{job="coordd-near", instance="n1"}', values: '1x20 0 1x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNATSLost", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNATSLost", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: another cluster that stops within seconds.
  - name: CoorddNATSShared
    interval: 15s
    input_series:
      - {series: 'coordd_nats_shared{job="coordd-bad", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_nats_shared{job="coordd-near", instance="n1"}', values: '0x20 1 0x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNATSShared", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNATSShared", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: jumps before the first scrape.
  - name: CoorddClockJumped
    interval: 15s
    input_series:
      - {series: 'coordd_clock_jumps_total{job="coordd-bad", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_clock_jumps_total{job="coordd-near", instance="n1"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddClockJumped", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddClockJumped", alertstate="firing"})', eval_time: 6m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: the records were dropped long ago.
  - name: CoorddAuditRecordsDropped
    interval: 15s
    input_series:
      - {series: 'coordd_audit_dropped_total{job="coordd-bad", instance="n1"}', values: '0x20 1x40'}
      - {series: 'coordd_audit_dropped_total{job="coordd-near", instance="n1"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddAuditRecordsDropped", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddAuditRecordsDropped", alertstate="firing"})', eval_time: 6m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: a node without TLS shows 0.
  - name: CoorddCertificateEnds
    interval: 15s
    input_series:
      - {series: 'coordd_tls_certificate_expiry_timestamp_seconds{job="coordd-bad", instance="n1", kind="node"}', values: '2000000x20 1000000x80'}
      - {series: 'coordd_tls_certificate_expiry_timestamp_seconds{job="coordd-near", instance="n1", kind="node"}', values: '0x100'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddCertificateEnds", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddCertificateEnds", alertstate="firing"})', eval_time: 16m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: the file is fixed within a minute.
  - name: CoorddAccessReloadFailed
    interval: 15s
    input_series:
      - {series: 'coordd_access_reload_failed{job="coordd-bad", instance="n1"}', values: '0x20 1x80'}
      - {series: 'coordd_access_reload_failed{job="coordd-near", instance="n1"}', values: '0x20 1x4 0x75'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddAccessReloadFailed", alertstate="firing"})', eval_time: 6m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddAccessReloadFailed", alertstate="firing"})', eval_time: 11m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: an occasional holder failure.
  - name: CoorddLocksExpire
    interval: 15s
    input_series:
      - {series: 'coordd_lock_expirations_total{job="coordd-bad", instance="n1"}', values: '7x20 37x40'}
      - {series: 'coordd_lock_expirations_total{job="coordd-near", instance="n1"}', values: '7+1x60'}
      - {series: 'coordd_lock_expirations_total{job="coordd-bad", instance="n2"}', values: '7x20 37x40'}
      - {series: 'coordd_lock_expirations_total{job="coordd-near", instance="n2"}', values: '7+1x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLocksExpire", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddLocksExpire", alertstate="firing"})', eval_time: 6m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near miss: a long but stable queue.
  - name: CoorddWaitersGrow
    interval: 15s
    input_series:
      - {series: 'coordd_lock_waiters{job="coordd-bad", instance="n1"}', values: '10x20 10+10x80'}
      - {series: 'coordd_lock_waiters{job="coordd-near", instance="n1"}', values: '500x100'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddWaitersGrow", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddWaitersGrow", alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  - name: CoorddNamespaceNearQuota
    interval: 15s
    input_series:
      - {series: 'coordd_namespace_usage{job="coordd-bad", instance="n1", exported_namespace="billing", resource="holds"}', values: '50x20 81x40'}
      - {series: 'coordd_namespace_quota{job="coordd-bad", instance="n1", exported_namespace="billing", resource="holds"}', values: '100x61'}
      - {series: 'coordd_namespace_usage{job="coordd-near", instance="n1", exported_namespace="billing", resource="holds"}', values: '50x20 79x40'}
      - {series: 'coordd_namespace_quota{job="coordd-near", instance="n1", exported_namespace="billing", resource="holds"}', values: '100x61'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNamespaceNearQuota", alertstate="firing", quota_namespace="billing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNamespaceNearQuota", alertstate="firing", quota_namespace="billing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  - name: CoorddNamespaceRejected
    interval: 15s
    input_series:
      - {series: 'coordd_namespace_rate_rejections_total{job="coordd-bad", instance="n1", exported_namespace="billing"}', values: '0x20 0+5x60'}
      - {series: 'coordd_namespace_quota_rejections_total{job="coordd-bad", instance="n1", exported_namespace="billing"}', values: '0x81'}
      - {series: 'coordd_namespace_overload_rejections_total{job="coordd-bad", instance="n1", exported_namespace="billing"}', values: '0x20 0+5x60'}
      - {series: 'coordd_namespace_rate_rejections_total{job="coordd-near", instance="n1", exported_namespace="billing"}', values: '0x20 5x60'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNamespaceRejected", alertstate="firing", quota_namespace="billing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNamespaceRejected", alertstate="firing", quota_namespace="billing", cause="rate"})', eval_time: 15m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNamespaceRejected", alertstate="firing", quota_namespace="billing", cause="overload"})', eval_time: 15m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNamespaceRejected", alertstate="firing", quota_namespace="billing", cause="quota"})', eval_time: 15m}

  - name: CoorddMemoryNearLimit
    interval: 15s
    input_series:
      - {series: 'coordd_memory_live_bytes{job="coordd-bad", instance="n1"}', values: '10x20 34x40'}
      - {series: 'coordd_memory_limit_bytes{job="coordd-bad", instance="n1"}', values: '100x61'}
      - {series: 'coordd_memory_live_bytes{job="coordd-near", instance="n1"}', values: '10x20 33x40'}
      - {series: 'coordd_memory_limit_bytes{job="coordd-near", instance="n1"}', values: '100x61'}
      - {series: 'coordd_memory_live_bytes{job="coordd-unknown", instance="n1"}', values: '90x61'}
      - {series: 'coordd_memory_limit_bytes{job="coordd-unknown", instance="n1"}', values: '0x61'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMemoryNearLimit", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMemoryNearLimit", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  - name: CoorddMarksNearQuota
    interval: 15s
    input_series:
      - {series: 'coordd_mark_quota_used_ratio{job="coordd-bad", instance="n1"}', values: '0.5x20 0.81x40'}
      - {series: 'coordd_mark_quota_used_ratio{job="coordd-near", instance="n1"}', values: '0.5x20 0.79x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMarksNearQuota", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMarksNearQuota", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  - name: CoorddSequenceNearEnd
    interval: 15s
    input_series:
      - {series: 'coordd_sequence_remaining_ratio_min{job="coordd-bad", instance="n1"}', values: '0.5x20 0.09x40'}
      - {series: 'coordd_sequence_remaining_ratio_min{job="coordd-near", instance="n1"}', values: '0.5x20 0.11x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddSequenceNearEnd", alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddSequenceNearEnd", alertstate="firing"})', eval_time: 7m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # All pods are gone, and return later. Near miss: one pod is left.
  - name: CoorddMetricsAbsent
    interval: 1m
    input_series:
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n1"}', values: '1x5 stale _x6 1x5'}
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n2"}', values: '1x5 stale _x6 1x5'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n1"}', values: '1x5 stale'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n2"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMetricsAbsent", alertstate="firing"})', eval_time: 7m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMetricsAbsent", alertstate="firing"})', eval_time: 9m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMetricsAbsent", alertstate="firing"})', eval_time: 14m}

  # One cluster loses two of three pods, and another loses one.
  - name: CoorddNodeMissing
    interval: 1m
    input_series:
      - {series: 'up{job="coordd-bad", instance="n1"}', values: '1x20'}
      - {series: 'up{job="coordd-bad", instance="n2"}', values: '1x5 stale'}
      - {series: 'up{job="coordd-bad", instance="n3"}', values: '1x5 stale'}
      - {series: 'coordd_voters{job="coordd-bad", instance="n1"}', values: '3x20'}
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n1"}', values: '1x5 0x15'}
      - {series: 'up{job="coordd-one", instance="n1"}', values: '1x20'}
      - {series: 'up{job="coordd-one", instance="n2"}', values: '1x20'}
      - {series: 'up{job="coordd-one", instance="n3"}', values: '1x5 stale'}
      - {series: 'coordd_voters{job="coordd-one", instance="n1"}', values: '3x20'}
      - {series: 'coordd_voters{job="coordd-one", instance="n2"}', values: '3x20'}
      - {series: 'coordd_is_leader{job="coordd-one", instance="n1"}', values: '1x20'}
      - {series: 'coordd_has_leader{job="coordd-one", instance="n1"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertstate="firing"})', eval_time: 5m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoMajority", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNodeMissing", alertstate="firing"})', eval_time: 10m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNodeMissing", alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-one"}', value: 1}]}

  # Five members become three, which n2 misses. Later, n3 returns as the instance n6.
  - name: no alert after a scale-down or replacement
    interval: 1m
    input_series:
      - {series: 'up{job="coordd-near", instance="n1"}', values: '1x20'}
      - {series: 'up{job="coordd-near", instance="n2"}', values: '1x20'}
      - {series: 'up{job="coordd-near", instance="n3"}', values: '1x8 stale'}
      - {series: 'up{job="coordd-near", instance="n4"}', values: '1x2 stale'}
      - {series: 'up{job="coordd-near", instance="n5"}', values: '1x2 stale'}
      - {series: 'up{job="coordd-near", instance="n6"}', values: '_x12 1x8'}
      - {series: 'coordd_voters{job="coordd-near", instance="n1"}', values: '5x2 3x18'}
      - {series: 'coordd_voters{job="coordd-near", instance="n2"}', values: '5x20'}
      - {series: 'coordd_is_leader{job="coordd-near", instance="n1"}', values: '1x20'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n1"}', values: '1x20'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n3"}', values: '1x8 stale'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n4"}', values: '1x2 stale'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n5"}', values: '1x2 stale'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertstate="firing"})', eval_time: 8m}
      - {expr: 'count by (job) (ALERTS{alertstate="firing"})', eval_time: 11m}
      - {expr: 'count by (job) (ALERTS{alertstate="firing"})', eval_time: 20m}

  # Near miss: the certificate and the key are replaced one after the other.
  - name: CoorddCertificateReloadFailed
    interval: 1m
    input_series:
      - {series: 'coordd_tls_reload_failed{job="coordd-bad", instance="n1"}', values: '0x5 1x10'}
      - {series: 'coordd_tls_reload_failed{job="coordd-near", instance="n1"}', values: '0x5 1 0x10'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddCertificateReloadFailed", alertstate="firing"})', eval_time: 7m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddCertificateReloadFailed", alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near misses: one burst during a join; an occasional client without the CA.
  - name: CoorddHandshakesFail
    interval: 1m
    input_series:
      - {series: 'coordd_tls_handshake_failures_total{job="coordd-bad", instance="n1", kind="peer"}', values: '0x2 1+1x20'}
      - {series: 'coordd_tls_handshake_failures_total{job="coordd-clients", instance="n1", kind="nats"}', values: '0x2 20+20x20'}
      - {series: 'coordd_tls_handshake_failures_total{job="coordd-near", instance="n1", kind="peer"}', values: '0x2 50x20'}
      - {series: 'coordd_tls_handshake_failures_total{job="coordd-near", instance="n1", kind="http"}', values: '0+1x22'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddHandshakesFail", alertstate="firing"})', eval_time: 6m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddHandshakesFail", alertstate="firing"})', eval_time: 15m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-clients"}', value: 1}]}

  # No leader is scraped in minutes 7 and 8. Near misses: a job recovers after four minutes, also
  # just before an outage.
  - name: CoorddJobFailing
    interval: 1m
    input_series:
      - {series: 'coordd_jobs_failing{job="coordd-bad", instance="n1"}', values: '1x6 stale _x1 1x2 0x3'}
      - {series: 'coordd_jobs_failing{job="coordd-named", instance="n1"}', values: '2x3 1x2 stale _x1 1x2 0x3'}
      - {series: 'coordd_job_consecutive_failures{job="coordd-named", instance="n1", job_namespace="default", job_name="report"}', values: '1x6 stale _x1 1x2 stale'}
      - {series: 'coordd_job_consecutive_failures{job="coordd-named", instance="n1", job_namespace="default", job_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_jobs_failing{job="coordd-near", instance="n1"}', values: '1x3 0 stale'}
      - {series: 'coordd_job_consecutive_failures{job="coordd-near", instance="n1", job_namespace="default", job_name="recovers"}', values: '1x3 stale'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobFailing", alertstate="firing"})', eval_time: 4m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobFailing", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobFailing", alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobFailing", alertstate="firing", job_name="report"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobFailing", alertstate="firing", job_name=""})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobFailing", alertstate="firing"})', eval_time: 12m}

  # No leader is scraped in minutes 7 and 8. Near misses: a job recovers after four minutes, also
  # just before an outage.
  - name: CoorddJobOverdue
    interval: 1m
    input_series:
      - {series: 'coordd_jobs{state="overdue", job="coordd-bad", instance="n1"}', values: '1x6 stale _x1 1x2 0x3'}
      - {series: 'coordd_jobs{state="overdue", job="coordd-named", instance="n1"}', values: '2x3 1x2 stale _x1 1x2 0x3'}
      - {series: 'coordd_job_overdue{job="coordd-named", instance="n1", job_namespace="default", job_name="report"}', values: '1x6 stale _x1 1x2 stale'}
      - {series: 'coordd_job_overdue{job="coordd-named", instance="n1", job_namespace="default", job_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_jobs{state="overdue", job="coordd-near", instance="n1"}', values: '1x3 0 stale'}
      - {series: 'coordd_job_overdue{job="coordd-near", instance="n1", job_namespace="default", job_name="recovers"}', values: '1x3 stale'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobOverdue", alertstate="firing"})', eval_time: 4m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobOverdue", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobOverdue", alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobOverdue", alertstate="firing", job_name="report"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobOverdue", alertstate="firing", job_name=""})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobOverdue", alertstate="firing"})', eval_time: 12m}

  # No leader is scraped in minutes 7 and 8. Near miss: a missed run is completed after four minutes.
  - name: CoorddJobRunsIncomplete
    interval: 1m
    input_series:
      - {series: 'coordd_jobs_incomplete{cause="failed", job="coordd-bad", instance="n1"}', values: '1x6 stale _x1 1x2 0x3'}
      - {series: 'coordd_jobs_incomplete{cause="missed", job="coordd-named", instance="n1"}', values: '1x6 stale _x1 1x2 0x3'}
      - {series: 'coordd_job_incomplete{cause="missed", job="coordd-named", instance="n1", job_namespace="default", job_name="report"}', values: '1x6 stale _x1 1x2 stale'}
      - {series: 'coordd_jobs_incomplete{cause="missed", job="coordd-near", instance="n1"}', values: '1x3 0 stale'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobRunsIncomplete", alertstate="firing"})', eval_time: 4m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobRunsIncomplete", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobRunsIncomplete", alertstate="firing", job_name="report", cause="missed"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddJobRunsIncomplete", alertstate="firing"})', eval_time: 12m}

  # No leader is scraped in minutes 7 and 8. Near misses: a group recovers after four minutes, also
  # just before an outage, and a group has another state.
  - name: CoorddShardGroupDown
    interval: 1m
    input_series:
      - {series: 'coordd_shard_groups{state="down", job="coordd-bad", instance="n1"}', values: '1x6 stale _x1 1x2 0x3'}
      - {series: 'coordd_shard_groups{state="down", job="coordd-named", instance="n1"}', values: '2x3 1x2 stale _x1 1x2 0x3'}
      - {series: 'coordd_shard_group_state{state="down", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '1x6 stale _x1 1x2 stale'}
      - {series: 'coordd_shard_group_state{state="down", job="coordd-named", instance="n1", group_namespace="default", group_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_shard_groups{state="down", job="coordd-near", instance="n1"}', values: '1x3 0 stale'}
      - {series: 'coordd_shard_group_state{state="down", job="coordd-near", instance="n1", group_namespace="default", group_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-other", instance="n1"}', values: '1x12'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-other", instance="n1", group_namespace="default", group_name="orders"}', values: '1x12'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDown", alertstate="firing"})', eval_time: 4m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDown", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDown", alertstate="firing", group_name="orders"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDown", alertstate="firing", group_name=""})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDown", alertstate="firing"})', eval_time: 12m}

  # No leader is scraped in minutes 7 and 8. Near misses: a group recovers after four minutes, also
  # just before an outage, and a group has another state.
  - name: CoorddShardGroupDegraded
    interval: 1m
    input_series:
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-bad", instance="n1"}', values: '1x6 stale _x1 1x2 0x3'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-named", instance="n1"}', values: '2x3 1x2 stale _x1 1x2 0x3'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '1x6 stale _x1 1x2 stale'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-named", instance="n1", group_namespace="default", group_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-near", instance="n1"}', values: '1x3 0 stale'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-near", instance="n1", group_namespace="default", group_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-other", instance="n1"}', values: '1x12'}
      - {series: 'coordd_shard_group_state{state="stopped", job="coordd-other", instance="n1", group_namespace="default", group_name="orders"}', values: '1x12'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDegraded", alertstate="firing"})', eval_time: 4m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDegraded", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDegraded", alertstate="firing", group_name="orders"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDegraded", alertstate="firing", group_name=""})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDegraded", alertstate="firing"})', eval_time: 12m}

  # No leader is scraped in minutes 7 and 8. Near misses: a group recovers after four minutes, also
  # just before an outage, and a group has another state.
  - name: CoorddShardGroupStopped
    interval: 1m
    input_series:
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-bad", instance="n1"}', values: '1x6 stale _x1 1x2 0x3'}
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-named", instance="n1"}', values: '2x3 1x2 stale _x1 1x2 0x3'}
      - {series: 'coordd_shard_group_state{state="stopped", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '1x6 stale _x1 1x2 stale'}
      - {series: 'coordd_shard_group_state{state="stopped", job="coordd-named", instance="n1", group_namespace="default", group_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-near", instance="n1"}', values: '1x3 0 stale'}
      - {series: 'coordd_shard_group_state{state="stopped", job="coordd-near", instance="n1", group_namespace="default", group_name="recovers"}', values: '1x3 stale'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-other", instance="n1"}', values: '1x12'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-other", instance="n1", group_namespace="default", group_name="orders"}', values: '1x12'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupStopped", alertstate="firing"})', eval_time: 4m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupStopped", alertstate="firing"})', eval_time: 8m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupStopped", alertstate="firing", group_name="orders"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupStopped", alertstate="firing", group_name=""})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupStopped", alertstate="firing"})', eval_time: 12m}

  - name: CoorddShardGroupDegraded in a crash loop
    interval: 1m
    input_series:
      - {series: 'coordd_shard_groups{state="down", job="coordd-bad", instance="n1"}', values: '1 0 1 0 1 0'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-bad", instance="n1"}', values: '0 1 0 1 0 1'}
      - {series: 'coordd_shard_groups{state="down", job="coordd-named", instance="n1"}', values: '1 0 1 0 1 0'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-named", instance="n1"}', values: '0 1 0 1 0 1'}
      - {series: 'coordd_shard_group_state{state="down", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '1 stale 1 stale 1 stale'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '_ 1 stale 1 stale 1'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDegraded", alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}, {labels: '{job="coordd-named"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardGroupDown", alertstate="firing"})', eval_time: 5m}

  # The worker retries in minutes 2 and 7. Near miss: a worker recovers after four minutes.
  - name: CoorddShardWorkerBroken
    interval: 1m
    input_series:
      - {series: 'coordd_shard_workers_broken{job="coordd-bad", instance="n1"}', values: '1 1 0 1x3 0 1x2 0x7'}
      - {series: 'coordd_shard_workers_broken{job="coordd-near", instance="n1"}', values: '1x3 0x14'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardWorkerBroken", alertstate="firing"})', eval_time: 9m}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardWorkerBroken", alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddShardWorkerBroken", alertstate="firing"})', eval_time: 16m}
