//! The web console of the operator, with the tokens and RBAC of a real API server.

use serde_json::Value;
use synod_harness::eventually_blocking;
use synod_harness::http::Request;

use crate::control_plane::ControlPlane;

const PAGE: &str = include_str!("../../../docs/monitoring.md");
const SAMPLE: &str = include_str!("../../../config/samples/partitiongroup.yaml");

#[test]
fn documented_token_shows_groups_but_no_data() {
    let plane = ControlPlane::from_pool();
    plane.apply(SAMPLE);
    let [port] = plane.free_ports();
    let address = format!("127.0.0.1:{port}");
    let _operator = plane.start_operator_with("only", &["--console-listen", &address]);
    let commands = PAGE.lines().filter(|line| line.starts_with("kubectl create "));
    let outputs: Vec<_> = commands.map(|command| plane.shell(command).unwrap()).collect();
    let token = outputs.last().unwrap().trim();
    let get = |route: &str, token: &str| {
        let request = Request::new("GET", &address, &format!("/api/{route}"));
        let response = request.header("authorization", &format!("Bearer {token}")).send_blocking();
        response
            .map_or((0, Value::Null), |it| (it.status, serde_json::from_str(&it.body).unwrap_or_default()))
    };

    let sample = "namespace=default&group=sample";
    eventually_blocking("the console lists the group", || {
        get("groups", token).1["groups"][0]["name"] == "sample"
    });
    eventually_blocking("the group has conditions", || {
        get(&format!("group?{sample}"), token).1["status"]["conditions"][0].is_object()
    });
    // The controller service knows the group only when its status has the CA certificate.
    let read = || get(&format!("read/counter?{sample}&name=hits"), token);
    eventually_blocking("the controller service has the group", || read().0 != 404);
    let (status, body) = read();
    assert!(status == 403 && body.to_string().contains("partitiongroups.synod.dev/data"), "{status} {body}");
    // Tokens for the API server have another audience.
    let of_api_server = plane.kubectl(&["create", "token", "console"]);
    for invalid in ["", of_api_server.trim()] {
        assert_eq!(get("groups", invalid).0, 401);
    }
}
