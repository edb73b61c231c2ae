//! Parses the YAML of a group or primitive.
//!
//! Guarantee: an accepted object can be serialized and parsed again with the same result. Errors contain a position and
//! a reason.

use synod_api::v1alpha1::manifest::{Object, read};

/// Whether the bytes contain only valid objects.
pub fn run(bytes: &[u8]) -> bool {
    let found = match read("input", bytes) {
        Ok(found) => found,
        Err(error) => {
            assert!(!error.problems().is_empty());
            assert!(!error.to_string().is_empty());
            return false;
        }
    };
    for manifest in &found {
        let written = match &manifest.object {
            Object::PartitionGroup(group) => serde_json::to_vec(group),
            Object::Primitive(primitive) => serde_json::to_vec(primitive),
            Object::GroupClient(client) => serde_json::to_vec(client),
            other => unreachable!("{other:?}"),
        };
        let again = read("again", &written.unwrap()).unwrap();
        assert_eq!(again.len(), 1);
        assert_eq!(again[0].object, manifest.object);
    }
    !found.is_empty()
}

/// The sample manifests.
pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        include_bytes!("../../../../config/samples/partitiongroup.yaml").to_vec(),
        include_bytes!("../../../../config/samples/primitive.yaml").to_vec(),
    ]
}
