# Drains evict one operator at a time: clients and the failovers of protocol Log need the other one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod-operator
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
      app.kubernetes.io/component: operator
