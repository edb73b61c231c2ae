//! Listings: each has its own stream, which is read only as fast as the caller consumes the items.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use synod_proto::session::v1 as wire;
use synod_proto::session::v1::reply::Body;
use synod_proto::types::v1::LeaderHint;
use synod_types::{ErrorCode, Monotonic};

use super::Consistency;
use super::leader_poll::LeaderPoll;
use super::link::LinkContext;
use super::route::{Route, Target};
use super::stream::ReplicaStream;
use crate::clock;
use crate::error::{Error, Result};

/// The tag of the only request on the stream.
const TAG: u64 = 1;

/// A running listing, which reflects a single point in time.
#[derive(Debug)]
pub(crate) struct Chunks {
    stream: ReplicaStream,
    seen: Arc<AtomicU64>,
    received: VecDeque<Bytes>,
    is_complete: bool,
}

impl Chunks {
    /// The next encoded chunk, or `None` after the last. Cancel safe.
    ///
    /// # Errors
    /// Fails if the connection to the replica is lost. Start again.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(chunk) = self.received.pop_front() {
                return Ok(Some(chunk));
            }
            if self.is_complete {
                return Ok(None);
            }
            self.receive().await.map_err(Failed::into_error)?;
        }
    }

    async fn receive(&mut self) -> Result<(), Failed> {
        let broken = |error: Error| Failed::Broken(error.into_unambiguous());
        let frame = self.stream.receive().await.map_err(broken)?;
        for reply in frame.replies {
            self.seen.fetch_max(reply.index, Ordering::AcqRel);
            match reply.body {
                Some(Body::Chunk(chunk)) => {
                    self.received.push_back(chunk.result);
                    self.is_complete |= chunk.last;
                }
                Some(Body::Error(error)) if ErrorCode::from_number(error.code) == ErrorCode::NotLeader => {
                    return Err(Failed::Redirected(error.leader));
                }
                Some(Body::Error(error)) => return Err(broken(error.into())),
                _ => {
                    return Err(broken(Error::new(
                        ErrorCode::Internal,
                        "the server sent an unexpected response",
                    )));
                }
            }
        }
        Ok(())
    }
}

/// Why a replica cannot serve the listing.
enum Failed {
    Redirected(Option<LeaderHint>),
    Broken(Error),
}

impl Failed {
    fn into_error(self) -> Error {
        match self {
            Self::Redirected(_) => Error::new(ErrorCode::Unavailable, "the leader changed"),
            Self::Broken(error) => error,
        }
    }
}

/// Finds a replica that serves the listing.
pub(super) async fn begin(
    context: &LinkContext,
    scan: Bytes,
    consistency: Consistency,
    deadline: Monotonic,
) -> Result<Chunks> {
    let target = match consistency {
        Consistency::Linearizable => Target::Leader,
        Consistency::Sequential => Target::Replica(0),
    };
    let mut route = Route::new(target, clock::random());
    route.set_leader_hint(context.leader.get());
    loop {
        let partition = context.topology.borrow().partition(context.identity.partition);
        let address = route.next(&partition).unwrap_or_default();
        let attempt = attempt(context, address.clone(), scan.clone(), consistency);
        let left = deadline.since(clock::now());
        let failed = tokio::select! {
            biased;
            attempt = tokio::time::timeout(left, attempt) => match attempt {
                Ok(Ok(chunks)) => return Ok(chunks),
                Ok(Err(failed)) => failed,
                Err(_) => return Err(Error::new(ErrorCode::Timeout, "no response in time")),
            },
            () = until_replaced(context, &mut route, &address), if target == Target::Leader => continue,
        };
        let wait = match &failed {
            Failed::Redirected(leader) => route.redirected(&address, leader.clone()),
            Failed::Broken(error) if error.is_transient() || error.code() == ErrorCode::Unauthenticated => {
                route.failed(&address)
            }
            Failed::Broken(error) => return Err(error.clone()),
        };
        if clock::now() + wait >= deadline {
            let error = failed.into_error();
            let has_certificate = context.topology.borrow().trust.certificate().is_some();
            if has_certificate && error.code() == ErrorCode::Unauthenticated {
                return Err(error);
            }
            return Err(Error::new(ErrorCode::Timeout, format!("no response in time: {error}")));
        }
        tokio::time::sleep(wait).await;
    }
}

/// Waits until the route leads to another leader than the replica at an address, which does not respond.
async fn until_replaced(context: &LinkContext, route: &mut Route, address: &str) {
    let mut poll = LeaderPoll::new(context, address, clock::now());
    while !route.is_replaced(address, poll.next().await) {}
    context.connections.forget(address);
}

async fn attempt(
    context: &LinkContext,
    address: String,
    scan: Bytes,
    consistency: Consistency,
) -> Result<Chunks, Failed> {
    let LinkContext { identity, connections, topology, grants, seen, .. } = context.clone();
    let trust = topology.borrow().trust.clone();
    let broken = |error: Error| Failed::Broken(error.into_unambiguous());
    let stream =
        ReplicaStream::open(&connections, address, &trust, identity, grants).await.map_err(broken)?;
    let consistency = wire::Consistency::from(consistency) as i32;
    let scan = wire::Scan { consistency, seen_index: seen.load(Ordering::Acquire), scan };
    let requests = vec![wire::Request { tag: TAG, body: Some(wire::request::Body::Scan(scan)) }];
    // The stream has capacity for two frames, and this is the second.
    let _ = stream.outbound.try_send(wire::ClientFrame { requests, ..Default::default() });
    let mut chunks = Chunks { stream, seen, received: VecDeque::new(), is_complete: false };
    chunks.receive().await?;
    Ok(chunks)
}
