//! The watch of one partition, on which all calls wait: for events, for a lock or for messages.
//!
//! A replica that is cut off delivers nothing, and reports no error. So a watch on this node ends with UNAVAILABLE if there is no
//! leader for a while. While the replica is unfit otherwise, or on another node, the watch continues at the current leader.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse, FusedFuture as _};
use synod_proto::session::v1::{Watch, reply, request};
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode};
use tonic::Status;

use super::answers::{Filter, begin};
use super::target::Target;
use crate::memory::outbox::Outgoing;
use crate::service::group_client::Call;
use crate::service::status;
use crate::service::unfit::{cut_off, moved, until_cut_off};

/// How often a watch reads from the leader. A learner, a removed member and a replica on another node do not notice its loss.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// A watch that has started.
pub(crate) struct Watching {
    target: Target,
    /// The request that continues it.
    request: Watch,
    call: Call,
    lost: Fuse<BoxFuture<'static, Error>>,
}

impl Watching {
    /// Starts a watch on a replica that has applied `seen_index`. Returns the first responses, with the acknowledgment.
    pub(crate) async fn start(
        target: &Target,
        after_position: u64,
        Filter(filter): Filter,
        seen_index: u64,
    ) -> Result<(Self, Outgoing), Status> {
        let (primitive, description) = (target.primitive.get(), Some(target.description()));
        Self::send(target, Watch { primitive, after_position, filter, seen_index, description }).await
    }

    /// As [`Watching::start`], after a position from a client, or after all acknowledged writes if that is 0.
    pub(super) async fn start_for_client(
        target: &Target,
        after_position: u64,
        filter: Filter,
    ) -> Result<(Self, Outgoing), Status> {
        let seen_index = target.check().await?.0.index;
        let started = Self::start(target, after_position, filter, seen_index).await?;
        // The leader checks this itself. A follower has everything that a client can have seen only because of `seen_index`.
        if after_position > 0
            && !started.0.call.can_move()
            && let Ok(Some(running)) = target.client.locate(target.partition)
            && let Ok(last) = running.inspect(|replica| replica.machine().history().last().get()).await
            && after_position > last
        {
            let message = format!(
                "position {after_position} is not from this partition, which is at {last}: read the state again"
            );
            return Err(status(Error::new(ErrorCode::Compacted, message)));
        }
        Ok(started)
    }

    async fn send(target: &Target, request: Watch) -> Result<(Self, Outgoing), Status> {
        let (call, first) = begin(target, request::Body::Watch(request.clone())).await?;
        let lost = until_lost(target.clone(), call.moved()).boxed().fuse();
        let mut watching = Self { target: target.clone(), request, call, lost };
        watching.advance(&first);
        Ok((watching, first))
    }

    /// The next events, or the reply that ends the watch.
    pub(crate) async fn next(&mut self) -> Result<Outgoing, Error> {
        // The caller might have dropped an earlier call of this function while the watch moved.
        let is_lost = self.lost.is_terminated();
        let next = tokio::select! {
            biased;
            next = self.call.next() => next,
            error = &mut self.lost => Err(error),
            () = std::future::ready(()), if is_lost => Err(moved()),
        };
        match next {
            Ok(outgoing) => {
                self.advance(&outgoing);
                Ok(outgoing)
            }
            Err(error) if error.code() == ErrorCode::Unavailable && self.can_resume() => {
                Box::pin(self.resume()).await.map_err(|status| WireError::from_status(&status).into())
            }
            Err(error) => Err(error),
        }
    }

    /// The position up to which all events were returned.
    pub(super) const fn position(&self) -> u64 {
        self.request.after_position
    }

    /// Continues with the next change, after changes were missed.
    pub(crate) async fn restart(&mut self) -> Result<(), Status> {
        self.request.after_position = 0;
        self.resume().await.map(drop)
    }

    fn advance(&mut self, outgoing: &Outgoing) {
        let started = outgoing.replies.iter().filter_map(|reply| match &reply.body {
            Some(reply::Body::Watching(watching)) => Some(watching.position),
            _ => None,
        });
        let positions = started.chain(outgoing.deliveries.iter().map(|delivery| delivery.position));
        self.request.after_position = positions.fold(self.request.after_position, u64::max);
    }

    /// After position 0, a watch would start with the next change.
    fn can_resume(&self) -> bool {
        let Target { client, partition, .. } = &self.target;
        self.request.after_position > 0
            && (self.call.can_move() || matches!(client.locate(*partition), Ok(None)))
            && !client.host().drain.has_started()
    }

    async fn resume(&mut self) -> Result<Outgoing, Status> {
        let target = self.target.with_new_deadline();
        let seen_index = target.reach_leader().await?.index;
        let (resumed, mut first) = Self::send(&target, Watch { seen_index, ..self.request.clone() }).await?;
        *self = resumed;
        first.replies.retain(|reply| !matches!(reply.body, Some(reply::Body::Watching(_))));
        Ok(first)
    }
}

/// Waits until the replica that serves a watch might be cut off, or another one must serve it.
async fn until_lost(target: Target, has_moved: impl Future<Output = ()>) -> Error {
    let Target { client, partition, .. } = &target;
    let Ok(Some(running)) = client.locate(*partition) else { return until_check_fails(&target).await };
    tokio::select! {
        () = has_moved => moved(),
        error = until_cut_off(running.summary()) => error,
        error = until_check_fails(&target) => error,
    }
}

/// For a partition on other nodes, a new leader counts, too: the previous one serves the watch.
async fn until_check_fails(target: &Target) -> Error {
    let serving = target.client.remote_leader(target.partition);
    while target.client.remote_leader(target.partition) == serving {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let target = target.with_new_deadline();
        let code = Box::pin(target.reach_leader()).await.err().map(|it| ErrorCode::from_number(it.code));
        if matches!(code, Some(ErrorCode::NotLeader | ErrorCode::Unavailable | ErrorCode::Timeout)) {
            break;
        }
    }
    cut_off()
}
