//! Model of the leader election. Every successful response contains the whole state, so the search is cheap.
//!
//! The term of a new leader is any number that is greater than all earlier terms.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_types::{ErrorCode, PrimitiveId};

use super::Answer;
use super::entry::Known;
use crate::linearizability::model::{Call, Model, Scope};

/// An action on an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Adds a candidate for a session.
    Enter {
        /// The candidate.
        candidate: String,
        /// The session; 0 for none, which is rejected.
        session: u64,
        /// The sequence number of the command in its session.
        sequence: u64,
    },
    /// Removes a candidate of a session.
    Withdraw {
        /// The candidate.
        candidate: String,
        /// The session; 0 for none.
        session: u64,
        /// The sequence number of the command in its session.
        sequence: u64,
    },
    /// Makes a waiting candidate the leader.
    Anoint(String),
    /// Moves a candidate up one place.
    Promote(String),
    /// Moves a candidate down one place.
    Demote(String),
    /// Removes a candidate of any session.
    Evict(String),
    /// Returns the state.
    Get,
    /// Ends a session. The response contains the state after it, or nothing.
    EndSession(u64),
}

/// An action on a certain election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The election.
    pub election: PrimitiveId,
    /// The action.
    pub action: Action,
}

/// The state of an election in a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Term {
    /// The term; 0 if there is no leader.
    pub id: u64,
    /// The leader; empty if there is none.
    pub leader: String,
    /// The waiting candidates, in order.
    pub queue: Vec<String>,
}

/// The response of an election: its state, or nothing for the end of a session.
pub type Output = Option<Term>;

/// The leader and the waiting candidates.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ElectionState {
    /// The term of the last leader.
    term: Known,
    /// The candidates and their sessions. The first one is the leader.
    candidates: Vec<(String, u64)>,
    /// The last sequence number with which each session has entered or withdrawn a candidate. Shared between states that differ
    /// only elsewhere.
    named: Arc<BTreeMap<(u64, String), u64>>,
}

/// The model.
#[derive(Clone, Copy, Debug)]
pub struct ElectionModel {
    /// Maximum number of waiting candidates.
    pub waiters_max: usize,
}

impl Default for ElectionModel {
    fn default() -> Self {
        Self { waiters_max: usize::MAX }
    }
}

impl Model for ElectionModel {
    type Input = Input;
    type Output = Answer<Output>;
    type State = ElectionState;
    type Key = PrimitiveId;

    fn scope(&self, input: &Input) -> Scope<PrimitiveId> {
        Scope::One(input.election)
    }

    fn initial(&self, _: &[PrimitiveId]) -> ElectionState {
        ElectionState { term: Known::Exactly(0), candidates: Vec::new(), named: Arc::default() }
    }

    fn step(
        &self,
        state: &ElectionState,
        call: Call<'_, Input, Answer<Output>>,
        next: &mut Vec<ElectionState>,
    ) {
        let mut after = state.clone();
        let done = after.act(&call.input.action, self.waiters_max);
        let fits = match (done, call.output) {
            (_, None) => true,
            (Ok(()), Some(Ok(Some(term)))) => after.is(term),
            (Ok(()), Some(Ok(None))) => matches!(call.input.action, Action::EndSession(_)),
            (Err(expected), Some(Err(code))) => expected == *code,
            _ => false,
        };
        next.extend(fits.then_some(after));
    }

    fn is_read_only(&self, input: &Input, output: Option<&Answer<Output>>) -> bool {
        input.action == Action::Get || matches!(output, Some(Err(_)))
    }

    fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
        one.action == other.action
    }
}

impl ElectionState {
    /// Whether a response can show this state. Records the term in it.
    fn is(&mut self, term: &Term) -> bool {
        let queue = self.candidates.iter().skip(1).map(|(candidate, _)| candidate);
        if self.leader().unwrap_or_default() != term.leader || !queue.eq(&term.queue) {
            return false;
        }
        if self.candidates.is_empty() {
            return term.id == 0;
        }
        let is_possible = self.term.can_be(term.id);
        self.term = Known::Exactly(term.id);
        is_possible
    }

    fn leader(&self) -> Option<&str> {
        self.candidates.first().map(|(leader, _)| leader.as_str())
    }

    fn index_of(&self, candidate: &str) -> Option<usize> {
        self.candidates.iter().position(|(found, _)| found == candidate)
    }

    fn session_of(&self, candidate: &str) -> Option<u64> {
        self.candidates.iter().find(|(found, _)| found == candidate).map(|(_, session)| *session)
    }

    /// Applies an action. A rejected action changes nothing.
    fn act(&mut self, action: &Action, waiters_max: usize) -> Result<(), ErrorCode> {
        let before = self.leader().map(str::to_owned);
        match action {
            Action::Get => {}
            Action::Enter { candidate, session, sequence } => {
                self.enter(candidate, (*session, *sequence), waiters_max)?;
                self.name(candidate, *session, *sequence);
            }
            Action::Withdraw { candidate, session, sequence } => {
                if self.session_of(candidate).is_some_and(|owner| owner != *session) {
                    return Err(ErrorCode::Forbidden);
                }
                if !self.is_superseded(candidate, *session, *sequence) {
                    self.candidates.retain(|(found, _)| found != candidate);
                }
                self.name(candidate, *session, *sequence);
            }
            Action::Evict(candidate) => self.candidates.retain(|(found, _)| found != candidate),
            Action::EndSession(session) => self.candidates.retain(|(_, owner)| owner != session),
            Action::Anoint(candidate) => {
                if let Some(index) = self.index_of(candidate) {
                    let chosen = self.candidates.remove(index);
                    self.candidates.insert(0, chosen);
                }
            }
            Action::Promote(candidate) => {
                if let Some(index @ 1..) = self.index_of(candidate) {
                    self.candidates.swap(index - 1, index);
                }
            }
            Action::Demote(candidate) => {
                let index = self.index_of(candidate).filter(|index| index + 1 < self.candidates.len());
                if let Some(index) = index {
                    self.candidates.swap(index, index + 1);
                }
            }
        }
        // A new term starts only with a different leader, not when the last candidate leaves.
        if self.leader().is_some_and(|leader| before.as_deref() != Some(leader)) {
            let (Known::Exactly(last) | Known::AtLeast(last)) = self.term;
            self.term = Known::AtLeast(last + 1);
        }
        Ok(())
    }

    /// Records that a command has named a candidate.
    fn name(&mut self, candidate: &str, session: u64, sequence: u64) {
        let last = Arc::make_mut(&mut self.named).entry((session, candidate.to_owned())).or_default();
        *last = sequence.max(*last);
    }

    /// Whether a later command of the session has named the candidate.
    fn is_superseded(&self, candidate: &str, session: u64, sequence: u64) -> bool {
        self.named.get(&(session, candidate.to_owned())).is_some_and(|last| *last > sequence)
    }

    fn enter(
        &mut self,
        candidate: &str,
        (session, sequence): (u64, u64),
        waiters_max: usize,
    ) -> Result<(), ErrorCode> {
        if session == 0 {
            return Err(ErrorCode::Invalid);
        }
        match self.session_of(candidate) {
            Some(owner) if owner == session => Ok(()),
            Some(_) => Err(ErrorCode::AlreadyExists),
            None if self.is_superseded(candidate, session, sequence) => Err(ErrorCode::NotHeld),
            // The first candidate leads and does not wait.
            None if self.candidates.len() > waiters_max => Err(ErrorCode::ResourceExhausted),
            None => {
                self.candidates.push((candidate.to_owned(), session));
                Ok(())
            }
        }
    }
}
