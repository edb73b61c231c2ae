//! A quiet application in the first partition. It holds a lock with a lease, leads an election, and writes, reads and watches once a
//! second. Whatever other applications do, it loses nothing, and each of its calls succeeds in time at the first attempt.
//!
//! Only while a script expects a leader change can a call take longer, or be repeated. It must still lose nothing.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::session::v1::{KeepAlive, Open, Propose, reply, request};
use synod_proto::{election, lock, map};
use synod_replica::Tag;
use synod_types::{Error, ErrorCode, Monotonic, PrimitiveKind};

use super::connection::{Connection, Owned};
use super::{Cluster, PATIENCE};
use crate::sim::invariants::Check;
use crate::sim::world::World;

pub(super) const INVARIANT: &str = "bystander";

/// The time in which a partition has a leader again after a power failure.
pub(super) const RECOVERY: Duration = Duration::from_secs(8);

const NAME: &str = "bystander";
const LOCK: Owned = Owned(NAME, PrimitiveKind::Lock);
const ELECTION: Owned = Owned(NAME, PrimitiveKind::Election);
const MAP: Owned = Owned(NAME, PrimitiveKind::Map);

const INTERVAL: Duration = Duration::from_secs(1);

/// The longest time that a call can take.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout of the session and the length of the lease. A flooder can wait longer than this.
const LEASE_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    Open,
    Acquire,
    Enter,
    KeepAlive,
    Renew,
    Watch,
    Put,
    Get,
    GetLeader,
}

const ROUND: [Call; 6] = [Call::KeepAlive, Call::Renew, Call::Watch, Call::Put, Call::Get, Call::GetLeader];

#[derive(Default)]
pub(super) struct Bystander {
    connection: Option<Connection>,
    /// The rest of the round. Only the first call is in flight.
    calls: VecDeque<Call>,
    attempt: Option<Tag>,
    called_at: Monotonic,
    next_round: Monotonic,
    rounds: u64,
    /// The end of the time in which the leader can change.
    excused_until: Monotonic,
    session_id: u64,
    acknowledged: u64,
    fence: u64,
    term: Option<election::v1::Term>,
    /// The watch that must deliver the next put.
    watch: Option<Tag>,
}

impl Bystander {
    /// Takes replies, and sends the next call. An error tells what the bystander has suffered.
    pub(super) fn act(&mut self, world: &mut World) -> Result<(), String> {
        let is_excused = world.now < self.excused_until;
        let replies = self.connection.as_ref().map(|it| it.take_replies(world)).unwrap_or_default();
        for (tag, body) in replies {
            let Some(&call) = self.calls.front().filter(|_| self.attempt == Some(tag)) else { continue };
            self.attempt = None;
            match body {
                reply::Body::Error(error) => {
                    let error = Error::from(error);
                    if !(is_excused && matches!(error.code(), ErrorCode::NotLeader | ErrorCode::Unavailable))
                    {
                        return Err(format!("its call {call:?} fails: {error}"));
                    }
                }
                body => {
                    self.succeeded(world, call, tag, body)?;
                    self.calls.pop_front();
                    self.called_at = world.now;
                }
            }
        }
        if let Some(broken) = self.connection.take_if(|it| !it.reaches_leader(world)) {
            broken.close(world);
            (self.attempt, self.watch) = (None, None);
            if !is_excused {
                return Err("its leader has changed without a fault".to_owned());
            }
        }
        if self.calls.is_empty() && world.now >= self.next_round {
            self.calls.extend(ROUND);
            (self.called_at, self.next_round) = (world.now, world.now + INTERVAL);
        }
        let Some(&call) = self.calls.front() else { return Ok(()) };
        if !is_excused && world.now.since(self.called_at) > TIMEOUT {
            return Err(format!("its call {call:?} has no result after {TIMEOUT:?}"));
        }
        if self.attempt.is_none() {
            let body = self.request(call);
            self.connection = self.connection.take().or_else(|| Connection::open(world));
            self.attempt = self.connection.as_mut().map(|it| it.send(world, body));
        }
        Ok(())
    }

    /// All values have the same size, so a full partition accepts them.
    fn value(&self) -> Bytes {
        Bytes::copy_from_slice(&self.rounds.to_be_bytes())
    }

