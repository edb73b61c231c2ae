//! Deleted primitives return from an earlier state, while nodes lose power and the client gives up at any step. An undo into
//! a primitive with newer data must leave all of that as it is.

use std::time::Duration;

use prost::Message as _;
use synod_primitives::{Portion, Settled, can_undo};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::undo::{Add, Begin, Commit, Finish, Raise, Record, Step};
use synod_proto::primitive::v1::{Delete, Eviction, Undo, UndoResponse};
use synod_proto::samples::typical;
use synod_proto::session::v1::{Open, Propose, reply, request};
use synod_storage::state::Table;
use synod_types::{Error, ErrorCode, PrimitiveKind};

use super::{Cluster, NODES, PATIENCE};
use crate::sim::direct::{Purpose, Target, pulse};
use crate::sim::invariants::{Check, Violation};

const INVARIANT: &str = "undo";

const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// After this time without a reply, a request is sent again.
const RETRY: Duration = Duration::from_secs(1);

/// How many typical writes the backup has, and how many others follow its deletion.
const EARLIER: u64 = 5;
const CURRENT: u64 = 3;

/// A primitive in a state of the partition.
struct Copy {
    begin: Begin,
    length: Option<u64>,
    records: Vec<Record>,
}

impl Copy {
    /// The records with the data of clients: entries, values, messages and the cells of sketches.
    fn items(&self) -> impl Iterator<Item = &Record> {
        const ITEM: u8 = 1;
        self.records.iter().filter(|it| it.table != Table::Archive as u32 && it.key.first() == Some(&ITEM))
    }
}

impl Cluster {
    pub(super) fn check_undo(&mut self, seed: u64) -> Check {
        self.start_pulses();
        self.wait_until_running()?;
        self.execute(INVARIANT, 0, &pulse())?;
        let baseline = self.records();
        // Three seeds cover all types.
        for kind in
            PrimitiveKind::ALL.into_iter().filter(|kind| can_undo(*kind)).skip(seed as usize % 3).step_by(3)
        {
            // The pulses delete the counter for work.
            let target = Target { kind, purpose: Purpose::Surviving };
            for write in typical::writes_before_reads(kind, EARLIER) {
                self.execute(INVARIANT, 0, &target.first_use(write))?;
            }
            let copy = self.copy(target)?;
            let delete = target.command(Operation::Delete(Delete {}));
            self.execute(INVARIANT, 0, &delete)?;
            let replace = self.random.one_in(2);
            while !self.try_undo(target, &copy, replace)? {}
            let found = self.copy(target)?.length;
            let problem = format!("the {kind} has the length {found:?} instead of {:?}", copy.length);
            self.require(INVARIANT, (found != copy.length).then_some(problem))?;
            self.execute(INVARIANT, 0, &delete)?;
            self.check_current_data(target, &copy)?;
            self.execute(INVARIANT, 0, &delete)?;
        }
        self.wait("leftovers", 4 * SESSION_TIMEOUT, |it| {
            (it.records() != baseline).then(|| format!("{} records stay instead of {baseline}", it.records()))
        })
    }

    /// Fills a deleted primitive again, a map as a nearly full cache. An undo must neither change nor remove any of that.
    fn check_current_data(&mut self, target: Target, backup: &Copy) -> Check {
        if target.kind == PrimitiveKind::Map {
            let eviction = Some(Eviction { max_entries: CURRENT + 1, ..Eviction::default() });
            self.execute(
                INVARIANT,
                0,
                &target.create(OfType::Map(synod_proto::map::v1::Options { eviction })),
            )?;
        }
        for write in typical::writes_before_reads(target.kind, EARLIER + CURRENT).skip(EARLIER as usize) {
            self.execute(INVARIANT, 0, &target.first_use(write))?;
        }
        let before = self.copy(target)?;
        while !self.try_undo(target, backup, false)? {}
        // The leader evicts in a later entry.
        self.leader(0)?;
        self.run(RETRY)?;
        let after = self.copy(target)?;
        let harmed = before.items().filter(|item| !after.records.contains(item)).count();
        let problem =
            format!("the undo has changed or removed {harmed} current records of the {}", target.kind);
        self.require(INVARIANT, (harmed > 0).then_some(problem))
    }

