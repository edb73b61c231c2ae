# The group of docs/tutorial.md, and a volume for its backup.
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata:
  name: shop
spec:
  partitions: 2
  sets: 1
  storage: {size: 1Gi}
  backup:
    destination: {url: "file:///shop", volumeClaimName: backups}
    restoreIfExists: true
---
# All replicas mount this volume. If it is local, they run on its Kubernetes node. Other volumes need ReadWriteMany.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
