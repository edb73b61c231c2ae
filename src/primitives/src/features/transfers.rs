//! Moves to another partition: two-phase commit, with the decision in the log of the destination.
//!
//! ```text
//!   client              destination                       source
//!     ├── Begin ──────────▶ open a ticket
//!     ├── Take ───────────────────────────────────────────▶ remove the value, and keep it in escrow
//!     ├── Add ────────────▶ add the value, and commit the ticket
//!     ├── Resolve ────────────────────────────────────────▶ forget the value, or put it back
//!     └── End ────────────▶ remove the ticket
//! ```
//!
//! The value is in escrow until the source knows the decision, so it is never lost. A ticket commits at most once, and only while it
//! is open, so the value is never added twice. A transfer without a ticket is aborted.
//!
//! If the client crashes, a timer removes an open ticket. Other records are reported to the leader, which ends the transfer as it
//! ends a transaction of a map: the primitive [`TRANSFERS`] answers the same query and commands.
//!
//! The source holds the place of a value in escrow: see [`list::escrow`] and [`queue::escrow`]. A value that was taken before
//! [`PastFeature::ExactReturns`] returns as a new one. If the source has no space for that, it stays in escrow, and the leader tries again.

use bytes::Bytes;
use synod_proto::list::v1::InsertRequest;
use synod_proto::map::v1::{Outcome as Decided, OutcomeRequest, OutcomeResponse, Transaction};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::transfer_request::{Add, Step};
use synod_proto::primitive::v1::{Create, FenceGuard, TransferRequest, TransferResponse, Transferred};
use synod_proto::queue::v1::PushRequest;
use synod_storage::state::{Blob, StateStore};
use synod_types::{ErrorCode, PastFeature, PrimitiveId, PrimitiveKind};

use crate::engine::apply::{remove_unused, run};
use crate::engine::context::{Context, Environment, Failure, Outcome, View, decode};
use crate::engine::registry;
use crate::engine::state_machine::{encode, not_supported, state_machine};
use crate::engine::timers::StoredTimer;
use crate::features::fences;
use crate::features::moves::Move;
use crate::features::stages::{begun_on_partition, parse, subkey};
use crate::kinds::{list, queue};
use crate::records::keys::Record;
use crate::{Change, UnfinishedTransaction};

/// The primitive under which all transfers are stored. No primitive has this ID.
pub(crate) const TRANSFERS: PrimitiveId = PrimitiveId(4);

/// How long a client has for a step, and the time between two reports to the leader.
const TIMEOUT_MS: u64 = 5_000;

/// What a partition stores about a transfer. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
struct Transfer {
    /// The list or queue on this partition.
    #[prost(message, required, tag = "1")]
    primitive: Create,
    #[prost(message, optional, tag = "2")]
    timer: Option<StoredTimer>,
    /// On the destination, after the commit: the partition of the source.
    #[prost(uint32, optional, tag = "3")]
    source: Option<u32>,
    /// On the source: the value in escrow. Empty if a queue holds it.
    #[prost(message, optional, tag = "4")]
    value: Option<Transferred>,
    #[prost(bool, tag = "5")]
    from_back: bool,
    /// On the source: the gap in the list, or the receipt of the message.
    #[prost(uint64, optional, tag = "6")]
    hold: Option<u64>,
}

/// The partition of the source, if a stored transfer is a ticket that has committed.
pub(crate) fn committed_source(stored: Blob) -> Outcome<Option<u32>> {
    Ok(decode::<Transfer>(stored, "transfer")?.source)
}

fn read(view: &View<'_>, transaction: Transaction) -> Outcome<Option<Transfer>> {
    view.read(Record::Transaction, &subkey(transaction), "transfer")
}

/// The command that adds a value to a list or queue.
pub(crate) fn addition(kind: PrimitiveKind, moved: Transferred, front: bool) -> Operation {
    // A push would drop a duplicate.
    if kind == PrimitiveKind::Queue && moved.record.is_some() {
        let step = Some(Step::Add(Add { value: Some(moved), to_front: front, source: 0 }));
        return Operation::QueueTransfer(TransferRequest { transaction: None, step });
    }
    let Transferred { value, priority, ttl_ms, .. } = moved;
    let values = vec![value];
    if kind == PrimitiveKind::List {
        Operation::ListInsert(InsertRequest { position: front.then_some(0), values, ..Default::default() })
    } else {
        Operation::QueuePush(PushRequest { values, front, priority, ttl_ms, ..Default::default() })
    }
}

