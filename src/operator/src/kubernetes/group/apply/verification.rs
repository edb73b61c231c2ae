//! Scheduled verifications of a backup. Each is a Job, so it does not take the memory of a replica.
//!
//! The last Job stays, with its log, until the next one is due. So it is all the state of the schedule.

use std::fmt::Debug;
use std::time::Duration;

use k8s_openapi::api::batch::v1::{Job, JobCondition};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::{Api, ResourceExt as _};
use synod_api::names;
use synod_api::v1alpha1::PartitionGroup;
use synod_controller::decide::verification;

use super::build;
use crate::kubernetes::apply::api_message;
use crate::kubernetes::find::Find as _;
use crate::kubernetes::group::observe::lookup::belongs_to;
use crate::kubernetes::group::{Context, Scope, owner};

/// Annotation of a Job with the generation of its group. After a change of the spec, a Job that cannot start is replaced.
const GENERATION: &str = "synod.dev/generation";

/// How long the pod of a Job can take to start.
const START_SECONDS_MAX: i64 = 300;

/// A Job that has ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) started: Timestamp,
    pub(crate) problem: Option<String>,
}

/// Starts a verification if one is due and `can_start`. Returns the outcome of the last Job, or why there can be no Job.
pub(crate) async fn schedule(
    context: &Context,
    scope: &Scope,
    group: &PartitionGroup,
    can_start: bool,
    now: Timestamp,
) -> Result<Option<Outcome>, String> {
    let Some(backup) = &group.spec.backup else { return Ok(None) };
    let Some(interval) = backup.verify_interval() else { return Ok(None) };
    let name = names::verification_job(&scope.name);
    let failed = |error: kube::Error| format!("cannot run the Job \"{name}\": {}", api_message(&error));
    let api: Api<Job> = Api::namespaced(context.client.clone(), &scope.namespace);
    let (last, generation) =
        (api.find(&name).await.map_err(failed)?, group.metadata.generation.unwrap_or(0).to_string());
    let mut is_outdated = false;
    if let Some(job) = last.as_ref().filter(|job| belongs_to(*job, &scope.uid))
        && let Some(obstacle) = obstacle(context, scope, job, now).await
    {
        is_outdated = can_start && job.annotations().get(GENERATION) != Some(&generation);
        if !is_outdated {
            return Err(format!("the Job \"{name}\" cannot start: {obstacle}"));
        }
    }
    let written = match last {
        None if can_start => {
            let ranges = &context.cache.limit_ranges;
            let ranges = ranges.state_filter(|it| it.metadata.namespace == group.metadata.namespace);
            let spec = build::with_default_requests(&group.spec, &ranges);
            let spec = build::with_operator_defaults(spec, &context.image, &context.cluster);
            let mut job = build::verification_job(scope, &spec, backup, &context.image);
            job.metadata.owner_references = Some(vec![owner(group)]);
            job.annotations_mut().insert(GENERATION.to_owned(), generation);
            api.create(&PostParams::default(), &job).await.map(|_| None)
        }
        None => Ok(None),
        Some(job)
            if belongs_to(&job, &scope.uid) && !(is_outdated || can_start && is_due(&job, interval, now)) =>
        {
            Ok(outcome(&job))
        }
        // Also that of an earlier group with this name.
        Some(job) if job.labels().get(synod_api::labels::GROUP) == Some(&scope.name) => {
            let preconditions = Some(Preconditions { uid: job.uid(), resource_version: None });
            let deleted =
                api.delete(&name, &DeleteParams { preconditions, ..DeleteParams::background() }).await;
            deleted.map(|_| outcome(&job).filter(|_| belongs_to(&job, &scope.uid)))
        }
        Some(_) => return Err(format!("the Job \"{name}\" does not belong to this group: delete it")),
    };
    match written {
        // Another operator was faster.
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(None),
        written => written.map_err(failed),
    }
}

/// Why a Job has not started its first pod. Kubernetes reports a denial only in an event, and keeps trying.
async fn obstacle(context: &Context, scope: &Scope, job: &Job, now: Timestamp) -> Option<String> {
    let (status, name) = (job.status.clone().unwrap_or_default(), job.name_any());
    let has_ended_pod = status.uncounted_terminated_pods.is_some_and(|it| it != Default::default());
    if end(job).is_some()
        || has_ended_pod
        || [status.ready, status.succeeded, status.failed].iter().any(|it| *it > Some(0))
    {
        return None;
    }
    if status.active.unwrap_or(0) == 0 {
        return context.events.warning_of_job(&context.client, &scope.namespace, &name).await;
    }
    let is_late = now.as_second() - job.creation_timestamp()?.0.as_second() > START_SECONDS_MAX;
    is_late.then(|| {
        format!(
            "its pod does not run: see `kubectl -n {} describe pods --selector job-name={name}`",
            scope.namespace
        )
    })
}

fn end(job: &Job) -> Option<&JobCondition> {
    let mut conditions = job.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|it| it.status == "True" && matches!(it.type_.as_str(), "Complete" | "Failed"))
}

fn outcome(job: &Job) -> Option<Outcome> {
    let end = end(job)?;
    let problem = (end.type_ == "Failed").then(|| {
        let cause = end.message.as_deref().unwrap_or("no message");
        format!("the Job has failed ({cause}): see kubectl logs job/{}", job.name_any())
    });
    Some(Outcome { started: job.creation_timestamp()?.0, problem })
}

/// Whether the next verification is due.
fn is_due(job: &Job, interval: Duration, now: Timestamp) -> bool {
    outcome(job).is_some_and(|Outcome { started, problem }| {
        let age = Duration::try_from(now.duration_since(started));
        age.is_ok_and(|age| verification::is_due(interval, age, problem.is_some()))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn next_job_is_due_after_the_interval_or_an_hour_after_a_failure() {
        let is_due_after = |type_: &str, hours: i64| {
            let job = json!({
                "metadata": {"name": "a", "creationTimestamp": "1970-01-01T00:00:00Z"},
                "status": {"conditions": [{"type": type_, "status": "True"}]},
            });
            let now = Timestamp::from_second(hours * 3_600).unwrap();
            is_due(&serde_json::from_value(job).unwrap(), Duration::from_secs(86_400), now)
        };
        assert_eq!([23, 24].map(|hours| is_due_after("Complete", hours)), [false, true]);
        assert_eq!([0, 1].map(|hours| is_due_after("Failed", hours)), [false, true]);
        assert!(!is_due_after("Suspended", 99), "it has not ended");
    }
}
