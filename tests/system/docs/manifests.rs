//! The YAML blocks of the pages are valid. Those of Synod's resources pass the validation of `synod dev`.

use serde::Deserialize as _;
use serde_yaml::Value;
use synod_tests::manual::pages::{self, assert_none};

/// Completes a block that has only the `spec` of a group.
const GROUP: &str = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: sample}\n";

fn check(block: &str) -> anyhow::Result<()> {
    let block = if block.starts_with("spec:") { format!("{GROUP}{block}") } else { block.to_owned() };
    for document in serde_yaml::Deserializer::from_str(&block) {
        let document = Value::deserialize(document)?;
        if document["apiVersion"].as_str().is_some_and(|version| version.starts_with("synod.dev/")) {
            synod_api::v1alpha1::manifest::read("block", serde_yaml::to_string(&document)?.as_bytes())?;
        }
    }
    Ok(())
}

#[test]
fn manifests_of_the_pages_are_valid() {
    let mut problems = Vec::new();
    for page in pages::all() {
        let errors = page.blocks("yaml").filter_map(|block| check(block).err());
        problems.extend(errors.map(|error| format!("{}: {error}", page.name)));
    }
    assert_none(&problems);
}

#[test]
fn unknown_fields_and_invalid_yaml_are_found() {
    check("spec:\n  partitions: 1\n").unwrap();
    assert!(check("spec:\n  partitions: 1\n  replica: 3\n").unwrap_err().to_string().contains("replica"));
    assert!(check("kind: [Pod\n").is_err());
}
