//! The signals that stop a command, for commands that must clean up or say how to resume.
//!
//! While a [`Stop`] exists, a command must not block its thread on a pipe: it would not notice a signal.

use std::future::pending;
use std::io;
use std::os::fd::AsFd as _;
use std::pin::pin;
use std::time::Duration;

use crate::signals::SignalReceiver;
use futures::{Stream, StreamExt as _};
use rustix::fs::{OFlags, fcntl_getfl};
use rustix::process::Signal;
use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::unix::pipe;
use tokio::signal::unix::SignalKind;

use crate::exit::{Exit, Failure};

/// Time that a write has after a signal. It takes longer only if a pipe is full.
const WRITE_GRACE: Duration = Duration::from_millis(500);

/// Receives SIGINT, SIGTERM and SIGHUP, which then no longer end this process.
pub(crate) struct Stop {
    interrupt: SignalReceiver,
    terminate: SignalReceiver,
    hangup: SignalReceiver,
    /// Standard output, if it can report that its reader is gone.
    output: Option<pipe::Sender>,
    /// A signal that has arrived during a write, and stops the next step.
    deferred: Option<Exit>,
}

impl Stop {
    pub(crate) fn new() -> Result<Self, Failure> {
        let wait = |kind| {
            SignalReceiver::new(kind)
                .map_err(|error| Failure::new(Exit::FAULT, format!("cannot wait for signals: {error}")))
        };
        // It is never written through, so it can stay in blocking mode. A regular file cannot be watched.
        let output =
            io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked);
        Ok(Self {
            interrupt: wait(SignalKind::interrupt())?,
            terminate: wait(SignalKind::terminate())?,
            hangup: wait(SignalKind::hangup())?,
            output: output.ok(),
            deferred: None,
        })
    }

    /// As [`Stop::new`], for a command that removes what it prints. Fails if standard output is closed, or has no reader.
    pub(crate) async fn before_taking() -> Result<Self, Failure> {
        if is_output_closed() {
            return Err(Failure::new(Exit::FAULT, "cannot write the output: standard output is closed")
                .hint("no message was taken; to discard messages, redirect the output with >/dev/null"));
        }
        let mut stop = Self::new()?;
        // Lets the runtime notice a pipe that is already closed.
        tokio::task::yield_now().await;
        stop.or_closed(async { Ok::<_, Failure>(()) }).await?;
        Ok(stop)
    }

    /// Completes on a signal, with the exit code for it.
    pub(crate) async fn requested(&mut self) -> Exit {
        let signal = tokio::select! {
            () = self.interrupt.recv() => Signal::INT,
            () = self.terminate.recv() => Signal::TERM,
            () = self.hangup.recv() => Signal::HUP,
        };
        Exit::signalled(signal.as_raw())
    }

    /// Awaits the work. On a signal, drops it and fails without a message.
    pub(crate) async fn or<T, E: Into<Failure>>(
        &mut self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        if let Some(exit) = self.deferred {
            return Err(Failure::new(exit, ""));
        }
        tokio::select! {
            biased;
            done = work => done.map_err(Into::into),
            exit = self.requested() => Err(Failure::new(exit, "")),
        }
    }

    /// As [`Stop::or`], and also fails when the reader of standard output is gone. Does not start the work if it is gone already.
    pub(crate) async fn or_closed<T, E: Into<Failure>>(
        &mut self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let output = self.output.take();
        let done = tokio::select! {
            biased;
            failure = reader_gone(output.as_ref()) => Err(failure),
            done = self.or(work) => done,
        };
        self.output = output;
        done
    }

    /// Writes to standard output. After a signal, the write can still complete, so that the caller knows whether it has.
    pub(crate) async fn print(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if let Some(exit) = self.deferred {
            return Err(Failure::new(exit, ""));
        }
        let mut write = pin!(async {
            let mut output = tokio::io::stdout();
            output.write_all(bytes).await?;
            output.flush().await
        });
        let exit = tokio::select! {
            biased;
            written = &mut write => return Ok(written?),
            exit = self.requested() => exit,
        };
        self.deferred = Some(exit);
        Ok(tokio::time::timeout(WRITE_GRACE, write).await.map_err(|_| Failure::new(exit, ""))??)
    }

    /// Returns the next item, or `None` at the end of the stream or on a signal. Fails when the reader of standard output is gone.
    pub(crate) async fn or_next<T>(
        &mut self,
        items: &mut (impl Stream<Item = T> + Unpin),
    ) -> Result<Option<T>, Failure> {
        let output = self.output.take();
        let next = tokio::select! {
            biased;
            _ = self.requested() => Ok(None),
            failure = reader_gone(output.as_ref()) => Err(failure),
            item = items.next() => Ok(item),
        };
        self.output = output;
        next
    }
}

async fn reader_gone(output: Option<&pipe::Sender>) -> Failure {
    match output {
        Some(output) if output.ready(Interest::ERROR).await.is_ok() => Failure::new(Exit::BROKEN_PIPE, ""),
        _ => pending().await,
    }
}

/// Whether writes to standard output would be dropped without an error, although the user has not asked for that.
/// The standard library ignores the error of a descriptor that is only for reading, which `synod` makes of a closed one.
fn is_output_closed() -> bool {
    fcntl_getfl(io::stdout()).map_or(OFlags::RDONLY, |flags| flags & OFlags::RWMODE) == OFlags::RDONLY
}
