//! Elections, leadership transfers and the log time of a new leader.

use synod_proto::peer::v1 as peer;
use synod_protocol::{Entry, EntryKind, Message, Role};
use synod_types::{LogIndex, Reason, Term};

use super::*;
use crate::FitnessReport;
use crate::wire::{message_from_wire, message_to_wire};

const PRE_VOTE: u32 = 17;
const VOTE: u32 = 5;
const HEARTBEAT: u32 = 8;
pub(super) const APPEND: u32 = 3;
const TAKE_OVER: u32 = 14;

/// The kind of the reply to a request kind.
const fn reply_to(kind: u32) -> u32 {
    kind + 1
}

pub(super) fn message(from: u64, kind: u32, term: u64) -> Input {
    raft_message(from, peer::Replication { kind, term, ..peer::Replication::default() })
}

fn raft_message(from: u64, raft: peer::Replication) -> Input {
    let body = Some(peer::message::Body::Raft(raft));
    let wire = peer::Message { from, to: MEMBER.get(), body, ..peer::Message::default() };
    Input::Message(message_from_wire(wire).unwrap())
}

/// The term of a message, if it has this kind.
fn term_of(message: Message, kind: u32) -> Option<u64> {
    match message_to_wire(message).body {
        Some(peer::message::Body::Raft(raft)) if raft.kind == kind => Some(raft.term),
        _ => None,
    }
}

/// One member of a group of three.
pub(super) fn one_of_three() -> Replica {
    one_of_three_at(FeatureLevel::LATEST)
}

pub(super) fn one_of_three_at(level: FeatureLevel) -> Replica {
    let mut bootstrap_configuration = bootstrap_configuration(Limits::default());
    bootstrap_configuration.configuration.feature_level = level;
    bootstrap_configuration.members.extend([2, 3].map(|id| Member { id, ..Member::default() }));
    let mut store = MemoryStore::default();
    bootstrap_configuration.write(&mut store).unwrap();
    let (now, snapshot) = (Monotonic::from_nanos(1), bootstrap_configuration.metadata());
    let start = Start { snapshot: snapshot.clone(), ..Start::default() };
    let protocol = Raft::new(now, MEMBER, raft::Options::default(), start).unwrap();
    let machine = Machine::load(Box::new(store), History::default(), Features::default()).unwrap();
    Replica::new(now, MEMBER, Options::default(), Box::new(protocol), machine, snapshot, 0)
}

/// Advances time until the replica sends a request of this kind, completes its disk writes, and returns the term.
fn run_until_sent(replica: &mut Replica, kind: u32) -> u64 {
    for _ in 0..1_000 {
        let now = replica.deadline();
        let mut sent_term = None;
        for effect in replica.flush(now) {
            match effect {
                Effect::Send(_, message) => sent_term = sent_term.or(term_of(message, kind)),
                Effect::Persist(persist) => replica.handle(now, Input::Persisted(persist.token)),
                _ => {}
            }
        }
        if let Some(term) = sent_term {
            return term;
        }
    }
    panic!("no request of this kind was sent");
}

#[test]
fn write_is_rejected_if_leadership_is_won_and_lost_in_one_turn() {
    let mut replica = one_of_three();
    let term = run_until_sent(&mut replica, PRE_VOTE);
    replica.handle(replica.now(), message(2, reply_to(PRE_VOTE), term));
    let term = run_until_sent(&mut replica, VOTE);
    let now = replica.now();
    replica.handle(now, message(2, reply_to(VOTE), term));
    assert_eq!(replica.leadership().role, Role::Leader);
    let open = Some(request::Body::Open(Open { timeout_ms: 5_000, client: String::new() }));
    replica.handle(now, Input::Request(CLIENT, Request { tag: 7, body: open }));
    replica.handle(now, message(3, HEARTBEAT, term + 1));
    assert_eq!(replica.leadership().role, Role::Follower);
    let errors: Vec<_> = replica
        .flush(now)
        .into_iter()
        .filter_map(|effect| match effect {
            Effect::Reply { client: CLIENT, tag: 7, body: reply::Body::Error(error), .. } => Some(error),
            _ => None,
        })
        .collect();
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert_eq!(ErrorCode::from_number(errors[0].code), ErrorCode::NotLeader);
    assert!(!errors[0].may_have_happened);
}

