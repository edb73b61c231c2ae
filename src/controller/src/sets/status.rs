//! The sets in the status of a group.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use synod_api::v1alpha1::{self, SetsStatus};
use synod_proto::controller::v1 as wire;

use super::{Layout, Obstacle, Placement};
use crate::membership::Step;
use crate::message::truncated;

/// A move is stuck if no voter has arrived for this long.
const PATIENCE: SignedDuration = SignedDuration::from_mins(10);

/// Maximum length of the message of a partition, in bytes.
const MESSAGE_BYTES_MAX: usize = 500;

/// Keeps the first digits of a number. Otherwise, the status would change with every write.
pub(super) fn rounded(number: u64, digits: u32) -> u64 {
    let unit = 10_u64.pow((number.checked_ilog10().unwrap_or(0) + 1).saturating_sub(digits));
    number.saturating_add(unit / 2) / unit * unit
}

impl Layout {
    /// The status after `before`. `steps` has the next step of each partition.
    pub fn status<'a>(
        &self,
        steps: impl Iterator<Item = &'a Step>,
        before: Option<&SetsStatus>,
        now_ms: u64,
    ) -> SetsStatus {
        let now = Timestamp::from_second((now_ms / 1_000).cast_signed()).unwrap_or_default();
        let hosts: BTreeSet<_> = self.placements.iter().flat_map(|it| &it.hosts).collect();
        let (desired, current) = (self.desired, hosts.len() as u32);
        let moving = self.placements.iter().filter(|it| !it.has_arrived()).count() as u32;
        let mut status = SetsStatus::default();
        (status.desired, status.current, status.moving) = (desired, current, moving);
        status.summary = match moving {
            0 if current == desired => current.to_string(),
            0 => format!("{current}/{desired}"),
            _ => format!("{current}/{desired}, {moving} to move"),
        };
        status.recommended = self.advice.as_ref().and_then(|advice| advice.sets);
        status.message =
            self.refusal.clone().or_else(|| Some(self.advice.as_ref()?.message.clone())).unwrap_or_default();
        for ((id, placement), step) in (0..).zip(&self.placements).zip(steps) {
            let before = before.and_then(|before| before.partitions.get(id as usize));
            status.partitions.push(placement.status(id, step, before, now));
        }
        status
    }
}

impl Placement {
    /// What the move does or waits for. `None` if the partition has arrived.
    pub fn activity(&self, step: &Step) -> Option<String> {
        let text = match (&self.obstacle, step) {
            _ if self.has_arrived() => return None,
            (Some(Obstacle::Queued(other)), _) => format!("waiting until partition {other} has arrived"),
            (Some(Obstacle::Blocked(reason) | Obstacle::Crowded(reason) | Obstacle::NoSpace(reason)), _)
            | (None, Step::Act { reason, .. } | Step::Wait(reason)) => reason.clone(),
            (None, Step::Stuck { problem, next }) => format!("{problem}: {next}"),
            (None, Step::Restore(progress)) => progress.to_string(),
            (None, Step::Nothing | Step::Bootstrap { .. }) => "starting".to_owned(),
        };
        Some(truncated(&text, MESSAGE_BYTES_MAX))
    }

    fn status(
        &self,
        id: u32,
        step: &Step,
        before: Option<&v1alpha1::Placement>,
        now: Timestamp,
    ) -> v1alpha1::Placement {
        let mut status = v1alpha1::Placement::default();
        (status.id, status.set) = (id, self.set);
        (status.state_bytes, status.disk_bytes) =
            (rounded(self.size.state_bytes, 2), rounded(self.size.disk_bytes, 2));
        status.requests_per_second = rounded(self.size.requests_per_second, 1);
        let Some(message) = self.activity(step) else { return status };
        (status.moving_to, status.moved_members, status.message) =
            (Some(self.target), Some(self.arrived), message);
        if !matches!(self.obstacle, Some(Obstacle::Queued(_))) {
            let same = before
                .filter(|it| (it.moving_to, it.moved_members) == (status.moving_to, status.moved_members));
            let since = same.and_then(|it| it.progressed_at.as_ref()?.parse().ok()).unwrap_or(now);
            status.progressed_at = Some(Timestamp::to_string(&since));
            status.stuck = step.is_stuck()
                || matches!(self.obstacle, Some(Obstacle::Crowded(_) | Obstacle::NoSpace(_)))
                || now.duration_since(since) >= PATIENCE;
        }
        status
    }
}

/// Adds the sets to the description of a group. It is not ready while a partition must move.
pub fn add_to_wire(status: &SetsStatus, group: &mut wire::Group) {
    let SetsStatus { desired, current, moving, recommended, .. } = *status;
    let (recommended, message) = (recommended.unwrap_or(0), status.message.clone());
    group.sets = Some(wire::Sets { desired, current, moving, recommended, message });
    if let Some(next) = status.partitions.iter().find(|it| it.progressed_at.is_some()).filter(|_| group.ready)
    {
        group.ready = false;
        group.message = format!(
            "partition {} moves to node set {}: {}",
            next.id,
            next.moving_to.unwrap_or(0),
            next.message
        );
    }
    for (partition, placement) in group.partitions.iter_mut().zip(&status.partitions) {
        partition.placement = Some(wire::Placement {
            set: placement.set,
            moving_to: placement.moving_to,
            moved_members: placement.moved_members.unwrap_or(0),
            message: placement.message.clone(),
            is_stuck: placement.stuck,
            state_bytes: placement.state_bytes,
            disk_bytes: placement.disk_bytes,
            requests_per_second: placement.requests_per_second,
        });
    }
}
