//! Dispatches commands, timers and ended sessions to the primitive type that handles them.

use bytes::Bytes;
use prost::Message;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Command, Create, DeleteResponse, FenceGuard, MoveRequest};
use synod_storage::state::{Fault, StateStore};
use synod_types::{Error, ErrorCode, LogTime, PastFeature, PrimitiveId, PrimitiveKind, SessionId};

use crate::engine::account::{self, Account};
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::metered::Metered;
use crate::engine::quota::Quota;
use crate::engine::registry::{Found, Lifetime};
use crate::engine::state_machine::{encode, not_supported, state_machine};
use crate::engine::timers::Due;
use crate::engine::{metered, ownership, quota, registry, timers};
use crate::features::cache::Cache;
use crate::features::transfers::{TRANSFERS, Transfers};
use crate::features::undo::{UNDOS, Undos};
use crate::features::{cache, fences, moves, option_changes, versions};
use crate::kinds::map;
use crate::records::keys::{self, Timer};
use crate::records::{contents, purge};
use crate::{Change, UnfinishedTransaction};

/// In how many primitives the end of a session removes what the session owned itself. All replicas must use the same
/// number.
const PRIMITIVES_AT_ONCE: u64 = 100;

/// How many requests or candidates of an ended session leave a primitive together. All replicas must use the same number.
const OWNED_AT_ONCE: usize = 256;

/// The primitive of timers that continue the end of a session. No primitive has this ID.
pub(crate) const ENDED_SESSIONS: PrimitiveId = PrimitiveId(0);

/// A command for one primitive type, implemented by its request message.
pub(crate) trait Apply: Sized {
    /// The response message.
    type Response: Message;