/// The leader of a group of three.
fn elected() -> Replica {
    let mut replica = one_of_three();
    let term = run_until_sent(&mut replica, PRE_VOTE);
    replica.handle(replica.now(), message(2, reply_to(PRE_VOTE), term));
    let term = run_until_sent(&mut replica, VOTE);
    replica.handle(replica.now(), message(2, reply_to(VOTE), term));
    replica
}

/// Lets a follower answer a message of the leader.
fn follow(leader: &mut Replica, to: MemberId, message: Message, is_durable: bool) {
    let Some(peer::message::Body::Raft(sent)) = message_to_wire(message).body else { return };
    if [APPEND, HEARTBEAT].contains(&sent.kind) {
        let index = if is_durable { sent.index + sent.entries.len() as u64 } else { 0 };
        let (kind, term, context) = (reply_to(sent.kind), sent.term, sent.context);
        let answer = peer::Replication { kind, term, index, context, ..peer::Replication::default() };
        leader.handle(leader.now(), raft_message(to.get(), answer));
    }
}

/// Runs a leader of healthy followers for a second. Returns whether it transfers leadership.
fn hands_over(leader: &mut Replica) -> bool {
    let began = leader.now();
    while leader.now().since(began) < ms(1_000) {
        for effect in leader.flush(leader.deadline()) {
            match effect {
                Effect::Send(_, message) if term_of(message.clone(), TAKE_OVER).is_some() => return true,
                Effect::Send(to, message) => follow(leader, to, message, true),
                Effect::Persist(persist) => leader.handle(leader.now(), Input::Persisted(persist.token)),
                _ => {}
            }
        }
    }
    false
}

/// A leader that steps down cannot tell the outcome of its writes in flight.
#[test]
fn bug_requested_transfer_waits_briefly_for_the_writes_in_flight() {
    for is_disk_stuck in [false, true] {
        let mut leader = elected();
        assert!(!hands_over(&mut leader));
        let (began, mut unwritten, mut replies) = (leader.now(), Vec::new(), Vec::new());
        let hands_over = (0..40).any(|tag| {
            let now = began + ms(10 * tag);
            let body = Some(request::Body::Open(Open { timeout_ms: 5_000, client: String::new() }));
            leader.handle(now, Input::Request(CLIENT, Request { tag: tag + 1, body }));
            if tag == 1 {
                leader.handle(now, Input::Admin(1, crate::Admin::Transfer(Some(MemberId(2)))));
            }
            for effect in leader.flush(now) {
                match effect {
                    Effect::Send(_, message) if term_of(message.clone(), TAKE_OVER).is_some() => return true,
                    Effect::Send(to, message) => follow(&mut leader, to, message, true),
                    Effect::Persist(persist) => unwritten.push(persist.token),
                    Effect::Reply { body: reply::Body::Error(error), .. } => {
                        assert!(!error.may_have_happened)
                    }
                    Effect::Reply { tag, .. } => replies.push(tag),
                    _ => {}
                }
            }
            if tag >= 5 && !is_disk_stuck {
                unwritten.drain(..).for_each(|token| leader.handle(now, Input::Persisted(token)));
            }
            false
        });
        assert!(hands_over);
        assert_eq!(replies, if is_disk_stuck { vec![] } else { vec![1] });
    }
}

/// A report that has only the state of the volume.
fn volume_of(member: MemberId, volume_full: bool) -> Input {
    Input::PeerFitness(member, FitnessReport::of(&peer::Message { volume_full, ..peer::Message::default() }))
}

#[test]
fn leader_hands_over_if_only_its_volume_is_full() {
    for is_other_full in [false, true] {
        let mut leader = elected();
        assert!(!hands_over(&mut leader));
        leader.handle(leader.now(), Input::FreeBytes(0));
        leader.handle(leader.now(), volume_of(MemberId(2), is_other_full));
        assert_eq!(hands_over(&mut leader), !is_other_full);
    }
}