fn invalid(message: &str) -> Failure {
    Failure::rejected(ErrorCode::Invalid, message)
}

/// The transfers of a partition, for one command or timer.
pub(crate) struct Transfers<'a> {
    pub(crate) store: &'a mut dyn StateStore,
    pub(crate) environment: Environment<'a>,
    pub(crate) changes: &'a mut Vec<Change>,
}

impl Transfers<'_> {
    /// Executes a step for a list or queue. The caller has checked the guard.
    pub(crate) fn step(
        &mut self,
        (id, kind): (PrimitiveId, PrimitiveKind),
        (first_use, guard): (Option<Create>, Option<FenceGuard>),
        TransferRequest { transaction, step }: TransferRequest,
    ) -> Outcome<Bytes> {
        // The permission was checked for this application, also if the primitive does not exist.
        let is_own =
            |it: &Create| PrimitiveId::of(&it.application, kind, &it.name) == id && it.kind == kind.number();
        let primitive = first_use.filter(|it| is_own(it) && it.options.is_none());
        let primitive =
            primitive.ok_or_else(|| invalid("a step of a move must name its primitive in first_use"))?;
        let (here, transaction) =
            (self.environment.placement.partition.get(), transaction.unwrap_or_default());
        let found = read(&self.context().view(), transaction)?.filter(|found| found.primitive == primitive);
        let mut response = TransferResponse::default();
        let source = if let Some(Step::Add(add)) = &step { add.source } else { here };
        if source.max(transaction.decided_by) >= self.environment.placement.slots.partitions() {
            return Err(invalid("a step of a move names a partition that does not exist"));
        }
        match (step, transaction.decided_by == here) {
            (Some(Step::Begin(_)), _) => {
                let begun = Transaction { decided_by: here, begun_at: self.environment.index.get() };
                self.save(begun, Transfer { primitive, ..Transfer::default() })?;
                response.transaction = Some(begun);
            }
            (Some(Step::Take(take)), false) => {
                let escrow = Transfer { primitive, from_back: take.from_back, ..Transfer::default() };
                response.value = self.take(transaction, escrow, guard)?;
            }
            (Some(Step::Add(add)), true) => self.add(transaction, found, add, guard)?,
            (Some(Step::Resolve(commit)), false) => self.resolve(transaction, found, commit)?,
            (Some(Step::End(_)), true) => self.remove(transaction, found)?,
            _ => return Err(invalid("this step of a move is missing, or is for the other partition")),
        }
        encode(Ok(response))
    }

    /// Executes a command with which the leader ends a transfer.
    pub(crate) fn finish(&mut self, operation: Operation) -> Outcome<Bytes> {
        let decided_by = self.environment.placement.partition.get();
        let (transaction, commit) = match operation {
            Operation::MapResolve(request) => (request.transaction.unwrap_or_default(), request.commit),
            Operation::MapForget(request) => (Transaction { decided_by, begun_at: request.begun_at }, true),
            _ => return Err(not_supported()),
        };
        let found = read(&self.context().view(), transaction)?;
        self.resolve(transaction, found, commit).map(|()| Bytes::new())
    }

    /// Aborts an open ticket. Returns any other transfer, which its client should have ended.
    pub(crate) fn timer_fired(&mut self, subkey: &[u8]) -> Outcome<Option<UnfinishedTransaction>> {
        let transaction = parse(subkey).ok_or_else(|| Failure::unreadable("timer of a transfer"))?;
        match read(&self.context().view(), transaction)? {
            Some(found) if found.source.is_some() || found.value.is_some() => {
                self.save(transaction, found)?;
                Ok(Some(UnfinishedTransaction { map: TRANSFERS, transaction }))
            }
            open => self.remove(transaction, open).map(|()| None),
        }
    }

    /// Aborts all open tickets.
    pub(crate) fn abort_open(&mut self) -> Outcome<()> {
        let begun = begun_on_partition(&self.context().view())?;
        for transaction in begun {
            let open = read(&self.context().view(), transaction)?.filter(|ticket| ticket.source.is_none());
            self.remove(transaction, open)?;
        }
        Ok(())
    }

    fn take(
        &mut self,
        transaction: Transaction,
        escrow: Transfer,
        guard: Option<FenceGuard>,
    ) -> Outcome<Option<Transferred>> {
        if read(&self.context().view(), transaction)?.is_some() {
            return Err(Failure::rejected(ErrorCode::Conflict, "the move has already taken a value"));
        }
        let (id, kind) = identify(&escrow.primitive)?;
        registry::check(&*self.store, id, kind, false)?;
        let view = View::new(&*self.store, self.environment, id);
        let Some(Move { value, remove }) = state_machine(kind).plan_move(&view, escrow.from_back)? else {
            return Ok(None);
        };
        if self.environment.replays_before(PastFeature::ExactReturns) {
            run(self.store, self.environment, id, (None, guard), remove, self.changes)?;
            self.save(transaction, Transfer { value: Some(value.clone()), ..escrow })?;
            return Ok(Some(value));
        }
        let source = &mut Context::new(self.store, self.environment, id, self.changes);
        let (hold, kept) = if kind == PrimitiveKind::List {
            (list::escrow::hold(source, escrow.from_back)?, value.clone())
        } else {
            (queue::escrow::hold(source, escrow.from_back)?, Transferred::default())
        };
        if let Some(guard) = &guard {
            fences::remember(self.store, &self.environment, id, guard)?;
        }
        self.save(transaction, Transfer { value: Some(kept), hold: Some(hold), ..escrow })?;
        Ok(Some(value))
    }

    fn add(
        &mut self,
        transaction: Transaction,
        ticket: Option<Transfer>,
        Add { value, to_front, source }: Add,
        guard: Option<FenceGuard>,
    ) -> Outcome<()> {
        let Some(ticket) = ticket.filter(|ticket| ticket.source.is_none()) else {
            let message = format!("the move took longer than {TIMEOUT_MS} ms and was aborted: retry it");
            return Err(Failure::rejected(ErrorCode::Timeout, message));
        };
        self.insert(&ticket.primitive, value.unwrap_or_default(), to_front, guard)?;
        self.save(transaction, Transfer { source: Some(source), ..ticket })
    }

    /// Ends a transfer here. A value in escrow returns to its place, unless the transfer has committed.
    fn resolve(&mut self, transaction: Transaction, found: Option<Transfer>, commit: bool) -> Outcome<()> {
        match &found {
            Some(Transfer { primitive, value: Some(value), hold: Some(hold), .. }) => {
                let (id, kind) = identify(primitive)?;
                let source = &mut Context::new(self.store, self.environment, id, self.changes);
                if kind == PrimitiveKind::List {
                    list::escrow::release(source, *hold, (!commit).then(|| value.value.clone()))?;
                } else {
                    queue::escrow::release(source, *hold, !commit)?;
                }
                remove_unused(self.store, self.environment, id, kind)?;
            }
            Some(Transfer { primitive, value: Some(value), from_back, .. }) if !commit => {
                self.insert(primitive, value.clone(), !from_back, None)?;
            }
            _ => {}
        }
        self.remove(transaction, found)
    }

    fn insert(
        &mut self,
        into: &Create,
        value: Transferred,
        front: bool,
        guard: Option<FenceGuard>,
    ) -> Outcome<()> {
        let (id, kind) = identify(into)?;
        let add = addition(kind, value, front);
        run(self.store, self.environment, id, (Some(into), guard), add, self.changes).map(drop)
    }

    /// Stores a transfer, and restarts its timer.
    fn save(&mut self, transaction: Transaction, transfer: Transfer) -> Outcome<()> {
        let (subkey, mut context) = (subkey(transaction), self.context());
        if let Some(timer) = transfer.timer {
            context.cancel_timer(timer.timer(), &subkey)?;
        }
        let timer = Some(context.set_timer(context.now().plus_ms(TIMEOUT_MS), &subkey)?.into());
        Ok(context.write(Record::Transaction, &subkey, &Transfer { timer, ..transfer })?)
    }

    fn remove(&mut self, transaction: Transaction, found: Option<Transfer>) -> Outcome<()> {
        let Some(timer) = found.and_then(|found| found.timer) else { return Ok(()) };
        let (subkey, mut context) = (subkey(transaction), self.context());
        context.cancel_timer(timer.timer(), &subkey)?;
        Ok(context.delete(Record::Transaction, &subkey)?)
    }

    const fn context(&mut self) -> Context<'_> {
        Context::new(self.store, self.environment, TRANSFERS, self.changes)
    }
}

