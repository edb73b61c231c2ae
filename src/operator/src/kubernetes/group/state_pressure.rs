//! The condition `StatePressure`: how close the partitions are to the limit of their state.

use synod_api::conditions::{self, reasons};
use synod_types::{PartitionId, REDUCE_STATE, StatePressure};

use super::super::condition::NewCondition;
use synod_controller::membership::Observation;
use synod_controller::message::{Problem, summarize};

/// The condition for the observed partitions. Its reason is that of the fullest one. Each comes with the memory limit
/// of its pods, if that limits its state.
pub(super) fn condition<'a>(
    partitions: impl Iterator<Item = (PartitionId, &'a Observation, Option<String>)>,
) -> NewCondition {
    let mut highest = StatePressure::Low;
    let mut problems = Vec::new();
    for (partition, observation, memory) in partitions {
        let Some((_, leader)) = observation.leader() else { continue };
        let warning = leader.limits.as_ref().and_then(|limits| leader.state_pressure.warning(limits));
        highest = highest.max(leader.state_pressure);
        let next = match memory {
            Some(memory) => format!(
                "delete data, or raise spec.pod.resources.limits.memory: this limit follows the {memory} that the pods have"
            ),
            None => REDUCE_STATE.to_owned(),
        };
        problems.extend(warning.map(|problem| Problem {
            partition: partition.get(),
            problem,
            next: Some(next),
        }));
    }
    let reason = match highest {
        StatePressure::Low => reasons::RECONCILED,
        StatePressure::Above70Percent => reasons::ABOVE_70_PERCENT,
        StatePressure::Above85Percent => reasons::ABOVE_85_PERCENT,
        StatePressure::Full => reasons::FULL,
    };
    NewCondition::new(
        conditions::STATE_PRESSURE,
        highest > StatePressure::Low,
        reason,
        summarize("", &problems),
    )
}
