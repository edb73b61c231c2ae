//! `create`: creates a primitive, or changes its options. Writes only to `Registry`, except for the options.

use synod_proto::primitive::v1::{Create, CreateResponse, Description};
use synod_storage::state::{StateRead, StateStore, Table};
use synod_types::{Application, ErrorCode, PrimitiveId, PrimitiveKind, PrimitiveName};

use super::{FORMAT, description_of, encode};
use crate::Change;
use crate::engine::context::{Context, Environment, Failure, Outcome};
use crate::engine::state_machine::state_machine;
use crate::features::cache;
use crate::records::keys;

/// How long a primitive exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    /// Until it is deleted.
    UntilDeleted,
    /// Until it is no longer in use, or deleted.
    WhileInUse,
}

/// Creates a primitive. Idempotent for the same application, type and name. The longer lifetime counts. New options
/// replace those of an existing primitive, except for those that `OfType::complete` keeps.
///
/// Rejects an invalid name or type, and an ID that is not the hash of application, type and name, with `Invalid`.
/// Rejects a name that the application already uses for another type with `Forbidden`, and so the rare case of two
/// names with the same hash. The type rejects invalid options, and changes that it does not allow.
pub(crate) fn create(
    store: &mut dyn StateStore,
    environment: &Environment<'_>,
    primitive: PrimitiveId,
    mut command: Create,
    lifetime: Lifetime,
    changes: &mut Vec<Change>,
) -> Outcome<CreateResponse> {
    let application = Application::new(command.application)?;
    let name = PrimitiveName::new(command.name)?;
    let kind = PrimitiveKind::from_number(command.kind).ok_or_else(|| {
        Failure::rejected(ErrorCode::Invalid, format!("unknown primitive type number {}", command.kind))
    })?;
    if primitive != PrimitiveId::of(application.as_str(), kind, name.as_str()) {
        let message = "the primitive ID is not the hash of application, type and name";
        return Err(Failure::rejected(ErrorCode::Invalid, message));
    }
    let temporary = lifetime == Lifetime::WhileInUse;
    let found = description_of(store, primitive)?;
    match &found {
        Some(found) if found.application != application.as_str() || found.name != name.as_str() => {
            let message =
                format!("{kind} \"{name}\" has the same ID as \"{}\": use another name", found.name);
            return Err(Failure::rejected(ErrorCode::Forbidden, message));
        }
        Some(_) => {}
        None => check_name(store, application.as_str(), name.as_str(), primitive)?,
    }
    let previous = found.as_ref().and_then(|found| found.options.as_ref());
    if let Some(new) = command.options.as_mut().and_then(|options| options.of_type.as_mut()) {
        new.complete(previous.and_then(|previous| previous.of_type.as_ref()));
    }
    if let Some(options) = command.options.as_ref().filter(|options| previous != Some(options)) {
        let options = options.of_type.as_ref().filter(|options| options.kind() == Some(kind));
        let invalid = || Failure::rejected(ErrorCode::Invalid, format!("these are no options of a {kind}"));
        let previous = previous.and_then(|previous| previous.of_type.as_ref());
        let options = options.ok_or_else(invalid)?;
        let mut context = Context::new(store, *environment, primitive, changes);
        state_machine(kind).configure(&mut context, previous, options)?;
        cache::configure(store, environment, (primitive, kind), options)?;
    }
    if let Some(found) = found {
        let options = command.options.or_else(|| found.options.clone());
        let changed = Description { temporary: found.temporary && temporary, options, ..found.clone() };
        if changed != found {
            store.put(Table::Registry, &keys::registry_id(primitive), &encode(&changed))?;
        }
        return Ok(CreateResponse { created: false });
    }
    let description = Description {
        application: application.as_str().to_owned(),
        kind: kind.number(),
        name: name.as_str().to_owned(),
        primitive: primitive.get(),
        created_index: environment.index.get(),
        usage: None,
        temporary,
        options: command.options,
    };
    let by_name = keys::tagged(FORMAT, primitive.get());
    store.put(Table::Registry, &keys::registry_id(primitive), &encode(&description))?;
    store.put(Table::Registry, &keys::registry_name(application.as_str(), name.as_str()), &by_name)?;
    Ok(CreateResponse { created: true })
}

/// Lets an existing primitive disappear when it is no longer in use.
pub(crate) fn make_temporary(store: &mut dyn StateStore, description: Description) -> Outcome<()> {
    let key = keys::registry_id(PrimitiveId(description.primitive));
    store.put(Table::Registry, &key, &encode(&Description { temporary: true, ..description }))?;
    Ok(())
}

/// Rejects a name that the application uses for another primitive.
pub(crate) fn check_name(
    store: &dyn StateRead,
    application: &str,
    name: &str,
    primitive: PrimitiveId,
) -> Outcome<()> {
    let Some(record) = store.get(Table::Registry, &keys::registry_name(application, name))? else {
        return Ok(());
    };
    let id = match record.split_first_chunk::<1>() {
        Some(([FORMAT], id)) => id.try_into().ok().map(u64::from_be_bytes),
        _ => None,
    };
    let found = PrimitiveId(id.ok_or_else(|| Failure::unreadable("primitive name"))?);
    if found == primitive {
        return Ok(());
    }
    let other = super::kind_of(store, found)?.map_or("primitive", PrimitiveKind::as_str);
    let message = format!("name \"{name}\" is already used by an existing {other}: use another name");
    Err(Failure::rejected(ErrorCode::Forbidden, message))
}

