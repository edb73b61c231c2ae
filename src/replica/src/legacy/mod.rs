//! Serves programs that were built with the client of release `cd5f0c6`: legacy clients.
//!
//! Their requests name a primitive only by its [legacy ID](PrimitiveId::legacy). A write is translated before it is proposed,
//! so the log has only current IDs. A read is translated when it is served, in the state that it reads.
//!
//! | a legacy client expects | translation |
//! |---|---|
//! | its ID finds the primitive | [`LegacyIds`] |
//! | a read of a missing primitive returns `UnknownPrimitive` | `must_exist` is set |
//! | a watch of a missing primitive delivers the events after its creation | the watch is redirected then |
//! | adding an existing element to a set keeps its TTL | the command expects version 0 |
//! | a put of an equal value changes nothing | `skip_if_equal` is set, from feature level 2 on |
//! | the list of primitives has no pages | one reply, or an error |
//! | there is no `Locked` | `Unavailable`, which it retries, or `Timeout` if the result is final |
//!
//! # Isolation
//!
//! A user can choose a name that has the legacy ID of another primitive. So:
//! - Only the clients that the driver admits are translated. It admits none that is authenticated, so a translation never
//!   gives access to data that the client cannot access anyway.
//! - A client is no longer translated after a request that only later releases send.
//! - An ID that fits several primitives is rejected, and a legacy client cannot create the second of them.

mod ids;

#[cfg(test)]
pub(crate) use ids::KEPT;
pub(crate) use ids::LegacyIds;

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use synod_primitives::{description_of, descriptions, is_registered};
use synod_proto::decode_request;
use synod_proto::map::v1::LocksResponse;
use synod_proto::map::v1::transact_request::operation::Operation as Part;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::primitive::v1::{Command, Create, Describe, DescribeResponse, Description, Query};
use synod_proto::session::v1::Propose;
use synod_proto::set::v1::AddResponse;
use synod_protocol::{Leadership, Role};
use synod_storage::state::Fault;
use synod_transactions::locks_of_command;
use synod_types::{Error, ErrorCode, Feature, Position, PrimitiveId, PrimitiveKind, Sequence, SessionId};

use self::ids::Alias;
use crate::event::ClientId;
use crate::machine::{Machine, Outcome};
use crate::reads::Read;
use crate::reads::watches::{WatchId, Watches};
use crate::replica::compacted;

/// Maximum size of a list of primitives without pages.
const LIST_BYTES_MAX: usize = 32 << 20;

/// What is known about an admitted client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Release {
    /// The requests of the client so far fit every release.
    Unknown,
    /// It has used a legacy ID.
    Legacy,
}

/// The meaning of an ID in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    /// It is a current ID.
    Current,
    /// It is the legacy ID of this primitive.
    Legacy(PrimitiveId),
    /// No primitive of this partition has it.
    Missing,
    /// It fits several primitives.
    Ambiguous,
}

/// The clients that are or might be legacy clients.
#[derive(Debug, Default)]
pub(crate) struct LegacyClients {
    clients: BTreeMap<ClientId, Release>,
}

impl LegacyClients {
    pub(crate) fn admit(&mut self, client: ClientId) {
        self.clients.insert(client, Release::Unknown);
    }

    pub(crate) fn remove(&mut self, client: ClientId) {
        self.clients.remove(&client);
    }

