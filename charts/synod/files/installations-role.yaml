# Allows the operator to detect other installations that manage the same groups, by their Leases, and to read Kubernetes
# nodes, volumes and storage classes: for zones, drains, and to decide whether a volume can be replaced.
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
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get]
# The operator applies a change of a GroupClient or a Primitive only while the policy exists that checks its author.
- apiGroups: [admissionregistration.k8s.io]
  resources: [validatingadmissionpolicies, validatingadmissionpolicybindings]
  resourceNames: [groupclients.synod.dev, primitives.synod.dev]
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
