//! Property test that compares the election with a list, and the test client that the tests of its commands share.

use proptest::prelude::*;
use synod_effort::by_effort;
use synod_proto::election::v1 as wire;
use synod_proto::election::v1::Term;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{Delete, DeleteResponse, event};
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind, SessionId};

use crate::testing::Machine;

pub(super) fn term(id: u64, leader: &str, queue: &[&str]) -> Term {
    Term { id, leader: leader.into(), queue: queue.iter().map(|id| (*id).to_owned()).collect() }
}

/// An election in its own state machine.
pub(super) struct Election {
    pub(super) machine: Machine,
    id: PrimitiveId,
    /// The terms so far, in order. The tests number them from 1.
    terms: Vec<u64>,
}

/// Defines a method that sends a command for a candidate and returns the resulting term.
macro_rules! command {
    ($name:ident, $request:ident, $response:ident, $operation:ident) => {
        pub(super) fn $name(&mut self, candidate: &str) -> Result<Term, ErrorCode> {
            let request = wire::$request { candidate: candidate.into(), ..Default::default() };
            let response: wire::$response = self.machine.apply(self.id, Operation::$operation(request))?;
            Ok(self.numbered(response.term))
        }
    };
}

impl Election {
    pub(super) fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create_on_first_use(PrimitiveKind::Election, "e");
        Self { machine, id, terms: Vec::new() }
    }

    /// An election with these candidates, each in its own session: 1, 2, 3…
    pub(super) fn with(candidates: &[&str]) -> Self {
        let mut election = Self::new();
        for (session, candidate) in (1..).zip(candidates) {
            election.by(session).enter(candidate).unwrap();
        }
        election.machine.take_changes();
        election
    }

    /// Sends the next commands in this session.
    pub(super) fn by(&mut self, session: u64) -> &mut Self {
        self.machine.session = SessionId(session);
        self
    }

    command!(enter, EnterRequest, EnterResponse, ElectionEnter);
    command!(withdraw, WithdrawRequest, WithdrawResponse, ElectionWithdraw);
    command!(anoint, AnointRequest, AnointResponse, ElectionAnoint);
    command!(promote, PromoteRequest, PromoteResponse, ElectionPromote);
    command!(demote, DemoteRequest, DemoteResponse, ElectionDemote);
    command!(evict, EvictRequest, EvictResponse, ElectionEvict);

    pub(super) fn get(&mut self) -> Term {
        let request = QueryOperation::ElectionGet(wire::GetRequest::default());
        let response: wire::GetResponse = self.machine.query(self.id, request).unwrap();
        self.numbered(response.term)
    }

    fn numbered(&mut self, term: Option<Term>) -> Term {
        let term = term.unwrap();
        if term.id > self.terms.last().copied().unwrap_or_default() {
            self.terms.push(term.id);
        }
        let number = self.terms.iter().position(|id| *id == term.id).map_or(0, |at| at as u64 + 1);
        assert!((number == 0) == term.leader.is_empty(), "terms increase: {term:?} after {:?}", self.terms);
        Term { id: number, ..term }
    }

    /// The states that watchers received since the last call.
    pub(super) fn events(&mut self) -> Vec<Term> {
        let events = self.machine.take_events().into_iter();
        events
            .map(|event| match event {
                event::Event::Election(event) => self.numbered(event.term),
                other => panic!("an election emits election events, not {other:?}"),
            })
            .collect()
    }
}

#[test]
fn term_is_0_without_a_leader() {
    assert_eq!(Election::new().get(), term(0, "", &[]));
}

#[test]
fn session_end_removes_the_leader_and_the_next_candidate_leads() {
    let mut election = Election::with(&["a", "b", "c"]);
    election.machine.end_session(SessionId(1));
    assert_eq!(election.get(), term(2, "b", &["c"]));
    election.machine.end_session(SessionId(3));
    assert_eq!(election.get(), term(2, "b", &[]));
    assert_eq!(election.events(), [term(2, "b", &["c"]), term(2, "b", &[])]);
}

#[test]
fn bug_session_end_of_the_only_leader_emits_an_event() {
    let mut election = Election::with(&["a"]);
    election.machine.end_session(SessionId(1));
    assert_eq!(election.get(), term(0, "", &[]));
    assert_eq!(election.events(), [term(0, "", &[])]);
    assert_eq!(election.by(2).enter("b"), Ok(term(2, "b", &[])));
}

#[test]
fn session_end_never_elects_another_candidate_of_that_session() {
    let mut election = Election::new();
    for candidate in ["a", "b"] {
        election.by(1).enter(candidate).unwrap();
    }
    election.by(2).enter("c").unwrap();
    election.events();
    election.machine.end_session(SessionId(1));
    assert_eq!(election.events(), [term(2, "c", &[])]);
}

#[test]
fn bug_session_end_keeps_candidates_that_another_session_entered_later() {
    let mut election = Election::with(&["a"]);
    election.by(1).withdraw("a").unwrap();
    election.by(2).enter("a").unwrap();
    election.events();
    election.machine.end_session(SessionId(1));
    assert_eq!(election.get(), term(2, "a", &[]));
    assert_eq!(election.events(), []);
    election.by(3).evict("a").unwrap();
    election.by(3).enter("a").unwrap();
    election.machine.end_session(SessionId(2));
    assert_eq!(election.get(), term(3, "a", &[]));
}