    /// Translates a write. Returns what translates its outcome, if that is necessary.
    ///
    /// # Errors
    /// The reply, if the write must not be proposed. It might repeat a write that was executed. So the client either sends
    /// it again with the same sequence number, or the error is ambiguous.
    pub(crate) fn translate_write(
        &mut self,
        machine: &Machine,
        leadership: Leadership,
        client: ClientId,
        propose: &mut Propose,
    ) -> Result<Option<LegacyWrite>, Error> {
        if !self.clients.contains_key(&client) || leadership.role != Role::Leader {
            return Ok(None);
        }
        // Encoding it again would drop unknown fields, for which the replica rejects the command.
        let command = decode_request::<Command>(propose.command.clone())?.ok();
        let Some(mut command) = command.filter(|it| it.encoded_len() == propose.command.len()) else {
            return Ok(None);
        };
        let id = PrimitiveId(command.primitive);
        let meaning = match &command.operation {
            Some(Write::Create(create)) => self.resolve_create(machine, client, id, create)?,
            _ => self.resolve(machine, client, id, command.first_use.is_some())?,
        };
        let is_set_add =
            matches!(command.operation, Some(Write::SetAdd(_))) && command.expected_version.is_none();
        match meaning {
            Meaning::Current => return Ok(None),
            Meaning::Ambiguous => return Err(Error::ambiguous(ErrorCode::Forbidden, AMBIGUOUS)),
            // Entries of earlier leaders might create the primitive.
            Meaning::Missing if machine.applied().term != leadership.term => {
                return Err(Error::new(ErrorCode::Unavailable, "the new leader is not ready yet: try again"));
            }
            Meaning::Missing => {}
            Meaning::Legacy(primitive) => {
                command.primitive = primitive.get();
                check_unlocked(machine, &command)?;
                if is_set_add {
                    command.expected_version = Some(0);
                }
                if machine.configuration().feature_level.has(Feature::EqualWritesChangeVersion) {
                    skip_equal_values(&mut command);
                }
                propose.command = command.encode_to_vec().into();
            }
        }
        let (session, sequence) = (SessionId(propose.session_id), Sequence(propose.sequence));
        Ok(Some(LegacyWrite { session, sequence, is_set_add, is_translated: meaning != Meaning::Missing }))
    }

    /// Translates a read that is about to be served, of any client. Returns its result if it is already known.
    ///
    /// A number that is no ID of the right type never reads as an empty primitive: the client might compute IDs differently.
    ///
    /// # Errors
    /// The reply.
    pub(crate) fn translate_read(
        &mut self,
        machine: &Machine,
        client: ClientId,
        read: &mut Read,
    ) -> Result<Option<Bytes>, Error> {
        match read {
            Read::Query(query) => {
                let Query { primitive, must_exist, operation } = &mut **query;
                if let Some(QueryOperation::Describe(describe)) = operation {
                    return self.describe(machine, client, PrimitiveId(*primitive), describe);
                }
                let kind = operation.as_ref().and_then(QueryOperation::kind);
                self.translate_target(machine, client, kind, primitive, must_exist)?;
            }
            Read::Scan(scan) => {
                let kind = scan.operation.as_ref().and_then(|operation| operation.kind());
                self.translate_target(machine, client, kind, &mut scan.primitive, &mut scan.must_exist)?;
            }
            Read::Watch(filter, after, application) => {
                let meaning = self.resolve(machine, client, filter.primitive, application.is_some())?;
                filter.primitive = watched(machine, filter.primitive, meaning, *after)?;
            }
            Read::KeepAlive(_) => {}
        }
        Ok(None)
    }

    /// Translates the error of a read.
    pub(crate) fn translate_error(&self, client: ClientId, error: Error) -> Error {
        if error.code() == ErrorCode::Locked && self.is_legacy(client) {
            locked(ErrorCode::Unavailable)
        } else {
            error
        }
    }

    /// Redirects the watches that wait for the primitives that the last log entry has created. Must precede the delivery of
    /// its events.
    pub(crate) fn redirect_watches(&self, machine: &Machine, watches: &mut Watches) {
        if self.clients.is_empty() {
            return;
        }
        for Alias { legacy, current } in machine.legacy_ids().created() {
            watches.redirect(*legacy, *current, |client| self.clients.contains_key(&client));
        }
    }

    /// Ends the watches of all admitted clients, and returns them with their reply. A snapshot does not show when primitives
    /// were created, so these watches must start again.
    pub(crate) fn end_watches(&self, watches: &mut Watches) -> (Vec<WatchId>, Error) {
        let ended: Vec<_> = self.clients.keys().flat_map(|client| watches.of_client(*client)).collect();
        for watch in &ended {
            watches.remove(*watch);
        }
        let message = "the replica has received a snapshot: watch again from the last position";
        (ended, Error::new(ErrorCode::Unavailable, message))
    }

    /// The current ID of the primitive that a client names.
    pub(crate) fn current_id(&self, machine: &Machine, client: ClientId, id: PrimitiveId) -> PrimitiveId {
        match self.meaning(machine, client, id) {
            Ok(Meaning::Legacy(primitive)) => primitive,
            _ => id,
        }
    }

