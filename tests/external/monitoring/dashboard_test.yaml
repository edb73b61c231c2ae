# Unit tests of the dashboard, for `promtool test rules`. The script `run` records each query as `panel`.
rule_files: [alerts.yaml, panels.yaml]
evaluation_interval: 1m
tests:

# Prometheus scrapes once a minute, and has missed the last scrape.
- interval: 1m
  input_series:
  - series: 'synod_replica_requests_total{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0+60x9
  - series: 'synod_replica_errors_total{group="shop/a", partition="0", job="synod", instance="n0", code="TIMEOUT"}'
    values: 0+60x9
  promql_expr_test:
  - expr: 'round(max(panel{title="Requests"}))'
    eval_time: 10m
    exp_samples: [{value: 1, labels: '{}'}]
  - expr: 'round(max(panel{title="Errors by code"}))'
    eval_time: 10m
    exp_samples: [{value: 1, labels: '{}'}]

# All nodes are down for hours, without an operator.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x4 stale
  - series: 'synod_replica_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x4 stale
  - series: 'synod_replica_failed{group="shop/a", partition="1", job="synod", instance="n0"}'
    values: 0x4 stale
  - series: 'synod_replica_leader{group="shop/a", partition="1", job="synod", instance="n0"}'
    values: 1x4 stale
  - series: 'synod_replica_failed{group="shop/a", partition="2", job="synod", instance="n0"}'
    values: 0x4 stale
  - series: 'synod_replica_leader{group="shop/a", partition="2", job="synod", instance="n0"}'
    values: 1x4 stale
  - series: 'up{job="synod", instance="n0"}'
    values: 1x4 0x130
  promql_expr_test:
  - expr: 'max(panel{title="Partitions without a leader"})'
    eval_time: 4m
    exp_samples: [{value: 0, labels: '{}'}]
  - expr: 'max(panel{title="Partitions without a leader"})'
    eval_time: 5m
    exp_samples: [{value: 3, labels: '{}'}]
  - expr: 'max(panel{title="Partitions without a leader"})'
    eval_time: 2h
    exp_samples: [{value: 3, labels: '{}'}]
  - expr: 'max(panel{title="Failed replicas"})'
    eval_time: 2h
    exp_samples: [{value: 3, labels: '{}'}]

# A set is full. The other group has an earlier version.
- interval: 1m
  input_series:
  - series: 'synod_replica_state_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 25x1
  - series: 'synod_replica_state_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x1
  - series: 'synod_replica_shared_state_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x1
  - series: 'synod_replica_shared_state_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x1
  - series: 'synod_replica_state_bytes{group="shop/b", partition="0", job="synod", instance="n0"}'
    values: 50x1
  - series: 'synod_replica_state_limit_bytes{group="shop/b", partition="0", job="synod", instance="n0"}'
    values: 100x1
  promql_expr_test:
  - expr: 'max(panel{title="State and messages, share of their limits", group="shop/a"})'
    eval_time: 1m
    exp_samples: [{value: 1, labels: '{}'}]
  - expr: 'max(panel{title="State and messages, share of their limits", group="shop/b"})'
    eval_time: 1m
    exp_samples: [{value: 0.5, labels: '{}'}]

# A message fails.
- interval: 1m
  input_series:
  - series: 'synod_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="jobs"}'
    values: 0 1
  promql_expr_test:
  - expr: 'max(panel{title="Dead letters", application="mail", name="jobs"})'
    eval_time: 1m
    exp_samples: [{value: 1, labels: '{}'}]

# A queue has messages in each state. The old leader still reports the running ones.
- interval: 1m
  input_series:
  - series: 'synod_oldest_ready_message_age_seconds{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="jobs"}'
    values: 0 60
  - series: 'synod_running_messages{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="jobs"}'
    values: 0 2
  - series: 'synod_running_messages{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="jobs"}'
    values: 0 2
  - series: 'synod_retrying_messages{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="jobs"}'
    values: 0 3
  - series: 'synod_delayed_messages{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="jobs"}'
    values: 0 4
  promql_expr_test:
  - expr: 'sum by (title, query) (panel{application="mail", name="jobs"})'
    eval_time: 1m
    exp_samples:
    - {value: 60, labels: '{title="Age of the oldest ready message", query="A"}'}
    - {value: 2, labels: '{title="Running messages", query="A"}'}
    - {value: 3, labels: '{title="Retrying and delayed messages", query="A"}'}
    - {value: 4, labels: '{title="Retrying and delayed messages", query="B"}'}

# The uploads of one partition stop after 5 minutes. A follower reports 0.
- interval: 1m
  input_series:
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0+60x5 300x10
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 0x15
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="1", job="synod", instance="n0"}'
    values: 0+60x15
  - series: 'synod_backup_failing{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x5 1x10
  promql_expr_test:
  - expr: 'max(panel{title="Age of the backup"})'
    eval_time: 15m
    exp_samples: [{value: 600, labels: '{}'}]
  - expr: 'max(panel{title="Partitions with a failing backup"})'
    eval_time: 15m
    exp_samples: [{value: 1, labels: '{}'}]
