//! What an undo checks before it changes anything.

use synod_proto::primitive::v1::undo::Begin;
use synod_proto::primitive::v1::{Create, UndoResponse};
use synod_types::{Application, ErrorCode, Feature, PrimitiveId, PrimitiveKind, PrimitiveName, Reason};

use super::layout::{self, Way};
use crate::engine::context::{Environment, Failure, Outcome, View};
use crate::engine::state_machine::state_machine;
use crate::engine::{account, quota, registry};
use crate::features::cache;
use crate::features::options::SharedOptions;

/// The ID and the type of a primitive.
pub(super) fn identify(create: &Create) -> Outcome<(PrimitiveId, PrimitiveKind)> {
    let application = Application::new(create.application.clone())?;
    let name = PrimitiveName::new(create.name.clone())?;
    let unknown = || Failure::invalid_field("kind", format!("unknown primitive type number {}", create.kind));
    let kind = PrimitiveKind::from_number(create.kind).ok_or_else(unknown)?;
    Ok((PrimitiveId::of(application.as_str(), kind, name.as_str()), kind))
}

/// Checks that the primitive of a view can take a copy, and that the partition has space for it.
pub(super) fn check(view: &View<'_>, create: Option<&Create>, begin: Begin) -> Outcome<UndoResponse> {
    let unnamed = || Failure::invalid_field("first_use", "the undo must name its primitive: set first_use");
    let create = create.ok_or_else(unnamed)?;
    let (primitive, kind) = identify(create)?;
    if primitive != view.primitive {
        return Err(unnamed());
    }
    check_adapted(&view.environment, begin)?;
    let level = view.environment.level.get();
    if begin.level > level {
        let message = format!(
            "the backup has feature level {}, but the partition has level {level}: update Synod on all replicas",
            begin.level
        );
        return Err(Failure::rejected(ErrorCode::NotSupported, message));
    }
    registry::check_name(view.store, &create.application, &create.name, primitive)?;
    let is_kept = matches!(layout::of(kind)?.way(view, begin.replace)?, Way::Keep);
    let exists = registry::exists(view.store, primitive, kind)?;
    let response = UndoResponse { exists, is_kept, ..Default::default() };
    if is_kept {
        return Ok(response);
    }
    check_space(view, begin)?;
    let bytes = begin.state_bytes.saturating_add(begin.object_bytes).saturating_add(begin.message_bytes);
    let added_bytes =
        account::check_growth(view.store, view.environment, create, (bytes, begin.earlier_bytes))?;
    let keeps_options = keeps_options(view, create, begin)?;
    Ok(UndoResponse { added_bytes, keeps_options, removed: removed_at_once(view, kind, begin)?, ..response })
}

/// How many values or messages the commit removes. It empties a type without keys before it replaces the data.
pub(super) fn removed_at_once(view: &View<'_>, kind: PrimitiveKind, begin: Begin) -> Outcome<u64> {
    let is_emptied = matches!(kind, PrimitiveKind::List | PrimitiveKind::Queue | PrimitiveKind::Stream);
    if !(is_emptied && begin.replace && view.environment.has(Feature::HarmlessUndo)) {
        return Ok(0);
    }
    Ok(state_machine(kind).usage(view)?.length.unwrap_or(0))
}

/// Rejects the records of a client that sends them as they are in the backup.
pub(super) fn check_adapted(environment: &Environment<'_>, begin: Begin) -> Outcome<()> {
    if begin.is_adapted || !environment.has(Feature::HarmlessUndo) {
        return Ok(());
    }
    let message =
        "the undo comes from an earlier version of Synod, and could harm current data: update the CLI";
    Err(Failure::rejected(ErrorCode::NotSupported, message))
}

/// Whether the options of the backup are left out, because the primitive has others, or data that they would harm.
pub(super) fn keeps_options(view: &View<'_>, create: &Create, begin: Begin) -> Outcome<bool> {
    let is_optional = !begin.replace && view.environment.has(Feature::HarmlessUndo);
    let Some(options) = create.options.as_ref().and_then(|it| it.of_type.as_ref()).filter(|_| is_optional)
    else {
        return Ok(false);
    };
    let Some(found) = registry::description_of(view.store, view.primitive)? else { return Ok(false) };
    if found.options.is_some() {
        return Ok(found.options != create.options);
    }
    let (_, kind) = identify(create)?;
    // The maximum of a multimap is for each key.
    let length = state_machine(kind).usage(view)?.length.filter(|_| !kind.is_keyed());
    Ok(SharedOptions::of(options).check_len(0, length.unwrap_or(0)).is_err()
        || cache::would_evict(view, kind, options)?
        || layout::of(kind)?.keys.map_or(Ok(false), |keys| keys.is_harmed_by(view, options))?)
}

/// An undo must not fill the partition only to fail: that would reject the writes of other clients.
fn check_space(view: &View<'_>, begin: Begin) -> Outcome<()> {
    let store = view.store;
    let limits = view.limits();
    let state = store.bytes().saturating_add(view.environment.meter.neighbor_bytes());
    let message_limit = quota::message_limit(store)?.unwrap_or_else(|| quota::message_bytes_max(limits));
    for (needed, used, limit, field) in [
        (begin.state_bytes, state, limits.state_bytes, "stateBytes"),
        (begin.object_bytes, store.disk_bytes(), limits.object_bytes, "objectBytes"),
        (begin.message_bytes, store.payload_bytes(), message_limit, "messageBytes"),
    ] {
        let free = limit.saturating_sub(used);
        if needed > free {
            let message = format!(
                "the undo needs {needed} bytes in addition to the existing data, but only {free} are free: delete data, or \
                 raise spec.limits.{field}"
            );
            return Err(Failure::because(Reason::PartitionFull, message));
        }
    }
    Ok(())
}
