//! The places for the connections of a port, and which addresses have them.
//!
//! One address can take all places. But when none is free, a newcomer gets one from the address with the most. So a client that leaks
//! connections locks out only itself.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::task::Context;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

/// An address with at most this part of the places loses none.
const SAFE_SHARE: usize = 16;

/// Minimum time between two warnings about a full port.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

const REMEDY: &str = "close unused clients, or raise the limit on open files";

/// The connections of this process that have lost their place.
pub(crate) static DISPLACED: LazyLock<Counter> = LazyLock::new(Counter::default);

#[derive(Default)]
struct Taken {
    /// Dropping a sender closes its connection.
    by_address: BTreeMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
    count: usize,
    last_id: u64,
    warned_at: Option<Instant>,
}

impl Taken {
    /// Returns the address with the most connections and their number, if a warning is due.
    fn due_warning(&mut self, now: Instant) -> Option<(IpAddr, usize)> {
        if self.warned_at.is_some_and(|at| now < at + WARNING_INTERVAL) {
            return None;
        }
        self.warned_at = Some(now);
        self.top()
    }

    fn top(&self) -> Option<(IpAddr, usize)> {
        self.by_address
            .iter()
            .map(|(address, places)| (*address, places.len()))
            .max_by_key(|(_, count)| *count)
    }

    fn remove(&mut self, address: IpAddr, id: u64) {
        let Some(places) = self.by_address.get_mut(&address) else { return };
        self.count -= usize::from(places.remove(&id).is_some());
        if places.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

#[derive(Clone)]
pub(crate) struct Places {
    taken: Arc<Mutex<Taken>>,
    max: usize,
}

impl Places {
    pub(super) fn new(max: usize) -> Self {
        Self { taken: Arc::default(), max }
    }

    /// If no place is free: who has the most, and what to do.
    pub(crate) fn shortage(&self) -> Option<String> {
        let taken = self.taken.lock();
        let (address, count) = taken.top().filter(|_| taken.count >= self.max)?;
        Some(format!("all {} connections are in use, {count} of them by {address}: {REMEDY}", self.max))
    }

    /// A free place, or else the newest one of the address with the most, if that has more than its share.
    pub(super) fn take(&self, address: IpAddr) -> Option<Place> {
        let mut taken = self.taken.lock();
        if taken.count >= self.max {
            if let Some((top_address, top_connections)) = taken.due_warning(Instant::now()) {
                tracing::warn!(
                    limit = self.max, %top_address, top_connections,
                    "all connections of a port are in use: {REMEDY}"
                );
            }
            let own = taken.by_address.get(&address).map_or(0, BTreeMap::len);
            let (other, places) = taken.by_address.iter().max_by_key(|(_, places)| places.len())?;
            let newest =
                places.keys().next_back().filter(|_| places.len() > (own + 1).max(self.max / SAFE_SHARE))?;
            let other = *other;
            let newest = *newest;
            taken.remove(other, newest);
            DISPLACED.inc();
        }
        taken.count += 1;
        taken.last_id += 1;
        let id = taken.last_id;
        let (sender, lost) = oneshot::channel();
        taken.by_address.entry(address).or_default().insert(id, sender);
        Some(Place { taken: self.taken.clone(), address, id, lost })
    }
}

/// The place of one connection. Dropping it frees the place.
pub(super) struct Place {
    taken: Arc<Mutex<Taken>>,
    address: IpAddr,
    id: u64,
    lost: oneshot::Receiver<()>,
}

impl Place {
    /// Whether another connection has got this place. If not, the task wakes up when that happens.
    pub(super) fn is_lost(&mut self, context: &mut Context<'_>) -> bool {
        self.lost.poll_unpin(context).is_ready()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.taken.lock().remove(self.address, self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(places: &Places, host: u8) -> Vec<Place> {
        Vec::from_iter(std::iter::from_fn(|| places.take([10, 0, 0, host].into())))
    }

    #[test]
    fn addresses_that_want_all_places_get_equal_shares() {
        let places = Places::new(60);
        let mut all = [1, 2, 3].map(|host| take_all(&places, host));
        assert_eq!(all.each_ref().map(Vec::len), [60, 30, 20]);
        for of_host in &mut all {
            of_host.retain_mut(|place| !place.is_lost(&mut Context::from_waker(std::task::Waker::noop())));
        }
        assert_eq!(all.each_ref().map(Vec::len), [20; 3]);
        assert!(take_all(&places, 1).is_empty());
        drop(all);
        assert!(places.taken.lock().by_address.is_empty());
        assert_eq!(take_all(&places, 1).len(), 60);
    }

    #[test]
    fn full_port_names_the_address_with_the_most_connections_once_a_minute() {
        let places = Places::new(3);
        let _held = [1, 2, 2].map(|host| places.take([10, 0, 0, host].into()));
        assert_eq!(places.taken.lock().warned_at, None);
        assert!(take_all(&places, 2).is_empty());
        let mut taken = places.taken.lock();
        let first = taken.warned_at.unwrap();
        assert_eq!(taken.due_warning(first + WARNING_INTERVAL / 2), None);
        assert_eq!(taken.due_warning(first + WARNING_INTERVAL), Some(([10, 0, 0, 2].into(), 2)));
    }

    #[test]
    fn full_port_closes_no_connection_of_small_clients() {
        let places = Places::new(64);
        let held = Vec::from_iter((0..64).filter_map(|number| places.take([10, 0, 0, number / 4].into())));
        assert_eq!((held.len(), take_all(&places, 99).len()), (64, 0));
    }
}
