//! The stages of transactions and transfers over several partitions, as a backup needs them.
//!
//! Both use two-phase commit, and each stage requires the one before it on other partitions. A restore keeps them whole by ending
//! the partitions where that holds. Nothing here changes the state or counts as work.

use synod_proto::map::v1::Transaction;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::transfer_request::Step;
use synod_proto::primitive::v1::{Command, TransferRequest};
use synod_storage::state::{Fault, StateRead, Table};
use synod_types::{PrimitiveId, PrimitiveKind};

use crate::engine::context::{Environment, Failure, Outcome, View};
use crate::engine::recovery::all_primitives;
use crate::features::transfers::{TRANSFERS, committed_source};
use crate::kinds::map::participants_of;
use crate::records::keys::{self, Record};

/// How far a transaction has come on one partition. The numbers are persisted in backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The partition has locked its keys, opened a ticket, or put a value in escrow.
    Prepared = 1,
    /// The deciding partition has committed. All participants were prepared before.
    Committed = 2,
    /// A participant has applied the commit.
    Applied = 3,
    /// The deciding partition has removed its decision. All participants had applied it before.
    Forgotten = 4,
}

/// A transaction has reached a stage on this partition.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionStep {
    /// The ID of the transaction, which is unique in the group.
    pub transaction: Transaction,
    /// The stage that it has reached.
    pub stage: Stage,
    /// The other partitions. Only for the stages of a decision.
    pub participants: Vec<u32>,
}

/// The subkey under which a partition stores a transaction.
pub(crate) fn subkey(Transaction { decided_by, begun_at }: Transaction) -> Vec<u8> {
    [&decided_by.to_be_bytes()[..], &begun_at.to_be_bytes()].concat()
}

/// The transaction with this subkey.
pub(crate) fn parse(subkey: &[u8]) -> Option<Transaction> {
    let (decided_by, begun_at) = subkey.split_first_chunk()?;
    let (decided_by, begun_at) = (u32::from_be_bytes(*decided_by), begun_at.try_into().ok()?);
    Some(Transaction { decided_by, begun_at: u64::from_be_bytes(begun_at) })
}

/// The transactions with a record `Transaction` that this partition decides.
pub(crate) fn begun_on_partition(view: &View<'_>) -> Outcome<Vec<Transaction>> {
    let here = view.environment.placement.partition.get().to_be_bytes();
    let found = view.store.keys(Table::Data, keys::data_range(view.primitive, Record::Transaction, &here));
    found.map(|key| parse(keys::subkey(&key)).ok_or_else(|| Failure::unreadable("transaction"))).collect()
}

fn fault(failure: Failure) -> Fault {
    match failure {
        Failure::Fault(fault) => fault,
        Failure::Rejected(error) => Fault::new(error.to_string()),
    }
}

/// What the partition `here` stores about a transaction: that it is prepared or committed.
fn stored(
    store: &dyn StateRead,
    here: u32,
    primitive: PrimitiveId,
    transaction: Transaction,
) -> Outcome<Option<TransactionStep>> {
    let step = |stage, participants| Some(TransactionStep { transaction, stage, participants });
    let get = |record, subkey: &[u8]| store.get(Table::Data, &keys::data_inline(primitive, record, subkey));
    if let Some(record) = get(Record::Transaction, &subkey(transaction))? {
        let source = if primitive == TRANSFERS { committed_source(record)? } else { None };
        let stage = if source.is_some() { Stage::Committed } else { Stage::Prepared };
        return Ok(step(stage, Vec::from_iter(source)));
    }
    match get(Record::Decision, &transaction.begun_at.to_be_bytes())? {
        Some(decision) if transaction.decided_by == here => {
            Ok(step(Stage::Committed, participants_of(decision)?))
        }
        _ => Ok(None),
    }
}

