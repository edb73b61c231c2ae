//! Property tests over all primitive types. The same commands give the same responses, changes and state on every
//! replica, also on one that was restored from a snapshot. Deleting primitives leaves no state behind.

use bytes::Bytes;
use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::evict::Victim;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Command, Create, Delete, DeleteResponse, DescribeResponse, Evict, Options};
use synod_proto::samples::{Draft, Samples, SeededRandom, typical};
use synod_storage::state::{KeyRange, StateHash, StateRead as _, Table};
use synod_types::{Error, PrimitiveId, PrimitiveKind, SessionId};

use crate::testing::{Machine, described};
use crate::{Change, next_deadline};

#[derive(Clone, Debug)]
enum Step {
    Command { session: u64, input: Input },
    Advance(u64),
    ChangeLeader(u64),
    EndSession(u64),
}

/// The observable result of one step.
#[derive(Debug, PartialEq)]
struct Seen {
    result: Option<Result<Bytes, Error>>,
    fired: u64,
    changes: Vec<Change>,
    hash: StateHash,
}

fn perform(machine: &mut Machine, samples: &Samples, step: &Step) -> Seen {
    let (mut result, mut fired) = (None, 0);
    match step {
        Step::Command { session, input } => {
            machine.session = SessionId(*session);
            result = Some(machine.apply_encoded(command(samples, machine.index.get(), input)));
        }
        Step::Advance(duration_ms) => fired = machine.advance_ms(*duration_ms),
        Step::ChangeLeader(duration_ms) => fired = machine.change_leader_after_ms(*duration_ms),
        Step::EndSession(session) => machine.end_session(SessionId(*session)),
    }
    Seen { result, fired, changes: machine.take_changes(), hash: machine.hash() }
}

/// The random input from which a command is built: what it does, and the numbers for its fields.
#[derive(Clone, Debug)]
struct Input {
    kind: PrimitiveKind,
    action: u8,
    numbers: Vec<u64>,
}

fn command(samples: &Samples, index: u64, input: &Input) -> Command {
    let Input { kind, action, numbers } = input;
    let (primitive, create) = described(*kind, kind.as_str());
    let mut numbers = numbers.iter();
    let mut random = |bound| numbers.next().and_then(|number| number.checked_rem(bound)).unwrap_or(0);
    let operation = match action {
        0 => {
            let options =
                samples.options(*kind, &mut random).map(|options| Options { of_type: Some(options) });
            Some(Operation::Create(Create { options, ..create.clone() }))
        }
        1 => Some(Operation::Delete(Delete {})),
        2 => {
            let key = ["a", "ab", "b", "c"][random(4) as usize].into();
            let victim = Victim { key, version: index.saturating_sub(random(8)) };
            Some(Operation::Evict(Evict { victims: vec![victim] }))
        }
        3..7 => Some(typical::commands(*kind, random(4)).0),
        7..20 => {
            let mut samples = samples.clone();
            samples.learn(Some(index.saturating_sub(random(6))));
            match samples.request(&mut SeededRandom::new(random(u64::MAX)), random(3), *kind, false) {
                Draft::Command(operation) => Some(operation),
                _ => samples.command(*kind, index, &mut random),
            }
        }
        _ => samples.command(*kind, index, &mut random),
    };
    Command {
        primitive: primitive.get(),
        first_use: (action % 2 == 0).then_some(create),
        guard: None,
        expected_options: None,
        expected_version: (*action >= 38).then_some(0),
        operation,
    }
}

fn inputs() -> impl Strategy<Value = Input> {
    (prop::sample::select(PrimitiveKind::ALL.to_vec()), 0u8..40, prop::collection::vec(any::<u64>(), 0..24))
        .prop_map(|(kind, action, numbers)| Input { kind, action, numbers })
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0u64..3, inputs()).prop_map(|(session, input)| Step::Command { session, input }),
        2 => prop_oneof![9 => 1u64..100, 1 => Just(600_000)].prop_map(Step::Advance),
        1 => (1u64..100).prop_map(Step::ChangeLeader),
        1 => (1u64..3).prop_map(Step::EndSession),
    ]
}

/// A machine with one primitive of every type.
fn machine() -> Machine {
    let mut machine = Machine::new();
    for kind in PrimitiveKind::ALL {
        machine.create(kind, kind.as_str());
    }
    machine
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn replicas_agree_even_after_a_snapshot_restore(
        steps in prop::collection::vec(steps(), 1..120), restored_at: prop::sample::Index,
    ) {
        let samples = Samples::default();
        let (mut one, mut other) = (machine(), machine());
        let restored_at = restored_at.index(steps.len());
        for (at, step) in steps.iter().enumerate() {
            if at == restored_at {
                other = other.restored();
            }
            prop_assert_eq!(perform(&mut one, &samples, step), perform(&mut other, &samples, step), "{:?}", step);
            let later = next_deadline(&one.store).unwrap();
            let fired = matches!(step, Step::Advance(_) | Step::ChangeLeader(_));
            prop_assert!(!fired || later.is_none_or(|later| later > one.now), "all due timers have fired");
        }
    }

    #[test]
    fn deleting_all_primitives_leaves_only_recent_lock_commands(
        steps in prop::collection::vec(steps(), 1..120),
    ) {
        let (samples, mut machine) = (Samples::default(), machine());
        for step in &steps {
            perform(&mut machine, &samples, step);
        }
        // Moves create more primitives.
        let all: DescribeResponse = machine.query(PrimitiveId(0), Query::Describe(Default::default())).unwrap();
        for primitive in all.primitives.iter().map(|found| PrimitiveId(found.primitive)) {
            let _: DeleteResponse = machine.apply(primitive, Operation::Delete(Delete {})).unwrap();
        }
        // Other partitions can read the outcomes of transactions until their timers fire.
        machine.advance_ms(24 * 3_600_000);
        for table in Table::ALL {
            let left: Vec<_> = machine.store.scan(table, KeyRange::all()).map(|pair| pair.unwrap().0).collect();
            let is_command = |key: &[u8]| table == Table::Ownership && key[8..16] == [0; 8];
            let is_gaps = |key: &[u8]| table == Table::Meta && key == crate::keys::META_GAPS;
            prop_assert!(left.iter().all(|key| is_command(key) || is_gaps(key)), "{:?}: {:?}", table, left);
        }
    }
}
