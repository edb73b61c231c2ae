# Test cases for the CEL rules of GroupClient, in the format of partition_group_rules.yaml.

- rule: the name is a label
  accepts:
    - {name: 2nd-cart, spec: {group: sample, access: Read}}
  rejects:
    - name: cart.shop
      spec: {group: sample, access: Read}
      path: ""
      message: "invalid name of a GroupClient: use at most 63 characters, and no dots"

- rule: the group has a valid name, and is immutable
  accepts:
    - {old: {group: sample, access: Read}, spec: {group: sample, access: Delete}}
  rejects:
    - spec: {group: Sample, access: Read}
      path: spec.group
      message: '"Sample" is not a valid name of a PartitionGroup: use lowercase letters, digits and dashes, start with a letter, and end with a letter or digit'
    - old: {group: sample, access: Read}
      spec: {group: other, access: Read}
      path: spec.group
      message: "the group cannot be changed: leave it at sample, or create another GroupClient"

- rule: a client has a permission
  accepts:
    - {spec: {group: sample, applications: [{name: orders, access: Write}]}}
  rejects:
    - spec: {group: sample, applications: []}
      path: spec.access
      message: "the client has no permission: set access for all applications, or list applications"

- rule: an application has at most 255 bytes, and no control characters
  accepts:
    - {spec: {group: sample, applications: [{name: "shop / été 1", access: Read}]}}
  rejects:
    - spec: {group: sample, applications: [{name: "a\tb", access: Read}]}
      path: spec.applications[0].name
      message: "control characters are not allowed: remove them"
    - spec: {group: sample, applications: [{name: éééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééé, access: Read}]}
      path: spec.applications[0].name
      message: "too long: use at most 255 bytes instead of 256"

- rule: the Secret has a valid name, which is immutable
  accepts:
    - {spec: {group: sample, access: Read, secretName: cart.synod}}
    - {old: {group: sample, access: Read}, spec: {group: sample, access: Read, secretName: sample}}
  rejects:
    - spec: {group: sample, access: Read, secretName: Cart}
      path: spec.secretName
      message: "invalid name of a Secret: use lowercase letters, digits, dashes and dots, and no dash or dot at either end"
    - old: {group: sample, access: Read}
      spec: {group: sample, access: Read, secretName: other}
      path: spec.secretName
      message: "the name of the Secret cannot be changed: leave it as it was, or delete the GroupClient and create it again"
