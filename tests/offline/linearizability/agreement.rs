//! Compares the checker with two references, on thousands of tiny histories, about half of them invalid. One reference
//! tries every order with the model, the other every order with the product's own state machines.

use synod_effort::by_effort;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::samples::SeededRandom;
use synod_testkit::linearizability::models::primitives::{Input, Output, PrimitivesModel};
use synod_testkit::linearizability::models::register::{self, RegisterModel};
use synod_testkit::linearizability::models::{ClockBound, EntryAnswer, map};
use synod_testkit::linearizability::{Budget, Operation, check};
use synod_testkit::sim::kinds::modeled;
use synod_types::{Index, PrimitiveKind};

use crate::assertions::at;
use crate::brute_force::{exists_order, is_linearizable};
use crate::machine::{Machine, Request, primitive};
use crate::recorder::{Fault, Op, Plan, record, record_with_requests};
use crate::requests::Mix;

/// Number of valid and invalid histories.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    good: u64,
    bad: u64,
}

impl Tally {
    fn count(&mut self, is_good: bool) {
        *(if is_good { &mut self.good } else { &mut self.bad }) += 1;
    }

    /// A comparison is worthless if one verdict hardly ever occurs.
    fn assert_both_occur(self, least: u64) {
        assert!(self.good >= least && self.bad >= least, "{self:?}");
    }
}

fn tiny(kind: PrimitiveKind, mix: Mix, fault: Option<Fault>) -> Plan {
    Plan { kind, clients: 3, operations: 6, mix, unanswered_one_in: 8, fault }
}

fn faults() -> impl Iterator<Item = Option<Fault>> {
    Fault::ALL.into_iter().map(Some).chain([None])
}

/// Compares the checker with the brute-force reference on many tiny histories of one primitive type.
fn compare(kind: PrimitiveKind, mix: Mix, seeds: u64) -> Tally {
    let model = PrimitivesModel::new(ClockBound::default());
    let mut tally = Tally::default();
    for fault in faults() {
        for seed in 0..seeds {
            let history = record(tiny(kind, mix, fault), seed);
            let report = check(&model, &history, Budget::default()).unwrap();
            // The reference does not partition by key.
            let expected = is_linearizable(&model, &history);
            assert_eq!(report.is_linearizable(), expected, "{kind} {fault:?} seed {seed}: {report}");
            assert!(fault.is_some() || expected, "{kind} seed {seed}: {report}");
            tally.count(expected);
        }
    }
    tally
}

#[test]
fn checker_agrees_with_brute_force_search() {
    for kind in modeled() {
        let tally =
            compare(kind, Mix { ends: false, joins: false, keys: 2, ..Mix::default() }, by_effort(50, 250));
        println!("{kind}: {tally:?}");
        // Estimates hide many faults.
        let is_estimate =
            matches!(kind, PrimitiveKind::Bloom | PrimitiveKind::CountMin | PrimitiveKind::TDigest);
        tally.assert_both_occur(if is_estimate { by_effort(2, 20) } else { by_effort(9, 90) });
    }
}

#[test]
fn checker_agrees_with_expiry() {
    for kind in [PrimitiveKind::Value, PrimitiveKind::Map, PrimitiveKind::Set, PrimitiveKind::Lock] {
        let tally = compare(kind, Mix { ends: true, joins: false, keys: 2, ..Mix::default() }, 150);
        println!("{kind}: {tally:?}");
        tally.assert_both_occur(40);
    }
}

#[test]
fn checker_agrees_with_joined_keys() {
    for kind in [PrimitiveKind::Map, PrimitiveKind::Set] {
        let tally = compare(kind, Mix { ends: false, joins: true, keys: 2, ..Mix::default() }, 250);
        println!("{kind}: {tally:?}");
        tally.assert_both_occur(90);
    }
}

/// Registers with random responses, which the generator of plausible histories would never produce.
#[test]
fn checker_agrees_on_registers_with_random_responses() {
    let mut tally = Tally::default();
    for seed in 0..6_000 {
        let mut random = SeededRandom::new(seed);
        let history: Vec<_> =
            (0..3 + random.below(4)).map(|client| any_register_operation(client, &mut random)).collect();
        let report = check(&RegisterModel, &history, Budget::default()).unwrap();
        let expected = is_linearizable(&RegisterModel, &history);
        assert_eq!(report.is_linearizable(), expected, "seed {seed}: {report}");
        tally.count(expected);
    }
    println!("{tally:?}");
    tally.assert_both_occur(1_500);
}

