//! Phases of a graceful shutdown.

use std::time::Duration;

use synod_types::{Error, ErrorCode};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Serving,
    /// Ends the requests for messages that have no session, and the calls of etcd clients that wait for a lock. Everything
    /// else continues, because they depend on it.
    EndingReceives,
    /// Rejects new calls. Session streams continue, because their requests are answered with the new leader.
    HandingOver,
    /// Rejects everything new and finishes requests in flight.
    Closing,
}

/// The phase of the node's shutdown. It only moves forward.
#[derive(Debug, Default)]
pub(crate) struct Drain {
    stage: watch::Sender<Stage>,
    /// Has one receiver for each task of [`Drain::spawn`].
    tasks: watch::Sender<()>,
}

/// The error of a call that the shutdown rejects or ends.
pub(crate) fn shutting_down() -> Error {
    Error::new(ErrorCode::Unavailable, "the node is shutting down: try another node")
}

impl Drain {
    /// Prepares the shutdown: the node takes no more messages for callers without a session.
    pub(crate) fn end_receives(&self) {
        self.advance(Stage::EndingReceives);
    }

    /// Starts the shutdown: the node hands over leadership.
    pub(crate) fn hand_over(&self) {
        self.advance(Stage::HandingOver);
    }

    /// Rejects all new requests from now on.
    pub(crate) fn close(&self) {
        self.advance(Stage::Closing);
    }

    fn advance(&self, to: Stage) {
        self.stage.send_modify(|stage| *stage = to.max(*stage));
    }

    /// Whether the shutdown has started.
    pub(crate) fn has_started(&self) -> bool {
        *self.stage.borrow() >= Stage::HandingOver
    }

    /// Waits until the shutdown starts.
    pub(crate) async fn started(&self) {
        self.reached(Stage::HandingOver).await;
    }

    /// Waits for [`Drain::end_receives`].
    pub(crate) async fn receives_ended(&self) {
        self.reached(Stage::EndingReceives).await;
    }

    /// Waits for [`Drain::close`].
    pub(crate) async fn closed(&self) {
        self.reached(Stage::Closing).await;
    }

    async fn reached(&self, stage: Stage) {
        // This cannot fail: `self` owns the sender.
        let _ = self.stage.subscribe().wait_for(|current| *current >= stage).await;
    }

    /// Starts a task that the shutdown waits for. Does nothing if the runtime has ended.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let Ok(runtime) = Handle::try_current() else { return };
        let (running, task) = (self.tasks.subscribe(), Box::pin(task));
        runtime.spawn(async move {
            task.await;
            drop(running);
        });
    }

    /// Waits until no such task runs, but no longer than `limit`.
    pub(crate) async fn finish_tasks(&self, limit: Duration) {
        if timeout(limit, self.tasks.closed()).await.is_err() {
            tracing::warn!(
                requests = self.tasks.receiver_count(),
                "timeout while cleaning up after requests"
            );
        }
    }

    /// Checks that a request for messages without a session can start.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`]. Nothing was executed.
    pub(crate) fn admit_receive(&self) -> Result<(), Error> {
        self.admit_before(Stage::EndingReceives)
    }

    /// Checks that a new call can start.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`]. Nothing was executed.
    pub(crate) fn admit_call(&self) -> Result<(), Error> {
        self.admit_before(Stage::HandingOver)
    }

    /// Checks that a session stream, or a request on one, can start.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`]. Nothing was executed.
    pub(crate) fn admit_stream(&self) -> Result<(), Error> {
        self.admit_before(Stage::Closing)
    }

    fn admit_before(&self, stage: Stage) -> Result<(), Error> {
        if *self.stage.borrow() < stage { Ok(()) } else { Err(shutting_down()) }
    }
}
