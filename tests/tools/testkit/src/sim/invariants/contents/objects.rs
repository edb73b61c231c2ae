//! An object has exactly the chunks of its upload, from its commit until it is replaced, is deleted or expires.
//!
//! No run is long enough for an upload to be abandoned.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_proto::objects::v1 as wire;

use super::{Done, Event, Model, OfType, Read, State, Verdict, Write, check_due, checked_by, same};
use crate::sim::kinds::{Profile, collection};

pub(in crate::sim) fn profile() -> Profile {
    checked_by::<Objects>().with_versions().with_options(OfType::Objects(collection(3)))
}

#[derive(Default)]
struct Objects {
    uploads: BTreeMap<String, Vec<Bytes>>,
    objects: BTreeMap<String, (wire::Object, Vec<Bytes>)>,
    deadlines_ms: BTreeMap<String, Option<u64>>,
}

impl Objects {
    fn commit(&mut self, commit: wire::CommitRequest, done: &Done) -> Verdict {
        let object = done.response::<wire::CommitResponse>()?.object.ok_or("no object returned")?;
        same("expected size", (object.chunks, object.size), (commit.chunks, commit.size))?;
        let chunks = self.uploads.remove(&commit.upload_id).unwrap_or_default();
        if object.version != done.index {
            let stored = self.objects.get(&commit.name).map(|(stored, _)| stored);
            return same("repeated commit", Some(&object), stored);
        }
        same("size", (object.chunks, object.size), (chunks.len() as u64, chunks.concat().len() as u64))?;
        let before = self.objects.len() as u64;
        self.deadlines_ms
            .insert(commit.name.clone(), done.deadline(commit.ttl_ms).or(done.default_deadline()));
        self.objects.insert(commit.name, (object, chunks));
        done.check_growth(before, self.objects.len() as u64)
    }
}

impl Model for Objects {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        match command {
            Write::ObjectsAppend(append) => {
                let chunks = self.uploads.entry(append.upload_id).or_default();
                if append.number == chunks.len() as u64 {
                    chunks.push(append.data.clone());
                }
                same("chunk", Some(&append.data), chunks.get(append.number as usize))?;
                done.returns(wire::AppendResponse { chunks: chunks.len() as u64 })
            }
            Write::ObjectsCommit(commit) => self.commit(commit, done),
            Write::ObjectsAbort(abort) => {
                done.returns(wire::AbortResponse { aborted: self.uploads.remove(&abort.upload_id).is_some() })
            }
            Write::ObjectsDelete(delete) => {
                done.returns(wire::DeleteResponse { deleted: self.objects.remove(&delete.name).is_some() })
            }
            _ => Ok(()),
        }
    }

    fn version_of(&self, name: &str) -> Option<u64> {
        Some(self.objects.get(name).map_or(0, |(object, _)| object.version))
    }

    fn is_retry(&self, command: &Write, done: &Done) -> bool {
        let Write::ObjectsCommit(commit) = command else { return false };
        let object = done.response::<wire::CommitResponse>().ok().and_then(|response| response.object);
        !self.uploads.contains_key(&commit.upload_id)
            && object.is_some_and(|object| object.version != done.index)
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        if let Event::Objects(wire::Event { event: Some(wire::event::Event::Deleted(deleted)) }) = event
            && self.objects.remove(&deleted.name).is_some()
        {
            check_due(self.deadlines_ms.remove(&deleted.name).flatten(), now_ms)?;
        }
        Ok(())
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        for (object, chunks) in self.objects.values() {
            for (number, chunk) in (0..).zip(chunks) {
                let read = wire::ReadRequest { primitive: None, content: object.content, number };
                same(&object.name, &state.read::<wire::ReadResponse>(Read::ObjectsRead(read))?.data, chunk)?;
            }
        }
        let found: wire::ListResponse = state.read(Read::ObjectsList(Default::default()))?;
        same("objects", found.objects, self.objects.values().map(|(object, _)| object.clone()).collect())
    }
}
