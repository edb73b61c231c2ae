//! Tests with real state machines and a directory. Each test decides when time passes, who leads, and when a round runs.

mod bases;
#[cfg(feature = "cloud")]
mod cloud;
mod cuts;
mod damage;
mod epochs;
mod faults;
mod fork_search;
mod forks;
mod holes;
mod layers;
mod more_partitions;
mod new_group;
mod owners;
mod queue;
mod releases;
mod settings;
mod sizes;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use prost::Message;
use synod_primitives::Placement;
use synod_proto::counter::v1 as counter;
use synod_proto::log::v1::proposal::Body;
use synod_proto::log::v1::{Batch, OpenSession, Proposal};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Create, Query};
use synod_proto::types::v1::Member;
use synod_protocol::{Entry, EntryKind};
use synod_replica::machine::{AppliedEntry, Machine, Outcome};
use synod_replica::{BootstrapConfiguration, Configuration, Features, History};
use synod_storage::state::{KeyRange, MemoryStore, StateStore as _, Table};
use synod_types::{
    Error, ErrorCode, FeatureLevel, Limits, LogTime, PartitionId, PrimitiveId, PrimitiveKind, Result,
    SlotTable, Term,
};
use tempfile::TempDir;

use crate::store::objects::Objects;
use crate::store::{IsLast, Object, Store};
use crate::write::queue::Queue;
use crate::write::shared::{Shared, lock};
use crate::write::writer::Writer;
use crate::{BackupWindow, Checkpoint, Location, Repository, RestorePlan, Settings};

const START_MS: u64 = 1_800_000_000_000;
const ID: &str = "one";
const KEY: &str = "the first key, with at least 32 bytes";

fn bootstrap(partition: u32, partitions: u32, now_ms: u64) -> BootstrapConfiguration {
    let configuration = Configuration {
        group: format!("default/group-{now_ms}"),
        limits: Limits::default(),
        placement: Placement {
            partition: PartitionId(partition),
            slots: SlotTable::new(partitions).unwrap(),
        },
        bootstrapped_at: LogTime(now_ms),
        feature_level: FeatureLevel::LATEST,
    };
    BootstrapConfiguration {
        configuration,
        members: vec![Member { id: now_ms, ..Member::default() }],
        accept_quorum: 0,
    }
}

fn initial_state(partition: u32, partitions: u32) -> Machine {
    state_of(&bootstrap(partition, partitions, START_MS))
}

fn state_of(bootstrap: &BootstrapConfiguration) -> Machine {
    let mut store = MemoryStore::default();
    bootstrap.write(&mut store).unwrap();
    Machine::load(Box::new(store), History::default(), Features::default()).unwrap()
}

fn copy_of(machine: &Machine) -> Machine {
    let mut store = MemoryStore::default();
    for table in Table::ALL {
        for (key, value) in machine.store().scan(table, KeyRange::all()).map(|pair| pair.unwrap()) {
            store.put(table, &key, &value).unwrap();
        }
    }
    store.commit().unwrap();
    Machine::load(Box::new(store), History::after(machine.applied().position), Features::default()).unwrap()
}

/// A command for the primitive with this name, without a session.
fn command(name: &str, operation: Write) -> Proposal {
    let kind = operation.kind().unwrap();
    let create =
        Create { application: "default".into(), kind: kind.number(), name: name.into(), options: None };
    let primitive = PrimitiveId::of("default", kind, name).get();
    let command =
        Command { primitive, first_use: Some(create), operation: Some(operation), ..Command::default() };
    Proposal { body: Some(Body::Command(command.encode_to_vec().into())), ..Proposal::default() }
}

/// Data that cannot be compressed.
fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut random = synod_proto::samples::SeededRandom::new(seed);
    (0..bytes / 4).flat_map(|_| (random.below(1 << 32) as u32).to_be_bytes()).collect()
}

/// Adds a message to a queue, which puts it into a pack.
fn message(seed: u64, bytes: usize) -> Proposal {
    let push =
        synod_proto::queue::v1::PushRequest { values: vec![noise(seed, bytes).into()], ..Default::default() };
    command("jobs", Write::QueuePush(push))
}

