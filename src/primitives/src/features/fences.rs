//! Fence guards: a write can name a lock and the fencing token with which its client holds it. The primitive remembers the
//! greatest token of each lock, and rejects writes with a smaller one. So a client that was paused and has lost the lock
//! cannot overwrite what the next holder has written.
//!
//! The lock can be on another partition: nothing is read from there. Each partition of a keyed primitive remembers the tokens
//! of its own writes, and only those of writes that succeeded. A guarded primitive exists until it is deleted, because it must
//! remember the tokens.
//!
//! The tokens of the first [`LOCKS_MAX`] locks stay. Of the others, a [`Window`] keeps the recent ones, and a floor for the rest.
//! Tokens of different partitions have no order, so one below the floor can be valid. Its write is rejected until the sender has
//! asked the lock and [confirmed](confirm) the token.
//!
//! A request that waits for messages keeps its token. If the token is outdated at its turn, the request ends without a message.
//!
//! Source: M. Kleppmann, "How to do distributed locking" (2016).
//!
//! Record `Fence`: the greatest token, by the ID of the lock. Without a subkey: the [`Window`].

use prost::Message as _;
use synod_proto::primitive::v1::{ConfirmFence, FenceGuard};
use synod_storage::state::{Blob, StateRead, StateStore, Table};
use synod_types::{ErrorCode, PastFeature, PrimitiveId, PrimitiveKind, Reason};

use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::{quota, registry};
use crate::features::fence_window::Window;
use crate::records::keys::{self, Record};

/// Maximum number of tokens among the records of the primitive. Before feature level 4, no further lock can guard it.
const LOCKS_MAX: usize = 1_000;

const FORMAT: u8 = 1;

fn key(primitive: PrimitiveId, lock: u64) -> Vec<u8> {
    keys::data(primitive, Record::Fence, &lock.to_be_bytes())
}

pub(crate) fn encode(number: u64) -> Vec<u8> {
    [&[FORMAT][..], &number.to_le_bytes()].concat()
}

pub(crate) fn decode(stored: &[u8]) -> Outcome<u64> {
    let fence = match stored.split_first() {
        Some((&FORMAT, fence)) => fence.try_into().ok().map(u64::from_le_bytes),
        _ => None,
    };
    fence.ok_or_else(|| Failure::unreadable("fencing token"))
}

/// The [contents](crate::records::contents) with the tokens beyond [`LOCKS_MAX`].
pub(crate) fn overflow(view: &View<'_>) -> Outcome<Option<u64>> {
    Ok(Window::read(view)?.map(|window| window.contents))
}

/// The stored token of a lock.
fn find(view: &View<'_>, lock: u64) -> Outcome<Option<Blob>> {
    match view.get(Record::Fence, &lock.to_be_bytes())? {
        None => Window::read(view)?.map_or(Ok(None), |window| window.find(view, lock)),
        found => Ok(found),
    }
}

/// Whether the primitive has forgotten a greater token of any lock.
fn is_below_floor(view: &View<'_>, fence: u64) -> Outcome<bool> {
    Ok(Window::read(view)?.is_some_and(|window| fence < window.floor))
}

/// Rejects a command whose fencing token is smaller than one that the primitive has seen.
pub(crate) fn check(
    store: &dyn StateRead,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    guard: &FenceGuard,
) -> Outcome<()> {
    let view = View::new(store, *environment, primitive);
    let Some(seen) = find(&view, guard.lock)? else {
        if is_below_floor(&view, guard.fence)? {
            let message = format!(
                "fencing token {} might be outdated, and its lock has not confirmed it: acquire the lock again, or update the \
                 client if it holds the lock",
                guard.fence
            );
            return Err(Failure::because(Reason::UnconfirmedFence, message));
        }
        let locks =
            || store.scan(Table::Data, keys::data_range(primitive, Record::Fence, b"")).take(LOCKS_MAX);
        if environment.replays_before(PastFeature::UnlimitedGuards) && locks().count() >= LOCKS_MAX {
            let message =
                format!("the primitive is guarded by {LOCKS_MAX} locks already: use fewer locks for it");
            return Err(Failure::rejected(ErrorCode::ResourceExhausted, message));
        }
        return Ok(quota::check_space(store, environment, || guard.encoded_len())?);
    };
    let seen = decode(&seen)?;
    if guard.fence >= seen {
        return Ok(());
    }
    let message =
        format!("fencing token {} is outdated: the lock was granted again with token {seen}", guard.fence);
    Err(Failure::because(Reason::OutdatedFence, message))
}

/// Whether the token of a waiting request might be smaller than that of the running command or an earlier one.
pub(crate) fn is_outdated(context: &Context<'_>, guard: Option<FenceGuard>) -> Outcome<bool> {
    let Some(guard) = guard else { return Ok(false) };
    if context.guard.is_some_and(|running| running.lock == guard.lock && running.fence > guard.fence) {
        return Ok(true);
    }
    let Some(seen) = find(&context.view(), guard.lock)? else {
        return is_below_floor(&context.view(), guard.fence);
    };
    Ok(decode(&seen)? > guard.fence)
}

/// Remembers the fencing token of a command that was executed.
pub(crate) fn remember(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    guard: &FenceGuard,
) -> Outcome<()> {
    let view = View::new(&*store, *environment, primitive);
    let is_beyond = !environment.replays_before(PastFeature::UnlimitedGuards)
        && view.get(Record::Fence, &guard.lock.to_be_bytes())?.is_none()
        && store.size(Table::Data, &keys::data_inline(primitive, Record::Fence, b"")).pairs
            >= LOCKS_MAX as u64;
    if is_beyond {
        let window = Window::read(&view)?.unwrap_or_else(|| Window::new(&view));
        return window.insert(
            &mut Context::new(store, *environment, primitive, &mut Vec::new()),
            guard,
            &encode(guard.fence),
        );
    }
    store.put(Table::Data, &key(primitive, guard.lock), &encode(guard.fence))?;
    Ok(())
}