    fn is_legacy(&self, client: ClientId) -> bool {
        self.clients.get(&client) == Some(&Release::Legacy)
    }

    fn meaning(&self, machine: &Machine, client: ClientId, id: PrimitiveId) -> Result<Meaning, Fault> {
        let Some(release) = self.clients.get(&client) else { return Ok(Meaning::Current) };
        if is_registered(machine.store(), id)? {
            return Ok(if *release == Release::Legacy { Meaning::Ambiguous } else { Meaning::Current });
        }
        Ok(match *machine.legacy_ids().find(machine.store(), id)? {
            [] => Meaning::Missing,
            [primitive] => Meaning::Legacy(primitive),
            _ => Meaning::Ambiguous,
        })
    }

    /// Finds the meaning of an ID, and records what it shows about the client. `is_later` is whether the request has a field
    /// that legacy clients do not know.
    fn resolve(
        &mut self,
        machine: &Machine,
        client: ClientId,
        id: PrimitiveId,
        is_later: bool,
    ) -> Result<Meaning, Fault> {
        let meaning = if is_later { Meaning::Current } else { self.meaning(machine, client, id)? };
        Ok(self.record(client, meaning))
    }

    /// As [`LegacyClients::resolve`], for the only command that contains the name.
    fn resolve_create(
        &mut self,
        machine: &Machine,
        client: ClientId,
        id: PrimitiveId,
        Create { application, kind, name, .. }: &Create,
    ) -> Result<Meaning, Error> {
        let Some(alias) = Alias::of(application, *kind, name).filter(|alias| alias.legacy == id) else {
            return Ok(self.record(client, Meaning::Current));
        };
        let meaning = self.record(client, Meaning::Legacy(alias.current));
        let found = machine.legacy_ids().find(machine.store(), id)?;
        if is_registered(machine.store(), id)? || found.iter().any(|other| *other != alias.current) {
            return Err(ambiguous());
        }
        Ok(meaning)
    }

    fn record(&mut self, client: ClientId, meaning: Meaning) -> Meaning {
        match meaning {
            Meaning::Current => self.remove(client),
            Meaning::Legacy(_) => drop(self.clients.insert(client, Release::Legacy)),
            Meaning::Missing | Meaning::Ambiguous => {}
        }
        meaning
    }

    /// Translates the fields that queries and scans share.
    fn translate_target(
        &mut self,
        machine: &Machine,
        client: ClientId,
        kind: Option<PrimitiveKind>,
        id: &mut u64,
        must_exist: &mut bool,
    ) -> Result<(), Error> {
        match self.resolve(machine, client, PrimitiveId(*id), *must_exist)? {
            Meaning::Ambiguous => return Err(ambiguous()),
            Meaning::Legacy(primitive) => *id = primitive.get(),
            Meaning::Missing => *must_exist = self.is_legacy(client),
            Meaning::Current => {}
        }
        *must_exist |= kind.is_some_and(|kind| !PrimitiveId(*id).has_kind(kind));
        Ok(())
    }

    /// Answers a query for one or all descriptions, unless the client is known to be of a later release.
    fn describe(
        &mut self,
        machine: &Machine,
        client: ClientId,
        id: PrimitiveId,
        Describe { application, name, page, with_usage }: &Describe,
    ) -> Result<Option<Bytes>, Error> {
        let is_wanted = |found: &Description| application.is_empty() || found.application == *application;
        let primitives =
            match self.resolve(machine, client, id, !name.is_empty() || *page != 0 || *with_usage)? {
                Meaning::Current => return Ok(None),
                Meaning::Ambiguous => return Err(ambiguous()),
                Meaning::Missing if id == PrimitiveId::default() => list(machine, is_wanted)?,
                Meaning::Missing => Vec::new(),
                Meaning::Legacy(primitive) => {
                    let found = description_of(machine.store(), primitive)?.filter(is_wanted);
                    found.map(|found| Description { primitive: id.get(), ..found }).into_iter().collect()
                }
            };
        Ok(Some(DescribeResponse { primitives, next_page: 0 }.encode_to_vec().into()))
    }
}

/// A write whose outcome must be translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LegacyWrite {
    session: SessionId,
    sequence: Sequence,
    is_set_add: bool,
    /// False if no primitive had its ID.
    is_translated: bool,
}

