//! The Rust client has every operation of every type. The tests of the SDKs check the same against `src/sdk/omitted.txt`.

use std::collections::BTreeSet;
use std::path::Path;

use super::files_below;

/// The users of a keyspace are those of the etcd gateway, whose clients manage them.
const OMITTED: [&str; 6] = [
    "KeyspaceChangeUsers",
    "KeyspaceCheckIdentity",
    "KeyspaceGetCredentials",
    "KeyspaceGetRole",
    "KeyspaceGetUser",
    "KeyspaceListUsers",
];

#[test]
fn rust_client_uses_every_operation() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../src");
    let files = ["client/src", "transactions/src"].into_iter().flat_map(|dir| files_below(&root.join(dir)));
    let files = files.filter(|path| !path.strip_prefix(&root).unwrap().to_string_lossy().contains("tests"));
    let sources: String = files.map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let words = BTreeSet::from_iter(sources.split(|c: char| !c.is_alphanumeric()));
    let commands =
        std::fs::read_to_string(root.join("proto/proto/synod/primitive/v1/command.proto")).unwrap();
    // The operations of the types have the numbers from 100.
    let fields = commands.lines().filter_map(|line| line.split_once(" = "));
    let fields =
        fields.filter(|it| it.1.trim_end_matches(';').parse().is_ok_and(|number: u32| number >= 100));
    let capitalized = |word: &str| word[..1].to_uppercase() + &word[1..];
    let names = fields.filter_map(|(field, _)| field.rsplit(' ').next());
    let operations =
        BTreeSet::from_iter(names.map(|name| name.split('_').map(capitalized).collect::<String>()));
    assert!(operations.contains("MapPut"), "{operations:?}");
    assert_eq!(Vec::from_iter(operations.iter().filter(|name| !words.contains(name.as_str()))), OMITTED);
}
