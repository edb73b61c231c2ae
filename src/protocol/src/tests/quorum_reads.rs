//! Reads without a lease, which a quorum confirms. They rely on no clock.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use super::{Group, MS};
use crate::{MessageKind, ProtocolKind};

const KINDS: [ProtocolKind; 3] = [ProtocolKind::Raft, ProtocolKind::Log, ProtocolKind::Paxos];

/// A group of three members, and its leader.
fn started(kind: ProtocolKind, lease: Duration) -> (Group, usize) {
    let mut group = Group::new(kind, 1);
    group.options.lease = lease;
    group.bootstrap(3, 0);
    group.run(2_020 * MS);
    let leader = group.leader().unwrap();
    (group, leader)
}

#[test]
fn waiting_reads_share_one_round_that_starts_at_once() {
    for kind in KINDS {
        let (mut group, leader) = started(kind, Duration::ZERO);
        let heartbeats = Rc::new(Cell::new(0));
        let counted = heartbeats.clone();
        group.route = Box::new(move |message| {
            counted.set(counted.get() + usize::from(message.has_kind(MessageKind::Heartbeat)));
            Some(MS)
        });
        let needed = group.history.last();
        group.members[leader].reads.extend((1..=100).map(|context| (context, needed)));
        let read_all =
            group.call(leader, |protocol, now| (1..=100).try_for_each(|it| protocol.read(now, it)));
        assert_eq!(read_all, Some(Ok(())));
        let took = group.run_until(|group| group.members[leader].reads.is_empty());
        assert_eq!((took, heartbeats.get()), (2 * MS, 2), "{kind:?}: one round trip to each follower");
    }
}

#[test]
fn leader_whose_clock_has_stopped_serves_reads_only_with_a_lease() {
    for kind in KINDS {
        for (lease_ms, is_served) in [(200, true), (0, false)] {
            let (mut group, leader) = started(kind, Duration::from_millis(lease_ms));
            let stopped_at = group.members[leader].clock(group.now);
            let mut paused = group.members[leader].protocol.take().unwrap();
            group.crash(leader);
            group.run_until(|group| group.leader().is_some());
            paused.read(stopped_at, 1).unwrap();
            assert_eq!(!paused.output(stopped_at).reads.is_empty(), is_served, "{kind:?}");
        }
    }
}
