//! Kills replicas of the API server's datastore during every test, if the local cluster runs on Synod.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use synod_harness::{eventually_blocking, http};

/// The ports of the replicas, as in `cluster/up`.
const PORTS: [u16; 3] = [2379, 2389, 2399];

/// Time from the start of a test to its first kill, and between kills.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_secs(15);

/// Number of kills in all tests so far.
static KILLS: AtomicUsize = AtomicUsize::new(0);

/// Waits until the last kill is over, and postpones the next one until the result is dropped. For commands that a test cannot
/// repeat after an interruption.
pub(crate) fn without_kills() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    if has_kills() {
        wait_until_ready();
    }
    turn
}

/// The directory of the group, if the cluster runs on Synod.
fn directory() -> Option<PathBuf> {
    let cluster = PathBuf::from(std::env::var_os("CLUSTER")?);
    Some(cluster.join("datastore/default/kubernetes")).filter(|directory| directory.exists())
}

/// Whether replicas of the datastore are killed during the tests.
pub(crate) fn has_kills() -> bool {
    directory().is_some()
}

/// Whether a kill explains an error of the API server. As on etcd, the request might have been executed.
pub(crate) fn is_interruption(error: &str) -> bool {
    let texts = [
        "etcdserver: request timed out",
        "etcdserver: leader changed",
        "etcdserver: no leader",
        "rpc error: code = Unavailable",
        "storage is (re)initializing",
        "Too large resource version",
    ];
    has_kills() && texts.iter().any(|text| error.contains(text))
}

/// Kills the leader and a follower in turn, until it is dropped.
pub(crate) struct Kills {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Kills {
    /// Does nothing on other datastores. Concurrent tests share the kills, so that only one replica is down at a time.
    pub(crate) fn start() -> Arc<Self> {
        static CURRENT: Mutex<Weak<Kills>> = Mutex::new(Weak::new());
        let mut current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
        let kills = current.upgrade().unwrap_or_else(|| Arc::new(Self::spawn()));
        *current = Arc::downgrade(&kills);
        kills
    }

    fn spawn() -> Self {
        let (stop, stopped) = channel();
        let thread = directory().map(|directory| std::thread::spawn(move || run(&directory, &stopped)));
        let is_requested = std::env::var("DATASTORE").is_ok_and(|datastore| datastore == "synod");
        assert!(thread.is_some() || !is_requested, "the cluster does not run on Synod: start a new one");
        Self { stop, thread }
    }
}

impl Drop for Kills {
    fn drop(&mut self) {
        // The thread might have failed.
        let _ = self.stop.send(());
        let has_failed = self.thread.take().is_some_and(|thread| thread.join().is_err());
        assert!(!has_failed || std::thread::panicking(), "the datastore has failed");
    }
}

fn run(directory: &Path, stopped: &Receiver<()>) {
    let mut pause = FIRST_PAUSE;
    while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        let _turn = without_kills();
        let leader = wait_until_ready();
        let number = KILLS.fetch_add(1, Ordering::Relaxed);
        let node = (leader + number % 2) % PORTS.len();
        let pid = std::fs::read_to_string(directory.join(format!("node-{node}.pid"))).unwrap();
        assert!(Command::new("kill").args(["-KILL", pid.trim()]).status().unwrap().success());
        println!("datastore kill {}: node-{node}, the leader was node-{leader}", number + 1);
        pause = PAUSE;
    }
}

/// Waits until all replicas have a leader, so that a kill leaves a majority. Returns the leader.
fn wait_until_ready() -> usize {
    let metrics = |port| http::get_blocking(format!("127.0.0.1:{port}"), "/metrics").map(|page| page.body);
    eventually_blocking("all replicas of the datastore have a leader", || {
        let pages = PORTS.map(|port| metrics(port).unwrap_or_default());
        let leader = pages.iter().position(|page| page.contains("\netcd_server_is_leader 1"));
        leader.filter(|_| pages.iter().all(|page| page.contains("\netcd_server_has_leader 1")))
    })
}
