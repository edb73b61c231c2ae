//! The few commands that read files, and the values in files of which no replica has an intact copy.

use std::collections::BTreeMap;

use synod_proto::primitive::v1::Command;
use synod_proto::primitive::v1::command::Operation;
use synod_storage::PieceId;
use synod_storage::state::{Fault, StateRead, StateStore};
use synod_types::{PrimitiveId, PrimitiveKind};

use crate::Change;
use crate::engine::apply::{expect_no_rejection, remove_unused};
use crate::engine::context::{Context, Environment, Failure, Outcome, View};
use crate::engine::metered::{self, Metered};
use crate::engine::registry;
use crate::engine::state_machine::state_machine;
use crate::features::transfers::TRANSFERS;

/// A primitive type that has values in files. Their keys start with the number of its [contents](crate::records::contents).
pub(crate) trait WithFiles: Sync {
    /// Whether a command can read a file, at any feature level.
    fn might_read(&self, _: &Operation) -> bool {
        true
    }

    /// Reads the values whose content a command needs at the latest feature level. By default, it needs none.
    fn read_ahead(&self, _: &View<'_>, _: &Operation) -> Outcome<()> {
        Ok(())
    }

    /// Whether the commands before this one decide which value it reads, so that reading ahead can miss it.
    fn reads_any(&self, _: &Operation) -> bool {
        false
    }

    /// The number of the contents that have the values.
    fn contents(&self, view: &View<'_>) -> Outcome<u64>;

    /// What users call the values, such as `message 7`.
    fn name(&self, contents: &View<'_>, pieces: &[&PieceId]) -> Outcome<Vec<String>>;

    /// Removes whatever needs the values, without reading them. The engine removes the values that remain.
    fn discard(&self, context: &mut Context<'_>, pieces: &[&PieceId]) -> Outcome<()>;
}

/// Whether a command can read a file. It must then be possible to undo its entry.
pub fn might_read_files(Command { primitive, operation, .. }: &Command) -> bool {
    let Some((operation, kind)) = operation.as_ref().and_then(|it| Some((it, it.kind()?))) else {
        return true;
    };
    *primitive == TRANSFERS.get()
        || state_machine(kind).files().is_some_and(|files| files.might_read(operation))
}

/// Reads the values that a command will need. The leader does this before it logs the command, because no replica
/// could apply it without them.
///
/// # Errors
/// [`Fault`] if one cannot be read.
pub fn read_ahead(
    store: &dyn StateRead,
    environment: Environment<'_>,
    command: &Command,
) -> Result<(), Fault> {
    let Some(operation) = &command.operation else { return Ok(()) };
    let Some(files) = operation.kind().and_then(|kind| state_machine(kind).files()) else { return Ok(()) };
    environment.meter.begin(true, true);
    let (store, id) = (Metered::new(store, environment.meter), PrimitiveId(command.primitive));
    let read = registry::kind_of(&store, id).and_then(|kind| match kind == operation.kind() {
        true => files.read_ahead(&View::new(&store, environment, id), operation),
        false => Ok(()),
    });
    match metered::check_budget(environment.meter, read) {
        Err(Failure::Fault(fault)) => Err(fault),
        _ => Ok(()),
    }
}

/// A primitive, and those of some pieces that belong to it.
struct Owner<'a> {
    id: PrimitiveId,
    kind: PrimitiveKind,
    title: String,
    files: &'static dyn WithFiles,
    contents: u64,
    pieces: Vec<&'a PieceId>,
}

/// The owners of pieces. The work grows with the number of primitives.
fn owners<'a>(
    store: &dyn StateRead,
    environment: Environment<'_>,
    pieces: &'a [PieceId],
) -> Outcome<Vec<Owner<'a>>> {
    let mut by_contents = BTreeMap::<u64, Vec<&PieceId>>::new();
    for piece in pieces {
        by_contents
            .entry(piece.key.first_chunk().copied().map_or(0, u64::from_be_bytes))
            .or_default()
            .push(piece);
    }
    let mut owners = Vec::new();
    for description in registry::descriptions(store) {
        let description = description?;
        let Some(kind) = PrimitiveKind::from_number(description.kind) else { continue };
        let Some(files) = state_machine(kind).files() else { continue };
        let id = PrimitiveId(description.primitive);
        let contents = files.contents(&View::new(store, environment, id))?;
        if let Some(pieces) = by_contents.remove(&contents) {
            let title = format!("{kind} {:?} of application {:?}", description.name, description.application);
            owners.push(Owner { id, kind, title, files, contents, pieces });
        }
    }
    Ok(owners)
}

/// What users call these pieces, in the same order.
pub fn name_pieces(store: &dyn StateRead, environment: Environment<'_>, pieces: &[PieceId]) -> Vec<String> {
    let mut names = BTreeMap::new();
    for owner in owners(store, environment, pieces).unwrap_or_default() {
        let found =
            owner.files.name(&View::new(store, environment, PrimitiveId(owner.contents)), &owner.pieces);
        names.extend(
            owner
                .pieces
                .into_iter()
                .zip(found.into_iter().flatten().map(|it| format!("{it} in {}", owner.title))),
        );
    }
    let removed = |piece: &PieceId| format!("a value of {} bytes that was already removed", piece.bytes);
    pieces.iter().map(|piece| names.get(piece).cloned().unwrap_or_else(|| removed(piece))).collect()
}

/// Removes the pieces that the state still has, and the messages, objects and revisions that need them.
///
/// # Errors
/// [`Fault`] if the store fails.
pub fn discard_lost(
    store: &mut dyn StateStore,
    environment: Environment<'_>,
    pieces: &[PieceId],
    changes: &mut Vec<Change>,
) -> Result<(), Fault> {
    environment.meter.begin(false, false);
    let mut stored = Vec::new();
    for piece in pieces {
        stored.extend(
            store.piece(piece.table, &piece.key)?.filter(|own| own.id() == piece).map(|_| piece.clone()),
        );
    }
    expect_no_rejection(owners(&*store, environment, &stored).and_then(|owners| {
        owners.into_iter().try_for_each(|Owner { id, kind, files, pieces, .. }| {
            files.discard(&mut Context::new(store, environment, id, changes), &pieces)?;
            remove_unused(store, environment, id, kind)
        })
    }))?;
    stored.iter().try_for_each(|piece| store.delete(piece.table, &piece.key).map(drop))
}

/// One of these pieces that a command could need, depending on the commands that are logged before it.
pub fn might_need<'a>(
    store: &dyn StateRead,
    environment: Environment<'_>,
    command: &Command,
    pieces: impl IntoIterator<Item = &'a PieceId>,
) -> Option<&'a PieceId> {
    let operation = command.operation.as_ref()?;
    let files = state_machine(operation.kind()?).files().filter(|files| files.reads_any(operation))?;
    let contents = files.contents(&View::new(store, environment, PrimitiveId(command.primitive))).ok()?;
    pieces.into_iter().find(|piece| piece.key.starts_with(&contents.to_be_bytes()))
}