    /// Validates the command, then writes. A rejected command changes nothing.
    fn apply(self, context: &mut Context<'_>) -> Outcome<Self::Response>;
}

/// Executes a command and returns its encoded response, or the error that is its result.
///
/// Events for watchers are appended to `changes`. A rejected command appends no event, and changes nothing but the count of an
/// application with a limit.
///
/// # Errors
/// [`Fault`] if the store fails: the replica must stop.
pub fn apply(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    mut command: Command,
    changes: &mut Vec<Change>,
) -> Result<Result<Bytes, Error>, Fault> {
    apply_in_place(store, environment, &mut command, changes)
}

/// As [`apply`], without moving the command, which is large. Takes its operation, and leaves its other fields as they are.
///
/// # Errors
/// [`Fault`] if the store fails: the replica must stop.
pub fn apply_in_place(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    command: &mut Command,
    changes: &mut Vec<Change>,
) -> Result<Result<Bytes, Error>, Fault> {
    let meter = environment.meter;
    let is_limited = environment.limits_work();
    let earlier_changes = changes.len();
    let account = match Account::open(store, environment, command) {
        Ok(account) => account,
        Err(Failure::Rejected(error)) => return Ok(Err(error)),
        Err(Failure::Fault(fault)) => return Err(fault),
    };
    meter.begin(is_limited, true);
    if !environment.replays_before(PastFeature::LargeCommands) {
        meter.allow_earning();
    }
    // A command can exceed its budget or a quota after it has written, so its writes must be undoable.
    let mut metered_store =
        if is_limited { Metered::with_journal(&mut *store, meter) } else { Metered::new(&mut *store, meter) };
    // Read it now, because the execution takes the operation.
    let can_refer_to_payloads = matches!(
        command.operation,
        Some(Operation::StreamFetch(_) | Operation::QueueReceive(_) | Operation::QueuePop(_))
    );
    let outcome = execute_within_quotas(&mut metered_store, environment, account.as_ref(), command, changes);
    match metered::check_budget(meter, outcome) {
        Ok(response) => {
            // A move uses a pop, but returns another response.
            if !can_refer_to_payloads {
                meter.forget_result();
            }
            drop(metered_store);
            if let Some(account) = account {
                account.close(store, environment)?;
            }
            Ok(Ok(response))
        }
        Err(Failure::Rejected(error)) => {
            debug_assert!(is_limited || changes.len() == earlier_changes, "a rejected command emits nothing");
            changes.truncate(earlier_changes);
            meter.take_deferred();
            metered_store.undo()?;
            Ok(Err(error))
        }
        Err(Failure::Fault(fault)) => Err(fault),
    }
}

/// Executes a command, and rejects it if its effect exceeds a limit of the partition or of its application.
#[inline]
fn execute_within_quotas(
    store: &mut impl StateStore,
    environment: Environment<'_>,
    account: Option<&Account>,
    command: &mut Command,
    changes: &mut Vec<Change>,
) -> Outcome<Bytes> {
    let quota = Quota::admit(&*store, &environment, command)?;
    let response = dispatch(store, environment, command, changes)?;
    environment.meter.charge(metered::copying(response.len()));
    quota.check_effect(&*store, &environment, response.len())?;
    if let Some(account) = account {
        let limit = environment.meter.application_limit();
        account.check(&*store, limit, quota.ceiling_of_application(&environment, limit))?;
    }
    Ok(response)
}

/// Checks the conditions of a command, then passes its operation to the code that executes it.
fn dispatch(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    command: &mut Command,
    changes: &mut Vec<Change>,
) -> Outcome<Bytes> {
    let Command {
        primitive,
        ref first_use,
        guard,
        expected_version,
        ref expected_options,
        ref mut operation,
    } = *command;
    let primitive = PrimitiveId(primitive);
    let first_use = first_use.as_ref();
    if let Some(Operation::ConfirmFence(request)) = operation.as_ref() {
        return fences::confirm(store, &environment, primitive, guard, request).map(|()| Bytes::new());
    }
    if let Some(guard) = &guard {
        fences::check(&*store, &environment, primitive, guard)?;
    }
    let mut expected = None;
    if let (Some(version), Some(operation)) = (expected_version, operation.as_ref()) {
        expected = versions::check(&View::new(&*store, environment, primitive), operation, version)?;
    }
    if let (Some(options), Some(operation)) = (expected_options, operation.as_ref()) {
        option_changes::check(&View::new(&*store, environment, primitive), operation, options)?;
    }
    // With `first_use`, the permission for any application would allow it.
    let finishes_transfer =
        primitive == TRANSFERS && first_use.is_none() && !environment.replays_before(PastFeature::Transfers);
    let response = match operation.take().ok_or_else(not_supported)? {
        operation if finishes_transfer => Transfers { store, environment, changes }.finish(operation),
        Operation::ListTransfer(request) => {
            let list = (primitive, PrimitiveKind::List);
            Transfers { store, environment, changes }.step(list, (first_use.cloned(), guard), request)
        }
        Operation::QueueTransfer(request) => {
            let queue = (primitive, PrimitiveKind::Queue);
            Transfers { store, environment, changes }.step(queue, (first_use.cloned(), guard), request)
        }
        Operation::Create(mut create) => {
            option_changes::add_defaults(&View::new(&*store, environment, primitive), &mut create)?;
            let created =
                registry::create(store, &environment, primitive, create, Lifetime::UntilDeleted, changes)?;
            if let Some(guard) = guard {
                fences::remember(store, &environment, primitive, &guard)?;
            }
            encode(Ok(created))
        }
        Operation::Undo(undo) => {
            encode(Undos { store, environment, changes }.step(primitive, first_use, undo))
        }
        Operation::Delete(_) => encode(delete(store, environment, primitive, changes)),
        Operation::Evict(evict) => encode(cache::evict(store, environment, primitive, evict, changes)),
        Operation::ListMove(request) => {
            let source = (primitive, PrimitiveKind::List);
            move_value(store, environment, source, (first_use, guard), &request, changes)
        }
        Operation::QueueMove(request) => {
            let source = (primitive, PrimitiveKind::Queue);
            move_value(store, environment, source, (first_use, guard), &request, changes)
        }
        command => run(store, environment, primitive, (first_use, guard), command, changes),
    }?;
    // Of two writes that expect the same version, only one can succeed, even if it changes nothing.
    if let Some(expected) = expected {
        expected.outdate(&mut Context::new(store, environment, primitive, changes))?;
    }
    Ok(response)
}

/// Executes a command of one primitive type. Creates the primitive before if it does not exist and this is allowed.
pub(crate) fn run(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    primitive: PrimitiveId,
    (first_use, guard): (Option<&Create>, Option<FenceGuard>),
    command: Operation,
    changes: &mut Vec<Change>,
) -> Outcome<Bytes> {
    let kind = command.kind().ok_or_else(not_supported)?;
    let of_type = state_machine(kind);
    environment.meter.set_decoding(of_type.work_per_byte());
    let found = registry::find_as(&*store, primitive, kind)?;
    let is_new = found.is_none();
    if is_new {
        create_on_first_use(store, environment, (primitive, kind), first_use, changes)?;
    }
    let is_cache = found.is_some_and(|found| found.is_cache);
    let mut cache = if is_cache { Cache::read(&*store, primitive)? } else { None };
    let cache_size_before = cache.as_ref().map(Cache::size);
    let mut context = Context::new(store, environment, primitive, changes).with_cache(cache.as_mut());
    context.guard = guard;
    let can_end_use = of_type.can_end_use(&command);
    let response = of_type.apply(&mut context, command);
    match response {
        Ok(_) => {
            if let Some(size_before) = cache_size_before {
                cache::hold_bound(&mut context, kind, size_before)?;
            }
            if let Some(cache) = cache {
                cache.write(store, primitive)?;
            }
            if let Some(guard) = guard {
                fences::remember(store, &environment, primitive, &guard)?;
            }
            if can_end_use {
                remove_unused(store, environment, primitive, kind)?;
            }
        }
        // A rejected first use must not leave the primitive behind.
        Err(Failure::Rejected(_)) if is_new => drop(registry::delete(store, primitive)?),
        Err(_) => {}
    }
    response
}

/// Creates a missing primitive, or rejects the command if it does not allow that.
fn create_on_first_use(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    (primitive, kind): (PrimitiveId, PrimitiveKind),
    first_use: Option<&Create>,
    changes: &mut Vec<Change>,
) -> Outcome<()> {
    let create = first_use.filter(|create| create.kind == kind.number());
    let create = create.ok_or_else(|| registry::unknown(kind))?;
    if create.options.is_some() {
        let message = "the first use of a primitive cannot set its options: create it first";
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    // Other types disappear if the command leaves no data, and commands that add data were checked before.
    if kind == PrimitiveKind::Counter || kind.is_keyed() {
        quota::check_space(store, &environment, || create.encoded_len())?;
    }
    registry::create(store, &environment, primitive, create.clone(), Lifetime::WhileInUse, changes)?;
    Ok(())
}

/// Executes a move. The source records the fencing token even if it has no value to move.
fn move_value(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    (source, kind): (PrimitiveId, PrimitiveKind),
    (first_use, guard): (Option<&Create>, Option<FenceGuard>),
    request: &MoveRequest,
    changes: &mut Vec<Change>,
) -> Outcome<Bytes> {
    let response =
        moves::apply(store, environment, (source, kind), (first_use.is_some(), guard), request, changes)?;
    if let Some(guard) = guard {
        // Without a source, the move has changed nothing, so it can still be rejected.
        if registry::find_as(&*store, source, kind)?.is_none() {
            create_on_first_use(store, environment, (source, kind), first_use, changes)?;
        }
        fences::remember(store, &environment, source, &guard)?;
    }
    Ok(response)
}

/// Removes a primitive from the registry if it was created by its first use and is no longer in use.
pub(crate) fn remove_unused(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    primitive: PrimitiveId,
    kind: PrimitiveKind,
) -> Outcome<()> {
    let view = View::new(&*store, environment, primitive);
    if !state_machine(kind).is_in_use(&view)?
        && let Some(description) = registry::description_of(store, primitive)?
        && description.temporary
        && !fences::is_guarded(&view)?
    {
        registry::remove(store, &description)?;
        account::forget_if_empty(store, &environment, &description.application)?;
    }
    Ok(())
}

/// Deletes a primitive: first its contents, then its registry entry.
pub(crate) fn delete(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    primitive: PrimitiveId,
    changes: &mut Vec<Change>,
) -> Outcome<DeleteResponse> {
    if let Some(kind) = registry::kind_of(store, primitive)? {
        let mut context = Context::new(store, environment, primitive, changes);
        state_machine(kind).delete(&mut context)?;
        fences::forget(&mut context)?;
    }
    registry::delete(store, primitive)
}

/// Fires the first timer with a deadline of at most `until`, and returns whether there was one. A timer changes
/// the state, so each needs an index of its own, like a command.
///
/// The timer runs at the time of its deadline, or at `environment.now` if that is later: a timer that was postponed
/// does not turn back the time that commands have seen.
///
/// Call this before the commands of every entry, with the time of the previous entry in `environment.now` and the time
/// of this entry in `until`. If the entry is the first one of a new leader, `leader_since` must already be `until`.
///
/// Appends to `unfinished` what the leader must do because of this timer.
///
/// # Errors
/// [`Fault`] if the store fails: the replica must stop.
pub fn fire_timer(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    until: LogTime,
    changes: &mut Vec<Change>,
    unfinished: &mut Vec<UnfinishedTransaction>,
) -> Result<bool, Fault> {
    let Some(due) = timers::take_due(store, until)? else { return Ok(false) };
    environment.meter.begin(environment.limits_work(), false);
    let store = &mut Metered::new(store, environment.meter);
    expect_no_rejection(fire(store, environment, due, changes, unfinished))?;
    Ok(true)
}

/// Runs the action of one timer.
pub(crate) fn fire(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    due: Due,
    changes: &mut Vec<Change>,
    unfinished: &mut Vec<UnfinishedTransaction>,
) -> Outcome<()> {
    let now = due.timer.deadline.max(environment.now);
    let environment = Environment { now, session: SessionId::default(), ..environment };
    if contents::timer_fired(store, &environment, &due)? {
        return Ok(());
    }
    if due.primitive == ENDED_SESSIONS {
        let session = keys::subkey_number(&due.subkey).ok_or_else(|| Failure::unreadable("session timer"))?;
        return end_session(store, environment, SessionId(session), 1, changes);
    }
    if due.primitive == TRANSFERS {
        unfinished.extend(Transfers { store, environment, changes }.timer_fired(&due.subkey)?);
        return Ok(());
    }
    if due.primitive == UNDOS {
        return Undos { store, environment, changes }.timer_fired(&due.subkey);
    }
    let found = registry::find(store, due.primitive)?;
    let is_cache = found.is_some_and(|found| found.is_cache);
    if let Some(Found { kind, .. }) = found.filter(|_| due.subkey == cache::COUNT) {
        return cache::continue_count(store, &environment, (due.primitive, kind), due.timer);
    }
    let mut cache = if is_cache { Cache::read(&*store, due.primitive)? } else { None };
    let mut context = Context::new(store, environment, due.primitive, changes).with_cache(cache.as_mut());
    match found {
        Some(Found { kind, .. }) => {
            state_machine(kind).timer_fired(&mut context, due.timer, due.subkey)?;
            unfinished.extend(context.unfinished());
            if let Some(cache) = cache {
                cache.write(store, due.primitive)?;
            }
            remove_unused(store, environment, due.primitive, kind)
        }
        // The primitive was deleted before all of its items were removed.
        None if due.subkey.is_empty() => purge::timer_fired(&mut context),
        None => map::fired_after_deletion(&mut context, &due.subkey),
    }
}

/// Removes everything that an ended session owned, primitive by primitive in the order of their IDs. Timers remove
/// what exceeds `PRIMITIVES_AT_ONCE` primitives or the share of work.
///
/// # Errors
/// [`Fault`] if the store fails: the replica must stop.
pub fn session_ended(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    session: SessionId,
    changes: &mut Vec<Change>,
) -> Result<(), Fault> {
    environment.meter.begin(environment.limits_work(), false);
    let store = &mut Metered::new(store, environment.meter);
    expect_no_rejection(end_session(store, environment, session, PRIMITIVES_AT_ONCE, changes))
}

/// As [`session_ended`], but timers remove everything. For an entry that has no work left.
///
/// # Errors
/// [`Fault`] if the store fails: the replica must stop.
pub fn end_session_later(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    session: SessionId,
) -> Result<(), Fault> {
    environment.meter.begin(environment.limits_work(), false);
    let store = &mut Metered::new(store, environment.meter);
    expect_no_rejection(end_session(store, environment, session, 0, &mut Vec::new()))
}

/// Removes what an ended session owned in the next `max` primitives, and sets a timer for the others.
fn end_session(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    session: SessionId,
    max: u64,
    changes: &mut Vec<Change>,
) -> Outcome<()> {
    let owned_max = if environment.limits_work() { OWNED_AT_ONCE } else { usize::MAX };
    for _ in 0..max {
        let Some((primitive, owned)) = ownership::take_next(store, session, owned_max)? else {
            return Ok(());
        };
        end_session_in(store, environment, primitive, owned, changes)?;
        if environment.meter.is_exhausted() {
            break;
        }
    }
    let timer = Timer { deadline: environment.now, index: environment.index };
    Ok(timers::set(store, timer, ENDED_SESSIONS, &session.get().to_be_bytes())?)
}

/// Removes what an ended session owned in one primitive.
fn end_session_in(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    primitive: PrimitiveId,
    owned: Vec<Vec<u8>>,
    changes: &mut Vec<Change>,
) -> Outcome<()> {
    if primitive == UNDOS {
        return Undos { store, environment, changes }.session_ended(owned);
    }
    let Some(kind) = registry::kind_of(store, primitive)? else {
        return Ok(());
    };
    let mut context = Context::new(store, environment, primitive, changes);
    state_machine(kind).session_ended(&mut context, owned)?;
    remove_unused(store, environment, primitive, kind)
}

/// Timers, ended sessions and the second half of a move are not requests: a rejection there is a fault.
pub(crate) fn expect_no_rejection(outcome: Outcome<()>) -> Result<(), Fault> {
    outcome.map_err(|failure| match failure {
        Failure::Fault(fault) => fault,
        Failure::Rejected(error) => Fault::new(format!("a change that must succeed was rejected: {error}")),
    })
}

#[cfg(test)]
mod tests;
