//! Converts requests and responses of Bloom filters, count-min sketches and t-digests.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::primitive::v1::ExpireRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as QueryOperation;
use synod_proto::{bloom, count_min, t_digest};
use synod_types::{PrimitiveId, PrimitiveKind};

use super::answer::{Result, decode};
use crate::linearizability::models::sketch::{Action, Input, Output};

fn expire(request: &ExpireRequest) -> Action {
    Action::Expire(request.ttl_ms.map(Duration::from_millis))
}

/// The input of a command; `None` if the model does not cover it.
pub(super) fn command(sketch: PrimitiveId, operation: &Operation) -> Option<Input> {
    let action = match operation {
        Operation::BloomAdd(request) => {
            Action::Add(request.items.iter().map(|item| (item.clone(), 1)).collect())
        }
        Operation::CountMinIncrement(request) => {
            let added = |increment: &count_min::v1::Increment| {
                (increment.item.clone(), increment.count.unwrap_or(1).into())
            };
            Action::Add(request.increments.iter().map(added).collect())
        }
        Operation::TDigestAdd(request) => {
            let counts = request.counts.iter().copied().chain(std::iter::repeat(1));
            Action::Add(request.values.iter().zip(counts).map(|(_, count)| (Bytes::new(), count)).collect())
        }
        Operation::BloomMerge(_) | Operation::CountMinMerge(_) | Operation::TDigestMerge(_) => Action::Merge,
        Operation::BloomExpire(request)
        | Operation::CountMinExpire(request)
        | Operation::TDigestExpire(request) => expire(request),
        _ => return None,
    };
    Some(Input { sketch, kind: operation.kind()?, action })
}

/// The input of a query; `None` if the model does not cover it.
pub(super) fn query(sketch: PrimitiveId, operation: &QueryOperation) -> Option<Input> {
    let action = match operation {
        QueryOperation::BloomContains(request) => Action::Read(request.items.clone()),
        QueryOperation::CountMinQuery(request) => Action::Read(request.items.clone()),
        QueryOperation::TDigestInfo(_) => Action::Read(Vec::new()),
        _ => return None,
    };
    Some(Input { sketch, kind: operation.kind()?, action })
}

/// Counts of 32 bits stop at their maximum.
fn counts(counts: Vec<u32>) -> Vec<u64> {
    counts.into_iter().map(|count| if count == u32::MAX { u64::MAX } else { count.into() }).collect()
}

/// The output of an action.
pub(super) fn output(input: &Input, bytes: Bytes) -> Result<Output> {
    Ok(match (&input.action, input.kind) {
        (Action::Add(_), PrimitiveKind::Bloom) => {
            let response: bloom::v1::AddResponse = decode("bloom add", bytes)?;
            Output { is_new: response.added, ..Output::default() }
        }
        (Action::Add(_), PrimitiveKind::CountMin) => {
            let response: count_min::v1::IncrementResponse = decode("count-min increment", bytes)?;
            Output { at_most: counts(response.counts), ..Output::default() }
        }
        (Action::Read(_), PrimitiveKind::Bloom) => {
            let response: bloom::v1::ContainsResponse = decode("bloom contains", bytes)?;
            let at_most = response.present.into_iter().map(|present| if present { u64::MAX } else { 0 });
            Output { at_most: at_most.collect(), ..Output::default() }
        }
        (Action::Read(_), PrimitiveKind::CountMin) => {
            let response: count_min::v1::QueryResponse = decode("count-min query", bytes)?;
            Output { at_most: counts(response.counts), total: Some(response.total), ..Output::default() }
        }
        (Action::Read(_), _) => {
            let response: t_digest::v1::InfoResponse = decode("t-digest info", bytes)?;
            Output { total: Some(response.count), ..Output::default() }
        }
        _ => Output::default(),
    })
}
