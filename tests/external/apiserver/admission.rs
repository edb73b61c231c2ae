//! Admission policies that deny or alter objects. The API server loads them with a delay, so each change waits for its effect.

use serde_json::{Value, json};
use synod_harness::{check, eventually_blocking};

use crate::control_plane::ControlPlane;

/// The start of the message with which [`Policy::require_label`] denies an object.
pub(crate) const DENIAL: &str = "the label team is required on";

/// An object that both kinds of policies match.
const PROBE: &str = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: probe}
spec:
  selector: {matchLabels: {app: probe}}
  template: {metadata: {labels: {app: probe}}, spec: {containers: [{name: probe, image: probe}]}}
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
";

/// The only policy of a control plane. It is lifted on drop.
pub(crate) struct Policy<'a>(pub(crate) &'a ControlPlane);

impl Policy<'_> {
    /// Denies the creation and update of these resources without the label `team`, instead of earlier ones.
    pub(crate) fn require_label(&self, resources: &[&str]) {
        let message = format!("{DENIAL} [{}]", resources.join(","));
        let mut of_probe = rule(&["CREATE"], &["statefulsets"]);
        of_probe["resourceNames"] = json!(["probe"]);
        let expression = "has(object.metadata.labels) && 'team' in object.metadata.labels";
        let spec = json!({
            "matchConstraints": {"resourceRules": [rule(&["CREATE", "UPDATE"], resources), of_probe]},
            "validations": [{"expression": expression, "message": message, "reason": "Forbidden"}],
        });
        self.apply("v1", "Validating", spec, json!({"policyName": "test", "validationActions": ["Deny"]}));
        self.wait_for_answer(|answer| answer.contains(&message));
    }

    /// Sets fields of StatefulSets. Each has a JSON pointer and a value in CEL.
    pub(crate) fn alter_stateful_sets(&self, operations: &[&str], fields: &[(&str, &str)]) {
        let fields = fields.iter().copied().chain([("/spec/minReadySeconds", "7")]);
        let mutations = fields.map(|(path, value)| {
            let expression = format!("[JSONPatch{{op: 'add', path: '{path}', value: {value}}}]");
            json!({"patchType": "JSONPatch", "jsonPatch": {"expression": expression}})
        });
        let spec = json!({
            "matchConstraints": {"resourceRules": [rule(operations, &["statefulsets"])]},
            "reinvocationPolicy": "Never", "failurePolicy": "Fail", "mutations": Vec::from_iter(mutations),
        });
        self.apply("v1beta1", "Mutating", spec, json!({"policyName": "test"}));
        self.wait_for_answer(|answer| answer == "7");
    }

    fn apply(&self, version: &str, type_: &str, policy: Value, binding: Value) {
        let items = [("Policy", policy), ("PolicyBinding", binding)].map(|(kind, spec)| {
            json!({
                "apiVersion": format!("admissionregistration.k8s.io/{version}"),
                "kind": format!("{type_}Admission{kind}"), "metadata": {"name": "test"}, "spec": spec,
            })
        });
        self.0.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string());
    }

    /// The answer to the probe is the error, or its `minReadySeconds`.
    fn wait_for_answer(&self, is_expected: impl Fn(&str) -> bool) {
        let create =
            ["create", "--dry-run=server", "--validate=false", "-f-", "-ojsonpath={.spec.minReadySeconds}"];
        eventually_blocking("the API server has loaded the policies", || {
            let output = self.0.run(&create, Some(PROBE));
            let answer = if output.status.success() { output.stdout } else { output.stderr };
            check(String::from_utf8(answer).unwrap(), |answer| is_expected(answer))
        });
    }
}

impl Drop for Policy<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.0.kubectl(&["delete", "validatingadmissionpolicies,mutatingadmissionpolicies", "--all"]);
            self.wait_for_answer(str::is_empty);
        }
    }
}

fn rule(operations: &[&str], resources: &[&str]) -> Value {
    json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": operations, "resources": resources})
}
