//! Requests of queues that have valid records, and that settle messages.

use bytes::Bytes;
use prost::Message as _;

use super::Operation;
use crate::primitive::v1::options::OfType;
use crate::primitive::v1::{Create, Options};
use crate::queue::v1 as wire;

/// Makes the records of a push valid.
pub(super) fn fit_records(push: &mut wire::PushRequest) {
    push.dead &= push.delay_ms.is_none();
    if !push.records.is_empty() {
        push.records.resize(push.values.len(), wire::MessageRecord::default());
    }
    for record in &mut push.records {
        record.excused = record.excused.min(record.deliveries);
        record.headers.retain(|header| !header.name.is_empty());
        record.headers.truncate(1);
        for header in &mut record.headers {
            header.value = header.value.chars().take(7_000).collect();
        }
    }
}

pub(super) fn after_push(response: &Bytes) -> Option<Operation> {
    let wire::PushResponse { ready, mut results } = wire::PushResponse::decode(response.clone()).ok()?;
    Some(match results.pop().filter(|_| ready == 0) {
        Some(result) => Operation::QueueRetry(wire::RetryRequest { primitive: None, id: result.id }),
        None => Operation::QueueReceive(wire::ReceiveRequest {
            request_id: "next".to_owned(),
            visibility_ms: 300,
            ..Default::default()
        }),
    })
}

/// The end of a pause shows that the partition has feature level 5, which the rate and the age of dead letters need.
pub(super) fn after_resume(create: &Create, response: &Bytes) -> Option<Operation> {
    let wire::SetPausedResponse { was_paused } = wire::SetPausedResponse::decode(response.clone()).ok()?;
    let options = wire::Options {
        max_len: 6,
        default_ttl_ms: 2_000,
        max_deliveries: 2,
        max_rate: Some(20),
        rate_period_ms: None,
        dead_max_age_ms: Some(500),
    };
    let options = Some(Options { of_type: Some(OfType::Queue(options)) });
    was_paused.then(|| Operation::Create(Create { options, ..create.clone() }))
}

pub(super) fn after_receive(request: &wire::ReceiveRequest, response: &Bytes) -> Option<Operation> {
    let message = wire::ReceiveResponse::decode(response.clone()).ok()?.messages.pop()?;
    let reject = wire::RejectRequest { receipts: vec![message.receipt], ..Default::default() };
    let (delay_ms, error) = (Some(300), "failed".to_owned());
    // A record shows that the partition has feature level 4.
    Some(match (message.record, message.receipt % 11) {
        (Some(record), 0) => Operation::QueueCancel(wire::CancelRequest { primitive: None, id: record.id }),
        (Some(_), 1) => Operation::QueueReject(wire::RejectRequest { excused: true, delay_ms, ..reject }),
        (Some(_), 2) => Operation::QueueReject(wire::RejectRequest { error, delay_ms, ..reject }),
        (Some(_), 3) => Operation::QueueReject(wire::RejectRequest { error, dead: true, ..reject }),
        (Some(_), 4) => Operation::QueueWithdraw(wire::WithdrawRequest {
            request_id: request.request_id.clone(),
            unseen_after: Some(message.receipt.saturating_sub(1)),
            ..Default::default()
        }),
        (Some(_), 5) => {
            Operation::QueueReject(wire::RejectRequest { excused: true, delay_ms: Some(0), ..reject })
        }
        _ if message.priority == 0 => Operation::QueueReject(reject),
        _ => Operation::QueueAcknowledge(wire::AcknowledgeRequest {
            primitive: None,
            receipts: reject.receipts,
        }),
    })
}
