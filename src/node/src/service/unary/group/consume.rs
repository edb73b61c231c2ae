//! Pushes messages to a consumer: the node waits for them in its place, as far as the consumer has given credit.

use futures::{FutureExt as _, StreamExt as _, stream};
use synod_proto::group::v1::consume_request::Source;
use synod_proto::group::v1::{ConsumeRequest, ConsumeResponse};
use synod_proto::queue::v1::ReceiveRequest;
use synod_proto::stream::v1::FetchRequest;
use synod_types::PrimitiveKind;
use tonic::{Request, Status, Streaming};

use super::{Answers, Whole as _, invalid, until_interrupted};
use crate::service::unary::waiting::new_request_id;
use crate::service::unary::{RequestId, Target, UnaryService};

/// How long one request waits. So a request that cannot be withdrawn ends soon.
const WAIT_MS: u64 = 20_000;

struct Consumer {
    service: UnaryService,
    target: Target,
    source: Source,
    /// `None` after the caller has closed them.
    requests: Option<Streaming<ConsumeRequest>>,
    credit: u64,
}

pub(super) async fn consume(
    service: &UnaryService,
    request: Request<Streaming<ConsumeRequest>>,
) -> Result<Answers<ConsumeResponse>, Status> {
    let (metadata, extensions, mut requests) = request.into_parts();
    let ConsumeRequest { source, credit } = requests.message().await?.unwrap_or_default();
    let mut source = source.ok_or_else(|| invalid("the first message must name a queue or a stream"))?;
    let (kind, reference) = match &mut source {
        Source::Queue(receive) => (PrimitiveKind::Queue, receive.primitive.take()),
        Source::Stream(fetch) => (PrimitiveKind::Stream, fetch.primitive.take()),
    };
    let target = Request::from_parts(metadata, extensions, ()).target(service, kind, reference)?;
    target.check().await?;
    let client = target.client.clone();
    let consumer = Consumer { service: service.clone(), target, source, requests: Some(requests), credit };
    let pushed = stream::try_unfold(consumer, |mut consumer| async {
        Ok(consumer.next().await?.map(|it| (it, consumer)))
    });
    // The mark at the end stops the stream, although it could still be interrupted.
    let pushed = pushed.map(|it| it.map(Some)).chain(stream::iter([Ok(None)]));
    let pushed = until_interrupted(&client, pushed).scan((), |(), it| std::future::ready(it.transpose()));
    Ok(stream::iter([Ok(ConsumeResponse::default())]).chain(pushed).boxed())
}

impl Consumer {
    /// The next messages. `None` if there is no credit, and the caller can give no more.
    async fn next(&mut self) -> Result<Option<ConsumeResponse>, Status> {
        loop {
            self.collect_credit().await?;
            if self.credit == 0 {
                return Ok(None);
            }
            let (target, id) = (self.target.with_new_deadline(), RequestId::default());
            let (request_id, max_wait_ms, credit) = (new_request_id(), Some(WAIT_MS), self.credit);
            let mut response = ConsumeResponse::default();
            match self.source.clone() {
                Source::Queue(it) => {
                    let receive =
                        ReceiveRequest { request_id, max_wait_ms, count: it.count.min(credit), ..it };
                    response.messages = self.service.receive_from(&target, id, receive).await?.messages;
                }
                Source::Stream(it) => {
                    let fetch = FetchRequest { request_id, max_wait_ms, count: it.count.min(credit), ..it };
                    response.deliveries = self.service.receive_from(&target, id, fetch).await?.deliveries;
                }
            }
            let count = (response.messages.len() + response.deliveries.len()) as u64;
            if count > 0 {
                self.credit = credit.saturating_sub(count);
                return Ok(Some(response));
            }
        }
    }

    /// Reads the requests that have arrived. Waits for one while there is no credit.
    async fn collect_credit(&mut self) -> Result<(), Status> {
        while let Some(requests) = &mut self.requests {
            let next = if self.credit == 0 {
                Some(requests.message().await)
            } else {
                requests.message().now_or_never()
            };
            match next.transpose()? {
                None => break,
                Some(None) => self.requests = None,
                Some(Some(ConsumeRequest { source: None, credit })) => {
                    self.credit = self.credit.saturating_add(credit)
                }
                Some(Some(_)) => return Err(invalid("only the first message can name a queue or a stream")),
            }
        }
        Ok(())
    }
}
