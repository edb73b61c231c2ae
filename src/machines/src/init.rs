//! The bootstrap of a new group.
//!
//! All initial members must get the same configuration, but there is no store outside the nodes. So the first node is the
//! store: it gets the configuration alone, and accepts only one. The others get what it reports. An interrupted or concurrent
//! command therefore sends the same configuration, and a single node is never a majority of several.

use std::time::{SystemTime, UNIX_EPOCH};

use synod_controller::decide::{bootstrap, limits};
use synod_controller::membership::{Action, NewMember, Node, Observation, Replica, Running, Step, plan};
use synod_types::{Error, ErrorCode, LogIndex};

use crate::file::GroupFile;
use crate::restore::Decision;
use crate::steps::{Pace, plan_existing};
use crate::survey::{Machines, Survey};

/// The index of a partition starts at its bootstrap time in milliseconds, times this number.
const INDEXES_PER_MS: u64 = 1 << 10;

/// The log entry that stands for the bootstrap. The first leader appends the next one.
const BOOTSTRAP_ENTRY: LogIndex = LogIndex(1);

const ALL_NODES: &str =
    "a new group needs all of its nodes, because any of them might have the data of an existing group";

impl Machines {
    /// Bootstraps the group of a file, empty or from a backup, and waits until it is ready.
    ///
    /// # Errors
    /// [`ErrorCode::AlreadyExists`] if a node has data, or an earlier group has left a backup. [`ErrorCode::Unavailable`] if a node does not respond.
    pub async fn init(&mut self, file: &GroupFile, pace: Pace) -> Result<(), Error> {
        let survey = self.survey_with(pace, |survey, _| survey.with_data().is_none(), ALL_NODES).await?;
        if let Some(decision) = Decision::read(file, &survey)? {
            return self.restore(file, &decision, pace).await;
        }
        check_new(&survey, file)?;
        if let Some(from) = bootstrap::undecided(&file.spec, None) {
            let decision = self.decide(file, from, pace).await?;
            return self.restore(file, &decision, pace).await;
        }
        if survey.with_data().is_none() {
            self.check_backup_id_is_unused(file).await?;
            self.check_predecessor(file, None).await?;
        }
        self.converge_with_limits(pace, &file.spec, |survey, observation| step(survey, observation, file))
            .await
            .map(drop)
    }
}

/// Accepts nodes without data, and those of an interrupted bootstrap.
fn check_new(survey: &Survey, file: &GroupFile) -> Result<(), Error> {
    let Some(node) = survey.with_data() else { return Ok(()) };
    let is_unfinished = |observation: &Observation| {
        observation.nodes.iter().all(is_waiting) || begun(survey, observation).is_some()
    };
    if is_prepared(survey) && survey.partitions.iter().any(is_unfinished) {
        return Ok(());
    }
    let message = format!(
        "group \"{}\" already exists, and node {} has its data: see `synod status`, and add nodes without data with \
         `synod member replace`",
        file.group(),
        node.name
    );
    Err(Error::new(ErrorCode::AlreadyExists, message))
}

pub(crate) fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

const fn is_waiting(node: &Node) -> bool {
    matches!(node.replica, Replica::Waiting { .. })
}

/// Whether every node responds, and has a member ID for every partition. A wiped node has none.
fn is_prepared(survey: &Survey) -> bool {
    survey.nodes().all(|node| node.desired && (is_waiting(node) || node.running().is_some()))
}

/// If a partition is bootstrapped on some nodes, never had a leader, and still has all initial members: one of those replicas,
/// and these members.
fn begun<'a>(survey: &Survey, observation: &'a Observation) -> Option<(&'a Running, Vec<NewMember>)> {
    let (_, first) = observation.running().next()?;
    let is_new = observation.running().all(|(_, running)| running.last <= BOOTSTRAP_ENTRY);
    let member_on = |node: &Node| {
        let id = match &node.replica {
            Replica::Waiting { member, .. } => *member,
            _ => node.running()?.member,
        };
        let is_initial =
            first.members.iter().any(|it| it.id == id && it.client_address == node.client_address);
        is_initial.then(|| node.new_member(id))
    };
    let members: Vec<_> = observation.nodes.iter().map(member_on).collect::<Option<_>>()?;
    (is_new && is_prepared(survey) && members.len() == first.members.len()).then_some((first, members))
}

