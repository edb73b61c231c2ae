//! All roles in one type.
//!
//! ```text
//!   Remote ──► service ──► proposing ──► acceptors of the members
//!      ▲                       │               │
//!      └── observation ◄── learned ◄────── learning ◄── `learned` of the other participants
//! ```
//!
//! Invariants:
//! - Each list of members has acceptors of its own, as [`Successor`](crate::Successor) requires.
//! - Every participant stores all chosen entries, or a checkpoint for the trimmed ones. So all skip the same repeated
//!   submissions, and former members can stop.

mod admission;
mod config;
mod entry;
mod history;
mod identity;
mod learned;
mod learning;
mod observation;
mod proposing;
mod remote;
mod service;
#[cfg(test)]
mod tests;
mod trimming;

pub(crate) use config::check_addresses;
pub use config::{Config, ConfigError, Member, Membership};
pub use entry::Submission;
pub use observation::Observation;
pub use remote::Remote;

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::TcpListener;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use self::entry::ENTRY_BYTES_MAX;
use self::history::Epoch;
use self::identity::Identity;
use self::learned::Learned;
use self::observation::Source;
use self::proposing::{Proposing, Turns};
use self::service::Acceptors;
use crate::rpc::wire::{Call, Recipient};
use crate::rpc::{Connection, Peer};
use crate::{
    Acceptor, Canceller, Cluster, Error, IdGenerator, PrefixedLog, Problems, Proposer, Rpc, RpcServer,
};

/// An acceptor, a proposer and an observer of one log, with a server for the other participants and for [`Remote`] clients.
///
/// The log is available while a majority of its members runs. Each participant stores all slots that are not trimmed.
/// Dropping a participant stops it, and waits up to 10 seconds for servers that do not respond.
///
/// ```
/// use std::net::TcpListener;
/// use std::time::Duration;
/// use synod_paxos::{Config, Member, MemoryLog, Participant, Security, Submission};
///
/// let listener = TcpListener::bind("127.0.0.1:0")?;
/// let members = [Member::new(1, listener.local_addr()?.to_string())];
/// let config = Config::new(1, members, Security::plain_text())?;
/// let log = MemoryLog::default();
/// Participant::create(&config, &log)?;
/// let participant = Participant::open(config, listener, log)?;
///
/// let timeout = Duration::from_secs(60);
/// let slot = participant.append(&Submission::new("blue")?, timeout)?;
/// assert_eq!(participant.observe(0).receive(timeout)?, (slot, b"blue".to_vec()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[non_exhaustive]
pub struct Participant {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
    _server: RpcServer,
}

struct Shared {
    config: Config,
    identity: Mutex<Identity>,
    /// Held during an attempt to be admitted.
    admission: Mutex<()>,
    acceptors: Mutex<Acceptors>,
    /// The acceptors have been trimmed up to this slot.
    acceptors_trimmed: Mutex<u64>,
    turns: Turns,
    learned: Arc<Learned>,
    /// The members of the last requested reconfiguration. A new participant might know no others that still run.
    announced: Mutex<Vec<Member>>,
    canceller: Canceller,
    problems: Problems,
}

impl Shared {
    fn peer(&self, member: &Member) -> Peer {
        let to = Recipient { server: member.server, log: self.config.checksum() };
        Peer::new(&member.address, Some(to), &self.config.security, &self.problems)
    }

    fn cluster(&self, epoch: &Epoch) -> io::Result<Cluster> {
        let peers =
            epoch.members.list.iter().map(|member| self.peer(member).among(&epoch.members.list)).collect();
        let transport = Rpc::to_peers(peers, epoch.start.first_slot, ENTRY_BYTES_MAX, self.problems.clone())?;
        Ok(Cluster::new(transport).succeeding(&epoch.start).with_canceller(self.canceller.clone()))
    }
}

impl Participant {
    /// Prepares an empty log for [`Participant::open`]. Changes nothing if the log already has a participant.
    ///
    /// Call it once for each server number, in a setup step that a restart does not repeat.
    ///
    /// # Errors
    /// If the log fails.
    pub fn create(config: &Config, log: &impl PrefixedLog) -> io::Result<()> {
        Identity::create(config, log.with_prefix("identity")?)
    }

