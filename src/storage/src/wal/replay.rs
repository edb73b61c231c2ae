//! Replays the records of a log to restore its content.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_types::LogIndex;

use super::backlog::{Location, Unread};
use super::record::Decoded;
use super::{Entry, HardState, Recovered, SnapshotMark, WalOptions};

/// The content after the records that were read so far.
#[derive(Default)]
pub(super) struct Replay {
    hard_state: HardState,
    mark: SnapshotMark,
    /// Entries without a gap. They can start after the mark while a later mark is still to come, because that one can
    /// have removed the segments in between.
    entries: VecDeque<Entry>,
    /// As in [`WalOptions`].
    payloads_after: LogIndex,
    payload_bytes_max: u64,
    /// The total size of the payloads in `entries`.
    payload_bytes: u64,
    /// The last entries, whose payloads did not fit.
    unread: VecDeque<Unread>,
}

impl Replay {
    pub(super) fn new(options: &WalOptions) -> Self {
        let WalOptions { payloads_after, payload_bytes_max, .. } = *options;
        Self { payloads_after, payload_bytes_max, ..Self::default() }
    }

    /// Applies a record that was decoded without its payload. Returns the index of its entry, or 0 if it is not an entry. An error describes the
    /// contradiction in the log.
    pub(super) fn apply(
        &mut self,
        decoded: Decoded,
        payload: &[u8],
        location: Location,
    ) -> Result<LogIndex, String> {
        match decoded {
            Decoded::Entry(entry) => return self.entry(entry, payload, location),
            Decoded::HardState(state) => self.hard_state = state,
            Decoded::SnapshotMark { mark, keep_suffix } => self.restart(mark, keep_suffix),
            Decoded::Control => {}
        }
        Ok(LogIndex(0))
    }

    fn entry(&mut self, mut entry: Entry, payload: &[u8], location: Location) -> Result<LogIndex, String> {
        let index = entry.index;
        while let Some(replaced) = self.entries.pop_back_if(|last| last.index >= index) {
            self.payload_bytes -= replaced.payload.len() as u64;
        }
        while self.unread.pop_back_if(|last| last.index >= index).is_some() {}
        let last = self.entries.back().map(|last| last.index);
        if last.is_some_and(|last| last.next() != index) || index <= self.mark.index {
            let last = last.unwrap_or(self.mark.index);
            return Err(format!(
                "a valid record there contains entry {index}, which does not follow entry {last}"
            ));
        }
        if index > self.payloads_after {
            entry.payload = self.keep(index, payload, location);
        }
        self.entries.push_back(entry);
        Ok(index)
    }

    /// Copies a payload if it fits. Otherwise, notes where it is.
    fn keep(&mut self, index: LogIndex, payload: &[u8], location: Location) -> Bytes {
        let payload_bytes = payload.len() as u64;
        let fits = self.payload_bytes == 0 || self.payload_bytes + payload_bytes <= self.payload_bytes_max;
        if fits && self.unread.is_empty() {
            self.payload_bytes += payload_bytes;
            return Bytes::copy_from_slice(payload);
        }
        self.unread.push_back(Unread { index, payload_bytes, location });
        Bytes::new()
    }

    fn restart(&mut self, mark: SnapshotMark, keep_suffix: bool) {
        self.mark = mark;
        while let Some(removed) = self.entries.pop_front_if(|entry| !keep_suffix || entry.index <= mark.index)
        {
            self.payload_bytes -= removed.payload.len() as u64;
        }
        while self.unread.pop_front_if(|entry| !keep_suffix || entry.index <= mark.index).is_some() {}
    }

    /// Returns the final content. An error describes the contradiction in the log.
    pub(super) fn finish(mut self, torn_tail_bytes: u64) -> Result<(Recovered, VecDeque<Unread>), String> {
        let first = self.entries.front().map(|entry| entry.index);
        if let Some(first) = first.filter(|first| *first != self.mark.index.next()) {
            return Err(format!("the entries start at {first} and the snapshot mark is {}", self.mark));
        }
        // Entries that a snapshot covers are committed. The hard state with that commit index comes after the mark and
        // can be lost.
        self.hard_state.commit = self.hard_state.commit.max(self.mark.index);
        let recovered = Recovered {
            hard_state: self.hard_state,
            snapshot_mark: Some(self.mark).filter(|mark| *mark != SnapshotMark::default()),
            entries: self.entries.into(),
            incomplete_from: self.unread.front().map(|entry| entry.index),
            torn_tail_bytes,
        };
        Ok((recovered, self.unread))
    }
}