fn step(survey: &Survey, observation: &Observation, file: &GroupFile) -> Result<Step, Error> {
    if let Some((first, members)) = begun(survey, observation) {
        let index = survey.indexes.get(&first.member).copied().unwrap_or_default();
        let limits = first.limits.as_deref().map(Into::into).unwrap_or_default();
        let mut stored =
            bootstrap::configuration(&file.spec, &members, &limits, None, index / INDEXES_PER_MS)?;
        stored.accept_quorum = Some(first.accept_quorum).filter(|quorum| *quorum != 0);
        if observation.leader().is_none() {
            return Ok(plan(observation, Some(&stored.with_first_level(&file.spec, observation))));
        }
    }
    if observation.running().next().is_some() || (survey.with_data().is_some() && !is_prepared(survey)) {
        return Ok(plan_existing(observation, file.spec.feature_level_max()));
    }
    let initial_members = match plan(observation, None) {
        Step::Bootstrap { initial_members } if is_prepared(survey) => initial_members,
        Step::Bootstrap { .. } => return Ok(Step::Wait("waiting for the other partitions".to_owned())),
        step => return Ok(step),
    };
    let nodes = initial_members.iter().take(1).map(|member| member.node.clone()).collect();
    let limits = limits::of(&file.spec, observation, &[]);
    let new = bootstrap::configuration(&file.spec, &initial_members, &limits, None, now_ms())?;
    let new = new.with_first_level(&file.spec, observation);
    let action = Action::Bootstrap { nodes, bootstrap_configuration: Box::new(new) };
    Ok(Step::Act { action, reason: "bootstrapping the partition".to_owned() })
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use synod_controller::membership::Member;
    use synod_types::MemberId;

    use super::*;

    const NAMES: [&str; 3] = ["a", "b", "c"];

    /// A replica is unreachable (`-`), wiped (`0`), waiting (`w`), waiting under a later ID (`n`), only bootstrapped (`b`), has
    /// data (`d`), or has failed (`f`).
    fn observation(replicas: &[char]) -> Observation {
        let members = (1..).zip(NAMES).map(|(id, name)| Member {
            id: MemberId(id),
            node: name.to_owned(),
            client_address: name.to_owned(),
            votes: true,
            matched: LogIndex(0),
            active: false,
        });
        let running = |id, last| {
            let (member, members) = (MemberId(id), members.clone().collect());
            Replica::Running(Running { member, last: LogIndex(last), members, ..Running::default() })
        };
        let nodes = (1..).zip(NAMES).zip(replicas).map(|((id, name), replica)| Node {
            name: name.to_owned(),
            peer_address: String::new(),
            client_address: name.to_owned(),
            desired: true,
            location: Default::default(),
            replica: match replica {
                '-' => Replica::Unreachable,
                '0' => Replica::Uninitialized,
                'w' => Replica::Waiting {
                    member: MemberId(id),
                    problem: String::new(),
                    supported_level: Default::default(),
                },
                'n' => Replica::Waiting {
                    member: MemberId(id + 10),
                    problem: String::new(),
                    supported_level: Default::default(),
                },
                'b' => running(id, 1),
                'd' => running(id, 9),
                _ => Replica::Failed { member: None, problem: String::new(), is_damaged: true },
            },
        });
        Observation { nodes: nodes.collect() }
    }

    fn bootstraps(step: &Step) -> bool {
        matches!(step, Step::Bootstrap { .. } | Step::Act { action: Action::Bootstrap { .. }, .. })
    }

    fn all_states() -> Vec<[char; 3]> {
        let states = || "-0wnbdf".chars();
        states().flat_map(|a| states().flat_map(move |b| states().map(move |c| [a, b, c]))).collect()
    }

    #[test]
    fn other_commands_never_act_without_a_leader() {
        for replicas in all_states() {
            let step = plan_existing(&observation(&replicas), None);
            assert!(matches!(step, Step::Wait(_) | Step::Stuck { .. }), "{replicas:?}: {step:?}");
        }
    }

    #[test]
    fn init_never_bootstraps_while_any_partition_shows_that_a_node_might_have_data_of_a_wiped_one() {
        let file =
            GroupFile::parse("{group: main, nodes: {a: a, b: b, c: c}, partitions: 2}", PathBuf::new());
        let (file, states) = (file.unwrap(), all_states());
        for (one, other) in states.iter().flat_map(|one| states.iter().map(move |other| (one, other))) {
            let survey =
                Survey { partitions: vec![observation(one), observation(other)], ..Survey::default() };
            let step = step(&survey, &survey.partitions[0], &file).unwrap();
            let only = |replicas: &[char; 3], states: &str| replicas.iter().all(|it| states.contains(*it));
            let is_interrupted = only(one, "wb") && one.iter().filter(|it| **it == 'b').count() == 1;
            let expected = (only(one, "wn") || is_interrupted) && only(other, "wnbd");
            assert_eq!(bootstraps(&step), expected, "{one:?} {other:?}: {step:?}");
            if matches!(step, Step::Act { action: Action::Prepare { .. }, .. }) {
                assert!(only(one, "0wn") && only(other, "-0wn"), "{one:?} {other:?}");
            }
        }
    }
}
