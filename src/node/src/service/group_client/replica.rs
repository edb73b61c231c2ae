//! Requests to the replica on this node, or to its substitute, and requests with many responses.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use synod_proto::session::v1::{Reply, Request, reply, request};
use synod_proto::types::v1::Error as WireError;
use synod_types::{Error, ErrorCode};
use tokio::sync::watch;
use tokio::time::timeout_at;

use super::GroupClient;
use super::leader::{Retry, Route, is_in_progress, no_answer, route};
use crate::host::driver::{Mail, Summary};
use crate::host::handle::Running;
use crate::memory::outbox::{OutboxReceiver, Outgoing, outbox};
use crate::service::forward::Opened;
use crate::service::unfit::until_moved;

impl GroupClient {
    /// Sends a sequential read to the replica on this node, or to its substitute, and returns the response.
    pub(crate) async fn call_here(&self, partition: u32, body: request::Body) -> Result<Reply, WireError> {
        match self.try_here(partition, &body).await {
            Err(error) if is_in_progress(&error, Retry::Always) => {
                let client = self.for_long_request();
                let body = &body;
                Box::pin(client.repeat(error, Retry::Always, || client.try_here(partition, body))).await
            }
            answered => answered,
        }
    }

    async fn try_here(&self, partition: u32, body: &request::Body) -> Result<Reply, WireError> {
        self.caller.check(&self.group, partition)?;
        let running = self.host.running(&self.group, partition)?;
        let mut body = body.clone();
        if let request::Body::Query(query) = &mut body {
            query.seen_index = query.seen_index.max(running.read_index.load(Ordering::Relaxed));
        }
        let local = tokio::select! {
            biased;
            () = until_moved(running.summary(), None) => None,
            answer = timeout_at(self.deadline, self.ask(running.clone(), &body)) => Some(answer),
        };
        let answer = match local {
            Some(answer) => answer.unwrap_or_else(|_| Err(no_answer()))?,
            None => Box::pin(self.call_leader(partition, &body, Retry::Always)).await?,
        };
        running.read_index.fetch_max(answer.index, Ordering::Relaxed);
        match answer {
            Reply { body: Some(reply::Body::Error(error)), .. } => Err(error),
            reply => Ok(reply),
        }
    }

    /// Sends a request with one response to a replica on this node. As for a forwarded request, the grant can have expired a moment
    /// ago. Its expiry does not end the wait, because the replica still executes the request.
    pub(super) async fn ask(&self, running: Arc<Running>, body: &request::Body) -> Result<Reply, Error> {
        self.caller.check_cleanup_time()?;
        let reply = self.begin(running, body.clone())?.next().await?.replies.pop();
        reply.ok_or_else(|| Error::new(ErrorCode::Internal, "the replica sent an empty response"))
    }

    /// Starts a request to a replica on this node.
    fn begin(&self, running: Arc<Running>, body: request::Body) -> Result<Local, Error> {
        let client = self.host.next_client();
        let (sender, receiver) = outbox();
        running.send(Mail::Connect(
            client,
            sender,
            self.caller.origin(self.address, None),
            self.source.clone(),
            self.caller.etcd_permission(),
        ));
        self.caller.introduce(client, &running);
        let local = Local { running, client, receiver };
        local.running.send_requests(client, vec![Request { tag: 1, body: Some(body) }])?;
        if let Some(trace_id) = self.trace_id {
            local.running.send(Mail::TraceIds(client, vec![(1, trace_id)]));
        }
        Ok(local)
    }

    /// Starts a request with many responses: a watch or a scan. The replica on this node or its substitute serves it, or else
    /// the one that has answered the last [call](Self::call).
    ///
    /// # Errors
    /// If that replica is not running or not reachable, or its queue is full.
    pub(crate) async fn stream(&self, partition: u32, body: request::Body) -> Result<Call, Error> {
        self.caller.check(&self.group, partition)?;
        let running = self.locate(partition)?;
        let summary = running.as_ref().map(|running| running.summary());
        let substitute = running.as_ref().and_then(|running| running.substitute());
        let replica = if let Some(running) = running.filter(|_| substitute.is_none()) {
            Replica::Local(self.begin(running, body)?)
        } else {
            let address = substitute.clone().unwrap_or_else(|| self.address_of(partition, 0));
            let destination = self.destination(address, partition);
            Replica::Remote(Box::new(Box::pin(self.host.forwarder.begin(&destination, body)).await?))
        };
        Ok(Call { replica, summary, substitute, expired: Box::pin(self.caller.expired()) })
    }

