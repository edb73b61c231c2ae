//! The order in which the commands of a session start.
//!
//! A client numbers its commands, but they can arrive in another order: each has a goroutine of its own. A number is
//! missing permanently if the client has canceled its command before it was sent.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Maximum time to wait for a command with a lower number that has not arrived.
const GAP_TIMEOUT: Duration = Duration::from_millis(100);

/// How many results of finished commands the replicas keep, for copies of the commands. Fewer if they are large.
pub(super) const RESULTS_KEPT: u64 = 64;

/// The commands of a session on this node.
#[derive(Default)]
pub(super) struct Turns {
    commands: Mutex<Commands>,
    changed: Notify,
}

#[derive(Default)]
struct Commands {
    /// The highest number that has arrived. `None`: the session was created on another node.
    arrived: Option<u64>,
    running: BTreeSet<u64>,
    /// Running commands that must finish before later ones start.
    first: BTreeSet<u64>,
}

impl Turns {
    /// The order of a new session.
    pub(super) fn new() -> Self {
        let commands = Commands { arrived: Some(0), ..Commands::default() };
        Self { commands: Mutex::new(commands), changed: Notify::new() }
    }

    /// Waits until a condition holds, but not longer than until the deadline.
    async fn wait(&self, deadline: Option<Instant>, is_met: impl Fn(&Commands) -> bool) {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if is_met(&self.commands.lock()) {
                return;
            }
            let is_late = match deadline {
                Some(deadline) => timeout_at(deadline, changed).await.is_err(),
                None => {
                    changed.await;
                    false
                }
            };
            if is_late {
                return;
            }
        }
    }

    /// Waits until a command can start. With `is_first`, later commands wait until [`Turns::end`].
    pub(super) async fn begin(&self, sequence: u64, is_first: bool) {
        let follows = |it: &Commands| it.arrived.is_none_or(|arrived| sequence <= arrived.saturating_add(1));
        self.wait(Some(Instant::now() + GAP_TIMEOUT), follows).await;
        {
            let mut commands = self.commands.lock();
            commands.arrived = commands.arrived.max(Some(sequence));
            commands.running.insert(sequence);
            if is_first {
                commands.first.insert(sequence);
            }
        }
        self.changed.notify_waiters();
        self.wait(None, |it| it.first.first().is_none_or(|first| *first >= sequence)).await;
    }

    /// Ends a command, or lets later ones start.
    pub(super) fn end(&self, sequence: u64) {
        let mut commands = self.commands.lock();
        commands.running.remove(&sequence);
        commands.first.remove(&sequence);
        drop(commands);
        self.changed.notify_waiters();
    }

    /// The highest number up to which no result is needed, if this many results of finished commands are kept.
    pub(super) fn acknowledged(&self, results_kept: u64) -> u64 {
        let commands = self.commands.lock();
        let next = commands.running.first().copied().or(commands.arrived).unwrap_or(0);
        next.saturating_sub(results_kept + 1)
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, poll};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn commands_start_in_order() {
        let turns = Turns::new();
        let mut second = Box::pin(turns.begin(2, false));
        assert!(poll!(&mut second).is_pending());
        turns.begin(1, false).now_or_never().unwrap();
        second.now_or_never().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn missing_command_delays_later_ones_only_once() {
        let turns = Turns::new();
        let start = Instant::now();
        turns.begin(3, false).await;
        assert!(start.elapsed() >= GAP_TIMEOUT);
        turns.begin(4, false).now_or_never().unwrap();
        turns.begin(1, false).now_or_never().unwrap();
        let of_another_node = Turns::default();
        of_another_node.begin(9, false).now_or_never().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn later_commands_wait_for_the_end_of_a_first_one() {
        let turns = Turns::new();
        turns.begin(1, true).now_or_never().unwrap();
        let mut second = Box::pin(turns.begin(2, false));
        assert!(poll!(&mut second).is_pending());
        turns.end(1);
        second.now_or_never().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn results_of_running_and_recent_commands_are_kept() {
        let turns = Turns::new();
        for sequence in 1..=200 {
            turns.begin(sequence, false).await;
        }
        assert_eq!(turns.acknowledged(RESULTS_KEPT), 0);
        (1..=200).filter(|sequence| *sequence != 100).for_each(|sequence| turns.end(sequence));
        assert_eq!(turns.acknowledged(RESULTS_KEPT), 100 - RESULTS_KEPT - 1);
        assert_eq!(turns.acknowledged(0), 99, "the result of a running command is always kept");
        turns.end(100);
        assert_eq!(turns.acknowledged(RESULTS_KEPT), 200 - RESULTS_KEPT - 1);
    }
}
