//! How much a group with the default settings accepts: its limits, the largest requests, and the space that an entry takes.

use serde_json::Value;
use synod_client::admin::Admin;
use synod_tests::interface::{Interface, last_release, lines};

use super::group::Group;

/// No probe succeeds with this number.
const EXCESSIVE: u64 = 8 << 20;

/// The number of entries whose space is measured.
const ENTRIES: u64 = 100;

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn capacities_of_the_last_release_exist() {
    let (group, mut interface) = (Group::start().await, Interface::default());
    add_default_limits(&group, &mut interface).await;
    add_entry_sizes(&group, &mut interface).await;
    let last = std::fs::read_to_string(last_release().join("capacities.txt")).unwrap();
    let last = Interface::parse(&last);
    for (name, probe) in lines(include_str!("probes.txt")).map(|line| line.split_once(": ").unwrap()) {
        let known = last.0.get(name).and_then(|facts| facts.first()?.strip_prefix("maximum=")?.parse().ok());
        interface.add(name, [format!("maximum={}", largest(&group, probe, known.unwrap_or(1)).await)]);
    }
    interface.check("capacities");
}

async fn add_default_limits(group: &Group, interface: &mut Interface) {
    let admin = Admin::new(&format!("http://127.0.0.1:{}", group.admin_port())).unwrap();
    // The debug form has every field, also one that is added later.
    let limits = format!("{:#?}", admin.status().await.unwrap().replicas[0].limits.unwrap());
    for (name, value) in limits.lines().filter_map(|line| line.trim_matches([' ', ',']).split_once(": ")) {
        interface.add(format!("default of {name}"), [format!("maximum={value}")]);
    }
}

/// If an entry needs more bytes, fewer entries fit under the same limit.
async fn add_entry_sizes(group: &Group, interface: &mut Interface) {
    for kind in ["map", "set", "hash", "multimap", "list", "indexed-map", "keyspace", "queue", "stream"] {
        let entry = r#"{"key":"key-&","element":"key-&","field":"f","subject":"orders.eu","value":"value"}"#;
        let import = format!("seq {ENTRIES} | sed 's/.*/{entry}/' | synod {kind} import sized-{kind} >&2");
        let script = format!("{import} && synod primitive get {kind} sized-{kind}");
        let output = group.shell(&script).output().await.unwrap();
        assert!(output.status.success(), "{kind}: {output:?}");
        let bytes = serde_json::from_slice::<Value>(&output.stdout).unwrap()["bytes"].as_u64().unwrap();
        interface.add(format!("space for an entry of type {kind}"), [format!("minimum={}", bytes / ENTRIES)]);
    }
}

/// The largest number with which a probe succeeds. If that is `guess`, two runs find it.
async fn largest(group: &Group, probe: &str, guess: u64) -> u64 {
    let script = format!("text() {{ head -c $N /dev/zero | tr '\\0' a; }}; numbers() {{ seq $N; }}; {probe}");
    let (mut accepted, mut rejected, mut next) = (0, EXCESSIVE, guess);
    while accepted + 1 < rejected {
        let output = group.shell(&script).env("N", next.to_string()).output().await.unwrap();
        if output.status.success() {
            accepted = next;
        } else {
            assert!(next > 1, "{probe}: {output:?}");
            rejected = next;
        }
        next = if accepted == guess { guess + 1 } else { accepted.midpoint(rejected).min(16 * next) };
    }
    accepted
}
