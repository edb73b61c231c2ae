//! A session that sends each batch as one frame. The Rust client would choose the frames itself, and has a thread for locks.

use futures::channel::mpsc::{UnboundedSender, unbounded};
use prost::Message;
use synod_proto::primitive::v1::{Command, Query};
use synod_proto::session::v1::session_client::SessionClient;
use synod_proto::session::v1::{
    self as wire, ClientFrame, Consistency, Hello, Open, Propose, Request, ServerFrame, reply, request,
};
use tonic::Streaming;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;

pub(crate) struct Session {
    requests: UnboundedSender<ClientFrame>,
    replies: Streaming<ServerFrame>,
    id: u64,
    last_tag: u64,
    last_sequence: u64,
}

impl Session {
    pub(crate) async fn open(leader: Channel, partition: u32, grant: Option<&[u8]>) -> Self {
        let (requests, frames) = unbounded();
        let hello = Some(Hello { partition, ..Hello::default() });
        requests.unbounded_send(ClientFrame { hello, ..ClientFrame::default() }).unwrap();
        let mut call = synod_proto::session_stream(frames);
        if let Some(grant) = grant {
            call.metadata_mut().insert_bin(synod_proto::GRANT_METADATA, MetadataValue::from_bytes(grant));
        }
        let replies = SessionClient::new(leader).stream(call).await.unwrap();
        let mut session =
            Self { requests, replies: replies.into_inner(), id: 0, last_tag: 0, last_sequence: 0 };
        let open = request::Body::Open(Open { timeout_ms: 60_000, ..Open::default() });
        match session.call(vec![open]).await.as_slice() {
            [reply::Body::Opened(opened)] => Self { id: opened.session_id, ..session },
            other => panic!("cannot open a session: {other:?}"),
        }
    }

    pub(crate) async fn write<R: Message + Default>(
        &mut self,
        commands: impl IntoIterator<Item = Command>,
    ) -> Vec<R> {
        let (session_id, acknowledged) = (self.id, self.last_sequence);
        let bodies = commands.into_iter().map(|command| {
            self.last_sequence += 1;
            let (sequence, command) = (self.last_sequence, command.encode_to_vec().into());
            request::Body::Propose(Propose { session_id, sequence, acknowledged, command })
        });
        let bodies: Vec<request::Body> = bodies.collect();
        self.call(bodies).await.into_iter().map(result).collect()
    }

    pub(crate) async fn read<R: Message + Default>(
        &mut self,
        queries: impl Iterator<Item = Query>,
    ) -> Vec<R> {
        let bodies = queries.map(|query| {
            let (consistency, query) = (Consistency::Linearizable.into(), query.encode_to_vec().into());
            request::Body::Query(wire::Query { consistency, query, seen_index: 0 })
        });
        self.call(bodies.collect()).await.into_iter().map(result).collect()
    }

    /// Returns the replies in the order of the requests.
    async fn call(&mut self, bodies: Vec<request::Body>) -> Vec<reply::Body> {
        let (count, mut replies) = (bodies.len(), Vec::new());
        let requests = bodies.into_iter().map(|body| {
            self.last_tag += 1;
            Request { tag: self.last_tag, body: Some(body) }
        });
        let frame = ClientFrame { requests: requests.collect(), ..ClientFrame::default() };
        if count > 0 {
            self.requests.unbounded_send(frame).unwrap();
        }
        while replies.len() < count {
            replies.extend(self.replies.message().await.unwrap().unwrap().replies);
        }
        replies.sort_by_key(|reply| reply.tag);
        replies.into_iter().map(|reply| reply.body.unwrap()).collect()
    }
}

fn result<R: Message + Default>(reply: reply::Body) -> R {
    match reply {
        reply::Body::Result(result) => R::decode(result).unwrap(),
        other => panic!("a request has failed: {other:?}"),
    }
}
