//! A queue with many producers, whose consumer is a task.
//!
//! Any thread can add items. The first item wakes the consumer, which runs after all tasks that are ready already. So
//! the requests that arrive on several connections at the same time are processed together.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A queue whose consumer takes all items at once, so that it locks only once per batch.
#[derive(Debug)]
pub(crate) struct Inbox<T> {
    state: Mutex<State<T>>,
    arrived: Notify,
}

#[derive(Debug)]
struct State<T> {
    mail: Vec<T>,
    /// Total size of the items that were added with a size.
    bytes: usize,
    /// The consumer is waiting and must be notified.
    asleep: bool,
    closed: bool,
}

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        let state = State { mail: Vec::new(), bytes: 0, asleep: false, closed: false };
        Self { state: Mutex::new(state), arrived: Notify::new() }
    }
}

impl<T> Inbox<T> {
    /// Adds an item. Returns false if the inbox is closed.
    pub(crate) fn push(&self, item: T) -> bool {
        self.push_sized(item, 0)
    }

    /// Like [`Inbox::push`], for an item whose size counts in [`Inbox::load`].
    pub(crate) fn push_sized(&self, item: T, bytes: usize) -> bool {
        let mut state = self.state.lock();
        if state.closed {
            return false;
        }
        state.mail.push(item);
        state.bytes += bytes;
        if std::mem::take(&mut state.asleep) {
            drop(state);
            self.arrived.notify_one();
        }
        true
    }

    /// Waits for an item, the timer or `abandon`, and takes all items. Without a timer, it only yields to other tasks.
    pub(crate) async fn take(&self, into: &mut Vec<T>, timer: Option<impl Future<Output = ()>>) {
        let sleeps = {
            let mut state = self.state.lock();
            state.asleep = state.mail.is_empty() && !state.closed && timer.is_some();
            state.asleep
        };
        if sleeps && let Some(timer) = timer {
            tokio::select! {
                biased;
                () = self.arrived.notified() => {}
                () = timer => {}
            }
        } else {
            tokio::task::yield_now().await;
        }
        let mut state = self.state.lock();
        state.asleep = false;
        std::mem::swap(&mut state.mail, into);
        state.bytes = 0;
    }

    /// Rejects new items, drops the queued ones, and wakes the consumer.
    pub(crate) fn abandon(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.asleep = false;
        let mail = std::mem::take(&mut state.mail);
        drop(state);
        self.arrived.notify_one();
        drop(mail);
    }

    /// Whether the inbox is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Number of queued items, and their total size in bytes.
    pub(crate) fn load(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.mail.len(), state.bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    #[test]
    fn abandon_drops_queued_items() {
        let (inbox, item) = (Inbox::default(), Arc::new(()));
        assert!(inbox.push(item.clone()));
        assert_eq!(Arc::strong_count(&item), 2);
        inbox.abandon();
        assert_eq!(Arc::strong_count(&item), 1);
        assert!(!inbox.push(item));
    }

    #[tokio::test]
    async fn take_returns_every_item_once_in_order() {
        let inbox = Arc::new(Inbox::default());
        let sender = {
            let inbox = inbox.clone();
            thread::spawn(move || (0..10_000).for_each(|number| assert!(inbox.push(number))))
        };
        let (mut seen, mut batch) = (Vec::new(), Vec::new());
        while seen.len() < 10_000 {
            inbox.take(&mut batch, Some(sleep(LONG))).await;
            seen.append(&mut batch);
        }
        sender.join().unwrap();
        assert_eq!(seen, (0..10_000).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn abandon_wakes_consumer_and_rejects_items() {
        let inbox = Arc::new(Inbox::<u8>::default());
        let owner = {
            let inbox = inbox.clone();
            tokio::spawn(async move { inbox.take(&mut Vec::new(), Some(sleep(LONG))).await })
        };
        inbox.abandon();
        owner.await.unwrap();
        assert!(!inbox.push(1));
    }

    #[tokio::test(start_paused = true)]
    async fn take_returns_after_timeout() {
        let begin = tokio::time::Instant::now();
        Inbox::<u8>::default().take(&mut Vec::new(), Some(sleep(LONG))).await;
        assert!(begin.elapsed() >= LONG);
    }

    #[tokio::test]
    async fn load_is_number_and_size_of_queued_items() {
        let inbox = Inbox::default();
        for bytes in [100, 20, 3] {
            inbox.push_sized("item", bytes);
        }
        assert_eq!(inbox.load(), (3, 123));
        inbox.take(&mut Vec::new(), Some(sleep(LONG))).await;
        assert_eq!(inbox.load(), (0, 0));
    }
}
