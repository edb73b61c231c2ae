//! The stages of a reconciliation. Each takes the results of the earlier ones, and [`super::reconcile`] has their order.

mod observe;
mod plan;
mod report;
mod write;

pub(super) use observe::Found;
#[cfg(test)]
pub(super) use plan::plan_all;
pub(super) use report::publish;
use synod_api::v1alpha1::{CanaryStatus, PartitionGroup};
use synod_controller::internal::sets::Layout;

use super::certificates::Certificates;
use super::lookup::PartitionObjects;
use super::observe::ObservedPartition;
use super::plan::Plan;
use super::{GroupError, Scope};

/// A group with its objects, and the reports of its pods.
pub(super) struct Observed<'a> {
    pub(super) scope: Scope,
    pub(super) group: &'a PartitionGroup,
    pub(super) objects: Vec<PartitionObjects>,
    pub(super) partitions: Vec<ObservedPartition>,
    certificates: Certificates,
    /// Set if the partitions share sets.
    layout: Option<Layout>,
    /// Why the spec cannot be applied.
    rejected: Option<String>,
    /// Why the group must not start on the existing volumes.
    kept_volumes: Option<String>,
    /// False if the claims already show that the volumes have other data.
    can_create_sets: bool,
}

impl Observed<'_> {
    const fn is_read_only(&self) -> bool {
        self.group.spec.paused || self.rejected.is_some()
    }
}

/// The next steps, without those that the guard refuses.
pub(super) struct Planned {
    /// One for each partition.
    plans: Vec<Plan>,
    canary: Option<CanaryStatus>,
    /// The result of [`super::guard::failing_node`].
    failing: Option<String>,
}

/// The result of writing the objects and executing the steps.
pub(super) struct Written {
    /// Whether a step was taken.
    pub(super) has_acted: bool,
    /// What must still happen until the spec is applied.
    pub(super) pending: Option<String>,
    pub(super) outcome: Result<(), GroupError>,
}

/// An earlier error has prevented all writes.
impl From<GroupError> for Written {
    fn from(error: GroupError) -> Self {
        Self { has_acted: false, pending: None, outcome: Err(error) }
    }
}

/// The result of releasing and expanding the volume claims.
pub(super) struct WrittenVolumes {
    /// Why a volume cannot be expanded, with the fix.
    pub(super) problem: Option<String>,
    pub(super) outcome: Result<(), GroupError>,
}
