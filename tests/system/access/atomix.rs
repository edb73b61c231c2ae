//! The RPCs of Atomix. Its protocols have no authentication, so everyone who can reach their ports can call them.
//!
//! Before you add an RPC here, check that it is safe without a permission.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use synod_node::ClientAccess;

use super::{Outcome, call, start_node};

/// The open RPCs for clients of 2019: the first service on a port of the operator, the others on ports of nodes.
const OPEN_2019: &[(&str, &str)] = &[
    ("atomix.controller.ControllerService", "CreatePartitionGroup DeletePartitionGroup GetPartitionGroups"),
    ("atomix.counter.CounterService", "Create Close Set Get Increment Decrement CheckAndSet"),
    (
        "atomix.election.LeaderElectionService",
        "Create KeepAlive Close Enter Withdraw Anoint Promote Evict GetLeadership Events",
    ),
    ("atomix.lock.LockService", "Create KeepAlive Close Lock Unlock IsLocked"),
    ("atomix.log.LogService", "Produce Consume"),
    (
        "atomix.map.MapService",
        "Create KeepAlive Close Size Exists Put Replace Get Remove Clear Events Entries",
    ),
    ("atomix.set.SetService", "Create KeepAlive Close Size Contains Add Remove Clear Listen Iterate"),
    ("atomix.value.ValueService", "Create KeepAlive Close Set Get CheckAndSet Event"),
];

/// The open RPCs of `synod atomix`. It calls the group with its own permissions.
const OPEN_V4: &[(&str, &str)] = &[
    ("atomix.runtime.counter.v1.Counters", "Create Close"),
    ("atomix.runtime.counter.v1.Counter", "Create Close Set Update Get Increment Decrement"),
    ("atomix.runtime.countermap.v1.CounterMaps", "Create Close"),
    (
        "atomix.runtime.countermap.v1.CounterMap",
        "Create Close Size Set Insert Update Increment Decrement Get Remove Clear Lock Unlock Events Entries",
    ),
    ("atomix.runtime.election.v1.LeaderElections", "Create Close"),
    (
        "atomix.runtime.election.v1.LeaderElection",
        "Create Close Enter Withdraw Anoint Promote Demote Evict GetTerm Watch",
    ),
    ("atomix.runtime.indexedmap.v1.IndexedMaps", "Create Close"),
    (
        "atomix.runtime.indexedmap.v1.IndexedMap",
        "Create Close Size Append Update Get FirstEntry LastEntry PrevEntry NextEntry Remove Clear Events Entries",
    ),
    ("atomix.runtime.list.v1.Lists", "Create Close"),
    ("atomix.runtime.list.v1.List", "Create Close Size Append Insert Get Set Remove Clear Events Items"),
    ("atomix.runtime.lock.v1.Locks", "Create Close"),
    ("atomix.runtime.lock.v1.Lock", "Create Close Lock Unlock GetLock"),
    ("atomix.runtime.map.v1.Maps", "Create Close"),
    (
        "atomix.runtime.map.v1.Map",
        "Create Close Size Put Insert Update Get Remove Clear Lock Unlock Events Entries Commit",
    ),
    ("atomix.runtime.multimap.v1.MultiMaps", "Create Close"),
    (
        "atomix.runtime.multimap.v1.MultiMap",
        "Create Close Size Put PutAll PutEntries Replace Contains Get Remove RemoveAll RemoveEntries Clear Events Entries",
    ),
    ("atomix.runtime.v1.Runtime", "Program Connect Configure Disconnect"),
    ("atomix.runtime.set.v1.Sets", "Create Close"),
    ("atomix.runtime.set.v1.Set", "Create Close Size Contains Add Remove Clear Events Elements"),
    ("atomix.runtime.topic.v1.Topics", "Create Close"),
    ("atomix.runtime.topic.v1.Topic", "Create Close Publish Subscribe"),
    ("atomix.runtime.value.v1.Values", "Create Close"),
    ("atomix.runtime.value.v1.Value", "Create Close Set Insert Update Get Delete Watch Events"),
];

fn paths(rules: &[(&str, &str)]) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for (service, methods) in rules {
        paths.extend(methods.split(' ').map(|method| format!("/{service}/{method}")));
    }
    paths
}

/// The entries of a directory of `.proto` files.
fn entries(directory: &str) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../src/proto/proto").join(directory);
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// The RPCs in the files of a directory. The program contains no descriptors for them.
fn declared(directory: &str) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for file in entries(directory) {
        let text = fs::read_to_string(file).unwrap();
        let (mut package, mut service) = ("", "");
        for line in text.lines() {
            let mut words = line.trim_start().split([' ', '(', ';']);
            match (words.next(), words.next()) {
                (Some("package"), Some(name)) => package = name,
                (Some("service"), Some(name)) => service = name,
                (Some("rpc"), Some(name)) => {
                    paths.insert(format!("/{package}.{service}/{name}"));
                }
                _ => {}
            }
        }
    }
    paths
}

#[test]
fn every_protocol_and_every_rpc_of_atomix_has_a_rule() {
    let protocols = entries("");
    let protocols: BTreeSet<_> = protocols.iter().filter_map(|path| path.file_name()?.to_str()).collect();
    let ruled = BTreeSet::from(["atomix_2019", "atomix_v4", "etcd", "synod"]);
    assert_eq!(
        protocols, ruled,
        "list the RPCs of a new protocol in a test, with the callers that can use them"
    );
    for (directory, rules) in [("atomix_2019", OPEN_2019), ("atomix_v4", OPEN_V4)] {
        assert_eq!(declared(directory), paths(rules), "add new RPCs to tests/system/access/atomix.rs");
    }
}

#[tokio::test]
async fn client_port_does_not_serve_atomix() {
    // With restricted access, the port also denies calls of RPCs that it does not have.
    let group = start_node(ClientAccess::Open).await;
    let channel = group.ca().connect(group.ports[&0].client, None).await.ok();
    for path in paths(OPEN_2019).into_iter().chain(paths(OPEN_V4)) {
        assert_eq!(call(channel.as_ref(), &path, None).await, Outcome::Missing, "{path}");
    }
}
