//! Progress messages on standard error while an operation takes long.

use std::io::Write as _;
use std::pin::pin;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::output;

/// Time until the first message. The time between messages doubles.
const FIRST_MESSAGE_AFTER: Duration = Duration::from_secs(2);

/// Awaits the future. If it takes long, prints the result of `message` from time to time.
pub(crate) async fn with_messages<T>(
    message: impl AsyncFn() -> String,
    future: impl Future<Output = T>,
) -> T {
    let mut future = pin!(future);
    let mut pause = FIRST_MESSAGE_AFTER;
    loop {
        tokio::select! {
            biased;
            done = &mut future => return done,
            () = tokio::time::sleep(pause) => {}
        }
        // The future can complete while the message is prepared.
        tokio::select! {
            biased;
            done = &mut future => return done,
            message = message() => notice(&message),
        }
        pause *= 2;
    }
}

/// Returns a display of transferred bytes. Like [`entries`], it appears only on a terminal, and disappears when dropped.
pub(crate) fn bytes(total: Option<u64>) -> ProgressBar {
    let template = match total {
        Some(_) => "{bar:30} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left",
        None => "{bytes}, {bytes_per_sec}",
    };
    display(total, template)
}

/// Returns a display of transferred entries.
pub(crate) fn entries() -> ProgressBar {
    display(None, "{human_pos} entries in {elapsed}")
}

/// Returns a display of one phase of a command, which passes a number of records.
pub(crate) fn phase(name: &'static str, records: u64) -> ProgressBar {
    display(Some(records), "{msg} {bar:30} {human_pos} of {human_len} records, {eta} left").with_message(name)
}

/// Awaits the future. Without a terminal for the display of its [`phase`], prints messages instead.
pub(crate) async fn with_phase<T>(phase: &ProgressBar, future: impl Future<Output = T>) -> T {
    if !phase.is_hidden() {
        return future.await;
    }
    let total = phase.length().unwrap_or_default();
    with_messages(async || format!("{}: {} of {total} records", phase.message(), phase.position()), future)
        .await
}

/// Returns a display of the finished part of a task.
pub(crate) fn parts(total: u64) -> ProgressBar {
    display(Some(total), "{bar:30} {percent}% after {elapsed}")
}

fn display(total: Option<u64>, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    let bar = total.map_or_else(ProgressBar::no_length, ProgressBar::new);
    bar.with_style(style).with_finish(ProgressFinish::AndClear)
}

/// Prints a line on standard error.
pub(crate) fn notice(text: &str) {
    // If standard error is closed, there is no way to report that.
    let _ = writeln!(std::io::stderr(), "{}", output::printable_lines(text));
}

/// Prints a line on standard error without waiting for it: a terminal that is paused with Ctrl-S accepts no output.
pub(crate) fn notice_in_background(text: &'static str) {
    std::thread::spawn(move || notice(text));
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn long_wait_prints_messages_at_growing_intervals() {
        let messages = Cell::new(0);
        let wait = with_messages(
            async || {
                messages.set(messages.get() + 1);
                "waiting for the test".to_owned()
            },
            tokio::time::sleep(Duration::from_secs(15)),
        );
        wait.await;
        assert_eq!(messages.get(), 3, "after 2, 6 and 14 seconds");
    }

    #[tokio::test(start_paused = true)]
    async fn short_wait_prints_nothing() {
        let never = async || -> String { unreachable!("the wait was short") };
        assert_eq!(with_messages(never, async { 7 }).await, 7);
        with_messages(never, tokio::time::sleep(Duration::from_secs(1))).await;
    }
}
