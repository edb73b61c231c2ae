# Permissions of the operator for all groups. The operator creates and changes the objects of a group. Kubernetes
# deletes them through their owner references. So the operator can delete only what it replaces, and the volume
# claims of removed members and deleted groups.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-operator
rules:
# Custom resources are read-only, except for their status and their finalizers.
- apiGroups: [synod.dev]
  resources: [partitiongroups, primitives]
  verbs: [get, list, watch, patch]
- apiGroups: [synod.dev]
  resources: [groupclients]
  verbs: [get, list, watch]
- apiGroups: [synod.dev]
  resources: [partitiongroups/status, primitives/status, groupclients/status]
  verbs: [patch]
# The objects of a group. `get` checks whether an existing object belongs to the group. `patch` also creates objects.
- apiGroups: [""]
  resources: [services, serviceaccounts]
  verbs: [get, list, watch, create, patch]
# A StatefulSet is replaced, without its pods, when the size or class of its volumes changes.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
# The Job that verifies a backup is replaced for each verification.
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, create, delete]
# A budget is deleted when spec.disruptionBudgets becomes false.
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch]
# The bootstrap configuration of each partition: created once. `patch` adopts one that was restored from a backup.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, watch, create, patch]
# Certificates: the operator watches those that it creates, and reads those that a spec names.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, update, patch]
# `patch` adds the labels of spec.commonMetadata before a StatefulSet is replaced, and lets a pod return to its volume.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, patch, delete]
# Running pods are evicted, so that their PodDisruptionBudget is respected.
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
# Volumes can grow, and go with their group or member if the spec says so.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list, watch, patch, delete]
# The default requests of a LimitRange replace those of the operator.
- apiGroups: [""]
  resources: [limitranges]
  verbs: [list, watch]
# Only events explain why a pod is not created or does not start, or why a PersistentVolumeClaim gets no volume.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