    /// Starts the participant that the log belongs to. It does not wait for the other members.
    ///
    /// It uses the prefixes `identity`, `ids`, `chosen` and `acceptor-*` of the log.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if the log is empty. [`io::ErrorKind::InvalidInput`] if it has the data of another server
    /// number or of other initial members. Otherwise, if the log or the listener fails.
    pub fn open(config: Config, listener: TcpListener, log: impl PrefixedLog + 'static) -> io::Result<Self> {
        let identity = Identity::open(&config, log.with_prefix("identity")?)?;
        // With the server number, a participant could repeat a ballot after the loss of its data.
        let ids = IdGenerator::open(identity.register.incarnation, log.with_prefix("ids")?)?;
        let learned = Arc::new(Learned::open(log.with_prefix("chosen")?, config.initial.clone())?);
        let epoch = learned.state().history.epoch.clone();
        let mut acceptors = Acceptors::new(move |first_slot| {
            Acceptor::open(log.with_prefix(&format!("acceptor-{first_slot}"))?)
        });
        acceptors.get(epoch.start.first_slot)?;
        let shared = Arc::new(Shared {
            config,
            identity: Mutex::new(identity),
            admission: Mutex::default(),
            acceptors: Mutex::new(acceptors),
            acceptors_trimmed: Mutex::default(),
            turns: Turns::default(),
            learned,
            announced: Mutex::default(),
            canceller: Canceller::default(),
            problems: Problems::default(),
        });
        shared.problems.note("voting", &shared.is_voter());
        shared.turns.put(Proposing { proposer: Proposer::new(shared.cluster(&epoch)?, ids), epoch });
        let (serving, security) = (shared.clone(), shared.config.security.clone());
        let serve = move |call: Call, connection: &mut Connection| serving.serve(&call, connection);
        let server = RpcServer::with_handler(listener, security, serve)?;
        let mut participant = Self { shared, tasks: Vec::new(), _server: server };
        participant.spawn(Shared::learn)?;
        participant.spawn(Shared::catch_up)?;
        participant.spawn(Shared::follow_trims)?;
        Ok(participant)
    }

    fn spawn(&mut self, task: impl FnOnce(&Shared) + Send + 'static) -> io::Result<()> {
        let shared = self.shared.clone();
        self.tasks.push(thread::Builder::new().spawn(move || task(&shared))?);
        Ok(())
    }

    /// Appends a value to the log, and returns its slot.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the outcome is unknown: repeat the call with the same submission, on any participant.
    /// [`Error::Io`] if the log fails.
    pub fn append(&self, submission: &Submission, timeout: Duration) -> Result<u64, Error> {
        self.shared.append(&submission.0, deadline_after(timeout))
    }

    /// Streams the values from a slot on.
    pub fn observe(&self, first_slot: u64) -> Observation {
        Observation::new(Source::Local(self.shared.learned.clone(), first_slot))
    }

    /// Removes the slots before `first_slot` on all participants. It returns when this one has freed their space.
    ///
    /// Observers of these slots receive [`Error::Compacted`], also on a participant that lags. So first store a snapshot of their
    /// effects that all observers can read. Releases without this call cannot open a trimmed log, or catch up across a trim.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the outcome is unknown: repeat the call. [`Error::Io`] if the log fails, or with
    /// [`io::ErrorKind::InvalidInput`] if this participant has not learned all these slots.
    pub fn trim(&self, first_slot: u64, timeout: Duration) -> Result<(), Error> {
        self.shared.trim(first_slot, deadline_after(timeout))
    }

    /// The latest members that this participant knows.
    pub fn membership(&self) -> Membership {
        Membership(self.shared.learned.state().history.epoch.members.clone())
    }

    /// Replaces the members, unless the current ones have this version or a later one.
    ///
    /// Start the new members first. Stop the former ones when [`Participant::membership`] of a majority of the new ones has
    /// this version: until then, these copy the log.
    ///
    /// # Errors
    /// [`Error::Timeout`] if the outcome is unknown: repeat the call. [`Error::Io`] if the log fails, or if no majority of the
    /// new members responds.
    pub fn reconfigure(&self, membership: &Membership, timeout: Duration) -> Result<(), Error> {
        self.shared.reconfigure(&membership.0, deadline_after(timeout))
    }

    /// Follows a feed, such as a watch of a service registry: repeats [`Participant::reconfigure`] with its highest version.
    ///
    /// Any number of participants can follow feeds, provided that a version has the same members in all of them.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn follow(&mut self, feed: Receiver<Membership>) -> io::Result<()> {
        self.spawn(move |shared| shared.follow(&feed))
    }

    /// Why members do not respond, or background tasks fail. The result stays up to date.
    pub fn problems(&self) -> Problems {
        self.shared.problems.clone()
    }

    /// The number of other servers whose incarnation this participant has stored.
    #[cfg(test)]
    pub(crate) fn servers_met(&self) -> usize {
        crate::lock(&self.shared.identity).register.others.len()
    }
}

impl Drop for Participant {
    fn drop(&mut self) {
        self.shared.canceller.cancel();
        self.shared.learned.close();
        for task in self.tasks.drain(..) {
            let _ = task.join();
        }
    }
}

fn random() -> u64 {
    // Each state has other keys, which start at random in each thread.
    RandomState::new().hash_one((std::process::id(), SystemTime::now()))
}

/// The end of a timeout. `Duration::MAX` would overflow.
fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(Duration::from_secs(u32::MAX.into()))
}
