# As ../default, without user and group IDs, as the policy restricted-v2 of OpenShift requires.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../default
patches:
- target: {kind: Deployment, name: synod-operator}
  patch: |
    - {op: remove, path: /spec/template/spec/securityContext/runAsUser}
    - {op: remove, path: /spec/template/spec/securityContext/runAsGroup}
    - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: SYNOD_OPENSHIFT, value: "true"}}
# There, only a user who can delete an object can change its owner, as the operator does for a restored group.
- target: {kind: ClusterRole, name: synod-operator}
  patch: |
    - {op: add, path: /rules/-, value: {apiGroups: [""], resources: [configmaps, secrets, serviceaccounts, services], verbs: [delete]}}
    - {op: add, path: /rules/-, value: {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [delete]}}
