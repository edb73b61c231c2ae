//! A backup is stored data: this version restores those in `testdata`, which earlier ones have written.
//!
//! With `SYNOD_NEW_BACKUP=DIRECTORY`, the first test keeps its backup there. Add one for each release, and never change it afterward.

use synod_proto::etcd::etcdserverpb::RangeRequest;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::objects::v1 as objects;
use synod_proto::samples::typical;
use synod_protocol::Membership;
use synod_storage::state::{KeyRange, Table};
use synod_types::MemberId;

use super::sizes::sizes_of;
use super::*;

fn name_for(kind: PrimitiveKind) -> String {
    if kind == PrimitiveKind::Counter { "hits".to_owned() } else { format!("type-{}", kind.number()) }
}

fn write(operation: Write) -> Proposal {
    command(&name_for(operation.kind().unwrap()), operation)
}

/// Writes to a primitive of each type.
fn write_all(leader: &Node, number: u64) {
    let session_id = leader.propose(open_session()).index.get();
    for (sequence, kind) in (1..).zip(PrimitiveKind::ALL) {
        let proposal = write(typical::commands(kind, number).0);
        leader.propose(Proposal { session_id, sequence, ..proposal }).result.unwrap();
    }
    let (name, data) = (format!("object-{number}"), vec![9; 5_000].into());
    let append = objects::AppendRequest { upload_id: name.clone(), data, ..Default::default() };
    leader.propose(write(Write::ObjectsAppend(append))).result.unwrap();
    let commit = objects::CommitRequest {
        name: name.clone(),
        upload_id: name,
        chunks: 1,
        size: 5_000,
        ..Default::default()
    };
    leader.propose(write(Write::ObjectsCommit(commit))).result.unwrap();
    // The same key again, so that it has a past revision.
    leader.propose(write(typical::commands(PrimitiveKind::Keyspace, 0).0)).result.unwrap();
}

fn add_learner(leader: &Node) {
    let mut machine = lock(&leader.machine);
    let about = Bytes::from(Member { id: 7, ..Member::default() }.encode_to_vec());
    let membership = Membership { learners: vec![MemberId(7)], ..machine.members().membership().clone() };
    let (term, index, kind) = (leader.term, machine.applied().log_index.next(), EntryKind::Membership);
    machine.apply_membership(&Entry { term, index, kind, data: Bytes::new() }, membership, &about).unwrap();
    lock(&leader.shared.queue).push(
        &machine.describe_applied(kind, about, Vec::new()),
        (leader.now_ms)(),
        true,
    );
}

/// Checks a directory with the backup `store`, the portable file `copy.synod`, and their `keys`.
fn check(dir: &Path) {
    for source in ["store", "copy.synod"] {
        let location =
            Location { keys: Some(dir.join("keys")), ..Location::new(dir.join(source).to_str().unwrap()) };
        let (repository, scratch) = (Repository::open(&location).unwrap(), tempfile::tempdir().unwrap());
        let (plan, scratch) =
            (repository.plan(None, None).unwrap(), crate::read::Scratch::new(scratch.path()).unwrap());
        let state = repository.replay(&plan, 0, scratch.store().unwrap(), &mut |_| {}).unwrap();
        let first = repository.plan(None, Some(repository.list().unwrap()[0].windows[0].from_ms)).unwrap();
        let base = repository.replay(&first, 0, MemoryStore::default(), &mut |_| {}).unwrap();
        // Earlier releases recorded no sizes, so only their base counts.
        let sizes = (plan.cuts[0].state_bytes, plan.cuts[0].disk_bytes);
        assert!([sizes_of(&base), sizes_of(&state)].contains(&sizes), "{}: {sizes:?}", dir.display());
        let is_there = |kind: &PrimitiveKind| {
            synod_primitives::name_of(state.store(), id(*kind, &name_for(*kind))).is_some()
        };
        assert!(PrimitiveKind::ALL.iter().filter(|kind| is_there(kind)).count() >= 20, "{}", dir.display());
        assert_eq!(state.members().iter().count(), 2);
        let range =
            Some(RangeRequest { key: "0".into(), range_end: "1".into(), revision: 2, ..Default::default() });
        let past = Read::KeyspaceRange(keyspace::RangeRequest { range, ..Default::default() });
        let past: keyspace::RangeResponse =
            query(&state, id(PrimitiveKind::Keyspace, &name_for(PrimitiveKind::Keyspace)), past).unwrap();
        assert_eq!(past.kvs.iter().map(|it| it.mod_revision).collect::<Vec<_>>(), [2]);

        let new = restore(&repository, &plan, START_MS + 9_000).unwrap().remove(0);
        let chunks = new.store().scan(Table::Chunks, KeyRange::all());
        assert_eq!(chunks.filter(|pair| *pair.as_ref().unwrap().1 == [9; 5_000]).count(), 2);
        assert_eq!(hits(&new), 2);
    }
}

#[test]
fn backup_of_this_version_has_all_types() {
    let world = World::new();
    let mut leader = world.node_with(initial_state(0, 1), 32 << 20, 0);
    write_all(&leader, 0);
    leader.upload();
    world.pass(1_000);
    add_learner(&leader);
    write_all(&leader, 1);
    world.pass(1_000);
    leader.upload();
    let (repository, keys) = (world.repository(), world.path("keys"));
    let plan = repository.plan(None, None).unwrap();
    repository
        .write_file(&plan, &world.path("copy.synod"), Some(&keys), world.dir.path(), &mut |_| {})
        .unwrap();
    check(world.dir.path());
    if let Some(kept) = std::env::var_os("SYNOD_NEW_BACKUP") {
        std::fs::rename(world.dir.path(), kept).unwrap();
    }
}

#[test]
fn backups_of_earlier_versions_restore() {
    let all = files_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata"));
    assert!(!all.is_empty());
    all.iter().for_each(|dir| check(dir));
}
