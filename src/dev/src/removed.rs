//! The directory of a node that a group no longer needs.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use synod_controller::membership::{Observation, Replica};
use synod_node::SystemClock;
use synod_types::Clock as _;

/// Whether the leader of a partition is known to have everything that a node has. It might not, for example if the directories
/// of the other nodes were restored from an older copy.
pub(crate) fn is_redundant(observation: &Observation, node: &str) -> bool {
    match observation.node(node).map(|node| &node.replica) {
        Some(Replica::Uninitialized | Replica::Waiting { .. }) => true,
        Some(Replica::Running(own)) => observation.leader().is_some_and(|(_, leader)| {
            own.term <= leader.term && own.commit <= leader.commit && own.last <= leader.last
        }),
        Some(Replica::Unreachable | Replica::Failed { .. } | Replica::Stalled { .. }) | None => false,
    }
}

/// Deletes the directory of a stopped node if `deletes` is set, and otherwise renames it. Returns the new path.
pub(crate) async fn dispose(dir: &Path, deletes: bool) -> anyhow::Result<Option<PathBuf>> {
    if !dir.exists() {
        return Ok(None);
    }
    if deletes {
        tokio::fs::remove_dir_all(dir)
            .await
            .with_context(|| format!("cannot delete \"{}\"", dir.display()))?;
        return Ok(None);
    }
    let renamed = dir.with_extension(format!("removed-{}", SystemClock.wall_ms()));
    tokio::fs::rename(dir, &renamed).await.with_context(|| format!("cannot rename \"{}\"", dir.display()))?;
    Ok(Some(renamed))
}

#[cfg(test)]
mod tests {
    use synod_controller::membership::{Node, Role, Running};
    use synod_types::{LogIndex, Term};

    use super::*;

    #[test]
    fn node_with_newer_or_unknown_data_is_not_redundant() {
        let node = |name: &str, replica| Node {
            name: name.into(),
            peer_address: String::new(),
            client_address: String::new(),
            desired: false,
            location: Default::default(),
            replica,
        };
        let running = |role, term, commit, last| {
            let (term, commit, last) = (Term(term), LogIndex(commit), LogIndex(last));
            Replica::Running(Running { role, term, commit, last, ..Running::default() })
        };
        for (replica, expected) in [
            (running(Role::Follower, 2, 9, 10), true),
            (Replica::Uninitialized, true),
            (running(Role::Follower, 3, 9, 10), false),
            (running(Role::Follower, 2, 11, 11), false),
            (running(Role::Follower, 1, 9, 13), false),
            (Replica::Unreachable, false),
        ] {
            let nodes = vec![node("a", running(Role::Leader, 2, 10, 12)), node("b", replica.clone())];
            assert_eq!(is_redundant(&Observation { nodes }, "b"), expected, "{replica:?}");
        }
    }
}
