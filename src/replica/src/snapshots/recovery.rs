//! Reconciles the snapshot and the log that a replica finds on disk when it starts.

use synod_protocol::{Entry, HardState, SnapshotMetadata, Start};
use synod_types::{Error, ErrorCode, LogIndex, Term};

/// The data on disk.
#[derive(Clone, Debug, Default)]
pub struct PersistedState {
    /// The newest snapshot.
    pub snapshot: Option<SnapshotMetadata>,
    /// The last hard state in the log.
    pub hard_state: Option<HardState>,
    /// The snapshot after which the log was last reset.
    pub snapshot_mark: Option<(LogIndex, Term)>,
    /// The entries after that snapshot.
    pub entries: Vec<Entry>,
}

/// The state to start from.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The start state for the protocol.
    pub start: Start,
    /// Whether the log must be reset to start after the snapshot before anything else is written. The replica crashed
    /// after it had installed a snapshot and before it had recorded that in the log.
    pub reset_log: bool,
}

/// Combines snapshot and log into a consistent start state.
///
/// # Errors
/// [`ErrorCode::Corrupt`] if they contradict each other. Durable data was then lost, and the replica must not
/// participate.
pub fn recover(persisted: PersistedState) -> Result<Recovered, Error> {
    let corrupt = |what: String| Err(Error::new(ErrorCode::Corrupt, what));
    let PersistedState { snapshot, hard_state, snapshot_mark, entries } = persisted;
    let hard_state = hard_state.unwrap_or_default();
    let Some(snapshot) = snapshot else {
        // A joining replica can have a term and a vote before it has received its first snapshot, but nothing else.
        if snapshot_mark.is_some() || !entries.is_empty() {
            return corrupt("the snapshot that precedes the log is missing".to_owned());
        }
        return Ok(Recovered { start: Start { hard_state, ..Start::default() }, reset_log: false });
    };
    if let Some((index, _)) = snapshot_mark
        && index > snapshot.index
    {
        return corrupt(format!(
            "the log follows a snapshot at entry {index}, but the newest snapshot is at entry {}",
            snapshot.index
        ));
    }
    let reaches = entries.last().is_some_and(|last| last.index >= snapshot.index)
        || snapshot_mark == Some((snapshot.index, snapshot.term));
    let agrees = |entry: &Entry| entry.index != snapshot.index || entry.term == snapshot.term;
    if !reaches || !entries.iter().all(agrees) {
        // The log ends before the snapshot, or has a different entry there. The snapshot came from a later leader, so
        // the log is obsolete.
        let start = Start { hard_state, snapshot, entries: Vec::new() };
        return Ok(Recovered { start, reset_log: true });
    }
    let entries: Vec<_> = entries.into_iter().filter(|entry| entry.index > snapshot.index).collect();
    let mut expected = snapshot.index.next();
    for entry in &entries {
        if entry.index != expected {
            return corrupt(format!("log entry {expected} is missing"));
        }
        expected = expected.next();
    }
    Ok(Recovered { start: Start { hard_state, snapshot, entries }, reset_log: false })
}

#[cfg(test)]
mod tests {
    use synod_protocol::{EntryKind, Membership};

    use super::*;

    fn snapshot(index: u64, term: u64) -> SnapshotMetadata {
        SnapshotMetadata { index: LogIndex(index), term: Term(term), membership: Membership::default() }
    }

    fn entries(range: std::ops::RangeInclusive<u64>, term: u64) -> Vec<Entry> {
        let entry = |index| Entry {
            term: Term(term),
            index: LogIndex(index),
            kind: EntryKind::Normal,
            data: bytes::Bytes::new(),
        };
        range.map(entry).collect()
    }

    fn indexes(recovered: &Recovered) -> Vec<u64> {
        recovered.start.entries.iter().map(|entry| entry.index.get()).collect()
    }

    #[test]
    fn entries_covered_by_snapshot_are_dropped() {
        let persisted = PersistedState {
            snapshot: Some(snapshot(5, 2)),
            entries: entries(3..=8, 2),
            ..PersistedState::default()
        };
        let recovered = recover(persisted).unwrap();
        assert_eq!(indexes(&recovered), [6, 7, 8]);
        assert!(!recovered.reset_log);
    }

    #[test]
    fn bootstrap_snapshot_without_log_is_valid() {
        let persisted = PersistedState {
            snapshot: Some(snapshot(1, 1)),
            snapshot_mark: Some((LogIndex(1), Term(1))),
            ..PersistedState::default()
        };
        assert!(!recover(persisted).unwrap().reset_log);
    }

    #[test]
    fn obsolete_log_is_reset() {
        let shorter = PersistedState {
            snapshot: Some(snapshot(9, 3)),
            entries: entries(3..=8, 2),
            ..PersistedState::default()
        };
        let other = PersistedState {
            snapshot: Some(snapshot(5, 3)),
            entries: entries(3..=8, 2),
            ..PersistedState::default()
        };
        for persisted in [shorter, other] {
            let recovered = recover(persisted).unwrap();
            assert!(recovered.reset_log);
            assert!(indexes(&recovered).is_empty());
        }
    }

    #[test]
    fn contradictions_are_reported_as_corrupt() {
        let no_snapshot = PersistedState { entries: entries(2..=3, 1), ..PersistedState::default() };
        let lost_snapshot = PersistedState {
            snapshot: Some(snapshot(5, 2)),
            snapshot_mark: Some((LogIndex(7), Term(2))),
            entries: entries(8..=9, 2),
            ..PersistedState::default()
        };
        let gap = PersistedState {
            snapshot: Some(snapshot(5, 2)),
            entries: entries(7..=9, 2),
            ..PersistedState::default()
        };
        for persisted in [no_snapshot, lost_snapshot, gap] {
            assert_eq!(recover(persisted.clone()).unwrap_err().code(), ErrorCode::Corrupt, "{persisted:?}");
        }
    }

    #[test]
    fn joining_replica_can_have_only_a_term() {
        let hard_state = HardState { term: Term(7), ..HardState::default() };
        let recovered =
            recover(PersistedState { hard_state: Some(hard_state), ..PersistedState::default() }).unwrap();
        assert_eq!(recovered.start.hard_state, hard_state);
    }
}
