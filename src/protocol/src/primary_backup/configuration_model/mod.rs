//! A model of configuration changes. It checks whether every member that the register names has all committed entries, so
//! that each of them can become the primary.
//!
//! `stateright` tries all events in every order, the shortest runs first. The check of three epochs stops at 100,000 states.
//!
//! | in the model | in the code |
//! |---|---|
//! | `Event::Write` | the caller, with `Configuration::can_replace` |
//! | `State::learn` | `Log::adopt`, `Log::lead_if_configured` |
//! | `State::commit` | `Replication::advance_commit`, `Log::required_members` |
//! | `Event::Remove`, `Event::Add` | `Log::next_members` |
//! | `Event::TakeOver` | `Log::next_primary` |
//! | `State::receive` | `Replication::append` |
//! | `State::restart` | `Log::new` |
//! | `State::lose_register`, `State::rebuild` | the caller: `membership::register` of the operator |
//!
//! **Messages and proposals** are never deleted. Each can arrive late, repeatedly, never, and in any order. A log is a list
//! of the terms of its entries. An append contains the whole log of the primary.
//!
//! **Not modeled:** time. A member can propose any change at any moment, so the model allows more changes than the code
//! does. Leases have their own model in the `raft` module.

mod steps;
mod tests;

use stateright::{Model, Property};
use synod_types::{MemberId, Term};

use crate::Configuration;

/// A log: the terms of its entries.
type Terms = Vec<u64>;

const COMPLETE: &str = "every member of the configuration has all committed entries";
const FINAL: &str = "committed entries never change";
const FAILS_OVER: &str = "entries of two primaries are committed";
const RETURNS: &str = "a removed member returns";

/// The implemented design, or a variant that differs from it in one point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Design {
    Implemented,
    /// A backup no longer counts as soon as its removal is proposed.
    RemovalCountsAtOnce,
    /// A new backup counts only when the register contains it.
    AdditionCountsLate,
    /// A restarted primary continues in its term.
    RestartKeepsTerm,
    /// A lost register is rebuilt before all members have the fence.
    RebuildIgnoresFence,
}

struct Group {
    design: Design,
    members: u64,
    epoch_max: u64,
    entries_max: usize,
    /// Whether the register can be lost, once. It accepts no proposals after that.
    loses_register: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    register: Configuration,
    /// The content that the register has lost. Members can still receive it.
    lost: Option<Configuration>,
    /// All proposals that can still take effect.
    proposals: Vec<Configuration>,
    members: Vec<Member>,
    /// The logs that primaries have sent, with their terms.
    appends: Vec<(u64, Terms)>,
    committed: Terms,
    /// Whether a primary has committed other entries than an earlier one.
    has_diverged: bool,
    has_shrunk: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Member {
    term: u64,
    /// It must not start to lead in this term or an earlier one.
    spent_term: u64,
    known: Configuration,
    leads: bool,
    proposal: Option<Configuration>,
    log: Terms,
    /// The number of entries on disk.
    durable: usize,
    /// For each member, how many entries of the log of this primary it has acknowledged.
    acknowledged: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Append(usize),
    Sync(usize),
    Receive { append: usize, to: usize },
    Remove { primary: usize, member: usize },
    Add { primary: usize, member: usize },
    TakeOver(usize),
    Write(usize),
    Learn(usize),
    Restart(usize),
    LoseRegister,
    LearnLost(usize),
    Rebuild,
}

fn id(member: usize) -> MemberId {
    MemberId(member as u64 + 1)
}

impl Model for Group {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let register = Configuration::initial((1..=self.members).map(MemberId));
        let member = Member { term: 1, spent_term: 1, ..Member::default() };
        let members = (0..self.members).map(|_| member.clone()).collect();
        let (proposals, appends, committed) = (Vec::new(), Vec::new(), Vec::new());
        vec![State {
            register,
            lost: None,
            proposals,
            members,
            appends,
            committed,
            has_diverged: false,
            has_shrunk: false,
        }]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        let all = 0..state.members.len();
        for (number, member) in state.members.iter().enumerate() {
            events.extend([Event::Learn(number), Event::Restart(number), Event::Sync(number)]);
            events.extend((0..state.appends.len()).map(|append| Event::Receive { append, to: number }));
            if member.leads {
                events.push(Event::Append(number));
                let others = all.clone().filter(|other| *other != number);
                let changes = others.flat_map(|member| {
                    [Event::Remove { primary: number, member }, Event::Add { primary: number, member }]
                });
                events.extend(changes);
            } else {
                events.push(Event::TakeOver(number));
            }
        }
        if state.lost.is_some() {
            events.extend(all.map(Event::LearnLost).chain([Event::Rebuild]));
        } else {
            events.extend((0..state.proposals.len()).map(Event::Write));
            events.extend(self.loses_register.then_some(Event::LoseRegister));
        }
    }

    fn next_state(&self, before: &State, event: Event) -> Option<State> {
        let mut state = before.clone();
        match event {
            Event::Append(primary) => state.append(primary, self.entries_max)?,
            Event::Sync(member) => state.sync(member),
            Event::Receive { append, to } => state.receive(append, to)?,
            Event::Remove { primary, member } => state.remove(primary, id(member))?,
            Event::Add { primary, member } => state.add(primary, member)?,
            Event::TakeOver(member) => state.take_over(member)?,
            Event::Write(proposal) => state.write(proposal),
            Event::Learn(member) => state.learn(member, before.register.clone(), self.design)?,
            Event::LearnLost(member) => state.learn(member, before.lost.clone()?, self.design)?,
            Event::LoseRegister => state.lose_register(),
            Event::Rebuild => state.rebuild(self.design)?,
            Event::Restart(member) => state.restart(member, self.design),
        }
        for member in 0..state.members.len() {
            state.commit(member, self.design);
        }
        state.tidy();
        (state != *before).then_some(state)
    }

    fn within_boundary(&self, state: &State) -> bool {
        state.register.epoch <= self.epoch_max || state.lost.is_some()
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(COMPLETE, |_, state: &State| {
                let is_complete = |(number, member): (usize, &Member)| {
                    !state.register.members.contains(&id(number))
                        || member.log[..member.durable].starts_with(&state.committed)
                };
                state.members.iter().enumerate().all(is_complete)
            }),
            Property::always(FINAL, |_, state: &State| !state.has_diverged),
            Property::sometimes(FAILS_OVER, |_, state: &State| {
                state.committed.first().is_some_and(|first| state.committed.last() != Some(first))
            }),
            Property::sometimes(RETURNS, |group: &Self, state: &State| {
                state.has_shrunk && state.register.members.len() as u64 == group.members
            }),
        ]
    }
}

/// The configuration of a member that has not read the register.
fn unknown() -> Configuration {
    Configuration { term: Term(0), ..Configuration::default() }
}
