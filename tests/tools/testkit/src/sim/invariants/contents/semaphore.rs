//! The holders of a semaphore never have more permits than the greatest of their limits.
//!
//! [`holders`](crate::sim::invariants::holders) checks their fencing tokens.

use std::collections::BTreeMap;

use synod_proto::lock::v1::GetResponse;
use synod_proto::semaphore::v1::Options;

use super::{Done, Model, OfType, Read, State, Verdict, Write, checked_by, require};
use crate::sim::kinds::Profile;

pub(in crate::sim) fn profile() -> Profile {
    checked_by::<Semaphore>().in_session().with_options(OfType::Semaphore(Options { limit: 3 }))
}

/// The greatest limit with which each current request was sent.
#[derive(Default)]
struct Semaphore(BTreeMap<String, u64>);

impl Model for Semaphore {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        // A new limit applies to the requests that wait.
        if let Some(OfType::Semaphore(options)) = &done.options {
            self.0.values_mut().for_each(|limit| *limit = options.limit.max(*limit));
        }
        if let Write::SemaphoreAcquire(acquire) = command {
            let limit = self.0.entry(acquire.request_id).or_default();
            *limit = match &done.options {
                Some(OfType::Semaphore(options)) if options.limit > 0 => options.limit,
                _ => acquire.limit,
            }
            .max(*limit);
        }
        Ok(())
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        let GetResponse { holders, queue, .. } = state.read(Read::SemaphoreGet(Default::default()))?;
        self.0.retain(|id, _| {
            holders.iter().any(|it| it.request_id == *id) || queue.iter().any(|it| it.request_id == *id)
        });
        let limit = holders.iter().filter_map(|holder| self.0.get(&holder.request_id)).max();
        let permits: u64 = holders.iter().map(|holder| holder.permits).sum();
        require(permits <= limit.copied().unwrap_or(0), "more permits in use than the limit allows")
    }
}
