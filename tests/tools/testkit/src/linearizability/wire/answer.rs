//! Converts wire responses to outputs of the models.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use synod_proto::lock::v1::Mode;
use synod_proto::lock::v1::acquire_response::Outcome;
use synod_proto::{counter, election, lock, map, set, value};
use synod_types::ErrorCode;

use super::{UnreadableResponse, sketch, stream};
use crate::linearizability::models::primitives::{Input, Output};
use crate::linearizability::models::{
    Answer, EntryAction, EntryAnswer, Versioned, counter as counters, election as elections, lock as locks,
    map as maps, set as sets,
};

pub(super) type Result<T, E = UnreadableResponse> = std::result::Result<T, E>;

/// Converts the response to an input, or its error. For listings, use [`listing`].
///
/// # Errors
/// [`UnreadableResponse`] if the response does not match the type of the input.
pub fn answer(input: &Input, response: Answer<Bytes>) -> Result<Output> {
    Ok(match input {
        Input::Counter(request) => Output::Counter(read(response, |bytes| counter(&request.action, bytes))?),
        Input::Value(request) => Output::Value(read(response, |bytes| value(&request.action, bytes))?),
        Input::Map(request) => Output::Map(read(response, |bytes| map(&request.action, bytes))?),
        Input::Set(request) => Output::Set(read(response, |bytes| set(&request.action, bytes))?),
        Input::Lock(request) => Output::Lock(read(response, |bytes| lock(&request.action, bytes))?),
        Input::Election(request) => {
            Output::Election(read(response, |bytes| election(&request.action, bytes))?)
        }
        Input::Stream(request) => {
            Output::Stream(read(response, |bytes| stream::output(&request.action, bytes))?)
        }
        Input::Sketch(request) => Output::Sketch(read(response, |bytes| sketch::output(request, bytes))?),
    })
}

/// Combines all chunks of a listing into one output.
///
/// # Errors
/// [`UnreadableResponse`] if the input is not a listing, or the chunks do not belong to it.
pub fn listing(input: &Input, chunks: &[Bytes]) -> Result<Output> {
    match input {
        Input::Map(maps::Input { action: maps::Action::List(_), .. }) => {
            let mut entries = Vec::new();
            for chunk in chunks {
                let chunk: map::v1::ListResponse = decode("map list", chunk.clone())?;
                entries.extend(
                    chunk
                        .entries
                        .into_iter()
                        .map(|entry| (entry.key, Versioned { value: entry.value, version: entry.version })),
                );
            }
            Ok(Output::Map(Ok(maps::Output::Listed(entries))))
        }
        Input::Set(sets::Input { action: sets::Action::List(_), .. }) => {
            let mut elements = Vec::new();
            for chunk in chunks {
                let chunk: set::v1::ListResponse = decode("set list", chunk.clone())?;
                elements.extend(chunk.elements);
            }
            Ok(Output::Set(Ok(sets::Output::Listed(elements))))
        }
        other => Err(unreadable(&format!("{other:?}"), "the request is not a listing")),
    }
}

fn read<T>(response: Answer<Bytes>, decode: impl FnOnce(Bytes) -> Result<T>) -> Result<Answer<T>> {
    match response {
        Ok(bytes) => decode(bytes).map(Ok),
        Err(code) => Ok(Err::<T, ErrorCode>(code)),
    }
}

fn unreadable(request: &str, reason: &str) -> UnreadableResponse {
    UnreadableResponse { request: request.to_owned(), reason: reason.to_owned() }
}

pub(super) fn decode<M: Message + Default>(request: &str, bytes: Bytes) -> Result<M> {
    M::decode(bytes).map_err(|error| unreadable(request, &error.to_string()))
}

/// Requires a field.
pub(super) fn present<T>(request: &str, field: &str, value: Option<T>) -> Result<T> {
    value.ok_or_else(|| unreadable(request, &format!("{field} is missing")))
}

