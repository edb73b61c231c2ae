//! The causes for which a replica is unfit.

use std::fmt;

use synod_proto::admin::v1::UnfitCause;

/// Why a replica is unfit. If several causes apply, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// A write to its log does not end.
    HangingDisk,
    /// It has had no leader for longer than an election takes.
    CutOff,
    /// Its partition has a leader, but the entries of that leader reach no quorum.
    NoCommits,
    /// It has not applied all entries that its log marked as committed at the start.
    Replaying,
    /// It has been far behind, or has applied none of the committed entries, for several seconds.
    Lagging,
    /// It lacks many entries at the moment, waits for a repair, or is not a backup yet.
    CatchingUp,
    /// Its volume is full, and those of a majority are not.
    FullVolume,
    /// Its disk is much slower than those of a majority.
    SlowDisk,
}

impl Unfit {
    /// All causes.
    pub const ALL: [Self; 8] = [
        Self::HangingDisk,
        Self::CutOff,
        Self::NoCommits,
        Self::Replaying,
        Self::Lagging,
        Self::CatchingUp,
        Self::FullVolume,
        Self::SlowDisk,
    ];

    /// Whether the replica still stores and applies the entries of its leader.
    pub const fn keeps_up(self) -> bool {
        matches!(self, Self::FullVolume | Self::SlowDisk)
    }

    /// Whether its clients must use another replica. Under load, a healthy replica can be behind for a moment.
    pub const fn diverts_clients(self) -> bool {
        !matches!(self, Self::CatchingUp)
    }

    /// Whether its disk is the cause. The other causes end by themselves, or with a fault elsewhere.
    pub(super) const fn is_of_disk(self) -> bool {
        matches!(self, Self::HangingDisk | Self::FullVolume | Self::SlowDisk)
    }

    /// The name in metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::HangingDisk => "hanging_disk",
            Self::CutOff => "cut_off",
            Self::NoCommits => "no_commits",
            Self::Replaying => "replaying",
            Self::Lagging => "lagging",
            Self::CatchingUp => "catching_up",
            Self::FullVolume => "full_volume",
            Self::SlowDisk => "slow_disk",
        }
    }

    /// The cause in a status or a message.
    pub const fn to_wire(self) -> UnfitCause {
        match self {
            Self::HangingDisk => UnfitCause::HangingDisk,
            Self::CutOff => UnfitCause::CutOff,
            Self::NoCommits => UnfitCause::NoCommits,
            Self::Replaying => UnfitCause::Replaying,
            Self::Lagging => UnfitCause::Lagging,
            Self::CatchingUp => UnfitCause::CatchingUp,
            Self::FullVolume => UnfitCause::FullVolume,
            Self::SlowDisk => UnfitCause::SlowDisk,
        }
    }
}

/// The cause and its remedy.
impl fmt::Display for Unfit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::HangingDisk => "its disk hangs: check the volume and its host, or replace the volume",
            Self::CutOff => "it cannot reach a leader: check the network and the other replicas",
            Self::NoCommits => {
                "its partition commits no writes: check the disks of the other replicas, and the network"
            }
            Self::Replaying => "it replays its log after a start: wait until it has finished",
            Self::Lagging => "it lags behind the leader: if that lasts, check its network, CPU and disk",
            Self::CatchingUp => "it is catching up",
            Self::FullVolume => {
                "its volume is full: raise spec.storage.size, or free disk space on the volume"
            }
            Self::SlowDisk => {
                "its disk is much slower than the others: check the volume for throttling, or replace it"
            }
        })
    }
}
