//! Converts requests and responses of streams.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::stream::v1 as wire;
use synod_proto::stream::v1::consumer_options::Start as WireStart;

use super::answer::{Result, decode, present};
use crate::linearizability::models::stream::{Action, Message, NewMessage, Output, Shown, Start};

/// The action of a command. `None` for commands that change neither the messages nor the position of a consumer.
pub(super) fn command(operation: &Operation) -> Option<Action> {
    Some(match operation {
        Operation::StreamPublish(request) => Action::Publish {
            messages: request.messages.iter().map(new_message).collect(),
            expected: request.expected_sequence,
        },
        Operation::StreamRemove(request) => Action::Remove(request.sequence),
        Operation::StreamPurge(request) => Action::Purge {
            filter: request.filter.clone(),
            from: request.from_sequence,
            before: request.before_sequence,
            keep: request.keep,
        },
        Operation::StreamCreateConsumer(request) => {
            let options = request.options.clone().unwrap_or_default();
            Action::CreateConsumer {
                name: request.name.clone(),
                start: start(options.start),
                expires: options.inactive_ms.is_some(),
                filters: options.filters,
            }
        }
        Operation::StreamDeleteConsumer(request) => Action::DeleteConsumer(request.name.clone()),
        Operation::StreamFetch(request) => Action::Fetch(request.consumer.clone()),
        _ => return None,
    })
}

/// The action of a query.
pub(super) fn query(operation: &QueryOperation) -> Option<Action> {
    Some(match operation {
        QueryOperation::StreamGet(request) => {
            Action::Get { sequence: request.sequence, subject: request.subject.clone() }
        }
        // The simulator checks other listings on the committed log.
        QueryOperation::StreamList(request) if !request.newest_first && request.since_ms == 0 => {
            Action::List { sequence: request.sequence, filter: request.filter.clone() }
        }
        QueryOperation::StreamInfo(_) => Action::Info,
        _ => return None,
    })
}

fn new_message(new: &wire::NewMessage) -> NewMessage {
    NewMessage {
        message: Message { subject: new.subject.clone(), payload: new.payload.clone() },
        id: new.message_id.clone(),
        expected: new.expected_subject_sequence,
    }
}

fn start(start: Option<WireStart>) -> Start {
    match start {
        None => Start::At(1),
        Some(WireStart::StartSequence(sequence)) => Start::At(sequence),
        Some(WireStart::StartAt(start)) => match wire::Start::try_from(start) {
            Ok(wire::Start::First) => Start::At(1),
            Ok(wire::Start::New) => Start::New,
            _ => Start::Unknown,
        },
        Some(WireStart::StartTimeMs(_)) => Start::Unknown,
    }
}

fn shown(message: Option<wire::Message>) -> Result<Shown> {
    let wire::Message { sequence, subject, payload, .. } = present("stream", "message", message)?;
    Ok(Shown { sequence, message: Message { subject, payload } })
}

/// The output of an action.
pub(super) fn output(action: &Action, bytes: Bytes) -> Result<Output> {
    Ok(match action {
        Action::Publish { .. } => {
            let response: wire::PublishResponse = decode("stream publish", bytes)?;
            let published = response.messages.into_iter();
            Output::Published(published.map(|message| (message.sequence, message.duplicate)).collect())
        }
        Action::Remove(_) => {
            Output::Removed(decode::<wire::RemoveResponse>("stream remove", bytes)?.removed.into())
        }
        Action::Purge { .. } => {
            Output::Removed(decode::<wire::PurgeResponse>("stream purge", bytes)?.removed)
        }
        Action::CreateConsumer { .. } => {
            let response: wire::CreateConsumerResponse = decode("stream create-consumer", bytes)?;
            Output::Changed(response.created)
        }
        Action::DeleteConsumer(_) => {
            let response: wire::DeleteConsumerResponse = decode("stream delete-consumer", bytes)?;
            Output::Changed(response.deleted)
        }
        Action::Fetch(_) => {
            let response: wire::FetchResponse = decode("stream fetch", bytes)?;
            if response.waiting {
                return Ok(Output::Waits);
            }
            let deliveries = response.deliveries.into_iter();
            let deliveries = deliveries.map(|delivery| Ok((shown(delivery.message)?, delivery.deliveries)));
            Output::Fetched(deliveries.collect::<Result<_>>()?)
        }
        Action::Get { .. } => {
            Output::Found(shown(decode::<wire::GetResponse>("stream get", bytes)?.message)?)
        }
        Action::List { .. } => {
            let response: wire::ListResponse = decode("stream list", bytes)?;
            let messages = response.messages.into_iter().map(|message| shown(Some(message)));
            Output::Listed(messages.collect::<Result<_>>()?, response.next_sequence)
        }
        Action::Info => {
            let response: wire::InfoResponse = decode("stream info", bytes)?;
            let wire::InfoResponse { messages, first_sequence, last_sequence, subjects, .. } = response;
            Output::Size { messages, first: first_sequence, last: last_sequence, subjects }
        }
    })
}
