//! A group stops for a while, and continues with its data.

use std::time::Instant;

use serde_json::json;

use crate::SMALL;
use crate::kubectl::{Namespace, condition, members, wait_until};

const GROUP: &str = "partitiongroup/small";

#[test]
fn hibernated_group_has_no_pods_tells_its_clients_and_resumes_with_its_data() {
    let namespace = Namespace::new("hibernation");
    namespace.apply(&SMALL.replace("whenDeleted: Retain", "whenScaled: Delete"));
    namespace.wait_ready("small");
    namespace.synod(&["map", "put", "users", "alice", "42"]);
    let ids = || Vec::from_iter(members(&namespace.get(GROUP), 0).into_iter().map(|(id, _)| id));
    let before = ids();

    namespace.patch(GROUP, &json!({"spec": {"hibernated": true}}));
    namespace.kubectl(&["wait", "--for=condition=Hibernated", GROUP, "--timeout=180s"]);
    assert_eq!(namespace.names("pods"), [""; 0]);
    assert_eq!(condition(&namespace.get(GROUP), "Ready").1, "Hibernated");
    let (is_read, error) = namespace.try_synod(&["map", "get", "users", "alice", "--timeout=3s"]);
    assert!(!is_read && error.contains("the group is hibernated"), "{error}");
    assert!(error.contains("hint: start the group"), "{error}");
    let (_, status) = namespace.try_synod(&["status"]);
    assert!(status.contains("the group is hibernated"), "{status}");

    namespace.patch(GROUP, &json!({"spec": {"hibernated": false}}));
    let resumed = Instant::now();
    wait_until("the group serves", || {
        match namespace.try_synod(&["map", "get", "users", "alice", "--timeout=2s"]) {
            (true, value) if value.trim() == "42" => Ok(()),
            (_, output) => Err(output),
        }
    });
    println!("figure: a hibernated group served after {:.1?}", resumed.elapsed());
    namespace.wait_ready("small");
    assert_eq!(ids(), before);
}
