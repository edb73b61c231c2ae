//! The state transitions of the model.

use std::time::Duration;

use synod_types::SessionId;

use super::super::expiry::Expiry;
use super::{
    AGE_MAX, Client, Design, Event, Group, LEADER_ANNOUNCED, Leading, Log, Replica, Request, SESSION_CLOSED,
    Stage, State, TERMS, TIMEOUT,
};

const SESSION: SessionId = SessionId(1);

/// The time that a clock with `rate` units per step shows after `age` steps.
fn after(age: u8, rate: u64) -> Duration {
    Duration::from_nanos(rate * u64::from(age))
}

fn older(age: u8) -> u8 {
    AGE_MAX.min(age + 1)
}

impl Replica {
    pub(super) fn step_down(&mut self) {
        (self.leads, self.leading) = (false, None);
    }

    fn enter(&mut self, term: usize) {
        if self.term < term {
            self.term = term;
            self.step_down();
        }
    }

    /// Whether the session has expired by the clock of this leader.
    fn is_due(&self) -> bool {
        let Some(Leading::Open(age)) = self.leading else { return false };
        let mut expiry = Expiry::default();
        expiry.grant(SESSION, TIMEOUT, Duration::ZERO);
        expiry.take_due(after(age, 10), 1) == [SESSION]
    }
}

/// The key by which two logs are compared: the term of the last entry, then the number of entries.
fn extent(log: &Log) -> (Option<usize>, u8) {
    (log.iter().rposition(|entries| *entries > 0), log.iter().sum())
}

/// Whether one of these entries closes the session.
fn closes(log: &[u8]) -> bool {
    log.contains(&SESSION_CLOSED)
}

impl State {
    /// A follower receives entries from the leader of a term. The entry is committed if the leader still leads.
    pub(super) fn append(&mut self, term: usize, to: usize, entries: u8) -> Option<()> {
        let leader = self.elected[term].filter(|leader| *leader != to)?;
        let Replica { term: current, leads, log, .. } = self.replicas[leader].clone();
        let follower = &mut self.replicas[to];
        if current != term || follower.term > term || log[term] < entries {
            return None;
        }
        follower.enter(term);
        if follower.log[term] < entries {
            follower.log = log;
            follower.log[term] = entries;
        }
        self.closed |= leads && closes(&self.replicas[to].log);
        Some(())
    }

    pub(super) fn expire(&mut self, leader: usize) -> Option<()> {
        let leader = &mut self.replicas[leader];
        if !leader.is_due() {
            return None;
        }
        leader.leading = Some(Leading::Closing);
        leader.log[leader.term] = SESSION_CLOSED;
        Some(())
    }

    pub(super) fn receive(&mut self, leader: usize) -> Option<()> {
        let request = self.client.request.as_mut()?;
        let leader = Some(&self.replicas[leader]).filter(|replica| replica.leads)?;
        request.stage = Stage::Received(leader.term);
        Some(())
    }

    /// Another replica acknowledges a heartbeat round of the leader that has the request.
    pub(super) fn confirm(&mut self, other: usize) -> Option<()> {
        let request = self.client.request.as_mut()?;
        let Stage::Received(term) = request.stage else { return None };
        if self.elected[term] == Some(other) || self.replicas[other].term > term {
            return None;
        }
        request.stage = Stage::Confirmed(term);
        self.replicas[other].enter(term);
        Some(())
    }
}

impl Group {
    #[expect(clippy::disallowed_methods, reason = "the search depth is configurable")]
    pub(super) fn new(design: Design) -> Self {
        let deeper = std::env::var("SYNOD_MODEL_DEPTH").ok().and_then(|depth| depth.parse().ok());
        Self { design, term_max: (3 + deeper.unwrap_or(0)).min(TERMS - 1) }
    }

    /// Whether the client considers its session alive.
    pub(super) fn considers_alive(&self, client: &Client) -> bool {
        let rate = if self.design == Design::ExcessiveClockDrift { 8 } else { 9 };
        let timeout = if self.design == Design::TimeoutWithoutMargin { TIMEOUT } else { TIMEOUT * 9 / 10 };
        !client.told_closed && client.confirmed.is_some_and(|age| after(age, rate) < timeout)
    }