fn any_register_operation(
    client: u64,
    random: &mut SeededRandom,
) -> Operation<register::Input, register::Output> {
    let value = |random: &mut SeededRandom| random.below(3);
    let (action, output) = match random.below(4) {
        0 | 1 => (register::Action::Read, register::Output::Read(value(random))),
        2 => (register::Action::Write(value(random)), register::Output::Written),
        _ => {
            let action = register::Action::CompareAndSet(value(random), value(random));
            (action, register::Output::Compared(random.one_in(2)))
        }
    };
    let input = register::Input { register: 0, action };
    let from = random.below(20);
    if random.one_in(5) {
        return Operation::open(client, input, at(from));
    }
    Operation::answered(client, input, at(from), at(from + random.below(12)), output)
}

/// Whether the state machines return exactly these responses for some order of the operations.
fn by_machine(history: &[Op], requests: &[Request]) -> bool {
    let of = |operation: &Op| {
        let index = history.iter().position(|other| std::ptr::eq(other, operation)).unwrap();
        &requests[index]
    };
    let terms: Vec<_> = history.iter().filter_map(|operation| term_in(operation.output()?)).collect();
    let mut step = |machine: &Machine, operation: &Op, _| {
        if matches!(operation.input, Input::Election(_)) {
            return after_election_change(machine, of(operation), operation.output(), &terms);
        }
        let mut after = machine.clone();
        match operation.output().map(|output| version_made(&operation.input, output)) {
            // The version is the index at which the command was executed.
            Some(Some(version)) if version <= after.index.get() => return Vec::new(),
            Some(Some(version)) => after.index = Index(version - 1),
            Some(None) | None => {}
        }
        let output = after.execute(of(operation));
        // An operation that creates no version does not advance the index, so it fits before any version.
        if operation.output().is_none_or(|known| version_made(&operation.input, known).is_none()) {
            after.index = machine.index;
        }
        if operation.output().is_none_or(|known| *known == output) { vec![after] } else { Vec::new() }
    };
    exists_order(&Machine::new(), history, &mut vec![false; history.len()], &mut step)
}

/// The states after an operation on an election. The term of a new leader is the index of the operation. The end of a
/// session does not return it, so every term that another response contains is possible.
fn after_election_change(
    machine: &Machine,
    request: &Request,
    output: Option<&Output>,
    terms: &[u64],
) -> Vec<Machine> {
    let next = machine.index.next().get();
    let later = terms.iter().copied().filter(|term| *term > next);
    let mut states = Vec::new();
    for index in std::iter::once(next).chain(later) {
        let mut after = machine.clone();
        after.index = Index(index - 1);
        let response = after.execute(request);
        if output.is_some_and(|known| *known != response) {
            continue;
        }
        let term = current_term(&after);
        if term.is_none() || term == current_term(machine) {
            // An operation that starts no term does not advance the index, so it fits before any term.
            after.index = machine.index;
            return vec![after];
        }
        states.push(after);
    }
    states
}

fn current_term(machine: &Machine) -> Option<u64> {
    let get = QueryOperation::ElectionGet(Default::default());
    term_in(&machine.clone().execute(&Request::Query(primitive(PrimitiveKind::Election), get)))
}

/// The term in the response of an election with a leader.
fn term_in(output: &Output) -> Option<u64> {
    match output {
        Output::Election(Ok(Some(term))) => Some(term.id).filter(|id| *id > 0),
        _ => None,
    }
}

/// The version that an operation created, according to its response.
fn version_made(input: &Input, output: &Output) -> Option<u64> {
    let answer = match (input, output) {
        (_, Output::Value(Ok(answer)) | Output::Map(Ok(map::Output::One(answer)))) => answer,
        _ => return None,
    };
    match answer {
        EntryAnswer::Written { version, previous } => {
            let kept = previous.as_ref().is_some_and(|previous| previous.version == *version);
            (!kept).then_some(*version)
        }
        EntryAnswer::Counted { version, .. } => Some(*version),
        _ => None,
    }
}

#[test]
fn checker_agrees_with_product_state_machines() {
    let mut compared = 0;
    for kind in [
        PrimitiveKind::Counter,
        PrimitiveKind::Value,
        PrimitiveKind::Map,
        PrimitiveKind::Set,
        PrimitiveKind::Election,
    ] {
        let model = PrimitivesModel::new(ClockBound::default());
        let mut tally = Tally::default();
        for fault in faults() {
            for seed in 0..120 {
                // One key: the state machines have one order of versions for all keys, the models have one for each
                // key.
                let mix = Mix { ends: false, joins: false, keys: 1, ..Mix::default() };
                let plan = Plan { unanswered_one_in: 0, ..tiny(kind, mix, fault) };
                let (history, requests) = record_with_requests(plan, seed);
                let report = check(&model, &history, Budget::default()).unwrap();
                let expected = by_machine(&history, &requests);
                assert_eq!(report.is_linearizable(), expected, "{kind} {fault:?} seed {seed}: {report}");
                tally.count(expected);
                compared += 1;
            }
        }
        println!("{kind}: {tally:?}");
        tally.assert_both_occur(40);
    }
    assert_eq!(compared, 5 * 5 * 120);
}
