//! Waiting for a state, with one deadline against hangs.

use std::fmt::Debug;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Maximum time to wait for anything. It ends a test that hangs, and is no assertion of speed.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// The result of one check: `bool`, `Option`, or a `Result` whose error describes the current state.
pub trait Attempt {
    /// The result of the wait.
    type Value;

    /// The value, or the state to print at the deadline.
    fn outcome(self) -> Result<Self::Value, String>;
}

impl Attempt for bool {
    type Value = ();

    fn outcome(self) -> Result<(), String> {
        self.then_some(()).ok_or(false).outcome()
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn outcome(self) -> Result<T, String> {
        self.ok_or_else(|| "None".to_owned())
    }
}

impl<T, E: Debug> Attempt for Result<T, E> {
    type Value = T;

    fn outcome(self) -> Result<T, String> {
        self.map_err(|state| format!("{state:?}").replace("\\\\n", "\n").replace("\\n", "\n"))
    }
}

/// An attempt that succeeds if `state` meets a condition, and otherwise describes it.
pub fn check<T: Debug>(state: T, condition: impl FnOnce(&T) -> bool) -> Result<T, String> {
    if condition(&state) { Ok(state) } else { Err(format!("{state:?}")) }
}

/// The time between two attempts. It grows, so that a long wait uses little CPU time.
fn pause(waited: Duration) -> Duration {
    (waited / 20).clamp(Duration::from_millis(5), Duration::from_millis(500))
}

/// Repeats an attempt until it succeeds. Panics with the last state at the deadline, also if an attempt hangs.
pub async fn eventually<A: Attempt>(what: &str, mut attempt: impl AsyncFnMut() -> A) -> A::Value {
    let (start, mut last) = (Instant::now(), "the first attempt has not returned".to_owned());
    while start.elapsed() < DEADLINE {
        match timeout_at(start + DEADLINE, attempt()).await.map(A::outcome) {
            Ok(Ok(value)) => return value,
            Ok(Err(state)) => last = state,
            Err(_) => break,
        }
        sleep(pause(start.elapsed())).await;
    }
    panic!("{what}: not within {DEADLINE:?}; last state: {last}")
}

/// As [`eventually`], but blocks the thread.
#[track_caller]
pub fn eventually_blocking<A: Attempt>(what: &str, attempt: impl FnMut() -> A) -> A::Value {
    eventually_blocking_within(DEADLINE, what, attempt)
}

/// As [`eventually_blocking`], for work that takes minutes.
#[track_caller]
pub fn eventually_blocking_within<A: Attempt>(
    deadline: Duration,
    what: &str,
    mut attempt: impl FnMut() -> A,
) -> A::Value {
    let start = std::time::Instant::now();
    loop {
        match attempt().outcome() {
            Ok(value) => return value,
            Err(last) => {
                assert!(start.elapsed() < deadline, "{what}: not within {deadline:?}; last state: {last}")
            }
        }
        std::thread::sleep(pause(start.elapsed()));
    }
}

/// Awaits a future. Panics at the deadline.
pub async fn soon<T>(what: &str, future: impl IntoFuture<Output = T>) -> T {
    timeout(DEADLINE, future).await.unwrap_or_else(|_| panic!("{what}: not within {DEADLINE:?}"))
}
