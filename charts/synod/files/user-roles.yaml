# Permissions of clients: bind this role to their ServiceAccount in the namespace of the group. It allows them to read and
# change the data of all groups in the namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-client
  labels: {}
rules:
- apiGroups: [synod.dev]
  resources: [partitiongroups, primitives]
  verbs: [get, list, watch]
- apiGroups: [synod.dev]
  resources: [partitiongroups/data]
  verbs: [get, update]
---
# Permissions for reading the data of all groups in the namespace, for example in the console.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-data-reader
  labels: {}
rules:
- apiGroups: [synod.dev]
  resources: [partitiongroups, primitives]
  verbs: [get, list, watch]
- apiGroups: [synod.dev]
  resources: [partitiongroups/data]
  verbs: [get]
---
# Permissions for inspecting groups, primitives and clients, but not their data. The role `view` includes it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-viewer
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [synod.dev]
  resources: [partitiongroups, primitives, groupclients]
  verbs: [get, list, watch]
---
# Permissions for managing groups, primitives, clients and data. The roles `edit` and `admin` include it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-editor
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- apiGroups: [synod.dev]
  resources: [partitiongroups, partitiongroups/scale, primitives, groupclients]
  verbs: [get, list, watch, create, update, patch, delete, deletecollection]
- apiGroups: [synod.dev]
  resources: [partitiongroups/data]
  verbs: [get, update, delete]
---
# Permissions for administering the members of groups, and for keyspaces that etcd's users protect. The role `admin` includes it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-admin
  labels:
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [synod.dev]
  resources: [partitiongroups/admin]
  verbs: [update]
- apiGroups: [synod.dev]
  resources: [partitiongroups/etcd]
  verbs: [get, update, delete]
---
# Allows a user of `kubectl synod` to prove their identity to the operator. Bind it with a ClusterRoleBinding. It gives no
# permission for groups, and none to approve or sign a request.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-login
  labels: {}
rules:
- apiGroups: [certificates.k8s.io]
  resources: [certificatesigningrequests]
  verbs: [create]
