# Unit tests of the alerts, for `promtool test rules`. Each check lists all alerts that fire at its time.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:

# One of three replicas is left, without an operator.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x20
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x4 0x5 1x9
  - series: 'synod_replica_election_quorum{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 2x20
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 6m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodNoQuorum", alertstate="firing", severity="critical", group="shop/a"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodNoLeader", alertstate="firing", severity="critical", group="shop/a", partition="0"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}

# All nodes are down for hours. Then their targets are removed.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x4 stale
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x4 stale
  - series: 'up{job="synod", instance="n0"}'
    values: 1x4 0x180 stale
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 6m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodNoQuorum", alertstate="firing", severity="critical", group="shop/a"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodNoLeader", alertstate="firing", severity="critical", group="shop/a", partition="0"}'}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 3h
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodNoQuorum", alertstate="firing", severity="critical", group="shop/a"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodNoLeader", alertstate="firing", severity="critical", group="shop/a", partition="0"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 187m, exp_samples: []}

# All pods of a partition are gone, so only the operator knows it.
- interval: 1m
  input_series:
  - series: 'synod_operator_partition_has_leader{group="shop/a", partition="0"}'
    values: 1x4 0x10
  - series: 'synod_operator_group_condition{group="shop/a", condition="QuorumLost", status="True", reason="NoQuorum"}'
    values: _x5 1x10
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 6m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodNoQuorum", alertstate="firing", severity="critical", group="shop/a"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodNoLeader", alertstate="firing", severity="critical", group="shop/a", partition="0"}'}

# Prometheus cannot reach the replicas of a partition that works.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x4 stale
  - series: 'up{job="synod", instance="n0"}'
    values: 1x4 0x30
  - series: 'synod_operator_partition_has_leader{group="shop/a", partition="0"}'
    values: 1x35
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 30m, exp_samples: []}

# A group is deleted.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x5 stale
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x4 0 stale
  - series: 'up{job="synod", instance="n0"}'
    values: 1x5 stale
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 30m, exp_samples: []}

# States differ.
- interval: 1m
  input_series:
  - series: 'synod_replica_states_differ{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0 0 1
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 2m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodStatesDiffer", alertstate="firing", severity="critical", group="shop/a"}'}

# A member is down while the leader changes, and its pod cannot run.
- interval: 1m
  input_series:
  - series: 'synod_replica_member_ready{group="shop/a", partition="0", job="synod", instance="n0", member="n2"}'
    values: 1 0x5 stale
  - series: 'synod_replica_member_ready{group="shop/a", partition="0", job="synod", instance="n1", member="n2"}'
    values: _x7 0x40
  - series: 'synod_operator_group_condition{group="shop/a", condition="Degraded", status="True", reason="PodsBlocked"}'
    values: _ 1x40
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="PodsBlocked"}'
    values: _ 1x40
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 13m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodMemberDown", alertstate="firing", severity="warning", group="shop/a", partition="0", member="n2"}'}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 40m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodMemberDown", alertstate="firing", severity="warning", group="shop/a", partition="0", member="n2"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodDegraded", alertstate="firing", severity="warning", group="shop/a"}'}

# A replica has stopped, without an operator.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x20
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 1x20
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 15m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDegraded", alertstate="firing", severity="warning", group="shop/a"}'}

# State and disk fill up. A replica that has not read its limit yet reports 0.
- interval: 1m
  input_series:
  - series: 'synod_replica_state_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 80+1x20
  - series: 'synod_replica_state_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x20
  - series: 'synod_replica_state_bytes{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 1x20
  - series: 'synod_replica_state_limit_bytes{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 0x20
  - series: 'synod_replica_message_bytes{group="shop/a", partition="1", job="synod", instance="n0"}'
    values: 80+1x20
  - series: 'synod_replica_message_limit_bytes{group="shop/a", partition="1", job="synod", instance="n0"}'
    values: 100x20
  - series: 'synod_replica_disk_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x20
  - series: 'synod_replica_disk_available_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 20x5 10x15
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 11m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodStateNearLimit", alertstate="firing", severity="warning", group="shop/a", partition="0"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodStateNearLimit", alertstate="firing", severity="warning", group="shop/a", partition="1"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodDiskNearLimit", alertstate="firing", severity="warning", group="shop/a", instance="n0"}'}