fn identify(Create { application, kind, name, .. }: &Create) -> Outcome<(PrimitiveId, PrimitiveKind)> {
    let kind = PrimitiveKind::from_number(*kind).ok_or_else(|| Failure::unreadable("transfer"))?;
    Ok((PrimitiveId::of(application, kind, name), kind))
}

/// The decision about a transfer, or whether it has ended here if another partition decides it.
pub(crate) fn outcome(view: &View<'_>, request: &OutcomeRequest) -> Outcome<OutcomeResponse> {
    let decided_by = request.decided_by.unwrap_or(view.environment.placement.partition.get());
    let (outcome, source) = match read(view, Transaction { decided_by, begun_at: request.begun_at })? {
        Some(Transfer { source: None, .. }) => (Decided::Undecided, None),
        Some(Transfer { source, .. }) => (Decided::Committed, source),
        None => (Decided::Aborted, None),
    };
    Ok(OutcomeResponse { outcome: outcome.into(), participants: Vec::from_iter(source) })
}

#[cfg(test)]
mod rejection_tests;

#[cfg(test)]
mod tests {
    use synod_proto::list;
    use synod_proto::map::v1::{ForgetRequest, ResolveRequest};
    use synod_proto::primitive::v1::options::OfType;
    use synod_proto::primitive::v1::query::Operation as Query;
    use synod_proto::primitive::v1::transfer_request::{Begin, End, Take};
    use synod_proto::primitive::v1::{CollectionOptions, Command};
    use synod_storage::state::{KeyRange, StateRead as _, Table};
    use synod_types::{FeatureLevel, PartitionId, SlotTable};

