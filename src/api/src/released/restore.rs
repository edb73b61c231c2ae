//! The state of a restore, as a message has it.

use crate::conditions::restore::{FAILED, PROGRESS};

/// The state of a restore. Use [`RestoreStatus`](crate::v1alpha1::RestoreStatus) instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State<'a> {
    /// The nodes have loaded this percentage of the backup.
    Loading(u64),
    /// The last attempt has failed, with this cause.
    Failed(&'a str),
}

impl<'a> State<'a> {
    /// The message for one partition.
    pub fn encode(self) -> String {
        match self {
            Self::Loading(percent) => format!("{PROGRESS}{percent}%"),
            Self::Failed(cause) => format!("{FAILED}{cause}"),
        }
    }

    /// The worst state in a message about any number of partitions.
    pub fn decode(message: &'a str) -> Option<Self> {
        if let Some((_, cause)) = message.split_once(FAILED) {
            return Some(Self::Failed(cause));
        }
        let partitions = message.split(PROGRESS).skip(1);
        partitions.filter_map(|rest| rest.split_once('%')?.0.parse().ok()).min().map(Self::Loading)
    }
}