# A volume with a large reserve fills up, and so do the objects.
- interval: 1m
  input_series:
  - series: 'synod_replica_disk_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x30
  - series: 'synod_replica_volume_reserve_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 30x30
  - series: 'synod_replica_disk_available_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 50x5 35x9 25x15
  - series: 'synod_replica_object_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 50x15 90x15
  - series: 'synod_replica_object_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x30
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 15m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDiskNearLimit", alertstate="firing", severity="warning", group="shop/a", instance="n0"}'}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 22m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDiskNearLimit", alertstate="firing", severity="warning", group="shop/a", instance="n0"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodVolumeFull", alertstate="firing", severity="critical", group="shop/a", partition="0"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodStateNearLimit", alertstate="firing", severity="warning", group="shop/a", partition="0"}'}

# One replica repairs its data, one cannot, and the data of another partition is lost.
- interval: 1m
  input_series:
  - series: 'synod_replica_damaged_pieces{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 3x2 0x20
  - series: 'synod_replica_lost_pieces{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x20
  - series: 'synod_replica_damaged_pieces{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 3x20
  - series: 'synod_replica_lost_pieces{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 0x20
  - series: 'synod_replica_damaged_pieces{group="shop/a", partition="1", job="synod", instance="n2"}'
    values: 1x20
  - series: 'synod_replica_lost_pieces{group="shop/a", partition="1", job="synod", instance="n2"}'
    values: 1x20
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 16m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDataDamaged", alertstate="firing", severity="warning", group="shop/a", instance="n1"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodDataLost", alertstate="firing", severity="critical", group="shop/a", partition="1"}'}

# One disk needs over 400 ms for 10 % of its syncs, and another one for 0.1 %.
- interval: 1m
  input_series:
  - series: 'synod_replica_log_sync_seconds_bucket{group="shop/a", partition="0", job="synod", instance="n0", le="0.2048"}'
    values: 0+900x20
  - series: 'synod_replica_log_sync_seconds_bucket{group="shop/a", partition="0", job="synod", instance="n0", le="0.4096"}'
    values: 0+900x20
  - series: 'synod_replica_log_sync_seconds_bucket{group="shop/a", partition="0", job="synod", instance="n0", le="+Inf"}'
    values: 0+1000x20
  - series: 'synod_replica_log_sync_seconds_bucket{group="shop/a", partition="0", job="synod", instance="n1", le="0.2048"}'
    values: 0+999x20
  - series: 'synod_replica_log_sync_seconds_bucket{group="shop/a", partition="0", job="synod", instance="n1", le="0.4096"}'
    values: 0+999x20
  - series: 'synod_replica_log_sync_seconds_bucket{group="shop/a", partition="0", job="synod", instance="n1", le="+Inf"}'
    values: 0+1000x20
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 12m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodSlowDisk", alertstate="firing", severity="warning", group="shop/a", instance="n0"}'}

# Queues grow, while streams catch up.
- interval: 1m
  input_series:
  - series: 'synod_replica_backlog_messages{group="shop/a", partition="0", job="synod", instance="n0", kind="queue"}'
    values: 0+200x60
  - series: 'synod_replica_backlog_messages{group="shop/a", partition="0", job="synod", instance="n0", kind="stream"}'
    values: 90000-100x60
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 40m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodBacklogGrowing", alertstate="firing", severity="warning", group="shop/a", partition="0", kind="queue"}'}

# A queue has no worker for 40 minutes, in which the leader changes twice. Another queue is busy, and late once.
- interval: 1m
  input_series:
  - series: 'synod_oldest_ready_message_age_seconds{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="jobs"}'
    values: 0+60x17 stale _x10 1740+60x10 0x10
  - series: 'synod_oldest_ready_message_age_seconds{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="jobs"}'
    values: _x19 1140+60x8 stale
  - series: 'synod_oldest_ready_message_age_seconds{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="shop", name="jobs"}'
    values: 600x17 1000x3 600x28
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 21m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodMessagesWaiting", alertstate="firing", severity="warning", group="shop/a", kind="queue", application="mail", name="jobs"}'}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 28m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodMessagesWaiting", alertstate="firing", severity="warning", group="shop/a", kind="queue", application="mail", name="jobs"}'}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 29m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodMessagesWaiting", alertstate="firing", severity="warning", group="shop/a", kind="queue", application="mail", name="jobs"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 40m, exp_samples: []}

