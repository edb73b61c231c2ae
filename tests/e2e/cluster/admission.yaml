# The label `admission` of a namespace selects the rules:
#
#   (no label)   Images get the name of the mirror.
#   strict       Also, each object of a group needs the label `team`. A new group without commonMetadata gets it there.
#   none         No rule applies.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: cluster}
webhooks:
- name: mirror.cluster.local
  clientConfig: {url: "https://WEBHOOK_ADDRESS/mirror", caBundle: CLUSTER_CA}
  admissionReviewVersions: [v1]
  sideEffects: None
  namespaceSelector:
    matchExpressions: [{key: admission, operator: NotIn, values: [none]}]
  rules:
  - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  - {apiGroups: [apps, batch], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [statefulsets, jobs]}
- name: team.cluster.local
  clientConfig: {url: "https://WEBHOOK_ADDRESS/team", caBundle: CLUSTER_CA}
  admissionReviewVersions: [v1]
  sideEffects: None
  namespaceSelector: {matchLabels: {admission: strict}}
  rules:
  - {apiGroups: [synod.dev], apiVersions: ["*"], operations: [CREATE], resources: [partitiongroups]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: team}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {admission: strict}}
    resourceRules:
    - apiGroups: ["", apps, batch, networking.k8s.io, policy]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [configmaps, jobs, networkpolicies, persistentvolumeclaims, poddisruptionbudgets, pods, secrets,
        serviceaccounts, services, statefulsets]
  matchConditions:
  # The pod of a verification has only the label of its Job.
  - name: belongs-to-a-group
    expression: "has(object.metadata.labels) && ('synod.dev/group' in object.metadata.labels || 'job-name' in object.metadata.labels)"
  validations:
  - expression: "'team' in object.metadata.labels"
    message: the label team is required
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: team}
spec: {policyName: team, validationActions: [Deny]}