impl LegacyWrite {
    pub(crate) fn translate_outcome(self, machine: &Machine, mut outcome: Outcome) -> Result<Outcome, Fault> {
        let code = |outcome: &Outcome| outcome.result.as_ref().err().map(Error::code);
        // The translation of a retry differs if the primitive was created or deleted since the first attempt. The session
        // then rejects it as another command with the same sequence number.
        if !outcome.is_final
            && code(&outcome) == Some(ErrorCode::Invalid)
            && let Some(first) = machine.stored_outcome(self.session, self.sequence)?
        {
            outcome = first;
        }
        match code(&outcome) {
            Some(ErrorCode::Conflict) if self.is_set_add => {
                outcome.result = Ok(AddResponse { added: false }.encode_to_vec().into());
            }
            // A retry with the same sequence number would get the same result.
            Some(ErrorCode::Locked) if self.is_translated => outcome.result = Err(locked(ErrorCode::Timeout)),
            _ => {}
        }
        Ok(outcome)
    }
}

/// The ID by which a watch selects events.
fn watched(
    machine: &Machine,
    id: PrimitiveId,
    meaning: Meaning,
    after: Position,
) -> Result<PrimitiveId, Error> {
    let is_past = after != Position(0) && after < machine.history().last();
    match meaning {
        Meaning::Legacy(primitive) => Ok(primitive),
        Meaning::Ambiguous => Err(ambiguous()),
        Meaning::Missing if is_past && machine.legacy_ids().might_have_events(id, after) => Err(compacted()),
        Meaning::Current if !PrimitiveKind::ALL.into_iter().any(|kind| id.has_kind(kind)) => {
            let message = format!("no primitive can have the ID {:016x}: update the Synod client", id.get());
            Err(Error::new(ErrorCode::UnknownPrimitive, message))
        }
        Meaning::Missing | Meaning::Current => Ok(id),
    }
}

/// All wanted descriptions of the partition.
fn list(machine: &Machine, is_wanted: impl Fn(&Description) -> bool) -> Result<Vec<Description>, Error> {
    let (mut primitives, mut bytes) = (Vec::new(), 0);
    for description in descriptions(machine.store()) {
        let description = description?;
        if is_wanted(&description) {
            bytes += description.encoded_len();
            primitives.push(description);
        }
        if bytes > LIST_BYTES_MAX {
            let message = format!(
                "the list of primitives has more than {LIST_BYTES_MAX} bytes: list one application, or update the \
                 Synod client"
            );
            return Err(Error::new(ErrorCode::NotSupported, message));
        }
    }
    Ok(primitives)
}

/// Lets the puts of a command change nothing if the entry has their value.
fn skip_equal_values(command: &mut Command) {
    match &mut command.operation {
        Some(Write::MapPut(put)) => put.skip_if_equal = true,
        Some(Write::MapTransact(transact)) => {
            for operation in &mut transact.operations {
                if let Some(Part::Put(put)) = &mut operation.operation {
                    put.skip_if_equal = true;
                }
            }
        }
        _ => {}
    }
}

/// Rejects a write to a key that a transaction has locked, before it uses up its sequence number.
fn check_unlocked(machine: &Machine, command: &Command) -> Result<(), Error> {
    let Some(operation) = command.operation.as_ref().filter(|it| it.kind() == Some(PrimitiveKind::Map))
    else {
        return Ok(());
    };
    let operation = Some(QueryOperation::MapLocks(locks_of_command(operation)));
    let query = Query { primitive: command.primitive, must_exist: false, operation };
    // If the query is invalid, so is the command.
    let locks =
        synod_primitives::query(machine.store(), machine.query_environment(), &query)?.unwrap_or_default();
    if LocksResponse::decode(locks).is_ok_and(|locks| !locks.transactions.is_empty()) {
        return Err(locked(ErrorCode::Unavailable));
    }
    Ok(())
}

fn locked(code: ErrorCode) -> Error {
    Error::new(code, "a transaction has locked a key of the map: try again")
}

const AMBIGUOUS: &str = "this version of the Synod client computes the same ID for another primitive: update the client, or use another name";

fn ambiguous() -> Error {
    Error::new(ErrorCode::Forbidden, AMBIGUOUS)
}