    pub(super) fn advance_time(&self, state: &mut State) {
        for replica in &mut state.replicas {
            if let Some(Leading::Open(age)) = &mut replica.leading {
                *age = older(*age);
            }
        }
        let client = &mut state.client;
        client.request = client.request.map(|request| Request { age: older(request.age), ..request });
        client.confirmed = client.confirmed.map(older);
        if !self.considers_alive(client) {
            client.confirmed = None;
        }
    }

    pub(super) fn elect(&self, state: &mut State, leader: usize, voter: usize) -> Option<()> {
        let term = state.replicas[leader].term.max(state.replicas[voter].term) + 1;
        let outdated = extent(&state.replicas[leader].log) < extent(&state.replicas[voter].log);
        if term > self.term_max || outdated {
            return None;
        }
        // Another replica can already have won this term with other votes.
        state.elected[term].is_none().then_some(())?;
        for replica in [leader, voter] {
            state.replicas[replica].enter(term);
        }
        state.elected[term] = Some(leader);
        let elected = &mut state.replicas[leader];
        elected.leads = true;
        elected.log[term] = LEADER_ANNOUNCED;
        if self.design == Design::AnswerBeforeApplied {
            elected.leading = Some(Leading::Open(0));
        }
        Some(())
    }

    pub(super) fn start_leading(&self, state: &mut State, leader: usize) -> Option<()> {
        let replica = &state.replicas[leader];
        let term = replica.term;
        let others = state.replicas.iter().enumerate().filter(|(number, _)| *number != leader);
        let is_committed =
            others.map(|(_, other)| other.log[term]).any(|entries| entries >= LEADER_ANNOUNCED);
        if !replica.leads || replica.leading.is_some() || !is_committed {
            return None;
        }
        let is_closed = closes(&replica.log[..term]);
        let grant = if self.design == Design::NoGrace { AGE_MAX } else { 0 };
        state.replicas[leader].leading = Some(if is_closed { Leading::Closed } else { Leading::Open(grant) });
        Some(())
    }

    pub(super) fn serve(&self, state: &mut State) -> Option<()> {
        let request = state.client.request.as_mut()?;
        let term = match request.stage {
            Stage::Confirmed(term) => term,
            Stage::Received(term) if self.design == Design::NoConfirmation => term,
            _ => return None,
        };
        let leader = &mut state.replicas[state.elected[term]?];
        let leading = leader.leading.as_mut().filter(|_| leader.leads && leader.term == term)?;
        let alive = match leading {
            Leading::Open(_) => true,
            Leading::Closing if self.design == Design::RenewClosingSession => true,
            // The client must not treat the session as alive.
            Leading::Closing => return None,
            Leading::Closed => false,
        };
        if let Leading::Open(age) = leading {
            *age = 0;
        }
        request.stage = Stage::Answered { term, alive };
        Some(())
    }

    pub(super) fn receive_reply(&self, state: &mut State) -> Option<()> {
        let client = &mut state.client;
        let Request { age, stage: Stage::Answered { alive, .. } } = client.request.take()? else {
            return None;
        };
        if !alive {
            (client.told_closed, client.confirmed) = (true, None);
            return Some(());
        }
        let age = if self.design == Design::TimeoutFromReply { 0 } else { age };
        client.confirmed = Some(client.confirmed.map_or(age, |before| before.min(age)));
        if !self.considers_alive(client) {
            client.confirmed = None;
        }
        Some(())
    }

    pub(super) fn events_of(&self, state: &State, number: usize, events: &mut Vec<Event>) {
        let replica = &state.replicas[number];
        for other in (0..3).filter(|other| *other != number) {
            events.push(Event::Elect { leader: number, voter: other });
            if state.elected[replica.term] == Some(number) {
                let appends = LEADER_ANNOUNCED..=replica.log[replica.term];
                events.extend(appends.map(|entries| Event::Append {
                    term: replica.term,
                    to: other,
                    entries,
                }));
            }
        }
        if replica.leads {
            events.extend([Event::StartLeading(number), Event::Expire(number), Event::StepDown(number)]);
        }
    }
}
