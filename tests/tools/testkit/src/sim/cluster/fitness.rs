//! A node with a bad disk becomes unfit, hands over, and gets no leadership until its disk works. If all disks are alike, all replicas
//! stay fit and the leaders stay. Writes succeed in both cases.

use std::time::Duration;

use synod_replica::Unfit;
use synod_types::Term;

use super::host::Ailment;
use super::{Cluster, NODES, PATIENCE};
use crate::sim::invariants::Check;
use crate::sim::world::World;

const INVARIANT: &str = "fitness";

const FULL: Ailment = Ailment::Crowded(i64::MIN);

/// A disk hangs after 4 seconds, and a volume is full after 6. A new leader compares the disks after 1 more.
const DETECTION: Duration = Duration::from_secs(10);

/// The speed of a disk is known after 9 samples. With these writes, they are less than 1.5 seconds apart.
const SAMPLING: Duration = Duration::from_secs(20);

/// Longer than a balancer avoids a node only because it has given up a leadership.
const OBSERVATION: Duration = Duration::from_secs(13);

/// A leader can hand over once before it hears that the others are full, too.
const SETTLING: Duration = Duration::from_secs(3);

/// More than a pulse needs on slow disks, including one retry.
const WRITE_GAP_MAX: Duration = Duration::from_secs(3);

impl Cluster {
    pub(super) fn check_fitness(&mut self, seed: u64) -> Check {
        self.start_pulses();
        self.wait("balance", PATIENCE, |it| it.imbalance().or_else(|| it.misjudged(None)))?;
        // The last transfer ends.
        self.run(Duration::from_secs(1))?;
        match seed % 5 {
            0 => self.check_one(Ailment::Hanging, Unfit::HangingDisk, DETECTION),
            1 => self.check_one(Ailment::Slow, Unfit::SlowDisk, SAMPLING),
            2 => self.check_one(FULL, Unfit::FullVolume, DETECTION),
            3 => self.check_all(Ailment::Slow),
            _ => self.check_all(FULL),
        }?;
        (0..NODES).for_each(|node| self.set_ailment(node, None));
        self.wait(INVARIANT, SAMPLING, |it| it.misjudged(None))?;
        self.wait("balance", PATIENCE, Self::imbalance)
    }

    fn check_one(&mut self, ailment: Ailment, cause: Unfit, timeout: Duration) -> Check {
        let node = self.any_node();
        self.set_ailment(node, Some(ailment));
        self.wait(INVARIANT, timeout, |it| it.misjudged(Some((node, cause))))?;
        self.observe(Some((node, cause)))
    }

    fn check_all(&mut self, ailment: Ailment) -> Check {
        (0..NODES).for_each(|node| self.set_ailment(node, Some(ailment)));
        self.run(SETTLING)?;
        self.observe(None)
    }

    /// The verdicts and the leaders stay as they are.
    fn observe(&mut self, ill: Option<(usize, Unfit)>) -> Check {
        let before = self.terms();
        self.hold(INVARIANT, OBSERVATION, |it| {
            let terms = it.terms();
            it.misjudged(ill)
                .or_else(|| (terms != before).then(|| format!("the terms {before:?} became {terms:?}")))
        })
    }

    fn terms(&self) -> Vec<Option<Term>> {
        let term = |world: &World| Some(world.nodes[world.leader()?].working()?.replica.leadership().term);
        self.worlds.iter().map(term).collect()
    }

    /// What is wrong, if exactly this node must be unfit.
    fn misjudged(&self, ill: Option<(usize, Unfit)>) -> Option<String> {
        for (number, (world, pulse)) in self.worlds.iter().zip(&self.pulses).enumerate() {
            for (node, state) in world.nodes.iter().enumerate() {
                let Some(process) = state.working() else { return Some(format!("node-{node} does not run")) };
                let (found, expected) =
                    (process.replica.unfit(), ill.filter(|it| it.0 == node).map(|it| it.1));
                if found != expected {
                    return Some(format!(
                        "partition {number} on node-{node} has {found:?}, not {expected:?}"
                    ));
                }
            }
            let leader = world.leader();
            if leader.is_none() || leader == ill.map(|(node, _)| node) {
                return Some(format!("the leader of partition {number} is {leader:?}; unfit is {ill:?}"));
            }
            if self.now.since(pulse.acknowledged_at) > WRITE_GAP_MAX {
                return Some(format!(
                    "the last write of partition {number} was at {:?}",
                    pulse.acknowledged_at
                ));
            }
        }
        None
    }

    /// There are as many partitions as nodes.
    fn imbalance(&self) -> Option<String> {
        let leaders: Vec<_> = self.worlds.iter().map(World::leader).collect();
        (0..NODES).any(|node| !leaders.contains(&Some(node))).then(|| format!("the leaders are {leaders:?}"))
    }
}
