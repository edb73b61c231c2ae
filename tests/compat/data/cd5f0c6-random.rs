//! Source of `cd5f0c6-random.tar.xz`. It compiles against the crates of `cd5f0c6`, not against this workspace.
//!
//! Writes replica directories with a log of random commands, valid and invalid, and a snapshot of that release's state
//! machine after every 20 entries.

use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use synod_node::Home;
use synod_primitives::Placement;
use synod_proto::log::v1::{Batch, CloseSession, OpenSession, Proposal, proposal::Body};
use synod_proto::map::v1::transact_request::{Operation as Step, operation::Operation as S};
use synod_proto::primitive::v1::{Command, Create, Delete, command::Operation as O};
use synod_proto::{counter::v1 as counter, election::v1 as election, lock::v1 as lock};
use synod_proto::{map::v1 as map, set::v1 as set, types::v1::Member, value::v1 as value};
use synod_protocol::{Entry, EntryKind};
use synod_replica::{Configuration, Genesis, machine::Machine};
use synod_storage::state::{KeyRange, Table};
use synod_storage::{disk::RealDisk, wal};
use synod_types::{Limits, LogIndex, LogTime, PartitionId, PrimitiveId, PrimitiveKind, Random, SlotTable, Term};

const BORN_MS: u64 = 1_798_000_000_000;

struct Dice(u64);

impl Random for Dice {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 8
    }
}

impl Dice {
    fn roll(&mut self, sides: usize) -> usize {
        self.next_u64() as usize % sides
    }

    fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[self.roll(from.len())].clone()
    }
}

/// Declares a request with the given fields.
macro_rules! request {
    ($type:path { $($field:ident $(: $value:expr)?),* }) => {{
        use $type as Request;
        Request { $($field $(: $value)?,)* ..Default::default() }
    }};
}

fn step(dice: &mut Dice, items: &[(Vec<u8>, Vec<u8>)]) -> S {
    let key = dice.pick(&["a", "b", "c", "d", "e", "g", "i", "", "too-long-key"]).to_owned();
    let value = dice.pick(&["x", "x", "y", "", "too-long-value"]).into();
    let ttl_ms = dice.pick(&[None, None, None, None, Some(300), Some(20_000), Some(9_000_000), Some(0)]);
    let version = version(items, key.as_bytes());
    let expected_version = dice.pick(&[0, 0, 0, version, version, 7]);
    match dice.roll(7) {
        0..3 => S::Put(request!(map::PutRequest { key, value, ttl_ms, expected_version })),
        3 => S::Insert(request!(map::InsertRequest { key, value, ttl_ms })),
        4 => S::Update(request!(map::UpdateRequest { key, value, ttl_ms, expected_version })),
        5 => S::Remove(request!(map::RemoveRequest { key, expected_version })),
        _ => S::Check(map::CheckRequest { key, expected_version }),
    }
}

fn version(items: &[(Vec<u8>, Vec<u8>)], key: &[u8]) -> u64 {
    let found = items.iter().find(|(subkey, stored)| subkey[0] == 1 && subkey[1..] == *key && stored.len() >= 10);
    found.map_or(0, |(_, stored)| u64::from_le_bytes(stored[2..10].try_into().unwrap()))
}

