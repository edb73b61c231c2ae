//! Limits hold, and nothing else rejects a request: the unread replies and events of each client are bounded, requests are
//! rejected only if a limit is really reached, and reads never take the capacity of keep-alives. Below the limits, only a
//! backlog that has lasted pushes a write back.
//!
//! The models of the primitives check the limits that reject a command when it is executed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_proto::log::v1::proposal::Body as ProposalBody;
use synod_proto::session::v1::{Request, reply, request};
use synod_replica::machine::Outcome;
use synod_replica::{ClientId, Effect, Input, Options, Tag, payload_bytes};
use synod_types::{Error, ErrorCode, Index, MemberId, Monotonic, Reason, SessionId};

use super::super::committed_log::{Committed, CommittedLog, is_command};
use super::{Check, Violation, state_limit};

/// Maximum size of a stored result, in addition to the result itself.
const RESULT_OVERHEAD_BYTES: u64 = 160;

/// The part of a message by which the admission queue pushes a write back.
const PUSHED_BACK: &str = "more than the partition can store";

/// A shorter backlog is a burst, and must be served.
const STANDING: Duration = Duration::from_secs(1);

/// A write that has waited this long can be too late for its caller.
const LATE: Duration = Duration::from_millis(375);

/// A type of request with a limit of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Write,
    Read,
    KeepAlive,
    Watch,
}

/// The bytes that one client of a replica has not taken yet.
#[derive(Clone, Copy, Debug, Default)]
struct Unread {
    replies: usize,
    /// The largest value of `replies` since the last turn of the replica.
    replies_max: usize,
    events: usize,
}

/// What the clients of one replica use.
#[derive(Debug, Default)]
struct Usage {
    /// The kind of each request, and the time of its arrival.
    in_flight: BTreeMap<(ClientId, Tag), (Kind, Monotonic)>,
    unread: BTreeMap<ClientId, Unread>,
    /// The most writes that can have been in flight in this turn.
    writes_max: usize,
    watches: BTreeSet<(ClientId, Tag)>,
    /// The number of watches at the start of this turn.
    watches_max: usize,
    /// The start of this turn, and of the last one without a write in flight, by the clock of the replica.
    now: Monotonic,
    idle_at: Monotonic,
}

impl Usage {
    /// Whether a replica could have accepted a request of this kind.
    fn has_capacity(&self, options: &Options, client: ClientId, kind: Option<Kind>) -> bool {
        let others =
            |kinds: &[Kind]| self.in_flight.values().filter(|(other, _)| kinds.contains(other)).count();
        match kind {
            Some(Kind::Write) => {
                let unread = self.unread.get(&client).map_or(0, |unread| unread.replies_max);
                self.writes_max <= options.writes_in_flight_max
                    && unread < options.client_reply_bytes_max.saturating_mul(2)
            }
            Some(Kind::KeepAlive) => others(&[Kind::KeepAlive]) < options.reads_in_flight_max,
            Some(Kind::Watch) if self.watches_max >= options.watches_max => false,
            Some(Kind::Read | Kind::Watch) => {
                let of_index = options.reads_in_flight_max.div_ceil(2);
                others(&[Kind::Read, Kind::Watch]) < of_index.min(options.client_reads_in_flight_max)
            }
            None => false,
        }
    }

    /// Whether the admission queue has a reason to push back a write that arrived at this time.
    fn is_overloaded(&self, options: &Options, arrived_at: Monotonic) -> bool {
        let has_lasted = self.now.since(self.idle_at) >= STANDING || self.now.since(arrived_at) >= LATE;
        self.writes_max > options.writes_in_flight_max || has_lasted && self.writes_max > 1
    }
}

/// Checks the proposals that a committed entry has rejected: the replicated limit was reached.
pub(in crate::sim) fn check_committed(log: &CommittedLog, committed: &Committed<'_>) -> Check {
    let (machine, outcomes) = (log.machine(), &committed.effects.outcomes);
    let limits = &machine.configuration().limits;
    let sets_limits =
        committed.proposals.iter().any(|it| matches!(it.body, Some(ProposalBody::SetLimits(_))));
    for (proposal, outcome) in committed.proposals.iter().zip(outcomes) {
        let is_rejected =
            matches!(&outcome.result, Err(error) if error.code() == ErrorCode::ResourceExhausted);
        if !is_rejected || outcome.is_final {
            continue;
        }
        let (used, limit) = match &proposal.body {
            Some(ProposalBody::OpenSession(_)) => {
                (machine.sessions_open() + committed.effects.closed.len() as u64, limits.sessions)
            }
            // In a full partition, a session can have only one result.
            _ if is_command(proposal) && (sets_limits || state_limit::is_low(limits)) => continue,
            _ if is_command(proposal) => {
                let earlier = log.results_after(SessionId(proposal.session_id), proposal.acknowledged);
                let of_session = committed.proposals.iter().zip(outcomes);
                let of_session = of_session.filter(|(other, _)| other.session_id == proposal.session_id);
                let results = earlier.chain(of_session.map(|(_, outcome)| outcome));
                let bytes = |result: &Outcome| result.result.as_ref().map_or(0, |result| result.len() as u64);
                (
                    results.map(|result| bytes(result) + RESULT_OVERHEAD_BYTES).sum(),
                    limits.session_result_bytes,
                )
            }
            _ => (0, 1),
        };
        if used < limit {
            let what = format!("{proposal:?} was rejected below the limit: {used} of {limit}, {outcome:?}");
            return Err(Violation::new("capacity", what));
        }
    }
    Ok(())
}

