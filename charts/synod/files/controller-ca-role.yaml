# Allows all pods to read the CA certificate of the controller service.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-controller-ca
rules:
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [synod-controller-ca]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: synod-controller-ca
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: synod-controller-ca
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: system:serviceaccounts
