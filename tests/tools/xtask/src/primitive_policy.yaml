# The operator acts on a Primitive with all permissions, so its author needs those for the data. Without this policy, the operator
# applies no change of a Primitive.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: primitives.synod.dev
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - {apiGroups: [synod.dev], apiVersions: ["*"], operations: [CREATE, UPDATE, DELETE], resources: [primitives]}
  matchConditions:
  # A new owner counts as a deletion, because the garbage collector deletes an object whose owner is gone.
  - name: affects-data
    expression: >-
      oldObject == null || (object != null && object.spec != oldObject.spec) ||
      (oldObject.spec.deletionPolicy == 'Delete' && (object == null ||
      object.metadata.?ownerReferences.orValue([]).exists(owner, !(owner in oldObject.metadata.?ownerReferences.orValue([])))))
  # Kubernetes allows an expression only two checks of permissions.
  variables:
  - name: spec
    expression: "object != null ? object.spec : oldObject.spec"
  - name: application
    expression: variables.spec.group + '/' + variables.spec.application
  - name: canDelete
    expression: >-
      DATA.name(variables.spec.group).check('delete').allowed() ||
      DATA.name(variables.application).check('delete').allowed()
  - name: canWrite
    expression: >-
      DATA.name(variables.spec.group).check('update').allowed() ||
      DATA.name(variables.application).check('update').allowed()
  # The fields that remove data.
  - name: removals
    expression: >-
      (variables.spec.deletionPolicy == 'Delete' ? ['deletionPolicy'] : [])
EACH_REMOVAL
  validations:
  - expression: size(variables.removals) == 0 || variables.canDelete
    reason: Forbidden
    messageExpression: >-
      'spec.%s removes data: you need the verb delete for partitiongroups.synod.dev/data with the name %s or %s'
      .format([variables.removals[0], variables.spec.group, variables.application])
  - expression: variables.canDelete || variables.canWrite
    reason: Forbidden
    messageExpression: >-
      'you cannot change this application: you need the verb update for partitiongroups.synod.dev/data with the name %s or %s'
      .format([variables.spec.group, variables.application])
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: primitives.synod.dev
spec:
  policyName: primitives.synod.dev
  validationActions: [Deny]
