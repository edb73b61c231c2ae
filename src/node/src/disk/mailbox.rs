//! A queue with many producers, whose consumer is a thread. The counterpart for a task is
//! [`Inbox`](crate::host::inbox::Inbox).

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A queue whose consumer takes all items at once, so that it locks only once per batch.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    state: Mutex<State<T>>,
    arrived: Condvar,
}

#[derive(Debug)]
struct State<T> {
    mail: Vec<T>,
    /// The consumer is waiting and must be notified.
    asleep: bool,
    closed: bool,
}

impl<T> Default for Mailbox<T> {
    fn default() -> Self {
        let state = State { mail: Vec::new(), asleep: false, closed: false };
        Self { state: Mutex::new(state), arrived: Condvar::new() }
    }
}

impl<T> Mailbox<T> {
    /// Adds an item. Returns false if the mailbox is closed.
    pub(crate) fn push(&self, item: T) -> bool {
        let mut state = self.lock();
        if state.closed {
            return false;
        }
        state.mail.push(item);
        if std::mem::take(&mut state.asleep) {
            drop(state);
            self.arrived.notify_one();
        }
        true
    }

    /// Waits for an item, the timeout or `close`, and takes all items.
    pub(crate) fn take(&self, into: &mut Vec<T>, timeout: Option<Duration>) {
        let mut state = self.lock();
        if state.mail.is_empty() && !state.closed && timeout != Some(Duration::ZERO) {
            state.asleep = true;
            state = match timeout {
                None => self
                    .arrived
                    .wait_while(state, |state| state.asleep)
                    .unwrap_or_else(PoisonError::into_inner),
                Some(timeout) => {
                    let waited = self.arrived.wait_timeout_while(state, timeout, |state| state.asleep);
                    waited.unwrap_or_else(PoisonError::into_inner).0
                }
            };
            state.asleep = false;
        }
        std::mem::swap(&mut state.mail, into);
    }

    /// Rejects new items and wakes the consumer, which can still take the queued ones.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        state.asleep = false;
        drop(state);
        self.arrived.notify_one();
    }

    /// Whether the mailbox is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    /// Ignores poisoning: the queue is consistent even if a thread panicked while it held the lock.
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use super::*;

    #[test]
    fn take_returns_every_item_once_in_order() {
        let mailbox = Arc::new(Mailbox::default());
        let sender = {
            let mailbox = mailbox.clone();
            thread::spawn(move || (0..10_000).for_each(|number| assert!(mailbox.push(number))))
        };
        let (mut seen, mut batch) = (Vec::new(), Vec::new());
        while seen.len() < 10_000 {
            mailbox.take(&mut batch, None);
            seen.append(&mut batch);
        }
        sender.join().unwrap();
        assert_eq!(seen, (0..10_000).collect::<Vec<_>>());
    }

    #[test]
    fn close_wakes_consumer_and_rejects_items() {
        let mailbox = Arc::new(Mailbox::<u8>::default());
        let owner = {
            let mailbox = mailbox.clone();
            thread::spawn(move || mailbox.take(&mut Vec::new(), None))
        };
        mailbox.close();
        owner.join().unwrap();
        assert!(!mailbox.push(1));
    }
}
