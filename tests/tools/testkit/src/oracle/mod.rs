//! Oracles: checks of a single guarantee each, in linear or nearly linear time.
//!
//! The [`linearizability`](crate::linearizability) checker handles any history, but can be expensive. An oracle can
//! check every run, no matter how long, and reports exactly what is wrong:
//!
//! | oracle | guarantee |
//! |---|---|
//! | [`counter`] | every read value lies between the certain and the possible sum of changes |
//! | [`expiry`] | leases, TTLs and sessions do not expire early, and do expire eventually |
//! | [`fenced_register`] | a resource that rejects lower fencing tokens is protected from stale holders |
//! | [`lock`] | holders of an exclusive lock never overlap, and fencing tokens increase |
//! | [`session`] | a session reads its own writes and never reads backwards |
//! | [`version`] | versions increase, are unique, and no update is lost |
//! | [`watch`] | a watch receives every selected change once, in order |
//!
//! Oracles take plain data types, so that both the simulator and the tests with real processes can use them. They
//! return the violations: an empty list means that the guarantee holds. All times come from the clock of the recorder.
//! An operation precedes another if it returned earlier than the other was invoked.
//!
//! Limits: oracles check only necessary conditions. A history that all oracles accept can still violate
//! linearizability, and the loss of data that no client reads stays unnoticed. See
//! [`linearizability`](crate::linearizability#not-covered).
//!
//! Not in this module: recording histories, and checks that need a search.

mod clock;
pub mod counter;
pub mod expiry;
pub mod fenced_register;
pub mod lock;
pub mod session;
pub mod version;
pub mod watch;

pub use clock::ClockBound;

use synod_types::Monotonic;

/// Running aggregates of values over time. Built once from values ordered by one timestamp, then queried for any time.
struct RunningAggregate<T> {
    moments: Vec<(Monotonic, T)>,
}

impl<T: Copy> RunningAggregate<T> {
    /// Aggregates `things`, each given as a time and a contribution.
    fn new<U>(things: impl Iterator<Item = (Monotonic, U)>, start: T, add: impl Fn(T, U) -> T) -> Self {
        let mut things: Vec<_> = things.collect();
        things.sort_by_key(|(at, _)| *at);
        let mut sum = start;
        let moments = things.into_iter().map(|(at, thing)| {
            sum = add(sum, thing);
            (at, sum)
        });
        Self { moments: moments.collect() }
    }

    /// The aggregate of everything before `at`; `None` if there is nothing.
    fn earlier_than(&self, at: Monotonic) -> Option<T> {
        self.up_to(self.moments.partition_point(|(moment, _)| *moment < at))
    }

    /// The aggregate of everything up to and including `at`; `None` if there is nothing.
    fn no_later_than(&self, at: Monotonic) -> Option<T> {
        self.up_to(self.moments.partition_point(|(moment, _)| *moment <= at))
    }

    fn up_to(&self, count: usize) -> Option<T> {
        count.checked_sub(1).and_then(|index| self.moments.get(index)).map(|(_, sum)| *sum)
    }
}
