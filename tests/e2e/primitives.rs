//! Several objects that declare one primitive.

use serde_json::json;

use crate::SINGLE;
use crate::kubectl::{Namespace, is_ready};

#[test]
fn bug_retain_of_the_younger_object_keeps_the_data() {
    let namespace = Namespace::new("retain");
    namespace.apply(SINGLE);
    namespace.wait_ready("single");
    for name in ["first", "second"] {
        namespace.apply(&format!(
            "
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata: {{name: {name}}}
spec: {{group: single, kind: Map, name: users, deletionPolicy: Delete}}
"
        ));
        namespace.wait(&format!("primitive/{name}"), is_ready);
    }
    namespace.synod(&["map", "put", "users", "alice", "42"]);

    namespace.patch("primitive/second", &json!({"spec": {"deletionPolicy": "Retain"}}));
    namespace.kubectl(&["delete", "primitive/second", "primitive/first", "--timeout=120s"]);
    assert_eq!(namespace.synod(&["map", "get", "users", "alice"]).trim(), "42");
}
