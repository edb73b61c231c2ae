//! The stages of a reconciliation. Each takes the results of the earlier ones, and [`super::reconcile`] has their order.

use synod_api::v1alpha1::{CanaryStatus, PartitionGroup};
use synod_controller::internal::sets::Layout;

use super::apply::certificates::Certificates;
use super::observe::lookup::PartitionObjects;
use super::observe::reports::ObservedPartition;
use super::plan::steps::Plan;
use super::{GroupError, Scope};

/// A group with its objects, and the reports of its pods.
pub(crate) struct Observed<'a> {
    pub(crate) scope: Scope,
    pub(crate) group: &'a PartitionGroup,
    pub(crate) objects: Vec<PartitionObjects>,
    pub(crate) partitions: Vec<ObservedPartition>,
    pub(crate) certificates: Certificates,
    /// Set if the partitions share sets.
    pub(crate) layout: Option<Layout>,
    /// Why the spec cannot be applied.
    pub(crate) rejected: Option<String>,
    /// Why the group must not start on the existing volumes.
    pub(crate) kept_volumes: Option<String>,
    /// False if the claims already show that the volumes have other data.
    pub(crate) can_create_sets: bool,
}

impl Observed<'_> {
    pub(crate) const fn is_read_only(&self) -> bool {
        self.group.spec.paused || self.rejected.is_some()
    }
}

/// The next steps, without those that the guard refuses.
pub(crate) struct Planned {
    /// One for each partition.
    pub(crate) plans: Vec<Plan>,
    pub(crate) canary: Option<CanaryStatus>,
    /// The result of [`super::plan::guard::failing_node`].
    pub(crate) failing: Option<String>,
}

/// The result of writing the objects and executing the steps.
pub(crate) struct Written {
    /// Whether a step was taken.
    pub(crate) has_acted: bool,
    /// What must still happen until the spec is applied.
    pub(crate) pending: Option<String>,
    pub(crate) outcome: Result<(), GroupError>,
}

/// An earlier error has prevented all writes.
impl From<GroupError> for Written {
    fn from(error: GroupError) -> Self {
        Self { has_acted: false, pending: None, outcome: Err(error) }
    }
}

/// The result of releasing and expanding the volume claims.
pub(crate) struct WrittenVolumes {
    /// Why a volume cannot be expanded, with the fix.
    pub(crate) problem: Option<String>,
    pub(crate) outcome: Result<(), GroupError>,
}
