//! Checks that every primitive type is complete: each layer has a file for it, and each shared file mentions it.

use std::fs;

use synod_testkit::sim::kinds::{modeled, profile};
use synod_types::PrimitiveKind;

use super::root;

const COMMANDS: &str = "src/proto/proto/synod/primitive/v1/command.proto";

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
    const SPEC: &str = "src/api/src/primitive/spec.rs";
    let mut mentions = vec![
        (COMMANDS, format!(" = {}01;", kind.number()), "an operation"),
        ("src/primitives/src/keys.rs", format!(" {kind}"), "the description of its stored keys"),
        (SPEC, format!("`{kind:?}`"), "the description of the field `kind`"),
        ("src/client/src/lib.rs", format!("[`{kind:?}`]"), "the overview"),
        ("src/client/examples/tour.rs", format!("group.{name}("), "a step"),
        ("tests/access/rules.rs", format!("\"synod.{name}.v1."), "the permissions of its methods"),
        ("README.md", format!(" [{kind}]("), "its name in the table of primitives"),
        (
            "docs/reference/operations.md",
            format!("\n### {kind}\n"),
            "a section, from `cargo xtask reference`",
        ),
    ];
    if read(COMMANDS).contains(&format!("CollectionOptions {name} = ")) {
        let variant = format!("OfType::{kind:?}(").replace("MultiMap", "Multimap");
        for path in ["src/primitives/src/options.rs", "src/testkit/src/sim/invariants/contents/mod.rs"] {
            mentions.push((path, variant.clone(), "its maximum length and default TTL"));
        }
    }
    if has_options(name) {
        let name = name.replace("multimap", "multi_map");
        mentions.push((SPEC, format!(", \"{kind:?}\")"), "the rule `options_are_of_kind`"));
        mentions.push((SPEC, format!("pub {name}: Option<"), "its options"));
        mentions.push(("src/operator/src/controller/options.rs", format!("spec.{name}"), "its options"));
    }
    mentions
}

fn has_options(name: &str) -> bool {
    read(COMMANDS).contains(&format!("Options {name} = "))
}

/// The parts that the profile of a type lacks. `contents` is the place for a model of its contents.
fn missing_in_profile(kind: PrimitiveKind, name: &str, contents: &str) -> Vec<&'static str> {
    let Some(model) = file(contents) else {
        let is_checked = kind == PrimitiveKind::Keyspace || modeled().any(|other| other == kind);
        return if is_checked { Vec::new() } else { vec!["`of_histories`"] };
    };
    let profile = profile(kind);
    // The simulator uses several streams with different options.
    let needs_options = has_options(name) && kind != PrimitiveKind::Stream;
    let has_own_options = profile.options.as_ref().and_then(|options| options.kind()) == Some(kind);
    let parts = [
        ("`checked_by`", !profile.has_contents_model()),
        ("`with_versions`", read(&model).contains("fn version_of(") && !profile.has_versions),
        ("`with_options`", needs_options && !has_own_options),
    ];
    parts.into_iter().filter_map(|(part, is_missing)| is_missing.then_some(part)).collect()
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

fn file(path: &str) -> Option<String> {
    ["", ".rs", "/mod.rs"].iter().map(|end| format!("{path}{end}")).find(|file| root().join(file).is_file())
}

fn exists(path: &str) -> bool {
    file(path).is_some()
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
        for part in missing_in_profile(kind, &name, &models[0]) {
            missing.push(format!("{kind}: {part} in its profile, see src/testkit/src/sim/kinds.rs"));
        }
        for (path, text, content) in mentions(kind, &name) {
            if !read(path).contains(&text) {
                missing.push(format!("{kind}: {text:?} in {path}: {content}"));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "add what is missing (docs/development.md explains how):\n{}",
        missing.join("\n")
    );
}