fn open_session() -> Proposal {
    let open = OpenSession { timeout_ms: 60_000, client: String::new() };
    Proposal { body: Some(Body::OpenSession(open)), ..Proposal::default() }
}

/// Applies an entry with one proposal. Log time stands still.
fn apply(machine: &mut Machine, term: Term, proposal: Proposal) -> (Outcome, AppliedEntry) {
    let batch = Batch { proposals: vec![proposal], timers_max: 100, ..Batch::default() };
    let (index, data) = (machine.applied().log_index.next(), Bytes::from(batch.encode_to_vec()));
    let mut effects =
        machine.apply(&Entry { term, index, kind: EntryKind::Normal, data: data.clone() }).unwrap();
    (effects.outcomes.remove(0), machine.describe_applied(EntryKind::Normal, data, effects.steps))
}

fn execute(machine: &mut Machine, proposal: Proposal) -> Outcome {
    apply(machine, machine.applied().term, proposal).0
}

fn query<R: Message + Default>(machine: &Machine, primitive: PrimitiveId, operation: Read) -> Result<R> {
    let query = Query { primitive: primitive.get(), operation: Some(operation), ..Query::default() };
    let result = synod_primitives::query(machine.store(), machine.query_environment(), &query).unwrap();
    result.map(|response| R::decode(response).unwrap())
}

fn id(kind: PrimitiveKind, name: &str) -> PrimitiveId {
    PrimitiveId::of("default", kind, name)
}

fn increment() -> Proposal {
    add(1)
}

fn add(delta: i64) -> Proposal {
    command("hits", Write::CounterIncrement(counter::IncrementRequest { delta, ..Default::default() }))
}

fn hits(machine: &Machine) -> i64 {
    let get = Read::CounterGet(counter::GetRequest::default());
    query::<counter::GetResponse>(machine, id(PrimitiveKind::Counter, "hits"), get).map_or(0, |it| it.value)
}

/// Decides what happens to a write, by its name: an error fails it after its first bytes.
type Fault = Box<dyn Fn(&str) -> Result<()> + Send + Sync>;

/// A store that passes everything on, unless it has a fault.
struct Faulty {
    store: Arc<dyn Store>,
    is_unreachable: AtomicBool,
    keeps_all: AtomicBool,
    /// Whether the listing of all backups fails.
    has_no_root: AtomicBool,
    on_write: Mutex<Option<Arc<Fault>>>,
    /// Whether a listing begins with its last name.
    is_unordered: AtomicBool,
    /// The number of objects in all listings.
    listed: AtomicU64,
}

impl Faulty {
    fn new(store: Objects) -> Arc<Self> {
        let [is_unreachable, keeps_all, has_no_root, is_unordered] = [false; 4].map(AtomicBool::new);
        let (on_write, listed) = Default::default();
        Arc::new(Self {
            store: Arc::new(store),
            is_unreachable,
            keeps_all,
            has_no_root,
            is_unordered,
            on_write,
            listed,
        })
    }

    fn reach(&self) -> Result<&dyn Store> {
        if self.is_unreachable.load(SeqCst) {
            Err(Error::new(ErrorCode::Unavailable, "unreachable"))
        } else {
            Ok(&*self.store)
        }
    }

    fn set(&self, fault: impl Fn(&str) -> Result<()> + Send + Sync + 'static) {
        *lock(&self.on_write) = Some(Arc::new(Box::new(fault)));
    }
}

impl Store for Faulty {
    fn list(&self, dir: &str) -> Result<Vec<Object>> {
        self.list_after(dir, "", Arc::new(|_| false))
    }

    fn list_after(&self, dir: &str, after: &str, is_last: IsLast) -> Result<Vec<Object>> {
        if self.is_unordered.load(SeqCst) {
            let mut objects = self.reach()?.list_after(dir, after, Arc::new(|_| false))?;
            objects.sort_unstable_by(|one, other| other.name.cmp(&one.name));
            objects.truncate(objects.iter().position(&*is_last).map_or(usize::MAX, |last| last + 1));
            return Ok(objects);
        }
        let objects = self.reach()?.list_after(dir, after, is_last)?;
        self.listed.fetch_add(objects.len() as u64, SeqCst);
        Ok(objects)
    }

