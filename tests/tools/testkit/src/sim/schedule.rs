//! The event queue of the simulation.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use synod_types::Monotonic;

/// Events ordered by time, and at equal times by the order in which they were scheduled.
pub(super) struct Schedule<E> {
    /// The time, a sequence number, and the index of the event. Events are large, so the heap does not contain them
    /// directly.
    queue: BinaryHeap<Reverse<(Monotonic, u64, usize)>>,
    events: Vec<Option<E>>,
    free: Vec<usize>,
    planned: u64,
}

impl<E> Schedule<E> {
    pub(super) const fn new() -> Self {
        Self { queue: BinaryHeap::new(), events: Vec::new(), free: Vec::new(), planned: 0 }
    }

    /// Schedules an event.
    pub(super) fn at(&mut self, at: Monotonic, event: E) {
        let place = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[place] = Some(event);
        self.planned += 1;
        self.queue.push(Reverse((at, self.planned, place)));
    }

    /// The time of the next event.
    pub(super) fn next_time(&self) -> Option<Monotonic> {
        self.queue.peek().map(|Reverse((at, _, _))| *at)
    }

    /// Takes the next event if it is due no later than `end`.
    pub(super) fn next_until(&mut self, end: Monotonic) -> Option<(Monotonic, E)> {
        let Reverse((at, _, place)) = *self.queue.peek()?;
        if at > end {
            return None;
        }
        self.queue.pop();
        self.free.push(place);
        self.events[place].take().map(|event| (at, event))
    }
}
