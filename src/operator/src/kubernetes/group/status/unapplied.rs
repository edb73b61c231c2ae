//! Why the spec of a group is not in effect, although its members are ready. Pure.

use synod_api::conditions::reasons;
use synod_controller::sets::Obstacle;

use super::{Report, generation, truncated};
use crate::kubernetes::condition::PROGRESS_DEADLINE;
use crate::kubernetes::group::obstacle::ObstacleKind;
use crate::kubernetes::group::plan::spares::{self, RESCHEDULE};
use crate::kubernetes::group::plan::storage_class;

impl Report<'_> {
    /// Release `6506583c` reports a generation as applied while its volumes still change their class, and earlier
    /// operators ignore `spec.hibernated`.
    pub(crate) fn was_applied(&self) -> bool {
        generation::was_applied(self.group)
            && spares::count(self.group, &self.sets).is_none()
            && self.group.spec.hibernated == self.is_hibernated
    }

    /// The reason and the message if the current generation of the spec is not applied.
    pub(crate) fn unapplied(&self) -> Option<(&'static str, String)> {
        if self.was_applied() {
            return None;
        }
        let of_kind = |kind| self.obstacles.get(kind);
        let obstacle = of_kind(ObstacleKind::InvalidSpec)
            .or_else(|| self.layout.as_ref()?.refusal.as_deref())
            .or_else(|| of_kind(ObstacleKind::WriteFailed))
            .or_else(|| of_kind(ObstacleKind::VolumeNotExpanded));
        let (reason, message) = match (obstacle, of_kind(ObstacleKind::Pending)) {
            (Some(obstacle), _) => (reasons::NOT_APPLIED, obstacle.to_owned()),
            (None, None) => return None,
            (None, Some(pending)) if self.group.spec.paused => {
                (reasons::NOT_APPLIED, format!("{pending}: set spec.paused to false"))
            }
            (None, Some(pending)) if self.is_hibernated => (reasons::HIBERNATING, pending.to_owned()),
            _ if let Some(problem) = storage_class::unknown(&self.sets)
                && spares::lack_of_room(self).is_some() =>
            {
                (reasons::UNKNOWN_STORAGE_CLASS, format!("no volume is replaced, because {problem}"))
            }
            _ if let Some(cause) = spares::lack_of_room(self) => (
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
            (None, Some(pending)) if self.group.spec.hibernated => (reasons::HIBERNATING, pending.to_owned()),
            (None, Some(pending)) => (reasons::APPLYING, pending.to_owned()),
        };
        Some((reason, truncated(&message)))
    }

    /// Why a partition does not move to the volumes of its new set.
    fn lack_of_space(&self) -> Option<String> {
        self.layout.as_ref()?.placements.iter().enumerate().find_map(|(id, placement)| {
            match &placement.obstacle {
                Some(Obstacle::NoSpace(why)) => Some(format!("cannot move partition {id}: {why}")),
                _ => None,
            }
        })
    }

    /// Why members do not move to pods that would tolerate fewer failures.
    fn crowding(&self) -> Option<&String> {
        let mut placements = self.layout.as_ref().into_iter().flat_map(|layout| &layout.placements);
        let of_move = placements.find_map(|placement| match &placement.obstacle {
            Some(Obstacle::Crowded(crowding)) => Some(crowding),
            _ => None,
        });
        of_move.or_else(|| self.sets.iter().find_map(|set| set.spares.as_ref()?.crowding.as_ref()))
    }
}
