//! The contents of a primitive are those of a simple model that executes the committed commands in order.
//!
//! This covers the types without a model for the linearizability checker, and the acknowledgments and retention of streams.
//! Other invariants show that replicas have the state of the reference state machine, that replies are its results, and that
//! reads are fresh.
//!
//! Models execute only commands that succeeded. They do not check the reason of a rejection, only that it changes nothing.

pub(in crate::sim) mod hash;
pub(in crate::sim) mod hyperloglog;
pub(in crate::sim) mod indexed_map;
pub(in crate::sim) mod list;
pub(in crate::sim) mod multimap;
pub(in crate::sim) mod objects;
pub(in crate::sim) mod queue;
pub(in crate::sim) mod semaphore;
pub(in crate::sim) mod stream;
pub(in crate::sim) mod top_k;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use prost::Message;
use synod_primitives::{Change, Environment};
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{
    Command, MoveRequest, MoveResponse, Query, VersionRequest, VersionResponse,
};
use synod_storage::state::StateRead;
use synod_types::{Index, PrimitiveId, PrimitiveKind};

use super::{Check, Violation};
use crate::sim::committed_log::{Committed, CommittedLog};
use crate::sim::direct::Target;
use crate::sim::kinds::{Profile, profile};
use crate::sim::workload::APPLICATION;

/// The error describes a difference from the model.
type Verdict<T = ()> = Result<T, String>;

/// The expected contents of one primitive.
trait Model {
    /// Executes a command that succeeded, and checks its response.
    fn apply(&mut self, command: Write, done: &Done) -> Verdict;

    /// The version of a key or of the whole primitive, if the model knows it.
    fn version_of(&self, _key: &str) -> Option<u64> {
        None
    }

    /// Sets the version of existing data, because a command has required the previous one.
    fn renew_version(&mut self, _key: &str, _version: u64) {}

    /// Whether a command has only repeated an earlier one, so that it needs no version.
    fn is_retry(&self, _: &Write, _: &Done) -> bool {
        false
    }

    /// Removes the value that a move has returned. Returns the earliest time at which its own TTL can end.
    fn move_out(&mut self, _: &MoveRequest, _value: Option<&Bytes>, _: &Done) -> Verdict<Option<u64>> {
        Err("unexpected move".to_owned())
    }

    /// Adds the value of a move.
    fn move_in(&mut self, _: &MoveRequest, _value: Bytes, _deadline_ms: Option<u64>, _: &Done) -> Verdict {
        Err("unexpected move".to_owned())
    }

    /// Follows what a timer or the leader has caused, for example an expiry.
    fn observe(&mut self, _event: &Event, _now_ms: u64) -> Verdict {
        Ok(())
    }

    /// Compares the model with the results of queries.
    fn compare(&mut self, state: &State<'_>) -> Verdict;
}

/// Creates the model of an empty primitive.
pub(in crate::sim) struct NewModel(fn() -> Box<dyn Model>);

/// The profile of a type with this model.
fn checked_by<M: Model + Default + 'static>() -> Profile {
    Profile { contents: Some(NewModel(|| Box::new(M::default()))), ..Profile::default() }
}

fn model_of(kind: PrimitiveKind) -> Option<Box<dyn Model>> {
    profile(kind).contents.map(|NewModel(new)| new())
}

/// The execution of a command.
struct Done {
    index: u64,
    now_ms: u64,
    response: Bytes,
    /// The options of the primitive.
    options: Option<OfType>,
}

impl Done {
    fn response<R: Message + Default>(&self) -> Verdict<R> {
        R::decode(self.response.clone()).map_err(|error| error.to_string())
    }

    fn returns<R: Message + Default + Debug + PartialEq>(&self, expected: R) -> Verdict {
        same("response", self.response()?, expected)
    }

    /// The maximum length and the default TTL; 0 if there is none.
    const fn limits(&self) -> (u64, u64) {
        match &self.options {
            Some(OfType::List(it) | OfType::Multimap(it) | OfType::IndexedMap(it) | OfType::Objects(it)) => {
                (it.max_len, it.default_ttl_ms)
            }
            Some(OfType::Queue(it)) => (it.max_len, it.default_ttl_ms),
            _ => (0, 0),
        }
    }

    fn default_deadline(&self) -> Option<u64> {
        self.deadline(Some(self.limits().1).filter(|ttl_ms| *ttl_ms > 0))
    }

    fn check_growth(&self, before: u64, after: u64) -> Verdict {
        let (max, _) = self.limits();
        require(max == 0 || after <= before.max(max), "longer than the maximum")
    }

    fn deadline(&self, ttl_ms: Option<u64>) -> Option<u64> {
        ttl_ms.map(|ttl_ms| self.now_ms + ttl_ms)
    }
}

/// A primitive in the reference state machine.
struct State<'a> {
    store: &'a dyn StateRead,
    environment: Environment<'a>,
    primitive: u64,
}

impl State<'_> {
    fn version(&self, query: fn(VersionRequest) -> Read, key: &str) -> Verdict<u64> {
        Ok(self
            .read::<VersionResponse>(query(VersionRequest { primitive: None, key: key.to_owned() }))?
            .version)
    }

    fn read<R: Message + Default>(&self, query: Read) -> Verdict<R> {
        let query = Query { primitive: self.primitive, must_exist: false, operation: Some(query) };
        let result = synod_primitives::query(self.store, self.environment, &query)
            .map_err(|fault| fault.to_string())?;
        R::decode(result.map_err(|error| format!("{query:?}: {error}"))?).map_err(|error| error.to_string())
    }
}

