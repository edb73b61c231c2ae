//! The scans of gateways. The replica on this node serves them, so that their data does not cross the network twice.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use synod_proto::primitive::v1::{Scan, scan};
use synod_proto::session::v1::{self as session, Consistency, Reply, reply, request};
use synod_types::{Error, ErrorCode, Index};
use tokio::time::{sleep, timeout_at};

use super::calls::Target;
use super::group_client::Call;
use super::unfit::until_moved;

/// How long the replica on this node can lag before the leader is asked, and how long an unfit one waits for the leader.
const PATIENCE: Duration = Duration::from_millis(250);

/// The chunks of a scan. Dropping them ends it.
pub struct Chunks {
    /// `None` after the last chunk.
    call: Option<Call>,
    replies: VecDeque<Reply>,
    index: Index,
}

impl Chunks {
    pub(super) async fn start(
        target: &Target,
        operation: scan::Operation,
        seen: Option<Index>,
    ) -> Result<Self, Error> {
        let Target { client, partition, .. } = target;
        let least = match seen {
            Some(seen) => seen.get(),
            None => target.reach_leader().await?.index,
        };
        let running = client.host().running(client.group(), *partition)?;
        let scan = Scan { primitive: target.primitive.get(), must_exist: false, operation: Some(operation) };
        let body = request::Body::Scan(session::Scan {
            consistency: Consistency::Sequential.into(),
            seen_index: least.max(running.read_index.load(Ordering::Relaxed)),
            scan: scan.encode_to_vec().into(),
        });
        let mut here = pin!(async { Self::of(client.stream_here(*partition, body.clone())?).await });
        let on_leader = async {
            let started = async { Self::of(client.stream_on_leader(*partition, body.clone()).await?).await };
            match started.await {
                // The leader is unreachable, or it rejects the scan. The replica on this node can still serve or reject it.
                Err(error) if error.reason().is_none() || error.code() == ErrorCode::Invalid => {
                    pending().await
                }
                started => started,
            }
        };
        let started = async {
            let delay = tokio::select! {
                biased;
                () = until_moved(running.summary(), None) => PATIENCE,
                started = &mut here => return started,
                () = sleep(PATIENCE), if seen.is_none() => Duration::ZERO,
            };
            tokio::select! {
                started = Box::pin(on_leader) => started,
                started = async { sleep(delay).await; here.await } => started,
            }
        };
        let late = |_| Error::new(ErrorCode::Timeout, "timeout: the replica lags behind, try another node");
        let chunks = timeout_at(client.deadline(), started).await.map_err(late)??;
        if seen.is_some() {
            running.read_index.fetch_max(chunks.index.get(), Ordering::Relaxed);
        }
        Ok(chunks)
    }

    /// Waits until the replica has accepted the scan.
    async fn of(mut call: Call) -> Result<Self, Error> {
        let replies = VecDeque::from(call.next().await.map_err(unambiguous)?.replies);
        let index = match replies.front() {
            Some(Reply { body: Some(reply::Body::Error(error)), .. }) => return Err(error.clone().into()),
            first => Index(first.map_or(0, |first| first.index)),
        };
        Ok(Self { call: Some(call), replies, index })
    }

    /// The index of the snapshot.
    pub const fn index(&self) -> Index {
        self.index
    }

    /// The next chunk, or `None` after the last one.
    ///
    /// # Errors
    /// If the replica has stopped, or has waited too long for the previous chunks to be taken.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some(call) = &mut self.call {
            match self.replies.pop_front().map(|reply| reply.body) {
                None => self.replies.extend(call.next().await.map_err(unambiguous)?.replies),
                Some(Some(reply::Body::Chunk(chunk))) => {
                    self.call.take_if(|_| chunk.last);
                    return Ok(Some(chunk.result));
                }
                Some(Some(reply::Body::Error(error))) => return Err(error.into()),
                Some(_) => {
                    return Err(Error::new(ErrorCode::Internal, "the replica sent an unexpected response"));
                }
            }
        }
        Ok(None)
    }
}

/// A scan changes nothing.
fn unambiguous(error: Error) -> Error {
    error.with_ambiguity(false)
}
