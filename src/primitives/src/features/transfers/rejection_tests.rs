//! A source with rejected moves, compared with a twin that has none.

use synod_proto::map::v1::ResolveRequest;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::transfer_request::Take;
use synod_proto::primitive::v1::{CollectionOptions, Delete, Options};
use synod_proto::samples::SeededRandom;
use synod_proto::{list, queue};
use synod_types::SlotTable;

use super::*;
use crate::testing::{Machine, described};

/// A list or queue on the first of two partitions.
struct Source {
    machine: Machine,
    id: PrimitiveId,
    kind: PrimitiveKind,
}

impl Source {
    fn new(kind: PrimitiveKind) -> Self {
        let mut machine = Machine::new();
        machine.placement.slots = SlotTable::new(2).unwrap();
        Self { id: machine.create_on_first_use(kind, "bar"), machine, kind }
    }

    fn apply(&mut self, operation: Operation) -> Result<(), ErrorCode> {
        self.machine.apply(self.id, operation)
    }

    fn step(&mut self, begun_at: u64, step: Step) -> TransferResponse {
        let transaction = Some(Transaction { decided_by: 1, begun_at });
        let request = TransferRequest { transaction, step: Some(step) };
        let is_list = self.kind == PrimitiveKind::List;
        let operation = if is_list { Operation::ListTransfer } else { Operation::QueueTransfer };
        self.machine.apply(self.id, operation(request)).unwrap()
    }

    /// Aborts a move as the leader does after its timeout.
    fn abort(&mut self, begun_at: u64) {
        let transaction = Some(Transaction { decided_by: 1, begun_at });
        let abort = Operation::MapResolve(ResolveRequest { transaction, commit: false });
        self.machine.apply::<()>(TRANSFERS, abort).unwrap();
    }

    /// Counts a delivery of the next message.
    fn fail_delivery(&mut self) {
        let receive =
            queue::v1::ReceiveRequest { request_id: "r".into(), visibility_ms: 100, ..Default::default() };
        let _ = self.apply(Operation::QueueReceive(receive));
        self.machine.advance_ms(100);
    }

    /// All that readers see, except for versions and assigned IDs, which come from the index.
    fn contents(&mut self) -> String {
        let Self { machine, id, kind } = self;
        if *kind == PrimitiveKind::List {
            let list = machine.query::<list::v1::GetResponse>(*id, Query::ListGet(Default::default()));
            return format!("{:?}", list.unwrap().values);
        }
        let ready = machine.query::<queue::v1::ListResponse>(*id, Query::QueueList(Default::default()));
        let counts = machine.query::<queue::v1::LenResponse>(*id, Query::QueueLen(Default::default()));
        let mut ready = ready.unwrap().messages;
        ready.iter_mut().for_each(|message| message.record.as_mut().unwrap().id.clear());
        format!("{ready:?} {:?}", counts.unwrap())
    }
}

/// A command whose effect does not depend on which values moves have taken.
fn command(kind: PrimitiveKind, number: u64, random: &mut SeededRandom) -> Operation {
    let is_list = kind == PrimitiveKind::List;
    match random.below(16) {
        0 => Operation::Delete(Delete {}),
        1 if is_list => Operation::ListClear(Default::default()),
        1 => Operation::QueueClear(Default::default()),
        2 | 3 => {
            let (max_len, default_ttl_ms) = (random.below(5), random.below(2) * 7_000);
            let of_type = Some(if is_list {
                OfType::List(CollectionOptions { max_len, default_ttl_ms })
            } else {
                OfType::Queue(queue::v1::Options { max_len, default_ttl_ms, ..Default::default() })
            });
            Operation::Create(Create { options: Some(Options { of_type }), ..described(kind, "bar").1 })
        }
        4 if is_list => {
            Operation::ListTrim(list::v1::TrimRequest { start: 0, end: Some(1_000), primitive: None })
        }
        _ => {
            let value = format!("{number} ").repeat(if random.below(2) == 0 { 1 } else { 200 }).into();
            let ttl_ms = Some(random.below(3) * 4_000).filter(|ttl_ms| *ttl_ms > 0);
            addition(
                kind,
                Transferred { value, priority: random.below(2) as u32, ttl_ms, record: None },
                random.below(2) == 0,
            )
        }
    }
}

