//! Runs the load generator and the nodes in turn, each until it has nothing to do. So the batches do not depend on the host.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{maybe_done, select};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;

use crate::clock::Clock;
use crate::{counters, threads};

/// The time that passes after each round of turns, if timers run.
const ROUND: Duration = Duration::from_millis(10);

const ROUNDS_MAX: usize = 3_000;

pub(crate) struct Scheduler {
    generator: Participant,
    nodes: Vec<Participant>,
}

impl Scheduler {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { generator: Participant::new(), nodes: (0..nodes).map(|_| Participant::new()).collect() }
    }

    pub(crate) fn node_runtimes(&self) -> impl Iterator<Item = &Handle> {
        self.nodes.iter().map(|node| node.runtime.handle())
    }

    /// Completes work of the load generator while time stands still.
    pub(crate) fn run(&self, work: impl Future<Output = ()>) {
        self.rounds(work, || ()).expect("a request has no reply: it might wait for a timer");
    }

    /// Completes work of the load generator while time passes.
    pub(crate) fn run_with_timers<T>(&self, clock: &mut Clock, work: impl Future<Output = T>) -> T {
        self.rounds(work, || clock.advance(ROUND)).expect("the setup does not end")
    }

    fn rounds<T>(&self, work: impl Future<Output = T>, mut after_round: impl FnMut()) -> Option<T> {
        let mut work = pin!(maybe_done(work));
        for _ in 0..ROUNDS_MAX {
            counters::exclude(|| {
                self.generator.runtime.block_on(select(work.as_mut(), pin!(self.generator.until_idle())));
            });
            if let Some(output) = work.as_mut().take_output() {
                return Some(output);
            }
            self.nodes.iter().for_each(Participant::run_with_threads);
            after_round();
        }
        None
    }
}

/// A runtime with one thread, as `synod node` has on two cores.
struct Participant {
    runtime: Runtime,
    idle: Arc<Notify>,
}

impl Participant {
    fn new() -> Self {
        let idle: Arc<Notify> = Arc::default();
        let parked = idle.clone();
        let mut builder = Builder::new_current_thread();
        builder.enable_all().on_thread_park(move || parked.notify_waiters());
        Self { runtime: builder.build().unwrap(), idle }
    }

    async fn until_idle(&self) {
        // Makes the runtime poll its sockets.
        tokio::task::yield_now().await;
        self.idle.notified().await;
    }

    fn run_with_threads(&self) {
        loop {
            self.runtime.block_on(self.until_idle());
            counters::exclude_instructions(&mut threads::wait_until_idle);
            // This queue has the tasks that other threads have woken.
            if self.runtime.metrics().global_queue_depth() == 0 {
                return;
            }
        }
    }
}
