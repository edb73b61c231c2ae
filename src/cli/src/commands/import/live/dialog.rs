//! The lines of a move on standard error, and the answers on standard input.

use std::cell::Cell;
use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::time::Duration;

use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;

use crate::progress::notice;

/// What the user confirms.
pub(super) const QUESTION: &str = "Freeze etcd, remove its members, and take over? etcd then never accepts a write again, unless you restore it by hand.";

/// A step of the command. Scripts read these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Phase {
    Check,
    Copy,
    Follow,
    Verify,
    Freeze,
    Finish,
    Shrink,
    Retire,
    Commit,
    Stop,
    Thaw,
    Abort,
}

pub(super) struct Dialog {
    pause_at: Cell<Option<Phase>>,
    phase: Cell<Option<Phase>>,
    next_lag_at: Cell<Instant>,
    /// The answer to a question that is still open.
    answer: Option<JoinHandle<bool>>,
}

impl Dialog {
    pub(super) fn new(pause_at: Option<Phase>) -> Self {
        Self {
            pause_at: Cell::new(pause_at),
            phase: Cell::new(None),
            next_lag_at: Cell::new(Instant::now()),
            answer: None,
        }
    }

    pub(super) fn phase(&self) -> Option<Phase> {
        self.phase.get()
    }

    pub(super) async fn enter(&self, phase: Phase) {
        if self.phase.replace(Some(phase)) != Some(phase) {
            notice(&format!("step {phase:?}").to_lowercase());
        }
        if self.pause_at.get() == Some(phase) {
            self.pause_at.set(None);
            notice("paused");
            let _ = spawn_blocking(reads_yes).await;
        }
    }

    pub(super) fn lag(&self, revision: i64, latest: i64) {
        if self.answer.is_none() && Instant::now() >= self.next_lag_at.get() {
            self.next_lag_at.set(Instant::now() + Duration::from_secs(1));
            notice(&format!("revision {revision}, lag {}", (latest - revision).max(0)));
        }
    }

    /// Asks once, and returns the answer when there is one.
    pub(super) async fn poll(&mut self, question: &str) -> Option<bool> {
        self.answer.get_or_insert_with(|| ask(question));
        Some(self.answer.take_if(|answer| answer.is_finished())?.await.unwrap_or(false))
    }
}

pub(super) fn has_terminal() -> bool {
    io::stdin().is_terminal()
}

pub(super) async fn confirms(question: &str) -> bool {
    has_terminal() && ask(question).await.unwrap_or(false)
}

fn ask(question: &str) -> JoinHandle<bool> {
    notice(&format!("{question} Type \"yes\" to continue:"));
    spawn_blocking(reads_yes)
}

fn reads_yes() -> bool {
    let mut line = String::new();
    io::stdin().lock().take(4_096).read_line(&mut line).is_ok() && line.trim().eq_ignore_ascii_case("yes")
}
