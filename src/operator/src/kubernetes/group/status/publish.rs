//! Publishes the status of a group and its events.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::runtime::events::{Event, EventType};
use kube::{Api, Resource as _, ResourceExt as _};
use serde_json::json;
use synod_api::conditions::{self, reasons};
use synod_api::names;
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupStatus};
use synod_controller::membership::Step;

use super::{Report, Surroundings, backup, verdict};
use crate::kubernetes::backoff::jittered;
use crate::kubernetes::condition::find;
use crate::kubernetes::group::state::GroupState;
use crate::kubernetes::group::{AFTER_STEP, Context, GroupError, SETTLED, UNSETTLED, status};

impl GroupState<'_> {
    /// Writes the status, and returns the delay until the next reconciliation.
    pub(crate) async fn publish(&self, context: &Context, has_acted: bool) -> Result<Duration, GroupError> {
        let surroundings = Surroundings::of(&context.cache, &self.scope);
        let report = &Report { state: self, surroundings, now: Timestamp::now() };
        let mut status = backup::status(context, report).await;
        status.canary.clone_from(&self.canary);
        verdict::add(report, &mut status);
        let is_settled = status.sets.as_ref().is_none_or(|sets| sets.moving == 0)
            && find(&status.conditions, conditions::RECONCILING).is_none_or(|it| it.status != "True")
            && self.partitions.iter().all(|partition| partition.step == Step::Nothing)
            && self.sets.iter().all(|set| set.rollout.is_idle());
        Ok(match write_status(context, self.group, status).await? {
            true if has_acted => AFTER_STEP,
            true if is_settled => jittered(SETTLED),
            // Also after a conflict: a change that does not affect the spec triggers no reconciliation.
            _ => jittered(UNSETTLED),
        })
    }
}

/// Writes the status if it has changed, and publishes an event for each changed condition. Returns false, without
/// writing, if the group was changed or deleted since it was read.
async fn write_status(
    context: &Context,
    group: &PartitionGroup,
    mut status: PartitionGroupStatus,
) -> Result<bool, GroupError> {
    if group.status.as_ref() == Some(&status) {
        return Ok(true);
    }
    // Only `registers` writes this field.
    status.configurations.clear();
    let changed = status::changed_conditions(group.status.as_ref(), &status);

    match apply(context, group, &status).await {
        Ok(_) => {}
        Err(kube::Error::Api(response)) if matches!(response.code, 404 | 409) => return Ok(false),
        Err(error) => return Err(GroupError::Status(error)),
    }
    let recovered = status::recoveries(group.status.as_ref(), &status);
    let recovered = recovered.into_iter().map(|(partition, survivor)| Event {
        type_: EventType::Warning,
        reason: "Recovered".to_owned(),
        note: Some(format!(
            "partition {partition} was recovered from member {survivor}, as requested in spec.recovery: writes that \
             this member did not have are lost"
        )),
        action: "Recover".to_owned(),
        secondary: None,
    });
    // `Reconciling` repeats `Ready`.
    for event in
        changed.into_iter().filter(|it| it.type_ != conditions::RECONCILING).map(event_of).chain(recovered)
    {
        // Events are best effort.
        if let Err(error) = context.recorder.publish(&event, &group.object_ref(&())).await {
            tracing::debug!(%error, "cannot publish event");
        }
    }
    Ok(true)
}

async fn apply(
    context: &Context,
    group: &PartitionGroup,
    status: &PartitionGroupStatus,
) -> Result<PartitionGroup, kube::Error> {
    let api: Api<PartitionGroup> =
        Api::namespaced(context.client.clone(), &group.namespace().unwrap_or_default());
    // With the version that was read, so that a status from old data does not replace a newer one.
    let patch = json!({
        "apiVersion": synod_api::API_VERSION,
        "kind": PartitionGroup::kind(&()),
        "metadata": {"resourceVersion": group.resource_version()},
        "status": status,
    });
    let parameters = PatchParams::apply(names::PARTITION_GROUP_FIELD_MANAGER).force();
    api.patch_status(&group.name_any(), &parameters, &Patch::Apply(&patch)).await
}

/// The event for a changed condition.
fn event_of(condition: Condition) -> Event {
    let should_be_true = matches!(
        condition.type_.as_str(),
        conditions::READY
            | conditions::CERTIFICATES_READY
            | conditions::ACCESS_CONTROLLED
            | conditions::BACKED_UP
            | conditions::REVOCATIONS_APPLIED
    );
    let is_problem = should_be_true != (condition.status == "True")
        || [reasons::EARLIER_BACKUP, reasons::FORKED, reasons::LATER_WRITES]
            .contains(&condition.reason.as_str());
    let is_neutral = matches!(
        condition.type_.as_str(),
        conditions::PROGRESSING | conditions::PAUSED | conditions::HIBERNATED
    ) || matches!(
        condition.reason.as_str(),
        reasons::APPLYING
            | reasons::HIBERNATING
            | reasons::RESUMING
            | reasons::MOVING
            | reasons::RESTORING
            | reasons::STARTING
    );
    Event {
        type_: if is_problem && !is_neutral { EventType::Warning } else { EventType::Normal },
        reason: condition.reason,
        note: Some(status::truncated(&format!(
            "{} is {}: {}",
            condition.type_, condition.status, condition.message
        ))),
        // Kubernetes merges events that differ only in their note, so the action must differ between conditions.
        action: format!("Update{}", condition.type_),
        secondary: None,
    }
}
