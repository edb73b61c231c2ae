//! A crash at any moment leaves either the old member or the recovered one, with all data in both cases.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use synod_primitives::Placement;
use synod_proto::types::v1::Member;
use synod_protocol::Membership;
use synod_replica::{BootstrapConfiguration, Configuration, Features};
use synod_storage::disk::SimDisk;
use synod_storage::identity::{Identity, Stage};
use synod_storage::wal::{Batch, Entry, EntryKind, HardState, Wal};
use synod_types::{Limits, LogIndex, LogTime, MemberId, PartitionId, SlotTable, Term};

use super::*;
use crate::clock::SystemRandom;

/// Number of log entries after the bootstrap configuration.
const ENTRIES: u64 = 5;
const NODE: &str = "node-1";

fn replica_dir(disk: &SimDisk) -> ReplicaDir {
    ReplicaDir::new(Arc::new(disk.clone()), PathBuf::from("replica_dir"), 1 << 20, Features::default())
}

/// A follower in a group of three, with log entries that are not known to be committed.
fn follower() -> (SimDisk, Identity) {
    let disk = SimDisk::new(7);
    let replica_dir = replica_dir(&disk);
    let identity = replica_dir.prepare(NODE, "default/sample", 0, &mut SystemRandom).unwrap();
    let member = |id, number| Member { id, node: format!("node-{number}"), ..Member::default() };
    let bootstrap_configuration = BootstrapConfiguration {
        accept_quorum: 0,
        configuration: Configuration {
            group: "default/sample".to_owned(),
            limits: Limits::default(),
            placement: Placement {
                partition: PartitionId(0),
                slots: SlotTable::with_moves(1, 32_768, []).unwrap(),
            },
            bootstrapped_at: LogTime(1),
            feature_level: synod_types::FeatureLevel::FIRST,
        },
        members: vec![member(identity.member.get(), 1), member(1, 2), member(2, 3)],
    };
    replica_dir.bootstrap(&identity, &bootstrap_configuration, &mut SystemRandom).unwrap();
    let identity = replica_dir.identity().unwrap().unwrap();
    let entries: Vec<_> = (2..2 + ENTRIES)
        .map(|index| Entry {
            index: LogIndex(index),
            term: Term(3),
            kind: EntryKind::Normal,
            payload: Bytes::new(),
        })
        .collect();
    let (mut wal, _) =
        Wal::open(Arc::new(disk.clone()), &replica_dir.log_dir(), replica_dir.wal_options(identity.member))
            .unwrap();
    let hard_state = HardState { term: Term(4), vote: MemberId(1), commit: LogIndex(1) };
    wal.append(&Batch { entries: &entries, hard_state: Some(hard_state), ..Batch::default() }).unwrap();
    wal.sync().unwrap();
    drop(wal);
    (disk, identity)
}

/// Checks that the replica has all data. Returns whether it was recovered.
fn check(disk: &SimDisk, before: &Identity) -> bool {
    let replica_dir = replica_dir(disk);
    let identity = replica_dir.identity().unwrap().unwrap();
    let identity = replica_dir.finish_recovery(&identity, &mut SystemRandom).unwrap();
    let opened = replica_dir.open(&identity).unwrap();
    let applied = opened.machine.applied();
    let last = opened.start.entries.last().map_or(opened.snapshot.index, |entry| entry.index);
    if identity.member == before.member {
        // The snapshot of the recovery can exist already. Its only member has not been used yet.
        assert!(last >= LogIndex(1 + ENTRIES), "{last}");
        return false;
    }
    assert_eq!(identity.stage, Stage::HoldsData);
    assert_eq!(opened.snapshot.membership, Membership::of_voters([identity.member]));
    assert!(opened.start.entries.is_empty());
    assert!(applied.log_index > LogIndex(1 + ENTRIES) && applied.term > Term(4), "{applied:?}");
    let members: Vec<_> = opened.machine.members().iter().map(|member| member.node.as_str()).collect();
    assert_eq!(members, [NODE]);
    true
}

#[test]
fn crash_at_any_disk_operation_leaves_old_or_recovered_member() {
    let (disk, identity) = follower();
    let trial = disk.fork();
    replica_dir(&trial).become_only_member(&identity, NODE, &mut SystemRandom).unwrap();
    assert!(check(&trial, &identity));
    let changes = trial.changes();
    assert!(changes > 5, "{changes}");
    let mut outcomes = [0, 0];
    for power_off_after in 0..changes {
        let disk = disk.fork();
        disk.power_off_after(power_off_after);
        let is_done = replica_dir(&disk).become_only_member(&identity, NODE, &mut SystemRandom).is_ok();
        disk.crash();
        let goes_on = check(&disk.fork(), &identity);
        assert!(goes_on || !is_done, "a reported recovery is durable");
        outcomes[usize::from(goes_on)] += 1;
        if !goes_on {
            replica_dir(&disk).become_only_member(&identity, NODE, &mut SystemRandom).unwrap();
            assert!(check(&disk, &identity), "a repeated recovery succeeds");
        }
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

#[test]
fn recovery_fails_for_removed_member() {
    let (disk, identity) = follower();
    let unknown = Identity { member: MemberId(99), ..identity.clone() };
    let error = replica_dir(&disk).become_only_member(&unknown, "node-9", &mut SystemRandom).unwrap_err();
    assert!(!error.to_string().is_empty());
    assert!(!check(&disk, &identity));
}
