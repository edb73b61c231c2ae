# A group with three partitions and three replicas each. It stays available if any one Kubernetes node fails.
#
#   on Kubernetes:   kubectl apply -f config/samples/partitiongroup.yaml
#   on your machine: synod dev config/samples/partitiongroup.yaml
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata:
  name: sample
spec:
  # Keys are distributed over the partitions, and each partition has its own leader. This number cannot be changed.
  partitions: 3

  # 3 replicas tolerate the loss of one, 5 of two. Can be changed at any time: kubectl scale pgroup/sample --replicas=5
  replicas: 3

  # A write is acknowledged when it is on the disks of a majority of the replicas. For Log and Paxos, see docs/operate.md.
  protocol:
    type: Raft

  # Each replica has a volume. The size can grow, but not shrink. `synod dev` uses a directory instead.
  storage:
    size: 10Gi
    whenDeleted: Retain
    whenScaled: Retain

  # Settings of the pods. `synod dev` ignores them, because it starts processes.
  pod:
    resources:
      requests:
        cpu: 100m
        memory: 256Mi
      limits:
        memory: 1Gi
