//! The note about a name that does not exist. Without it, a wrong name or application looks like an empty primitive.

use std::io::{IsTerminal as _, stderr};
use std::time::Duration;

use synod_client::{ErrorCode, PrimitiveKind};
use tokio::time::timeout;

use super::verbs::Call;
use crate::progress::notice;

/// Maximum time by which the note delays a command.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// Maximum number of applications in the note.
const APPLICATIONS_MAX: usize = 5;

/// Prints a note if the primitive does not exist, with the other applications that have it.
pub(super) async fn note(call: Call<'_>) {
    let Call { group, kind, name, .. } = call;
    let Ok(Some(others)) = timeout(SEARCH_TIME, other_applications(call)).await else { return };
    let absent = format!("does not exist in application {:?}", group.application());
    if !others.is_empty() {
        let others = others.join(", ");
        notice(&format!("note: {kind} {name:?} {absent}, but in {others}: use --application"));
    } else if kind == PrimitiveKind::Stream {
        notice(&format!("note: {kind} {name:?} {absent}"));
    } else if kind == PrimitiveKind::Queue && stderr().is_terminal() {
        // A queue disappears with its last message, so a script would get this note for each healthy one.
        notice(&format!("note: {kind} {name:?} is empty or {absent}"));
    }
}

/// Returns their quoted names, or `None` if the primitive might exist.
async fn other_applications(call: Call<'_>) -> Option<Vec<String>> {
    call.check_exists().await.err().filter(|error| error.code() == ErrorCode::NotFound)?;
    // The client might lack the permission for this list.
    let all = call.group.primitives(None).await.unwrap_or_default();
    let others = all.iter().filter(|found| {
        found.kind == call.kind && found.name == call.name && found.application != call.group.application()
    });
    Some(others.take(APPLICATIONS_MAX).map(|found| format!("{:?}", found.application)).collect())
}