    use super::*;
    use crate::testing::{Machine, described};

    /// A list on each of two partitions. The source has the values 1 and 2, and the destination has space for `max_len`.
    fn lists(max_len: u64) -> [(Machine, PrimitiveId, &'static str); 2] {
        [(0, "bar"), (1, "foo")].map(|(partition, name)| {
            let mut machine = Machine::new();
            (machine.placement.partition, machine.placement.slots) =
                (PartitionId(partition), SlotTable::new(2).unwrap());
            let max_len = if partition == 0 { 2 } else { max_len };
            machine.configure(name, OfType::List(CollectionOptions { max_len, default_ttl_ms: 0 }));
            let id = machine.create_on_first_use(PrimitiveKind::List, name);
            for value in [b"1", b"2"].into_iter().filter(|_| partition == 0) {
                let value = Transferred { value: Bytes::from_static(value), ..Default::default() };
                machine.apply::<()>(id, addition(PrimitiveKind::List, value, false)).unwrap();
            }
            (machine, id, name)
        })
    }

    fn step(
        end: &mut (Machine, PrimitiveId, &str),
        transaction: Option<Transaction>,
        step: Step,
    ) -> Result<TransferResponse, ErrorCode> {
        end.0.apply(end.1, Operation::ListTransfer(TransferRequest { transaction, step: Some(step) }))
    }

    fn values((machine, id, _): &mut (Machine, PrimitiveId, &str)) -> Vec<u8> {
        machine
            .query::<list::v1::GetResponse>(*id, Query::ListGet(Default::default()))
            .unwrap()
            .values
            .concat()
    }

    /// Does what the leaders do about the transfers that their timers report.
    fn finish(source: &mut Machine, destination: &mut Machine) {
        let outcome = |machine: &mut Machine, Transaction { decided_by, begun_at }| {
            let request = OutcomeRequest { begun_at, decided_by: Some(decided_by) };
            machine.query::<OutcomeResponse>(TRANSFERS, Query::MapOutcome(request)).unwrap().outcome()
        };
        destination.advance_ms(TIMEOUT_MS);
        source.advance_ms(TIMEOUT_MS);
        for UnfinishedTransaction { map, transaction } in source.take_unfinished() {
            let commit = outcome(destination, transaction) == Decided::Committed;
            let _ = source.apply::<()>(
                map,
                Operation::MapResolve(ResolveRequest { transaction: Some(transaction), commit }),
            );
        }
        for UnfinishedTransaction { map, transaction } in destination.take_unfinished() {
            assert_eq!(outcome(source, transaction), Decided::Aborted);
            destination
                .apply::<()>(map, Operation::MapForget(ForgetRequest { begun_at: transaction.begun_at }))
                .unwrap();
        }
    }

    #[test]
    fn value_exists_once_after_a_crash_at_any_step() {
        for steps in 1..=5 {
            let [mut source, mut destination] = lists(0);
            let transaction = step(&mut destination, None, Step::Begin(Begin {})).unwrap().transaction;
            let add = Step::Add(Add {
                value: Some(Transferred { value: "1".into(), ..Default::default() }),
                ..Default::default()
            });
            let later = [
                (true, Step::Take(Take::default())),
                (false, add.clone()),
                (true, Step::Resolve(true)),
                (false, Step::End(End {})),
            ];
            for (is_source, next) in later.into_iter().take(steps - 1) {
                step(if is_source { &mut source } else { &mut destination }, transaction, next).unwrap();
            }
            finish(&mut source.0, &mut destination.0);
            assert_eq!(step(&mut destination, transaction, add), Err(ErrorCode::Timeout), "a late copy");
            let expected: (&[u8], &[u8]) = if steps >= 3 { (b"2", b"1") } else { (b"12", b"") };
            assert_eq!((&*values(&mut source), &*values(&mut destination)), expected, "{steps} steps");
            for machine in [&source.0, &destination.0] {
                assert_eq!(
                    machine.store.scan(Table::Data, KeyRange::prefix(TRANSFERS.get().to_be_bytes())).count(),
                    0
                );
                assert_eq!(crate::next_deadline(&machine.store).unwrap(), None);
            }
        }
    }

    #[test]
    fn value_taken_at_level_2_stays_in_escrow_until_its_source_has_space() {
        let [mut source, mut destination] = lists(1);
        source.0.level = FeatureLevel(2);
        let transaction = step(&mut destination, None, Step::Begin(Begin {})).unwrap().transaction;
        step(&mut source, transaction, Step::Take(Take { from_back: true })).unwrap();
        source.0.level = FeatureLevel::LATEST;
        let third = Transferred { value: "3".into(), ..Default::default() };
        source.0.apply::<()>(source.1, addition(PrimitiveKind::List, third, true)).unwrap();
        finish(&mut source.0, &mut destination.0);
        assert_eq!(values(&mut source), b"31");
        source.0.apply::<()>(source.1, Operation::ListRemove(Default::default())).unwrap();
        finish(&mut source.0, &mut destination.0);
        assert_eq!(values(&mut source), b"12");
    }

    #[test]
    fn permission_for_one_application_ends_no_transfer_of_another() {
        let [mut source, mut destination] = lists(0);
        let transaction = step(&mut destination, None, Step::Begin(Begin {})).unwrap().transaction;
        step(&mut source, transaction, Step::Take(Take::default())).unwrap();
        let other = Create { application: "other".into(), ..described(PrimitiveKind::List, source.2).1 };
        let resolve =
            Operation::ListTransfer(TransferRequest { transaction, step: Some(Step::Resolve(true)) });
        for (primitive, operation) in [
            (source.1, resolve.clone()),
            (identify(&other).unwrap().0, resolve),
            (TRANSFERS, Operation::MapResolve(ResolveRequest { transaction, commit: true })),
        ] {
            let first_use = Some(other.clone());
            let _ = source.0.apply_encoded(Command {
                primitive: primitive.get(),
                first_use,
                operation: Some(operation),
                ..Default::default()
            });
        }
        finish(&mut source.0, &mut destination.0);
        assert_eq!(values(&mut source), b"12");
    }
}
