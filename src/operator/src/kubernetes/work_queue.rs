//! Queue of objects to reconcile, without duplicates.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

use futures::Stream;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A queue without duplicates: its length is at most the number of distinct items, however often each is pushed.
#[derive(Debug)]
pub(crate) struct WorkQueue<T> {
    pending: Mutex<HashSet<T>>,
    filled: Notify,
}

impl<T: Eq + Hash> WorkQueue<T> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { pending: Mutex::new(HashSet::new()), filled: Notify::new() })
    }

    pub(crate) fn push(&self, item: T) {
        self.pending.lock().insert(item);
        self.filled.notify_one();
    }

    fn take_all(&self) -> HashSet<T> {
        std::mem::take(&mut *self.pending.lock())
    }

    /// The items of the queue, for a single consumer. The stream never ends.
    pub(crate) fn stream(self: Arc<Self>) -> impl Stream<Item = T> + Send
    where
        T: Send,
    {
        futures::stream::unfold((self, HashSet::new().into_iter()), |(queue, mut taken)| async move {
            loop {
                if let Some(next) = taken.next() {
                    return Some((next, (queue, taken)));
                }
                taken = queue.take_all().into_iter();
                if taken.len() == 0 {
                    queue.filled.notified().await;
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    #[tokio::test]
    async fn stream_yields_an_item_once_that_was_pushed_twice() {
        let queue = WorkQueue::new();
        for number in [1, 2, 1] {
            queue.push(number);
        }
        let mut stream = std::pin::pin!(queue.clone().stream());
        let mut both = [stream.next().await, stream.next().await];
        both.sort_unstable();
        assert_eq!(both, [Some(1), Some(2)]);
        assert_eq!(stream.next().now_or_never(), None, "the queue is empty");
        queue.push(1);
        assert_eq!(stream.next().await, Some(1));
    }
}
