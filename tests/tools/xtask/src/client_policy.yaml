# A user can declare only the permissions that the user has. Without this policy, the operator issues no new permissions.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: groupclients.synod.dev
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - {apiGroups: [synod.dev], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [groupclients]}
  matchConditions:
  - name: spec-changes
    expression: oldObject == null || object.spec != oldObject.spec
  # Kubernetes allows an expression only two checks of permissions, so there is no loop over the applications.
  variables:
  - name: canDelete
    expression: DATA.name(object.spec.group).check('delete').allowed()
  - name: canWrite
    expression: DATA.name(object.spec.group).check('update').allowed()
  - name: canRead
    expression: DATA.name(object.spec.group).check('get').allowed()
  - name: forAll
    expression: "variables.canDelete ? ['Read', 'Write', 'Delete'] : variables.canWrite ? ['Read', 'Write'] : variables.canRead ? ['Read'] : []"
  - name: verbs
    expression: "{'Read': 'get', 'Write': 'update', 'Delete': 'delete'}"
  - name: applications
    expression: "has(object.spec.applications) ? object.spec.applications : []"
  validations:
  - expression: "!has(object.spec.access) || object.spec.access in variables.forAll"
    reason: Forbidden
    messageExpression: >-
      'spec.access: you cannot give a permission that you lack: you need the verb %s for partitiongroups.synod.dev/data
      with the name %s'.format([variables.verbs[object.spec.access], object.spec.group])
  - expression: >-
      !has(object.spec.etcd) ||
      ETCD
      .name(object.spec.group).check(variables.verbs[object.spec.etcd]).allowed()
    reason: Forbidden
    messageExpression: >-
      'spec.etcd: you cannot give a permission that you lack: you need the verb %s for partitiongroups.synod.dev/etcd
      with the name %s'.format([variables.verbs[object.spec.etcd], object.spec.group])
  - expression: size(variables.applications) <= APPLICATIONS_MAX
    message: "spec.applications: use at most APPLICATIONS_MAX"
EACH_APPLICATION
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: groupclients.synod.dev
spec:
  policyName: groupclients.synod.dev
  validationActions: [Deny]
