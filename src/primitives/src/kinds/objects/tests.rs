//! Tests of objects.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use synod_proto::objects::v1::event::Event as EventKind;
use synod_proto::objects::v1::*;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event as AnyEvent;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Delete, DeleteResponse as PrimitiveDeleted};
use synod_storage::state::{StateRead as _, Table};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use super::{ABANDONED_MS, READERS_MS};
use crate::testing::Machine;

struct Objects {
    machine: Machine,
    id: PrimitiveId,
}

impl Objects {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::Objects, "o");
        Self { machine, id }
    }

    fn append(&mut self, upload_id: &str, number: u64, data: &'static str) -> Result<u64, ErrorCode> {
        let data = Bytes::from_static(data.as_bytes());
        let request = AppendRequest { upload_id: upload_id.into(), number, data, ..Default::default() };
        let done: Result<AppendResponse, _> = self.machine.apply(self.id, Operation::ObjectsAppend(request));
        done.map(|done| done.chunks)
    }

    fn commit(
        &mut self,
        name: &str,
        upload_id: &str,
        chunks: u64,
        content: &str,
    ) -> Result<Object, ErrorCode> {
        let request = CommitRequest {
            name: name.into(),
            upload_id: upload_id.into(),
            chunks,
            size: content.len() as u64,
            sha256: Bytes::copy_from_slice(&Sha256::digest(content)),
            ..Default::default()
        };
        let done: Result<CommitResponse, _> = self.machine.apply(self.id, Operation::ObjectsCommit(request));
        done.map(|done| done.object.unwrap())
    }

    /// Stores an object with one chunk for each part.
    fn put(&mut self, name: &str, parts: &[&'static str]) -> Object {
        let upload_id = format!("upload {}", self.machine.index);
        for (number, part) in (0..).zip(parts) {
            self.append(&upload_id, number, part).unwrap();
        }
        self.commit(name, &upload_id, parts.len() as u64, &parts.concat()).unwrap()
    }

    fn info(&mut self, name: &str) -> Option<Object> {
        let request = InfoRequest { name: name.into(), ..Default::default() };
        let found: Result<InfoResponse, _> = self.machine.query(self.id, Query::ObjectsInfo(request));
        found.ok().and_then(|found| found.object)
    }

    fn read(&mut self, object: &Object) -> Result<String, ErrorCode> {
        let mut content = Vec::new();
        for number in 0..object.chunks {
            let request = ReadRequest { content: object.content, number, ..Default::default() };
            let chunk: ReadResponse = self.machine.query(self.id, Query::ObjectsRead(request))?;
            content.extend_from_slice(&chunk.data);
        }
        Ok(String::from_utf8(content).unwrap())
    }

    fn uploaded(&mut self, upload_id: &str) -> (u64, u64) {
        let request = UploadedRequest { upload_id: upload_id.into(), ..Default::default() };
        let found: UploadedResponse = self.machine.query(self.id, Query::ObjectsUploaded(request)).unwrap();
        (found.chunks, found.size)
    }

    fn delete(&mut self, name: &str) -> bool {
        let request = DeleteRequest { name: name.into(), ..Default::default() };
        let done: DeleteResponse = self.machine.apply(self.id, Operation::ObjectsDelete(request)).unwrap();
        done.deleted
    }

    /// The events since the last call, as `+name` and `-name`.
    fn events(&mut self) -> Vec<String> {
        let line = |event| match event {
            AnyEvent::Objects(Event { event: Some(EventKind::Stored(stored)) }) => {
                format!("+{}", stored.object.unwrap().name)
            }
            AnyEvent::Objects(Event { event: Some(EventKind::Deleted(deleted)) }) => {
                format!("-{}", deleted.name)
            }
            AnyEvent::Objects(Event { event: Some(EventKind::Cleared(_)) }) => "cleared".to_owned(),
            other => panic!("unexpected event: {other:?}"),
        };
        self.machine.take_events().into_iter().map(line).collect()
    }
}

