//! Tests of the client against real nodes.

mod cluster;
mod collections;
mod details;
mod elections;
mod events;
mod exactly_once;
mod fences;
mod grants;
mod jobs;
mod keyspace;
mod lock_all;
mod lock_recovery;
mod locks;
mod loops;
mod objects;
mod partitions;
mod programs;
mod proxy;
mod ranges;
pub(crate) mod resolver;
mod runtimes;
mod silent_leader;
mod sketches;
mod streams;
mod tls;
mod tour;
mod transactions;
mod without_watches;
mod workers;

/// Whether a queue has no message in any state, and no client waits for one.
async fn is_idle(queue: &crate::Queue) -> bool {
    let status = queue.status().await.unwrap();
    [status.ready, status.delayed, status.running, status.retrying, status.dead, status.waiting] == [0; 6]
}
