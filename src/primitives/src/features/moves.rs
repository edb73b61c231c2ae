//! Commands on two primitives: a value moves from one to the other.
//!
//! A move is two ordinary commands at the same index. The one that adds comes first, because only it can be rejected. Both
//! primitives must be on this partition: otherwise, clients use [`transfers`]. They belong to the same application, so the permission for one covers the other.
//!
//! Merges need none of this: the client reads one sketch and writes the other, on any partitions.

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::{Create, FenceGuard, MoveRequest, MoveResponse, Transferred};
use synod_storage::state::StateStore;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind, PrimitiveName};

use crate::Change;
use crate::engine::apply::{expect_no_rejection, run};
use crate::engine::context::{Environment, Failure, Outcome, View};
use crate::engine::registry;
use crate::engine::state_machine::{encode, state_machine};
use crate::features::{fences, transfers};

/// The value that moves, and the command that removes it.
pub(crate) struct Move {
    pub(crate) value: Transferred,
    /// Must succeed, and must not start new [contents](crate::records::contents): their number is the index.
    pub(crate) remove: Operation,
}

/// Executes a move. The caller has checked the guard for the source.
pub(crate) fn apply(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    (source, kind): (PrimitiveId, PrimitiveKind),
    (may_create, guard): (bool, Option<FenceGuard>),
    request: &MoveRequest,
    changes: &mut Vec<Change>,
) -> Outcome<Bytes> {
    check_destination(&environment, &request.destination)?;
    registry::check(&*store, source, kind, !may_create)?;
    let nothing = || encode(Ok(MoveResponse { value: None }));
    let Some(description) = registry::description_of(&*store, source)? else { return nothing() };
    let (application, name) = (description.application, request.destination.clone());
    let destination = PrimitiveId::of(&application, kind, &name);
    if destination == source {
        return Err(Failure::rejected(ErrorCode::Invalid, "the destination is the source: use another one"));
    }
    match registry::description_of(&*store, destination)? {
        // A client can search for a name whose hash is the ID of a primitive of another application.
        Some(found) if found.application != application || found.name != name => {
            let message = format!("{kind} {name:?} has the same ID as another primitive: use another name");
            return Err(Failure::rejected(ErrorCode::Forbidden, message));
        }
        None if !may_create => {
            return Err(Failure::rejected(ErrorCode::NotFound, format!("{kind} {name:?} not found")));
        }
        _ => {}
    }
    if let Some(guard) = &guard {
        fences::check(&*store, &environment, destination, guard)?;
    }
    let planned =
        state_machine(kind).plan_move(&View::new(&*store, environment, source), request.from_back)?;
    let Some(Move { value, remove }) = planned else { return nothing() };
    let add = transfers::addition(kind, value.clone(), request.to_front);
    let create = Create { application, kind: kind.number(), name, options: None };
    run(store, environment, destination, (Some(&create), guard), add, changes)?;
    expect_no_rejection(run(store, environment, source, (None, guard), remove, changes).map(drop))?;
    encode(Ok(MoveResponse { value: Some(value.value) }))
}

fn check_destination(environment: &Environment<'_>, name: &str) -> Outcome<()> {
    PrimitiveName::new(name)?;
    let (here, there) =
        (environment.placement.partition, environment.placement.slots.partition_of(name.as_bytes()));
    if here == there {
        return Ok(());
    }
    let message = format!(
        "cannot move between partitions: the source is on partition {here}, and the destination {name:?} on partition \
         {there}. Update the client, which then moves the value in several steps"
    );
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::options::OfType;
    use synod_proto::primitive::v1::{CollectionOptions, Command};
    use synod_proto::samples::typical;
    use synod_storage::state::{StateRead as _, Table};
    use synod_types::SlotTable;

    use super::*;
    use crate::testing::Machine;

    /// The machine checks that a rejected command changes nothing.
    #[test]
    fn move_that_the_destination_rejects_keeps_the_value() {
        let mut machine = Machine::new();
        let full =
            machine.configure("full", OfType::List(CollectionOptions { max_len: 1, default_ttl_ms: 0 }));
        let [source, fenced, _] =
            ["source", "fenced", "free"].map(|name| machine.create(PrimitiveKind::List, name));
        let send = |machine: &mut Machine, id: PrimitiveId, fence, operation| {
            let guard = Some(FenceGuard { lock: 1, fence });
            let command =
                Command { primitive: id.get(), guard, operation: Some(operation), ..Default::default() };
            machine.apply_encoded(command).map(|response| !response.is_empty()).map_err(|error| error.code())
        };
        for (id, fence) in [(source, 1), (full, 1), (fenced, 2)] {
            send(&mut machine, id, fence, typical::commands(PrimitiveKind::List, 0).0).unwrap();
        }
        let to =
            |name: &str| Operation::ListMove(MoveRequest { destination: name.into(), ..Default::default() });
        for (name, moved) in [
            ("full", Err(ErrorCode::ResourceExhausted)),
            ("fenced", Err(ErrorCode::NotHeld)),
            ("missing", Err(ErrorCode::NotFound)),
            ("source", Err(ErrorCode::Invalid)),
            ("free", Ok(true)),
            ("free", Ok(false)),
        ] {
            assert_eq!(send(&mut machine, source, 1, to(name)), moved, "{name}");
        }
        machine.placement.slots = SlotTable::new(2).unwrap();
        machine.placement.partition.0 = 1 - machine.placement.slots.partition_of(b"free").get();
        assert_eq!(send(&mut machine, source, 1, to("free")), Err(ErrorCode::Invalid));
    }

    #[test]
    fn move_rejects_a_destination_with_the_id_of_another_primitive() {
        for (application, name) in [("other", "to"), ("default", "other")] {
            let (mut machine, kind) = (Machine::new(), PrimitiveKind::List);
            let source = machine.create(kind, "source");
            machine.apply::<()>(source, typical::commands(kind, 0).0).unwrap();
            let victim = PrimitiveId::of(application, kind, name);
            let create = Create {
                application: application.into(),
                kind: kind.number(),
                name: name.into(),
                options: None,
            };
            machine.apply::<()>(victim, Operation::Create(create)).unwrap();
            // A copy of the description simulates the collision.
            let [from, to] =
                [victim, PrimitiveId::of("default", kind, "to")].map(crate::records::keys::registry_id);
            let description = machine.store.get(Table::Registry, &from).unwrap().unwrap();
            machine.store.put(Table::Registry, &to, &description).unwrap();
            let request = MoveRequest { destination: "to".into(), ..Default::default() };
            assert_eq!(machine.apply::<()>(source, Operation::ListMove(request)), Err(ErrorCode::Forbidden));
        }
    }
}