/// Remembers a token that was the latest of its lock after `request.index`. A greater one can only have arrived after that index. So
/// this does nothing if the lock is known, or if a token is forgotten that is so recent.
pub(crate) fn confirm(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    guard: Option<FenceGuard>,
    request: &ConfirmFence,
) -> Outcome<()> {
    let guard =
        guard.ok_or_else(|| Failure::rejected(ErrorCode::Invalid, "no token to confirm: set guard"))?;
    let Some(source) = registry::description_of(&*store, primitive)? else { return Ok(()) };
    let mut primitives = vec![primitive];
    if let Some(kind) = PrimitiveKind::from_number(source.kind).filter(|_| !request.destination.is_empty()) {
        let id = PrimitiveId::of(&source.application, kind, &request.destination);
        // The permission is for one application, and IDs can collide.
        if registry::description_of(&*store, id)?.is_some_and(|it| it.application == source.application) {
            primitives.push(id);
        }
    }
    for primitive in primitives {
        let view = View::new(&*store, *environment, primitive);
        let is_recent = Window::read(&view)?.is_some_and(|window| window.has_all_after(request.index));
        if is_recent && find(&view, guard.lock)?.is_none() {
            quota::check_space(&*store, environment, || guard.encoded_len())?;
            remember(store, environment, primitive, &guard)?;
        }
    }
    Ok(())
}

/// Remembers the tokens among the records of a copy, unless the primitive has seen greater ones.
pub(crate) fn adopt(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    copy: u64,
) -> Outcome<()> {
    let tokens = View::new(&*store, *environment, PrimitiveId(copy)).scan(Record::Fence).take(LOCKS_MAX + 1);
    for (lock, stored) in tokens.collect::<Result<Vec<_>, _>>()? {
        let Some(lock) = keys::subkey_number(&lock) else { continue };
        let view = View::new(&*store, *environment, primitive);
        let fence = decode(&stored)?;
        let is_outdated = match find(&view, lock)? {
            Some(seen) => decode(&seen)? >= fence,
            None => is_below_floor(&view, fence)?,
        };
        if !is_outdated {
            remember(store, environment, primitive, &FenceGuard { lock, fence })?;
        }
    }
    Ok(())
}

/// Whether the primitive remembers fencing tokens.
pub(crate) fn is_guarded(view: &View<'_>) -> Outcome<bool> {
    Ok(view.scan(Record::Fence).next().transpose()?.is_some())
}

/// Forgets all fencing tokens of a deleted primitive. At once, because the primitive can be created again.
pub(crate) fn forget(context: &mut Context<'_>) -> Outcome<()> {
    if let Some(contents) = overflow(&context.view())? {
        context.within(contents).discard(Record::Fence, b"")?;
    }
    let locks: Vec<_> = context.view().scan(Record::Fence).collect::<Result<_, _>>()?;
    for (lock, _) in locks {
        context.delete(Record::Fence, &lock)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::primitive::v1::{Command, Delete};
    use synod_proto::samples::SeededRandom;
    use synod_proto::value::v1::{DeleteRequest, SetRequest};
    use synod_types::FeatureLevel;

    use super::*;
    use crate::testing::{Machine, described};

    fn write(machine: &mut Machine, operation: Operation, lock: u64, fence: u64) -> Result<(), ErrorCode> {
        let (primitive, create) = described(PrimitiveKind::Value, "v");
        let command = Command {
            primitive: primitive.get(),
            first_use: Some(create),
            guard: Some(FenceGuard { lock, fence }),
            expected_version: None,
            expected_options: None,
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

    fn confirmation(index: u64) -> Operation {
        Operation::ConfirmFence(ConfirmFence { index, ..Default::default() })
    }

    #[test]
    fn holders_always_write_and_outdated_tokens_never_do_although_confirmations_are_late() {
        let set = || Operation::ValueSet(SetRequest::default());
        for seed in 0..synod_effort::by_effort(1, 10_u64) {
            let (mut machine, mut random) = (Machine::new(), SeededRandom::new(seed));
            let (mut outdated, mut confirmed) = (Vec::new(), 0);
            for lock in 0..8_000 {
                // Tokens of three partitions, and some that are made up.
                let fence = if lock % 2_500 == 0 { u64::MAX } else { random.below(3) * 1_000_000 + lock + 1 };
                let index = machine.index.get();
                if write(&mut machine, set(), lock, fence).is_err() {
                    write(&mut machine, confirmation(index), lock, fence).unwrap();
                    assert_eq!(write(&mut machine, set(), lock, fence), Ok(()), "seed {seed}");
                    confirmed += 1;
                }
                // The previous holder has asked the lock just before this grant.
                outdated.push((lock, fence - 1, index));
                let (lock, fence, index) = outdated[random.below(lock + 1) as usize];
                write(&mut machine, confirmation(index), lock, fence).unwrap();
                assert_eq!(write(&mut machine, set(), lock, fence), Err(ErrorCode::NotHeld), "seed {seed}");
                if random.below(2_000) == 0 {
                    machine = machine.restored();
                    machine.advance_ms(0);
                }
            }
            assert!(confirmed > 2_000, "{confirmed}");
            let (primitive, _) = described(PrimitiveKind::Value, "v");
            machine.apply::<()>(primitive, Operation::Delete(Delete {})).unwrap();
            machine.advance_ms(0);
            assert!(machine.is_empty());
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
