//! The events that stop the supervisor: signals, and optionally the end of standard input.

use std::io;
use std::sync::Arc;

use anyhow::Context as _;
use synod_cli::signals::SignalReceiver;
use tokio::signal::unix::SignalKind;
use tokio::sync::Notify;

pub(crate) struct Stop {
    interrupt: SignalReceiver,
    terminate: SignalReceiver,
    hangup: SignalReceiver,
    has_signal: bool,
    input_closed: Arc<Notify>,
}

impl Stop {
    pub(crate) fn new(watches_input: bool) -> anyhow::Result<Self> {
        let input_closed = Arc::new(Notify::new());
        if watches_input {
            let closed = Arc::clone(&input_closed);
            // Not a blocking task, for which the runtime would wait at its end.
            let thread = std::thread::Builder::new().name("parent".to_owned()).spawn(move || {
                // A socket can report the end of the parent as an error.
                let _ = io::copy(&mut io::stdin(), &mut io::sink());
                closed.notify_one();
            });
            thread.context("cannot wait for the end of standard input")?;
        }
        let listen = |kind| SignalReceiver::new(kind).context("cannot wait for signals");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: listen(SignalKind::hangup())?,
            has_signal: false,
            input_closed,
        })
    }

    /// Completes on a signal, or at the end of standard input.
    pub(crate) async fn requested(&mut self) {
        let closed = Arc::clone(&self.input_closed);
        tokio::select! {
            () = self.signal() => {}
            () = closed.notified() => {}
        }
    }

    /// Completes on the second signal. The end of standard input does not count, because a parent can cause both.
    pub(crate) async fn forced(&mut self) {
        if !self.has_signal {
            self.signal().await;
        }
        self.signal().await;
    }

    async fn signal(&mut self) {
        tokio::select! {
            () = self.interrupt.recv() => {}
            () = self.terminate.recv() => {}
            () = self.hangup.recv() => {}
        }
        self.has_signal = true;
    }
}
