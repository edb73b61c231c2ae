//! The Tokio runtimes of a client.

use std::sync::{Mutex, PoisonError};

use synod_types::ErrorCode;
use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::error::{Error, Result};

/// The runtime that runs the tasks of a client, whichever runtime its callers use.
#[derive(Clone, Debug)]
pub(crate) struct Runtime {
    handle: Handle,
    /// Closed when the runtime shuts down.
    running: watch::Receiver<()>,
}

/// A runtime that starts on first use, and runs until the program ends.
type Permanent = Mutex<Option<(Runtime, tokio::runtime::Runtime)>>;

impl Runtime {
    /// The runtime of the caller.
    pub(crate) fn current() -> Self {
        let (sender, running) = watch::channel(());
        let handle = Handle::current();
        // The runtime drops this task, and with it the sender, when it shuts down.
        handle.spawn(async move { sender.closed().await });
        Self { handle, running }
    }

    /// The runtime that keeps the locks and candidacies of all clients in this process. It has a thread of its own, so that
    /// they are not lost while tasks of the program block or use all threads of their runtime.
    ///
    /// # Errors
    /// [`ErrorCode::Unavailable`] if the runtime cannot be created.
    pub(crate) fn background() -> Result<Self> {
        static LOCKS: Permanent = Mutex::new(None);
        Self::permanent(&LOCKS, "synod locks")
    }

    /// The runtime of the clients that have none of the program. Their requests must not delay the renewal of locks.
    pub(crate) fn of_static_clients() -> Result<Self> {
        static CLIENTS: Permanent = Mutex::new(None);
        Self::permanent(&CLIENTS, "synod clients")
    }

    fn permanent(runtime: &Permanent, thread: &str) -> Result<Self> {
        let mut background = runtime.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((running, _)) = &*background {
            return Ok(running.clone());
        }
        let failed = |error: std::io::Error| {
            Error::new(ErrorCode::Unavailable, format!("cannot start the thread {thread:?}: {error}"))
        };
        // Unlike a runtime for the current thread, this one needs no system call to wake a task while it is busy.
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name(thread).enable_all().build();
        let runtime = runtime.map_err(failed)?;
        let started = {
            let _current = runtime.enter();
            Self::current()
        };
        Ok(background.insert((started, runtime)).0.clone())
    }

    /// Starts a task on this runtime.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.handle.spawn(task)
    }

    /// Makes this the current runtime of the thread.
    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        self.handle.enter()
    }

    /// # Errors
    /// [`ErrorCode::Cancelled`] if the runtime has shut down.
    pub(crate) fn check(&self) -> Result<()> {
        self.running.has_changed().map(drop).map_err(|_| {
            let message = "the Tokio runtime on which the client was built has shut down: build a client on each \
                           runtime, or build it on one that runs until the program ends";
            Error::new(ErrorCode::Cancelled, message)
        })
    }

    /// Why a task of the client has ended: its runtime has shut down, or the program has closed the client.
    pub(crate) fn why_ended(&self) -> Error {
        self.check().err().unwrap_or_else(Error::closed)
    }
}
