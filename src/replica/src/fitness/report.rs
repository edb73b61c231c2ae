//! The facts about its fitness that a replica adds to each message.

use std::time::Duration;

use synod_proto::peer::v1 as peer;

use super::Unfit;

/// What the disks of a majority of the voters achieve. Only the leader hears from all, so the others take it from the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Majority {
    pub(super) sync: Option<Duration>,
    pub(super) has_space: bool,
    /// Whether the entries of the leader have long waited for a quorum.
    pub(super) commits_nothing: bool,
}

/// The fitness of the sender of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FitnessReport {
    pub(crate) unfit: Option<Unfit>,
    pub(crate) is_volume_full: bool,
    /// The upper quartile of the recent syncs.
    pub(crate) sync: Option<Duration>,
    pub(crate) majority: Majority,
}

impl FitnessReport {
    /// The report in a message.
    pub fn of(message: &peer::Message) -> Self {
        let fitness = message.fitness.unwrap_or_default();
        let duration = |us: u32| (us > 0).then(|| Duration::from_micros(us.into()));
        let unfit = (fitness.unfit_cause != 0).then(|| {
            let known = Unfit::ALL.into_iter().find(|it| it.to_wire() as i32 == fitness.unfit_cause);
            known.unwrap_or(Unfit::CatchingUp)
        });
        Self {
            unfit,
            is_volume_full: message.volume_full,
            sync: duration(fitness.sync_us),
            majority: Majority {
                sync: duration(fitness.majority_sync_us),
                has_space: fitness.majority_has_space,
                commits_nothing: fitness.commits_nothing,
            },
        }
    }

    /// Adds the report to a message.
    pub fn add_to(self, message: &mut peer::Message) {
        let us = |duration: Duration| u32::try_from(duration.as_micros()).unwrap_or(u32::MAX).max(1);
        message.volume_full = self.is_volume_full;
        message.fitness = Some(peer::Fitness {
            unfit_cause: self.unfit.map_or(0, |it| it.to_wire() as i32),
            sync_us: self.sync.map_or(0, us),
            majority_sync_us: self.majority.sync.map_or(0, us),
            majority_has_space: self.majority.has_space,
            commits_nothing: self.majority.commits_nothing,
        });
    }
}
