//! The steps of restores, and their retries.
//!
//! Invariants:
//! - Only partition 0 decides what to restore. The others wait until the decision is stored.
//! - A failure is reported until the partition runs, also while the next attempt is in progress.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use synod_api::conditions::reasons;
use synod_api::v1alpha1::{FromBackupSpec, PartitionGroupSpec};
use synod_proto::admin::v1::RestoreResponse;
use synod_types::{Error, PartitionId};
use tokio::time::Instant;

use super::Restore;
use crate::decide::predecessor::{self, Choice};
use crate::membership::{Action, NewMember, Nodes, Step};

/// Delay after the first failure. It doubles up to the maximum, because each attempt can download the whole backup.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(120);

/// Time after which a failure is forgotten, because its group is gone or has started.
const FAILURE_LIFETIME: Duration = Duration::from_secs(6 * 3_600);

/// What to do about a failed restore.
const NEXT: &str = "The restore is retried, and the group does not start without it. Correct the store, the Secrets or \
                    the spec, or select another backup or time in spec.bootstrap.fromBackup of a new group";

const NEXT_IF_FOUND: &str = "The group does not start until you decide. To restore this backup, set spec.backup.restoreIfExists \
                             to true, or its ID in spec.bootstrap.fromBackup if the group has that field. To start without its \
                             data, set spec.backup.skipRestore to its ID";

const NEXT_IF_UNREADABLE: &str = "The check is retried, and the group does not start without it. Correct the store, the Secrets \
                                  or the spec. To start empty without the check, set spec.backup.skipRestore to Always, and remove \
                                  it after the start";

/// The recent failures of restores. Without them, a restore only retries earlier.
#[derive(Debug, Default)]
pub struct Restores(Mutex<HashMap<(String, PartitionId), Failure>>);

#[derive(Clone, Debug)]
struct Failure {
    problem: Progress,
    at: Instant,
    delay: Duration,
    refusal: Option<Refusal>,
}

/// Why the host does not restore a backup.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The figures and the fix, for users.
    pub message: String,
    /// The smallest number of sets into which the backup fits, if more sets would help.
    pub sets: Option<u32>,
}

/// How far the restore of a partition is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The nodes have loaded this percentage of the backup.
    Loading(u32),
    /// The last attempt has failed, with this cause.
    Failed(String),
    /// The user must decide about the backup of an earlier group, which the text describes.
    Found(String),
    /// The search for such a backup has failed, with this cause.
    Unreadable(String),
}

impl Progress {
    /// What the user must do, if anything.
    pub fn advice(&self) -> Option<&'static str> {
        match self {
            Self::Loading(_) => None,
            Self::Failed(_) => Some(NEXT),
            Self::Found(_) => Some(NEXT_IF_FOUND),
            Self::Unreadable(_) => Some(NEXT_IF_UNREADABLE),
        }
    }

    /// The reason of the condition `Ready`, if the partition cannot start.
    pub const fn obstacle(&self) -> Option<&'static str> {
        match self {
            Self::Loading(_) => None,
            Self::Failed(_) => Some(reasons::RESTORE_FAILED),
            Self::Found(_) => Some(reasons::BACKUP_FOUND),
            Self::Unreadable(_) => Some(reasons::BACKUP_UNREADABLE),
        }
    }
}

/// The commands of releases up to `6506583c` read these messages.
impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loading(percent) => write!(f, "restoring the backup: {percent}%"),
            Self::Failed(cause) => write!(f, "cannot restore the backup: {cause}"),
            Self::Found(backup) => f.write_str(backup),
            Self::Unreadable(cause) => write!(f, "cannot check for the backup of an earlier group: {cause}"),
        }
    }
}

/// How a group starts.
#[derive(Debug)]
pub struct Start {
    /// `None`: empty.
    pub restore: Option<Restore>,
}

/// The restore of one partition.
#[derive(Debug)]
pub struct Restoring<'a> {
    restores: &'a Restores,
    key: (String, PartitionId),
    group: &'a str,
    nodes: &'a Nodes,
}

