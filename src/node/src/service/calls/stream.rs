//! Unary calls for streams.
//!
//! `Fetch` [waits](super::waiting) until there is a message or the wait times out.

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event as AnyEvent;
use synod_proto::stream::v1::event::Event as StreamEvent;
use synod_proto::stream::v1::stream_server::Stream;
use synod_proto::stream::v1::*;
use synod_types::PrimitiveKind;
use tonic::{Request, Response, Status};

use super::answers::Filter;
use super::waiting::Waits;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    PublishRequest,
    GetRequest,
    ListRequest,
    InfoRequest,
    RemoveRequest,
    PurgeRequest,
    CreateConsumerRequest,
    DeleteConsumerRequest,
    ListConsumersRequest,
    FetchRequest,
    WithdrawRequest,
    AcknowledgeRequest,
    RejectRequest,
    ExtendRequest,
    BacklogRequest,
    ListPendingRequest,
    ListFailedRequest,
    RedriveRequest,
    WatchRequest
);

service! {
    Stream,
    watch Stream: Stream, |request| Filter::of(request.request_id.as_deref(), None);
    write {
        publish: PublishRequest -> PublishResponse = StreamPublish,
        remove: RemoveRequest -> RemoveResponse = StreamRemove,
        purge: PurgeRequest -> PurgeResponse = StreamPurge,
        create_consumer: CreateConsumerRequest -> CreateConsumerResponse = StreamCreateConsumer,
        delete_consumer: DeleteConsumerRequest -> DeleteConsumerResponse = StreamDeleteConsumer,
        withdraw: WithdrawRequest -> WithdrawResponse = StreamWithdraw,
        acknowledge: AcknowledgeRequest -> AcknowledgeResponse = StreamAcknowledge,
        reject: RejectRequest -> RejectResponse = StreamReject,
        extend: ExtendRequest -> ExtendResponse = StreamExtend,
        redrive: RedriveRequest -> RedriveResponse = StreamRedrive,
    }
    read {
        get: GetRequest -> GetResponse = StreamGet,
        list: ListRequest -> ListResponse = StreamList,
        info: InfoRequest -> InfoResponse = StreamInfo,
        list_consumers: ListConsumersRequest -> ListConsumersResponse = StreamListConsumers,
        list_pending: ListPendingRequest -> ListPendingResponse = StreamListPending,
        list_failed: ListFailedRequest -> ListFailedResponse = StreamListFailed,
        backlog: BacklogRequest -> BacklogResponse = StreamBacklog,
    }
    async fn fetch(&self, request: Request<FetchRequest>) -> Result<Response<FetchResponse>, Status> {
        self.receive_or_wait(request).await
    }
}

impl Waits for FetchRequest {
    type Answer = FetchResponse;

    const KIND: PrimitiveKind = PrimitiveKind::Stream;

    fn request_id(&self) -> &str {
        &self.request_id
    }

    fn command(self) -> Operation {
        Operation::StreamFetch(self)
    }

    fn max_wait_ms(&mut self) -> &mut Option<u64> {
        &mut self.max_wait_ms
    }

    fn withdraw(&self, session_id: u64, unseen_after: Option<u64>) -> Operation {
        let request_id = self.request_id.clone();
        let consumer = if unseen_after.is_some() { self.consumer.clone() } else { String::new() };
        Operation::StreamWithdraw(WithdrawRequest {
            primitive: None,
            request_id,
            session_id,
            unseen_after,
            consumer,
        })
    }

    fn last_delivery(answer: &FetchResponse) -> Option<u64> {
        answer.deliveries.iter().map(|delivery| delivery.index).max()
    }

    fn reject_unstarted(&self, answer: &FetchResponse) -> Option<Operation> {
        let receipts = answer.deliveries.iter().map(|delivery| delivery.receipt.clone());
        let receipts = Vec::from_iter(receipts.filter(|receipt| !receipt.is_empty()));
        (!receipts.is_empty()).then(|| {
            let consumer = self.consumer.clone();
            Operation::StreamReject(RejectRequest {
                consumer,
                receipts,
                unstarted: true,
                ..Default::default()
            })
        })
    }

    fn position(answer: &FetchResponse) -> Option<u64> {
        answer.waiting.then_some(answer.position)
    }

    fn outcome(event: AnyEvent) -> Option<FetchResponse> {
        let AnyEvent::Stream(Event { event }) = event else { return None };
        let deliveries = match event? {
            StreamEvent::Delivered(delivered) => delivered.deliveries,
            StreamEvent::GaveUp(_) => Vec::new(),
            _ => return None,
        };
        Some(FetchResponse { deliveries, ..FetchResponse::default() })
    }
}
