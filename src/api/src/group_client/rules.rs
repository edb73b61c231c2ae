//! The CEL rules of a `GroupClient`. `testdata/group_client_rules.yaml` has test cases for each.

use kube::core::Rule;

use crate::rule::{rule, rule_with};

pub(super) fn name_is_a_label() -> Rule {
    rule(
        "size(self.metadata.name) <= 63 && !self.metadata.name.contains('.')",
        "invalid name of a GroupClient: use at most 63 characters, and no dots",
    )
}

pub(super) fn group_is_immutable() -> Rule {
    rule_with(
        "self == oldSelf",
        "the group cannot be changed: leave it at %s, or create another GroupClient",
        &["oldSelf"],
    )
}

pub(super) fn has_access() -> Rule {
    rule(
        "has(self.spec.access) || (has(self.spec.applications) && size(self.spec.applications) > 0)",
        "the client has no permission: set access for all applications, or list applications",
    )
    .field_path(".spec.access")
}

pub(super) fn secret_name_is_valid() -> Rule {
    rule(
        "self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?([.][a-z0-9]([a-z0-9-]*[a-z0-9])?)*$')",
        "invalid name of a Secret: use lowercase letters, digits, dashes and dots, and no dash or dot at either end",
    )
}

/// Compares the effective names: setting `spec.secretName` to `metadata.name` is not a change.
pub(super) fn secret_name_is_immutable() -> Rule {
    let name = |it: &str| format!("(has({it}.spec.secretName) ? {it}.spec.secretName : {it}.metadata.name)");
    rule(
        format!("{} == {}", name("self"), name("oldSelf")),
        "the name of the Secret cannot be changed: leave it as it was, or delete the GroupClient and create it again",
    )
    .field_path(".spec.secretName")
}