    fn request(&self, call: Call) -> request::Body {
        let Self { session_id, acknowledged, fence, .. } = *self;
        let write = |command: Command| {
            let command = command.encode_to_vec().into();
            request::Body::Propose(Propose { session_id, sequence: acknowledged + 1, acknowledged, command })
        };
        match call {
            Call::Open => request::Body::Open(Open { timeout_ms: LEASE_MS, client: NAME.into() }),
            Call::Acquire => write(LOCK.command(Operation::LockAcquire(lock::v1::AcquireRequest {
                request_id: NAME.into(),
                mode: lock::v1::Mode::Write.into(),
                lease_ms: Some(LEASE_MS),
                ..Default::default()
            }))),
            Call::Enter => write(ELECTION.command(Operation::ElectionEnter(election::v1::EnterRequest {
                candidate: NAME.into(),
                ..Default::default()
            }))),
            Call::KeepAlive => request::Body::KeepAlive(KeepAlive { session_id }),
            Call::Renew => write(LOCK.command(Operation::LockRenew(lock::v1::RenewRequest {
                request_id: NAME.into(),
                fence,
                ..Default::default()
            }))),
            Call::Watch => MAP.watch(),
            Call::Put => write(MAP.command(Operation::MapPut(map::v1::PutRequest {
                key: NAME.into(),
                value: self.value(),
                ..Default::default()
            }))),
            Call::Get => {
                MAP.read(Read::MapGet(map::v1::GetRequest { key: NAME.into(), ..Default::default() }))
            }
            Call::GetLeader => ELECTION.read(Read::ElectionGet(Default::default())),
        }
    }

    fn succeeded(
        &mut self,
        world: &mut World,
        call: Call,
        tag: Tag,
        body: reply::Body,
    ) -> Result<(), String> {
        let is_right = match (call, &body) {
            (Call::Open, reply::Body::Opened(opened)) => {
                self.session_id = opened.session_id;
                true
            }
            (Call::Watch, reply::Body::Watching(_)) => {
                self.watch = Some(tag);
                true
            }
            (Call::Acquire, reply::Body::Result(result)) => {
                let outcome = decode::<lock::v1::AcquireResponse>(result)?.outcome;
                if let Some(lock::v1::acquire_response::Outcome::Granted(granted)) = outcome {
                    self.fence = granted.fence;
                }
                self.fence != 0
            }
            (Call::Enter, reply::Body::Result(result)) => {
                self.term = decode::<election::v1::EnterResponse>(result)?.term;
                self.term.as_ref().is_some_and(|it| it.leader == NAME)
            }
            (Call::KeepAlive | Call::Renew, reply::Body::Result(_)) => true,
            (Call::Put, reply::Body::Result(_)) => return self.end_watch(world),
            (Call::Get, reply::Body::Result(result)) => {
                decode::<map::v1::GetResponse>(result)?.value == self.value()
            }
            (Call::GetLeader, reply::Body::Result(result)) => {
                self.rounds += 1;
                decode::<election::v1::GetResponse>(result)?.term == self.term
            }
            _ => false,
        };
        self.acknowledged += u64::from(matches!(call, Call::Acquire | Call::Enter | Call::Renew));
        if is_right { Ok(()) } else { Err(format!("its call {call:?} returns {body:?}")) }
    }

    /// Ends the watch after a put. There is none if the connection has changed.
    fn end_watch(&mut self, world: &mut World) -> Result<(), String> {
        self.acknowledged += 1;
        let Some((watch, connection)) = self.watch.take().zip(self.connection.as_mut()) else {
            return Ok(());
        };
        connection.cancel(world, watch);
        if connection.take_events(world) > 0 { Ok(()) } else { Err("its watch has missed a put".to_owned()) }
    }
}

fn decode<M: Message + Default>(result: &Bytes) -> Result<M, String> {
    M::decode(result.clone()).map_err(|error| error.to_string())
}

impl Cluster {
    /// Starts the bystander, and waits until it has its lock, its leadership and its key.
    pub(super) fn start_bystander(&mut self) -> Check {
        self.wait_until_running()?;
        let calls = [Call::Open, Call::Acquire, Call::Enter].into();
        self.bystander =
            Some(Bystander { calls, excused_until: self.now + PATIENCE, ..Bystander::default() });
        self.wait_for_rounds(1)?;
        self.expect_leader_change(Duration::ZERO);
        Ok(())
    }

    /// Lets the calls of the bystander wait for a new leader during this time.
    pub(super) fn expect_leader_change(&mut self, time: Duration) {
        if let Some(bystander) = &mut self.bystander {
            bystander.excused_until = self.now + time;
        }
    }

    /// Waits for a whole round that begins after now. It shows that the bystander still has everything.
    pub(super) fn check_bystander(&mut self) -> Check {
        let is_in_round = self.bystander.as_ref().is_some_and(|it| !it.calls.is_empty());
        self.wait_for_rounds(1 + u64::from(is_in_round))
    }

    fn wait_for_rounds(&mut self, more: u64) -> Check {
        let rounds = |it: &Self| it.bystander.as_ref().map_or(0, |it| it.rounds);
        let goal = rounds(self) + more;
        self.wait(INVARIANT, PATIENCE, |it| (rounds(it) < goal).then(|| "its round has not ended".to_owned()))
    }
}
