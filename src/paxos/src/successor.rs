//! Replacement of the acceptors.
//!
//! A chosen reconfiguration is the last slot of its acceptors. This is the alpha window of Paxos, with a window of one slot.
//!
//! No acceptor votes in a later slot: a proposer enters a slot only if it has learned the value of the previous one, or if an
//! acceptor has voted in that slot. For this reason, an acceptor never trims its last vote.

use crate::message::Value;

/// The acceptors that continue the log after a reconfiguration. To replace acceptors:
///
/// 1. Start all new acceptors with empty logs. A server that stays runs a second acceptor with another log.
/// 2. Append a [`Proposer::reconfiguration`](crate::Proposer::reconfiguration) that describes them. This cannot be undone.
/// 3. Proposers and observers receive [`Error::Reconfigured`](crate::Error::Reconfigured). Store the successor, connect to its
///    acceptors with [`Cluster::succeeding`](crate::Cluster::succeeding), and pass that cluster to `switch`.
/// 4. Stop the old acceptors when all programs have switched, or have a snapshot and the successor. Values are not copied.
///
/// ```
/// use std::time::Duration;
/// use synod_paxos::{Acceptor, Cluster, Error, IdGenerator, Local, MemoryLog, Proposer};
///
/// let start = |count: usize| {
///     let acceptors = (0..count).map(|_| Acceptor::open(MemoryLog::default()));
///     acceptors.collect::<Result<Vec<_>, _>>().map(Local::new)
/// };
/// let (old, new, timeout) = (start(3)?, start(5)?, Duration::from_secs(5));
/// let mut proposer = Proposer::new(Cluster::new(old), IdGenerator::open(1, MemoryLog::default())?);
/// let mut change = proposer.reconfiguration("the addresses of the new acceptors")?;
/// proposer.append(&mut change, timeout)?;
///
/// let mut proposal = proposer.proposal("blue")?;
/// if let Err(Error::Reconfigured(successor)) = proposer.append(&mut proposal, timeout) {
///     proposer.switch(Cluster::new(new).succeeding(&successor));
/// }
/// assert_eq!(proposer.append(&mut proposal, timeout)?, 1);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// The slot after the reconfiguration.
    pub first_slot: u64,
    /// The data of the reconfiguration, for example addresses and an accept quorum. The library does not interpret it.
    pub description: Vec<u8>,
}

impl Successor {
    /// The successor, if the value that is chosen for this slot is a reconfiguration.
    pub(crate) fn of(slot: u64, value: &Value) -> Option<Self> {
        value
            .is_reconfiguration
            .then(|| Self { first_slot: slot.saturating_add(1), description: value.data.clone() })
    }
}
