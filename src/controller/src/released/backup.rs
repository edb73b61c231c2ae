//! The settings of nodes for backups, and the restore of a backup into a new group.

use synod_api::conditions::restore::State;
use synod_api::{FromBackupSpec, PartitionGroupSpec, Problem};
use synod_types::PartitionId;

use super::membership::{NewMember, Nodes, Step};
use crate::internal::backup as working;
pub use crate::internal::backup::{ABANDONED, Restore};

/// `status.backup` and the condition `BackedUp`, from the reports of the leaders.
pub mod status {
    pub use crate::internal::backup::status::{Leaders, of, reason, starting};
}

/// The environment variables that pass `spec.backup` and `spec.bootstrap` to `synod node` and `synod backup verify`.
pub mod variables {
    use super::{PartitionGroupSpec, working};
    pub use crate::internal::backup::variables::{BACKUP, Paths, RESTORE, of_verification};

    /// The variables of a node. `id` is the name under which the group stores its backup.
    pub fn of_node(spec: &PartitionGroupSpec, id: &str, paths: &impl Paths) -> Vec<(String, String)> {
        working::variables::of_node(&spec.clone().into(), id, paths)
    }
}

/// The first problem of `spec.backup` and `spec.bootstrap` that the rules of the custom resource do not find. Accesses no
/// store.
pub fn check(spec: &PartitionGroupSpec) -> Option<Problem> {
    working::check(&spec.clone().into())
}

/// Whether a step reports a failed restore.
pub fn is_failure(step: &Step) -> bool {
    matches!(step, Step::Stuck { problem, .. } if matches!(State::decode(problem), Some(State::Failed(_))))
}

/// The recent failures of restores. Without them, a restore only retries earlier.
#[derive(Debug, Default)]
pub struct Restores(working::Restores);

impl Restores {
    /// The restore of a partition of a group ("namespace/name"). After a change of `revision`, earlier failures do not count.
    pub fn of<'a>(
        &'a self,
        group: &'a str,
        revision: &str,
        partition: PartitionId,
        nodes: &'a Nodes,
    ) -> Restoring<'a> {
        Restoring { working: self.0.of(group, revision, partition, nodes) }
    }
}

/// The restore of one partition.
#[derive(Debug)]
pub struct Restoring<'a> {
    working: working::Restoring<'a>,
}

impl Restoring<'_> {
    /// Decides what a group restores. Without a decision, the partition must not be bootstrapped.
    pub async fn decide(
        &self,
        from: &FromBackupSpec,
        partitions: u32,
        members: &[NewMember],
    ) -> Option<Restore> {
        self.working.decide(from, partitions, members).await
    }

    /// The step of a partition that could be bootstrapped if the group had a decision.
    pub fn undecided(&self) -> Step {
        self.working.undecided().into()
    }

    /// If `step` bootstraps the partition from a backup: executes it, and returns the step that reports the progress.
    pub async fn advance(&self, step: &Step) -> Option<Step> {
        self.working.advance(&step.clone().into()).await.map(Into::into)
    }
}
