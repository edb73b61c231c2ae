//! Async Rust client for Synod, a coordination service for Kubernetes: replicated data structures, queues, locks and leader
//! elections.
//!
//! ```
//! # #[cfg(feature = "embedded")]
//! # #[tokio::main]
//! # async fn main() -> synod_client::Result<()> {
//! use std::time::Duration;
//! use synod_client::Client;
//!
//! // Starts a group inside this process, for tests. A program connects to its group with
//! // `Client::builder().build().await?`.
//! let client = Client::embedded().await?;
//! let group = client.default_group().await?;
//!
//! let users = group.map("users");
//! let written = users.put("alice", "1").ttl(Duration::from_secs(60)).await?;
//! users.put("alice", "2").if_version(written.version).await?;
//! assert_eq!(users.get("alice").await?.unwrap().value, "2");
//!
//! assert_eq!(group.counter("hits").increment(1).await?, 1);
//!
//! let guard = group.lock("deploy").acquire().wait(Duration::from_secs(5)).await?;
//! println!("deploying with fencing token {}", guard.fence());
//! guard.release().await?;
//!
//! client.close().await;
//! # Ok(())
//! # }
//! # #[cfg(not(feature = "embedded"))]
//! # fn main() {}
//! ```
//!
//! The client requires a Tokio runtime.
//!
//! # What do you want to do?
//!
//! | task | start here |
//! |---|---|
//! | Connect to a group | [`Client::builder`] |
//! | Share data between processes | [`Map`], [`Set`], [`Value`], [`List`] |
//! | Store several values under one key | [`Hash`](struct@Hash), [`MultiMap`] |
//! | List a range of keys, with a limit | [`Map::entries_in`] with a [`Span`], and similar methods of other collections |
//! | Keep the order in which entries were added | [`IndexedMap`] |
//! | Read and watch past revisions, or share data with clients of etcd | [`Keyspace`] |
//! | Store files and other large data | [`Objects`] |
//! | Distribute work | [`Queue`], and a [`Worker`](worker::Worker) that runs a function for each message |
//! | Find, cancel or retry a job | [`Queue::status`], [`Queue::job`], [`Queue::jobs`], [`Queue::cancel`], [`Queue::retry`] |
//! | Publish messages that several consumers read at their own pace | [`Stream`] |
//! | Count, or assign unique numbers | [`Counter`] |
//! | Keep statistics of many events in little space | [`Bloom`], [`HyperLogLog`], [`CountMin`], [`TopK`], [`TDigest`] |
//! | Update only what no other client has changed | [`if_version`](map::Put::if_version), [`Counter::compare_and_set`] |
//! | Change several keys atomically | [`Map::transaction`] |
//! | Let only one process at a time do something | [`Lock`] |
//! | Stop when a lock is lost | [`lock::Guard::while_held`] |
//! | Change several things that have a lock each | [`Group::lock_all`] |
//! | Get a lock back after a restart | [`lock::Acquire::recoverable`] |
//! | Let only a few processes at a time do something | [`Semaphore`] |
//! | Reject writes of a process that has lost its lock | [`Map::if_fence`], and `if_fence` of every other primitive |
//! | Elect a leader | [`Election::run_while_leader`] |
//! | Notice an outage | [`Group::is_connected`], [`EventStream::is_stale`] |
//! | Inspect sizes, TTLs and the holders of a lock | [`Group::primitives`], [`Group::ttls_left`], [`Lock::status`] |
//! | Trace requests and jobs | [`ClientBuilder::tracing`], [`ClientBuilder::trace_propagation`] |
//! | React to changes | [`Map::events`], and the method `events` of every other primitive |
//! | Keep a local copy of a map or set | [`Map::watch`], [`Set::watch`] |
//! | Decide whether to retry after an error | [`Error`] |
//! | Read faster, with slightly older data | [`Consistency::Sequential`] |
//! | Test a program without a server | `Client::embedded`, with the feature `embedded` |
//! | Test how several processes work together | [`Client::another`] |
//! | List, create and delete groups and primitives | [`controller`] |
//!
//! # Guarantees
//!
//! - **Durability.** When a write returns `Ok`, a quorum of the replicas has it on disk: with Raft, a majority.
//! - **Exactly once.** When a write returns `Ok`, it was executed exactly once, even if the client had to send it
//!   several times. When it returns an error, [`Error::may_have_happened`] tells whether it might have been executed.
//! - **Order.** Operations that are awaited one after the other take effect in this order. Concurrent operations take
//!   effect in any order.
//! - **Fresh reads.** Reads are linearizable by default: they return every write that was acknowledged before the read
//!   started. [Sequential](Consistency::Sequential) reads can miss recent writes of other clients, but never return
//!   less than this client has already seen.
//! - **Complete event streams.** Events of a partition arrive in order, without gaps or duplicates, also across leader
//!   changes and restarts. If the event history does not reach back far enough, the stream reports an error.
//! - **Timely loss of ownership.** If a client loses contact with the servers, its [`Guard`](lock::Guard) or
//!   [`Candidacy`](election::Candidacy) reports the loss before the server can grant the lock or the leadership to
//!   another client. This assumes that the clocks of client and server run at the same speed within 10%.
//!
//! # Timeouts and cancellation
//!
//! An operation retries until the request timeout expires (10 seconds by default), across connection losses and leader
//! changes. Waiting for a [`Lock`] or for [leadership](election::Candidacy::wait_until_leader) is not limited by this
//! timeout.
//!
//! Every operation can be canceled at any time by dropping its future:
//!
//! - A write that was not sent yet is never sent.
//! - A write that was already sent might be executed, and is not sent again. The same applies to a write that timed
//!   out.
//! - A request for a lock or a candidacy is withdrawn. The messages of a receive are returned, and do not count as delivered.
//!
//! To find out what happened to such a write, await a later write of this client to the same partition, started while
//! no earlier write was pending. After that write has succeeded, the abandoned write has either been executed or never
//! will be.
//!
//! # Later versions
//!
//! Structs of options can get more fields. End their literals with `..Default::default()`.
//!
//! # TLS and authentication
//!
//! - **Controller.** In a cluster, the client connects to the controller over TLS. A pod reads the CA certificate from
//!   the API server, without any configuration. Elsewhere, set [`ClientBuilder::controller_ca`]. With an `http://`
//!   address, others on the network can read the token of the client.
//! - **Replicas.** The controller provides the CA certificate of each group, or tells the client that the group uses
//!   plain text. To configure the CA certificate yourself, set [`ClientBuilder::ca`].
//! - **Identity.** The client authenticates to the controller with the ServiceAccount token of its pod. [`Credentials`]
//!   has the alternatives.
//!
//! # Implementation
//!
//! ```text
//!   Map, Lock, …      selects the partition, encodes the command          primitives, handle
//!      │
//!   Partition         leader for writes, any replica for sequential reads partition
//!      │
//!   Link              one task and one stream to the leader               partition/link
//!      │
//!   Pipeline          sequence numbers, requests in flight, retries       partition/pipeline, without I/O
//! ```
//!
//! The client never decides about data; only the replicas do.

pub mod admin;
pub mod controller;
#[doc(hidden)]
pub mod internal;
pub mod tunnel;
pub mod worker;

mod builder;
mod catalog;
mod client;
mod clock;
mod connection;
#[cfg(any(test, feature = "embedded"))]
mod embedded;
mod error;
mod events;
mod group;
mod handle;
mod health;
mod ownership;
mod partition;
mod primitives;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;

#[cfg(test)]
mod tests;

// The examples are tested as modules of this crate, but use it by its name as programs do.
#[cfg(test)]
extern crate self as synod_client;

pub use builder::ClientBuilder;
pub use catalog::{PrimitiveDescription, PrimitiveOptions, PrimitiveUsage};
pub use client::Client;
pub use connection::credentials::Credentials;
pub use connection::resolver;
pub use connection::trust::Trust;
#[cfg(any(test, feature = "embedded"))]
pub use embedded::EmbeddedBuilder;
pub use error::{Error, Result};
pub use events::{Cursor, Event, EventStream, Events};
pub use group::Group;
pub use ownership::{Loss, Ownership};
pub use partition::Consistency;
pub use primitives::*;
pub use synod_types::{ErrorCode, Fence, PartitionId, Position, PrimitiveKind, Version};