# A consumer has no worker.
- interval: 1m
  input_series:
  - series: 'synod_oldest_ready_message_age_seconds{group="shop/a", partition="0", job="synod", instance="n0", kind="stream", application="mail", name="orders", consumer="billing"}'
    values: 0+60x30
  alert_rule_test:
  - alertname: SynodMessagesWaiting
    eval_time: 30m
    exp_alerts:
    - exp_labels: {severity: warning, group: shop/a, kind: stream, application: mail, name: orders, consumer: billing}
      exp_annotations:
        summary: A message of the consumer billing of the stream orders of the application mail in shop/a has waited 30m 0s for a worker.
        description: Start or add workers, or find the jobs that block them.
        runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodmessageswaiting

# All jobs of a queue fail, across a leader change, until a fix. Another queue has a few failures, and a third had one.
- interval: 1m
  input_series:
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="invoices", outcome="failed"}'
    values: 0+10x9 stale
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="invoices", outcome="succeeded"}'
    values: 7x9 stale
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="invoices", outcome="failed"}'
    values: _x10 100+10x19 290x20
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="invoices", outcome="succeeded"}'
    values: _x10 7x19 17+10x20
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="busy", outcome="timed_out"}'
    values: 0+1x50
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="busy", outcome="succeeded"}'
    values: 0+20x50
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="quiet", outcome="failed"}'
    values: 0x4 1x45
  - series: 'synod_delivery_outcomes_total{group="shop/a", partition="0", job="synod", instance="n1", kind="queue", application="mail", name="quiet", outcome="succeeded"}'
    values: 0x50
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 29m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodJobsFailing", alertstate="firing", severity="warning", group="shop/a", kind="queue", application="mail", name="invoices"}'}
  alert_rule_test:
  - {alertname: SynodJobsFailing, eval_time: 15m, exp_alerts: []}
  - alertname: SynodJobsFailing
    eval_time: 20m
    exp_alerts:
    - exp_labels: {severity: warning, group: shop/a, kind: queue, application: mail, name: invoices}
      exp_annotations:
        summary: Most deliveries of the queue invoices of the application mail in shop/a fail or time out.
        description: Read the last errors of the jobs, and fix the worker. A pause of the queue keeps its jobs from using up their deliveries.
        runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodjobsfailing
  - {alertname: SynodJobsFailing, eval_time: 40m, exp_alerts: []}

# Queues get dead letters, which are then returned. Those of streams are old.
- interval: 1m
  input_series:
  - series: 'synod_replica_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="queue"}'
    values: 0x9 3x9 0x9
  - series: 'synod_replica_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="stream"}'
    values: 7x30
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 15m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDeadLettersGrowing", alertstate="firing", severity="warning", group="shop/a", partition="0", kind="queue"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}

# A certificate expires in 10 days, and is renewed. The other node has no TLS.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x30
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 0x30
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x30
  - series: 'synod_node_certificate_expiry_timestamp_seconds{job="synod", instance="n0"}'
    values: 864000x19 7776000x10
  - series: 'synod_node_certificate_expiry_timestamp_seconds{job="synod", instance="n1"}'
    values: 0x30
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 15m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodCertificateExpiring", alertstate="firing", severity="warning", group="shop/a"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}

# A file is half written for a moment, and later it stays invalid. The log output of the node is blocked once.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x30
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x30
  - series: 'synod_node_tls_files_invalid{job="synod", instance="n0"}'
    values: 0 1 0x7 1x9 0x10
  - series: 'synod_node_audit_lines_dropped_total{job="synod", instance="n0"}'
    values: 0x11 40x18
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 16m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodTlsFilesInvalid", alertstate="firing", severity="warning", group="shop/a", instance="n0"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodAuditLinesDropped", alertstate="firing", severity="warning", group="shop/a", instance="n0"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m, exp_samples: []}

# One node lacks its etcd port for a moment after a takeover, and later for 10 minutes.
- interval: 1m
  input_series:
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x30
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 0x30
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x30
  - series: 'synod_node_etcd_port_missing{job="synod", instance="n0"}'
    values: 0x30
  - series: 'synod_node_etcd_port_missing{job="synod", instance="n1"}'
    values: 0 1 0x7 1x9 0x10
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 15m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodEtcdPortMissing", alertstate="firing", severity="critical", group="shop/a", instance="n1"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m, exp_samples: []}

# Uploads continue after a leader change, and stop after 30 minutes.
- interval: 1m
  input_series:
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0+60x14 0x50
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 0x15 960+60x14 1800x40
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 50m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 57m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodBackupLate", alertstate="firing", severity="warning", group="shop/a"}'}

# Only the retention fails, so the window still grows.
- interval: 1m
  input_series:
  - series: 'synod_backup_failing{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0 1x40 0x10
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 29m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 32m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodBackupFailing", alertstate="firing", severity="warning", group="shop/a"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 50m, exp_samples: []}

# A new gap is reported for an hour, and a leader change does not report it again.
- interval: 1m
  input_series:
  - series: 'synod_backup_gaps{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x69 1x79 0x20
  - series: 'synod_backup_gaps{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 0x150 1x20
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 69m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 71m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodBackupGap", alertstate="firing", severity="warning", group="shop/a"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 155m, exp_samples: []}

# A backup forks, and one branch is discarded.
- interval: 1m
  input_series:
  - series: 'synod_backup_forked{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0 0 1x9 0x20
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 3m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodBackupForked", alertstate="firing", severity="warning", group="shop/a"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}

# A verification fails.
- interval: 1m
  input_series:
  - series: 'synod_backup_verification_failed{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0 0 1
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 2m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodBackupVerificationFailed", alertstate="firing", severity="critical", group="shop/a"}'}

# The last verification becomes too old.
- interval: 10m
  input_series:
  - series: 'synod_backup_last_verification_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: -600000x300
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 48h, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 50h
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodBackupUnverified", alertstate="firing", severity="warning", group="shop/a"}'}

# No operator holds the lease.
- interval: 1m
  input_series:
  - series: 'synod_operator_leader{pod="a"}'
    values: 1 0x10
  - series: 'synod_operator_leader{pod="b"}'
    values: 0x11
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 6m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodOperatorDown", alertstate="firing", severity="critical"}'}

# All operators are gone.
- interval: 1m
  input_series:
  - series: 'synod_operator_leader{pod="a"}'
    values: 1 stale
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0", synod_dev_group="a"}'
    values: 0x10
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x10
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 6m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodOperatorDown", alertstate="firing", severity="critical"}'}

# The operator has lost its permissions for one namespace, and reconnects for a moment in another.
- interval: 1m
  input_series:
  - series: 'synod_operator_watch_stale{watched_namespace="shop", resource="pods"}'
    values: 1x10
  - series: 'synod_operator_watch_stale{watched_namespace="other", resource="pods"}'
    values: 0 1 1 0x10
  promql_expr_test:
  - expr: 'last_over_time(ALERTS{alertstate="firing"}[1h])'
    eval_time: 10m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodOperatorStale", alertstate="firing", severity="warning", watched_namespace="shop"}'}

# A group with a backup hibernates for an hour. Its targets fail for a moment, and then disappear.
- interval: 30s
  input_series:
  - series: 'synod_operator_leader{pod="a"}'
    values: 1x130
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="True", reason="Hibernated"}'
    values: _x10 1x120
  - series: 'synod_operator_partition_has_leader{group="shop/a", partition="0"}'
    values: 1x9 stale
  - series: 'up{job="synod", instance="n0", pod="n0"}'
    values: 1x9 0x3 stale
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0", pod="n0", synod_dev_group="a"}'
    values: 0x9 stale
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0", pod="n0"}'
    values: 1x9 stale
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n0", pod="n0"}'
    values: 0+30x9 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Hibernated", status="True", reason="Hibernated"}'
    values: _x10 1x120
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 60m, exp_samples: []}

# A change never ends.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="Applying"}'
    values: 1x100
  - series: 'synod_operator_group_condition{group="shop/a", condition="Reconciling", status="True", reason="Applying"}'
    values: 1x9 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="False", reason="Reconciled"}'
    values: 1x9 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="True", reason="Applying"}'
    values: _x10 1x60
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 39m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 40m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodGroupNotReady", alertstate="firing", severity="warning", group="shop/a"}'}

# A rolling update advances for 40 minutes, and then stalls.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="Rolling"}'
    values: 1x100
  - series: 'synod_operator_group_condition{group="shop/a", condition="Reconciling", status="True", reason="Rolling"}'
    values: 1x39 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="False", reason="Reconciled"}'
    values: 1x39 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="True", reason="Rolling"}'
    values: _x40 1x60
  - series: 'synod_operator_group_condition{group="shop/a", condition="Degraded", status="True", reason="Rolling"}'
    values: 1x100
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 54m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 80m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDegraded", alertstate="firing", severity="warning", group="shop/a"}'}

# Pods wait for new Kubernetes nodes in turn, and then one never comes.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="PodsBlocked"}'
    values: 1x100
  - series: 'synod_operator_group_condition{group="shop/a", condition="Reconciling", status="True", reason="PodsBlocked"}'
    values: 1x39 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="False", reason="Reconciled"}'
    values: 1x39 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="True", reason="PodsBlocked"}'
    values: _x40 1x60
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 69m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 70m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodGroupNotReady", alertstate="firing", severity="warning", group="shop/a"}'}

# A change and another problem do not hide each other.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="Applying"}'
    values: 1x100
  - series: 'synod_operator_group_condition{group="shop/a", condition="Reconciling", status="True", reason="Applying"}'
    values: 1x9 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="False", reason="Reconciled"}'
    values: 1x9 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="True", reason="Applying"}'
    values: _x10 1x60
  - series: 'synod_operator_group_condition{group="shop/a", condition="Degraded", status="True", reason="SharedNode"}'
    values: 1x100
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 14m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 40m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDegraded", alertstate="firing", severity="warning", group="shop/a"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodGroupNotReady", alertstate="firing", severity="warning", group="shop/a"}'}

# A change repeats its steps. Another group is ready between two changes.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="Scaling"}'
    values: 1x400
  - series: 'synod_operator_group_condition{group="shop/a", condition="Reconciling", status="True", reason="Scaling"}'
    values: 1x400
  - series: 'synod_operator_group_condition{group="shop/a", condition="Stalled", status="False", reason="Reconciled"}'
    values: 1x400
  - series: 'synod_operator_group_condition{group="shop/b", condition="Ready", status="False", reason="Scaling"}'
    values: 1x99 stale 1x300
  - series: 'synod_operator_group_condition{group="shop/b", condition="Ready", status="True", reason="Reconciled"}'
    values: _x100 1 stale
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 389m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 390m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodGroupNotReady", alertstate="firing", severity="warning", group="shop/a"}'}

# An upgrade waits for its first partition.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="Progressing", status="True", reason="WaitingForCanary"}'
    values: 1x60
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 59m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 1h
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodUpgradeStopped", alertstate="firing", severity="warning"}'}

# Moves take an hour, and then one is stuck.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="Moving"}'
    values: 1x70
  - series: 'synod_operator_partition_move_stuck{group="shop/a", partition="4"}'
    values: 0x59 1x10
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 64m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 65m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodMoveStuck", alertstate="firing", severity="warning", group="shop/a", partition="4"}'}

# One of two applications is near its limit on one partition. Another group has no such limit.
- interval: 1m
  input_series:
  - series: 'synod_application_stored_bytes{group="shop/a", partition="0", application="blog", job="synod", instance="n0"}'
    values: 90x10
  - series: 'synod_application_stored_bytes{group="shop/a", partition="0", application="cart", job="synod", instance="n0"}'
    values: 80x10
  - series: 'synod_replica_application_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x10
  - series: 'synod_replica_application_limit_bytes{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 100x10
  - series: 'synod_application_stored_bytes{group="shop/b", partition="0", application="blog", job="synod", instance="n2"}'
    values: 90x10
  - series: 'synod_replica_application_limit_bytes{group="shop/b", partition="0", job="synod", instance="n2"}'
    values: 0x10
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 5m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodApplicationNearLimit", alertstate="firing", severity="warning", group="shop/a", application="blog"}'}

