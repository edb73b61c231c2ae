//! A state that is bad while any of several parts has a fault, such as the connection of a group while any of its links is down.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::watch;

/// Whether there is no fault. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    faults: Arc<AtomicUsize>,
    is_good: watch::Sender<bool>,
}

/// A fault, until it is dropped.
#[derive(Debug)]
pub(crate) struct Fault(Health);

impl Default for Health {
    fn default() -> Self {
        Self { faults: Arc::default(), is_good: watch::Sender::new(true) }
    }
}

impl Health {
    pub(crate) fn is_good(&self) -> bool {
        *self.is_good.borrow()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<bool> {
        self.is_good.subscribe()
    }

    pub(crate) fn fault(&self) -> Fault {
        self.faults.fetch_add(1, Ordering::AcqRel);
        self.publish();
        Fault(self.clone())
    }

    fn publish(&self) {
        self.is_good.send_if_modified(|is_good| {
            let now = self.faults.load(Ordering::Acquire) == 0;
            std::mem::replace(is_good, now) != now
        });
    }
}

impl Drop for Fault {
    fn drop(&mut self) {
        self.0.faults.fetch_sub(1, Ordering::AcqRel);
        self.0.publish();
    }
}