fn same<T: Debug + PartialEq>(what: &str, found: T, expected: T) -> Verdict {
    if found == expected { Ok(()) } else { Err(format!("{what}: found {found:?}, expected {expected:?}")) }
}

fn require(holds: bool, problem: &str) -> Verdict {
    if holds { Ok(()) } else { Err(problem.to_owned()) }
}

fn check_due(deadline_ms: Option<u64>, now_ms: u64) -> Verdict {
    require(deadline_ms.is_some_and(|deadline_ms| deadline_ms <= now_ms), "expired before the end of a TTL")
}

/// The models of all primitives.
#[derive(Default)]
pub(in crate::sim) struct Contents {
    models: BTreeMap<u64, (PrimitiveKind, Box<dyn Model>)>,
    options: BTreeMap<u64, OfType>,
    /// The primitives with commands or events since the last comparison.
    touched: BTreeSet<u64>,
    last_executed: Index,
}

impl Contents {
    /// Checks the next committed entry.
    pub(in crate::sim) fn check(&mut self, log: &CommittedLog, committed: &Committed<'_>) -> Check {
        self.follow(log, committed).map_err(|what| Violation::new("contents", what))
    }

    fn follow(&mut self, log: &CommittedLog, committed: &Committed<'_>) -> Verdict {
        // After a gap in the events, the models do not know what has expired.
        let Some(changes) = committed.changes else { return Ok(()) };
        let mut changes = changes.iter().map(|(_, change)| change).peekable();
        let now_ms = log.machine().applied().time.get();
        for (proposal, outcome) in committed.proposals.iter().zip(&committed.effects.outcomes) {
            let Some(Body::Command(command)) = &proposal.body else { continue };
            // An earlier index belongs to a retry.
            if outcome.index <= self.last_executed {
                continue;
            }
            self.last_executed = outcome.index;
            while let Some(change) = changes.next_if(|change| change.index < outcome.index) {
                self.observe(change, now_ms)?;
            }
            let command = Command::decode(command.clone()).map_err(|error| error.to_string())?;
            let done = |response| Done { index: outcome.index.get(), now_ms, response, options: None };
            self.apply(command, outcome.result.clone().ok().map(done))?;
        }
        changes.try_for_each(|change| self.observe(change, now_ms))?;
        self.compare(log.machine().store(), log.machine().query_environment())
    }

    fn apply(
        &mut self,
        Command { primitive, operation, expected_version, .. }: Command,
        done: Option<Done>,
    ) -> Verdict {
        self.touched.insert(primitive);
        let (Some(operation), Some(done)) = (operation, done) else { return Ok(()) };
        match &operation {
            Write::Create(create) => {
                if let Some(mut options) = create.options.clone().and_then(|options| options.of_type) {
                    options.complete(self.options.get(&primitive));
                    self.options.insert(primitive, options);
                }
            }
            Write::Delete(_) => drop(self.options.remove(&primitive)),
            _ => {}
        }
        let done = Done { options: self.options.get(&primitive).cloned(), ..done };
        let new = match (self.models.get(&primitive), &operation) {
            (Some((kind, _)), Write::Delete(_)) => Some(*kind),
            (Some(_), _) => None,
            (None, _) => operation.kind(),
        };
        let new = new.and_then(|kind| Some((primitive, (kind, model_of(kind)?))));
        self.models.extend(new.filter(|(_, (kind, _))| !Target::has_id(*kind, primitive)));
        let Some((kind, model)) = self.models.get_mut(&primitive) else { return Ok(()) };
        let about = |what: String| format!("{operation:?}: {what}");
        let key = synod_primitives::keys_of(&operation);
        if let Some((accepted, current)) = expected_version.zip(model.version_of(&key))
            && !model.is_retry(&operation, &done)
        {
            same("accepted version", accepted, current).map_err(about)?;
        }
        if expected_version.is_some_and(|version| version > 0) {
            model.renew_version(&key, done.index);
        }
        let (Write::ListMove(request) | Write::QueueMove(request)) = &operation else {
            return model.apply(operation.clone(), &done).map_err(about);
        };
        let (kind, MoveResponse { value }) = (*kind, done.response()?);
        let deadline_ms = model.move_out(request, value.as_ref(), &done).map_err(about)?;
        let (Some(value), Some(empty)) = (value, model_of(kind)) else { return Ok(()) };
        let destination = PrimitiveId::of(APPLICATION, kind, &request.destination).get();
        let done = Done { options: self.options.get(&destination).cloned(), ..done };
        self.touched.insert(destination);
        let (_, model) = self.models.entry(destination).or_insert((kind, empty));
        model.move_in(request, value, deadline_ms, &done).map_err(about)
    }

    fn observe(&mut self, change: &Change, now_ms: u64) -> Verdict {
        let Some((_, model)) = self.models.get_mut(&change.primitive.get()) else { return Ok(()) };
        self.touched.insert(change.primitive.get());
        model.observe(&change.event, now_ms).map_err(|what| format!("{change:?}: {what}"))
    }

    fn compare(&mut self, store: &dyn StateRead, environment: Environment<'_>) -> Verdict {
        while let Some(primitive) = self.touched.pop_first() {
            if let Some((kind, model)) = self.models.get_mut(&primitive) {
                let state = State { store, environment, primitive };
                model.compare(&state).map_err(|what| format!("{kind} {primitive}: {what}"))?;
            }
        }
        Ok(())
    }
}
