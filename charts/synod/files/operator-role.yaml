# Permissions of the operator in its own namespace. `create` cannot be restricted to object names; the other
# permissions are.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-operator
rules:
# The Lease for leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [synod-operator]
  verbs: [get, update]
# The certificate of the controller service, and the CA key that signs it.
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [synod-controller-authority, synod-controller-tls]
  verbs: [get, update]
# The CA certificate, for clients.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [create]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [synod-controller-ca]
  verbs: [get, update]
