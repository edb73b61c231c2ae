//! The partitions of a map as a caller of `synod_transactions` sees them, in simulated time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::session::v1::{reply, request};
use synod_replica::ClientId;
use synod_transactions::{Partitions, locks_of_command, unblock};
use synod_types::{Error, ErrorCode, Monotonic, PrimitiveKind};

use crate::sim::direct::{self, Purpose, Target};
use crate::sim::random::SeededRandom;
use crate::sim::world::World;

/// The map of all transactions.
pub(super) const MAP: Target = Target { kind: PrimitiveKind::Map, purpose: Purpose::Transactions };

/// Maximum time to wait for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The requests of all callers and their replies, by a number for each request.
#[derive(Clone, Default)]
pub(super) struct Exchange(Arc<Mutex<Requests>>);

#[derive(Default)]
struct Requests {
    now: Monotonic,
    last: u64,
    unsent: Vec<(u64, usize, request::Body)>,
    /// With their partition, their client and the time at which they are lost.
    sent: Vec<(u64, usize, ClientId, Monotonic)>,
    replies: BTreeMap<u64, Result<Bytes, Error>>,
}

impl Exchange {
    fn lock(&self) -> MutexGuard<'_, Requests> {
        self.0.lock()
    }

    /// Collects the replies, and sends the new requests: most to the leader, some to any node.
    pub(super) fn run(&self, now: Monotonic, worlds: &mut [World], random: &mut SeededRandom) {
        let Requests { now: time, unsent, sent, replies, .. } = &mut *self.lock();
        *time = now;
        sent.retain(|(number, partition, client, lost_at)| {
            let reply = match worlds[*partition].take_reply(*client) {
                Some(reply::Body::Result(response)) => Ok(response),
                Some(reply::Body::Error(error)) => Err(error.into()),
                _ if now < *lost_at => return true,
                _ => Err(Error::ambiguous(ErrorCode::Timeout, "no reply in time")),
            };
            replies.insert(*number, reply);
            false
        });
        for (number, partition, body) in unsent.drain(..) {
            let world = &mut worlds[partition];
            let any = random.below(world.nodes.len() as u64) as usize;
            let node = world.leader().filter(|_| !random.one_in(20)).unwrap_or(any);
            sent.push((number, partition, world.send_direct(node, body), now + REPLY_TIMEOUT));
        }
    }

    fn send(&self, partition: u32, body: request::Body) -> u64 {
        let mut requests = self.lock();
        requests.last += 1;
        let number = requests.last;
        requests.unsent.push((number, partition as usize, body));
        number
    }
}

/// A caller without a session: it sends a command again only if that was certainly not executed.
pub(super) struct Caller {
    exchange: Exchange,
    /// It does not retry after this time.
    deadline: Monotonic,
}

type Response<'a> = Pin<Box<dyn Future<Output = Result<Bytes, Error>> + Send + 'a>>;

impl Caller {
    pub(super) fn new(exchange: &Exchange, deadline: Monotonic) -> Self {
        Self { exchange: exchange.clone(), deadline }
    }

    /// Sends a request until a leader accepts it.
    async fn call(&self, partition: u32, body: request::Body) -> Result<Bytes, Error> {
        let mut attempt = 0;
        loop {
            let number = self.exchange.send(partition, body.clone());
            let reply =
                poll_fn(|_| self.exchange.lock().replies.remove(&number).map_or(Poll::Pending, Poll::Ready))
                    .await;
            let is_refused = reply.as_ref().is_err_and(|error| {
                matches!(error.code(), ErrorCode::NotLeader | ErrorCode::Unavailable)
                    && !error.may_have_happened()
            });
            if !is_refused || !self.pause(attempt).await {
                return reply;
            }
            attempt += 1;
        }
    }

    /// Executes a command. The future is boxed, because waiting for a lock executes other commands.
    fn execute(&self, partition: u32, command: Write) -> Response<'_> {
        Box::pin(async move {
            loop {
                match self.call(partition, direct::write(&MAP.first_use(command.clone()))).await {
                    Err(error) if error.code() == ErrorCode::Locked && self.pause(0).await => {
                        let unblocked = unblock(self, partition, locks_of_command(&command)).await;
                        // The command itself was not executed.
                        unblocked.map_err(|error| error.with_ambiguity(false))?;
                    }
                    result => return result,
                }
            }
        })
    }
}

fn decode<R: Message + Default>(response: Bytes) -> Result<R, Error> {
    R::decode(response).map_err(|error| Error::ambiguous(ErrorCode::Internal, error.to_string()))
}

impl Partitions for Caller {
    async fn write<R: Message + Default>(&self, partition: u32, command: Write, _: bool) -> Result<R, Error> {
        decode(self.execute(partition, command).await?)
    }

    async fn read<R: Message + Default>(&self, partition: u32, query: Read) -> Result<Option<R>, Error> {
        match self.call(partition, direct::read(&MAP.query(query))).await {
            Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::UnknownPrimitive) => {
                Ok(None)
            }
            response => decode(response?).map(Some),
        }
    }

    fn write_later(&self, partition: u32, command: Write) {
        self.exchange.send(partition, direct::write(&MAP.first_use(command)));
    }

    async fn pause(&self, attempt: u32) -> bool {
        let until = self.exchange.lock().now + Duration::from_millis(5 << attempt.min(5));
        poll_fn(|_| if self.exchange.lock().now < until { Poll::Pending } else { Poll::Ready(()) }).await;
        until < self.deadline
    }
}
