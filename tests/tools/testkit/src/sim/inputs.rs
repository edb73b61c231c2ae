//! Which inputs the replicas of a run have got. A run has one thread, which collects them from all of its worlds and processes.

use std::cell::Cell;

use synod_replica::Input;

/// One list gives the names and an exhaustive match, so neither can lack a new input.
macro_rules! inputs {
    ($($name:ident)*) => {
        enum Kind {
            $($name,)*
        }

        const NAMES: &[&str] = &[$(stringify!($name),)*];

        const fn kind(input: &Input) -> Kind {
            match input {
                $(Input::$name { .. } => Kind::$name,)*
            }
        }
    };
}

inputs! {
    Tick Message Configured PeerLost Persisted Caller Request Disconnected EventsSent RepliesSent Admin
    SnapshotSaved SnapshotSent SnapshotReceived DiskFailed Damaged WallClock FreeBytes NodeSpace Neighbors
    PeerFitness Synced RecordEntries Propose DiscardLost Swap PayloadsLoaded Rewrite Repaired
    PeerBlocked EtcdPermission
}

thread_local! {
    static SEEN: Cell<u64> = const { Cell::new(0) };
}

pub(super) fn record(input: &Input) {
    SEEN.set(SEEN.get() | (1_u64 << (kind(input) as u32)));
}

/// A set of kinds of inputs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Inputs(u64);

impl Inputs {
    /// Returns the result of a run, and its inputs.
    pub fn during<R>(run: impl FnOnce() -> R) -> (R, Self) {
        SEEN.set(0);
        let result = run();
        (result, Self(SEEN.get()))
    }

    /// Adds those of another run.
    pub const fn include(&mut self, other: Self) {
        self.0 |= other.0;
    }

    /// The names of all other inputs.
    pub fn missing(self) -> Vec<&'static str> {
        NAMES
            .iter()
            .enumerate()
            .filter(|(bit, _)| self.0 & (1_u64 << *bit) == 0)
            .map(|(_, name)| *name)
            .collect()
    }
}
