//! What keeps a group from matching its spec. Each stage adds what it finds, and the status reports it.

use std::fmt::Debug;

/// The kinds of obstacles, which decide the conditions and what the operator still does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObstacleKind {
    /// The spec must not be applied. The group continues as it is.
    InvalidSpec,
    /// The claims show that their volumes have the data of another group. No StatefulSet is created.
    KeptClaims,
    /// The pods report other data on their volumes. No partition is bootstrapped.
    OtherData,
    /// The cache might lack changes. Nothing is destroyed.
    StaleCache,
    /// The API server or a replica has rejected a write.
    WriteFailed,
    /// A volume cannot be expanded.
    VolumeNotExpanded,
    /// Something must still happen until the spec is applied. It needs no help.
    Pending,
}

#[derive(Clone, Debug)]
struct Obstacle {
    kind: ObstacleKind,
    /// For users: the cause, and the fix if there is one.
    message: String,
}

/// The obstacles of a group, in the order in which they were found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Obstacles(Vec<Obstacle>);

impl Obstacles {
    /// Adds an obstacle, if there is one.
    pub(crate) fn add(&mut self, kind: ObstacleKind, message: Option<String>) {
        self.0.extend(message.map(|message| Obstacle { kind, message }));
    }

    /// The message of the first obstacle of a kind.
    pub(crate) fn get(&self, kind: ObstacleKind) -> Option<&str> {
        self.0.iter().find(|obstacle| obstacle.kind == kind).map(|obstacle| obstacle.message.as_str())
    }

    pub(crate) fn has(&self, kind: ObstacleKind) -> bool {
        self.get(kind).is_some()
    }

    /// Why the group must not use the existing volumes.
    pub(crate) fn kept_volumes(&self) -> Option<&str> {
        self.get(ObstacleKind::KeptClaims).or_else(|| self.get(ObstacleKind::OtherData))
    }
}
