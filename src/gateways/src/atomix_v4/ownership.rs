//! Which client owns which lock and candidate.
//!
//! The group knows only the gateway, and clients of Atomix do not identify themselves. So a lock belongs to the connection on
//! which it was acquired. Every connection from the same address can unlock it, but closing it releases only the own lock:
//!
//! | connection | lock |
//! |---|---|
//! | [ends with the program](End::Exited), or breaks and the client is on this host | is released at once |
//! | [breaks](End::Broken), other client | is released after [`RECONNECT_TIMEOUT`], unless the client connects again |
//! | [is closed by the client](End::Closed) | is kept, and belongs to the next connection if it is the only one |

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use synod_client::Ownership as State;
use synod_client::election::Candidacy;
use synod_client::lock::Guard;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::Status;

/// How long a client on another host can take to connect again.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of locks and candidates of all clients, and of locks and elections that a client has open.
const OWNED_MAX: usize = 100_000;

/// Stands for a connection that its client has closed.
const CLOSED: u64 = 0;

/// The connection on which a request has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Caller {
    connection: u64,
    address: IpAddr,
}

/// How a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The client has closed it and still runs, for example because the connection was idle.
    Closed,
    /// The program has ended, and its host has closed the connection.
    Exited,
    /// The network or the host of the client has failed.
    Broken,
}

/// A lock or candidate, and its owner.
struct Owned<T> {
    owner: Caller,
    item: T,
}

/// An open connection.
struct Connection {
    address: IpAddr,
    /// How often the client has opened each lock and election.
    opened: BTreeMap<String, usize>,
}

#[derive(Default)]
struct Items {
    last_connection: u64,
    connections: BTreeMap<u64, Connection>,
    locks: BTreeMap<String, Owned<Guard>>,
    /// By election and candidate.
    candidates: BTreeMap<(String, String), Owned<Candidacy>>,
}

impl Items {
    /// The owners of all locks and candidates.
    fn owners(&mut self) -> impl Iterator<Item = &mut Caller> {
        let locks = self.locks.values_mut().map(|lock| &mut lock.owner);
        locks.chain(self.candidates.values_mut().map(|candidate| &mut candidate.owner))
    }
}

/// The locks and candidates of all clients.
pub(super) struct Ownership {
    /// The name of this gateway.
    gateway: String,
    items: Mutex<Items>,
    /// Changes when a candidate was removed.
    removals: watch::Sender<()>,
    runtime: Handle,
}

impl Ownership {
    /// Must be called on a tokio runtime.
    pub(super) fn new(gateway: String) -> Arc<Self> {
        // Candidates are named after connections. A gateway that has restarted must not use the name of an earlier candidate.
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let last_connection = u64::try_from(now.as_millis()).unwrap_or_default();
        let items = Mutex::new(Items { last_connection, ..Items::default() });
        Arc::new(Self { gateway, items, removals: watch::Sender::new(()), runtime: Handle::current() })
    }

    /// Registers a connection. It gets what belongs to earlier connections of the client.
    pub(super) fn connected(&self, address: Option<IpAddr>) -> Caller {
        let address = address.unwrap_or(Ipv6Addr::UNSPECIFIED.into());
        let mut items = self.items.lock();
        items.last_connection += 1;
        let caller = Caller { connection: items.last_connection, address };
        let open: BTreeSet<_> = items.connections.keys().copied().collect();
        let is_only = items.connections.values().all(|connection| connection.address != address);
        let is_same_client = |owner: &Caller| match owner.connection {
            // The client still runs, so it must not lose its locks when another one ends.
            CLOSED => is_only,
            connection => !open.contains(&connection),
        };
        let owners = items.owners().filter(|owner| owner.address == address && is_same_client(owner));
        owners.for_each(|owner| *owner = caller);
        items.connections.insert(caller.connection, Connection { address, opened: BTreeMap::new() });
        caller
    }

    /// Removes a connection. Unless the client still runs, also releases what belongs to it.
    pub(super) fn disconnected(self: &Arc<Self>, caller: Caller, end: End) {
        let mut items = self.items.lock();
        items.connections.remove(&caller.connection);
        if end == End::Closed {
            items.owners().filter(|owner| **owner == caller).for_each(|owner| owner.connection = CLOSED);
            return;
        }
        drop(items);
        if end == End::Exited || caller.address.is_loopback() {
            self.release(caller);
            return;
        }
        let ownership = self.clone();
        self.runtime.spawn(async move {
            tokio::time::sleep(RECONNECT_TIMEOUT).await;
            ownership.release(caller);
        });
    }

    /// Releases what belongs to a connection.
    fn release(&self, caller: Caller) {
        let mut items = self.items.lock();
        let locks: Vec<_> = items.locks.extract_if(.., |_, lock| lock.owner == caller).collect();
        let is_owned = |_: &_, candidate: &mut Owned<Candidacy>| candidate.owner == caller;
        let candidates: Vec<_> = items.candidates.extract_if(.., is_owned).collect();
        drop(items);
        if !locks.is_empty() || !candidates.is_empty() {
            let (address, locks, candidates) = (caller.address, locks.len(), candidates.len());
            tracing::info!(%address, locks, candidates, "released the locks and candidates of a client that has ended");
        }
        // Dropping them releases them in the background.
        drop((locks, candidates));
        self.removals.send_replace(());
    }

