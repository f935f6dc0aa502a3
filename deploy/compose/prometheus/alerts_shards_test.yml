# The shard alerts keep their timers when another node becomes the leader, and name the group if possible.
rule_files:
  - alerts.yml
evaluation_interval: 15s
tests:

  - name: CoorddShardGroupDown
    interval: 1m
    input_series:
      - {series: 'coordd_shard_groups{state="down", job="coordd-bad", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_shard_groups{state="down", job="coordd-named", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_shard_group_state{state="down", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '1x1 stale'}
      - {series: 'coordd_shard_groups{state="down", job="coordd-bad", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_shard_groups{state="down", job="coordd-named", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_shard_group_state{state="down", job="coordd-named", instance="n2", group_namespace="default", group_name="orders"}', values: '_x4 1x2'}
    alert_rule_test:
      - alertname: CoorddShardGroupDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd-bad}
            exp_annotations:
              summary: A shard group on coordd-bad is down
              description: "At least one group has no workers, and its last worker crashed or lost its connection."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupdown
          - exp_labels: {severity: critical, job: coordd-named, group_namespace: default, group_name: orders}
            exp_annotations:
              summary: Shard group orders on coordd-named is down
              description: "Group orders in namespace default has no workers, and its last worker crashed or lost its connection."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupdown

  - name: CoorddShardGroupDegraded
    interval: 1m
    input_series:
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-bad", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-named", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '1x1 stale'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-bad", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_shard_groups{state="degraded", job="coordd-named", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_shard_group_state{state="degraded", job="coordd-named", instance="n2", group_namespace="default", group_name="orders"}', values: '_x4 1x2'}
    alert_rule_test:
      - alertname: CoorddShardGroupDegraded
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd-bad}
            exp_annotations:
              summary: A shard group on coordd-bad is degraded
              description: "At least one group has unowned, stuck, failing or stalled shards."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupdegraded
          - exp_labels: {severity: warning, job: coordd-named, group_namespace: default, group_name: orders}
            exp_annotations:
              summary: Shard group orders on coordd-named is degraded
              description: "Group orders in namespace default has unowned, stuck, failing or stalled shards."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupdegraded

  - name: CoorddShardGroupStopped
    interval: 1m
    input_series:
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-bad", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-named", instance="n1"}', values: '1x1 stale'}
      - {series: 'coordd_shard_group_state{state="stopped", job="coordd-named", instance="n1", group_namespace="default", group_name="orders"}', values: '1x1 stale'}
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-bad", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_shard_groups{state="stopped", job="coordd-named", instance="n2"}', values: '_x4 1x2'}
      - {series: 'coordd_shard_group_state{state="stopped", job="coordd-named", instance="n2", group_namespace="default", group_name="orders"}', values: '_x4 1x2'}
    alert_rule_test:
      - alertname: CoorddShardGroupStopped
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd-bad}
            exp_annotations:
              summary: A shard group on coordd-bad is stopped
              description: "At least one group has no workers, and its last worker exited cleanly."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupstopped
          - exp_labels: {severity: warning, job: coordd-named, group_namespace: default, group_name: orders}
            exp_annotations:
              summary: Shard group orders on coordd-named is stopped
              description: "Group orders in namespace default has no workers, and its last worker exited cleanly."
              runbook_url: https://github.com/coordd/coordd/blob/main/docs/alerts.md#coorddshardgroupstopped
