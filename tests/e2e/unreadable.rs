//! Objects that this version of the operator cannot decode.

use serde_json::{Value, json};

use crate::SINGLE;
use crate::kubectl::{Namespace, condition, is_ready, kubectl, members, wait_until};

const DEFINITION: &str = "customresourcedefinition/partitiongroups.synod.dev";

/// The allowed values of `spec.storage.whenDeleted` in the definition.
const POLICIES: &str =
    "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/storage/properties/whenDeleted/enum";

/// A group with a policy that the operator does not know.
const NEWER: &str = "
apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: newer}
spec: {partitions: 1, replicas: 1, storage: {whenDeleted: Archive}}
";

/// Makes the API server accept [`NEWER`], as a newer definition would. The definition is restored on drop.
struct NewerDefinition<'a> {
    namespace: &'a Namespace,
    original: Value,
}

impl<'a> NewerDefinition<'a> {
    fn install(namespace: &'a Namespace) -> Self {
        let original = namespace.get(DEFINITION).pointer(POLICIES).unwrap().clone();
        let definition = Self { namespace, original };
        let (is_patched, output) = definition.allow(&json!(["Retain", "Delete", "Archive"]));
        assert!(is_patched, "{output}");
        definition
    }

    fn allow(&self, policies: &Value) -> (bool, String) {
        let patch = json!([{"op": "replace", "path": POLICIES, "value": policies}]).to_string();
        self.namespace.try_kubectl(&["patch", DEFINITION, "--type=json", "--patch", &patch], None)
    }
}

impl Drop for NewerDefinition<'_> {
    fn drop(&mut self) {
        self.namespace
            .try_kubectl(&["delete", "partitiongroup/newer", "--ignore-not-found", "--wait=false"], None);
        let (is_restored, output) = self.allow(&self.original);
        assert!(is_restored || std::thread::panicking(), "cannot restore the definition: {output}");
    }
}

fn restart_operators() {
    const NAMESPACE: &str = "--namespace=synod-system";
    kubectl(&[NAMESPACE, "delete", "pods", "--selector=app.kubernetes.io/component=operator"]);
    kubectl(&[NAMESPACE, "rollout", "status", "deployment/synod-operator", "--timeout=180s"]);
}

#[test]
fn group_that_cannot_be_decoded_does_not_affect_the_others() {
    let namespace = Namespace::exclusive("unreadable");
    let _definition = NewerDefinition::install(&namespace);
    wait_until("the API server to accept the group", || {
        let (is_accepted, output) = namespace.try_kubectl(&["apply", "-f", "-"], Some(NEWER));
        if is_accepted { Ok(()) } else { Err(output) }
    });
    namespace.wait_for_message("newer", "SpecRejected", "True", "unknown variant `Archive`");
    namespace.apply(SINGLE);
    namespace.wait_ready("single");

    // New operators find the unreadable group in their first list.
    restart_operators();
    namespace.kubectl(&["scale", "partitiongroup/single", "--replicas=3"]);
    namespace.wait("partitiongroup/single", |group| is_ready(group) && members(group, 0).len() == 3);
    assert_eq!(namespace.names("statefulsets"), ["single-p0"]);

    namespace.patch("partitiongroup/newer", &json!({"spec": {"storage": {"whenDeleted": "Delete"}}}));
    namespace.wait("partitiongroup/newer", |group| {
        is_ready(group) && condition(group, "SpecRejected").0 != "True"
    });
}