/// The latest steps of all transactions that have not ended on the partition `here`.
///
/// # Errors
/// [`Fault`] if the store cannot be read.
pub fn open_transactions(store: &dyn StateRead, here: u32) -> Result<Vec<TransactionStep>, Fault> {
    Ok(open_steps(store, here)?.into_iter().map(|(_, step)| step).collect())
}

/// As [`open_transactions`], each with its primitive.
pub(crate) fn open_steps(
    store: &dyn StateRead,
    here: u32,
) -> Result<Vec<(PrimitiveId, TransactionStep)>, Fault> {
    let all = all_primitives(store).map_err(fault)?;
    let maps = all.into_iter().filter(|(_, kind)| *kind == PrimitiveKind::Map).map(|(id, _)| id);
    let mut steps = Vec::new();
    for primitive in maps.chain([TRANSFERS]) {
        let keys_of = |record| store.keys(Table::Data, keys::data_range(primitive, record, b""));
        let prepared = keys_of(Record::Transaction).filter_map(|key| parse(keys::subkey(&key)));
        let decided = keys_of(Record::Decision).filter_map(|key| keys::subkey_number(keys::subkey(&key)));
        for transaction in prepared.chain(decided.map(|begun_at| Transaction { decided_by: here, begun_at }))
        {
            steps.extend(
                stored(store, here, primitive, transaction).map_err(fault)?.map(|step| (primitive, step)),
            );
        }
    }
    Ok(steps)
}

/// Finds the step that a command takes by comparing the state before and after it. So a repeated or rejected command takes none.
#[derive(Debug)]
pub struct StepObserver {
    here: u32,
    primitive: PrimitiveId,
    transaction: Transaction,
    /// Whether the command tells a participant to commit.
    applies: bool,
    before: Option<TransactionStep>,
}

impl StepObserver {
    /// Call this before the command is executed. `None` if it belongs to no transaction over several partitions.
    ///
    /// # Errors
    /// [`Fault`] if the store cannot be read.
    pub fn before(
        store: &dyn StateRead,
        environment: &Environment<'_>,
        command: &Command,
    ) -> Result<Option<Self>, Fault> {
        let (here, primitive) = (environment.placement.partition.get(), PrimitiveId(command.primitive));
        let begun = |begun_at| Transaction { decided_by: here, begun_at };
        let new = begun(environment.index.get());
        let (primitive, transaction, applies) = match &command.operation {
            Some(Operation::MapPrepare(prepare)) => (primitive, prepare.transaction.unwrap_or(new), false),
            Some(Operation::MapDecide(decide)) => (primitive, begun(decide.begun_at), false),
            Some(Operation::MapForget(forget)) => (primitive, begun(forget.begun_at), false),
            Some(Operation::MapResolve(it)) => (primitive, it.transaction.unwrap_or_default(), it.commit),
            Some(Operation::ListTransfer(request) | Operation::QueueTransfer(request)) => match request {
                TransferRequest { step: Some(Step::Begin(_)), .. } => (TRANSFERS, new, false),
                TransferRequest { transaction, step } => {
                    (TRANSFERS, transaction.unwrap_or_default(), *step == Some(Step::Resolve(true)))
                }
            },
            _ => return Ok(None),
        };
        let before = stored(store, here, primitive, transaction).map_err(fault)?;
        Ok(Some(Self { here, primitive, transaction, applies, before }))
    }

    /// The step that the command has taken.
    ///
    /// # Errors
    /// [`Fault`] if the store cannot be read.
    pub fn after(self, store: &dyn StateRead) -> Result<Option<TransactionStep>, Fault> {
        let after = stored(store, self.here, self.primitive, self.transaction).map_err(fault)?;
        Ok(match (self.before, after) {
            (Some(before), None) if before.stage == Stage::Committed => {
                Some(TransactionStep { stage: Stage::Forgotten, ..before })
            }
            (Some(before), None) if self.applies => Some(TransactionStep { stage: Stage::Applied, ..before }),
            (before, after) => after.filter(|after| before.as_ref() != Some(after)),
        })
    }
}