fn counter(action: &counters::Action, bytes: Bytes) -> Result<counters::Number> {
    let number = |value| counters::Number { value, previous: None };
    Ok(match action {
        counters::Action::Get => number(decode::<counter::v1::GetResponse>("counter get", bytes)?.value),
        counters::Action::Set(_) => {
            let response: counter::v1::SetResponse = decode("counter set", bytes)?;
            counters::Number { value: response.value, previous: Some(response.previous) }
        }
        counters::Action::Update { .. } => {
            number(decode::<counter::v1::UpdateResponse>("counter update", bytes)?.value)
        }
        counters::Action::Increment(_) => {
            number(decode::<counter::v1::IncrementResponse>("counter increment", bytes)?.value)
        }
        counters::Action::Decrement(_) => {
            number(decode::<counter::v1::DecrementResponse>("counter decrement", bytes)?.value)
        }
    })
}

fn written(version: u64, previous: Option<Versioned>) -> EntryAnswer {
    EntryAnswer::Written { version, previous }
}

fn of_value(versioned: value::v1::Versioned) -> Versioned {
    Versioned { value: versioned.value, version: versioned.version }
}

fn value(action: &EntryAction, bytes: Bytes) -> Result<EntryAnswer> {
    Ok(match action {
        EntryAction::Get => {
            let response: value::v1::GetResponse = decode("value get", bytes)?;
            EntryAnswer::Found(Versioned { value: response.value, version: response.version })
        }
        EntryAction::Set { .. } => {
            let response: value::v1::SetResponse = decode("value set", bytes)?;
            written(response.version, response.previous.map(of_value))
        }
        EntryAction::Insert { .. } => {
            written(decode::<value::v1::InsertResponse>("value insert", bytes)?.version, None)
        }
        EntryAction::Update { .. } => {
            let response: value::v1::UpdateResponse = decode("value update", bytes)?;
            written(response.version, response.previous.map(of_value))
        }
        EntryAction::Remove { .. } => {
            let response: value::v1::DeleteResponse = decode("value delete", bytes)?;
            EntryAnswer::Removed(of_value(present("value delete", "previous", response.previous)?))
        }
        EntryAction::Put { .. } | EntryAction::Increment(_) | EntryAction::Check { .. } => {
            return Err(unreadable(&format!("{action:?}"), "values do not have this operation"));
        }
    })
}

fn of_map(versioned: map::v1::Versioned) -> Versioned {
    Versioned { value: versioned.value, version: versioned.version }
}

fn map(action: &maps::Action, bytes: Bytes) -> Result<maps::Output> {
    Ok(match action {
        maps::Action::One(_, action) => maps::Output::One(map_entry(action, bytes)?),
        maps::Action::Transact(parts) | maps::Action::TransactOver(_, parts) => {
            let response: map::v1::TransactResponse = decode("map transact", bytes)?;
            if response.results.len() != parts.len() {
                return Err(unreadable(
                    "map transact",
                    "the number of results differs from the number of operations",
                ));
            }
            let results = parts.iter().zip(response.results);
            let answers = results.map(|((_, action), result)| {
                let previous = result.previous.map(of_map);
                Ok(match action {
                    EntryAction::Remove { .. } => {
                        EntryAnswer::Removed(present("map transact", "the removed entry", previous)?)
                    }
                    EntryAction::Check { .. } | EntryAction::Get => EntryAnswer::Checked(previous),
                    _ => written(result.version, previous),
                })
            });
            maps::Output::Transacted(answers.collect::<Result<_>>()?)
        }
        maps::Action::Len => maps::Output::Count(decode::<map::v1::LenResponse>("map len", bytes)?.entries),
        maps::Action::Clear => {
            maps::Output::Count(decode::<map::v1::ClearResponse>("map clear", bytes)?.removed)
        }
        maps::Action::List(_) => return Err(unreadable("map list", "listings arrive in chunks")),
    })
}

fn map_entry(action: &EntryAction, bytes: Bytes) -> Result<EntryAnswer> {
    Ok(match action {
        EntryAction::Get => {
            let response: map::v1::GetResponse = decode("map get", bytes)?;
            EntryAnswer::Found(Versioned { value: response.value, version: response.version })
        }
        EntryAction::Put { .. } => {
            let response: map::v1::PutResponse = decode("map put", bytes)?;
            written(response.version, response.previous.map(of_map))
        }
        EntryAction::Insert { .. } => {
            written(decode::<map::v1::InsertResponse>("map insert", bytes)?.version, None)
        }
        EntryAction::Update { .. } => {
            let response: map::v1::UpdateResponse = decode("map update", bytes)?;
            written(response.version, response.previous.map(of_map))
        }
        EntryAction::Increment(_) => {
            let response: map::v1::IncrementResponse = decode("map increment", bytes)?;
            EntryAnswer::Counted { value: response.value, version: response.version }
        }
        EntryAction::Remove { .. } => {
            let response: map::v1::RemoveResponse = decode("map remove", bytes)?;
            EntryAnswer::Removed(of_map(present("map remove", "removed", response.removed)?))
        }
        EntryAction::Set { .. } | EntryAction::Check { .. } => {
            return Err(unreadable(&format!("{action:?}"), "maps do not have this operation"));
        }
    })
}

