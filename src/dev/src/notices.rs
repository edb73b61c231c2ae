//! Messages about changes of a group. Each change is printed once.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_controller::membership::{Action, Observation, Step};
use synod_proto::controller::v1::Group;
use synod_types::{Error, FeatureLevel, PartitionId, REDUCE_STATE, StatePressure};
use tokio::time::Instant;

use super::console;

/// Time after which a message is printed that a group is not ready. Elections take less.
const UNREADY_DELAY: Duration = Duration::from_secs(2);

/// The messages that were printed about a group.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    /// Whether the group was ready at least once.
    was_ready: bool,
    unready_since: Option<Instant>,
    /// Whether the message that the group is not ready was printed.
    unready_printed: bool,
    /// The printed problems that the user must solve.
    stuck: BTreeSet<String>,
    /// The nodes whose members are being replaced.
    replaced: BTreeSet<String>,
    /// The printed reasons why nodes rejected steps.
    rejected: BTreeSet<String>,
    /// The printed pressure of each partition.
    pressures: Vec<StatePressure>,
    /// Whether the warning that `spec.featureLevel` is too low was printed.
    level_printed: bool,
    /// The printed number of partitions that must move, and the printed message about the sets.
    sets: (u32, String),
}

impl Notices {
    /// Prints changes of the readiness of the group.
    pub(crate) fn group(&mut self, label: &str, group: &Group) {
        if group.ready {
            if std::mem::take(&mut self.unready_printed) {
                let again = if self.was_ready { " again" } else { "" };
                console::info(format_args!("group {label} is ready{again}"));
            }
            for node in std::mem::take(&mut self.replaced) {
                console::info(format_args!("{node} of {label} has caught up as a new member"));
            }
            (self.was_ready, self.unready_since) = (true, None);
            return;
        }
        let since = *self.unready_since.get_or_insert_with(Instant::now);
        if !self.unready_printed && since.elapsed() > UNREADY_DELAY {
            let verb = if self.was_ready { "is not ready" } else { "is not ready yet" };
            console::warn(format_args!("group {label} {verb}: {}", group.message));
            self.unready_printed = true;
        }
    }

    /// Prints the progress of moves, and why the sets are too few.
    pub(crate) fn sets(&mut self, label: &str, group: &Group) {
        let Some(sets) = &group.sets else { return };
        let (moving, message) = std::mem::replace(&mut self.sets, (sets.moving, sets.message.clone()));
        match sets.moving {
            same if same == moving => {}
            0 => console::info(format_args!("all partitions of {label} are on their node sets")),
            count => console::info(format_args!(
                "partitions of {label} that must move to another node set: {count}"
            )),
        }
        if sets.message != message && !sets.message.is_empty() {
            console::warn(format_args!("group {label}: {}", sets.message));
        }
    }

    /// Prints a warning if a partition is already above the feature level of the spec.
    pub(crate) fn feature_level<'a>(
        &mut self,
        label: &str,
        wanted: Option<u32>,
        observations: impl Iterator<Item = &'a Observation>,
    ) {
        let levels =
            observations.flat_map(Observation::running).map(|(_, running)| running.feature_level.get());
        let Some((wanted, level)) = wanted.zip(levels.max()) else { return };
        if FeatureLevel(level) > FeatureLevel(wanted).max(FeatureLevel::OLDEST_SERVED)
            && !std::mem::replace(&mut self.level_printed, true)
        {
            console::warn(format_args!(
                "warning: group {label} has spec.featureLevel {wanted}, but is already at level {level}, and a level is \
                 never lowered: set it to {level}, or use another directory with --data-dir"
            ));
        }
    }

    /// Prints why a node rejected a step.
    pub(crate) fn rejected(&mut self, label: &str, partition: PartitionId, error: &Error) {
        let text = format!("partition {partition} of {label}: a node rejected a change, will retry: {error}");
        if self.rejected.insert(text.clone()) {
            console::warn(text);
        }
    }

    /// Prints a warning when the state of a partition comes closer to its limit.
    fn state_pressure(&mut self, label: &str, partition: usize, observation: &Observation) {
        let Some((_, leader)) = observation.leader() else { return };
        self.pressures.resize(self.pressures.len().max(partition + 1), StatePressure::Low);
        let Some(printed) = self.pressures.get_mut(partition) else { return };
        let warning =
            leader.limits.as_deref().and_then(|limits| leader.state_pressure.warning(&limits.into()));
        if let Some(warning) = warning.filter(|_| leader.state_pressure > *printed) {
            console::warn(format_args!("partition {partition} of {label}: {warning}: {REDUCE_STATE}"));
        }
        *printed = leader.state_pressure;
    }

    /// Prints problems that the user must solve, and remembers members that are replaced.
    pub(crate) fn steps<'a>(
        &mut self,
        label: &str,
        steps: impl Iterator<Item = (&'a Observation, &'a Step)>,
    ) {
        let mut stuck = BTreeSet::new();
        for (id, (observation, step)) in steps.enumerate() {
            self.state_pressure(label, id, observation);
            match step {
                Step::Restore(progress) => stuck.extend(
                    progress.advice().map(|next| format!("partition {id} of {label}: {progress}; {next}")),
                ),
                Step::Stuck { problem, next } => {
                    stuck.insert(format!("partition {id} of {label}: {problem}; {next}"));
                }
                Step::Act { action: Action::Remove { member, .. }, .. } => {
                    let members = observation.leader().map(|(_, leader)| &leader.members);
                    let removed =
                        members.and_then(|members| members.iter().find(|known| known.id == *member));
                    let desired = removed
                        .and_then(|removed| observation.node(&removed.node))
                        .filter(|node| node.desired);
                    self.replaced.extend(desired.map(|node| node.name.clone()));
                }
                _ => {}
            }
        }
        for text in stuck.difference(&self.stuck) {
            console::warn(text);
        }
        self.stuck = stuck;
    }
}
