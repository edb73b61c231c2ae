//! Session streams for a partition that lives on other nodes. A client without a controller expects every partition on every node.
//!
//! It follows the leader that a replica names, so this node answers like a follower. But it expects every follower to serve watches
//! and sequential reads. From the first of those on, this node passes the stream on to the leader.
//!
//! A node whose replica is unfit does the same.

use std::future::ready;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::session::v1::{ClientFrame, Consistency, Reply, Request, ServerFrame, reply, request};
use synod_proto::types::v1::{Error as WireError, LeaderHint};
use synod_types::{Error, ErrorCode};
use tonic::Status;

use crate::memory::streams::Requests;
use crate::service::forward::{Destination, Outbound};
use crate::service::group_client::GroupClient;
use crate::service::status;

type Frames<T> = BoxStream<'static, Result<T, Status>>;

/// Serves a stream until the client leaves or the node stops. `finder` can reach the partition, and `destination` has the
/// grant of the client, but no address yet.
pub(super) fn relay(
    finder: GroupClient,
    destination: Destination,
    first: ClientFrame,
    frames: Requests<ClientFrame>,
) -> Frames<ServerFrame> {
    let host = finder.host().clone();
    let frames = stream::once(ready(Ok(first))).chain(frames).boxed();
    let answers =
        stream::unfold(Some(frames), move |frames| next(finder.clone(), destination.clone(), frames));
    answers.flatten().take_until(async move { host.drain.started().await }).boxed()
}

/// The answers to the next frame with requests, and the frames that this node must still answer by itself.
async fn next(
    finder: GroupClient,
    destination: Destination,
    frames: Option<Frames<ClientFrame>>,
) -> Option<(Frames<ServerFrame>, Option<Frames<ClientFrame>>)> {
    let mut frames = frames?;
    let only = |answer| stream::once(ready(answer)).boxed();
    let frame = match (&mut frames).try_filter(|frame| ready(!frame.requests.is_empty())).next().await? {
        Ok(frame) => frame,
        Err(error) => return Some((only(Err(error)), None)),
    };
    let leader = finder.find_leader(destination.partition).await;
    let Some(address) = leader.clone().filter(|_| frame.requests.iter().any(is_for_any_replica)) else {
        return Some((only(Ok(redirect(&frame, destination.partition, leader))), Some(frames)));
    };
    let rest = Outbound(frames.scan((), |(), frame| ready(frame.ok())).boxed());
    let relayed = finder.host().forwarder.relay(&Destination { address, ..destination }, frame, rest).await;
    let failed = |error: Error| only(Err(status(Error::new(ErrorCode::Unavailable, error.message()))));
    Some((relayed.map_or_else(failed, |answers| answers.boxed()), None))
}

pub(super) fn is_for_any_replica(request: &Request) -> bool {
    match &request.body {
        Some(request::Body::Watch(_)) => true,
        Some(request::Body::Query(query)) => query.consistency() == Consistency::Sequential,
        Some(request::Body::Scan(scan)) => scan.consistency() == Consistency::Sequential,
        _ => false,
    }
}

fn redirect(frame: &ClientFrame, partition: u32, leader: Option<String>) -> ServerFrame {
    let error = WireError {
        leader: leader.map(|client_address| LeaderHint { client_address, ..LeaderHint::default() }),
        ..Error::new(ErrorCode::NotLeader, format!("partition {partition} is on other nodes")).into()
    };
    let reply = |it: &Request| Reply { tag: it.tag, index: 0, body: Some(reply::Body::Error(error.clone())) };
    ServerFrame { replies: frame.requests.iter().map(reply).collect(), deliveries: Vec::new() }
}
