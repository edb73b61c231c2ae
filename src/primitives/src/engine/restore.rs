//! What ends when a partition is restored from a backup: everything that a client of the old group could continue.

use synod_proto::map::v1::DecideRequest;
use synod_proto::primitive::v1::command::Operation;
use synod_storage::state::{Fault, StateStore};
use synod_types::PrimitiveKind;

use crate::engine::apply::{expect_no_rejection, remove_unused, run};
use crate::engine::context::{Context, Environment, Outcome, View};
use crate::engine::recovery::all_primitives;
use crate::engine::state_machine::state_machine;
use crate::features::stages::begun_on_partition;
use crate::features::transfers::Transfers;
use crate::kinds::{queue, stream};

/// Frees all locks, semaphores and elections, also those that outlive their sessions, and aborts all undecided transactions. A late
/// decision must not commit one, because the restore might have ended before its other parts. The deliveries in progress no longer
/// count. Emits no events.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn release_all(store: &mut dyn StateStore, environment: Environment<'_>) -> Result<(), Fault> {
    environment.meter.begin(false, false);
    expect_no_rejection(release(store, environment))
}

fn release(store: &mut dyn StateStore, environment: Environment<'_>) -> Outcome<()> {
    for (id, kind) in all_primitives(&*store)? {
        let changes = &mut Vec::new();
        match kind {
            PrimitiveKind::Lock | PrimitiveKind::Semaphore | PrimitiveKind::Election => {
                state_machine(kind).delete(&mut Context::new(store, environment, id, changes))?;
                remove_unused(store, environment, id, kind)?;
            }
            PrimitiveKind::Map => {
                for undecided in begun_on_partition(&View::new(&*store, environment, id))? {
                    let abort = DecideRequest { begun_at: undecided.begun_at, ..DecideRequest::default() };
                    run(store, environment, id, (None, None), Operation::MapDecide(abort), changes)?;
                }
            }
            PrimitiveKind::Queue => {
                queue::excuse_running(&mut Context::new(store, environment, id, changes))?
            }
            PrimitiveKind::Stream => {
                stream::excuse_running(&mut Context::new(store, environment, id, changes))?
            }
            _ => {}
        }
    }
    Transfers { store, environment, changes: &mut Vec::new() }.abort_open()
}
