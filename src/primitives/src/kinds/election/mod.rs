//! The leader election: a leader and a queue of candidates. Its name determines the partition that stores it.
//!
//! Invariants:
//! - A candidate occurs at most once, as the leader or in the queue.
//! - If the queue is not empty, there is a leader.
//! - Commands of a session for the same candidate take effect in the order of their sequence numbers. So a withdrawal that was
//!   delayed in the network does not remove a candidate that has entered again.
//! - The term is the index of the command that made the leader. So an election without candidates keeps no state, and
//!   still never issues a fencing token twice.
//!
//! Every change emits one event with the new state, also when the last leader leaves.
//!
//! Records: `Header`, the term and the leader; `Queue`, the candidates in order.

mod anoint;
mod demote;
mod enter;
mod evict;
mod get;
mod promote;
mod state;
mod withdraw;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use synod_proto::election::v1::{Event, Term};
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::primitive::v1::{Usage, event};
use synod_types::{AccessLevel, Error};

use self::state::Election;
use crate::engine::apply::Apply as _;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::usage;
use crate::records::keys::Record;

fn check_candidate(candidate: &str) -> Result<(), Error> {
    bounds::name("candidate", candidate, 255)
}

/// Runs a change, emits an event if the election changed, and returns the new state.
fn change(
    context: &mut Context<'_>,
    change: impl FnOnce(&mut Context<'_>, &mut Election) -> Outcome<()>,
) -> Outcome<Term> {
    let mut election = Election::read(&context.view())?;
    change(context, &mut election)?;
    let term = election.term();
    if election.is_changed() {
        election.write(context)?;
        let term = Some(term.clone());
        context.emit("", event::Event::Election(Event { term }));
    }
    Ok(term)
}

/// The state machine.
pub(crate) struct LeaderElection;

impl StateMachine for LeaderElection {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::ElectionEnter(request) => encode(request.apply(context)),
            Command::ElectionWithdraw(request) => encode(request.apply(context)),
            Command::ElectionAnoint(request) => encode(request.apply(context)),
            Command::ElectionPromote(request) => encode(request.apply(context)),
            Command::ElectionDemote(request) => encode(request.apply(context)),
            Command::ElectionEvict(request) => encode(request.apply(context)),
            _ => Err(not_supported()),
        }
    }

    fn required_level(&self, command: &Command) -> AccessLevel {
        match command {
            Command::ElectionEnter(_) | Command::ElectionWithdraw(_) => AccessLevel::Write,
            _ => AccessLevel::Administer,
        }
    }

    fn adds_data(&self, command: &Command) -> bool {
        matches!(command, Command::ElectionEnter(_))
    }

    /// Requests and candidates can always end. What they leave behind is bounded by their number.
    fn ends_something(&self, _: &Command) -> bool {
        true
    }

    fn key_of<'a>(&self, command: &'a Command) -> Cow<'a, str> {
        let candidate = match command {
            Command::ElectionEnter(request) => &request.candidate,
            Command::ElectionWithdraw(request) => &request.candidate,
            Command::ElectionAnoint(request) => &request.candidate,
            Command::ElectionPromote(request) => &request.candidate,
            Command::ElectionDemote(request) => &request.candidate,
            Command::ElectionEvict(request) => &request.candidate,
            _ => "",
        };
        candidate.into()
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::ElectionGet(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some())
    }

    fn usage(&self, view: &View<'_>) -> Outcome<Usage> {
        let [leaders, waiters] = [Record::Header, Record::Queue].map(|record| usage::records(view, record));
        Ok(Usage { length: Some(leaders + waiters), waiters: Some(waiters), ..Usage::default() })
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        change(context, |context, election| {
            for candidate in election.candidates() {
                context.remove_ownership(candidate.session(), candidate.id.as_bytes())?;
            }
            election.clear();
            Ok(())
        })
        .map(|_| ())
    }

    /// Removes the candidates in one step, so that none of them becomes the leader in between.
    fn session_ended(&self, context: &mut Context<'_>, candidates: Vec<Vec<u8>>) -> Outcome<()> {
        let mut ended = BTreeSet::new();
        for candidate in candidates {
            ended.insert(String::from_utf8(candidate).map_err(|_| Failure::unreadable("candidate"))?);
        }
        change(context, |_, election| {
            election.remove(&ended);
            Ok(())
        })
        .map(|_| ())
    }
}
