//! Checks that every primitive type is complete: each layer has a file for it, and each shared file mentions it.

use std::fs;

use synod_testkit::linearizability::models::primitives::MODELED;
use synod_types::PrimitiveKind;

use super::root;

/// The places where a primitive type needs a file, and what the file contains. `{}` is the name of the type.
const LAYERS: [(&str, &str); 5] = [
    ("src/proto/proto/synod/{}/v1/{}.proto", "messages and service"),
    ("src/primitives/src/{}", "state machine"),
    ("src/node/src/service/unary/{}", "gRPC service"),
    ("src/client/src/primitives/{}", "client handle"),
    ("src/cli/src/commands/{}", "CLI command"),
];

/// The shared files that must mention a type although the compiler does not require it: the file, the text, and what it is.
fn mentions(kind: PrimitiveKind, name: &str) -> Vec<(&'static str, String, &'static str)> {
    const COMMANDS: &str = "src/proto/proto/synod/primitive/v1/command.proto";
    const SPEC: &str = "src/api/src/primitive/spec.rs";
    let mut mentions = vec![
        (COMMANDS, format!(" = {}01;", kind.number()), "an operation"),
        ("src/primitives/src/keys.rs", format!(" {kind}"), "the description of its stored keys"),
        (SPEC, format!("`{kind:?}`"), "the description of the field `kind`"),
        ("src/client/src/lib.rs", format!("[`{kind:?}`]"), "the overview"),
        ("src/client/examples/tour.rs", format!("group.{name}("), "a step"),
        ("tests/access/rules.rs", format!("\"synod.{name}.v1."), "the permissions of its methods"),
        ("README.md", format!(" `{kind}`"), "its name in the table of primitives"),
        ("src/primitives/REFERENCE.md", format!("\n### {kind}\n"), "a section, from `cargo xtask reference`"),
    ];
    if read(COMMANDS).contains(&format!("synod.{name}.v1.Options ")) {
        mentions.push((SPEC, format!("pub {name}: Option<"), "its options"));
        mentions.push(("src/operator/src/controller/options.rs", format!("spec.{name}"), "its options"));
    }
    mentions
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// The files of which one must check a type against a model.
fn models(kind: PrimitiveKind, name: &str) -> [String; 2] {
    let of_histories = match kind {
        // Its model is a recording of etcd.
        PrimitiveKind::Keyspace => "tests/etcd/differential".to_owned(),
        PrimitiveKind::Bloom | PrimitiveKind::CountMin | PrimitiveKind::TDigest => {
            "src/testkit/src/linearizability/models/sketch".to_owned()
        }
        _ => format!("src/testkit/src/linearizability/models/{name}"),
    };
    [format!("src/testkit/src/sim/invariants/contents/{name}"), of_histories]
}

fn exists(path: &str) -> bool {
    ["", ".rs", "/mod.rs"].iter().any(|end| root().join(format!("{path}{end}")).is_file())
}

#[test]
fn every_primitive_type_is_complete() {
    let mut missing = Vec::new();
    for kind in PrimitiveKind::ALL {
        let name = kind.as_str().replace('-', "_");
        for (place, content) in LAYERS {
            let path = place.replace("{}", &name);
            if !exists(&path) {
                missing.push(format!("{kind}: {content} in {path}"));
            }
        }
        let models = models(kind, &name);
        if !models.iter().any(|path| exists(path)) {
            missing.push(format!("{kind}: a model in {}", models.join(" or ")));
        }
        if exists(&models[0]) {
            let list = "src/testkit/src/sim/invariants/contents/mod.rs";
            if !read(list).contains(&format!("PrimitiveKind::{kind:?} =>")) {
                missing.push(format!("{kind}: its model in `model_of` in {list}"));
            }
        } else if kind != PrimitiveKind::Keyspace && !MODELED.contains(&kind) {
            missing.push(format!("{kind}: an entry in `MODELED`, if it has a model for linearizability"));
        }
        for (path, text, content) in mentions(kind, &name) {
            if !read(path).contains(&text) {
                missing.push(format!("{kind}: {text:?} in {path}: {content}"));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "add what is missing (src/primitives/README.md explains how):\n{}",
        missing.join("\n")
    );
}
