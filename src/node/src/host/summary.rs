//! The state of a replica that is visible without asking it.

use synod_proto::types::v1::Member;
use synod_protocol::Leadership;
use synod_types::Error;

/// The latest state that the driver has published.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Summary {
    pub(crate) leadership: Leadership,
    /// How many leaders the replica has had since it started.
    pub(crate) leader_changes: u64,
    pub(crate) members: Vec<Member>,
    pub(crate) has_caught_up: bool,
    /// The reason why the replica has stopped, if it has.
    pub(crate) failed: Option<Error>,
}

impl Summary {
    /// Sets the role, the term and the leader.
    pub(crate) fn set_leadership(&mut self, leadership: Leadership) {
        let is_new = leadership.leader.is_some() && leadership.leader != self.leadership.leader;
        self.leader_changes += u64::from(is_new);
        self.leadership = leadership;
    }
}
