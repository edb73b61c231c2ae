//! A model of session expiry. It checks that a session cannot end, and its lock cannot pass to another client, while
//! its client still considers the session alive.
//!
//! The model has three replicas, one session with one lock, and one client. `stateright` explores every order of all
//! events.
//!
//! | in the model | in the code |
//! |---|---|
//! | `Group::start_leading` | `Replica::lead`, `Replica::start_leading` |
//! | `Group::expire`, `Replica::is_due` | `Replica::expire_sessions`; the model calls the real `Expiry` |
//! | `Event::Receive`, `Event::Confirm` | `Replica::queue_read`, `Replica::confirm_reads`, heartbeat round or lease |
//! | `Group::serve` | `Replica::serve_reads`, `Replica::keep_alive`, `Expiry::renew` |
//! | `Group::receive_reply`, `Group::considers_alive` | `SessionLiveness` and `OwnershipTracker` of the client |
//! | `State::elect`, `State::append` | Raft: terms, votes by log length, the commit rule |
//!
//! **Time** passes only with `Event::AdvanceTime`, one step at a time, without end: moments are stored as ages. A
//! replica that does nothing for a while is paused. The leader's clock stops during a pause, which never makes a
//! deadline earlier. Clock speeds differ by as much as the client tolerates, always in the worst direction: leaders
//! count 10 units per step, the client counts 9. The timeout is 20 units, of which the client uses 18, so it lasts two
//! steps for both.
//!
//! **The log** of a replica is stored as the number of entries of each term: the first announces the leader, the second
//! closes the session. Entries can arrive late, twice or never. A replaced leader does not know that it was replaced
//! until it receives a message of the newer term.
//!
//! **Not modeled:** how a lease confirms leadership, which has its own model (`raft::lease_model` in the protocol
//! crate). Here, another replica must have a term no later than the leader's at some moment after the request arrived.
//! Also not modeled: opening the session, writes, released locks, sessions closed by the client, snapshots and
//! membership changes.
//!
//! **Bounds:** three terms, of which the first has started, and one more for each step of `SYNOD_MODEL_DEPTH`. As in
//! the real client, only one request is in flight. The client ignores replies to requests that it has abandoned.

mod steps;
mod tests;

use std::time::Duration;

use stateright::{Model, Property};

/// The session timeout, in clock units.
const TIMEOUT: Duration = Duration::from_nanos(20);

/// An age above this has expired by every clock.
const AGE_MAX: u8 = 3;

/// One more than the highest possible term.
const TERMS: usize = 6;

/// The number of entries of one term in a log, by what they contain.
const LEADER_ANNOUNCED: u8 = 1;
const SESSION_CLOSED: u8 = 2;

const NOT_CLOSED_EARLY: &str = "no session is closed while its client considers it alive";
const ONE_HOLDER: &str = "no lock passes to another client while its holder considers its session alive";
const NO_FALSE_EXPIRY: &str = "no client is told that an open session has ended";
const SESSION_ENDS: &str = "the session of a disconnected client ends";
const SURVIVES_LEADER_CHANGE: &str = "a session stays alive across two leaders";
const LATE_REPLY: &str = "a replaced leader answers a request that it had confirmed earlier";

/// The implemented design, or a variant with one deliberate mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Design {
    Implemented,
    /// A leader answers keep-alives without confirming that it still leads.
    NoConfirmation,
    /// A new leader continues the timeout from the last keep-alive that it knows of, which is the opening of the
    /// session.
    NoGrace,
    /// A new leader answers before it has applied the entries committed before its term.
    AnswerBeforeApplied,
    /// A keep-alive renews a session whose close has already been proposed.
    RenewClosingSession,
    /// The client counts the timeout from when it receives the reply.
    TimeoutFromReply,
    /// The client uses the full timeout, without a safety margin.
    TimeoutWithoutMargin,
    /// The client's clock counts 8 units while the leader's counts 10.
    ExcessiveClockDrift,
}

