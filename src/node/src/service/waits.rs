//! The receives and fetches that wait through one session stream. The node withdraws them when the stream ends, so that a
//! client that is gone gets no message. A client that connects again sees that its wait has ended, and repeats it.
//!
//! The withdrawal is a best effort. This replica must still lead. Otherwise, a wait ends with its session.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use prost::Message as _;
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::session::v1::{Propose, Reply, Request, reply, request, watch};
use synod_proto::{queue, stream};
use synod_replica::{ClientId, Tag};

use crate::host::handle::Running;

/// Maximum number of waits that are remembered for a stream.
const WAITS_MAX: usize = 1_024;

/// Maximum size of a command that can wait. It has only a few names.
const COMMAND_BYTES_MAX: usize = 2_048;

/// Maximum length of a request ID.
const ID_BYTES_MAX: usize = 128;

/// The fields of a [`Command`] that can wait. Other commands are not decoded.
#[derive(prost::Message)]
struct MightWait {
    #[prost(fixed64, tag = "1")]
    primitive: u64,
    #[prost(message, optional, tag = "1103")]
    receive: Option<queue::v1::ReceiveRequest>,
    #[prost(message, optional, tag = "1406")]
    fetch: Option<stream::v1::FetchRequest>,
}

/// The field that the responses to both commands have.
#[derive(prost::Message)]
struct Response {
    #[prost(bool, tag = "2")]
    waiting: bool,
}

struct Wait {
    primitive: u64,
    request_id: String,
    withdrawal: Operation,
    /// The watch for its outcome. The client cancels it when the wait has ended.
    watch: Option<Tag>,
}

impl Wait {
    fn of(Propose { session_id, command, .. }: &Propose) -> Option<Self> {
        if command.len() > COMMAND_BYTES_MAX {
            return None;
        }
        let (MightWait { primitive, receive, fetch }, session_id) =
            (MightWait::decode(&**command).ok()?, *session_id);
        let (request_id, max_wait_ms, withdrawal) = if let Some(receive) = receive {
            let request_id = receive.request_id.clone();
            let withdraw = queue::v1::WithdrawRequest { request_id, session_id, ..Default::default() };
            (receive.request_id, receive.max_wait_ms?, Operation::QueueWithdraw(withdraw))
        } else {
            let fetch = fetch?;
            let request_id = fetch.request_id.clone();
            let withdraw = stream::v1::WithdrawRequest { request_id, session_id, ..Default::default() };
            (fetch.request_id, fetch.max_wait_ms?, Operation::StreamWithdraw(withdraw))
        };
        let can_wait = max_wait_ms > 0 && request_id.len() <= ID_BYTES_MAX;
        can_wait.then_some(Self { primitive, request_id, withdrawal, watch: None })
    }
}

/// The waits of a stream, by the tag of their request.
#[derive(Default)]
pub(super) struct Waits(Mutex<BTreeMap<Tag, Wait>>);

impl Waits {
    /// Follows requests of the client.
    pub(super) fn requested(&self, requests: &[Request]) {
        let mut waits = self.0.lock();
        for Request { tag, body } in requests {
            match body {
                Some(request::Body::Propose(propose)) => {
                    waits.extend(Wait::of(propose).map(|wait| (*tag, wait)));
                    if waits.len() > WAITS_MAX {
                        waits.pop_first();
                    }
                }
                Some(request::Body::Watch(watch)) => {
                    let Some(watch::Filter::Key(key)) = &watch.filter else { continue };
                    let is_watched =
                        |wait: &&mut Wait| wait.primitive == watch.primitive && *key == wait.request_id;
                    if let Some(wait) = waits.values_mut().rfind(is_watched) {
                        wait.watch = Some(*tag);
                    }
                }
                Some(request::Body::CancelWatch(cancel)) => {
                    waits.retain(|_, wait| wait.watch != Some(cancel.watch));
                }
                _ => {}
            }
        }
    }

    /// Forgets the requests that were answered without a wait.
    pub(super) fn answered(&self, replies: &[Reply]) {
        let mut waits = self.0.lock();
        for Reply { tag, body, .. } in replies {
            let has_ended = || match body {
                Some(reply::Body::Result(result)) => !Response::decode(&**result).is_ok_and(|it| it.waiting),
                Some(reply::Body::Error(error)) => !error.may_have_happened,
                _ => false,
            };
            if waits.contains_key(tag) && has_ended() {
                waits.remove(tag);
            }
        }
    }

    /// Proposes the end of all waits, with the permissions of the client. Call it before the replica forgets the client.
    pub(super) fn withdraw(&self, replica: &Running, client: ClientId) {
        // Held until the requests are queued: both ends of a stream call this, and then disconnect.
        let mut waits = self.0.lock();
        let requests = withdrawals(std::mem::take(&mut waits));
        if !requests.is_empty()
            && let Err(error) = replica.send_requests(client, requests)
        {
            tracing::debug!(%error, "cannot withdraw the waits of a client");
        }
    }
}

/// The requests have no session, because the sequence numbers of the session belong to the client. Their tags are ones that
/// it has not reached, in case it still reads replies.
fn withdrawals(waits: BTreeMap<Tag, Wait>) -> Vec<Request> {
    let request = |(Wait { primitive, withdrawal, .. }, tag)| {
        let command = Command { primitive, operation: Some(withdrawal), ..Command::default() };
        let propose = Propose { command: command.encode_to_vec().into(), ..Propose::default() };
        Request { tag, body: Some(request::Body::Propose(propose)) }
    };
    waits.into_values().zip((0..=Tag::MAX).rev()).map(request).collect()
}

#[cfg(test)]
mod tests {
    use synod_proto::session::v1::{CancelWatch, Watch};

    use super::*;

    fn request(tag: Tag, body: request::Body) -> Request {
        Request { tag, body: Some(body) }
    }

    fn receive(tag: Tag, max_wait_ms: u64) -> Request {
        let (request_id, max_wait_ms) = (format!("r{tag}"), Some(max_wait_ms));
        let receive = queue::v1::ReceiveRequest { request_id, max_wait_ms, ..Default::default() };
        let command =
            Command { primitive: 9, operation: Some(Operation::QueueReceive(receive)), ..Command::default() };
        let propose =
            Propose { session_id: 7, command: command.encode_to_vec().into(), ..Propose::default() };
        request(tag, request::Body::Propose(propose))
    }

    #[test]
    fn only_requests_that_might_still_wait_are_remembered() {
        let waits = Waits::default();
        waits.requested(&[receive(1, 0), receive(2, 50), receive(3, 50), receive(4, 50), receive(5, 50)]);
        waits.answered(&[(2, false), (3, true), (4, true)].map(|(tag, waiting)| {
            let response = queue::v1::ReceiveResponse { waiting, ..Default::default() };
            Reply { tag, index: 1, body: Some(reply::Body::Result(response.encode_to_vec().into())) }
        }));
        let watch = Watch { primitive: 9, filter: Some(watch::Filter::Key("r3".into())), ..Watch::default() };
        let cancel = request::Body::CancelWatch(CancelWatch { watch: 6 });
        waits.requested(&[request(6, request::Body::Watch(watch)), request(7, cancel)]);
        assert_eq!(Vec::from_iter(waits.0.lock().keys().copied()), [4, 5]);

        waits.requested(&Vec::from_iter((10..2_000).map(|tag| receive(tag, 50))));
        assert_eq!(waits.0.lock().len(), WAITS_MAX);
    }
}
