//! The latest guard or candidacy of this client for each lock request ID and candidate.
//!
//! A program can acquire a lock again with the same request ID, or enter the same candidate again. The server then treats the
//! earlier guard or candidacy as replaced, but that one learns of it only from an event. So the client itself marks it as lost,
//! before it sends the request. One request at a time does this: a second one waits for the result of the first.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use synod_types::PrimitiveId;
use tokio::sync::OwnedMutexGuard;

use crate::ownership::{Loss, OwnershipTracker};

type Slot = Arc<tokio::sync::Mutex<Weak<OwnershipTracker>>>;

/// The latest owner for each primitive and name.
#[derive(Debug, Default)]
pub(crate) struct LatestOwners(Mutex<HashMap<(PrimitiveId, String), Slot>>);

/// The right to become the latest owner. The holder stores its ownership in it.
pub(crate) type Turn = OwnedMutexGuard<Weak<OwnershipTracker>>;

impl LatestOwners {
    /// Waits until no other request with this name is pending, and marks the latest owner as lost.
    pub(crate) async fn replace(&self, primitive: PrimitiveId, name: &str) -> Turn {
        let turn = self.slot(primitive, name).lock_owned().await;
        if let Some(ownership) = turn.upgrade() {
            ownership.mark_lost(Loss::Replaced);
        }
        turn
    }

    /// Also forgets the slots that are no longer in use.
    fn slot(&self, primitive: PrimitiveId, name: &str) -> Slot {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|_, slot| {
            Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|latest| latest.strong_count() > 0)
        });
        slots.entry((primitive, name.to_owned())).or_default().clone()
    }
}
