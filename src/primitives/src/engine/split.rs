//! Reduces the state of a partition to the share of one of the partitions that replace it in a larger group.
//!
//! The work grows with the state: call these functions only while the replica is stopped. They emit no events.

use synod_proto::map::v1::{DecideRequest, ForgetRequest, ResolveRequest, Transaction};
use synod_proto::primitive::v1::Description;
use synod_proto::primitive::v1::command::Operation;
use synod_storage::state::{Fault, StateStore};
use synod_types::{PartitionId, PrimitiveId, PrimitiveKind};

use crate::engine::apply::{ENDED_SESSIONS, delete, expect_no_rejection, fire, run};
use crate::engine::context::{Context, Environment, Failure, Outcome};
use crate::engine::{recovery, registry, timers};
use crate::features::cache;
use crate::features::stages::{Stage, TransactionStep, open_steps};
use crate::features::transfers::{TRANSFERS, Transfers};
use crate::features::undo::{UNDOS, Undos};
use crate::kinds::keyspace;
use crate::records::item::Item;
use crate::records::{collection, contents, count};

/// Ends one transaction or transfer, as the leader would, or then continues an undo. Returns whether there was one. `committed` has the decisions
/// of the other partitions. Each call needs an index of its own.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn end_transaction(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    committed: &[Transaction],
) -> Result<bool, Fault> {
    environment.meter.begin(false, false);
    // A waiting request of an ended session must not get a message that returns from escrow.
    expect_no_rejection(finish_removals(store, environment))?;
    let here = environment.placement.partition.get();
    let open = open_steps(&*store, here)?.into_iter().next();
    let Some((primitive, TransactionStep { transaction, stage, .. })) = open else {
        return continue_undo(store, environment);
    };
    let operation = if stage == Stage::Committed {
        Operation::MapForget(ForgetRequest { begun_at: transaction.begun_at })
    } else if primitive != TRANSFERS && transaction.decided_by == here {
        Operation::MapDecide(DecideRequest { begun_at: transaction.begun_at, ..DecideRequest::default() })
    } else {
        let commit = committed.contains(&transaction);
        Operation::MapResolve(ResolveRequest { transaction: Some(transaction), commit })
    };
    let changes = &mut Vec::new();
    let ended = if primitive == TRANSFERS {
        Transfers { store, environment, changes }.finish(operation)
    } else {
        run(store, environment, primitive, (None, None), operation, changes)
    };
    expect_no_rejection(ended.map(drop)).map(|()| true)
}

/// Fires the timer of an undo that is committed, and returns whether there was one.
fn continue_undo(store: &mut dyn StateStore, environment: Environment<'_>) -> Result<bool, Fault> {
    let until = environment.now.plus_ms(contents::PAUSE_MS_MAX);
    let Some(due) = timers::take_first(store, until, |primitive, _| primitive == UNDOS)? else {
        return Ok(false);
    };
    expect_no_rejection(Undos { store, environment, changes: &mut Vec::new() }.timer_fired(&due.subkey))
        .map(|()| true)
}

/// Removes what belongs to other partitions than that of `environment`. The state was that of `parent`, one of `parents`
/// partitions, and has no open transactions.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn keep_share(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    parent: PartitionId,
    parents: u32,
) -> Result<(), Fault> {
    environment.meter.begin(false, false);
    let placement = environment.placement;
    // What was on a wrong partition before stays there, so that every record has exactly one heir.
    let is_own = |key: &[u8]| {
        let owner = placement.slots.partition_of(key);
        placement.partition == if owner.get() % parents == parent.get() { owner } else { parent }
    };
    expect_no_rejection(retain(store, environment, &is_own))
}

fn retain(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    is_own: &dyn Fn(&[u8]) -> bool,
) -> Outcome<()> {
    for (id, kind) in recovery::all_primitives(&*store)? {
        let Some(Description { name, options, .. }) = registry::description_of(&*store, id)? else {
            continue;
        };
        let changes = &mut Vec::new();
        let context = &mut Context::new(store, environment, id, changes);
        match kind {
            PrimitiveKind::Map | PrimitiveKind::Set => retain_items(context, is_own)?,
            PrimitiveKind::Hash | PrimitiveKind::MultiMap => collection::retain(context, is_own)?,
            _ if kind.is_keyed() => {
                return Err(Fault::new(format!("cannot divide the keys of a {kind}")).into());
            }
            _ if is_own(name.as_bytes()) => continue,
            _ => {
                delete(store, environment, id, changes)?;
                continue;
            }
        }
        // The cache has another share of its limits, and counts its entries again.
        if let Some(options) = options.and_then(|options| options.of_type) {
            cache::forget(store, id)?;
            cache::configure(store, &environment, (id, kind), &options)?;
        }
    }
    finish_removals(store, environment)
}

fn retain_items(context: &mut Context<'_>, is_own: &dyn Fn(&[u8]) -> bool) -> Outcome<()> {
    let mut next = Vec::new();
    while let Some((key, _)) = context.view().item_from(&next)? {
        if !is_own(&key) {
            let item = Item::read(&context.view(), &key)?.ok_or_else(|| Failure::unreadable("item"))?;
            item.remove(context, &key)?;
            count::decrement(context)?;
        }
        next = [&key[..], b"\0"].concat();
    }
    Ok(())
}

/// Fires the timers that continue a clear, a deletion or the end of a session, until there are none.
fn finish_removals(store: &mut dyn StateStore, environment: Environment<'_>) -> Outcome<()> {
    let is_removal = |primitive: PrimitiveId, subkey: &[u8]| {
        let has_items = primitive.has_kind(PrimitiveKind::Map) || primitive.has_kind(PrimitiveKind::Set);
        primitive == ENDED_SESSIONS
            || contents::is_removal(primitive)
            || (has_items && subkey.is_empty())
            || (primitive.has_kind(PrimitiveKind::Keyspace) && subkey == keyspace::LONG_WRITE)
    };
    let until = environment.now.plus_ms(contents::PAUSE_MS_MAX);
    while let Some(mut due) = timers::take_first(store, until, is_removal)? {
        due.timer.deadline = environment.now;
        fire(store, environment, due, &mut Vec::new(), &mut Vec::new())?;
    }
    Ok(())
}