    /// As [`GroupClient::stream`], always on the replica on this node.
    pub(crate) fn stream_here(&self, partition: u32, body: request::Body) -> Result<Call, Error> {
        self.caller.check(&self.group, partition)?;
        Ok(self.staying(Replica::Local(self.begin(self.host.running(&self.group, partition)?, body)?)))
    }

    /// As [`GroupClient::stream`], always on another node that leads.
    pub(crate) async fn stream_on_leader(&self, partition: u32, body: request::Body) -> Result<Call, Error> {
        self.caller.check(&self.group, partition)?;
        let Route::Remote(address) = route(&self.host.running(&self.group, partition)?) else {
            return Err(Error::new(ErrorCode::Unavailable, "no other node leads"));
        };
        let opened = self.host.forwarder.begin(&self.destination(address, partition), body).await?;
        Ok(self.staying(Replica::Remote(Box::new(opened))))
    }

    /// A call that never moves to another replica.
    fn staying(&self, replica: Replica) -> Call {
        Call { replica, summary: None, substitute: None, expired: Box::pin(self.caller.expired()) }
    }
}

/// A request with many responses. Dropping it cancels the request if possible.
pub(crate) struct Call {
    replica: Replica,
    /// The state of the replica on this node, if there is one.
    summary: Option<watch::Receiver<Summary>>,
    /// The address of the leader, if it serves the call in place of that replica.
    substitute: Option<String>,
    /// Completes when the grant of the caller expires.
    expired: Pin<Box<dyn Future<Output = Error> + Send>>,
}

enum Replica {
    Local(Local),
    Remote(Box<Opened>),
}

/// The connection to a replica on this node.
struct Local {
    running: Arc<Running>,
    client: u64,
    receiver: OutboxReceiver,
}

impl Call {
    /// Waits until the call must start again, because the fitness of the replica on this node or its substitute has changed.
    pub(crate) fn moved(&self) -> impl Future<Output = ()> + Send + use<> {
        let (summary, substitute) = (self.summary.clone(), self.substitute.clone());
        async move {
            match summary {
                Some(summary) => until_moved(summary, substitute).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Whether a substitute serves the call or should serve it, and the node is not cut off.
    pub(crate) fn can_move(&self) -> bool {
        self.summary.as_ref().is_some_and(|summary| {
            let is_running = summary.has_changed().is_ok();
            let summary = summary.borrow();
            is_running
                && !summary.is_cut_off()
                && (self.substitute.is_some() || summary.substitute().is_some())
        })
    }

    /// The next responses and events.
    pub(crate) async fn next(&mut self) -> Result<Outgoing, Error> {
        tokio::select! {
            outgoing = self.replica.next() => outgoing,
            error = &mut self.expired => Err(error),
        }
    }
}

impl Replica {
    async fn next(&mut self) -> Result<Outgoing, Error> {
        let opened = match self {
            Self::Local(local) => return local.next().await,
            Self::Remote(opened) => opened,
        };
        let frame = opened.answers.message().await.map_err(|status| WireError::from_status(&status))?;
        let frame =
            frame.ok_or_else(|| Error::ambiguous(ErrorCode::Unavailable, "the replica has stopped"))?;
        let mut outgoing = Outgoing::of_replies(frame.replies);
        outgoing.deliveries = frame.deliveries;
        Ok(outgoing)
    }
}

impl Local {
    /// Reports the events as sent.
    async fn next(&mut self) -> Result<Outgoing, Error> {
        let outgoing = self.receiver.take().await.ok_or_else(|| {
            Error::ambiguous(ErrorCode::Unavailable, "the replica on this node has stopped")
        })?;
        let bytes = outgoing.event_bytes();
        if bytes > 0 {
            self.running.send(Mail::Input(synod_replica::Input::EventsSent(self.client, bytes)));
        }
        Ok(outgoing)
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        self.running.send(Mail::Disconnect(self.client));
    }
}
