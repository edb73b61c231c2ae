//! The answers of the API server to writes that it has not stored as they were sent.
//!
//! The API server drops empty values, admission changes values, and other writers add items to lists. Such an object is
//! applied as long as it equals the answer. An operator that has no answer yet repeats the write once.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use kube::{Resource, ResourceExt as _};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

/// An answer that was not used for this time belongs to a deleted object.
const LIFETIME: Duration = Duration::from_secs(3_600);

/// By the UID of the object: the hash of the request and the answer, and its last use.
#[derive(Debug, Default)]
pub(crate) struct Answers(Mutex<HashMap<String, (u64, Instant)>>);

impl Answers {
    /// Whether an object still equals the answer to this request.
    pub(crate) fn is_answer_to(&self, request: &impl Serialize, live: &(impl Resource + Serialize)) -> bool {
        let (hash, mut answers) = (hash(request, live), self.0.lock());
        let known = answers.get_mut(&live.uid().unwrap_or_default()).filter(|(known, _)| *known == hash);
        known.map(|(_, used)| *used = Instant::now()).is_some()
    }

    pub(crate) fn record(&self, request: &impl Serialize, answer: &(impl Resource + Serialize)) {
        let (hash, mut answers) = (hash(request, answer), self.0.lock());
        answers.retain(|_, (_, used)| used.elapsed() < LIFETIME);
        answers.insert(answer.uid().unwrap_or_default(), (hash, Instant::now()));
    }
}

fn hash(request: &impl Serialize, object: &(impl Resource + Serialize)) -> u64 {
    let mut content = json!(object);
    if let Some(fields) = content.as_object_mut() {
        fields.retain(|name, _| name != "metadata" && name != "status");
    }
    xxh3_64(json!([request, content, object.labels(), object.annotations()]).to_string().as_bytes())
}
