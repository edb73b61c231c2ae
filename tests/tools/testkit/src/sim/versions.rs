//! Rolling upgrades: nodes run one of two versions, of which only the new one knows the highest feature level.
//!
//! A node can change its version with each start, also back to the old one. When all members run the new version, the operator
//! raises the feature level. From then on, the old version stops.
//!
//! A partition can also begin below the oldest served level. Its leaders then raise it, whatever the operator does.

use std::time::Duration;

use synod_replica::{Admin, Features};
use synod_types::{Error, ErrorCode, FeatureLevel};

use super::invariants::Check;
use super::node::Stage;
use super::plan::Fault;
use super::world::World;

/// How long the raise of an old level is interrupted at most.
const INTERRUPTIONS_TIMEOUT: Duration = Duration::from_secs(60);

impl World {
    /// Interrupts the first leaders of a partition with an old level, each at another point of the raise.
    pub(super) fn interrupt_raise(&mut self) -> Check {
        let deadline = self.now + INTERRUPTIONS_TIMEOUT;
        let mut interruptions = self.random.between(1, 4);
        while interruptions > 0 && self.now < deadline {
            // The steps are about as long as a sync or a message, so the leader might or might not have logged the raise.
            let step = Duration::from_micros(self.random.between(100, 2_000));
            self.run_until(self.now + step)?;
            let Some(leader) = self.leader() else { continue };
            let has_raised =
                self.nodes[leader].working().is_some_and(|process| process.replica.machine().is_served());
            if has_raised {
                break;
            }
            if self.random.one_in(2) {
                continue;
            }
            let fault = match self.random.below(3) {
                0 => {
                    self.kill(leader, "during the raise");
                    Fault::Kill
                }
                1 => {
                    self.cut_power(leader);
                    Fault::PowerCut
                }
                _ => {
                    self.send_admin_request(leader, Admin::Transfer(None));
                    Fault::Transfer
                }
            };
            self.count_fault(fault);
            self.interrupted_raises += 1;
            interruptions -= 1;
        }
        Ok(())
    }

    /// The feature level of the partition, as of the last committed entry.
    fn feature_level(&self) -> FeatureLevel {
        self.checker.committed_log.machine().configuration().feature_level
    }

    /// Chooses the version of a process that starts.
    pub(super) fn choose_version(&mut self, node: usize) {
        if self.plan.has(Fault::Upgrade) {
            let is_new = self.faults_ended || !self.random.one_in(4);
            self.nodes[node].features = Features::simulated(is_new);
        }
    }

    /// Restarts a process, probably with another version.
    pub(super) fn change_version(&mut self, node: usize) -> bool {
        let is_running = !matches!(self.nodes[node].stage, Stage::Down | Stage::Failed);
        if is_running {
            self.kill(node, "to run another version");
        }
        is_running
    }

    /// Restarts all nodes that run the old version.
    pub(super) fn finish_upgrade(&mut self) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].features != Features::simulated(true) {
                self.change_version(node);
            }
        }
    }

    /// Whether the partition has the feature level that it must reach.
    pub(super) fn is_upgraded(&self) -> bool {
        self.feature_level() == self.plan.level.unwrap_or(FeatureLevel::LATEST)
    }

    /// Whether a node failed because its version is too old for the partition. The node can be the first one that applies
    /// the entry with the higher level.
    pub(super) fn is_outdated(&self, node: usize, error: &Error) -> bool {
        error.code() == ErrorCode::NotSupported
            && self.operator.has_raised_feature_level
            && self.nodes[node].features != Features::simulated(true)
    }
}
