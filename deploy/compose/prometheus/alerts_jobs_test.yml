# The job alerts keep their timers when another node becomes the leader, and name the job if possible.
rule_files:
  - alerts.yml
evaluation_interval: 15s
tests:

  - name: CoorddJobFailing
    interval: 1m
    input_series:
      - {series: 'coordd_jobs_failing{job="coordd-bad", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_jobs_failing{job="coordd-named", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_job_consecutive_failures{job="coordd-named", instance="n1", job_namespace="default", job_name="report"}', values: '1x1 stale'}
      - {series: 'coordd_jobs_failing{job="coordd-bad", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_jobs_failing{job="coordd-named", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_job_consecutive_failures{job="coordd-named", instance="n2", job_namespace="default", job_name="report"}', values: '_x4 1x2'}
    alert_rule_test:
      - alertname: CoorddJobFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd-bad}
            exp_annotations:
              summary: A job on coordd-bad is failing
              description: "Jobs whose due run failed: 1."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddjobfailing
          - exp_labels: {severity: warning, job: coordd-named, job_namespace: default, job_name: report}
            exp_annotations:
              summary: Job report on coordd-named is failing
              description: "Consecutive failures of job report in namespace default: 1."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddjobfailing

  - name: CoorddJobOverdue
    interval: 1m
    input_series:
      - {series: 'coordd_jobs{state="overdue", job="coordd-bad", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_jobs{state="overdue", job="coordd-named", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_job_overdue{job="coordd-named", instance="n1", job_namespace="default", job_name="report"}', values: '1x1 stale'}
      - {series: 'coordd_jobs{state="overdue", job="coordd-bad", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_jobs{state="overdue", job="coordd-named", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_job_overdue{job="coordd-named", instance="n2", job_namespace="default", job_name="report"}', values: '_x4 1x2'}
    alert_rule_test:
      - alertname: CoorddJobOverdue
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd-bad}
            exp_annotations:
              summary: A job on coordd-bad is overdue
              description: "Jobs that missed a scheduled run: 1. Either no host started the run, or an earlier run hangs."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddjoboverdue
          - exp_labels: {severity: warning, job: coordd-named, job_namespace: default, job_name: report}
            exp_annotations:
              summary: Job report on coordd-named is overdue
              description: "Job report in namespace default missed a scheduled run. Either no host started the run, or an earlier run hangs."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddjoboverdue
