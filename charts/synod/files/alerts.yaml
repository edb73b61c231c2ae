# Alerts of Synod, as a rule file of Prometheus. The chart creates a PrometheusRule from it.
groups:
- name: synod-availability
  rules:
  # The replicas that Prometheus cannot scrape, with the labels that they had. The rule reads its own result, so it remembers a
  # replica for as long as its target exists.
  - record: synod:replica_down
    expr: |
      (last_over_time(synod_replica_failed[5m]) * 0 + 1 or last_over_time(synod:replica_down[5m]))
      and on (job, instance, pod) up == 0
  - alert: SynodNoQuorum
    expr: |
      group by (group) (
        synod_operator_group_condition{condition="QuorumLost", status="True"}
        or (
          count by (group, partition) (synod_replica_election_quorum) < max by (group, partition) (synod_replica_election_quorum)
          unless on (group, partition) synod_replica_has_leader == 1
        )
        or (
          (synod:replica_down or synod_replica_failed == 1)
          unless on (group, partition) (synod_replica_failed == 0 or synod_replica_has_leader or synod_operator_partition_has_leader == 1)
        )
      )
      unless on (group) synod_operator_group_condition{condition="Hibernated", status="True"}
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A partition of {{ $labels.group }} has too few replicas, and serves no requests.
      description: Start the missing replicas again with their data. Do not delete any volume.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodnoquorum
  - alert: SynodNoLeader
    expr: |
      group by (group, partition) (synod_replica_failed or synod:replica_down or synod_operator_partition_has_leader)
      unless on (group, partition) (synod_replica_has_leader == 1 or synod_operator_partition_has_leader == 1)
      unless on (group) synod_operator_group_condition{condition="Hibernated", status="True"}
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Partition {{ $labels.partition }} of {{ $labels.group }} has no leader, and serves no requests.
      description: Start its replicas. If they run, check the network between them, and their disks.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodnoleader
  # The leader stays if no other replica would do better, so SynodNoLeader does not fire.
  - alert: SynodDisksHang
    expr: |
      group by (group) (
        sum by (group, partition) (1 - synod_replica_unfit{cause="hanging_disk"} or ignoring (cause) synod_replica_election_quorum * 0 + 1)
          < max by (group, partition) (synod_replica_election_quorum)
        and on (group, partition) synod_replica_unfit{cause="hanging_disk"} == 1
      )
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Too many disks of a partition of {{ $labels.group }} hang, so its writes fail.
      description: Check the storage system and the hosts of these volumes. Do not delete any volume.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synoddiskshang
  - alert: SynodNoCommits
    expr: group by (group) (synod_replica_unfit{cause="no_commits"} == 1)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A partition of {{ $labels.group }} has a leader, but commits no writes.
      description: Its entries reach no quorum. Check which of its replicas are down, cut off or behind, and their disks.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodnocommits
  # The other causes are normal after a restart. If they last, SynodMemberDown fires.
  - alert: SynodReplicaUnfit
    expr: |
      group by (group, instance, pod, cause) (
        synod_replica_unfit{cause=~"hanging_disk|slow_disk|full_volume"} == 1
        or synod_replica_unfit{cause="cut_off"} == 1 and on (group, partition) synod_replica_has_leader == 1
      )
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A replica on {{ or $labels.pod $labels.instance }} in {{ $labels.group }} is unfit ({{ $labels.cause }}).
      description: >-
        {{ if eq $labels.cause "hanging_disk" }}Its disk hangs. Check the volume and its host, or replace the volume.
        {{- else if eq $labels.cause "slow_disk" }}Its disk is much slower than the others. Check the volume for throttling, or replace it.
        {{- else if eq $labels.cause "full_volume" }}Its volume is full. Raise spec.storage.size, or free disk space on the volume.
        {{- else }}It cannot reach the leader. Check the network between the replicas.{{ end }}
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodreplicaunfit
  - alert: SynodStatesDiffer
    expr: |
      group by (group) (
        synod_replica_states_differ == 1
        or synod_operator_group_condition{condition="Degraded", status="True", reason="StatesDiffer"}
      )
    labels: {severity: critical}
    annotations:
      summary: Replicas of {{ $labels.group }} have different states.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodstatesdiffer
  - alert: SynodDataLost
    expr: |
      group by (group, partition) (synod_replica_lost_pieces > 0)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: No replica of partition {{ $labels.partition }} of {{ $labels.group }} has an intact copy of some data.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synoddatalost
  - alert: SynodDataDamaged
    expr: |
      group by (group, instance, pod) (synod_replica_damaged_pieces > synod_replica_lost_pieces)
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The replica on {{ or $labels.pod $labels.instance }} in {{ $labels.group }} cannot repair its damaged data.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synoddatadamaged
  # For each member, so that the restarts of a rolling update do not add up.
  - alert: SynodMemberDown
    expr: |
      max by (group, partition, member) (max_over_time(synod_replica_member_ready[1m])) == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The member {{ $labels.member }} of partition {{ $labels.partition }} of {{ $labels.group }} is down, unfit or lags.
      description: Run `synod status` for the cause and its remedy. Do not restart another replica of the partition.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodmemberdown
  - alert: SynodDegraded
    expr: |
      group by (group) (
        synod_operator_group_condition{condition="Degraded", status="True", reason!="DataLost"}
        unless on (group, reason) synod_operator_group_condition{condition="Reconciling", status="True"}
        or synod_replica_failed == 1
      )
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The group {{ $labels.group }} tolerates fewer failures than it should, or cannot be changed.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synoddegraded
- name: synod-capacity
  rules:
  - alert: SynodStateFull
    expr: |
      group by (group) (
        synod_replica_shared_state_bytes / (synod_replica_shared_state_limit_bytes > 0) >= 0.99
        or synod_replica_state_bytes / (synod_replica_state_limit_bytes > 0) >= 0.99
        or synod_replica_message_bytes / (synod_replica_message_limit_bytes > 0) >= 0.99
      )
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A partition of {{ $labels.group }} has reached the limit of its state or messages, and rejects writes that add data.
      description: Delete data, or give the nodes more memory or disk space and raise the limit that `synod status` names.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodstatefull
  - alert: SynodStateNearLimit
    expr: |
      max by (group, partition) (synod_replica_shared_state_bytes / (synod_replica_shared_state_limit_bytes > 0)) > 0.85
      or max by (group, partition) (synod_replica_state_bytes / (synod_replica_state_limit_bytes > 0)) > 0.85
      or max by (group, partition) (synod_replica_object_bytes / (synod_replica_object_limit_bytes > 0)) > 0.85
      or max by (group, partition) (synod_replica_message_bytes / (synod_replica_message_limit_bytes > 0)) > 0.85
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Partition {{ $labels.partition }} of {{ $labels.group }} uses {{ $value | humanizePercentage }} of its limit.
      description: Delete data, or give the nodes more memory or disk space and raise the limit that `synod status` names.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodstatenearlimit
  - alert: SynodSetNearLimit
    expr: |
      group by (group) (
        synod_operator_group_condition{condition="StatePressure", status="True", reason=~"Above85Percent|Full"}
        or synod_replica_shared_state_bytes / (synod_replica_shared_state_limit_bytes > 0) > 0.85
      )
      unless on (group) synod_replica_state_bytes / (synod_replica_state_limit_bytes > 0) > 0.85
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The partitions of a node set of {{ $labels.group }} together use more than 85 % of its memory.
      description: Delete data, raise spec.sets, or give the nodes more memory.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodsetnearlimit
  - alert: SynodApplicationNearLimit
    expr: |
      max by (group, application) (
        synod_application_stored_bytes
        / on (group, partition) group_left max by (group, partition) (synod_replica_application_limit_bytes > 0)
      ) > 0.85
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Application {{ $labels.application }} in {{ $labels.group }} uses {{ $value | humanizePercentage }} of its limit.
      description: Delete its data, or raise spec.limits.applicationBytes.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodapplicationnearlimit
  # The first part is the share that `synod status` warns of. On a large volume, the others warn earlier.
  - alert: SynodDiskNearLimit
    expr: |
      max by (group, instance, pod) (synod_replica_volume_used_bytes / synod_replica_volume_limit_bytes) > 0.85
      or max by (group, instance, pod) (
        (synod_replica_disk_bytes - synod_replica_disk_available_bytes)
          / (synod_replica_disk_bytes - synod_replica_volume_reserve_bytes > 0)
        or 1 - synod_replica_disk_available_bytes / (synod_replica_disk_bytes > 0)
      ) > 0.85
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The disk of {{ or $labels.pod $labels.instance }} in {{ $labels.group }} is {{ $value | humanizePercentage }} full.
      description: Delete data, or raise spec.storage.size.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synoddisknearlimit
  - alert: SynodVolumeFull
    expr: |
      group by (group, partition) (synod_replica_disk_available_bytes < synod_replica_volume_reserve_bytes)
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: A volume of partition {{ $labels.partition }} of {{ $labels.group }} is too full for more data.
      description: Delete data, or raise spec.storage.size.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodvolumefull
  - alert: SynodSlowDisk
    expr: |
      histogram_quantile(0.99, sum by (group, instance, pod, le) (rate(synod_replica_log_sync_seconds_bucket[5m]))) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The disk of {{ or $labels.pod $labels.instance }} in {{ $labels.group }} needs more than 250 ms for 1 % of its syncs.
      description: Check the volume for throttling, or replace it.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodslowdisk
  - alert: SynodBacklogGrowing
    expr: |
      group by (group, partition, kind) (
        last_over_time(synod_replica_backlog_messages[2m]) > 1000 and deriv(synod_replica_backlog_messages[15m]) > 0
      )
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The backlog of the {{ $labels.kind }}s in partition {{ $labels.partition }} of {{ $labels.group }} keeps growing.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodbackloggrowing
  # Only the leader reports the age, and a new leader needs a moment to count.
  - alert: SynodMessagesWaiting
    expr: |
      max by (group, application, kind, name, consumer) (last_over_time(synod_oldest_ready_message_age_seconds[2m])) > 900
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        A message of the {{ with $labels.consumer }}consumer {{ . }} of the {{ end }}{{ $labels.kind }} {{ $labels.name }} of the
        application {{ $labels.application }} in {{ $labels.group }} has waited {{ humanizeDuration $value }} for a worker.
      description: Start or add workers, or find the jobs that block them.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodmessageswaiting
  # The window is longer than the longest default delay of a retry. One failure alone ends before the alert fires.
  - alert: SynodJobsFailing
    expr: |
      sum by (group, application, kind, name, consumer) (increase(synod_delivery_outcomes_total{outcome=~"failed|timed_out"}[10m]))
      > sum by (group, application, kind, name, consumer) (increase(synod_delivery_outcomes_total{outcome="succeeded"}[10m]))
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: >-
        Most deliveries of the {{ with $labels.consumer }}consumer {{ . }} of the {{ end }}{{ $labels.kind }} {{ $labels.name }} of the
        application {{ $labels.application }} in {{ $labels.group }} fail or time out.
      description: Read the last errors of the jobs, and fix the worker. A pause of the queue keeps its jobs from using up their deliveries.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodjobsfailing
  - record: synod:dead_letters_growing
    expr: |
      max by (group, partition, kind) (last_over_time(synod_replica_dead_letters[2m]))
      > min by (group, partition, kind) (min_over_time(synod_replica_dead_letters[1h]))
  # A new queue can have dead letters in its first sample. A queue without series of its own is reported by its partition.
  - alert: SynodDeadLettersGrowing
    expr: |
      max by (group, partition, kind, application, name, consumer) (last_over_time(synod_dead_letters[2m]))
        > min by (group, partition, kind, application, name, consumer) (min_over_time(synod_dead_letters[1h]))
      or (
        max by (group, partition, kind, application, name, consumer) (last_over_time(synod_dead_letters[2m])) > 0
        and sum by (group, partition, kind, application, name, consumer) (count_over_time(synod_dead_letters[1h]))
          < on (group, partition, kind) group_left () sum by (group, partition, kind) (count_over_time(synod_replica_dead_letters[1h]))
        and on (group, partition, kind) synod:dead_letters_growing
      )
      or on (group, partition, kind) synod:dead_letters_growing
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: >-
        {{ if $labels.name }}The {{ with $labels.consumer }}consumer {{ . }} of the {{ end }}{{ $labels.kind }} {{ $labels.name }} of the
        application {{ $labels.application }} in {{ $labels.group }} has
        {{- else }}The {{ $labels.kind }}s in partition {{ $labels.partition }} of {{ $labels.group }} have{{ end }} new dead letters.
      description: Fix the worker, and then redrive the messages.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synoddeadlettersgrowing
  - alert: SynodEtcdPortMissing
    expr: |
      group by (group, instance) (synod_replica_failed and on (job, instance) synod_node_etcd_port_missing == 1)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.instance }} of {{ $labels.group }} cannot open its etcd port, so clients might reach another server there.'
      description: Stop the program that has the port, such as an old etcd, and keep it from starting again.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodetcdportmissing
  - alert: SynodCertificateExpiring
    expr: |
      group by (group) (
        synod_replica_failed
        and on (job, instance) (synod_node_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
      )
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A certificate of {{ $labels.group }} expires in less than 14 days.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodcertificateexpiring
  - alert: SynodTlsFilesInvalid
    expr: group by (group, instance) (synod_replica_failed and on (job, instance) synod_node_tls_files_invalid == 1)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.instance }} of {{ $labels.group }} cannot load its new certificates or its new revocation list.'
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodtlsfilesinvalid
  - alert: SynodAuditLinesDropped
    expr: |
      group by (group, instance) (
        synod_replica_failed and on (job, instance) increase(synod_node_audit_lines_dropped_total[10m]) > 0
      )
    labels: {severity: warning}
    annotations:
      summary: The audit log of {{ $labels.instance }} of {{ $labels.group }} has a gap.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodauditlinesdropped
# Only the leader reports these values, and a new leader needs a moment to read them.
- name: synod-backups
  rules:
  - alert: SynodBackupLate
    expr: |
      group by (group) (
        time() - max by (group, partition) (max_over_time(synod_backup_window_end_timestamp_seconds[5m])) > 600
      )
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The backup of {{ $labels.group }} lacks the recent writes.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodbackuplate
  - alert: SynodBackupForked
    expr: |
      max by (group) (max_over_time(synod_backup_forked[5m])) == 1
    labels: {severity: warning}
    annotations:
      summary: Two groups have written the backup of {{ $labels.group }}, so a restore must name one of them.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodbackupforked
  - alert: SynodBackupFailing
    expr: |
      max by (group) (max_over_time(synod_backup_failing[5m])) == 1
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The group {{ $labels.group }} cannot write or delete objects of its backup.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodbackupfailing
  - alert: SynodBackupGap
    expr: |
      group by (group) (
        max by (group, partition) (max_over_time(synod_backup_gaps[5m]))
        > max by (group, partition) (max_over_time(synod_backup_gaps[15m] offset 1h))
      )
    labels: {severity: warning}
    annotations:
      summary: The backup of {{ $labels.group }} has a new gap.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodbackupgap
  - alert: SynodBackupUnverified
    expr: |
      time() - max by (group) (max_over_time(synod_backup_last_verification_timestamp_seconds[15m])) > 7 * 86400
    for: 2d
    labels: {severity: warning}
    annotations:
      summary: The backup of {{ $labels.group }} has no recent verification.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodbackupunverified
  - alert: SynodBackupVerificationFailed
    expr: |
      max by (group) (max_over_time(synod_backup_verification_failed[5m])) == 1
    labels: {severity: critical}
    annotations:
      summary: The backup of {{ $labels.group }} could not be restored in its last verification.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodbackupverificationfailed
- name: synod-operator
  rules:
  # Replicas have the label synod_dev_group only on Kubernetes.
  - alert: SynodOperatorDown
    expr: |
      group(synod_operator_leader or synod_replica_failed{synod_dev_group!=""}) unless on () synod_operator_leader == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: No operator of Synod is active.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodoperatordown
  - alert: SynodOperatorStale
    expr: |
      group by (watched_namespace) (synod_operator_watch_stale == 1)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: An operator of Synod cannot watch some objects, so it replaces no pod or member there.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodoperatorstale
  # The second part finds a change that repeats its steps, which the operator takes for progress.
  - alert: SynodGroupNotReady
    expr: |
      group by (group) (
        (
          synod_operator_group_condition{condition=~"Stalled|SpecRejected", status="True"}
          or synod_operator_group_condition{condition="CertificatesReady", status="False"}
        )
        unless on (group, reason) synod_operator_group_condition{condition=~"Degraded|QuorumLost", status="True"}
      )
      or group by (group) (
        synod_operator_group_condition{condition="Ready", status="False"}
        and on (group) synod_operator_group_condition{condition="Ready", status="False"} offset 6h
        unless on (group) last_over_time(synod_operator_group_condition{condition="Ready", status="True"}[6h])
      )
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The group {{ $labels.group }} does not start, or does not match its spec.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodgroupnotready
  - alert: SynodUpgradeStopped
    expr: |
      count(synod_operator_group_condition{condition="Progressing", reason="WaitingForCanary"})
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The upgrade of {{ $value }} groups waits for its first partition.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodupgradestopped
  - alert: SynodMoveStuck
    expr: |
      group by (group, partition) (synod_operator_partition_move_stuck == 1)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The move of partition {{ $labels.partition }} of {{ $labels.group }} to another node set makes no progress.
      runbook_url: https://github.com/synod-dev/synod/blob/main/docs/runbooks.md#synodmovestuck
