//! Paxos as a library, for programs that agree on one value or on a log of values without a Synod group.
//!
//! For a log in several processes, start a [`Participant`] in each. It has all roles, stores the chosen values, and can
//! [follow a feed](Participant::follow) of members. Other programs append and observe through a [`Remote`]. The example
//! `three_processes` shows both. The feature `tls` adds TLS to [`Security`].
//!
//! A participant consists of parts that also work alone:
//!
//! | part | job |
//! |---|---|
//! | [`Acceptor`] | stores promises and votes in a [`Log`]: [`MemoryLog`] or [`FileLog`], also under a [prefix](PrefixedLog) |
//! | [`Proposer`] | has values chosen, with ballots from an [`IdGenerator`] |
//! | [`Observer`] | reads the chosen values in order |
//! | [`Cluster`] | reaches the acceptors through a [`Transport`]: [`Local`], [`Rpc`], [`Udp`], or [`Lossy`] for tests |
//!
//! ```
//! use std::time::Duration;
//! use synod_paxos::{Acceptor, Cluster, IdGenerator, Local, MemoryLog, Observer, Proposer};
//!
//! let acceptors = (0..3).map(|_| Acceptor::open(MemoryLog::default()));
//! let transport = Local::new(acceptors.collect::<Result<_, _>>()?);
//! let ids = IdGenerator::open(1, MemoryLog::default())?;
//! let mut proposer = Proposer::new(Cluster::new(transport.connect()), ids);
//! let mut proposal = proposer.proposal("blue")?;
//! let slot = proposer.append(&mut proposal, Duration::from_secs(5))?;
//!
//! let mut observer = Observer::new(Cluster::new(transport));
//! assert_eq!(observer.receive(Duration::from_secs(5))?, (slot, b"blue".to_vec()));
//! # Ok::<(), synod_paxos::Error>(())
//! ```
//!
//! A slot never has two chosen values, provided that acceptors and ID generators keep their logs, and that each generator
//! has its own server number. Messages can be lost, repeated and reordered, and clocks can jump. A value is proposed for a
//! slot only when all earlier slots are chosen, so the log has no gaps.
//!
//! Calls block until their timeout, or until a [`Canceller`] ends them. The acceptors of a log can be replaced: see
//! [`Successor`]. Those of a single decision are fixed.
//!
//! Groups with `protocol.type: Paxos` use `synod_protocol::paxos` instead, which adds pipelining, leases and snapshots.

mod acceptor;
mod cluster;
mod file_log;
mod ids;
mod log;
mod message;
#[cfg(test)]
mod model;
mod observer;
mod participant;
mod prefix;
mod proposer;
mod rpc;
mod successor;
#[cfg(test)]
mod tests;
mod transport;
mod udp;

pub use acceptor::Acceptor;
pub use cluster::{Canceller, Cluster, SimulatedTimer, Timer};
pub use file_log::FileLog;
pub use ids::{Id, IdGenerator};
pub use log::{Log, MemoryLog};
pub use observer::Observer;
pub use participant::{
    Config, ConfigError, Member, Membership, Observation, Participant, Remote, Submission,
};
pub use prefix::PrefixedLog;
pub use proposer::{Chosen, Proposal, Proposer};
pub use rpc::{Problems, RPC_VALUE_BYTES_MAX, Rpc, RpcServer, Security};
pub use successor::Successor;
pub use transport::{Local, Lossy, Transport};
pub use udp::Udp;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum size of a value, except over [`Rpc`]. Every message fits into one datagram.
pub const VALUE_BYTES_MAX: usize = 60_000;

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The outcome is unknown. A proposed value might still be chosen.
    #[error("the outcome is still unknown: repeat the call")]
    Timeout,
    /// A [`Canceller`] has ended the call. A proposed value might still be chosen.
    #[error("the call was cancelled, and its outcome is unknown: reset the canceller and repeat the call")]
    Cancelled,
    /// A reconfiguration is chosen. A value that was passed to the call is not.
    #[error("other acceptors continue the log from slot {}: switch to them and repeat the call", .0.first_slot)]
    Reconfigured(Successor),
    /// The slot was trimmed, or belongs to the acceptors before a reconfiguration.
    #[error("the slots before {first} were trimmed: continue from a snapshot")]
    Compacted {
        /// The first slot that is left.
        first: u64,
    },
    /// The value is longer than [`VALUE_BYTES_MAX`], or than [`RPC_VALUE_BYTES_MAX`] where that applies.
    #[error("the value has {0} bytes: use at most {VALUE_BYTES_MAX}, or {RPC_VALUE_BYTES_MAX} over RPC")]
    TooLarge(usize),
    /// An acceptor has taken part in a cluster with other quorums, or the cluster is not that of the proposal.
    #[error("an acceptor has other quorums: use the same acceptors and accept quorum everywhere")]
    OtherQuorums,
    /// A log or a socket has failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