#[cfg(test)]
mod tests {
    use synod_proto::primitive::v1::command::Operation;
    use synod_proto::primitive::v1::query::Operation as Query;
    use synod_proto::primitive::v1::{Describe, DescribeResponse, Options, options};

    use super::*;
    use crate::testing::{Machine, described};

    fn create(machine: &mut Machine, kind: PrimitiveKind, name: &str) -> Result<CreateResponse, ErrorCode> {
        let primitive = PrimitiveId::of("default", kind, name);
        let (application, name) = ("default".to_owned(), name.to_owned());
        let command = Create { application, kind: kind.number(), name, options: None };
        machine.apply(primitive, Operation::Create(command))
    }

    /// Creates a keyspace, or changes how many versions it keeps.
    fn configure(machine: &mut Machine, history: u32) -> Result<CreateResponse, ErrorCode> {
        let (primitive, create) = described(PrimitiveKind::Keyspace, "config");
        let options =
            options::OfType::Keyspace(synod_proto::keyspace::v1::Options { history, max_age_ms: 0 });
        let options = Some(Options { of_type: Some(options) });
        machine.apply(primitive, Operation::Create(Create { options, ..create }))
    }

    fn options_of(machine: &mut Machine, primitive: PrimitiveId) -> Option<options::OfType> {
        let described: DescribeResponse =
            machine.query(primitive, Query::Describe(Describe::default())).unwrap();
        described.primitives.into_iter().next()?.options?.of_type
    }

    #[test]
    fn new_options_replace_those_of_an_existing_primitive() {
        let mut machine = Machine::new();
        let of = |history| {
            Some(options::OfType::Keyspace(synod_proto::keyspace::v1::Options { history, max_age_ms: 0 }))
        };
        assert_eq!(configure(&mut machine, 5).map(|r| r.created), Ok(true));
        let keyspace = PrimitiveId::of("default", PrimitiveKind::Keyspace, "config");
        assert_eq!(options_of(&mut machine, keyspace), of(5));
        assert_eq!(configure(&mut machine, 2).map(|r| r.created), Ok(false));
        assert_eq!(options_of(&mut machine, keyspace), of(2));
        create(&mut machine, PrimitiveKind::Keyspace, "config").unwrap();
        assert_eq!(options_of(&mut machine, keyspace), of(2), "no options were given");
        assert_eq!(configure(&mut machine, 65), Err(ErrorCode::Invalid));
    }

    #[test]
    fn options_of_another_type_are_rejected() {
        let mut machine = Machine::new();
        let (primitive, create) = described(PrimitiveKind::Counter, "hits");
        let options =
            options::OfType::Keyspace(synod_proto::keyspace::v1::Options { history: 1, max_age_ms: 0 });
        for of_type in [Some(options), None] {
            let command = Create { options: Some(Options { of_type }), ..create.clone() };
            let created: Result<CreateResponse, _> = machine.apply(primitive, Operation::Create(command));
            assert_eq!(created, Err(ErrorCode::Invalid));
            assert_eq!(machine.last_error(), "these are no options of a counter");
        }
        assert!(machine.is_empty());
    }

    #[test]
    fn create_is_idempotent() {
        let mut machine = Machine::new();
        assert_eq!(create(&mut machine, PrimitiveKind::Map, "users").map(|r| r.created), Ok(true));
        let hash = machine.hash();
        assert_eq!(create(&mut machine, PrimitiveKind::Map, "users").map(|r| r.created), Ok(false));
        assert_eq!(machine.hash(), hash);
    }

    #[test]
    fn create_rejects_name_of_another_type() {
        let mut machine = Machine::new();
        create(&mut machine, PrimitiveKind::Map, "users").unwrap();
        assert_eq!(create(&mut machine, PrimitiveKind::Set, "users"), Err(ErrorCode::Forbidden));
        assert_eq!(
            machine.last_error(),
            "name \"users\" is already used by an existing map: use another name"
        );
    }

    #[test]
    fn create_rejects_invalid_name_type_and_id() {
        let mut machine = Machine::new();
        assert_eq!(create(&mut machine, PrimitiveKind::Map, ""), Err(ErrorCode::Invalid));
        let good = Create { application: "a".into(), kind: 1, name: "n".into(), options: None };
        let id = PrimitiveId::of("a", PrimitiveKind::Counter, "n");
        for (primitive, command) in [(id, Create { kind: 99, ..good.clone() }), (PrimitiveId(1), good)] {
            let rejected: Result<CreateResponse, _> = machine.apply(primitive, Operation::Create(command));
            assert_eq!(rejected, Err(ErrorCode::Invalid));
        }
    }
}
