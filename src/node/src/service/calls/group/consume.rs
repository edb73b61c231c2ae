//! Pushes messages to a consumer: the node waits for them in its place, as far as the consumer has given credit.

use std::pin::pin;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use synod_proto::group::v1::consume_request::Source;
use synod_proto::group::v1::{ConsumeRequest, ConsumeResponse};
use synod_proto::queue::v1::ReceiveRequest;
use synod_proto::stream::v1::FetchRequest;
use synod_types::{Error, ErrorCode, PrimitiveKind};
use tokio::time::Instant;
use tonic::{Request, Status, Streaming};

use super::{Answers, Whole as _, interruption, invalid};
use crate::service::calls::waiting::{Waits, new_request_id};
use crate::service::calls::{Target, UnaryService};
use crate::service::status;

/// How long one request waits. So a request that cannot be withdrawn ends soon.
const WAIT_MS: u64 = 20_000;

/// A request without messages that ends before this time was withdrawn.
const WITHDRAWN_BEFORE: Duration = Duration::from_millis(WAIT_MS - 500);

struct Consumer {
    service: UnaryService,
    target: Target,
    source: Source,
    /// `None` after the caller has closed them.
    requests: Option<Streaming<ConsumeRequest>>,
    credit: u64,
    is_stopped: bool,
    /// The last delivery that was sent.
    seen: u64,
}

pub(super) async fn consume(
    service: &UnaryService,
    request: Request<Streaming<ConsumeRequest>>,
) -> Result<Answers<ConsumeResponse>, Status> {
    let (metadata, extensions, mut requests) = request.into_parts();
    let ConsumeRequest { source, credit, stop } = requests.message().await?.unwrap_or_default();
    let mut source = source.ok_or_else(|| invalid("the first message must name a queue or a stream"))?;
    let (kind, reference) = match &mut source {
        Source::Queue(receive) => (PrimitiveKind::Queue, receive.primitive.take()),
        Source::Stream(fetch) => (PrimitiveKind::Stream, fetch.primitive.take()),
    };
    let target = Request::from_parts(metadata, extensions, ()).target(service, kind, reference)?;
    target.check().await?;
    let (service, requests) = (service.clone(), Some(requests));
    let consumer = Consumer { service, target, source, requests, credit, is_stopped: stop, seen: 0 };
    let pushed = stream::try_unfold(consumer, |mut consumer| async {
        Ok::<_, Status>(consumer.next().await?.map(|it| (it, consumer)))
    });
    Ok(stream::iter([Ok(ConsumeResponse::default())]).chain(pushed).boxed())
}

impl Consumer {
    /// The next messages. `None` after the stop, or if there is no credit and the caller can give no more.
    async fn next(&mut self) -> Result<Option<ConsumeResponse>, Status> {
        loop {
            // Only between two requests: one that is in flight ends by itself, and its messages must be sent.
            let interrupted = interruption(&self.target.client);
            tokio::select! {
                biased;
                error = interrupted => return Err(error),
                collected = self.collect_credit() => collected?,
            }
            if self.credit == 0 || self.is_stopped {
                return Ok(None);
            }
            let (max_wait_ms, credit, started) = (Some(WAIT_MS), self.credit, Instant::now());
            let id = |chosen: String| if chosen.is_empty() { new_request_id() } else { chosen };
            let mut response = ConsumeResponse::default();
            match self.source.clone() {
                Source::Queue(it) => {
                    let (request_id, count) = (id(it.request_id), it.count.min(credit));
                    let receive = ReceiveRequest { request_id, max_wait_ms, count, ..it };
                    response.messages = self.receive(receive).await?.messages;
                }
                Source::Stream(it) => {
                    let (request_id, count) = (id(it.request_id), it.count.min(credit));
                    let fetch = FetchRequest { request_id, max_wait_ms, count, ..it };
                    response.deliveries = self.receive(fetch).await?.deliveries;
                }
            }
            let count = (response.messages.len() + response.deliveries.len()) as u64;
            if count > 0 {
                self.credit = self.credit.saturating_sub(count);
                return Ok(Some(response));
            }
            // The caller has left a connection that still looks open here.
            let (Source::Queue(ReceiveRequest { request_id, .. })
            | Source::Stream(FetchRequest { request_id, .. })) = &self.source;
            if !request_id.is_empty() && !self.is_stopped && started.elapsed() < WITHDRAWN_BEFORE {
                let message = "the request of the consumer was withdrawn: start another one";
                return Err(status(Error::new(ErrorCode::Unavailable, message)));
            }
        }
    }

    /// Waits for messages, until the caller stops the call.
    async fn receive<R: Waits>(&mut self, request: R) -> Result<R::Answer, Status> {
        let (stop, answer) = self.service.start_receive(self.target.with_new_deadline(), request, self.seen);
        let mut answer = pin!(answer);
        let answer = loop {
            let Some(requests) = &mut self.requests else {
                let _stop = (!self.is_stopped).then_some(stop);
                break answer.await?;
            };
            tokio::select! {
                biased;
                request = requests.message() => self.accept(request?)?,
                answer = &mut answer => break answer?,
            }
        };
        self.seen = R::last_delivery(&answer).unwrap_or(self.seen);
        Ok(answer)
    }

    /// Reads the requests that have arrived. Waits for one while there is no credit.
    async fn collect_credit(&mut self) -> Result<(), Status> {
        while let Some(requests) = self.requests.as_mut().filter(|_| !self.is_stopped) {
            let next = if self.credit == 0 {
                Some(requests.message().await)
            } else {
                requests.message().now_or_never()
            };
            let Some(request) = next else { break };
            self.accept(request?)?;
        }
        Ok(())
    }

    fn accept(&mut self, request: Option<ConsumeRequest>) -> Result<(), Status> {
        match request {
            None => self.requests = None,
            Some(ConsumeRequest { source: Some(_), .. }) => {
                return Err(invalid("only the first message can name a queue or a stream"));
            }
            Some(ConsumeRequest { stop: true, .. }) => (self.requests, self.is_stopped) = (None, true),
            Some(ConsumeRequest { credit, .. }) => self.credit = self.credit.saturating_add(credit),
        }
        Ok(())
    }
}
