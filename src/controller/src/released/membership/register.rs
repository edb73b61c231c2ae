//! The register of a group with protocol `Log`: the configuration of each partition, stored outside the replicas.
//!
//! Keep this order: read the register, observe, call [`next`], compare and swap, and [`report`]. If the register can be restored
//! from a backup, use [`Verified`].

use synod_api::Configuration;

use super::{Nodes, Observation};
pub use crate::internal::membership::register::without_rollbacks;
use crate::internal::membership::{self, register as working};

fn all(observations: &[Observation]) -> Vec<membership::Observation> {
    observations.iter().map(Observation::working).collect()
}

/// The next content of the register. `observations` has one item for each partition, in the order of their IDs. Pure.
pub fn next(stored: &[Configuration], observations: &[Observation]) -> Vec<Configuration> {
    working::next(stored, &all(observations))
}

/// Makes the planner ignore the configurations that replicas remember. Use it if the register has no verified one
/// for the partition: then no backup can take over.
pub fn forget(observation: &mut Observation) {
    let mut changed = observation.working();
    working::forget(&mut changed);
    *observation = changed.into();
}

/// Sends stored configurations to the replicas of a group ("namespace/name") that know an earlier one. `observations` has
/// one item for each partition, and `nodes` one for each partition or one for all. After a failure, the next observation
/// shows that the replica needs another report.
pub async fn report(group: &str, stored: &[Configuration], observations: &[Observation], nodes: &[Nodes]) {
    working::report(group, stored, &all(observations), nodes).await;
}

/// The partitions for which this process has verified that the register has not gone back.
#[derive(Clone, Debug, Default)]
pub struct Verified(working::Verified);

impl Verified {
    /// Whether this process accepts proposals for a partition.
    pub fn contains(&self, partition: u32) -> bool {
        self.0.contains(partition)
    }

    /// Like [`next`], but a configuration that cannot be verified stays until it can be rebuilt.
    pub fn next(&mut self, stored: &[Configuration], observations: &[Observation]) -> Vec<Configuration> {
        self.0.next(stored, &all(observations))
    }
}

/// Observes the replicas of a group at a fixed rate. Replace the poller when the register has changed.
#[derive(Debug, Default)]
pub struct Poller {
    working: working::Poller,
}

impl Poller {
    /// Returns the responses of the next interval. `nodes` has one item for each partition.
    pub async fn poll(&mut self, group: &str, nodes: &[Nodes]) -> Vec<Observation> {
        self.working.poll(group, nodes).await.into_iter().map(Into::into).collect()
    }
}
