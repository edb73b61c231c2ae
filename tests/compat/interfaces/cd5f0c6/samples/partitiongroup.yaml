# A group of three partitions, each kept by three replicas: it goes on when any one machine is lost.
#
#   on Kubernetes:  kubectl apply -f config/samples/partitiongroup.yaml
#   on one machine: synod dev config/samples/partitiongroup.yaml
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata:
  name: sample
spec:
  # Keys are spread over the partitions, and each partition has its own leader. This number is for ever.
  partitions: 3

  # 3 replicas survive the loss of one, 5 of two. It can be changed at any time: kubectl scale pg/sample --replicas=5
  replicas: 3

  # How the replicas agree. A write is acknowledged when it is on the disks of a majority.
  protocol:
    type: Raft
  durability: Quorum

  # One volume per replica. The size can grow later; `synod dev` uses a directory instead.
  storage:
    size: 10Gi
    whenDeleted: Retain
    whenScaled: Retain

  # What the pods look like. `synod dev` starts processes and uses none of this.
  pod:
    resources:
      requests:
        cpu: 100m
        memory: 256Mi
      limits:
        memory: 1Gi
