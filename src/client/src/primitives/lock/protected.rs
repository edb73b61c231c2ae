//! Work that stops when the lock that protects it is lost.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use synod_types::ErrorCode;

use crate::error::{Error, Result};
use crate::ownership::{Loss, Ownership};

/// Runs `work` until it ends or the lock is lost. `lost` wakes the task at the loss. `state` is also right when the notification
/// is late, for example after the process was paused.
pub(crate) async fn while_held<W: Future>(
    state: impl Fn() -> Ownership,
    lost: impl Future<Output = Loss>,
    work: W,
) -> Result<W::Output> {
    let (mut lost, mut work) = (pin!(lost), pin!(work));
    poll_fn(|context| {
        if lost.as_mut().poll(context).is_ready() || state() == Ownership::Lost {
            let message = "the lock was lost, and the work that it protects was stopped";
            return Poll::Ready(Err(Error::new(ErrorCode::NotHeld, message)));
        }
        work.as_mut().poll(context).map(Ok)
    })
    .await
}