#[test]
fn bug_writes_wait_for_the_space_of_followers() {
    let mut leader = elected();
    assert!(!hands_over(&mut leader));
    [2, 3].into_iter().for_each(|member| leader.handle(leader.now(), volume_of(MemberId(member), true)));
    let propose = Propose { command: command(PrimitiveId(1), put("k", "v")), ..Default::default() };
    let (now, body) = (leader.now(), Some(request::Body::Propose(propose)));
    leader.handle(now, Input::Request(CLIENT, Request { tag: 7, body }));
    let reason = leader.flush(now).into_iter().find_map(|effect| match effect {
        Effect::Reply { body: reply::Body::Error(error), .. } => Reason::from_number(error.reason),
        _ => None,
    });
    assert_eq!(reason, Some(Reason::WriteInProgress));
}

#[test]
fn locks_of_etcd_clients_do_not_fill_the_smaller_volumes_of_followers() {
    for (above_reserve, is_rejected) in [(1, false), (Options::default().snapshot_log_bytes, true)] {
        let mut leader = elected();
        leader.handle(leader.now(), Input::FreeBytes(u64::MAX));
        leader.handle(leader.now(), Input::FreeBytes(leader.reserve_bytes() + above_reserve));
        [2, 3].into_iter().for_each(|member| leader.handle(leader.now(), volume_of(MemberId(member), true)));
        let propose =
            Propose { command: command(PrimitiveId(1), volume::leased_put(7, 0)), ..Default::default() };
        let (now, body) = (leader.now(), Some(request::Body::Propose(propose)));
        leader.handle(now, Input::Request(CLIENT, Request { tag: 7, body }));
        let error = leader.flush(now).into_iter().find_map(|effect| match effect {
            Effect::Reply { body: reply::Body::Error(error), .. } => Some(ErrorCode::from_number(error.code)),
            _ => None,
        });
        assert_eq!(error, is_rejected.then_some(ErrorCode::ResourceExhausted));
    }
}

/// Delays a leader's disk by 900 ms, while the members in `faster` have its entries after `sync`. Returns the target of the
/// leadership transfer and the time until it, or `None` if no transfer took place.
fn transfer_with_slow_disk(faster: &[u64], sync: Duration) -> Option<(MemberId, Duration)> {
    let mut replica = elected();
    let began = replica.now();
    while replica.now().since(began) < ms(900) {
        for effect in replica.flush(replica.deadline()) {
            let Effect::Send(to, message) = effect else { continue };
            if term_of(message.clone(), TAKE_OVER).is_some() {
                return Some((to, replica.now().since(began)));
            }
            let is_durable = faster.contains(&to.get()) && replica.now().since(began) >= sync;
            follow(&mut replica, to, message, is_durable);
        }
    }
    None
}

#[test]
fn leader_with_slow_disk_transfers_leadership() {
    let (_, after) = transfer_with_slow_disk(&[2, 3], ms(0)).expect("the leader transfers leadership");
    assert!(after >= Options::default().slow_disk_timeout, "after {after:?}");
}

#[test]
fn leader_with_slow_disk_stays_if_no_majority_is_faster() {
    assert_eq!(transfer_with_slow_disk(&[2], ms(0)), None);
}

/// If all disks are slow, the leader's is the last one in every third write. A transfer then only adds an election.
#[test]
fn leader_with_slow_disk_stays_if_the_other_disks_are_slow_too() {
    assert_eq!(transfer_with_slow_disk(&[2, 3], ms(600)), None);
    assert!(transfer_with_slow_disk(&[2, 3], ms(100)).is_some());
}

/// Advances time, with votes from the other members, until the replica leads and timestamps its first entry. Returns
/// that timestamp.
fn first_stamp(replica: &mut Replica) -> u64 {
    for _ in 0..1_000 {
        for effect in replica.flush(replica.deadline()) {
            let (to, sent) = match effect {
                Effect::Send(to, message) => (to.get(), message_to_wire(message).body),
                Effect::Persist(persist) => {
                    replica.handle(replica.now(), Input::Persisted(persist.token));
                    continue;
                }
                _ => continue,
            };
            let Some(peer::message::Body::Raft(sent)) = sent else { continue };
            let mut stamps =
                sent.entries.iter().map(|entry| Batch::decode(entry.data.clone()).unwrap().time_ms);
            if let Some(stamp) = stamps.find(|stamp| *stamp != 0) {
                return stamp;
            }
            let index = sent.index + sent.entries.len() as u64;
            let (kind, term) = (reply_to(sent.kind), sent.term);
            let answer = peer::Replication {
                kind,
                term,
                index,
                context: sent.context,
                ..peer::Replication::default()
            };
            replica.handle(replica.now(), raft_message(to, answer));
        }
    }
    panic!("the replica never became leader");
}

