//! Comparison of a live object with the desired one.
//!
//! The API server fills in defaults and normalizes quantities. So a live object matches if it has every desired field
//! with an equal value, and lists have equal lengths. This does not detect fields that are no longer desired: `apply`
//! compares the hash of the last applied object for that.

use serde_json::Value;
use synod_api::Quantity;

/// Whether `live` has every field of `desired`. A desired `null`, empty object or empty list matches a missing field.
pub(super) fn contains(live: &Value, desired: &Value) -> bool {
    match (live, desired) {
        (_, Value::Null) => true,
        (Value::Object(live), Value::Object(desired)) => {
            desired.iter().all(|(key, desired)| match live.get(key) {
                Some(live) => contains(live, desired),
                None => is_empty(desired),
            })
        }
        (Value::Array(live), Value::Array(desired)) => {
            live.len() == desired.len()
                && live.iter().zip(desired).all(|(live, desired)| contains(live, desired))
        }
        (Value::String(live), Value::String(desired)) => live == desired || same_quantity(live, desired),
        (live, desired) => live == desired,
    }
}

fn is_empty(desired: &Value) -> bool {
    match desired {
        Value::Null => true,
        Value::Object(fields) => fields.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
}

/// Whether two strings are the same quantity, for example "0.5" and "500m".
fn same_quantity(a: &str, b: &str) -> bool {
    matches!((thousandths(a), thousandths(b)), (Some(a), Some(b)) if a == b)
}

/// Parses a Kubernetes quantity into thousandths. Returns `None` for other text, exponents and finer quantities.
pub(super) fn thousandths(text: &str) -> Option<u128> {
    Quantity::of(text).thousandths()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn contains_ignores_defaults_and_quantity_notation() {
        let live = json!({
            "spec": {"ports": [{"port": 1, "protocol": "TCP"}], "type": "ClusterIP"},
            "resources": {"cpu": "100m", "memory": "1Gi"},
        });
        for desired in [
            json!({}),
            json!({"spec": {"ports": [{"port": 1}]}}),
            json!({"resources": {"cpu": "0.1", "memory": "1024Mi"}}),
            json!({"labels": {}, "selector": null, "items": []}),
        ] {
            assert!(contains(&live, &desired), "{desired}");
        }
    }

    #[test]
    fn contains_detects_missing_and_changed_values() {
        let live = json!({"ports": [{"port": 1}, {"port": 2}], "cpu": "100m", "on": true});
        for desired in [
            json!({"ports": [{"port": 1}]}),
            json!({"ports": [{"port": 2}, {"port": 1}]}),
            json!({"cpu": "101m"}),
            json!({"cpu": "lots"}),
            json!({"on": false}),
            json!({"name": "x"}),
        ] {
            assert!(!contains(&live, &desired), "{desired}");
        }
    }

    #[test]
    fn thousandths_parses_kubernetes_quantities() {
        assert_eq!(thousandths("1"), Some(1_000));
        assert_eq!(thousandths("1.5"), Some(1_500));
        assert_eq!(thousandths("250m"), Some(250));
        assert_eq!(thousandths("1.5Gi"), thousandths("1536Mi"));
        assert_eq!(thousandths("2M"), Some(2_000_000_000));
        for none in ["", "m", "Gi", "-1", "1e3", "x", "1.2345"] {
            assert_eq!(thousandths(none), None, "{none}");
        }
        assert!(!same_quantity("a", "b"));
    }
}
