//! The admission policy of GroupClients. It is installed with their definition, so no method of installation omits it.

use synod_api::v1alpha1::CLIENT_APPLICATIONS_MAX;

/// Name of the file in `crds/`.
pub(crate) const FILE: &str = "groupclients-policy.yaml";

/// The resource whose permissions the policy checks.
pub(crate) const DATA: &str = "authorizer.group('synod.dev').resource('partitiongroups').subresource('data').namespace(request.namespace)";

/// The resource for the keyspaces that etcd's Auth protects.
const ETCD: &str = "authorizer.group('synod.dev').resource('partitiongroups').subresource('etcd').namespace(request.namespace)";

/// The policy and its binding, in YAML.
pub(crate) fn render() -> String {
    let validations: Vec<_> = (0..CLIENT_APPLICATIONS_MAX).map(validation).collect();
    include_str!("client_policy.yaml")
        .replace("EACH_APPLICATION", &validations.join("\n"))
        .replace("APPLICATIONS_MAX", &CLIENT_APPLICATIONS_MAX.to_string())
        .replace("DATA", DATA)
        .replace("ETCD", ETCD)
}

fn validation(index: usize) -> String {
    let application = format!("variables.applications[{index}]");
    let verb = format!("variables.verbs[{application}.access]");
    format!(
        "  - expression: >-
      size(variables.applications) <= {index} || {application}.access in variables.forAll ||
      DATA
      .name(object.spec.group + '/' + {application}.name).check({verb}).allowed()
    reason: Forbidden
    messageExpression: >-
      'spec.applications[{index}]: you cannot give a permission that you lack: you need the verb %s for partitiongroups.synod.dev/data
      with the name %s/%s'.format([{verb}, object.spec.group, {application}.name])"
    )
}
