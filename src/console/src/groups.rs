//! The list of groups, and the status of one.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use serde_json::{Value, json};
use synod_api::conditions::{self, reasons};
use synod_api::v1alpha1::{PartitionGroup, PartitionGroupStatus};
use synod_controller::service::{GroupKey, Permission, Resource, Verb};
use synod_types::{DEFAULT_NAMESPACE, Error, ErrorCode};

use crate::parameters::Parameters;
use crate::viewer::Viewer;

/// Number of groups on a page.
const PAGE: usize = 50;

/// Conditions that are a problem when they are true, and when they are false. The most severe one is first.
const PROBLEMS: [(&str, &str); 9] = [
    (conditions::QUORUM_LOST, "True"),
    (conditions::UPGRADE_WARNING, "True"),
    (conditions::SPEC_REJECTED, "True"),
    (conditions::DEGRADED, "True"),
    (conditions::READY, "False"),
    (conditions::STATE_PRESSURE, "True"),
    (conditions::STORAGE_PRESSURE, "True"),
    (conditions::CERTIFICATES_READY, "False"),
    (conditions::BACKED_UP, "False"),
];

/// Reasons that need the attention of the user, although the backup works.
const OF_COPIES: [&str; 2] = [reasons::FORKED, reasons::LATER_WRITES];

/// Reasons that end without an action of the user.
const CHANGES: [&str; 7] = [
    reasons::APPLYING,
    reasons::BOOTSTRAPPING,
    reasons::RECOVERING,
    reasons::ROLLING,
    reasons::SCALING,
    reasons::RESTORING,
    reasons::STARTING,
];

/// How a group or condition is, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
enum Health {
    Unavailable,
    Warning,
    Changing,
    Ready,
}

/// A condition that is not as it should be.
#[derive(Serialize)]
struct Problem<'a> {
    health: Health,
    condition: &'a str,
    reason: &'a str,
}

/// The most severe problem is first.
fn problems(status: &PartitionGroupStatus) -> Vec<Problem<'_>> {
    let found = PROBLEMS.into_iter().filter_map(|(condition, bad)| {
        let found = status.conditions.iter().find(|it| it.type_ == condition);
        let reason = &found.filter(|it| it.status == bad || OF_COPIES.contains(&it.reason.as_str()))?.reason;
        let health = match condition {
            conditions::QUORUM_LOST => Health::Unavailable,
            // Most groups have this notice during an upgrade, and need no action.
            conditions::UPGRADE_WARNING if reason == reasons::ACCESS_CHANGES => return None,
            _ if CHANGES.contains(&reason.as_str()) => Health::Changing,
            _ => Health::Warning,
        };
        Some(Problem { health, condition, reason })
    });
    let mut problems: Vec<_> = found.collect();
    problems.sort_by_key(|problem| problem.health);
    problems
}

fn health(group: &PartitionGroup) -> Health {
    match group.status.as_ref().filter(|status| !status.conditions.is_empty()) {
        Some(status) => problems(status).first().map_or(Health::Ready, |problem| problem.health),
        None => Health::Changing,
    }
}

fn names(group: &PartitionGroup) -> (&str, &str) {
    let metadata = &group.metadata;
    (metadata.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE), metadata.name.as_deref().unwrap_or_default())
}

fn summary(group: &PartitionGroup) -> Value {
    let ((namespace, name), status) = (names(group), group.status.as_ref());
    json!({
        "namespace": namespace,
        "name": name,
        "protocol": group.spec.protocol.protocol,
        "partitions": group.spec.partitions,
        "replicas": group.spec.replicas,
        "health": health(group),
        "problems": status.map(problems).unwrap_or_default(),
        "readyPartitions": status.map_or(0, |status| status.ready_partitions),
        "members": status.map_or(0, |status| status.members),
        "readyMembers": status.map_or(0, |status| status.ready_members),
    })
}

/// A page of the groups whose `NAMESPACE/NAME` contains the filter. Those with problems are first.
pub(crate) async fn list(viewer: &Viewer<'_>, mut parameters: Parameters) -> Result<Value, Error> {
    let namespace = parameters.label("namespace")?.unwrap_or_default();
    let filter = parameters.text("filter").unwrap_or_default().to_lowercase();
    let offset = parameters.number("offset", 0..=u32::MAX.into())?.unwrap_or(0);
    parameters.finish()?;
    viewer.check(&Permission::new(Verb::List, Resource::PartitionGroups, &namespace)).await?;
    let groups = viewer.console.source.groups();
    let mut found = Vec::new();
    let mut counts = BTreeMap::<Health, usize>::new();
    for group in &groups {
        let (space, name) = names(group);
        if (namespace.is_empty() || space == namespace) && format!("{space}/{name}").contains(&filter) {
            let health = health(group);
            *counts.entry(health).or_default() += 1;
            found.push(((health, space, name), group));
        }
    }
    found.sort_unstable_by_key(|(order, _)| *order);
    let page = found.iter().skip(usize::try_from(offset).unwrap_or(usize::MAX)).take(PAGE);
    let page: Vec<_> = page.map(|(_, group)| summary(group)).collect();
    Ok(json!({"groups": page, "total": found.len(), "pageSize": PAGE, "counts": counts}))
}

/// A group with its whole status.
pub(crate) async fn get(viewer: &Viewer<'_>, mut parameters: Parameters) -> Result<Value, Error> {
    let key = parameters.group()?;
    parameters.finish()?;
    let group = find(viewer, &key).await?;
    let sets = group.status.as_ref().and_then(|status| status.sets.as_ref());
    Ok(json!({"summary": summary(&group), "status": group.status, "sets": sets}))
}

/// A group that the viewer can see.
pub(crate) async fn find(viewer: &Viewer<'_>, key: &GroupKey) -> Result<Arc<PartitionGroup>, Error> {
    viewer.check_group(key).await?;
    viewer.console.source.group(key).ok_or_else(|| {
        Error::new(ErrorCode::NotFound, format!("group \"{}\" not found in namespace \"{}\"", key.1, key.0))
    })
}