#[test]
fn rejected_moves_leave_their_source_as_if_they_had_not_begun() {
    for (kind, seed) in [PrimitiveKind::List, PrimitiveKind::Queue]
        .into_iter()
        .flat_map(|kind| (0..40).map(move |seed| (kind, seed)))
    {
        let (mut source, mut twin, mut random) =
            (Source::new(kind), Source::new(kind), SeededRandom::new(seed));
        for round in 0..20 {
            let mut moves = Vec::new();
            for number in round * 10..round * 10 + random.below(10) {
                if random.below(2) == 0 {
                    source.step(number, Step::Take(Take { from_back: random.below(2) == 0 }));
                    moves.insert(random.below(moves.len() as u64 + 1) as usize, number);
                } else {
                    let command = command(kind, number, &mut random);
                    assert_eq!(source.apply(command.clone()), twin.apply(command), "{kind}, seed {seed}");
                }
            }
            let (pause_ms, is_abandoned) = (random.below(3) * 2_500, random.below(2) == 0);
            source.machine.advance_ms(pause_ms);
            twin.machine.advance_ms(pause_ms);
            for number in moves {
                if is_abandoned {
                    source.abort(number);
                } else {
                    source.step(number, Step::Resolve(false));
                }
            }
            assert_eq!(source.contents(), twin.contents(), "{kind}, seed {seed}, round {round}");
            if kind == PrimitiveKind::Queue {
                source.fail_delivery();
                twin.fail_delivery();
            }
        }
        source.apply(Operation::Delete(Delete {})).unwrap();
        source.machine.advance_ms(0);
        assert!(source.machine.is_empty(), "{kind}, seed {seed}");
    }
}

#[test]
fn committed_move_of_the_last_value_leaves_nothing_behind() {
    for kind in [PrimitiveKind::List, PrimitiveKind::Queue] {
        let mut source = Source::new(kind);
        let value = Transferred { value: vec![7; 1_000].into(), ..Default::default() };
        source.apply(addition(kind, value.clone(), false)).unwrap();
        let mut taken = source.step(1, Step::Take(Take::default())).value.unwrap();
        assert_eq!(taken.record.take().is_some(), kind == PrimitiveKind::Queue);
        assert_eq!(taken, value);
        assert_eq!(source.step(2, Step::Take(Take::default())).value, None);
        source.step(1, Step::Resolve(true));
        assert!(source.machine.is_empty(), "{kind}");
    }
}

#[test]
fn value_returns_between_its_neighbors_after_removals_and_trims() {
    let remove = |position| Operation::ListRemove(list::v1::RemoveRequest { position, ..Default::default() });
    let trim = |start, end| Operation::ListTrim(list::v1::TrimRequest { start, end, primitive: None });
    for (change, expected) in [
        (remove(0), "bXcd"),
        (remove(2), "abXd"),
        (trim(1, Some(3)), "bXc"),
        (trim(3, None), "Xd"),
        (trim(9, None), "X"),
        (trim(0, Some(0)), ""),
    ] {
        let mut source = Source::new(PrimitiveKind::List);
        let append = |source: &mut Source, values: &str| {
            for value in
                values.bytes().map(|byte| Transferred { value: vec![byte].into(), ..Default::default() })
            {
                source.apply(addition(PrimitiveKind::List, value, false)).unwrap();
            }
        };
        append(&mut source, "abX");
        source.step(1, Step::Take(Take { from_back: true }));
        append(&mut source, "cd");
        source.apply(change).unwrap();
        source.step(1, Step::Resolve(false));
        let mut twin = Source::new(PrimitiveKind::List);
        append(&mut twin, expected);
        assert_eq!(source.contents(), twin.contents());
    }
}
