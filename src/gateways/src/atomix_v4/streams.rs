//! Streams of changes and entries.

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use synod_client::{Event, EventStream, Result};
use tonic::{Code, Response, Status};

use super::errors::status;
use super::{Answer, Gateway};

/// The responses of a stream.
pub(super) type Responses<R> = BoxStream<'static, Result<R, Status>>;

impl Gateway {
    /// Responds with a stream that ends after an error. Counts it until the client has received or cancelled it.
    pub(super) fn stream<R: Send + 'static>(
        &self,
        responses: impl Stream<Item = Result<R, Status>> + Send + 'static,
    ) -> Answer<Responses<R>> {
        let permit = self.streams.clone().try_acquire_owned();
        let permit = permit.map_err(|_| {
            Status::resource_exhausted(
                "all streams of this gateway are in use: cancel some, or run another gateway",
            )
        })?;
        let until_error = move |has_failed: &mut bool, response: Result<R, Status>| {
            let _permit = &permit;
            let next = (!*has_failed).then_some(response);
            *has_failed |= next.as_ref().is_some_and(Result::is_err);
            std::future::ready(next)
        };
        Ok(Response::new(responses.scan(false, until_error).boxed()))
    }

    /// As [`Gateway::stream`], for events that another stream would not repeat. Ends with DATA_LOSS when the gateway stops.
    pub(super) fn event_stream<R: Send + 'static>(
        &self,
        events: impl Stream<Item = Result<R, Status>> + Send + 'static,
    ) -> Answer<Responses<R>> {
        let mut stopping = self.stopping.subscribe();
        let stopped = async move { drop(stopping.wait_for(|stopping| *stopping).await) };
        let end = stream::iter([Err(Status::unavailable("the gateway is stopping"))]);
        self.stream(events.take_until(stopped).chain(end).map(|event| match event {
            Err(status) if status.code() == Code::Unavailable => Err(Status::data_loss(format!(
                "later events are missed: {}: listen again, and read the current state",
                status.message()
            ))),
            event => event,
        }))
    }
}

/// Converts changes to any number of responses each. If changes were missed, the stream ends with DATA_LOSS: clients have no
/// way to learn this otherwise.
pub(super) fn changes<C: Send + 'static, R: Send + 'static>(
    events: EventStream<C>,
    mut convert: impl FnMut(Event<C>) -> Result<Vec<R>, Status> + Send + 'static,
) -> impl Stream<Item = Result<R, Status>> + Send + 'static {
    let responses = events.map(move |event| match event.map_err(status).and_then(&mut convert) {
        Ok(responses) => responses.into_iter().map(Ok).collect(),
        Err(status) => vec![Err(status)],
    });
    responses.flat_map(stream::iter)
}

/// As [`changes`], for one response to each change. Sends `first` before them, which tells the client that the stream has started.
pub(super) fn events<C: Send + 'static, R: Send + 'static>(
    first: R,
    events: EventStream<C>,
    convert: impl Fn(C) -> R + Send + 'static,
) -> impl Stream<Item = Result<R, Status>> + Send + 'static {
    let changes = changes(events, move |event| Ok(vec![convert(event.change)]));
    stream::once(std::future::ready(Ok(first))).chain(changes)
}

/// Converts the number of items for a response.
pub(super) fn size(items: u64) -> u32 {
    u32::try_from(items).unwrap_or(u32::MAX)
}