    /// Counts that a client has opened a lock or election.
    pub(super) fn opened(&self, caller: Caller, name: &str) -> Result<(), Status> {
        let mut items = self.items.lock();
        let Some(Connection { opened, .. }) = items.connections.get_mut(&caller.connection) else {
            return Ok(());
        };
        if opened.len() >= OWNED_MAX && !opened.contains_key(name) {
            return Err(Status::resource_exhausted("too many open locks and elections: close some"));
        }
        *opened.entry(name.to_owned()).or_default() += 1;
        Ok(())
    }

    /// Counts that a client has closed a lock or election. Returns whether it was the last time.
    pub(super) fn closed(&self, caller: Caller, name: &str) -> bool {
        let mut items = self.items.lock();
        let Some(Connection { opened, .. }) = items.connections.get_mut(&caller.connection) else {
            return true;
        };
        let is_open = opened.get_mut(name).is_some_and(|count| {
            *count -= 1;
            *count > 0
        });
        if !is_open {
            opened.remove(name);
        }
        !is_open
    }

    /// Stores a lock for a client.
    ///
    /// # Errors
    /// If the connection has ended, or there are too many locks. Then the lock is released.
    pub(super) fn add_lock(&self, owner: Caller, guard: Guard) -> Result<(), Status> {
        let mut items = self.items.lock();
        if !items.connections.contains_key(&owner.connection) {
            return Err(Status::cancelled("the connection has ended"));
        }
        if items.locks.len() >= OWNED_MAX {
            return Err(Status::resource_exhausted("too many locks: release some, or run another gateway"));
        }
        let name = guard.lock().name().to_owned();
        // A previous guard is lost, or the group would not have granted the lock.
        let previous = items.locks.insert(name, Owned { owner, item: guard });
        drop(items);
        drop(previous);
        Ok(())
    }

    /// Removes a lock, if a client from this address has it.
    pub(super) fn take_lock(&self, caller: Caller, name: &str) -> Option<Guard> {
        let mut items = self.items.lock();
        let is_owner = items.locks.get(name).is_some_and(|lock| lock.owner.address == caller.address);
        is_owner.then(|| items.locks.remove(name)).flatten().map(|lock| lock.item)
    }

    /// Removes a lock, if it belongs to this connection.
    pub(super) fn take_own_lock(&self, caller: Caller, name: &str) -> Option<Guard> {
        let mut items = self.items.lock();
        let is_owner = items.locks.get(name).is_some_and(|lock| lock.owner == caller);
        is_owner.then(|| items.locks.remove(name)).flatten().map(|lock| lock.item)
    }

    /// Waits while a client from another address has this candidate. Returns whether the caller has it.
    pub(super) async fn has_candidate(&self, caller: Caller, election: &str, candidate: &str) -> bool {
        let mut removals = self.removals.subscribe();
        let key = (election.to_owned(), candidate.to_owned());
        loop {
            match self.items.lock().candidates.get_mut(&key) {
                Some(found) if found.item.state() == State::Lost => return false,
                Some(found) if found.owner.address == caller.address => {
                    found.owner = caller;
                    return true;
                }
                Some(_) => {}
                None => return false,
            }
            // The sender belongs to this value.
            let _ = removals.changed().await;
        }
    }

    /// Stores a candidate for a client.
    ///
    /// # Errors
    /// As [`Ownership::add_lock`].
    pub(super) fn add_candidate(
        &self,
        owner: Caller,
        election: &str,
        candidacy: Candidacy,
    ) -> Result<(), Status> {
        let mut items = self.items.lock();
        if !items.connections.contains_key(&owner.connection) {
            return Err(Status::cancelled("the connection has ended"));
        }
        if items.candidates.len() >= OWNED_MAX {
            return Err(Status::resource_exhausted(
                "too many candidates: withdraw some, or run another gateway",
            ));
        }
        let key = (election.to_owned(), candidacy.candidate().to_owned());
        let is_entered = |found: &Owned<Candidacy>| found.item.state() != State::Lost;
        if items.candidates.get(&key).is_some_and(is_entered) {
            // The client has entered it twice at the same time. For the group, this is one candidate.
            candidacy.forget();
            return Ok(());
        }
        let previous = items.candidates.insert(key, Owned { owner, item: candidacy });
        drop(items);
        // It has lost its place already, and must not withdraw the new one.
        previous.into_iter().for_each(|previous| previous.item.forget());
        Ok(())
    }

    /// Removes candidates from an election: this one if a client from this address has it, or all of this connection.
    pub(super) fn take_candidates(
        &self,
        caller: Caller,
        election: &str,
        candidate: Option<&str>,
    ) -> Vec<Candidacy> {
        let mut items = self.items.lock();
        let is_taken = |(of, name): &(String, String), found: &mut Owned<Candidacy>| {
            let is_owner = match candidate {
                Some(candidate) => candidate == name && found.owner.address == caller.address,
                None => found.owner == caller,
            };
            of == election && is_owner
        };
        let taken = items.candidates.extract_if(.., is_taken).map(|(_, candidate)| candidate.item).collect();
        drop(items);
        self.removals.send_replace(());
        taken
    }

    /// The name of the caller's candidate if the program has set none. It keeps this name when the client connects again. In
    /// Atomix, all such candidates are one, and each of them leads.
    pub(super) fn unnamed_candidate(&self, caller: Caller, election: &str) -> String {
        let prefix = format!("{}/", self.gateway);
        let items = self.items.lock();
        let entered = items
            .candidates
            .range((election.to_owned(), prefix.clone())..)
            .take_while(|((of, name), _)| of == election && name.starts_with(&prefix))
            .find(|(_, found)| found.owner == caller);
        let name = entered.map(|((_, name), _)| name.clone());
        name.unwrap_or_else(|| format!("{prefix}{}", caller.connection))
    }
}
