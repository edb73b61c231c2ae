//! Fence guards: a write can name a lock and the fencing token with which its client holds it. The primitive remembers the
//! greatest token of each lock, and rejects writes with a smaller one. So a client that was paused and has lost the lock
//! cannot overwrite what the next holder has written.
//!
//! The lock can be on another partition: nothing is read from there. Each partition of a keyed primitive remembers the tokens
//! of its own writes, and only those of writes that succeeded. A guarded primitive exists until it is deleted, because it must
//! remember the tokens.
//!
//! No token is forgotten earlier. Tokens of different partitions have no order, and a lock can be held for any time. So a lower
//! bound for the forgotten ones would reject valid holders.
//!
//! A request that waits for messages keeps its token. If the token is outdated at its turn, the request ends without a message.
//!
//! Source: M. Kleppmann, "How to do distributed locking" (2016).
//!
//! Record `Fence`: the greatest token, by the ID of the lock. Without a subkey: the number of the [`overflow`].

use prost::Message as _;
use synod_proto::primitive::v1::FenceGuard;
use synod_storage::state::{Blob, StateRead, StateStore, Table};
use synod_types::internal::{Feature, Reason};
use synod_types::{ErrorCode, PrimitiveId};

use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::quota;
use crate::records::keys::{self, Record};

/// Maximum number of tokens among the records of the primitive. Before feature level 4, no further lock can guard it.
const LOCKS_MAX: usize = 1_000;

/// Set in the number of an overflow, so that it is no index. The bit above is not set, so it is no ID of a primitive.
const OVERFLOW_BIT: u64 = 1 << 62;

const FORMAT: u8 = 1;

fn key(primitive: PrimitiveId, lock: u64) -> Vec<u8> {
    keys::data(primitive, Record::Fence, &lock.to_be_bytes())
}

fn encode(number: u64) -> Vec<u8> {
    [&[FORMAT][..], &number.to_le_bytes()].concat()
}

fn decode(stored: &[u8]) -> Outcome<u64> {
    let fence = match stored.split_first() {
        Some((&FORMAT, fence)) => fence.try_into().ok().map(u64::from_le_bytes),
        _ => None,
    };
    fence.ok_or_else(|| Failure::unreadable("fencing token"))
}

/// The [contents](crate::records::contents) with the tokens beyond [`LOCKS_MAX`]. A deletion removes them in steps.
pub(crate) fn overflow(store: &dyn StateRead, primitive: PrimitiveId) -> Outcome<Option<PrimitiveId>> {
    let stored = store.get(Table::Data, &keys::data_inline(primitive, Record::Fence, b""))?;
    stored.map(|stored| decode(&stored).map(PrimitiveId)).transpose()
}

/// The stored token of a lock.
fn find(view: &View<'_>, lock: u64) -> Outcome<Option<Blob>> {
    let found = view.get(Record::Fence, &lock.to_be_bytes())?;
    if found.is_some() || !view.environment.has(Feature::UnlimitedGuards) {
        return Ok(found);
    }
    let Some(contents) = overflow(view.store, view.primitive)? else { return Ok(None) };
    Ok(view.store.get(Table::Data, &key(contents, lock))?)
}

/// Rejects a command whose fencing token is smaller than one that the primitive has seen.
pub(crate) fn check(
    store: &dyn StateRead,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    guard: &FenceGuard,
) -> Outcome<()> {
    let Some(seen) = find(&View::new(store, *environment, primitive), guard.lock)? else {
        let locks =
            || store.scan(Table::Data, keys::data_range(primitive, Record::Fence, b"")).take(LOCKS_MAX);
        if environment.has(Feature::UnlimitedGuards) || locks().count() < LOCKS_MAX {
            return Ok(quota::check_space(store, environment, || guard.encoded_len())?);
        }
        let message =
            format!("the primitive is guarded by {LOCKS_MAX} locks already: use fewer locks for it");
        return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
    };
    let seen = decode(&seen)?;
    if guard.fence >= seen {
        return Ok(());
    }
    let message =
        format!("fencing token {} is outdated: the lock was granted again with token {seen}", guard.fence);
    Err(Failure::because(Reason::OutdatedFence, message))
}

/// Whether the token of a waiting request is smaller than that of the running command or an earlier one.
pub(crate) fn is_outdated(context: &Context<'_>, guard: Option<FenceGuard>) -> Outcome<bool> {
    let Some(guard) = guard else { return Ok(false) };
    if context.guard.is_some_and(|running| running.lock == guard.lock && running.fence > guard.fence) {
        return Ok(true);
    }
    let Some(seen) = find(&context.view(), guard.lock)? else { return Ok(false) };
    Ok(decode(&seen)? > guard.fence)
}

/// Remembers the fencing token of a command that was executed.
pub(crate) fn remember(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    guard: &FenceGuard,
) -> Outcome<()> {
    let (own, value) = (key(primitive, guard.lock), encode(guard.fence));
    let all = keys::data_inline(primitive, Record::Fence, b"");
    let was_known = store.put(Table::Data, &own, &value)?;
    if was_known
        || !environment.has(Feature::UnlimitedGuards)
        || store.size(Table::Data, &all).pairs <= LOCKS_MAX as u64
    {
        return Ok(());
    }
    store.delete(Table::Data, &own)?;
    let contents = match overflow(&*store, primitive)? {
        Some(contents) => contents,
        None => {
            // A move guards two primitives at one index.
            let number = OVERFLOW_BIT | ((primitive.get() ^ environment.index.get()) % OVERFLOW_BIT);
            store.put(Table::Data, &all, &encode(number))?;
            PrimitiveId(number)
        }
    };
    store.put(Table::Data, &key(contents, guard.lock), &value)?;
    Ok(())
}