/// The limits and the usage of all replicas.
#[derive(Debug)]
pub(in crate::sim) struct Capacity {
    options: Options,
    members: BTreeMap<MemberId, Usage>,
}

impl Capacity {
    pub(in crate::sim) const fn new(options: Options) -> Self {
        Self { options, members: BTreeMap::new() }
    }

    /// Records the writes in flight before a member handles new requests.
    pub(in crate::sim) fn turn_began(&mut self, member: MemberId, now: Monotonic, writes: usize) {
        let usage = self.members.entry(member).or_default();
        (usage.now, usage.writes_max, usage.watches_max) = (now, writes, usage.watches.len());
        if writes == 0 {
            usage.idle_at = now;
        }
        usage.unread.values_mut().for_each(|unread| unread.replies_max = unread.replies);
    }

    /// Records that a member received a request.
    pub(in crate::sim) fn request_received(&mut self, member: MemberId, client: ClientId, request: &Request) {
        let usage = self.members.entry(member).or_default();
        let kind = match &request.body {
            Some(request::Body::Propose(_) | request::Body::Open(_) | request::Body::Close(_)) => Kind::Write,
            Some(request::Body::KeepAlive(_)) => Kind::KeepAlive,
            Some(request::Body::Watch(_)) => Kind::Watch,
            Some(request::Body::CancelWatch(cancel)) => {
                usage.watches.remove(&(client, cancel.watch));
                Kind::Read
            }
            _ => Kind::Read,
        };
        usage.writes_max += usize::from(kind == Kind::Write);
        usage.in_flight.insert((client, request.tag), (kind, usage.now));
        usage.unread.entry(client).or_default();
    }

    /// Records that a client has taken replies or events, or is gone.
    pub(in crate::sim) fn input_received(&mut self, member: MemberId, input: &Input) {
        let Some(usage) = self.members.get_mut(&member) else { return };
        match input {
            Input::RepliesSent(client, bytes) => {
                let unread = usage.unread.entry(*client).or_default();
                unread.replies = unread.replies.saturating_sub(*bytes);
            }
            Input::EventsSent(client, bytes) => {
                let unread = usage.unread.entry(*client).or_default();
                unread.events = unread.events.saturating_sub(*bytes);
            }
            Input::Disconnected(client) => {
                usage.unread.remove(client);
                usage.watches.retain(|(of, _)| of != client);
            }
            _ => {}
        }
    }

    /// Checks what a member sends to clients.
    pub(in crate::sim) fn check(&mut self, member: MemberId, effects: &[Effect]) -> Check {
        let Some(usage) = self.members.get_mut(&member) else { return Ok(()) };
        let violation = |what: String| Err(Violation::new("capacity", format!("member {member} {what}")));
        for effect in effects {
            match effect {
                Effect::Reply { client, tag, index, body } => {
                    let (kind, arrived_at) = usage.in_flight.remove(&(*client, *tag)).unzip();
                    match body {
                        reply::Body::Watching(_) => drop(usage.watches.insert((*client, *tag))),
                        reply::Body::Error(error)
                            if error.message.contains(PUSHED_BACK)
                                && arrived_at.is_some_and(|at| !usage.is_overloaded(&self.options, at)) =>
                        {
                            return violation(format!("pushes {client} back without a backlog: {body:?}"));
                        }
                        reply::Body::Error(_) => drop(usage.watches.remove(&(*client, *tag))),
                        _ => {}
                    }
                    let is_rejected = matches!(body, reply::Body::Error(error)
                        if ErrorCode::from_number(error.code) == ErrorCode::ResourceExhausted
                            && Error::from(error.clone()).reason() != Some(Reason::VolumeFull));
                    // The other rejections come from the admission queue, or from the log: see `check_committed`.
                    if is_rejected && *index == Index(0) && usage.has_capacity(&self.options, *client, kind) {
                        return violation(format!(
                            "rejects a {kind:?} of {client} below the limit: {body:?}"
                        ));
                    }
                    let Some(unread) = usage.unread.get_mut(client) else { continue };
                    let bytes = payload_bytes(body);
                    let is_full = unread.replies >= self.options.client_reply_bytes_max;
                    if kind == Some(Kind::Read) && bytes > 0 && is_full {
                        return violation(format!("replies to {client}, which has {unread:?}"));
                    }
                    unread.replies += bytes;
                    unread.replies_max = unread.replies_max.max(unread.replies);
                }
                Effect::Deliver { client, events, .. } => {
                    let Some(unread) = usage.unread.get_mut(client) else { continue };
                    for event in events {
                        if unread.events >= self.options.events_in_flight_bytes_max {
                            return violation(format!("sends events to {client}, which has {unread:?}"));
                        }
                        unread.events += event.len();
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Removes the clients of a process that has ended.
    pub(in crate::sim) fn forget(&mut self, member: MemberId) {
        self.members.remove(&member);
    }
}
