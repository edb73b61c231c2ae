//! Plans the next step for the members of a partition. Pure.

use std::fmt::Debug;

use synod_controller::membership::{
    Intent, Node, Observation, Step, has_quorum, most_up_to_date, plan_recovery, plan_up_to, with_intent,
};
use synod_types::{FeatureLevel, MemberId};

use crate::kubernetes::group::node_set::{NodeSet, replica_of};
use crate::kubernetes::group::partition::Partition;

/// Inputs from the spec and the previous status.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PlanInputs {
    /// Whether the status says that the partition was bootstrapped.
    pub(crate) bootstrapped: bool,
    /// The survivor in `spec.recovery`, for use if the majority is lost.
    pub(crate) survivor: Option<MemberId>,
    /// The highest feature level to which the partition can be raised.
    pub(crate) level_max: Option<FeatureLevel>,
    /// Whether members move to other pods. Otherwise, they leave only for a scale-down.
    pub(crate) is_move: bool,
}

/// How to recover if a majority has lost its data and a survivor is available.
const RECOVER_FROM_SURVIVOR: &str = "Or recover from the survivor and lose the writes that it does not have. For that, set \
                                     spec.recovery with the partition, its survivor and acceptDataLoss: \
                                     AcknowledgedWritesMayBeLost";

/// Plans the next step of a partition.
pub(crate) fn next_step(sets: &[NodeSet], partition: &Partition, inputs: PlanInputs) -> Step {
    let PlanInputs { bootstrapped, survivor, level_max, is_move } = inputs;
    let observation = &partition.observation;
    let configuration = match &partition.configuration {
        Ok(configuration) => configuration.as_ref(),
        Err(problem) => {
            let next = "delete the ConfigMap while the partition has a leader, and the operator creates it again; until then, \
                        the operator does not change the members";
            return Step::Stuck { problem: problem.clone(), next: next.to_owned() };
        }
    };
    let intent = if is_move { Intent::Move } else { Intent::ScaleDown };
    let mut step = with_intent(plan_up_to(observation, configuration, level_max), observation, intent);
    if configuration.is_none() && bootstrapped && matches!(step, Step::Bootstrap { .. }) {
        step = Step::Stuck {
            problem: "the partition was bootstrapped before, but no replica has its data".to_owned(),
            next: "bind the volumes that have its data to the volume claims again, or restore a backup with new claims, in place of this group and all of its claims".to_owned(),
        };
    }
    if matches!(step, Step::Stuck { .. } | Step::Wait(_)) && observation.leader().is_none() {
        step = leaderless(sets, observation, survivor, step);
    }
    step
}

/// Handles a partition without a leader. If the spec names a survivor, this plans a recovery. Otherwise it adds the
/// best survivor and the way to recover from it to the message.
fn leaderless(sets: &[NodeSet], observation: &Observation, survivor: Option<MemberId>, step: Step) -> Step {
    if observation.running().next().is_none() || has_quorum(observation) {
        return step;
    }
    if let Some(survivor) = survivor {
        let is_empty = |node: &Node| replica_of(sets, &node.name).is_some_and(|(_, it)| it.is_empty());
        return plan_recovery(observation, survivor, is_empty);
    }
    match (step, most_up_to_date(observation)) {
        (Step::Stuck { problem, next }, Some((node, survivor))) => {
            let survivor = format!(
                "The survivor \"{}\" on {} has log entries up to {} of term {}, committed at least up to {}",
                survivor.member, node.name, survivor.last, survivor.last_term, survivor.commit
            );
            Step::Stuck {
                problem: format!("{problem}. {survivor}"),
                next: format!("To continue, {next}. {RECOVER_FROM_SURVIVOR}"),
            }
        }
        (step, _) => step,
    }
}
