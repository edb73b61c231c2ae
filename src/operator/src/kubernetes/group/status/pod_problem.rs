//! Describes why a pod is not running, from the state of its Kubernetes objects. Pure.

use std::time::Duration;

use k8s_openapi::api::core::v1::ContainerStatus;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use synod_controller::message::{BYTES_MAX, join_names, truncated};

use crate::kubernetes::group::CONTAINER;
use crate::kubernetes::group::node_set::ReplicaObjects;
use crate::kubernetes::group::observe::warning::{Cause, Warning};
use crate::kubernetes::pod::Pod;

/// A pod is stuck if it still exists this long after the end of its grace period.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// How long a lack of memory explains why a container that has started again is not ready.
const KILLED_WITHIN_SECONDS: i64 = 600;

/// The problem of a pod, with the fix. `None` if no problem is known. `replace` is the command that replaces the member,
/// if the partition can do without its data.
pub(crate) fn pod_problem(replica: &ReplicaObjects, replace: Option<&str>, now: Timestamp) -> Option<String> {
    if let Some(claim) = replica.claim_in("Lost") {
        let fix = match replace {
            Some(command) => format!("to replace the member, run {command}"),
            None => "the partition might need its data, so create its PersistentVolume again".to_owned(),
        };
        return Some(format!("the volume of {} is lost: {fix}", claim.name_any()));
    }
    if let Some((lost, claim)) = replica.lost_node.as_ref().zip(replica.claim.as_deref()) {
        let fix = match replace {
            Some(_) if replica.gives_up_volume => "the operator replaces the member".to_owned(),
            Some(command) => {
                format!("to replace the member, run {command}, or set spec.storage.whenNodeLost to Delete")
            }
            None if lost.is_rebuilt => {
                "the partition might need its data, so put the volume back on that node".to_owned()
            }
            None => "the partition might need its data, so add that node again".to_owned(),
        };
        return Some(format!("the volume of {} is on {lost}: {fix}", claim.name_any()));
    }
    let warning = || Some(with_remedy(replica.warning.as_ref()?, replace));
    let Some(pod) = replica.pod.as_deref() else { return warning() };
    let problem = deleted_claim(replica, pod, replace).or_else(|| unresponsive_node(pod, now));
    problem.or_else(|| containers(pod, now)).or_else(warning).or_else(|| scheduling(replica, pod))
}

fn with_remedy(Warning { cause, message, .. }: &Warning, replace: Option<&str>) -> String {
    let remedy = match (cause, replace) {
        (Cause::Quota, _) => "raise the quota, or free a part of it",
        (Cause::Denied, _) => "change the spec, or the quota or policy that denies it",
        (Cause::Provisioning, _) => "check spec.storage.storageClassName, and the provisioner of that class",
        (Cause::VolumeMissing | Cause::VolumeUnavailable, Some(command)) => {
            &format!("if the volume does not return, replace the member with {command}")
        }
        (Cause::VolumeMissing | Cause::VolumeUnavailable, None) => {
            "the partition might need its data, so make the volume available again"
        }
        (Cause::EtcdSecret, _) => "check spec.etcd.tlsSecretName",
        (Cause::Mount, _) => "create or repair the Secret or volume",
        (Cause::Sandbox, _) => "check the container runtime and the network plugin of its Kubernetes node",
        (Cause::NoRoom | Cause::Spread | Cause::Other, _) => return message.clone(),
    };
    // The remedy must survive the limit of a condition's message.
    format!("{}: {remedy}", truncated(message, BYTES_MAX / 2))
}

/// A volume claim that was deleted, but still exists because its pod does.
pub(crate) fn deleted_claim(replica: &ReplicaObjects, pod: &Pod, replace: Option<&str>) -> Option<String> {
    let claim = replica.claim.as_ref().filter(|claim| claim.metadata.deletion_timestamp.is_some())?;
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let fix = match replace {
        Some(command) => format!("to replace the member, run {command}"),
        None => "the partition might need this data, so keep the pod, and set the reclaim policy of the volume to Retain; \
                 before the member can be replaced, start the other replicas, or raise spec.replicas"
            .to_owned(),
    };
    Some(format!(
        "{} was deleted, and its data is removed together with pod {}: {fix}",
        claim.name_any(),
        pod.name_any()
    ))
}

