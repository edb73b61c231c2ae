//! Recovery of a group that has permanently lost its majority.

use synod_controller::backup::format_time;
use synod_controller::membership::{
    Action, Node, Observation, Replica, Step, most_up_to_date, plan_recovery,
};
use synod_types::{Error, FeatureLevel};

use crate::steps::Pace;
use crate::survey::{Machines, Survey};
use crate::{changes, conflict};

const ALL_NODES: &str =
    "a recovery needs all nodes of the file, because any of them might have acknowledged writes";

impl Machines {
    /// Continues each partition without a majority from its most up-to-date replica, then adds members on the other listed nodes.
    /// The caller ensures that the nodes `lost`, which the file no longer has, never run again. Returns whether there was anything
    /// to do.
    ///
    /// # Errors
    /// If a node that might have data does not respond, or no node has data.
    pub async fn recover(&mut self, lost: &[String], pace: Pace) -> Result<bool, Error> {
        let survey = self.survey_with(pace, |_, _| true, ALL_NODES).await?;
        if let Some(advice) = self.compare_with_backup(&survey).await {
            (pace.report)(&advice);
        }
        let leaving = self.leaving(lost);
        self.converge(pace, |_: &Survey, observation: &Observation| step(observation, lost, &leaving)).await
    }

    /// What the user must know if the backup can have writes that the survivors lack. A recovery leaves them in the backup.
    async fn compare_with_backup(&mut self, survey: &Survey) -> Option<String> {
        let survivor = |it: &Observation| Some(most_up_to_date(it).filter(|_| it.leader().is_none())?.1.last);
        let ends: Vec<_> = survey.partitions.iter().map(survivor).collect();
        let id = self.backup_id.clone().filter(|_| ends.iter().any(Option::is_some))?;
        let plan = match self.end_of_backup(&id).await {
            Ok(plan) => plan,
            Err(error) => {
                return Some(format!(
                    "warning: cannot check whether the backup is newer: {}",
                    error.message()
                ));
            }
        };
        let is_newer =
            plan.cuts.iter().zip(ends).any(|(cut, end)| end.is_some_and(|end| end.get() < cut.log_index));
        is_newer.then(|| {
            format!(
                "warning: the backup \"{id}\" is newer than the surviving nodes: to get its later writes, keep the clients \
                 stopped, and restore it into a new group with time: \"{}\"",
                format_time(plan.time_ms)
            )
        })
    }
}

fn step(observation: &Observation, lost: &[String], leaving: &[String]) -> Result<Step, Error> {
    let (None, Some((_, survivor))) = (observation.leader(), most_up_to_date(observation)) else {
        return changes::step(observation, leaving, Some(FeatureLevel::FIRST));
    };
    let is_lost = |node: &Node| !node.desired && lost.contains(&node.name);
    if let Some(Node { name, client_address, .. }) =
        observation.nodes.iter().find(|it| !it.desired && !leaving.contains(&it.name))
    {
        return Err(conflict(format!(
            "the member on node {name} at {client_address} might have acknowledged writes: put it into the file and start \
             it, or name it with --lost if it will never run again"
        )));
    }
    if let Some(node) =
        observation.nodes.iter().find(|node| is_lost(node) && node.replica != Replica::Unreachable)
    {
        return Err(conflict(format!(
            "node {} is not lost: it responds at {}",
            node.name, node.client_address
        )));
    }
    // The instructions of the planner are for Kubernetes.
    Ok(match plan_recovery(observation, survivor.member, is_lost) {
        Step::Act { action: Action::Recover { node, member }, .. } => {
            let reason = format!("continuing with only the data of node {node}");
            Step::Act { action: Action::Recover { node, member }, reason }
        }
        Step::Stuck { problem, .. } => Step::Stuck {
            problem,
            next: "repair it, or move its data directory away and start it again".to_owned(),
        },
        // This also follows the recovery itself, which then has been needed.
        Step::Wait(_) => Step::Wait("waiting for the election of a leader".to_owned()),
        step => step,
    })
}