    fn delete_unfinished(&self, dir: &str, age: std::time::Duration) -> Result<()> {
        self.reach()?.delete_unfinished(dir, age)
    }

    fn children(&self, dir: &str) -> Result<Vec<String>> {
        if dir.is_empty() && self.has_no_root.load(SeqCst) {
            return Err(Error::new(ErrorCode::Unavailable, "unreachable"));
        }
        self.reach()?.children(dir)
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        self.reach()?.read(name, range)
    }

    fn write(&self, name: &str, bytes: u64, blocks: &mut dyn Iterator<Item = Result<Bytes>>) -> Result<()> {
        let fault = lock(&self.on_write).clone();
        let at_end =
            std::iter::once_with(|| fault.map_or(Ok(()), |fault| fault(name)).map(|()| Bytes::new()));
        self.reach()?.write(name, bytes, &mut blocks.chain(at_end))
    }

    fn delete(&self, name: &str) -> Result<()> {
        if self.keeps_all.load(SeqCst) {
            return Err(Error::new(ErrorCode::Forbidden, "cannot delete"));
        }
        self.reach()?.delete(name)
    }
}

/// The destination and the clock of a group.
struct World {
    dir: TempDir,
    store: Arc<Faulty>,
    settings: Settings,
    clock: Arc<AtomicU64>,
}

