# Tests that span days, with an evaluation interval to match.
rule_files:
  - alerts.yml
evaluation_interval: 1h
tests:

  # The alert outlasts a long outage, and resolves a week after a cluster is deleted.
  - name: CoorddMetricsAbsent
    interval: 1h
    input_series:
      - {series: 'coordd_has_leader{job="coordd-bad", instance="n1"}', values: '1 stale'}
      - {series: 'coordd_has_leader{job="coordd-near", instance="n1"}', values: '1x170'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMetricsAbsent", alertstate="firing"})', eval_time: 167h, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddMetricsAbsent", alertstate="firing"})', eval_time: 170h}

  # Near misses: daily backups, of which one member missed the last; a cluster without backups.
  - name: CoorddBackupsStopped
    interval: 1h
    input_series:
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-bad", instance="n1"}', values: '0 3600x40'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-bad", instance="n2"}', values: '0 3600x40'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-near", instance="n1"}', values: '0 3600x23 90000x16'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-near", instance="n2"}', values: '0 3600x40'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-none", instance="n1"}', values: '0x40'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddBackupsStopped", alertstate="firing"})', eval_time: 27h}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddBackupsStopped", alertstate="firing"})', eval_time: 30h, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}

  # Near misses: only a new member knows no backup; no backups are scheduled.
  - name: CoorddNoBackup
    interval: 1h
    input_series:
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-bad", instance="n1", scheduled="true"}', values: '0x30'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-bad", instance="n2", scheduled="true"}', values: '0x30'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-near", instance="n1", scheduled="true"}', values: '0x23 86400x6'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-near", instance="n2", scheduled="true"}', values: '0x30'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd-none", instance="n1"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoBackup", alertstate="firing"})', eval_time: 25h}
      - {expr: 'count by (job) (ALERTS{alertname="CoorddNoBackup", alertstate="firing"})', eval_time: 27h, exp_samples: [{labels: '{job="coordd-bad"}', value: 1}]}