/// Whether the primitive remembers fencing tokens.
pub(crate) fn is_guarded(view: &View<'_>) -> Outcome<bool> {
    Ok(view.scan(Record::Fence).next().transpose()?.is_some())
}

/// Forgets all fencing tokens of a deleted primitive. At once, because the primitive can be created again.
pub(crate) fn forget(context: &mut Context<'_>) -> Outcome<()> {
    let locks: Vec<_> = context.view().scan(Record::Fence).collect::<Result<_, _>>()?;
    for (lock, stored) in locks {
        if lock.is_empty() {
            context.within(decode(&stored)?).discard(Record::Fence, b"")?;
        }
        context.delete(Record::Fence, &lock)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::primitive::v1::{Command, Delete};
    use synod_proto::value::v1::{DeleteRequest, SetRequest};
    use synod_types::{FeatureLevel, PrimitiveKind};

    use super::*;
    use crate::testing::{Machine, described};

    fn write(machine: &mut Machine, operation: Operation, lock: u64, fence: u64) -> Result<(), ErrorCode> {
        let (primitive, create) = described(PrimitiveKind::Value, "v");
        let command = Command {
            primitive: primitive.get(),
            first_use: Some(create),
            guard: Some(FenceGuard { lock, fence }),
            expected_version: None,
            operation: Some(operation),
        };
        machine.apply_encoded(command).map(drop).map_err(|error| error.code())
    }

    #[test]
    fn write_with_an_outdated_fencing_token_is_rejected() {
        let mut machine = Machine::new();
        let set = || Operation::ValueSet(SetRequest::default());
        assert_eq!(write(&mut machine, set(), 1, 10), Ok(()));
        assert_eq!(write(&mut machine, set(), 1, 10), Ok(()), "one holder writes several times");
        assert_eq!(write(&mut machine, set(), 1, 12), Ok(()));
        assert_eq!(write(&mut machine, set(), 1, 11), Err(ErrorCode::NotHeld));
        assert_eq!(write(&mut machine, set(), 2, 3), Ok(()), "another lock has its own tokens");
    }

    #[test]
    fn guarded_primitive_remembers_the_token_when_it_is_empty_and_forgets_it_when_deleted() {
        let mut machine = Machine::new();
        let set = || Operation::ValueSet(SetRequest::default());
        write(&mut machine, set(), 1, 10).unwrap();
        write(&mut machine, Operation::ValueDelete(DeleteRequest::default()), 1, 10).unwrap();
        assert_eq!(write(&mut machine, set(), 1, 9), Err(ErrorCode::NotHeld));
        let (primitive, _) = described(PrimitiveKind::Value, "v");
        machine.apply::<()>(primitive, Operation::Delete(Delete {})).unwrap();
        assert!(machine.is_empty());
    }

    #[test]
    fn any_number_of_locks_guards_a_primitive_until_it_is_deleted() {
        let (mut machine, locks) = (Machine::new(), LOCKS_MAX as u64 + 500);
        let set = || Operation::ValueSet(SetRequest::default());
        // The tokens of locks on different partitions have no order.
        let token = |lock: u64| 10 + lock % 3 * 1_000_000 + lock;
        for lock in 0..locks {
            machine.level = FeatureLevel(if lock < 100 { 3 } else { 4 });
            assert_eq!(write(&mut machine, set(), lock, token(lock)), Ok(()), "{lock}");
        }
        machine = machine.restored();
        let records = machine.store.len();
        for lock in 0..locks {
            assert_eq!(write(&mut machine, set(), lock, token(lock) - 1), Err(ErrorCode::NotHeld));
            assert_eq!(write(&mut machine, set(), lock, token(lock) + 1), Ok(()));
            assert_eq!(write(&mut machine, set(), lock, token(lock)), Err(ErrorCode::NotHeld));
        }
        assert_eq!(machine.store.len(), records);

        let (primitive, _) = described(PrimitiveKind::Value, "v");
        machine.apply::<()>(primitive, Operation::Delete(Delete {})).unwrap();
        assert!(!machine.is_empty(), "the work of one command is bounded");
        (0..locks).for_each(|lock| write(&mut machine, set(), lock, 2).unwrap());
        machine.advance_ms(0);
        assert_eq!(machine.store.len(), records, "the removal has taken only the earlier tokens");
        machine.apply::<()>(primitive, Operation::Delete(Delete {})).unwrap();
        machine.advance_ms(0);
        assert!(machine.is_empty());
    }

    #[test]
    fn new_locks_take_bounded_space_and_their_earlier_tokens_stay_rejected() {
        let mut machine = Machine::new();
        let set = || Operation::ValueSet(SetRequest::default());
        for lock in 1..=8_000 {
            write(&mut machine, set(), lock, lock).unwrap();
            machine.advance_ms(0);
            assert!(machine.store.len() < 5_010, "{lock}");
        }
        for lock in 1..=8_000 {
            assert_eq!(write(&mut machine, set(), lock, lock - 1), Err(ErrorCode::NotHeld), "{lock}");
        }
    }

    #[test]
    fn number_of_locks_is_limited_at_level_3() {
        let mut machine = Machine::new();
        machine.level = FeatureLevel(3);
        let set = || Operation::ValueSet(SetRequest::default());
        for lock in 0..LOCKS_MAX as u64 {
            write(&mut machine, set(), lock, 1).unwrap();
        }
        assert_eq!(write(&mut machine, set(), 5_000, 1), Err(ErrorCode::ResourceExhausted));
        assert_eq!(write(&mut machine, set(), 0, 2), Ok(()));
    }
}
