//! Why the spec of a group is not in effect, although its members are ready. Pure.

use synod_api::conditions::reasons;
use synod_controller::internal::sets::Obstacle;

use super::super::super::condition::PROGRESS_DEADLINE;
use super::super::generation;
use super::super::pod_problem::unschedulable;
use super::{Report, truncated};

/// What to do about a pod that must run elsewhere.
const RESCHEDULE: &str = "make room for it, then delete its pod and its volume claim";

impl Report<'_> {
    /// The reason and the message if the current generation of the spec is not applied.
    pub(super) fn unapplied(&self) -> Option<(&'static str, String)> {
        if generation::was_applied(self.group) {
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
    pub(in super::super) fn no_room_for_spares(&self) -> Option<String> {
        self.objects.iter().find_map(|set| {
            let spares = set.spares.as_ref().filter(|spares| !spares.are_used)?;
            let mut pods = set.replicas.iter().skip(self.group.spec.replicas as usize);
            // The warning of a pod that exists is about its claim, and so is that of a missing claim.
            if pods.clone().any(|it| it.warning.is_some() && (it.pod.is_some() || it.claim.is_none())) {
                return None;
            }
            let crowding = spares.crowding.as_ref().map(|crowding| format!("{crowding}: {RESCHEDULE}"));
            crowding.or_else(|| {
                pods.find_map(|it| {
                    it.warning.clone().or_else(|| unschedulable(it.pod.as_deref()?).map(str::to_owned))
                })
            })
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