#[test]
fn object_becomes_visible_with_its_commit() {
    let mut objects = Objects::new();
    assert_eq!(objects.append("u", 0, "he"), Ok(1));
    assert_eq!(objects.append("u", 1, "llo"), Ok(2));
    assert_eq!((objects.info("a"), objects.uploaded("u")), (None, (2, 5)));
    let stored = objects.commit("a", "u", 2, "hello").unwrap();
    assert_eq!((stored.size, stored.version, stored.chunks), (5, objects.machine.index.get(), 2));
    assert_eq!(objects.info("a"), Some(stored.clone()));
    assert_eq!(objects.read(&stored), Ok("hello".to_owned()));
    assert_eq!(objects.uploaded("u"), (0, 0));
    assert_eq!(objects.events(), ["+a"]);
}

#[test]
fn chunks_are_appended_once_and_in_order() {
    let mut objects = Objects::new();
    assert_eq!(objects.append("u", 1, "b"), Err(ErrorCode::NotFound));
    assert_eq!(objects.append("u", 0, "a"), Ok(1));
    assert_eq!(objects.append("u", 2, "c"), Err(ErrorCode::NotFound));
    assert_eq!(objects.append("u", 1, "b"), Ok(2));
    assert_eq!(objects.append("u", 0, "a"), Ok(2), "the same chunk again changes nothing");
    assert_eq!(objects.append("u", 0, "x"), Err(ErrorCode::Conflict));
    assert_eq!(objects.append("u", 2, ""), Err(ErrorCode::Invalid));
    assert_eq!(objects.append("", 0, "a"), Err(ErrorCode::Invalid));
    objects.machine.limits.value_bytes = 3;
    assert_eq!(objects.append("u", 2, "long"), Err(ErrorCode::Invalid));
    assert_eq!(objects.uploaded("u"), (2, 2));
}

#[test]
fn commit_rejects_other_content() {
    let mut objects = Objects::new();
    objects.append("u", 0, "hello").unwrap();
    for (chunks, content) in [(1, "hallo"), (2, "hello"), (1, "hell"), (0, "")] {
        assert_eq!(objects.commit("a", "u", chunks, content), Err(ErrorCode::Conflict), "{content}");
    }
    assert_eq!(objects.commit("a", "other", 1, "hello"), Err(ErrorCode::NotFound));
    assert_eq!(objects.commit("", "u", 1, "hello"), Err(ErrorCode::Invalid));
    assert_eq!(objects.info("a"), None);
    objects.commit("a", "u", 1, "hello").unwrap();
}

#[test]
fn repeated_commit_returns_the_same_object() {
    let mut objects = Objects::new();
    objects.append("u", 0, "hello").unwrap();
    let stored = objects.commit("a", "u", 1, "hello").unwrap();
    assert_eq!(objects.commit("a", "u", 1, "hello"), Ok(stored));
    assert_eq!(objects.commit("a", "u", 1, "other"), Err(ErrorCode::NotFound));
    assert_eq!(objects.events(), ["+a"]);
}

#[test]
fn empty_object_needs_no_upload() {
    let mut objects = Objects::new();
    let stored = objects.commit("a", "u", 0, "").unwrap();
    assert_eq!((stored.size, stored.chunks, objects.read(&stored)), (0, 0, Ok(String::new())));
    assert!(objects.delete("a"));
    assert!(objects.machine.is_empty());
}

#[test]
fn readers_of_a_replaced_object_get_its_old_content_for_5_minutes() {
    let mut objects = Objects::new();
    let old = objects.put("a", &["old ", "content"]);
    let new = objects.put("a", &["new"]);
    objects.machine.advance_ms(READERS_MS - 1);
    assert_eq!(objects.read(&old), Ok("old content".to_owned()));
    assert_eq!(objects.machine.advance_ms(1), 1);
    assert_eq!(objects.read(&old), Err(ErrorCode::NotFound));
    assert_eq!(objects.read(&new), Ok("new".to_owned()));
    assert!(objects.delete("a") && !objects.delete("a"));
    assert_eq!(objects.read(&new), Ok("new".to_owned()));
    objects.machine.advance_ms(READERS_MS);
    assert!(objects.machine.is_empty(), "the primitive disappears with its last content");
    assert_eq!(objects.events(), ["+a", "+a", "-a"]);
}