# A set is nearly full, but none of its partitions alone.
- interval: 1m
  input_series:
  - series: 'synod_operator_group_condition{group="shop/a", condition="StatePressure", status="True", reason="Above85Percent"}'
    values: 1x10
  - series: 'synod_replica_state_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 45x10
  - series: 'synod_replica_state_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x10
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 5m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodSetNearLimit", alertstate="firing", severity="warning", group="shop/a"}'}

# An upgrade of the operator and a slow rolling update: each replica is down or loads for 8 minutes, and the leader changes.
- interval: 1m
  input_series:
  - series: 'synod_operator_leader{pod="old"}'
    values: 1 1 stale
  - series: 'synod_operator_leader{pod="new"}'
    values: _ 0 0 0 1x60
  - series: 'synod_operator_partition_has_leader{group="shop/a", partition="0"}'
    values: 1 1 stale _ 1x16 0 1x40
  - series: 'synod_operator_group_condition{group="shop/a", condition="Ready", status="False", reason="Rolling"}'
    values: _x5 1x24 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Degraded", status="True", reason="Rolling"}'
    values: _x5 1x24 stale
  - series: 'synod_operator_group_condition{group="shop/a", condition="Reconciling", status="True", reason="Rolling"}'
    values: _x5 1x24 stale
  - series: 'synod_operator_group_condition{group="shop/b", condition="Progressing", status="True", reason="WaitingForCanary"}'
    values: _x4 1x26 stale
  - series: 'up{job="synod", instance="n0"}'
    values: 1x4 0 1x60
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n0", synod_dev_group="a"}'
    values: 0x4 stale 0x60
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 1x4 stale 0x5 1x8 0 1x40
  - series: 'synod_replica_election_quorum{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 2x4 stale 2x60
  - series: 'up{job="synod", instance="n1"}'
    values: 1x12 0 1x60
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n1", synod_dev_group="a"}'
    values: 0x12 stale 0x60
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 1x12 stale 0x6 0 1x40
  - series: 'synod_replica_election_quorum{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 2x12 stale 2x60
  - series: 'up{job="synod", instance="n2"}'
    values: 1x20 0 1x60
  - series: 'synod_replica_failed{group="shop/a", partition="0", job="synod", instance="n2", synod_dev_group="a"}'
    values: 0x20 stale 0x60
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n2"}'
    values: 1x20 stale 0x5 1x40
  - series: 'synod_replica_election_quorum{group="shop/a", partition="0", job="synod", instance="n2"}'
    values: 2x20 stale 2x60
  - series: 'synod_replica_member_ready{group="shop/a", partition="0", job="synod", instance="n2", member="n0"}'
    values: 1x4 0x7 1x7 stale
  - series: 'synod_replica_member_ready{group="shop/a", partition="0", job="synod", instance="n2", member="n1"}'
    values: 1x12 0x7 stale
  - series: 'synod_replica_member_ready{group="shop/a", partition="0", job="synod", instance="n0", member="n2"}'
    values: _x22 0x6 1x40
  - series: 'synod_replica_dead_letters{group="shop/a", partition="0", job="synod", instance="n2", kind="queue"}'
    values: 7x20 stale
  - series: 'synod_replica_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="queue"}'
    values: _x22 7x40
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n2"}'
    values: 0+60x20 stale 0x40
  - series: 'synod_backup_window_end_timestamp_seconds{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 0x22 1380+60x40
  promql_expr_test:
  - {expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 1h, exp_samples: []}

# One disk hangs, and then a second one. The third node has an earlier version.
- interval: 1m
  input_series:
  - series: 'synod_replica_election_quorum{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 2x20
  - series: 'synod_replica_election_quorum{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 2x20
  - series: 'synod_replica_election_quorum{group="shop/a", partition="0", job="synod", instance="n2"}'
    values: 2x20
  - series: 'synod_replica_unfit{group="shop/a", partition="0", job="synod", instance="n0", cause="hanging_disk"}'
    values: 1x12 0x7
  - series: 'synod_replica_unfit{group="shop/a", partition="0", job="synod", instance="n1", cause="hanging_disk"}'
    values: 0x9 1x2 0x7
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 9m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodReplicaUnfit", alertstate="firing", severity="warning", group="shop/a", instance="n0", cause="hanging_disk"}'}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 11m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodReplicaUnfit", alertstate="firing", severity="warning", group="shop/a", instance="n0", cause="hanging_disk"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodDisksHang", alertstate="firing", severity="critical", group="shop/a"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 13m, exp_samples: []}
  alert_rule_test:
  - eval_time: 9m
    alertname: SynodReplicaUnfit
    exp_alerts:
    - exp_labels: {severity: warning, group: shop/a, instance: n0, cause: hanging_disk}
      exp_annotations:
        summary: A replica on n0 in shop/a is unfit (hanging_disk).
        description: Its disk hangs. Check the volume and its host, or replace the volume.
        runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodreplicaunfit

