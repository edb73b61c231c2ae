//! Unary calls for queues.
//!
//! `Receive` [waits](super::waiting) until there is a message or the wait times out.

use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::event::Event as AnyEvent;
use synod_proto::primitive::v1::{MoveRequest, MoveResponse, VersionRequest, VersionResponse};
use synod_proto::queue::v1::event::Event as QueueEvent;
use synod_proto::queue::v1::queue_server::Queue;
use synod_proto::queue::v1::*;
use synod_types::PrimitiveKind;
use tonic::{Request, Response, Status};

use super::answers::Filter;
use super::waiting::Waits;
use super::{Routing, primitive_requests, service};

primitive_requests!(
    |_request| Routing::Name,
    PushRequest,
    PopRequest,
    ReceiveRequest,
    AcknowledgeRequest,
    RejectRequest,
    ExtendRequest,
    WithdrawRequest,
    ListRequest,
    GetRequest,
    CancelRequest,
    RetryRequest,
    SetPausedRequest,
    ListWindowsRequest,
    AddWindowsRequest,
    LenRequest,
    RedriveRequest,
    RedriveOneRequest,
    ClearRequest,
    WatchRequest
);

service! {
    Queue,
    watch Queue: Queue, |request| Filter::of(request.request_id.as_deref(), None);
    write {
        push: PushRequest -> PushResponse = QueuePush,
        pop: PopRequest -> PopResponse = QueuePop,
        acknowledge: AcknowledgeRequest -> AcknowledgeResponse = QueueAcknowledge,
        reject: RejectRequest -> RejectResponse = QueueReject,
        extend: ExtendRequest -> ExtendResponse = QueueExtend,
        redrive: RedriveRequest -> RedriveResponse = QueueRedrive,
        redrive_one: RedriveOneRequest -> RedriveResponse = QueueRedriveOne,
        cancel: CancelRequest -> CancelResponse = QueueCancel,
        retry: RetryRequest -> RetryResponse = QueueRetry,
        set_paused: SetPausedRequest -> SetPausedResponse = QueueSetPaused,
        add_windows: AddWindowsRequest -> AddWindowsResponse = QueueAddWindows,
        clear: ClearRequest -> ClearResponse = QueueClear,
        withdraw: WithdrawRequest -> WithdrawResponse = QueueWithdraw,
    }
    read {
        list: ListRequest -> ListResponse = QueueList,
        get: GetRequest -> GetResponse = QueueGet,
        list_windows: ListWindowsRequest -> ListWindowsResponse = QueueListWindows,
        len: LenRequest -> LenResponse = QueueLen,
        version: VersionRequest -> VersionResponse = QueueVersion,
    }
    async fn receive(&self, request: Request<ReceiveRequest>) -> Result<Response<ReceiveResponse>, Status> {
        self.receive_or_wait(request).await
    }
    async fn r#move(&self, request: Request<MoveRequest>) -> Result<Response<MoveResponse>, Status> {
        self.move_value(request, PrimitiveKind::Queue).await
    }
}

impl Waits for ReceiveRequest {
    type Answer = ReceiveResponse;

    const KIND: PrimitiveKind = PrimitiveKind::Queue;

    fn request_id(&self) -> &str {
        &self.request_id
    }

    fn command(self) -> Operation {
        Operation::QueueReceive(self)
    }

    fn max_wait_ms(&mut self) -> &mut Option<u64> {
        &mut self.max_wait_ms
    }

    fn withdraw(&self, session_id: u64, unseen_after: Option<u64>) -> Operation {
        let request_id = self.request_id.clone();
        Operation::QueueWithdraw(WithdrawRequest { primitive: None, request_id, session_id, unseen_after })
    }

    fn last_delivery(answer: &ReceiveResponse) -> Option<u64> {
        answer.messages.iter().map(|message| message.receipt).max()
    }

    fn reject_unstarted(&self, answer: &ReceiveResponse) -> Option<Operation> {
        let receipts = Vec::from_iter(answer.messages.iter().map(|message| message.receipt));
        (!receipts.is_empty()).then(|| {
            Operation::QueueReject(RejectRequest { receipts, unstarted: true, ..Default::default() })
        })
    }

    fn position(answer: &ReceiveResponse) -> Option<u64> {
        answer.waiting.then_some(answer.position)
    }

    fn outcome(event: AnyEvent) -> Option<ReceiveResponse> {
        let AnyEvent::Queue(Event { event }) = event else { return None };
        let messages = match event? {
            QueueEvent::Delivered(delivered) => delivered.messages,
            QueueEvent::GaveUp(_) => Vec::new(),
            _ => return None,
        };
        Some(ReceiveResponse { messages, ..ReceiveResponse::default() })
    }
}