/// A pod whose Kubernetes node is not responding, or that does not terminate in time. Only the user can know whether
/// the node is powered off. If it is not, the old pod might still write to the volume.
fn unresponsive_node(pod: &Pod, now: Timestamp) -> Option<String> {
    let node = pod.spec.node_name.as_deref()?;
    let name = pod.name_any();
    let is_overdue = is_overdue(pod, now);
    if let Some(problem) = kept_by_finalizers(pod).filter(|_| is_overdue) {
        return Some(problem);
    }
    let problem = match (is_overdue, is_node_silent(pod)) {
        (true, true) => {
            format!("pod {name} cannot terminate, because Kubernetes node {node} is not responding")
        }
        (true, false) => format!("pod {name} did not terminate in time on Kubernetes node {node}"),
        (false, true) => format!("pod {name} is on Kubernetes node {node}, which is not responding"),
        (false, false) => return None,
    };
    Some(format!(
        "{problem}: it recovers when the node is back; only if the node is powered off (two pods must never write to \
         one volume), run `kubectl taint nodes {node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` or \
         `kubectl -n {namespace} delete pod/{name} --grace-period=0 --force`",
        namespace = pod.namespace().unwrap_or_default()
    ))
}

fn is_overdue(pod: &Pod, now: Timestamp) -> bool {
    let deadline = pod.metadata.deletion_timestamp.as_ref().map(|deadline| deadline.0.as_second());
    let over = deadline.and_then(|deadline| u64::try_from(now.as_second() - deadline).ok());
    over.is_some_and(|over| Duration::from_secs(over) >= STUCK_AFTER)
}

/// Whether the kubelet of a pod has stopped reporting. Kubernetes then sets only the `Ready` condition to false and
/// leaves `ContainersReady` as it was. A working kubelet reports equal values, except for pods with readiness gates.
fn is_node_silent(pod: &Pod) -> bool {
    let Some(status) = &pod.status else { return false };
    let is = |type_: &str, value: &str| {
        let mut conditions = status.conditions.iter().flatten();
        conditions.any(|condition| condition.type_ == type_ && condition.status == value)
    };
    let is_overridden =
        is("Ready", "False") && is("ContainersReady", "True") && pod.spec.readiness_gates.is_empty();
    is_overridden || status.reason.as_deref() == Some("NodeLost")
}

/// A pod whose containers have terminated and that still exists because of finalizers.
fn kept_by_finalizers(pod: &Pod) -> Option<String> {
    let finalizers = pod.metadata.finalizers.as_ref().filter(|finalizers| !finalizers.is_empty())?;
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    let has_terminated =
        |status: &ContainerStatus| status.state.as_ref().is_some_and(|state| state.terminated.is_some());
    statuses.iter().all(has_terminated).then(|| {
        format!(
            "pod {} has terminated, but these finalizers keep it: {}",
            pod.name_any(),
            join_names(finalizers)
        )
    })
}

/// The problem of the Synod container, or else of a container that admission has added.
fn containers(pod: &Pod, now: Timestamp) -> Option<String> {
    let status = pod.status.as_ref()?;
    let all = status.container_statuses.iter().chain(&status.init_container_statuses).flatten();
    let problems = all.filter_map(|status| Some((&status.name, container(status, now)?)));
    let (name, problem) = problems.min_by_key(|(name, _)| *name != CONTAINER)?;
    let which = if name == CONTAINER { String::new() } else { format!(", container {name}") };
    Some(format!("pod {}{which}: {problem}", pod.name_any()))
}

fn container(status: &ContainerStatus, now: Timestamp) -> Option<String> {
    let ContainerStatus { name, state, last_state, ready, .. } = status;
    let state = state.as_ref()?;
    let last = state.terminated.as_ref().or_else(|| last_state.as_ref()?.terminated.as_ref());
    if let Some(last) = last.filter(|last| !ready && last.reason.as_deref() == Some("OOMKilled")) {
        let age = last.finished_at.as_ref().map_or(0, |at| now.as_second() - at.0.as_second());
        if age < KILLED_WITHIN_SECONDS {
            let limit =
                if name == CONTAINER { "spec.pod.resources.limits.memory" } else { "its memory limit" };
            return Some(format!("OOMKilled, because it ran out of memory: raise {limit}"));
        }
    }
    let waiting = state.waiting.as_ref()?;
    let reason =
        waiting.reason.as_deref().filter(|it| !["ContainerCreating", "PodInitializing"].contains(it))?;
    let exit = last.map(|last| format!(" (last exit code {})", last.exit_code)).unwrap_or_default();
    let message = waiting.message.as_deref().map(|message| format!(": {message}")).unwrap_or_default();
    Some(format!("{reason}{exit}{message}"))
}