    /// Reads a primitive that must exist.
    fn copy(&self, target: Target) -> Result<Copy, Violation> {
        let machine = self.worlds[0].checker.committed_log.machine();
        let missing = || Error::new(ErrorCode::NotFound, format!("{target:?} is missing"));
        let read = || {
            let state =
                Settled::new(machine.store().fork().ok_or_else(missing)?, machine.query_environment(), &[])?;
            let found = state
                .primitives()?
                .into_iter()
                .find(|(_, it)| it.primitive == target.id())
                .ok_or_else(missing)?;
            let (begin, length) = state.measure(&found, Portion::ALL)?;
            let mut records = Vec::new();
            state.records(&found, Portion::ALL, &mut |record| {
                records.push(record);
                Ok(())
            })?;
            Ok(Copy { begin, length, records })
        };
        read().map_err(|error: Error| Violation::new(INVARIANT, error.to_string()))
    }

    /// Returns whether the undo has ended. Otherwise, its session expires.
    fn try_undo(&mut self, target: Target, copy: &Copy, replace: bool) -> Result<bool, Violation> {
        let open = Open { timeout_ms: SESSION_TIMEOUT.as_millis() as u64, ..Open::default() };
        let reply::Body::Opened(opened) = self.ask(&request::Body::Open(open))? else { return Ok(false) };
        let index =
            self.worlds[0].checker.committed_log.machine().applied().index.get() + self.random.below(1_000);
        let begin = Begin { replace, ..copy.begin };
        let adds = copy.records.chunks(4).map(|records| Step::Add(Add { records: records.to_vec() }));
        let steps = [Step::Begin(begin)]
            .into_iter()
            .chain(adds)
            .chain([Step::RaiseIndex(Raise { index }), Step::Commit(Commit::default())]);
        let mut id = 0;
        for (sequence, step) in (1..).zip(steps.chain(std::iter::repeat(Step::Finish(Finish {})))) {
            match self.random.below(16) {
                0 => return Ok(false),
                1 => self.cut_power(0..NODES),
                2 => self.leader(0).map(|leader| self.cut_power([leader]))?,
                _ => {}
            }
            let command =
                target.first_use(Operation::Undo(Undo { id, step: Some(step) })).encode_to_vec().into();
            let propose =
                Propose { session_id: opened.session_id, sequence, acknowledged: sequence - 1, command };
            let response = match self.ask(&request::Body::Propose(propose))? {
                reply::Body::Result(result) => UndoResponse::decode(result).unwrap_or_default(),
                reply::Body::Error(error)
                    if ErrorCode::from_number(error.code) == ErrorCode::SessionNotFound =>
                {
                    break;
                }
                other => return Err(Violation::new(INVARIANT, format!("{target:?}: {other:?}"))),
            };
            self.require(INVARIANT, Some(response.problem).filter(|problem| !problem.is_empty()))?;
            if response.has_ended || response.is_kept {
                return Ok(true);
            }
            id = id.max(response.id);
        }
        Ok(false)
    }

    /// Sends a request to the leader until it has a final reply.
    fn ask(&mut self, body: &request::Body) -> Result<reply::Body, Violation> {
        let deadline = self.now + PATIENCE;
        while self.now < deadline {
            let leader = self.leader(0)?;
            let client = self.worlds[0].send_direct(leader, body.clone());
            let retry_at = self.now + RETRY;
            while self.now < retry_at {
                self.tick()?;
                match self.worlds[0].take_reply(client) {
                    Some(reply::Body::Error(error))
                        if matches!(
                            ErrorCode::from_number(error.code),
                            ErrorCode::NotLeader | ErrorCode::Unavailable
                        ) => {}
                    Some(reply) => return Ok(reply),
                    None => {}
                }
            }
        }
        Err(Violation::new("liveness", format!("a step of an undo has no reply after {PATIENCE:?}")))
    }
}
