# Allows a user of `kubectl synod` to connect to the operator. Bind it in the namespace of the operator. It gives no
# permission for groups, but access to the ports of all pods in this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-connect
rules:
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [synod-controller-ca]
  verbs: [get]
- apiGroups: [""]
  resources: [services]
  resourceNames: [synod-controller]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [pods/portforward]
  verbs: [get, create]