impl World {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [root, keys] = ["store", "keys"].map(|name| dir.path().join(name));
        [&root, &keys].into_iter().for_each(|dir| std::fs::create_dir(dir).unwrap());
        std::fs::write(keys.join("key"), KEY).unwrap();
        let store = Faulty::new(Objects::in_directory(&root).unwrap());
        let settings =
            Settings::new(Location { keys: Some(keys), ..Location::new(root.to_str().unwrap()) }, ID);
        Self { dir, store, settings, clock: Arc::new(AtomicU64::new(START_MS)) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Lets time pass, and returns the new time.
    fn pass(&self, ms: u64) -> u64 {
        self.clock.fetch_add(ms, SeqCst) + ms
    }

    /// A leader with a queue of this size, whose clock is ahead by `skew_ms`.
    fn node_with(&self, machine: Machine, queue_bytes: usize, skew_ms: u64) -> Node {
        let clock = self.clock.clone();
        self.node_with_clock(machine, queue_bytes, Arc::new(move || clock.load(SeqCst) + skew_ms))
    }

    /// A leader that starts with a copy of a state, in the next term.
    fn start_from(&self, volume: &Machine) -> Node {
        let mut node = self.node_with(copy_of(volume), 1 << 20, 0);
        node.term = node.term.next();
        node
    }

    fn node_with_clock(
        &self,
        machine: Machine,
        queue_bytes: usize,
        now_ms: Arc<dyn Fn() -> u64 + Send + Sync>,
    ) -> Node {
        let (shared, partition) = (
            Shared::new(Queue::new(&machine, queue_bytes), Some(self.dir.path().to_owned())),
            machine.configuration().placement.partition,
        );
        let term = machine.applied().term;
        let store = self.store.clone();
        let (machine, leads) = (Arc::new(Mutex::new(machine)), Arc::new(AtomicBool::new(true)));
        let (state, is_leader, time_ms) = (machine.clone(), leads.clone(), now_ms.clone());
        let source = Box::new(move || {
            let checkpoint = is_leader.load(SeqCst).then(|| Checkpoint::of(&lock(&state), time_ms()));
            checkpoint.ok_or_else(|| Error::new(ErrorCode::NotLeader, "not the leader"))
        });
        let open = Box::new(move || Ok(store.clone() as Arc<dyn Store>));
        let mut writer = Writer::new(self.settings.clone(), partition.get(), shared.clone(), source, open);
        writer.is_eager = true;
        Node { machine, shared, writer, leads, term, now_ms }
    }

    /// The leader of the only partition, after its first base.
    fn leader(&self) -> Node {
        let mut node = self.node_with(initial_state(0, 1), 32 << 20, 0);
        node.upload();
        node
    }

    /// Increments the counter once a second, with an upload after each. Returns the time after the last one.
    fn count(&self, node: &mut Node, times: u32) -> u64 {
        for _ in 0..times {
            self.pass(500);
            node.propose(increment());
            self.pass(500);
            node.upload();
        }
        self.pass(0)
    }

    fn repository(&self) -> Repository {
        let mut repository = Repository::open(&self.settings.location).unwrap();
        repository.bucket.store = self.store.clone();
        repository
    }

    fn warnings(&self) -> Vec<String> {
        crate::verify(&self.repository(), None, None, &self.path("scratch"), &mut |_| {}).unwrap().1
    }

    fn verify(&self, time_ms: Option<u64>) -> Result<crate::Verified> {
        self.repository().verify(None, time_ms, &self.path("scratch"), &mut |_| {})
    }

    fn windows(&self) -> Vec<(u64, u64)> {
        let since_start = |it: &BackupWindow| (it.from_ms - START_MS, it.until_ms - START_MS);
        self.repository()
            .list()
            .unwrap()
            .iter()
            .flat_map(|summary| &summary.windows)
            .map(since_start)
            .collect()
    }

    /// The counter in a restore of the only partition.
    fn hits_at(&self, time_ms: Option<u64>) -> Result<i64> {
        let repository = self.repository();
        restore(&repository, &repository.plan(None, time_ms)?, self.pass(0)).map(|group| hits(&group[0]))
    }

    /// The files of one kind in the first partition, in order.
    fn files(&self, kind: &str) -> Vec<PathBuf> {
        files_in(&self.path(&format!("store/{ID}/0/{kind}")))
    }
}

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> =
        std::fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// The partitions of a new group.
fn restore(repository: &Repository, plan: &RestorePlan, now_ms: u64) -> Result<Vec<Machine>> {
    restore_into(repository, plan, plan.cuts.len() as u32, now_ms)
}

fn restore_into(
    repository: &Repository,
    plan: &RestorePlan,
    partitions: u32,
    now_ms: u64,
) -> Result<Vec<Machine>> {
    let of = |partition| {
        repository.restore(
            plan,
            &bootstrap(partition, partitions, now_ms),
            MemoryStore::default(),
            &mut |_| Ok(()),
        )
    };
    (0..partitions).map(of).collect()
}

/// A replica and its backup.
struct Node {
    machine: Arc<Mutex<Machine>>,
    shared: Arc<Shared>,
    writer: Writer,
    leads: Arc<AtomicBool>,
    term: Term,
    now_ms: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl Node {
    fn propose(&self, proposal: Proposal) -> Outcome {
        let (outcome, entry) = apply(&mut lock(&self.machine), self.term, proposal);
        self.change_queue(|queue| queue.push(&entry, (self.now_ms)(), true));
        outcome
    }

    fn volume(&self) -> Machine {
        copy_of(&lock(&self.machine))
    }

    /// Proposes the epoch that the backup asks for, as a node does.
    fn begin_needed_epoch(&self) -> bool {
        let needed = lock(&self.shared.status).needed_epoch;
        needed.is_some_and(|begin| {
            self.propose(Proposal { body: Some(Body::BeginEpoch(begin)), ..Proposal::default() })
                .result
                .is_ok()
        })
    }

    /// Also waits for the files of the queue.
    fn change_queue(&self, change: impl FnOnce(&mut Queue)) {
        self.shared.change_queue(change);
        while lock(&self.shared.queue).is_spilling {
            std::thread::yield_now();
        }
    }

    fn round(&mut self) -> Result<()> {
        self.writer.round(Vec::new(), true)
    }

    /// Runs a round, and another that finishes the jobs of the first.
    fn upload(&mut self) {
        (0..2).for_each(|_| self.round().unwrap());
    }

    fn create_base(&mut self) -> Result<u64> {
        let (sender, receiver) = std::sync::mpsc::channel();
        self.writer.round(vec![Box::new(move |response| sender.send(response).unwrap())], true)?;
        self.round()?;
        receiver.try_recv().unwrap().map(|response| response.time_ms)
    }

    fn status(&self) -> synod_proto::admin::v1::BackupStatus {
        lock(&self.shared.status).of_leader.clone().unwrap()
    }
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, cause: &str) {
    let error = result.err().unwrap_or_else(|| panic!("no error, expected: {cause}"));
    assert!(error.message().contains(cause), "expected \"{cause}\": {error}");
    assert!(!error.message().contains(KEY), "{error}");
}
