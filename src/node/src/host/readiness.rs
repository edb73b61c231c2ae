//! Whether a node should get clients, and counts as available for evictions.

use std::sync::atomic::Ordering;

use synod_protocol::Role;
use synod_replica::Unfit;

use super::Host;
use super::handle::{ReplicaHandle, ReplicaStatus};

/// All replicas of the node have this disk, although the idle ones do not notice its fault.
fn has_hanging_disk(handle: &ReplicaHandle) -> bool {
    let ReplicaStatus::Running(running) = handle.status() else { return false };
    running.unfit() == Some(Unfit::HangingDisk)
}

impl Host {
    /// The reasons why this node is not ready. Empty if it is ready.
    pub(crate) fn problems(&self) -> Vec<String> {
        if self.is_loading() {
            return vec!["the node is loading its data".to_owned()];
        }
        let handles = self.handles();
        let draining = self.drain.has_started().then(|| "the node is shutting down".to_owned());
        let is_empty = handles.is_empty().then(|| "the node hosts no replica".to_owned());
        let mut of_replicas: Vec<_> = handles.iter().filter_map(|handle| handle.problem()).collect();
        // In a set, a replica that arrives, has failed or has no leader must not take its neighbors out of their Services.
        if self.hosting.is_in_set
            && of_replicas.len() < handles.len()
            && !handles.iter().any(|it| has_hanging_disk(it))
            && (self.has_been_ready.load(Ordering::Relaxed)
                || !handles.iter().any(|it| self.delays_start(it)))
        {
            self.has_been_ready.store(true, Ordering::Relaxed);
            of_replicas.clear();
        }
        draining.into_iter().chain(is_empty).chain(of_replicas).collect()
    }

    /// Whether a replica is about to count for its majority again, after a restart or the loss of the volume. Waiting does not
    /// help a partition that has no leader or commits nothing.
    fn delays_start(&self, handle: &ReplicaHandle) -> bool {
        let started_empty = !self.started_with_data.load(Ordering::Relaxed);
        match handle.status() {
            ReplicaStatus::Running(running) => match &*running.summary().borrow() {
                summary if summary.leadership.role == Role::Learner => started_empty,
                summary => {
                    summary.leadership.leader.is_some()
                        && !summary.unfit.is_none_or(|it| it.keeps_up() || it == Unfit::NoCommits)
                        && !summary.needs_repair
                }
            },
            ReplicaStatus::Waiting(_) => started_empty,
            ReplicaStatus::Uninitialized | ReplicaStatus::Failed(..) => false,
        }
    }
}
