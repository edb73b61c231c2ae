//! Limits and the version of a running group.

use serde_json::json;

use crate::SMALL;
use crate::kubectl::{Namespace, wait_until};

const GROUP: &str = "partitiongroup/small";

#[test]
fn limits_change_without_restarts_and_the_status_has_the_version() {
    let namespace = Namespace::new("settings");
    namespace.apply(&format!("{SMALL}  limits: {{valueBytes: 1024}}\n"));
    namespace.wait_ready("small");
    assert_eq!(namespace.get(GROUP)["status"]["version"], env!("CARGO_PKG_VERSION"));
    let pods = || {
        let output =
            "--output=jsonpath={.items[*].metadata.uid} {.items[*].status.containerStatuses[0].restartCount}";
        namespace.kubectl(&["get", "pods", output])
    };
    let before = pods();

    for (limits, error) in [
        (json!({"requestBytes": 6_291_457}), "less than or equal to 6291456"),
        (json!({"requestBytes": 65_536, "valueBytes": 65_536}), "increase requestBytes to at least 70656"),
    ] {
        let patch = json!({"spec": {"limits": limits}}).to_string();
        let (patched, text) =
            namespace.try_kubectl(&["patch", GROUP, "--type=merge", "--patch", &patch], None);
        assert!(!patched && text.contains(error), "{patch}: {text}");
    }

    let value = "v".repeat(2_000);
    let put = || namespace.try_synod(&["map", "put", "large", "key", &value]);
    let (stored, output) = put();
    assert!(!stored && output.contains("1024"), "{output}");
    // Replicas must accept the largest request size that the API server accepts.
    namespace.patch(GROUP, &json!({"spec": {"limits": {"requestBytes": 6_291_456, "valueBytes": 2_000}}}));
    let took = wait_until("the new limit", || {
        let (stored, output) = put();
        if stored { Ok(()) } else { Err(output) }
    });
    println!("the new limit applies after {:.1} s", took.as_secs_f64());
    namespace.wait_ready("small");
    assert_eq!(pods(), before, "no replica must restart");
}
