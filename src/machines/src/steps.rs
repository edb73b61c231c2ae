//! The loop of all commands that change a group: survey, plan, and carry out the steps.

use std::time::Duration;

use futures::future::join_all;
use synod_api::v1alpha1::PartitionGroupSpec;
use synod_controller::decide::limits;
use synod_controller::decide::limits::volume;
use synod_controller::decide::usage::Usage;
use synod_controller::membership::{
    BootstrapConfiguration, Observation, Step, carry_out, is_rejection, plan_up_to, with_limits,
};
use synod_controller::sets::Obstacle;
use synod_proto::types::v1::Limits as WireLimits;
use synod_types::{Error, ErrorCode, FeatureLevel, Limits, PartitionId};
use tokio::time::{Instant, sleep};

use crate::invalid;
use crate::survey::{Machines, Spread, Survey};

/// Time between two surveys while there is nothing to execute.
pub(crate) const INTERVAL: Duration = Duration::from_millis(100);

/// The time limits of a command, and where it reports its steps.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// How long to wait for a node to respond, or for a leader.
    patience: Duration,
    /// Maximum time for the whole command.
    pub(crate) limit: Duration,
    pub(crate) report: fn(&str),
}

impl Pace {
    /// Waits for `patience` while a node does not respond or there is no leader, and for `limit` in total.
    pub const fn new(patience: Duration, limit: Duration, report: fn(&str)) -> Self {
        Self { patience, limit, report }
    }
}

/// Plans the next step of a partition that already exists. It never bootstraps, whatever the nodes have lost.
pub(crate) fn plan_existing(observation: &Observation, level_max: Option<FeatureLevel>) -> Step {
    // The planner takes any configuration as proof of an earlier bootstrap. This one has no member to send it to.
    match BootstrapConfiguration::new(Vec::new(), 1, &Limits::default(), 0) {
        Ok(earlier) => plan_up_to(observation, Some(&earlier), level_max),
        Err(error) => Step::Wait(error.to_string()),
    }
}

impl Machines {
    /// Waits until all listed nodes respond that a command `needs`.
    pub(crate) async fn survey_with(
        &mut self,
        pace: Pace,
        needs: impl Fn(&Survey, &str) -> bool,
        next: &str,
    ) -> Result<Survey, Error> {
        let begin = Instant::now();
        loop {
            let survey = self.checked_survey().await?;
            let missing = survey.silent.iter().filter(|(name, _)| needs(&survey, name));
            let missing: Vec<_> = missing.map(|(_, why)| why.as_str()).collect();
            if missing.is_empty() {
                return Ok(survey);
            }
            if begin.elapsed() >= pace.patience {
                return Err(Error::new(ErrorCode::Unavailable, format!("{}: {next}", missing.join("; "))));
            }
            sleep(INTERVAL).await;
        }
    }

    /// Rejects nodes whose file describes another group.
    pub(crate) async fn checked_survey(&mut self) -> Result<Survey, Error> {
        let survey = self.survey().await?;
        match survey.hosted.iter().find(|(_, hosted)| **hosted != survey.partitions.len()) {
            None => Ok(survey),
            Some((node, hosted)) => Err(invalid(format!(
                "partitions: node {node} has {hosted} of group \"{}\", but the file has {}: use the same file for all \
                 nodes and commands",
                self.group, self.partitions
            ))),
        }
    }

    /// Executes steps until `plan` has none for any partition. Returns whether there were any.
    pub(crate) async fn converge(
        &mut self,
        pace: Pace,
        plan: impl Fn(&Survey, &Observation) -> Result<Step, Error>,
    ) -> Result<bool, Error> {
        self.converge_to_survey(pace, None, plan).await.map(|(has_acted, _)| has_acted)
    }

    /// As [`Self::converge`], and also sets the limits of a spec.
    pub(crate) async fn converge_with_limits(
        &mut self,
        pace: Pace,
        spec: &PartitionGroupSpec,
        plan: impl Fn(&Survey, &Observation) -> Result<Step, Error>,
    ) -> Result<bool, Error> {
        self.converge_to_survey(pace, Some(spec), plan).await.map(|(has_acted, _)| has_acted)
    }