# A leader commits nothing. One disk hangs, which is too few for SynodDisksHang.
- interval: 1m
  input_series:
  - series: 'synod_replica_unfit{group="shop/a", partition="0", job="synod", instance="n0", cause="no_commits"}'
    values: 1x2 0x2
  - series: 'synod_replica_unfit{group="shop/a", partition="0", job="synod", instance="n1", cause="hanging_disk"}'
    values: 1x2 0x2
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 2m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodNoCommits", alertstate="firing", severity="critical", group="shop/a"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}

# One replica is cut off from its leader. Others lag after a restart, or belong to a partition without a leader.
- interval: 1m
  input_series:
  - series: 'synod_replica_unfit{group="shop/a", partition="0", job="synod", instance="n0", cause="cut_off"}'
    values: 1x9
  - series: 'synod_replica_has_leader{group="shop/a", partition="0", job="synod", instance="n1"}'
    values: 1x9
  - series: 'synod_replica_unfit{group="shop/a", partition="0", job="synod", instance="n2", cause="lagging"}'
    values: 1x9
  - series: 'synod_replica_unfit{group="shop/a", partition="1", job="synod", instance="n3", cause="cut_off"}'
    values: 1x9
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 9m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodReplicaUnfit", alertstate="firing", severity="warning", group="shop/a", instance="n0", cause="cut_off"}'}

# A set of four partitions fills up, without an operator.
- interval: 1m
  input_series:
  - series: 'synod_replica_state_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 25x20
  - series: 'synod_replica_state_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x20
  - series: 'synod_replica_shared_state_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x9 25x10
  - series: 'synod_replica_shared_state_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x20
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 1m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodStateFull", alertstate="firing", severity="critical", group="shop/a"}'}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 5m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodStateFull", alertstate="firing", severity="critical", group="shop/a"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodSetNearLimit", alertstate="firing", severity="warning", group="shop/a"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodStateNearLimit", alertstate="firing", severity="warning", group="shop/a", partition="0"}'}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}

# A node reports the use of its volume.
- interval: 1m
  input_series:
  - series: 'synod_replica_volume_used_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 90x9
  - series: 'synod_replica_volume_limit_bytes{group="shop/a", partition="0", job="synod", instance="n0"}'
    values: 100x9
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 5m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDiskNearLimit", alertstate="firing", severity="warning", group="shop/a", instance="n0"}'}

# Of three queues, one has old dead letters, one gets more, and one has some in its first sample.
- interval: 1m
  input_series:
  - series: 'synod_replica_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="queue"}'
    values: 7x9 8x9 10x9
  - series: 'synod_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="old"}'
    values: 7x29
  - series: 'synod_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="jobs"}'
    values: 0x9 1x19
  - series: 'synod_dead_letters{group="shop/a", partition="0", job="synod", instance="n0", kind="queue", application="mail", name="new"}'
    values: _x20 2x9
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 25m
    exp_samples:
    - {value: 1, labels: 'ALERTS{alertname="SynodDeadLettersGrowing", alertstate="firing", severity="warning", group="shop/a", partition="0", kind="queue", application="mail", name="jobs"}'}
    - {value: 1, labels: 'ALERTS{alertname="SynodDeadLettersGrowing", alertstate="firing", severity="warning", group="shop/a", partition="0", kind="queue", application="mail", name="new"}'}
  alert_rule_test:
  - eval_time: 15m
    alertname: SynodDeadLettersGrowing
    exp_alerts:
    - exp_labels: {severity: warning, group: shop/a, partition: "0", kind: queue, application: mail, name: jobs}
      exp_annotations:
        summary: The queue jobs of the application mail in shop/a has new dead letters.
        description: Fix the worker, and then redrive the messages.
        runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synoddeadlettersgrowing
