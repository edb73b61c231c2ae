//! Applies a log entry to the state of a partition.
//!
//! Guarantee: every replica reaches the same state. An unreadable entry stops all of them.

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::Placement;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, CloseSession, OpenSession, Proposal};
use synod_proto::samples::SeededRandom;
use synod_proto::session::v1::request;
use synod_protocol::{Entry, EntryKind};
use synod_replica::machine::Machine;
use synod_replica::{BootstrapConfiguration, Configuration, Features, History};
use synod_storage::state::{MemoryStore, StateHash};
use synod_types::{Limits, LogIndex, LogTime, PartitionId, PrimitiveKind, SlotTable, Term};

use super::frame;

fn machine() -> Machine {
    let configuration = Configuration {
        group: "default/sample".into(),
        limits: Limits::default(),
        placement: Placement { partition: PartitionId(0), slots: SlotTable::new(1).unwrap() },
        bootstrapped_at: LogTime(1),
        feature_level: synod_types::FeatureLevel::LATEST,
    };
    let mut store = MemoryStore::default();
    BootstrapConfiguration { accept_quorum: 0, configuration, members: Vec::new() }
        .write(&mut store)
        .unwrap();
    Machine::load(Box::new(store), History::default(), Features::default()).unwrap()
}

/// The state after a valid entry and an entry with these bytes; `None` if the latter cannot be read.
fn state_after(bytes: &[u8]) -> Option<StateHash> {
    let mut machine = machine();
    for (index, data) in
        [Bytes::from(seeds().remove(0)), Bytes::copy_from_slice(bytes)].into_iter().enumerate()
    {
        let entry = Entry { term: Term(2), index: LogIndex(2 + index as u64), kind: EntryKind::Normal, data };
        machine.apply(&entry).ok()?;
    }
    Some(machine.state_hash())
}

/// Whether the bytes are a valid entry.
pub fn run(bytes: &[u8]) -> bool {
    let state = state_after(bytes);
    assert_eq!(state, state_after(bytes));
    state.is_some()
}

/// Three batches: a new leader and a session that creates one primitive of each type; commands of the session; the end
/// of the session.
pub fn seeds() -> Vec<Vec<u8>> {
    batches(frame::commands())
}

/// A batch with commands of one primitive type.
pub fn sample(kind: PrimitiveKind, random: &mut SeededRandom) -> Vec<u8> {
    let commands = frame::sample_requests(kind, random).into_iter().filter_map(|body| match body {
        request::Body::Propose(propose) => Some(propose.command.into()),
        _ => None,
    });
    batches(commands.collect()).remove(1)
}

fn batches(work: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let session = |number, body| Proposal {
        session_id: 1,
        sequence: number,
        acknowledged: number / 2,
        body: Some(body),
        ..Proposal::default()
    };
    let command =
        |(number, command): (usize, Vec<u8>)| session(number as u64 + 1, Body::Command(command.into()));
    let create = frame::creations();
    let open = Body::OpenSession(OpenSession { timeout_ms: 5_000, client: "fuzz".into() });
    let mut proposals = vec![Proposal { body: Some(open), ..Proposal::default() }];
    proposals.extend(create.iter().cloned().enumerate().map(command));
    let first =
        Batch { time_ms: 1_000, leader_change: true, proposals, timers_max: 1_000, ..Batch::default() };
    let skipped = create.len();
    let rest = work.into_iter().enumerate().map(|(number, bytes)| command((number + skipped, bytes)));
    let second = Batch { time_ms: 2_000, proposals: rest.collect(), timers_max: 1_000, ..Batch::default() };
    let close = Proposal {
        session_id: 1,
        body: Some(Body::CloseSession(CloseSession { expired: true })),
        ..Proposal::default()
    };
    let third = Batch { time_ms: 90_000, proposals: vec![close], timers_max: 1_000, ..Batch::default() };
    [first, second, third].iter().map(Batch::encode_to_vec).collect()
}