/// Runs a follower under a leader for 40 seconds. At each time in `entries_at` it applies an entry, always with the
/// same timestamp. Then it becomes leader. Returns how far its log time is ahead of that timestamp, and the time
/// passed.
fn log_time_after_election(level: FeatureLevel, entries_at: &[Duration]) -> (u64, Duration) {
    let mut replica = one_of_three_at(level);
    let (began, stamp) = (replica.now(), 5_000_000);
    let data: Bytes = Batch { time_ms: stamp, ..Batch::default() }.encode_to_vec().into();
    let mut leader =
        peer::Replication { term: 2, log_term: 1, index: 1, commit: 1, ..peer::Replication::default() };
    for elapsed in (0..400).map(|tenths| ms(tenths * 100)) {
        let heartbeat = peer::Replication { kind: HEARTBEAT, ..leader.clone() };
        let mut append = peer::Replication { kind: APPEND, ..leader.clone() };
        if entries_at.contains(&elapsed) {
            leader = peer::Replication {
                log_term: 2,
                index: leader.index + 1,
                commit: leader.commit + 1,
                ..leader
            };
            append.commit = leader.commit;
            append.entries = vec![peer::Entry { term: 2, index: leader.index, data: data.clone(), kind: 0 }];
        }
        replica.handle(began + elapsed, raft_message(2, heartbeat));
        replica.handle(began + elapsed, raft_message(2, append));
        for effect in replica.flush(began + elapsed) {
            if let Effect::Persist(persist) = effect {
                replica.handle(replica.now(), Input::Persisted(persist.token));
            }
        }
    }
    (first_stamp(&mut replica) - stamp, replica.now().since(began))
}

/// Time that passes under the previous leader after its last write counts. An idle group has no entry that records that
/// time, so each new leader would otherwise restart every TTL.
#[test]
fn bug_leader_change_does_not_restart_ttls() {
    // At the first level, the timestamp is that of the raise.
    for level in [FeatureLevel::FIRST, FeatureLevel::LATEST] {
        let (advance_ms, elapsed) = log_time_after_election(level, &[ms(0)]);
        assert!((elapsed - ms(200)..=elapsed).contains(&ms(advance_ms)), "{advance_ms} ms of {elapsed:?}");
    }
}

/// A delayed leader can assign the same timestamp again. TTLs that start with the later entry count from then.
#[test]
fn bug_repeated_timestamp_counts_from_its_last_entry() {
    let (log_time_after_election, elapsed) =
        log_time_after_election(FeatureLevel::LATEST, &[ms(0), ms(20_000)]);
    let since = elapsed - ms(20_000);
    assert!(
        (since - ms(200)..=since).contains(&ms(log_time_after_election)),
        "{log_time_after_election} ms of {since:?}"
    );
}

#[test]
fn follower_starts_its_disk_write_before_it_applies_earlier_entries() {
    let append = |index: u64, log_term: u64| {
        let (term, before) = (Term(2), LogIndex(index - 1));
        let entry = Entry { term, index: LogIndex(index), kind: EntryKind::Normal, data: Bytes::new() };
        let Input::Message(empty) = message(2, APPEND, 2) else { panic!("not a message") };
        Input::Message(Message {
            index: before,
            commit: before,
            log_term: Term(log_term),
            entries: vec![entry],
            ..empty
        })
    };
    let mut replica = one_of_three();
    let now = replica.now();
    replica.handle(now, append(2, 1));
    for effect in replica.flush(now) {
        if let Effect::Persist(persist) = effect {
            replica.handle(now, Input::Persisted(persist.token));
        }
    }
    replica.handle(now, append(3, 2));
    assert!(replica.flush_writes(now).iter().any(|effect| matches!(effect, Effect::Persist(_))));
    assert_eq!(replica.machine().applied().log_index, LogIndex(1));
    replica.flush(now);
    assert_eq!(replica.machine().applied().log_index, LogIndex(2));
}
