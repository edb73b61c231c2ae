//! The CEL rules of a `Primitive`. `testdata/primitive_rules.yaml` has test cases for each.

use kube::core::Rule;

use crate::names::{GROUP_NAME_PATTERN, PRIMITIVE_NAME_BYTES_MAX};
use crate::rule::{rule, rule_with};

pub(crate) fn group_name_is_valid() -> Rule {
    rule_with(
        format!("self.matches('{GROUP_NAME_PATTERN}')"),
        "\"%s\" is not a valid name of a PartitionGroup: use lowercase letters, digits and dashes, start with a \
         letter, and end with a letter or digit",
        &["self"],
    )
}

pub(super) fn group_is_immutable() -> Rule {
    rule_with(
        "self == oldSelf",
        "the group cannot be changed: leave it at %s, or create another Primitive",
        &["oldSelf"],
    )
}

pub(super) fn kind_is_immutable() -> Rule {
    rule_with(
        "self == oldSelf",
        "the kind cannot be changed: leave it at %s, or create another Primitive",
        &["oldSelf"],
    )
}

pub(super) fn application_is_immutable() -> Rule {
    rule_with(
        "self == oldSelf",
        "the application cannot be changed: leave it at %s, or create another Primitive",
        &["oldSelf"],
    )
}

/// Compares the effective names: setting `spec.name` to `metadata.name` is not a change.
pub(super) fn name_is_immutable() -> Rule {
    let name =
        |object: &str| format!("(has({object}.spec.name) ? {object}.spec.name : {object}.metadata.name)");
    rule(
        format!("{} == {}", name("self"), name("oldSelf")),
        "the name cannot be changed: leave it as it was, or create another Primitive",
    )
    .field_path(".spec.name")
}

/// The options in `field` are allowed only for one kind.
pub(super) fn options_are_of_kind(field: &str, kind: &str) -> Rule {
    rule_with(
        format!("!has(self.spec.{field}) || self.spec.kind == '{kind}'"),
        &format!("a %s has no {field} options: remove them"),
        &["self.spec.kind"],
    )
    .field_path(format!(".spec.{field}"))
}

pub(crate) fn length_in_bytes_is_valid() -> Rule {
    rule_with(
        format!("size(bytes(self)) <= {PRIMITIVE_NAME_BYTES_MAX}"),
        &format!("too long: use at most {PRIMITIVE_NAME_BYTES_MAX} bytes instead of %d"),
        &["size(bytes(self))"],
    )
}

pub(crate) fn has_no_control_characters() -> Rule {
    rule(r"self.matches(r'^\P{Cc}*$')", "control characters are not allowed: remove them")
}
