//! When to stop waiting for a replica whose disk is full.
//!
//! Such a replica applies no entries, so it never learns of the deletions that would free its disk. A new member receives only
//! the current data. That does not help if other files fill the disk, so each further replacement waits longer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use synod_types::MemberId;

use super::usage::Usage;
use crate::membership::{Node, Observation, Role};

/// How long a replica can be stalled before its first replacement.
const PATIENCE: Duration = Duration::from_secs(60);

/// Each replacement on a node multiplies the time until the next one by this.
const BACKOFF: u32 = 10;

/// A node whose voter has run for this time starts again with [`PATIENCE`].
const RECOVERED_AFTER: Duration = Duration::from_secs(3_600);

/// The nodes of a partition whose disks were full recently.
#[derive(Debug, Default)]
pub struct Stalls(BTreeMap<String, History>);

#[derive(Debug)]
struct History {
    state: State,
    since: Instant,
    /// The last member whose replacement was allowed.
    given_up: Option<MemberId>,
    patience: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Full(MemberId),
    Voting,
    Other,
}

impl State {
    fn of(node: &Node) -> Self {
        let votes = node.running().is_some_and(|running| running.role != Role::Learner);
        node.replica.with_full_disk().map_or(if votes { Self::Voting } else { Self::Other }, Self::Full)
    }
}

impl Stalls {
    /// Whether no disk was full recently.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Lets the planner replace the replicas that have been stalled for too long. Call it for every observation.
    pub fn update(&mut self, observation: &mut Observation, usage: &Usage, now: Instant) {
        let mut earlier = std::mem::take(&mut self.0);
        for node in &mut observation.nodes {
            let state = State::of(node);
            let new = History { state, since: now, given_up: None, patience: PATIENCE };
            let Some(mut history) =
                earlier.remove(&node.name).or(matches!(state, State::Full(_)).then_some(new))
            else {
                continue;
            };
            if history.state != state {
                (history.state, history.since) = (state, now);
            }
            let elapsed = now.saturating_duration_since(history.since);
            match state {
                State::Voting if elapsed >= RECOVERED_AFTER => continue,
                // The stalled replica can have the only intact copy of what another one lacks.
                State::Full(member) if usage.is_intact() && history.releases(member, elapsed) => {
                    node.replica.allow_replacement();
                }
                _ => {}
            }
            self.0.insert(node.name.clone(), history);
        }
    }
}

impl History {
    fn releases(&mut self, member: MemberId, elapsed: Duration) -> bool {
        if self.given_up == Some(member) {
            return elapsed >= PATIENCE;
        }
        if elapsed >= self.patience {
            (self.given_up, self.patience) = (Some(member), self.patience.saturating_mul(BACKOFF));
        }
        self.given_up == Some(member)
    }
}

#[cfg(test)]
mod tests {
    use synod_proto::admin::v1 as admin;

    use super::*;
    use crate::membership::{Action, Step, plan, scenario};

    /// Whether the member on node c is removed after each observation, which is (minute, state of c).
    fn removals(usage: &Usage, observations: &[(u64, &str)]) -> Vec<u64> {
        let (mut stalls, start) = (Stalls::default(), Instant::now());
        let is_removed = |(minute, state): &&(u64, &str)| {
            let members = format!("a1 b2 c{}", state.split_once(':').unwrap().1);
            let mut observation =
                scenario::observation(&format!("a=leader:1 b=follower:2 c={state}"), &members);
            stalls.update(&mut observation, usage, start + Duration::from_secs(minute * 60));
            matches!(plan(&observation, None), Step::Act { action: Action::Remove { .. }, .. })
        };
        observations.iter().filter(is_removed).map(|(minute, _)| *minute).collect()
    }

    #[test]
    fn replica_is_replaced_only_if_it_stays_stalled() {
        let observations =
            [(0, "stalled:3"), (1, "follower:3"), (2, "stalled:3"), (3, "stalled:3"), (4, "stalled:3")];
        assert_eq!(removals(&Usage::default(), &observations), [3, 4]);
    }

    #[test]
    fn each_replacement_on_a_disk_that_stays_full_waits_ten_times_as_long() {
        let observations = [
            (0, "stalled:3"),
            (1, "stalled:3"),
            (2, "follower:4"),
            (3, "stalled:4"),
            (12, "stalled:4"),
            (13, "stalled:4"),
            (14, "learner:5"),
            (99, "learner:5"),
            (100, "stalled:5"),
            (199, "stalled:5"),
            (200, "stalled:5"),
            (201, "follower:6"),
            (261, "follower:6"),
            (262, "stalled:6"),
            (263, "stalled:6"),
        ];
        assert_eq!(removals(&Usage::default(), &observations), [1, 13, 200, 263]);
    }

    #[test]
    fn stalled_replica_keeps_its_data_while_another_one_is_damaged() {
        let (mut usage, phase) = (Usage::default(), admin::Phase::Running as i32);
        usage.insert("b", admin::Replica { phase, damaged_pieces: 1, ..Default::default() });
        assert!(removals(&usage, &[(0, "stalled:3"), (999, "stalled:3")]).is_empty());
    }
}
