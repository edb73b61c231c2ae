# Allows the operator to detect other installations that manage the same groups, by their Leases, and to read Kubernetes
# nodes and volumes: for zones, drains, and local volumes whose node was deleted.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-operator-installations
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [synod-operator]
  verbs: [list]
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: synod-operator-installations
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: synod-operator-installations
subjects:
- kind: ServiceAccount
  name: synod-operator
  namespace: synod-system
