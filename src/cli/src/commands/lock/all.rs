//! `synod lock run --and`: runs a command while holding several locks.

use futures::FutureExt as _;
use synod_client::ErrorCode;
use synod_client::lock::{AcquireAll, Guard};

use super::{events, exit_after_release};
use crate::commands::command_runner::{Held, Program, Signals};
use crate::exit::{Exit, Failure};
use crate::progress;

/// Acquires the locks `first` and `others`, and runs the program. Fails with `conflict` if they are not free in time.
pub(super) async fn run(
    acquire: AcquireAll,
    first: &str,
    others: &[String],
    conflict: Exit,
    program: Program,
) -> Result<Exit, Failure> {
    let names = others.iter().fold(format!("{first:?}"), |names, name| format!("{names}, {name:?}"));
    let what = format!("one of the locks {names}");
    let mut signals = Signals::new()?;
    let waiting = async || format!("waiting for {what}");
    // No other client must get one of the locks while the command is being stopped.
    let acquire = acquire.keep_after_loss();
    let acquired = tokio::select! {
        biased;
        exit = signals.end() => return Ok(exit),
        acquired = progress::with_messages(waiting, acquire.into_future()) => acquired,
    };
    let guards = match acquired {
        Ok(guards) => guards,
        Err(error) if error.code() == ErrorCode::Expired => {
            let failure = Failure::new(conflict, format!("cannot acquire {what}"));
            return Err(failure.hint("show the holders with `synod lock status NAME`"));
        }
        Err(error) => return Err(error.into()),
    };
    let fence_of = |name: &str| {
        let fence = guards.get(name).map(Guard::fence);
        fence.ok_or_else(|| Failure::new(Exit::FAULT, format!("lock {name:?} was not acquired")))
    };
    let fence = fence_of(first)?;
    let fences = others.iter().map(|name| fence_of(name.as_str())).collect::<Result<Vec<_>, _>>()?;
    let held = Held { fence, others: &fences, variable: "SYNOD_LOCK", name: first, has_watchdog: true };
    let lost = guards.lost().map(|loss| format!("lost {what}: {}", events::reason(loss)));
    let ended = program.run(held, &mut signals, lost).await;
    let released = guards.release().await;
    exit_after_release(ended?, released, &what)
}
