//! When calls leave a replica that is unfit. The leader serves them if the node knows one. Otherwise they end.

use std::future::pending;
use std::time::Duration;

use synod_types::{Error, ErrorCode};
use tokio::sync::watch;

use crate::host::driver::Summary;

/// How long a new watch waits for a leader. So clients do not reconnect in a tight loop while no node has one.
const WATCH_MIN: Duration = Duration::from_secs(3);

/// Waits for a condition. Never ends if the replica stops: that ends its calls anyway.
pub(super) async fn until(mut summary: watch::Receiver<Summary>, condition: impl Fn(&Summary) -> bool) {
    let has_stopped = summary.wait_for(condition).await.is_err();
    if has_stopped {
        pending::<()>().await;
    }
}

/// Waits until a watch must end, because the replica is cut off.
pub(super) async fn until_cut_off(summary: watch::Receiver<Summary>) -> Error {
    tokio::time::sleep(WATCH_MIN).await;
    until(summary, Summary::is_cut_off).await;
    cut_off()
}

/// Waits until another replica must serve a call. `substitute` serves it now, or else the replica on this node.
pub(super) async fn until_moved(mut summary: watch::Receiver<Summary>, substitute: Option<String>) {
    let Some(address) = substitute else { return until(summary, has_substitute).await };
    // If the replica stops, nothing else would end the call.
    drop(
        summary
            .wait_for(|it| it.leadership.leader.is_some() && it.substitute() != Some(address.as_str()))
            .await,
    );
}

pub(super) fn has_substitute(summary: &Summary) -> bool {
    summary.substitute().is_some()
}

pub(super) fn cut_off() -> Error {
    Error::new(ErrorCode::Unavailable, "this node cannot reach a leader: try another node")
}

pub(super) fn moved() -> Error {
    Error::new(ErrorCode::Unavailable, "another replica must serve this call: try again, or try another node")
}
