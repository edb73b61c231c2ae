//! Invariants that must hold after every step of every run. There is one file for each, which names the source of the
//! guarantee.
//!
//! | invariant | guarantee |
//! |---|---|
//! | [`election_safety`] | a term has at most one leader |
//! | [`log_matching`] | equal index and term implies equal logs up to there |
//! | [`leader_completeness`] | a leader has every entry that was committed before |
//! | [`durable_commit`] | committed entries are durable on a quorum |
//! | [`committed_entries`] | committed entries never change and are the same on all members |
//! | [`monotonic`] | term, commit index, applied index and log time never decrease |
//! | [`failed_sync`] | a failed sync never counts as successful |
//! | [`durability`] | data reported as durable survives every crash |
//! | [`state_hash`] | equal index implies equal state |
//! | [`quorums`] | any two quorums have a member in common |
//! | [`fresh_reads`] | a read reflects everything that was committed before it arrived |
//! | [`lease`] | a replica that serves reads from its lease is the only leader |
//! | [`exactly_once`] | a request of a session is executed once, and all replies to it are equal |
//! | [`served_level`] | no request and no timer is executed below the oldest served feature level |
//! | [`capacity`] | limits hold, and nothing else rejects a request |
//! | [`state_limit`] | no command grows the state above its limit, and a full partition accepts those that add nothing |
//! | [`leftovers`] | what has ended takes no space |
//! | [`work`] | the work of an entry is bounded |
//! | [`eviction`] | caches hold their limits, and evict no more than they must |
//! | [`ended_watches`] | a watch ends only if it has missed changes of its primitive |
//! | [`keyspace_watches`] | the changes of a keyspace have the watch guarantees of etcd |
//! | [`holders`] | locks and elections have compatible holders, according to their events |
//! | [`fences`] | a write with an outdated fencing token is rejected, and no other |
//! | [`contents`] | collections, queues, streams, semaphores, objects and sketches match simple models |
//! | [`timers`] | nothing expires early, and log time is no faster than real time |
//!
//! Not in this module: checks that are possible only at the end of a run; see
//! [`history_checker`](super::history_checker).

pub(super) mod capacity;
pub(super) mod committed_entries;
pub(super) mod contents;
pub(super) mod durability;
pub(super) mod durable_commit;
pub(super) mod election_safety;
pub(super) mod ended_watches;
pub(super) mod eviction;
pub(super) mod exactly_once;
pub(super) mod failed_sync;
pub(super) mod fences;
pub(super) mod fresh_reads;
pub(super) mod holders;
pub(super) mod keyspace_watches;
pub(super) mod leader_completeness;
pub(super) mod lease;
mod leftovers;
pub(super) mod log_matching;
pub(super) mod monotonic;
pub(super) mod quorums;
pub(super) mod served_level;
pub(super) mod state_hash;
pub(super) mod state_limit;
pub(super) mod timers;
pub(super) mod work;

use synod_storage::state::Fault;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl Violation {
    pub(super) fn new(invariant: &'static str, what: impl Into<String>) -> Self {
        Self { invariant, what: what.into() }
    }
}

impl From<Fault> for Violation {
    fn from(fault: Fault) -> Self {
        Self::new("reference state machine", fault.to_string())
    }
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.invariant, self.what)
    }
}

/// Whether an invariant holds.
pub(super) type Check = Result<(), Violation>;
