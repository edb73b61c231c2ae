//! Clients that load a group during faults, and the checks of their history.
//!
//! No acknowledged write is lost, every operation is executed once, no read is stale, watches receive every change once and in
//! order, and a lock has only one holder.

pub mod agreement;
pub mod driver;
pub mod drivers;
pub mod entries;
pub mod history_checker;
pub mod holders;
pub mod load;
pub mod record;
pub mod view;
pub mod watchers;

/// The pause of a client that runs beside the faults. It is longer at short effort, where that load would overwhelm the
/// unoptimized nodes.
pub async fn pace(at_full_effort: std::time::Duration) {
    tokio::time::sleep(at_full_effort * synod_effort::by_effort(5, 1)).await;
}
