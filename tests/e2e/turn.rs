//! Decides which tests run at the same time: first those that can share the cluster, then the others one by one.

use std::sync::{Condvar, Mutex};
use std::time::Instant;

/// Maximum number of tests that share the cluster.
const PLACES: usize = 2;

struct Cluster {
    free: usize,
    /// Number of tests that wait for a single place.
    waiting: usize,
}

static CLUSTER: Mutex<Cluster> = Mutex::new(Cluster { free: PLACES, waiting: 0 });
static RELEASED: Condvar = Condvar::new();

/// The permission to use the cluster. Prints the time of the test on drop.
pub(crate) struct Turn {
    places: usize,
    started: Instant,
}

impl Turn {
    pub(crate) fn shared() -> Self {
        let mut cluster = CLUSTER.lock().unwrap();
        cluster.waiting += 1;
        let mut cluster = RELEASED.wait_while(cluster, |cluster| cluster.free == 0).unwrap();
        cluster.waiting -= 1;
        cluster.free -= 1;
        Self { places: 1, started: Instant::now() }
    }

    pub(crate) fn exclusive() -> Self {
        let is_in_use = |cluster: &mut Cluster| cluster.free < PLACES || cluster.waiting > 0;
        RELEASED.wait_while(CLUSTER.lock().unwrap(), is_in_use).unwrap().free = 0;
        Self { places: PLACES, started: Instant::now() }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let test = std::thread::current();
        println!("time: {:3} s {}", self.started.elapsed().as_secs(), test.name().unwrap_or_default());
        CLUSTER.lock().unwrap().free += self.places;
        RELEASED.notify_all();
    }
}