#[test]
fn upload_is_removed_only_after_an_hour_without_progress() {
    let mut objects = Objects::new();
    objects.append("u", 0, "a").unwrap();
    objects.machine.advance_ms(ABANDONED_MS - 1);
    objects.append("u", 1, "b").unwrap();
    objects.machine.advance_ms(ABANDONED_MS - 1);
    assert_eq!(objects.uploaded("u"), (2, 2));
    objects.machine.advance_ms(1);
    assert!(objects.machine.is_empty());

    objects.append("u", 0, "a").unwrap();
    objects.machine.change_leader_after_ms(3 * ABANDONED_MS);
    assert_eq!(objects.uploaded("u"), (1, 1), "without a leader, an upload cannot make progress");
    objects.machine.advance_ms(ABANDONED_MS);
    assert!(objects.machine.is_empty());
}

#[test]
fn aborted_upload_leaves_nothing_behind() {
    let mut objects = Objects::new();
    objects.append("u", 0, "a").unwrap();
    let abort = || Operation::ObjectsAbort(AbortRequest { upload_id: "u".into(), ..Default::default() });
    assert_eq!(objects.machine.apply(objects.id, abort()), Ok(AbortResponse { aborted: true }));
    assert!(objects.machine.is_empty());
    assert_eq!(objects.machine.apply(objects.id, abort()), Ok(AbortResponse { aborted: false }));
}

#[test]
fn chunks_of_a_large_object_are_removed_in_steps() {
    let mut objects = Objects::new();
    for number in 0..100 {
        objects.append("u", number, "x").unwrap();
    }
    objects.commit("a", "u", 100, &"x".repeat(100)).unwrap();
    let chunks = |objects: &Objects| {
        objects.machine.store.keys(Table::Chunks, synod_storage::state::KeyRange::all()).count()
    };
    let deleted = objects.machine.apply(objects.id, Operation::Delete(Delete {}));
    assert_eq!(deleted, Ok(PrimitiveDeleted { deleted: true }));
    assert_eq!(chunks(&objects), 84, "the work of one command is bounded");
    objects.machine.advance_ms(10);
    assert_eq!(chunks(&objects), 68);
    objects.machine.advance_ms(1_000);
    assert!(objects.machine.is_empty());
    assert_eq!(objects.events(), ["+a", "cleared"]);
}

#[test]
fn objects_are_listed_by_name_and_prefix_in_pages() {
    let mut objects = Objects::new();
    for name in ["b/2", "a", "b/1", "b", "c"] {
        objects.put(name, &["x"]);
    }
    let mut list = |prefix: &str, after: &str, limit| {
        let request = ListRequest { prefix: prefix.into(), after: after.into(), limit, ..Default::default() };
        let page: ListResponse = objects.machine.query(objects.id, Query::ObjectsList(request)).unwrap();
        (page.objects.into_iter().map(|object| object.name).collect::<Vec<_>>().join(" "), page.more)
    };
    assert_eq!(list("", "", 0), ("a b b/1 b/2 c".to_owned(), false));
    assert_eq!(list("b/", "", 1), ("b/1".to_owned(), true));
    assert_eq!(list("b/", "b/1", 1), ("b/2".to_owned(), false));
    assert_eq!(list("b/", "b/2", 1), (String::new(), false));
}

#[test]
fn full_disk_quota_rejects_chunks_and_names_the_limit() {
    let mut objects = Objects::new();
    objects.machine.limits.object_bytes = 10_000;
    let mut append = |number| {
        let data = Bytes::from(vec![7; 5_000]);
        let request = AppendRequest { upload_id: "u".into(), number, data, ..Default::default() };
        objects.machine.apply::<AppendResponse>(objects.id, Operation::ObjectsAppend(request)).map(drop)
    };
    assert_eq!([append(0), append(1), append(2)], [Ok(()), Ok(()), Err(ErrorCode::ResourceExhausted)]);
    assert!(objects.machine.last_error().contains("spec.limits.objectBytes"));
    assert_eq!(objects.machine.store.disk_bytes(), 10_000);
}