impl Restores {
    /// The restore of a partition of a group ("namespace/name"). `revision` identifies the group and its spec: after a
    /// change, earlier failures do not count.
    pub fn of<'a>(
        &'a self,
        group: &'a str,
        revision: &str,
        partition: PartitionId,
        nodes: &'a Nodes,
    ) -> Restoring<'a> {
        Restoring { restores: self, key: (format!("{group} {revision}"), partition), group, nodes }
    }

    fn failures(&self) -> MutexGuard<'_, HashMap<(String, PartitionId), Failure>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Restoring<'_> {
    /// Decides what a group with this number of partitions restores. Without a decision, the partition must not be
    /// bootstrapped, and [`Self::undecided`] has the reason.
    pub async fn decide(
        &self,
        from: &FromBackupSpec,
        partitions: u32,
        members: &[NewMember],
    ) -> Option<Restore> {
        let node = self.decider(members)?;
        self.record(node, Restore::plan(self.nodes, node, self.group, from, partitions).await)
    }

    /// As [`Self::decide`], for a group that [needs a decision](crate::decide::bootstrap::needs_decision). The decision
    /// can be to start empty.
    pub async fn decide_start(&self, spec: &PartitionGroupSpec, members: &[NewMember]) -> Option<Start> {
        self.decide_checked(spec, members, |_| None).await
    }

    /// As [`Self::decide_start`]. A backup that `check` refuses counts as a failure.
    pub async fn decide_checked(
        &self,
        spec: &PartitionGroupSpec,
        members: &[NewMember],
        check: impl FnOnce(&Restore) -> Option<Refusal>,
    ) -> Option<Start> {
        let node = self.decider(members)?;
        let restore = self.select(node, spec).await.map_err(|problem| self.delay(problem, None)).ok()?;
        if let Some(refusal) = restore.as_ref().and_then(check) {
            self.delay(Progress::Failed(refusal.message.clone()), Some(refusal));
            return None;
        }
        self.restores.failures().remove(&self.key);
        Some(Start { restore })
    }

    /// What the group restores, or why it cannot start.
    async fn select(&self, node: &str, spec: &PartitionGroupSpec) -> Result<Option<Restore>, Progress> {
        let failed = |error: Error| Progress::Failed(cause(node, &error));
        let requested = match spec.backup_to_restore() {
            Some(from) => Some(
                Restore::plan(self.nodes, node, self.group, from, spec.partitions).await.map_err(failed)?,
            ),
            None => None,
        };
        if !predecessor::is_searched(spec) {
            return Ok(requested);
        }
        let found = Restore::find_predecessor(self.nodes, node, self.group).await;
        match predecessor::choose(spec, requested.as_ref(), found) {
            Ok(Choice::Proceed) => Ok(requested),
            Ok(Choice::Restore(plan)) => {
                Restore::of_predecessor(&plan, spec.partitions).map(Some).map_err(failed)
            }
            Ok(Choice::Wait(plan)) => Err(Progress::Found(predecessor::describe(&plan))),
            Err(error) if spec.backup.as_ref().is_some_and(|it| it.restore_if_exists) => Err(failed(error)),
            Err(error) => Err(Progress::Unreadable(cause(node, &error))),
        }
    }

    /// Why the last decision was refused.
    pub fn refusal(&self) -> Option<Refusal> {
        self.restores.failures().get(&self.key)?.refusal.clone()
    }

    fn decider<'m>(&self, members: &'m [NewMember]) -> Option<&'m str> {
        Some(&members.first().filter(|_| self.key.1 == PartitionId(0) && self.is_due())?.node)
    }

    fn record<T>(&self, node: &str, planned: Result<T, Error>) -> Option<T> {
        let decision = planned.inspect_err(|error| self.fail(node, error)).ok()?;
        self.restores.failures().remove(&self.key);
        Some(decision)
    }

    /// The step of a partition that could be bootstrapped if the group had a decision.
    pub fn undecided(&self) -> Step {
        self.stuck().unwrap_or_else(|| Step::Wait("reading the backup".to_owned()))
    }

    /// If `step` bootstraps the partition from a backup: executes it, and returns the step that reports the progress.
    pub async fn advance(&self, step: &Step) -> Option<Step> {
        let Step::Act { action: Action::Bootstrap { nodes, bootstrap_configuration }, .. } = step else {
            return None;
        };
        let restore = bootstrap_configuration.restore.as_ref()?;
        if !self.is_due() {
            return self.stuck();
        }
        let request = bootstrap_configuration.request(self.group, self.key.1);
        let responses =
            join_all(nodes.iter().map(|node| restore.send(self.nodes, node, request.clone()))).await;
        if let Some((node, error)) =
            nodes.iter().zip(&responses).find_map(|(node, it)| Some((node, it.as_ref().err()?)))
        {
            self.fail(node, error);
        }
        let percent = responses.iter().flatten().map(percent).min().unwrap_or(0);
        Some(self.stuck().unwrap_or(Step::Restore(Progress::Loading(percent))))
    }

    fn is_due(&self) -> bool {
        self.restores.failures().get(&self.key).is_none_or(|failure| failure.at.elapsed() >= failure.delay)
    }

    fn fail(&self, node: &str, error: &Error) {
        self.delay(Progress::Failed(cause(node, error)), None);
    }

    fn delay(&self, problem: Progress, refusal: Option<Refusal>) {
        let mut failures = self.restores.failures();
        failures.retain(|_, failure| failure.at.elapsed() < FAILURE_LIFETIME);
        let delay = failures.get(&self.key).map_or(RETRY_MIN, |earlier| RETRY_MAX.min(earlier.delay * 2));
        failures.insert(self.key.clone(), Failure { problem, at: Instant::now(), delay, refusal });
    }

    fn stuck(&self) -> Option<Step> {
        Some(Step::Restore(self.restores.failures().get(&self.key)?.problem.clone()))
    }
}

fn cause(node: &str, error: &Error) -> String {
    format!("{node}: {}", error.message())
}

fn percent(response: &RestoreResponse) -> u32 {
    let read = response.read_bytes.saturating_mul(100).checked_div(response.total_bytes);
    if response.is_done { 100 } else { read.unwrap_or(0).min(99) as u32 }
}