fn command(dice: &mut Dice, machine: &Machine) -> Command {
    use PrimitiveKind::{Counter, Election, Lock, Map, Set, Value};
    let kind = dice.pick(&[Counter, Value, Map, Map, Set, Lock, Lock, Lock, Lock, Election, Election, Election]);
    let name = dice.pick(&[kind.as_str(), kind.as_str(), kind.as_str(), kind.as_str(), "shared"]);
    let primitive = PrimitiveId::of("default", kind, name).get();
    let pairs = machine.store().scan(Table::Data, KeyRange::prefix(primitive.to_be_bytes())).map(Result::unwrap);
    let records: Vec<_> = pairs.map(|(key, value)| (key[8..].to_vec(), value.to_vec())).collect();
    let holders = records.iter().filter(|(subkey, _)| subkey[0] == 4);
    let holders = holders.map(|(subkey, stored)| {
        let request_id = String::from_utf8(stored[3..3 + usize::from(stored[2])].to_vec()).unwrap();
        (request_id, u64::from_be_bytes(subkey[1..].try_into().unwrap()))
    });
    let waiters = records.iter().filter(|(subkey, _)| kind == Lock && subkey[0] == 2);
    let waiters = waiters.map(|(_, it)| (String::from_utf8(it[3..3 + usize::from(it[2])].to_vec()).unwrap(), 0));
    let new_id = format!("r{}", dice.roll(2_000));
    let requests: Vec<_> = holders.chain(waiters).chain([(new_id.clone(), 0)]).collect();
    let (request_id, fence) = dice.pick(&requests);
    let fence = dice.pick(&[fence, fence, fence, 0, 7]);
    let lease_ms = dice.pick(&[None, None, None, Some(500), Some(5_000), Some(60_000), Some(60_000), Some(1)]);
    let candidate = dice.pick(&["a", "b", "c", "d", "e", "f", ""]).to_owned();
    let S::Put(map::PutRequest { key: element, value, ttl_ms, .. }) =
        std::iter::repeat_with(|| step(dice, &[])).find(|step| matches!(step, S::Put(_))).unwrap()
    else {
        unreachable!()
    };
    let expected_version = dice.pick(&[0, version(&records, b""), 7]);
    let number = dice.pick(&[0, 1, 1, -1, i64::MAX]);
    let operation = match (if dice.roll(50) == 0 { dice.pick(&PrimitiveKind::ALL) } else { kind }, dice.roll(100)) {
        (kind, 90..99) => O::Create(Create { application: "default".into(), kind: kind.number(), name: name.into() }),
        (_, 99) => O::Delete(Delete {}),
        (Counter, 0..20) => O::CounterSet(request!(counter::SetRequest { value: number })),
        (Counter, 20..40) => O::CounterUpdate(request!(counter::UpdateRequest { expected: number, value: 5 })),
        (Counter, 40..70) => O::CounterIncrement(request!(counter::IncrementRequest { delta: number })),
        (Counter, _) => O::CounterDecrement(request!(counter::DecrementRequest { delta: number })),
        (Value, 0..30) => O::ValueSet(request!(value::SetRequest { value, ttl_ms })),
        (Value, 30..50) => O::ValueInsert(request!(value::InsertRequest { value, ttl_ms })),
        (Value, 50..70) => O::ValueUpdate(request!(value::UpdateRequest { value, ttl_ms, expected_version })),
        (Value, _) => O::ValueDelete(request!(value::DeleteRequest { expected_version })),
        (Map, 0) => O::MapClear(Default::default()),
        (Map, 1..30) => {
            let operations = (0..dice.roll(5)).map(|_| Step { operation: Some(step(dice, &records)) }).collect();
            O::MapTransact(request!(map::TransactRequest { operations }))
        }
        (Map, _) => match step(dice, &records) {
            S::Put(put) => O::MapPut(put),
            S::Insert(insert) => O::MapInsert(insert),
            S::Update(update) => O::MapUpdate(update),
            S::Remove(remove) => O::MapRemove(remove),
            S::Check(_) => return Command { primitive, operation: None },
        },
        (Set, 0..2) => O::SetClear(Default::default()),
        (Set, 2..65) => O::SetAdd(request!(set::AddRequest { element, ttl_ms })),
        (Set, _) => O::SetRemove(request!(set::RemoveRequest { element })),
        (Lock, 0..50) => O::LockAcquire(request!(lock::AcquireRequest {
            request_id: dice.pick(&[&new_id, &new_id, &new_id, &new_id, &request_id]).clone(),
            mode: dice.pick(&[1, 1, 1, 2, 2, 2, 2, 0]),
            max_wait_ms: dice.pick(&[None, None, Some(0), Some(400), Some(30_000)]),
            lease_ms,
            reentrant: dice.roll(3) == 0,
            metadata: candidate,
            lock_delay_ms: dice.pick(&[0, 0, 200, 2_000])
        })),
        (Lock, 50..62) => O::LockRenew(request!(lock::RenewRequest { request_id, fence, lease_ms })),
        (Lock, 62..85) => O::LockRelease(request!(lock::ReleaseRequest { request_id, fence })),
        (Lock, _) => O::LockForceRelease(request!(lock::ForceReleaseRequest { fence })),
        (Election, 0..35) => O::ElectionEnter(request!(election::EnterRequest { candidate })),
        (Election, 35..50) => O::ElectionWithdraw(request!(election::WithdrawRequest { candidate })),
        (Election, 50..60) => O::ElectionAnoint(request!(election::AnointRequest { candidate })),
        (Election, 60..72) => O::ElectionPromote(request!(election::PromoteRequest { candidate })),
        (Election, 72..84) => O::ElectionDemote(request!(election::DemoteRequest { candidate })),
        (Election, _) => O::ElectionEvict(request!(election::EvictRequest { candidate })),
    };
    Command { primitive, operation: Some(operation) }
}

