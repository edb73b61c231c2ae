//! The metadata with which an Atomix gateway names its group, so that the data of a group is never copied to itself.

use tonic::metadata::{Binary, MetadataMap, MetadataValue};

/// The metadata with which a gateway responds when a client opens a primitive with data.
const HEADER: &str = "synod-source-bin";

/// The names have no control characters.
fn value(group: &str, application: &str) -> MetadataValue<Binary> {
    MetadataValue::from_bytes(format!("{group}\n{application}").as_bytes())
}

/// Adds the source of the data to the metadata of a response.
pub fn insert(metadata: &mut MetadataMap, group: &str, application: &str) {
    metadata.insert_bin(HEADER, value(group, application));
}

/// Whether the metadata of a response names this group and application.
pub fn matches(metadata: &MetadataMap, group: &str, application: &str) -> bool {
    metadata.get_bin(HEADER).and_then(|found| found.to_bytes().ok())
        == value(group, application).to_bytes().ok()
}
