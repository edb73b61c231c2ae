//! Lanes: a client uses separate connections and sessions for data and for ownership, so that a program that blocks its runtime
//! keeps its locks.

use std::sync::{Arc, OnceLock};

use crate::connection::pool::Connections;
use crate::partition::Partition;

/// Why a client connects to a partition. Each has its own connections and session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// To read and write data, on the runtime of the program.
    Data,
    /// To hold locks and candidacies, on a thread that the program cannot block.
    Ownership,
}

/// The connections to the partitions of a group. Streams are opened on first use.
#[derive(Debug)]
pub(crate) struct Partitions {
    pub(crate) connections: Arc<Connections>,
    pub(crate) opened: Vec<OnceLock<Arc<Partition>>>,
}

impl Partitions {
    pub(crate) fn new(connections: Arc<Connections>, count: usize) -> Self {
        Self { connections, opened: (0..count).map(|_| OnceLock::new()).collect() }
    }
}