fn proposal(dice: &mut Dice, machine: &Machine, sessions: &mut Vec<(u64, u64)>) -> Proposal {
    let chosen = dice.roll(sessions.len());
    let (session_id, last) = &mut sessions[chosen];
    let body = match dice.roll(100) {
        0..3 => Body::OpenSession(OpenSession { timeout_ms: dice.pick(&[10, 5_000, 9_000]), client: "c".into() }),
        3 => Body::CloseSession(CloseSession { expired: true }),
        4 => Body::Command(vec![0xff].into()),
        _ => Body::Command(command(dice, machine).encode_to_vec().into()),
    };
    *last += 1;
    let sequence = last.saturating_add_signed(if dice.roll(12) == 0 { dice.pick(&[-1, -2, -5, 2, 9]) } else { 0 });
    let acknowledged = last.saturating_sub(1 + dice.roll(4) as u64);
    Proposal { session_id: *session_id, sequence, acknowledged, body: Some(body) }
}

fn write_replica(dir: &Path, dice: &mut Dice) {
    let home = Home::new(Arc::new(RealDisk), dir.to_owned(), 256 << 10);
    let identity = home.prepare("default/sample", 0, dice).unwrap();
    let limits = Limits {
        key_bytes: 8,
        value_bytes: 8,
        transaction_operations: 3,
        sessions: 4,
        session_results: 6,
        waiters: 4,
        history_changes: 3,
        ..Limits::default()
    };
    let placement = Placement { partition: PartitionId(0), slots: SlotTable::new(2).unwrap() };
    let configuration = Configuration { group: "default/sample".into(), limits, placement, born: LogTime(BORN_MS) };
    let members = vec![request!(Member { id: identity.member.get(), node: "node-0".into() })];
    home.bootstrap(&identity, &Genesis { configuration, members }, dice).unwrap();
    let mut opened = home.open(&identity).unwrap();
    let (machine, mut time_ms, mut sessions) = (&mut opened.machine, BORN_MS, vec![(0, 0)]);
    let snapshots = home.snapshots().unwrap();
    for index in (2..=1_001).map(LogIndex) {
        time_ms += if dice.roll(150) == 0 { 400_000 } else { dice.pick(&[0, 10, 100, 500]) };
        let proposals = (0..dice.roll(8)).map(|_| proposal(dice, machine, &mut sessions)).collect();
        let batch = Batch { time_ms, leader_change: dice.roll(25) == 0, proposals };
        let data = if dice.roll(30) == 0 { Default::default() } else { batch.encode_to_vec().into() };
        let entry = Entry { term: Term(2), index, kind: EntryKind::Normal, data };
        let effects = machine.apply(&entry).unwrap();
        sessions.extend(effects.opened.iter().map(|(session, _)| (session.get(), 0)));
        sessions.retain(|(id, _)| effects.closed.iter().all(|closed| closed.get() != *id));
        let entries = &[wal::Entry { term: entry.term, index, kind: wal::EntryKind::Normal, payload: entry.data }];
        // The last entries are not known to be committed.
        let commit = LogIndex(index.get().saturating_sub(5).max(1));
        let hard_state = Some(wal::HardState { term: Term(2), vote: identity.member, commit });
        opened.wal.append(&wal::Batch { snapshot_mark: None, entries, hard_state }).unwrap();
        if index.get() % 20 == 1 {
            let id = synod_storage::snapshot::SnapshotId { index, term: Term(2) };
            let meta = synod_storage::snapshot::SnapshotMeta { id, header: Default::default() };
            let mut writer = snapshots.writer(&meta, machine.store().snapshot()).unwrap();
            machine.history().records().for_each(|(key, value)| writer.section(128, &key, &value).unwrap());
            writer.step(u64::MAX).unwrap();
            writer.finish().unwrap();
        }
    }
    opened.wal.sync().unwrap();
}

fn main() {
    for seed in 0..3 {
        write_replica(Path::new(&format!("./replica-{seed}")), &mut Dice(seed));
    }
}
