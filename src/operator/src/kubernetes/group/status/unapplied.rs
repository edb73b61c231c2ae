//! Why the spec of a group is not in effect, although its members are ready. Pure.

use synod_api::conditions::reasons;
use synod_controller::internal::sets::Obstacle;

use super::pod_problem::unschedulable;
use super::{Report, generation, truncated};
use crate::kubernetes::condition::PROGRESS_DEADLINE;
use crate::kubernetes::group::plan::spares;

/// What to do about a pod that must run elsewhere.
const RESCHEDULE: &str = "make room for it, then delete its pod and its volume claim";

/// Whether a message of the scheduler or of a quota says that a pod would fit in the place of another one. After any other
/// failure, a member that gave up its volume would not return.
fn lacks_room(message: &str) -> bool {
    let says = |causes: &[&str]| causes.iter().any(|cause| message.contains(cause));
    says(&[
        "exceeded quota",
        " Insufficient ",
        "Too many pods",
        "max volume count",
        "anti-affinity",
        "topology spread",
    ]) && !says(&[
        ".storageclass.storage.k8s.io/",
        "persistent volumes to bind",
        "enough free storage",
        "to provision",
        "denied",
    ])
}

impl Report<'_> {
    /// Release `6506583c` reports a generation as applied while its volumes still change their class.
    pub(crate) fn was_applied(&self) -> bool {
        generation::was_applied(self.group) && spares::count(self.group, self.objects).is_none()
    }

    /// The reason and the message if the current generation of the spec is not applied.
    pub(crate) fn unapplied(&self) -> Option<(&'static str, String)> {
        if self.was_applied() {
            return None;
        }
        let refusal = self.layout.map_or(&None, |layout| &layout.refusal);
        let obstacle =
            [&self.rejected, refusal, &self.write_error, &self.volume_problem].into_iter().flatten().next();
        let (reason, message) = match (obstacle, &self.pending) {
            (Some(obstacle), _) => (reasons::NOT_APPLIED, obstacle.clone()),
            (None, None) => return None,
            (None, Some(pending)) if self.group.spec.paused => {
                (reasons::NOT_APPLIED, format!("{pending}: set spec.paused to false"))
            }
            _ if let Some(cause) = self.no_room_for_spares() => (
                reasons::NO_ROOM,
                format!(
                    "make room for {} spare pods, or after {PROGRESS_DEADLINE:#} the volumes change their class without them, \
                     which lowers the fault tolerance meanwhile: {cause}",
                    self.group.spec.replicas
                ),
            ),
            _ if let Some(problem) = self.any_pod_problem() => (reasons::PODS_BLOCKED, problem),
            _ if let Some(crowding) = self.crowding() => {
                (reasons::NO_ROOM, format!("{crowding}: {RESCHEDULE}"))
            }
            _ if let Some(problem) = self.lack_of_space() => (reasons::NO_ROOM, problem),
            (None, Some(pending)) => (reasons::APPLYING, pending.clone()),
        };
        Some((reason, truncated(&message)))
    }

    /// Why the spare pods of a set cannot be used, if new claims would work without them.
    pub(crate) fn no_room_for_spares(&self) -> Option<String> {
        self.objects.iter().find_map(|set| {
            let spares = set.spares.as_ref().filter(|spares| !spares.are_used)?;
            let pods = set.replicas.iter().skip(self.group.spec.replicas as usize);
            let mut obstacles =
                pods.filter_map(|it| it.warning.as_deref().or_else(|| unschedulable(it.pod.as_deref()?)));
            if !obstacles.clone().all(lacks_room) {
                return None;
            }
            let crowding = spares.crowding.as_ref().map(|crowding| format!("{crowding}: {RESCHEDULE}"));
            crowding.or_else(|| obstacles.next().map(str::to_owned))
        })
    }

    /// Why a partition does not move to the volumes of its new set.
    fn lack_of_space(&self) -> Option<String> {
        self.layout?.placements.iter().enumerate().find_map(|(id, placement)| match &placement.obstacle {
            Some(Obstacle::NoSpace(why)) => Some(format!("cannot move partition {id}: {why}")),
            _ => None,
        })
    }

    /// Why members do not move to pods that would tolerate fewer failures.
    fn crowding(&self) -> Option<&String> {
        let mut placements = self.layout.into_iter().flat_map(|layout| &layout.placements);
        let of_move = placements.find_map(|placement| match &placement.obstacle {
            Some(Obstacle::Crowded(crowding)) => Some(crowding),
            _ => None,
        });
        of_move.or_else(|| self.objects.iter().find_map(|set| set.spares.as_ref()?.crowding.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_room_lets_members_give_up_their_volumes() {
        for (message, expected) in [
            ("0/3 nodes are available: 3 Insufficient memory.", true),
            ("0/3 nodes are available: 3 node(s) didn't match pod anti-affinity rules.", true),
            ("is forbidden: exceeded quota: team, requested: requests.storage=10Gi", true),
            (
                "is forbidden: exceeded quota: team, requested: fast.storageclass.storage.k8s.io/requests.storage=10Gi",
                false,
            ),
            ("is forbidden: ValidatingAdmissionPolicy 'team' with binding 'team' denied request", false),
            ("0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims.", false),
            (
                "0/3 nodes are available: 1 Insufficient cpu, 2 node(s) didn't find available persistent volumes to bind.",
                false,
            ),
            ("admission webhook \"policy\" denied the request: pods need anti-affinity", false),
            ("failed to provision volume: InsufficientVolumeCapacity", false),
        ] {
            assert_eq!(lacks_room(message), expected, "{message}");
        }
    }
}