struct Group {
    design: Design,
    term_max: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    replicas: [Replica; 3],
    /// The replica elected in each term.
    elected: [Option<usize>; TERMS],
    client: Client,
    /// The close of the session is committed.
    closed: bool,
    /// Another client has been told that it holds the lock.
    lock_reassigned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Replica {
    term: usize,
    leads: bool,
    log: Log,
    /// Set once the replica has started to lead.
    leading: Option<Leading>,
}

/// The number of entries of each term.
type Log = [u8; TERMS];

/// What a leader knows about the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Leading {
    /// Open; the full timeout started this many steps ago.
    Open(u8),
    /// The close has been proposed.
    Closing,
    Closed,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Client {
    /// Age of the latest request that was answered, while it keeps the session alive for the client.
    confirmed: Option<u8>,
    /// The client was told that the session has ended.
    told_closed: bool,
    request: Option<Request>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Request {
    /// Steps since the request was sent.
    age: u8,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Sent,
    /// Waiting at the leader of this term.
    Received(usize),
    /// Another replica has confirmed the leader of this term since the request arrived.
    Confirmed(usize),
    Answered {
        term: usize,
        alive: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    AdvanceTime,
    Elect {
        leader: usize,
        voter: usize,
    },
    /// A follower receives the log of the leader of a term, with up to this many entries of that term.
    Append {
        term: usize,
        to: usize,
        entries: u8,
    },
    /// A leader learns that its first entry is committed, and applies it.
    StartLeading(usize),
    Expire(usize),
    StepDown(usize),
    Send,
    /// The request reaches a replica that considers itself the leader.
    Receive(usize),
    Confirm(usize),
    Serve,
    ReceiveReply,
    /// The connection breaks.
    Abandon,
    /// The next client in the queue is told that it holds the lock.
    ReassignLock,
}

impl Model for Group {
    type State = State;
    type Action = Event;

    /// The first leader has just opened the session, and the client knows it.
    fn init_states(&self) -> Vec<State> {
        let mut log = Log::default();
        log[1] = LEADER_ANNOUNCED;
        let follower = Replica { term: 1, leads: false, log, leading: None };
        let leader = Replica { leads: true, leading: Some(Leading::Open(0)), ..follower.clone() };
        let mut elected = [None; TERMS];
        elected[1] = Some(0);
        vec![State {
            replicas: [leader, follower.clone(), follower],
            elected,
            client: Client { confirmed: Some(0), told_closed: false, request: None },
            closed: false,
            lock_reassigned: false,
        }]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        events.push(Event::AdvanceTime);
        for number in 0..3 {
            self.events_of(state, number, events);
        }
        let sends = state.client.request.is_none() && !state.client.told_closed;
        events.extend(sends.then_some(Event::Send));
        events.extend(state.closed.then_some(Event::ReassignLock));
        let Some(request) = state.client.request else { return };
        events.push(Event::Abandon);
        match request.stage {
            Stage::Sent => events.extend((0..3).map(Event::Receive)),
            Stage::Received(_) | Stage::Confirmed(_) => {
                events.extend((0..3).map(Event::Confirm));
                events.push(Event::Serve);
            }
            Stage::Answered { .. } => events.push(Event::ReceiveReply),
        }
    }

    fn next_state(&self, before: &State, event: Event) -> Option<State> {
        let mut state = before.clone();
        match event {
            Event::AdvanceTime => self.advance_time(&mut state),
            Event::Elect { leader, voter } => self.elect(&mut state, leader, voter)?,
            Event::Append { term, to, entries } => state.append(term, to, entries)?,
            Event::StartLeading(leader) => self.start_leading(&mut state, leader)?,
            Event::Expire(leader) => state.expire(leader)?,
            Event::StepDown(leader) => state.replicas[leader].step_down(),
            Event::Send => state.client.request = Some(Request { age: 0, stage: Stage::Sent }),
            Event::Receive(leader) => state.receive(leader)?,
            Event::Confirm(other) => state.confirm(other)?,
            Event::Serve => self.serve(&mut state)?,
            Event::ReceiveReply => self.receive_reply(&mut state)?,
            Event::Abandon => state.client.request = None,
            Event::ReassignLock => state.lock_reassigned = true,
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NOT_CLOSED_EARLY, |group: &Self, state: &State| {
                !state.closed || !group.considers_alive(&state.client)
            }),
            Property::always(ONE_HOLDER, |group, state: &State| {
                !state.lock_reassigned || !group.considers_alive(&state.client)
            }),
            Property::always(NO_FALSE_EXPIRY, |_, state: &State| !state.client.told_closed || state.closed),
            Property::sometimes(SESSION_ENDS, |_, state: &State| state.closed && state.lock_reassigned),
            Property::sometimes(SURVIVES_LEADER_CHANGE, |group, state: &State| {
                let later = state.client.request.is_some_and(
                    |request| matches!(request.stage, Stage::Answered { term, alive: true } if term > 1),
                );
                later && group.considers_alive(&state.client)
            }),
            Property::sometimes(LATE_REPLY, |_, state: &State| {
                let elected = (1..TERMS).rev().find(|term| state.elected[*term].is_some());
                state.client.request.is_some_and(|request| {
                    matches!(request.stage, Stage::Answered { term, alive: true } if Some(term) < elected)
                })
            }),
        ]
    }
}
