//! How many voters a partition needs.

/// The sizes of the quorums of a partition that elects its leader. Every election quorum has a voter in common with every
/// write quorum and with every other election quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorums {
    /// Number of voters that must store a write or confirm a read. The leader can be one of them.
    pub write: usize,
    /// Number of voters that must elect a leader. At least `write`.
    pub election: usize,
}

impl Quorums {
    /// The quorums of this many voters. Writes need `accept_quorum` of them, but at most a majority. With 0, both quorums
    /// are majorities, as in Raft.
    pub fn of(voters: usize, accept_quorum: u32) -> Self {
        let majority = voters / 2 + 1;
        let write = if accept_quorum == 0 { majority } else { majority.min(accept_quorum as usize) };
        Self { write, election: majority.max(voters.saturating_sub(write) + 1) }
    }
}
