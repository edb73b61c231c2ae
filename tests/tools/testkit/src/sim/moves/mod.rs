//! Two competing models of `synod import etcd --from` move a keyspace during faults. Then it is frozen and unfrozen.
//!
//! - Before the commit, the keyspace rejects reads and writes, and only the latest run can take steps.
//! - The keys and their history are those of the source, with the same revisions.
//! - A lease outlasts the move and the freeze. A frozen keyspace gets no revision.
//!
//! The checks read the reference state machine, which all replicas must equal. No fault of this run delays a request, so one
//! without a reply is executed before the next one, or never.

mod source;

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use synod_proto::etcd::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest, request_op};
use synod_proto::etcd::mvccpb::KeyValue;
use synod_proto::keyspace::v1::import_request::{
    Abort, Add, Advance, BeginMove, Commit, Compact, Resume, Step,
};
use synod_proto::keyspace::v1::r#move::Stage;
use synod_proto::keyspace::v1::record::{Item, Lease};
use synod_proto::keyspace::v1::state_response::State;
use synod_proto::keyspace::v1::{self as wire, Move, Record};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::session::v1::reply;
use synod_types::{Error, ErrorCode, Monotonic, Reason};

use self::source::Etcd;
use super::direct;
use super::expensive::KEYSPACE;
use super::invariants::{Check, Violation};
use super::plan::Fault;
use super::world::World;

const FAULTS: [Fault; 5] =
    [Fault::Kill, Fault::PowerCut, Fault::TornWrite, Fault::Partition, Fault::Transfer];
const RUN_TIMEOUT: Duration = Duration::from_secs(900);
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
const LEASE: Lease = Lease { id: 7, ttl_ms: 2_000 };

/// The revision of the snapshot, and that of the copy from which on a command freezes the source.
const SNAPSHOT: i64 = 5;
const FREEZE_FROM: i64 = 12;

/// What a command knows. It forgets all of it after a failure.
#[derive(Default)]
struct Run {
    progress: Option<Move>,
    /// The remaining steps of the snapshot, the next one last.
    copying: Vec<Step>,
}

struct Takeover<'a> {
    world: &'a mut World,
    etcd: Etcd,
    /// The run and the time of the last acknowledged step before the commit.
    acknowledged: (u64, Monotonic),
    rejected: u64,
}

fn violation(what: impl ToString) -> Violation {
    Violation::new("keyspace moves", what.to_string())
}

fn equal<T: PartialEq + std::fmt::Debug>(what: &str, found: T, expected: T) -> Check {
    if found == expected {
        return Ok(());
    }
    Err(violation(format!("{what}: found {found:?}, expected {expected:?}")))
}

fn decode<R: Message + Default>(result: Result<Bytes, Error>) -> Result<R, Violation> {
    R::decode(result.map_err(violation)?).map_err(violation)
}

fn add(versions: &[KeyValue], through_revision: i64) -> Step {
    let items = versions.iter().cloned().map(Item::Version).chain([Item::Lease(LEASE)]);
    Step::Add(Add { records: items.map(|item| Record { item: Some(item) }).collect(), through_revision })
}

fn advance(stage: Stage, revision: i64) -> Step {
    Step::Advance(Advance { stage: stage.into(), revision, ..Default::default() })
}

/// A write that makes one revision, even if it is repeated.
fn probe() -> Write {
    let delete = DeleteRangeRequest { key: "probe".into(), ..Default::default() };
    let success = vec![RequestOp { request: Some(request_op::Request::RequestDeleteRange(delete)) }];
    let transaction = Some(TxnRequest { success, ..Default::default() });
    Write::KeyspaceTransact(wire::TransactRequest { transaction, ..Default::default() })
}

/// Runs the scenario. Returns the number of steps that were rejected because another run had taken over.
pub(super) fn run(world: &mut World) -> Result<u64, Violation> {
    let mut etcd = Etcd::default();
    etcd.write(&["leased"], LEASE.id, false);
    etcd.write(&["probe"], 0, false);
    while etcd.revision() < SNAPSHOT {
        etcd.write_any(&mut world.random);
    }
    let mut takeover = Takeover { world, etcd, acknowledged: Default::default(), rejected: 0 };
    let (mut active, mut other) = (Run::default(), Run::default());
    while takeover.state()?.state() != State::Serving {
        if !takeover.etcd.is_frozen && takeover.world.random.one_in(3) {
            takeover.etcd.write_any(&mut takeover.world.random);
        }
        if takeover.world.random.one_in(6) {
            std::mem::swap(&mut active, &mut other);
        }
        active = takeover.take_step(active)?;
    }
    equal("the source is frozen at the commit", takeover.etcd.is_frozen, true)?;
    takeover.check_keys(0, takeover.etcd.revision())?;
    takeover.freeze_and_unfreeze()?;
    Ok(takeover.rejected)
}

