//! Linearizability checker for recorded histories: can every operation have taken effect at one moment between its
//! invocation and its return, one after another, on a single copy of the object?
//!
//! ```text
//!   history ──▶ partition ──▶ search, one for each partition ──▶ report
//!               (by key)      (model, timeline, cache)           (verdict, explanation, counts)
//! ```
//!
//! The algorithm is that of Wing and Gong ("Testing and verifying concurrent objects", 1993) with the cache of Lowe
//! ("Testing for linearizability", 2017), as in Knossos and Porcupine. It linearizes operations one by one before the
//! first pending return, and backtracks when it cannot continue. It never visits a configuration twice: the set of
//! linearized operations and the state after them. These optimizations make it fast:
//! - The history is split by key first. Linearizability is local, so each part can be checked separately.
//! - A read that the current state allows is linearized immediately and without alternatives; see
//!   [`Model::is_read_only`].
//! - Other operations are tried in the order of their returns; operations that never returned are tried last.
//! - Of equivalent operations that never returned, only the earliest is tried; see [`Model::are_interchangeable`].
//! - Configurations are skipped if a remaining operation needs a state that can no longer be reached; see
//!   [`Model::fingerprint`].
//! - A configuration stores only the operations that were linearized out of order, not one bit for each operation.
//!
//! Invariants:
//! - Exact: "linearizable" and "not linearizable" are correct for the given model and history.
//! - Deterministic: the same history, model and [`Budget`] give the same report, unless the budget limits the time.
//! - Bounded: if the budget is exceeded, the verdict is unknown, and the report counts these cases.
//!
//! # Not covered
//!
//! - **Weaker reads.** Sequential reads can be stale, so they are not linearizable:
//!   [`oracle::session`](crate::oracle::session) checks them, and [`oracle::watch`](crate::oracle::watch) checks
//!   watches.
//! - **Operations across partitions.** A clear, a listing or a length is checked for one partition of the group, which
//!   is its documented scope. There is no guarantee across partitions.
//! - **Creation and deletion of primitives.** The models assume that primitives exist throughout the history.
//! - **Exact times.** The time of a TTL or lease is known only from when its request was sent and when a reply arrived.
//!   The models reject an expiry that was certainly too early, within a [`ClockBound`](crate::oracle::ClockBound), and
//!   allow any delay. [`oracle::expiry`](crate::oracle::expiry) checks whether and when things expire.
//! - **Details that the models do not track.** A version or fencing token that no client has seen can be any number
//!   that fits the order. That it differed from an expected one is not remembered. A length of a map or set with items
//!   that might have expired only has to be possible by itself. Remaining lease times, metadata and events are not
//!   compared.
//! - **Requests rejected by a limit** (`RESOURCE_EXHAUSTED`) are treated as not executed. Whether the limit was really
//!   reached is not checked.
//! - **Effects that no client observed.** If no client reads a write afterwards, its loss stays unnoticed. Read
//!   everything back after the faults have ended.
//! - **Errors that the models share with the product.** `tests/offline/linearizability` compares the models with the product's
//!   own state machines.
//!
//! Not in this module: recording histories (see the simulator and the tests), and linear-time checks of a single
//! guarantee ([`oracle`](crate::oracle)).

mod cache;
mod check;
mod completion;
mod fingerprints;
mod linearized;
mod model;
pub mod models;
mod operation;
mod partition;
mod partition_check;
mod report;
mod search;
mod timeline;
pub mod wire;

pub use check::{Budget, check};
pub use completion::Completion;
pub use model::{Call, FingerprintChange, Model, Scope};
pub use operation::{MalformedHistory, Operation};
pub use report::{Report, Undecided, Verdict, Violation};
