//! Sizes in bytes, which a manifest gives as an integer or with a unit: `1048576`, `1Mi`, `1.5GiB`, `100MB`.
//!
//! Every integer of a spec whose name ends in `Bytes` is a size: [`allow_units`] changes its schema. Its field must use
//! [`deserialize`] or [`optional`], which a test checks.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{JSONSchemaProps, ValidationRule};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::quantity::{Quantity, shown};
use crate::validation::{described, quoted};

/// The sizes that [`parse`] accepts. It has no `m`, which means a thousandth in Kubernetes.
pub(crate) const PATTERN: &str = "^[0-9]{1,13}([.][0-9]{1,3})?( ?([KMGT]iB?|[kMGT]B?|KB|B))?$";

/// What to write instead of an invalid size.
pub(crate) const ADVICE: &str =
    "use a number of bytes, or a number with a unit, for example 64Ki, 100MB or 1.5GiB";

/// The bytes of a size, rounded down.
pub(crate) fn parse(text: &str) -> Option<u64> {
    Quantity::of(text).manifest_bytes()
}

/// The CEL expression that converts a size with a unit to a quantity of Kubernetes.
pub(crate) fn cel_quantity(text: &str) -> String {
    format!("quantity({text}.replace(' ', '').replace('KB', 'k').replace('B', ''))")
}

/// The CEL expression for the bytes of a size. Only an integer differs from its text: the evaluator of `synod dev` has no
/// function `type`.
pub(crate) fn cel_bytes(size: &str) -> String {
    format!("({size} != string({size}) ? int({size}) : int({}.asApproximateFloat()))", cel_quantity(size))
}

/// Lets all sizes in a schema have a unit. The bounds of the integer also apply to a text, through a rule.
pub(crate) fn allow_units(schema: &mut JSONSchemaProps) {
    for (name, field) in schema.properties.iter_mut().flatten() {
        let is_size = name.ends_with("Bytes") && field.type_.as_deref() == Some("integer");
        let Some((min, max)) = field.minimum.zip(field.maximum).filter(|_| is_size) else {
            allow_units(field);
            continue;
        };
        (field.type_, field.format) = (None, None);
        field.x_kubernetes_int_or_string = Some(true);
        field.pattern = Some(PATTERN.to_owned());
        field
            .description
            .get_or_insert_default()
            .push_str(" Can have a unit, for example `64Ki` or `100MB`.");
        let bytes = format!("{}.asApproximateFloat()", cel_quantity("self"));
        field.x_kubernetes_validations.get_or_insert_default().push(ValidationRule {
            rule: format!("self != string(self) || [{bytes}].all(n, n >= {min:.1} && n <= {max:.1})"),
            message: Some(format!(
                "the size is out of range: use {} to {}",
                shown(min as u128),
                shown(max as u128)
            )),
            ..ValidationRule::default()
        });
    }
}

fn of_value(value: &Value) -> Result<u64, String> {
    match value {
        Value::String(text) => {
            parse(text).ok_or_else(|| format!("{} is not a valid size: {ADVICE}", quoted(text)))
        }
        other => other.as_u64().ok_or_else(|| format!("invalid type: {}: {ADVICE}", described(other))),
    }
}

/// Deserializes a size.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    of_value(&Value::deserialize(from)?).map_err(D::Error::custom)
}

/// Deserializes a size that can be `null`.
pub(crate) fn optional<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    Option::<Value>::deserialize(from)?.as_ref().map(of_value).transpose().map_err(D::Error::custom)
}

/// Deserializes a size that is passed on to Kubernetes, which has no units with `B`.
pub(crate) fn quantity<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(String::deserialize(from)?.replace(' ', "").replace("KB", "k").replace('B', ""))
}

#[cfg(test)]
mod tests {
    use kube_cel::{Validator, compile_schema};
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn parse_converts_units() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4_096),
            ("512B", 512),
            ("64Ki", 65_536),
            ("64KB", 64_000),
            ("64k", 64_000),
            ("100 MB", 100_000_000),
            ("100M", 100_000_000),
            ("1.5GiB", 3 << 29),
            ("1.1Ki", 1_126),
            ("1Ti", 1 << 40),
            ("9999999999999Ti", u64::MAX),
        ] {
            assert_eq!(parse(text), Some(bytes), "{text}");
        }
        for text in ["", "Gi", "100m", "1Gb", "1,5Gi", "1.Gi", ".5Gi", "1.2.3", "-1Gi", "1Gi ", "1 ", "1e3"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn parse_agrees_with_the_pattern_and_the_rules(text in "[0-9]{0,4}([.][0-9]{0,4})? ?[kKMGm]?i?[Bb]?") {
            let rule = match parse(&text) {
                Some(bytes) => format!("self.a.matches('{PATTERN}') && {} - {bytes} in [-1, 0]", cel_bytes("self.a")),
                None => format!("!self.a.matches('{PATTERN}')"),
            };
            let schema = compile_schema(&json!({"type": "object", "x-kubernetes-validations": [{"rule": rule}]}));
            let checked = Validator::new().validate_compiled(&schema, &json!({"a": text}), None);
            prop_assert!(checked.is_ok(), "{checked:?}");
        }
    }
}