fn scheduling(replica: &ReplicaObjects, pod: &Pod) -> Option<String> {
    let Warning { cause, message, .. } = replica.unschedulable.as_ref()?;
    let fix = match replica.claim_in("Bound") {
        Some(_) if *cause == Cause::Spread => {
            " To let it start where its volume is, use ScheduleAnyway in spec.pod.topologySpreadConstraints"
        }
        None if *cause == Cause::Spread => {
            " Make room on another Kubernetes node, or let replicas share one with ScheduleAnyway in spec.pod.topologySpreadConstraints"
        }
        _ => "",
    };
    Some(format!("pod {} cannot be scheduled: {message}{fix}", pod.name_any()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use k8s_openapi::api::core::v1::PersistentVolumeClaim;
    use serde_json::{Value, json};

    use super::*;

    /// The current time.
    const NOW: i64 = 1_000;

    fn problem_of(pod: Value, claim: Value) -> Option<String> {
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
        let replica = ReplicaObjects {
            ordinal: 0,
            unschedulable: Warning::of_scheduler(&pod),
            pod: Some(Arc::new(pod)),
            claim: Some(Arc::new(claim)),
            desired: true,
            ..Default::default()
        };
        pod_problem(&replica, Some("`COMMAND`"), Timestamp::from_second(NOW).unwrap())
    }

    fn waiting(reason: &str, exit_code: Option<i32>) -> Value {
        let last_state = exit_code.map(|code| json!({"terminated": {"exitCode": code}})).unwrap_or(json!({}));
        let status = json!({
            "name": "synod", "image": "", "imageID": "", "ready": false, "restartCount": 1,
            "state": {"waiting": {"reason": reason, "message": "try again"}}, "lastState": last_state,
        });
        json!({"metadata": {"name": "p"}, "status": {"containerStatuses": [status]}})
    }

    fn deleted(ago: i64) -> Value {
        let mut pod = on_node(&[]);
        pod["metadata"]["deletionTimestamp"] = json!(Timestamp::from_second(NOW - ago).unwrap().to_string());
        pod
    }

    /// A pod on node `m` with these conditions.
    fn on_node(conditions: &[(&str, &str)]) -> Value {
        let conditions = conditions.iter().map(|(type_, status)| json!({"type": type_, "status": status}));
        let conditions: Vec<_> = conditions.collect();
        json!({
            "metadata": {"name": "p", "namespace": "n"},
            "spec": {"nodeName": "m", "containers": []},
            "status": {"conditions": conditions},
        })
    }

    /// The conditions of a pod whose kubelet has stopped reporting.
    const SILENT: [(&str, &str); 2] = [("Ready", "False"), ("ContainersReady", "True")];

    #[test]
    fn pod_problem_describes_an_unresponsive_node_with_the_fix() {
        let is_on = "pod p is on Kubernetes node m, which is not responding: ";
        let with = |mut pod: Value, part: &str, field: &str, value: Value| {
            pod[part][field] = value;
            pod
        };
        let deadline = deleted(31)["metadata"]["deletionTimestamp"].clone();
        let overdue = |pod| with(pod, "metadata", "deletionTimestamp", deadline.clone());
        let statuses = json!([{"name": "synod", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"terminated": {"exitCode": 0}}}]);
        let terminated = with(deleted(31), "status", "containerStatuses", statuses);
        let late = "pod p did not terminate in time on Kubernetes node m: ";
        for (pod, expected) in [
            (on_node(&SILENT), Some(is_on)),
            (on_node(&[("Ready", "False"), ("ContainersReady", "False")]), None),
            (on_node(&[("Ready", "True"), ("ContainersReady", "True")]), None),
            (with(on_node(&SILENT), "spec", "readinessGates", json!([{"conditionType": "x"}])), None),
            (with(on_node(&SILENT), "spec", "nodeName", Value::Null), None),
            (with(deleted(29), "status", "reason", json!("NodeLost")), Some(is_on)),
            (
                overdue(on_node(&SILENT)),
                Some("pod p cannot terminate, because Kubernetes node m is not responding: "),
            ),
            (deleted(31), Some(late)),
            (terminated.clone(), Some(late)),
        ] {
            let message = problem_of(pod.clone(), json!({}));
            assert_eq!(message.is_some(), expected.is_some(), "{pod}: {message:?}");
            let (Some(message), Some(expected)) = (message, expected) else { continue };
            assert!(message.starts_with(expected), "{pod}: {message}");
            assert!(message.ends_with(
                "it recovers when the node is back; only if the node is powered off (two pods must never write to \
                 one volume), run `kubectl taint nodes m node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` \
                 or `kubectl -n n delete pod/p --grace-period=0 --force`"
            ));
        }
        let kept = problem_of(with(terminated, "metadata", "finalizers", json!(["a/b"])), json!({}));
        assert_eq!(kept.as_deref(), Some("pod p has terminated, but these finalizers keep it: a/b"));
    }

    #[test]
    fn pod_problem_names_failed_sidecars_and_a_recent_lack_of_memory() {
        let mut pod = waiting("PodInitializing", None);
        assert_eq!(problem_of(pod.clone(), json!({})), None);
        let mut init = waiting("ErrImagePull", None)["status"]["containerStatuses"].clone();
        init[0]["name"] = json!("proxy");
        pod["status"]["initContainerStatuses"] = init;
        assert_eq!(problem_of(pod, json!({})).unwrap(), "pod p, container proxy: ErrImagePull: try again");

        for (ago, is_ready, is_named) in [(5, false, true), (5, true, false), (700, false, false)] {
            let mut pod = waiting("", None);
            let at = Timestamp::from_second(NOW - ago).unwrap().to_string();
            let status = &mut pod["status"]["containerStatuses"][0];
            status["lastState"] =
                json!({"terminated": {"exitCode": 137, "reason": "OOMKilled", "finishedAt": at}});
            (status["state"], status["ready"]) = (json!({"running": {}}), json!(is_ready));
            let message = problem_of(pod, json!({}));
            assert_eq!(
                message.is_some_and(|it| it.starts_with("pod p: OOMKilled")),
                is_named,
                "{ago}, {is_ready}"
            );
        }
    }

    #[test]
    fn pod_problem_prefers_events_to_the_scheduling_condition() {
        let unscheduled = json!({"metadata": {"name": "p"}, "status": {"conditions": [
            {"type": "PodScheduled", "status": "False", "message": "unbound claims"},
        ]}});
        let image = waiting("ErrImagePull", None);
        for (pod, expected) in
            [(None, "quota"), (Some(unscheduled), "quota"), (Some(image), "pod p: ErrImagePull: try again")]
        {
            let pod: Option<Pod> = pod.map(|pod| serde_json::from_value(pod).unwrap());
            let warning = Some(Warning::new("quota".to_owned()));
            let replica = ReplicaObjects {
                ordinal: 0,
                unschedulable: pod.as_ref().and_then(Warning::of_scheduler),
                pod: pod.map(Arc::new),
                claim: None,
                desired: true,
                warning,
                ..Default::default()
            };
            let message = pod_problem(&replica, None, Timestamp::from_second(NOW).unwrap());
            assert_eq!(message.as_deref(), Some(expected));
        }
    }

    #[test]
    fn pod_problem_describes_containers_scheduling_and_claims() {
        let unscheduled = json!({"metadata": {"name": "p"}, "status": {"conditions": [
            {"type": "PodScheduled", "status": "False", "message": "insufficient memory"},
        ]}});
        let lost = json!({"metadata": {"name": "data-p", "namespace": "n"}, "status": {"phase": "Lost"}});
        let deleted_claim =
            json!({"metadata": {"name": "data-p", "deletionTimestamp": "2026-01-01T00:00:00Z"}});
        let cases = [
            (waiting("ErrImagePull", None), json!({}), Some("pod p: ErrImagePull: try again")),
            (
                waiting("CrashLoopBackOff", Some(2)),
                json!({}),
                Some("pod p: CrashLoopBackOff (last exit code 2)"),
            ),
            (waiting("ContainerCreating", None), json!({}), None),
            (unscheduled, json!({}), Some("pod p cannot be scheduled: insufficient memory")),
            (
                json!({"metadata": {"name": "p"}}),
                lost,
                Some("the volume of data-p is lost: to replace the member, run `COMMAND`"),
            ),
            (
                json!({"metadata": {"name": "p"}}),
                deleted_claim.clone(),
                Some("data-p was deleted, and its data is removed together with pod p: "),
            ),
            (deleted(29), deleted_claim, None),
            (deleted(29), json!({}), None),
            (deleted(31), json!({}), Some("pod p did not terminate in time")),
            (json!({"metadata": {"name": "p"}}), json!({}), None),
        ];
        for (pod, claim, expected) in cases {
            let message = problem_of(pod, claim);
            let matches = match expected {
                Some(expected) => message.as_deref().is_some_and(|message| message.starts_with(expected)),
                None => message.is_none(),
            };
            assert!(matches, "{message:?}, expected {expected:?}");
        }
    }
}