fn set(action: &sets::Action, bytes: Bytes) -> Result<sets::Output> {
    Ok(match action {
        sets::Action::Add { .. } => sets::Output::Is(decode::<set::v1::AddResponse>("set add", bytes)?.added),
        sets::Action::Remove(_) => {
            sets::Output::Is(decode::<set::v1::RemoveResponse>("set remove", bytes)?.removed)
        }
        sets::Action::Contains(_) => {
            sets::Output::Is(decode::<set::v1::ContainsResponse>("set contains", bytes)?.contains)
        }
        sets::Action::Len => sets::Output::Count(decode::<set::v1::LenResponse>("set len", bytes)?.elements),
        sets::Action::Clear => {
            sets::Output::Count(decode::<set::v1::ClearResponse>("set clear", bytes)?.removed)
        }
        sets::Action::List(_) => return Err(unreadable("set list", "listings arrive in chunks")),
    })
}

fn lock(action: &locks::Action, bytes: Bytes) -> Result<locks::Output> {
    Ok(match action {
        locks::Action::Acquire(_) => {
            let response: lock::v1::AcquireResponse = decode("lock acquire", bytes)?;
            match present("lock acquire", "outcome", response.outcome)? {
                Outcome::Granted(granted) => locks::Output::Granted(granted.fence),
                Outcome::Queued(queued) => locks::Output::Queued(queued.ahead),
            }
        }
        locks::Action::Renew { .. } => {
            let response: lock::v1::RenewResponse = decode("lock renew", bytes)?;
            locks::Output::Renewed(Duration::from_millis(response.lease_ms))
        }
        locks::Action::Release { .. } => {
            locks::Output::Released(decode::<lock::v1::ReleaseResponse>("lock release", bytes)?.was_held)
        }
        locks::Action::ForceRelease(_) => {
            let lock::v1::ForceReleaseResponse {} = decode("lock force release", bytes)?;
            locks::Output::Done
        }
        locks::Action::Get => locks::Output::Shown(shown(decode("lock get", bytes)?)),
        locks::Action::CheckFence(_) => {
            locks::Output::Current(decode::<lock::v1::CheckFenceResponse>("lock check fence", bytes)?.current)
        }
        locks::Action::EndSession(_) => locks::Output::Done,
    })
}

fn shown_holder(holder: lock::v1::get_response::Holder) -> locks::Holder {
    locks::Holder { reading: holder.mode() == Mode::Read, request: holder.request_id, fence: holder.fence }
}

fn shown(response: lock::v1::GetResponse) -> locks::Shown {
    locks::Shown {
        holders: response.holders.into_iter().map(shown_holder).collect(),
        queue: response.queue.into_iter().map(|waiter| waiter.request_id).collect(),
        last_fence: response.last_fence,
    }
}

fn election(action: &elections::Action, bytes: Bytes) -> Result<elections::Output> {
    /// The term in a response of this type.
    macro_rules! term {
        ($response:ident) => {
            decode::<election::v1::$response>("election", bytes)?.term
        };
    }
    let term = match action {
        elections::Action::Enter { .. } => term!(EnterResponse),
        elections::Action::Withdraw { .. } => term!(WithdrawResponse),
        elections::Action::Anoint(_) => term!(AnointResponse),
        elections::Action::Promote(_) => term!(PromoteResponse),
        elections::Action::Demote(_) => term!(DemoteResponse),
        elections::Action::Evict(_) => term!(EvictResponse),
        elections::Action::Get => term!(GetResponse),
        elections::Action::EndSession(_) => return Ok(None),
    };
    let term = present("election", "term", term)?;
    Ok(Some(elections::Term { id: term.id, leader: term.leader, queue: term.queue }))
}
