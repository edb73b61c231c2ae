//! Idle sessions that run during the measurement, and their keep-alives.
//!
//! Idle sessions do not need one client of the SDK each. A stream carries thousands of them, as in a gateway.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::StreamExt as _;
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{ClientFrame, Close, Hello, KeepAlive, Open, Request, reply, request};
use synod_types::ErrorCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

use super::connect::Connection;

/// Number of sessions per stream, and number of sessions that are opened before waiting for the responses.
const SESSIONS_PER_STREAM: usize = 8_192;
const OPEN_AHEAD: usize = 1_024;

/// Number of keep-alives per session timeout, as in the SDK.
const KEEP_ALIVES_PER_TIMEOUT: u32 = 4;

/// Number of batches in which the keep-alives of a stream are sent.
const BATCHES: usize = 100;

/// Open sessions, kept alive until [`Sessions::close`].
pub(super) struct Sessions {
    tasks: JoinSet<anyhow::Result<()>>,
    streams: Vec<mpsc::Sender<ClientFrame>>,
    ids: Vec<Vec<u64>>,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    succeeded: AtomicU64,
    failed: AtomicU64,
}

impl Sessions {
    /// Opens `count` sessions in the first partition, which must have a known leader.
    pub(super) async fn begin(
        connection: Option<&Connection>,
        count: usize,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let counts = Arc::new(Counts::default());
        let mut sessions = Self { tasks: JoinSet::new(), streams: Vec::new(), ids: Vec::new(), counts };
        let Some(connection) = connection.filter(|_| count > 0) else { return Ok(sessions) };
        let mut left = count;
        while left > 0 {
            let share = left.min(SESSIONS_PER_STREAM);
            let (frames, mut replies) = connect(connection).await?;
            let ids = open(&frames, &mut replies, share, timeout).await?;
            let interval = timeout / KEEP_ALIVES_PER_TIMEOUT;
            sessions.tasks.spawn(count_replies(replies, sessions.counts.clone()));
            sessions.tasks.spawn(keep_alive(frames.clone(), ids.clone(), interval));
            sessions.streams.push(frames);
            sessions.ids.push(ids);
            left -= share;
        }
        Ok(sessions)
    }

    /// Returns the number of successful and of failed keep-alives.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.counts.succeeded.load(Ordering::Relaxed), self.counts.failed.load(Ordering::Relaxed))
    }

    /// Closes all sessions. Sessions that cannot be closed expire.
    pub(super) async fn close(mut self) {
        self.tasks.abort_all();
        for (frames, ids) in self.streams.iter().zip(&self.ids) {
            let close = |(tag, &session_id)| (tag, request::Body::Close(Close { session_id }));
            let requests = requests((0..).zip(ids).map(close));
            // The sessions of a broken stream expire.
            let _ = frames.send(ClientFrame { requests, ..Default::default() }).await;
        }
    }
}

/// Opens a stream to the leader of the first partition.
async fn connect(connection: &Connection) -> anyhow::Result<(mpsc::Sender<ClientFrame>, Replies)> {
    let topology = connection.group.topology();
    let partition = topology.partitions.first().context("the group has no partition")?;
    let mut endpoints = partition.leader.iter().chain(&partition.endpoints);
    let mut last = anyhow::anyhow!("the partition has no replica");
    let hello = Hello { group: topology.full_name(), partition: 0, client: "synod-bench".to_owned() };
    loop {
        let Some(endpoint) = endpoints.next() else { return Err(last) };
        let channel = match topology.trust.ca_pem() {
            Some(ca) => {
                let config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
                Endpoint::from_shared(format!("https://{endpoint}"))?.tls_config(config)?.connect_lazy()
            }
            None => Endpoint::from_shared(format!("http://{endpoint}"))?.connect_lazy(),
        };
        let (frames, outbound) = mpsc::channel(4);
        // Find out whether the replica is the leader: only the leader answers a keep-alive for an unknown session with
        // `SessionNotFound`.
        let probe = Request { tag: 0, body: Some(request::Body::KeepAlive(KeepAlive { session_id: 0 })) };
        frames
            .send(ClientFrame { hello: Some(hello.clone()), requests: vec![probe], ..Default::default() })
            .await?;
        let stream = SessionClient::new(channel)
            .stream(synod_proto::session_stream(ReceiverStream::new(outbound)))
            .await;
        let mut replies = match stream {
            Ok(response) => response.into_inner(),
            Err(status) => {
                last = anyhow::anyhow!("{endpoint}: {}", status.message());
                continue;
            }
        };
        let first = replies.message().await?.and_then(|frame| frame.replies.into_iter().next());
        match first.and_then(|reply| reply.body) {
            Some(reply::Body::Error(error))
                if synod_types::Error::from(error.clone()).code() == ErrorCode::SessionNotFound =>
            {
                return Ok((frames, replies));
            }
            _ => last = anyhow::anyhow!("{endpoint} is not the leader"),
        }
    }
}

type Replies = Streaming<synod_proto::session::v1::ServerFrame>;

fn requests(bodies: impl Iterator<Item = (u64, request::Body)>) -> Vec<Request> {
    bodies.map(|(tag, body)| Request { tag, body: Some(body) }).collect()
}

async fn open(
    frames: &mpsc::Sender<ClientFrame>,
    replies: &mut Replies,
    count: usize,
    timeout: Duration,
) -> anyhow::Result<Vec<u64>> {
    let timeout_ms = u64::try_from(timeout.as_millis())?;
    let mut ids = Vec::with_capacity(count);
    while ids.len() < count {
        let batch = (count - ids.len()).min(OPEN_AHEAD);
        let open = |tag| (tag, request::Body::Open(Open { timeout_ms, client: "synod-bench".to_owned() }));
        let requests = requests((0..u64::try_from(batch)?).map(open));
        frames.send(ClientFrame { requests, ..Default::default() }).await?;
        let expected = ids.len() + batch;
        while ids.len() < expected {
            let frame =
                replies.message().await?.context("the stream ended while sessions were being opened")?;
            for reply in frame.replies {
                match reply.body {
                    Some(reply::Body::Opened(opened)) => ids.push(opened.session_id),
                    Some(reply::Body::Error(error)) => bail!("cannot open a session: {}", error.message),
                    _ => bail!("unexpected response to the opening of a session"),
                }
            }
        }
    }
    Ok(ids)
}

async fn count_replies(mut replies: Replies, counts: Arc<Counts>) -> anyhow::Result<()> {
    while let Some(frame) = replies.next().await.transpose()? {
        for reply in frame.replies {
            let is_failed = matches!(reply.body, Some(reply::Body::Error(_)));
            let count = if is_failed { &counts.failed } else { &counts.succeeded };
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}

/// Sends the keep-alives of a stream, distributed evenly over the interval.
async fn keep_alive(
    frames: mpsc::Sender<ClientFrame>,
    ids: Vec<u64>,
    interval: Duration,
) -> anyhow::Result<()> {
    let batch = ids.len().div_ceil(BATCHES).max(1);
    let mut ticks = tokio::time::interval(interval / u32::try_from(ids.len().div_ceil(batch).max(1))?);
    let mut batches = ids.chunks(batch).cycle();
    loop {
        ticks.tick().await;
        let Some(batch) = batches.next() else { return Ok(()) };
        let keep = |(tag, &session_id)| (tag, request::Body::KeepAlive(KeepAlive { session_id }));
        let requests = requests((0..).zip(batch).map(keep));
        frames.send(ClientFrame { requests, ..Default::default() }).await?;
    }
}
