//! Reads and watches of primitives: calls to a node with the grant of the viewer, and their responses as JSON.

mod json;
mod live;
mod nodes;
mod request;
mod table;

use std::convert::Infallible;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use prost::Message as _;
use prost_reflect::DynamicMessage;
use serde_json::{Map, Value};
use synod_controller::service::GroupKey;
use synod_types::{Error, ErrorCode};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Streaming;

use self::json::Converter;
pub(crate) use self::nodes::Nodes;
use self::nodes::{MESSAGE_BYTES_MAX, WATCHES_MAX};
use self::request::Call;
use crate::parameters::Parameters;
use crate::viewer::{Viewer, error_of};

/// How many bytes of each value a response has: without the parameter `value_bytes`, and at most.
const VALUE_BYTES_DEFAULT: u16 = 1 << 10;
const VALUE_BYTES_MAX: u64 = 64 << 10;

/// The response of a method in the table. The lists of a streamed response are joined, and `isCut` is true if it was too large.
pub(crate) async fn read(
    viewer: &Viewer<'_>,
    name: &str,
    mut parameters: Parameters,
) -> Result<Value, Error> {
    let call = Call::of(table::find(table::READS, name)?, &mut parameters)?;
    let value_bytes = parameters.number("value_bytes", 0..=VALUE_BYTES_MAX)?;
    let value_bytes = value_bytes.and_then(|number| usize::try_from(number).ok());
    parameters.finish()?;
    let (mut messages, _slot) = start(viewer, &call).await?;
    let mut converter = Converter::new(value_bytes.unwrap_or(VALUE_BYTES_DEFAULT.into()));
    let (mut result, mut received) = (Map::new(), 0);
    while let Some(message) = messages.message().await.map_err(|status| error_of(&status))? {
        for (name, value) in converter.message(&message) {
            match (result.get_mut(&name), value) {
                (Some(Value::Array(all)), Value::Array(more)) => all.extend(more),
                (_, value) => drop(result.insert(name, value)),
            }
        }
        received += message.encoded_len();
        if converter.is_full() || received >= MESSAGE_BYTES_MAX {
            result.insert("isCut".to_owned(), true.into());
            break;
        }
    }
    Ok(result.into())
}

/// The pages of the primitives of an application. Drop the slot after the last one.
pub(crate) async fn list_primitives(
    viewer: &Viewer<'_>,
    group: &GroupKey,
    application: &str,
) -> Result<(Streaming<DynamicMessage>, OwnedSemaphorePermit), Error> {
    start(viewer, &Call::list_primitives(group, application)?).await
}

async fn start(
    viewer: &Viewer<'_>,
    call: &Call,
) -> Result<(Streaming<DynamicMessage>, OwnedSemaphorePermit), Error> {
    let (access, _) = viewer.data(&call.group, &call.application).await?;
    let nodes = &viewer.console.nodes;
    let slot = nodes.reads.clone().acquire_owned().await;
    let slot = slot.map_err(|error| Error::new(ErrorCode::Internal, error.to_string()))?;
    Ok((nodes.call(&access, call).await?, slot))
}

/// The changes from now on, as lines of JSON.
pub(crate) async fn watch(
    viewer: &Viewer<'_>,
    name: &str,
    mut parameters: Parameters,
) -> Result<BoxStream<'static, Result<String, Infallible>>, Error> {
    let call = Call::of(table::find(table::WATCHES, name)?, &mut parameters)?;
    parameters.finish()?;
    let (access, revoked) = viewer.data(&call.group, &call.application).await?;
    let nodes = &viewer.console.nodes;
    let slot = nodes.watches.clone().try_acquire_owned().map_err(|_| {
        let message = format!("the console already shows changes on {WATCHES_MAX} pages: close some of them");
        Error::new(ErrorCode::ResourceExhausted, message)
    })?;
    let messages = nodes.call(&access, &call).await?;
    Ok(live::lines(messages, slot).take_until(revoked).map(|line| Ok(format!("{line}\n"))).boxed())
}