    /// As [`Self::converge`], and also returns the last survey.
    pub(crate) async fn converge_to_survey(
        &mut self,
        pace: Pace,
        limits_of: Option<&PartitionGroupSpec>,
        plan: impl Fn(&Survey, &Observation) -> Result<Step, Error>,
    ) -> Result<(bool, Survey), Error> {
        let (begin, mut has_acted) = (Instant::now(), false);
        let (mut last_progress, mut reported) = (begin, vec![String::new(); self.partitions as usize]);
        loop {
            let survey = self.checked_survey().await?;
            let mut steps = Vec::new();
            let mut is_blocked = false;
            for (id, (observation, usage)) in survey.partitions.iter().zip(&survey.usages).enumerate() {
                let mut step = plan(&survey, observation)?;
                let placement = survey.layout.as_ref().and_then(|layout| layout.placements.get(id));
                if let Some(placement) = placement {
                    step = placement.adapt(step, observation);
                    if step == Step::Nothing && matches!(self.spread, Spread::Sets { starts_moves: true, .. })
                    {
                        is_blocked |= matches!(
                            placement.obstacle,
                            Some(Obstacle::Blocked(_) | Obstacle::Crowded(_) | Obstacle::NoSpace(_))
                        );
                        let activity =
                            placement.activity(&step).or_else(|| survey.layout.as_ref()?.refusal.clone());
                        step = activity.map_or(step, Step::Wait);
                    }
                }
                if let Some(spec) = limits_of {
                    let target = target_limits(spec, observation, usage, placement.is_some());
                    step = with_limits(step, observation, &target);
                }
                steps.push(step);
            }
            let Some(pending) = (0..).zip(&steps).find_map(|(id, step)| message(id, step)) else {
                if let Some(warning) = survey.partitions.iter().find_map(|it| self.zones.warning(it)) {
                    (pace.report)(&format!("warning: {warning}"));
                }
                return Ok((has_acted, survey));
            };
            check_space(&survey, &steps)?;
            for ((id, step), last) in (0..).zip(&steps).zip(&mut reported) {
                if let Some(message) = message(id, step).filter(|message| message != last) {
                    (pace.report)(&message);
                    *last = message;
                }
            }
            has_acted |= steps.iter().any(|step| matches!(step, Step::Act { .. }));
            let (has_succeeded, error) = self.execute(&steps).await?;
            let is_catching_up = survey.partitions.iter().zip(&steps).all(|(observation, step)| {
                observation.leader().is_some() && !matches!(step, Step::Stuck { .. })
            });
            let is_refused = survey.layout.as_ref().is_some_and(|layout| layout.refusal.is_some());
            if has_succeeded || (is_catching_up && !is_blocked && !is_refused) {
                last_progress = Instant::now();
            }
            if last_progress.elapsed() >= pace.patience || begin.elapsed() >= pace.limit {
                let causes = [pending].into_iter().chain(error).chain(survey.silent.into_values());
                let message = causes.collect::<Vec<_>>().join("; ");
                let code = ErrorCode::Unavailable;
                return Err(if has_acted {
                    Error::ambiguous(code, message)
                } else {
                    Error::new(code, message)
                });
            }
            if !has_succeeded {
                sleep(INTERVAL).await;
            }
        }
    }

    /// Returns whether an action has succeeded, and the error of one that can be tried again.
    async fn execute(&self, steps: &[Step]) -> Result<(bool, Option<String>), Error> {
        let actions = (0..).zip(steps).filter_map(|(id, step)| match step {
            Step::Act { action, .. } => Some(async move {
                let done = carry_out(action, &self.group, PartitionId(id), &self.nodes).await;
                done.map_err(|error| error.context(format!("partition {id}")))
            }),
            _ => None,
        });
        let (mut has_succeeded, mut failure) = (false, None);
        for outcome in join_all(actions).await {
            match outcome {
                Ok(()) => has_succeeded = true,
                Err(error) if is_rejection(&error) => return Err(error),
                Err(error) => failure = Some(error.message().to_owned()),
            }
        }
        Ok((has_succeeded, failure))
    }
}

fn target_limits(
    spec: &PartitionGroupSpec,
    observation: &Observation,
    usage: &Usage,
    is_in_set: bool,
) -> WireLimits {
    // The partitions of a set share its disk, whatever their limits are.
    let volumes = if is_in_set { Vec::new() } else { volume::shared(spec, observation, usage) };
    volume::target(spec, limits::of(spec, observation, &[]), (observation, usage), &volumes)
}

/// Fails if a partition does not fit its target, and no other step can make room.
fn check_space(survey: &Survey, steps: &[Step]) -> Result<(), Error> {
    let placements = || survey.layout.iter().flat_map(|layout| &layout.placements);
    if placements().any(|it| it.is_moving()) || steps.iter().any(|step| matches!(step, Step::Act { .. })) {
        return Ok(());
    }
    placements().enumerate().try_for_each(|(id, placement)| match &placement.obstacle {
        Some(Obstacle::NoSpace(why)) => Err(invalid(format!("sets: cannot move partition {id}: {why}"))),
        _ => Ok(()),
    })
}

/// What a partition does or waits for. `None` if it is done.
pub(crate) fn message(partition: u32, step: &Step) -> Option<String> {
    let text = match step {
        Step::Nothing => return None,
        Step::Wait(reason) | Step::Act { reason, .. } => reason.clone(),
        Step::Stuck { problem, next } => format!("{problem}: {next}"),
        Step::Restore(progress) => progress.to_string(),
        Step::Bootstrap { .. } => "not bootstrapped".to_owned(),
    };
    Some(format!("partition {partition}: {text}"))
}