#[test]
fn delete_leaves_no_state_and_terms_still_increase() {
    let mut election = Election::with(&["a", "b"]);
    let deleted = election.machine.apply(election.id, Operation::Delete(Delete {}));
    assert_eq!(deleted, Ok(DeleteResponse { deleted: true }));
    assert_eq!(election.events(), [term(0, "", &[])]);
    for session in 1..=2 {
        election.machine.end_session(SessionId(session));
    }
    assert!(election.machine.is_empty());
    assert_eq!(election.by(3).enter("c"), Ok(term(2, "c", &[])), "no fencing token is issued twice");
}

#[test]
fn commands_reject_candidate_names_out_of_bounds() {
    let mut election = Election::new();
    assert_eq!(election.by(1).enter(""), Err(ErrorCode::Invalid));
    assert_eq!(election.enter(&"x".repeat(256)), Err(ErrorCode::Invalid));
    assert_eq!(election.machine.last_error(), "the candidate has 256 bytes: use at most 255");
    assert!(election.enter(&"x".repeat(255)).is_ok());
    let commands =
        [Election::withdraw, Election::anoint, Election::promote, Election::demote, Election::evict];
    for command in commands {
        assert_eq!(command(&mut election, ""), Err(ErrorCode::Invalid));
    }
}

/// The reference model: all candidates in one list, the leader first.
#[derive(Default)]
struct Model {
    term: u64,
    all: Vec<(&'static str, u64)>,
}

impl Model {
    fn position(&self, candidate: &str) -> Option<usize> {
        self.all.iter().position(|(id, _)| *id == candidate)
    }

    fn apply(&mut self, step: &Step) -> Result<(), ErrorCode> {
        let leader = self.all.first().copied();
        match *step {
            Step::Enter(session, candidate) => match self.position(candidate) {
                _ if session == 0 => return Err(ErrorCode::Invalid),
                Some(at) if self.all[at].1 != session => return Err(ErrorCode::AlreadyExists),
                Some(_) => {}
                None => self.all.push((candidate, session)),
            },
            Step::Withdraw(session, candidate) => match self.position(candidate) {
                Some(at) if self.all[at].1 != session => return Err(ErrorCode::Forbidden),
                _ => self.all.retain(|(id, _)| *id != candidate),
            },
            Step::Evict(candidate) => self.all.retain(|(id, _)| *id != candidate),
            Step::Anoint(candidate) => {
                if let Some(at) = self.position(candidate) {
                    let chosen = self.all.remove(at);
                    self.all.insert(0, chosen);
                }
            }
            Step::Promote(candidate) => {
                if let Some(at @ 1..) = self.position(candidate) {
                    self.all.swap(at - 1, at);
                }
            }
            Step::Demote(candidate) => match self.position(candidate) {
                Some(at) if at + 1 < self.all.len() => self.all.swap(at, at + 1),
                _ => {}
            },
            Step::EndSession(session) => self.all.retain(|(_, of)| *of != session),
        }
        if let Some(new) = self.all.first()
            && Some(*new) != leader
        {
            self.term += 1;
        }
        Ok(())
    }

    fn term(&self) -> Term {
        let ids: Vec<_> = self.all.iter().map(|(id, _)| *id).collect();
        match ids.split_first() {
            Some((leader, queue)) => term(self.term, leader, queue),
            None => term(0, "", &[]),
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Enter(u64, &'static str),
    Withdraw(u64, &'static str),
    Anoint(&'static str),
    Promote(&'static str),
    Demote(&'static str),
    Evict(&'static str),
    EndSession(u64),
}

fn steps() -> impl Strategy<Value = Step> {
    let candidate = || prop::sample::select(&["a", "b", "c", "d", "e", "f"][..]);
    prop_oneof![
        8 => (0u64..4, candidate()).prop_map(|(session, id)| Step::Enter(session, id)),
        2 => (0u64..4, candidate()).prop_map(|(session, id)| Step::Withdraw(session, id)),
        2 => candidate().prop_map(Step::Anoint),
        2 => candidate().prop_map(Step::Promote),
        2 => candidate().prop_map(Step::Demote),
        1 => candidate().prop_map(Step::Evict),
        1 => (1u64..4).prop_map(Step::EndSession),
    ]
}

fn perform(election: &mut Election, step: &Step) -> Result<Term, ErrorCode> {
    match *step {
        Step::Enter(session, candidate) => election.by(session).enter(candidate),
        Step::Withdraw(session, candidate) => election.by(session).withdraw(candidate),
        Step::Anoint(candidate) => election.anoint(candidate),
        Step::Promote(candidate) => election.promote(candidate),
        Step::Demote(candidate) => election.demote(candidate),
        Step::Evict(candidate) => election.evict(candidate),
        Step::EndSession(session) => {
            election.machine.end_session(SessionId(session));
            Ok(election.get())
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn election_matches_list_model(steps in prop::collection::vec(steps(), 1..80)) {
        let mut election = Election::new();
        let mut model = Model::default();
        for step in steps {
            let before = model.term();
            let expected = model.apply(&step).map(|()| model.term());
            prop_assert_eq!(perform(&mut election, &step), expected);
            let now = model.term();
            prop_assert_eq!(election.get(), now.clone());
            let event = (now != before).then_some(now);
            prop_assert_eq!(election.events(), Vec::from_iter(event), "one event per change");
        }
    }
}
