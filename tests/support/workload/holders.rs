//! Clients that compete for locks, and use the protected resources while they consider themselves holders.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use synod_client::{Client, Group, Ownership};
use synod_testkit::oracle::fenced_register::{self, Access, FencedRegister};
use synod_testkit::oracle::lock::{self, Holding};
use tokio::task::JoinHandle;

use super::record::Record;
use super::view::View;

const LOCKS: usize = 3;
const HOLDERS_EACH: usize = 3;

/// How often a holder uses the protected resource, and the pause in between.
const USES: usize = 5;
const PAUSE: Duration = Duration::from_millis(5);

/// The recorded history of one lock.
#[derive(Default)]
struct LockHistory {
    holdings: Mutex<Vec<Holding>>,
    /// The protected resource, and its accesses in order.
    register: Mutex<(FencedRegister, Vec<Access>)>,
}

/// The running lock holders.
pub struct Holders {
    stop: Arc<AtomicBool>,
    histories: Vec<Arc<LockHistory>>,
    holders: Vec<JoinHandle<()>>,
    clients: Vec<Client>,
}

impl Holders {
    pub async fn start(view: &View, record: &Arc<Record>) -> Self {
        assert_lock_thread_shares_network();
        let stop = Arc::new(AtomicBool::new(false));
        let histories: Vec<Arc<LockHistory>> = (0..LOCKS).map(|_| Arc::default()).collect();
        let (mut holders, mut clients) = (Vec::new(), Vec::new());
        for number in 0..LOCKS * HOLDERS_EACH {
            let (client, group) = view.client().await;
            clients.push(client);
            let holder = Holder {
                number: number as u64,
                lock: number % LOCKS,
                history: histories[number % LOCKS].clone(),
                record: record.clone(),
                stop: stop.clone(),
            };
            holders.push(tokio::spawn(holder.run(group)));
        }
        Self { stop, histories, holders, clients }
    }

    /// Stops all holders and checks the recorded histories. Returns the number of grants.
    pub async fn check(self) -> usize {
        self.stop.store(true, Ordering::SeqCst);
        join_all(self.holders).await.into_iter().for_each(Result::unwrap);
        join_all(self.clients.iter().map(Client::close)).await;
        let grants = self.histories.iter().map(|history| {
            let holdings = history.holdings.lock().unwrap();
            assert_eq!(lock::violations(&holdings), [], "{holdings:#?}");
            let (_, accesses) = &*history.register.lock().unwrap();
            assert_eq!(fenced_register::violations(accesses), []);
            holdings.len()
        });
        grants.sum()
    }
}

/// All clients of a process keep their locks on one thread, which stays in the network namespace of its first user. From another
/// namespace, the holders would reach the nodes of another test, or none.
fn assert_lock_thread_shares_network() {
    // Systems without this directory have no namespaces.
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    for thread in threads.map(|entry| entry.path()) {
        if std::fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.trim_end() == "synod locks") {
            let theirs = std::fs::read_link(thread.join("ns/net")).unwrap();
            let ours = std::fs::read_link("/proc/thread-self/ns/net").unwrap();
            assert_eq!(theirs, ours, "run this test in a process of its own");
        }
    }
}

struct Holder {
    number: u64,
    lock: usize,
    history: Arc<LockHistory>,
    record: Arc<Record>,
    stop: Arc<AtomicBool>,
}

impl Holder {
    async fn run(self, group: Group) {
        let lock = group.lock(format!("lock-{}", self.lock));
        let own = format!("holder-{}", self.number);
        for round in 0.. {
            if self.stop.load(Ordering::SeqCst) {
                return;
            }
            let requested_at = self.record.now();
            let mut acquire = lock.acquire().wait(Duration::from_secs(5));
            // With the same request ID, the client gets its lock back if its last release has not arrived yet.
            if round % 2 == 0 {
                acquire = acquire.recoverable(&own, Duration::from_secs(10));
            }
            // Retry after a timeout.
            let Ok(guard) = acquire.await else { continue };
            let fence = guard.fence().get();
            let from = self.record.now();
            let mut until = from;
            for _ in 0..USES {
                let now = self.record.now();
                if guard.state() == Ownership::Lost {
                    break;
                }
                until = now;
                self.use_resource(fence);
                super::pace(PAUSE).await;
            }
            let holding = Holding { holder: self.number, fence, reading: false, requested_at, from, until };
            self.history.holdings.lock().unwrap().push(holding);
            // The lock might already be lost.
            let _ = guard.release().await;
        }
    }

    fn use_resource(&self, fence: u64) {
        let (register, accesses) = &mut *self.history.register.lock().unwrap();
        let accepted = register.write(fence, self.number).is_ok();
        accesses.push(Access { holder: self.number, fence, accepted });
    }
}