#[test]
fn restored_replica_continues_an_upload() {
    let mut objects = Objects::new();
    objects.append("u", 0, "he").unwrap();
    objects.machine = objects.machine.restored();
    objects.append("u", 1, "llo").unwrap();
    objects.commit("a", "u", 2, "hello").unwrap();
}

#[test]
fn commit_checks_the_expected_version_and_stores_metadata() {
    let mut objects = Objects::new();
    let version = objects.put("a", &["1"]).version;
    for (expected, metadata, result) in [
        (0, "exists", Err(ErrorCode::Conflict)),
        (version, "current", Ok(())),
        (version, "outdated", Err(ErrorCode::Conflict)),
    ] {
        let request = CommitRequest {
            name: "a".into(),
            upload_id: metadata.into(),
            metadata: metadata.into(),
            expected_version: Some(expected),
            ..Default::default()
        };
        assert_eq!(objects.machine.apply::<()>(objects.id, Operation::ObjectsCommit(request)), result);
    }
    assert_eq!(objects.info("a").unwrap().metadata, "current");
}

#[test]
fn upload_gets_the_space_of_replaced_and_deleted_objects_of_any_primitive() {
    let chunk: &str = "x".repeat(4_096).leak();
    let mut objects = Objects::new();
    objects.machine.limits.object_bytes = 6 * 4_096;
    let first = objects.put("a", &[chunk; 2]);
    (0..2).for_each(|_| drop(objects.put("a", &[chunk; 2])));
    assert!(objects.read(&first).is_ok(), "it stays readable while there is space");
    (0..5).for_each(|_| drop(objects.put("a", &[chunk; 2])));
    assert_eq!(objects.read(&first), Err(ErrorCode::NotFound));
    objects.delete("a");
    objects.id = objects.machine.create_on_first_use(PrimitiveKind::Objects, "other");
    let whole = objects.put("b", &[chunk; 6]);
    assert_eq!(objects.append("more", 0, chunk), Err(ErrorCode::ResourceExhausted));
    assert_eq!(objects.read(&whole), Ok(chunk.repeat(6)));
    objects.delete("b");
    objects.machine.advance_ms(READERS_MS);
    assert!(objects.machine.is_empty());
}

#[test]
fn upload_gets_the_space_of_chunks_that_are_being_removed() {
    let chunk: &str = "x".repeat(4_096).leak();
    let mut objects = Objects::new();
    objects.machine.limits.object_bytes = 40 * 4_096;
    objects.put("a", &[chunk; 40]);
    objects.machine.apply::<PrimitiveDeleted>(objects.id, Operation::Delete(Delete {})).unwrap();
    let again = objects.put("a", &[chunk; 40]);
    objects.machine.advance_ms(100);
    assert_eq!(objects.read(&again), Ok(chunk.repeat(40)));
}

#[test]
fn retry_of_a_conditional_upload_returns_its_object() {
    let mut objects = Objects::new();
    objects.machine.wall_offset_ms = Some(7);
    let commit = |objects: &mut Objects, (own, shared)| {
        let (name, upload_id) = ("a".into(), "u".into());
        let request = CommitRequest {
            name,
            upload_id,
            chunks: 1,
            size: 1,
            expected_version: own,
            ..Default::default()
        };
        let command = synod_proto::primitive::v1::Command {
            primitive: objects.id.get(),
            expected_version: shared,
            operation: Some(Operation::ObjectsCommit(request)),
            ..Default::default()
        };
        objects.machine.apply_encoded(command).map_err(|error| error.code())
    };
    objects.append("u", 0, "x").unwrap();
    let first = commit(&mut objects, (Some(0), None)).unwrap();
    assert_eq!(objects.info("a").unwrap().modified_ms, objects.machine.now.get() + 7);
    let hash = objects.machine.hash();
    assert_eq!(commit(&mut objects, (None, Some(0))), Ok(first.clone()));
    objects.append("u", 0, "x").unwrap();
    assert_eq!((commit(&mut objects, (Some(0), None)), objects.machine.hash()), (Ok(first), hash));
    objects.append("u", 0, "y").unwrap();
    assert_eq!(commit(&mut objects, (Some(0), None)), Err(ErrorCode::Conflict));
}