impl Takeover<'_> {
    fn next_step(&mut self, run: &mut Run) -> Result<wire::ImportRequest, Violation> {
        let Some(progress) = &run.progress else {
            if let Some(Move { import_id, .. }) = self.state()?.progress {
                return Ok(wire::ImportRequest { import_id, run: 0, step: Some(Step::Resume(Resume {})) });
            }
            let versions = self.etcd.history.len() - self.etcd.after(SNAPSHOT).len();
            run.copying = vec![advance(Stage::Following, 0), add(&self.etcd.history[..versions], 0)];
            let source = Some(wire::Source { cluster_id: 1, endpoints: Vec::new() });
            let begin = BeginMove { revision: SNAPSHOT, compacted_revision: 0, source };
            return Ok(wire::ImportRequest { import_id: 0, run: 0, step: Some(Step::BeginMove(begin)) });
        };
        let last = self.etcd.revision();
        let step = match (progress.stage(), self.world.random.below(6)) {
            (Stage::Copying, _) => run.copying.pop().unwrap_or(Step::Abort(Abort {})),
            (Stage::Following, 0) => Step::Compact(Compact { revision: SNAPSHOT }),
            (Stage::Following, 1..4) if progress.revision >= FREEZE_FROM => advance(Stage::Freezing, 0),
            (Stage::Freezing | Stage::Sealed, 0) => advance(Stage::Thawing, 0),
            (Stage::Freezing, _) if progress.revision == last => advance(Stage::Sealed, last),
            (Stage::Following | Stage::Freezing, _) => {
                let rest = &self.etcd.after(progress.revision)[progress.partial_versions as usize..];
                let count = self.world.random.between(1, rest.len() as u64).min(20) as usize;
                if count < rest.len() { add(&rest[..count], 0) } else { add(rest, last) }
            }
            (Stage::Sealed, _) => Step::Commit(Commit::default()),
            (Stage::Thawing, 0) => Step::Abort(Abort {}),
            (Stage::Thawing, _) => advance(Stage::Following, 0),
        };
        Ok(wire::ImportRequest { import_id: progress.import_id, run: progress.run, step: Some(step) })
    }

    fn take_step(&mut self, mut run: Run) -> Result<Run, Violation> {
        let request = self.next_step(&mut run)?;
        let Some(result) = self.send(Write::KeyspaceImport(request.clone()))? else {
            return Ok(Run::default());
        };
        let stored = self.state()?.progress;
        if let Err(error) = &result {
            let is_latest = stored.is_some_and(|it| it.run == request.run);
            if is_latest
                || !matches!(
                    error.code(),
                    ErrorCode::Conflict | ErrorCode::Expired | ErrorCode::AlreadyExists
                )
            {
                return Err(violation(format!("{request:?} failed: {error}")));
            }
            self.rejected += u64::from(request.run != 0);
            return Ok(Run::default());
        }
        if (1..self.acknowledged.0).contains(&request.run) {
            return Err(violation(format!("a replaced run has executed {request:?}")));
        }
        run.progress = decode::<wire::ImportResponse>(result)?.progress;
        equal("stored progress", &stored, &run.progress)?;
        let Some(progress) = stored else { return Ok(Run::default()) };
        self.acknowledged = (progress.run, self.world.now);
        self.etcd.is_frozen = matches!(progress.stage(), Stage::Freezing | Stage::Sealed);
        if progress.stage() != Stage::Copying {
            self.check_keys(progress.import_id, progress.revision)?;
        }
        let read = self.read(Read::KeyspaceExport(Default::default()))?;
        for result in [read, self.repeat(&probe())?] {
            equal(
                "request before the commit",
                result.map_err(|it| it.reason()),
                Err(Some(Reason::KeyspaceCatchingUp)),
            )?;
        }
        Ok(run)
    }

    fn freeze_and_unfreeze(&mut self) -> Check {
        let freeze = |frozen| Write::KeyspaceFreeze(wire::FreezeRequest { frozen });
        let revision = decode::<wire::FreezeResponse>(self.repeat(&freeze(true))?)?.revision;
        // After a longer outage, the lease might have expired before the freeze.
        if self.world.now.since(self.acknowledged.1) < Duration::from_millis(LEASE.ttl_ms) {
            equal("revision after the commit", revision, self.etcd.revision())?;
        }
        for _ in 0..8 {
            self.wait(LEASE.ttl_ms / 4)?;
            let written = self.repeat(&probe())?.map_err(|it| it.reason());
            equal("write while frozen", written, Err(Some(Reason::KeyspaceFrozen)))?;
            equal("revision while frozen", self.state()?.revision, revision)?;
        }
        self.repeat(&freeze(false))?.map_err(violation)?;
        // From here on, the model has the expected changes of the keyspace.
        self.etcd.write(&["leased"], 0, true);
        while self.state()?.revision < self.etcd.revision() {
            self.wait(100)?;
        }
        self.repeat(&probe())?.map_err(violation)?;
        self.etcd.write(&["probe"], 0, true);
        let mut history = Vec::new();
        let mut request = wire::ChangesRequest { after_revision: SNAPSHOT, ..Default::default() };
        while request.after_revision < self.state()?.revision {
            let page: wire::ChangesResponse = decode(self.read(Read::KeyspaceChanges(request.clone()))?)?;
            request.after_revision = page.through_revision;
            history.extend(page.changes.into_iter().flat_map(|it| it.events).filter_map(|it| it.kv));
        }
        equal("history", history.as_slice(), self.etcd.after(SNAPSHOT))
    }

    fn check_keys(&self, import_id: u64, revision: i64) -> Check {
        let export = Read::KeyspaceExport(wire::ExportRequest { import_id, revision, ..Default::default() });
        let items =
            decode::<wire::ExportResponse>(self.read(export)?)?.records.into_iter().filter_map(|it| it.item);
        let keys: Vec<_> = items.filter(|item| *item != Item::Lease(LEASE)).collect();
        equal("keys", keys, self.etcd.keys_at(revision).into_iter().map(Item::Version).collect())
    }

    fn read(&self, query: Read) -> Result<Result<Bytes, Error>, Violation> {
        let machine = self.world.checker.committed_log.machine();
        Ok(synod_primitives::query(machine.store(), machine.query_environment(), &KEYSPACE.query(query))?)
    }

    fn state(&self) -> Result<wire::StateResponse, Violation> {
        decode(self.read(Read::KeyspaceState(wire::StateRequest {}))?)
    }

    /// Sends a command once. Faults begin while it is in flight, so they reach every stage. Returns `None` without a final reply.
    fn send(&mut self, operation: Write) -> Result<Option<Result<Bytes, Error>>, Violation> {
        let leader = loop {
            match self.world.leader() {
                Some(leader) => break leader,
                None => self.wait(50)?,
            }
        };
        let client = self.world.send_direct(leader, direct::write(&KEYSPACE.first_use(operation)));
        let (fault, delay_ms) = (self.world.random.pick(&FAULTS), self.world.random.below(3));
        self.wait(delay_ms)?;
        if let Some(fault) = fault
            && self.world.random.one_in(8)
            && self.world.inject(fault)
        {
            self.world.count_fault(fault);
        }
        let deadline = self.world.now + REPLY_TIMEOUT;
        while self.world.now < deadline {
            self.wait(5)?;
            match self.world.take_reply(client) {
                Some(reply::Body::Result(response)) => return Ok(Some(Ok(response))),
                Some(reply::Body::Error(error)) if error.is_final => return Ok(Some(Err(error.into()))),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Sends an idempotent command until it has a result.
    fn repeat(&mut self, operation: &Write) -> Result<Result<Bytes, Error>, Violation> {
        loop {
            if let Some(result) = self.send(operation.clone())? {
                return Ok(result);
            }
        }
    }

    fn wait(&mut self, ms: u64) -> Check {
        if self.world.now.since(Monotonic::default()) > RUN_TIMEOUT {
            return Err(Violation::new("liveness", format!("after {RUN_TIMEOUT:?}: {:?}", self.state()?)));
        }
        self.world.run_until(self.world.now + Duration::from_millis(ms))
    }
}
