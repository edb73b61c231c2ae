//! `spec.commonMetadata` on an object. Pure.
//!
//! Secrets, ConfigMaps and volume claims are not written with server-side apply. So an annotation records the keys, and the operator
//! removes those that the spec no longer has.

use std::collections::BTreeMap;

use kube::api::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_api::v1alpha1::CommonMetadata;
use xxhash_rust::xxh3::xxh3_64;

const RECORD: &str = "synod.dev/common-metadata";

#[derive(Default, Serialize, Deserialize)]
struct Record {
    labels: Vec<String>,
    annotations: Vec<String>,
    /// Of the values as they were sent. Admission can change them.
    hash: String,
}

fn record(common: &CommonMetadata) -> Option<String> {
    let keys = |of: &BTreeMap<String, String>| of.keys().cloned().collect();
    (*common != CommonMetadata::default()).then(|| {
        let hash = format!("{:016x}", xxh3_64(json!(common).to_string().as_bytes()));
        json!(Record { labels: keys(&common.labels), annotations: keys(&common.annotations), hash })
            .to_string()
    })
}

/// Adds the labels and annotations that a new object does not have.
pub(super) fn add(metadata: &mut ObjectMeta, common: &CommonMetadata) {
    for (own, added) in
        [(&mut metadata.labels, &common.labels), (&mut metadata.annotations, &common.annotations)]
    {
        for (key, value) in added {
            own.get_or_insert_default().entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
}

/// As [`add`], as a merge patch. `None` if nothing is missing.
pub(super) fn additions(metadata: &ObjectMeta, common: &CommonMetadata) -> Option<Value> {
    let own = ObjectMeta {
        labels: metadata.labels.clone(),
        annotations: metadata.annotations.clone(),
        uid: metadata.uid.clone(),
        ..ObjectMeta::default()
    };
    let mut complete = own.clone();
    add(&mut complete, common);
    (complete != own).then(|| json!({"metadata": complete}))
}

/// As [`add`], for an object that [`patch`] updates later.
pub(super) fn add_recorded(metadata: &mut ObjectMeta, common: &CommonMetadata) {
    add(metadata, common);
    if let Some(record) = record(common) {
        metadata.annotations.get_or_insert_default().insert(RECORD.to_owned(), record);
    }
}

/// The merge patch that updates an object. `None` if it is up to date.
pub(super) fn patch(metadata: &ObjectMeta, common: &CommonMetadata) -> Option<Value> {
    let (before, after) = (metadata.annotations.as_ref().and_then(|it| it.get(RECORD)), record(common));
    if before == after.as_ref() {
        return None;
    }
    let before: Record = before.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let changes = |removed: Vec<String>, set: &BTreeMap<String, String>| {
        let mut changes: BTreeMap<_, _> = removed.into_iter().map(|key| (key, None)).collect();
        changes.extend(set.clone().into_iter().map(|(key, value)| (key, Some(value))));
        changes
    };
    let mut annotations = changes(before.annotations, &common.annotations);
    annotations.insert(RECORD.to_owned(), after);
    Some(json!({"metadata": {"labels": changes(before.labels, &common.labels), "annotations": annotations}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_removes_only_the_keys_that_the_spec_had() {
        let common = |labels| serde_json::from_value::<CommonMetadata>(json!({"labels": labels})).unwrap();
        let mut metadata =
            ObjectMeta { labels: Some([("own".into(), "1".into())].into()), ..Default::default() };
        assert_eq!(patch(&metadata, &CommonMetadata::default()), None);
        add_recorded(&mut metadata, &common(json!({"team": "a", "cost": "b"})));
        assert_eq!(patch(&metadata, &common(json!({"team": "a", "cost": "b"}))), None);
        let changed = patch(&metadata, &common(json!({"team": "c"}))).unwrap();
        assert_eq!(changed["metadata"]["labels"], json!({"team": "c", "cost": null}));
        let removed = patch(&metadata, &CommonMetadata::default()).unwrap();
        assert_eq!(removed["metadata"]["annotations"], json!({RECORD: null}));
    }
}
