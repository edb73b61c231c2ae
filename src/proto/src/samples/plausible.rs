//! Makes samples fit together, within a command and between commands.

use bytes::Bytes;
use prost::Message as _;

use super::{Operation, queue};
use crate::objects;
use crate::primitive::v1::Command;

/// The size of all chunks of objects.
const CHUNK_BYTES: usize = 4;

/// Adapts samples whose fields depend on each other. Without this, nearly all of them are rejected.
pub fn make_plausible(mut sample: Operation) -> Operation {
    match &mut sample {
        Operation::SemaphoreAcquire(acquire) => {
            (acquire.reentrant, acquire.lock_delay_ms, acquire.call) = (false, 0, 0);
            acquire.outlives_session &= acquire.lease_ms.is_some();
            acquire.permits = acquire.permits.min(acquire.limit).div_ceil(2);
        }
        Operation::ObjectsAppend(append) => {
            append.number /= 4;
            append.data = append.data.iter().copied().cycle().take(CHUNK_BYTES).collect();
        }
        // The names of the simulator.
        Operation::ListMove(request) => {
            request.destination = format!("list-{}", request.destination.len() % 2)
        }
        Operation::QueueMove(request) => {
            request.destination = format!("queue-{}", request.destination.len() % 2)
        }
        Operation::QueuePush(push) => queue::fit_records(push),
        Operation::QueueAddWindows(add) => add.windows.retain(|window| !window.id.is_empty()),
        // In a history, the deliveries of a message only rise. `stream::follow_up` undoes some in other streams.
        Operation::StreamWithdraw(withdraw) => withdraw.unseen_after = None,
        Operation::StreamPurge(purge) if purge.from_sequence < 5 => purge.from_sequence = 0,
        Operation::ListTrim(trim) => trim.start /= 3,
        Operation::BloomMerge(merge) => merge.page.get_or_insert_default().options = None,
        _ => {}
    }
    sample
}

/// The command that continues the work of another one, with data from its response.
pub fn follow_up(command: &Command, response: &Bytes) -> Option<Command> {
    let operation = match command.operation.as_ref()? {
        Operation::QueuePush(_) => queue::after_push(response)?,
        // A queue that is mostly paused would deliver too little.
        Operation::QueueSetPaused(request) if request.paused => Operation::QueueSetPaused(Default::default()),
        Operation::QueueSetPaused(_) => queue::after_resume(command.first_use.as_ref()?, response)?,
        Operation::QueueReceive(receive) => queue::after_receive(receive, response)?,
        Operation::ObjectsAppend(append) => {
            let chunks = objects::v1::AppendResponse::decode(response.clone()).ok()?.chunks;
            Operation::ObjectsCommit(objects::v1::CommitRequest {
                name: append.upload_id.clone(),
                upload_id: append.upload_id.clone(),
                chunks,
                size: chunks * CHUNK_BYTES as u64,
                ttl_ms: (append.upload_id == "b").then_some(300),
                ..Default::default()
            })
        }
        operation => super::stream::follow_up(operation, response)?,
    };
    Some(Command { operation: Some(operation), expected_version: None, ..command.clone() })
}
