//! Removal of old slots. An acceptor forgets a vote only when its participant can send a checkpoint instead.

use std::io;
use std::time::Instant;

use super::entry::{Entry, Trim};
use super::learning::INTERVAL;
use super::{ConfigError, Shared};
use crate::{Error, lock};

/// The submissions of this many trimmed slots are still recognized. They take about 2 MiB in a checkpoint.
const IDS_KEPT: u64 = 65_536;

impl Shared {
    pub(super) fn trim(&self, first: u64, deadline: Instant) -> Result<(), Error> {
        let state = self.learned.state();
        let (trimmed, end, id) = (state.history.first, state.history.end, state.history.any_id());
        drop(state);
        if first > end {
            let problem = format!("this participant has not learned slot {end} yet: use at most {end}");
            return Err(Error::Io(ConfigError::new("first_slot", problem).into()));
        }
        // With the ID of an earlier value, earlier releases skip the entry. A log without values needs no trim.
        if let Some(id) = id.filter(|_| first > trimmed) {
            let trim = Some(Trim { first, ids_kept: IDS_KEPT });
            self.choose(&Entry { id, trim, ..Entry::default() }, deadline)?;
            self.learned.wait(deadline, |history| (history.first >= first).then_some(()))?;
        }
        Ok(self.trim_acceptors()?)
    }

    /// Applies the trims of other participants to the acceptors, and those that a crash has interrupted.
    pub(super) fn follow_trims(&self) {
        while self.learned.pause(Instant::now() + INTERVAL) {
            self.problems.note("trimming", &self.trim_acceptors());
        }
    }

    fn trim_acceptors(&self) -> io::Result<()> {
        let mut trimmed = lock(&self.acceptors_trimmed);
        let state = self.learned.state();
        let (first, epochs) = (state.history.first, state.history.trimmed_epochs(*trimmed));
        drop(state);
        for epoch in epochs {
            lock(&self.acceptors).get(epoch)?.trim(first)?;
        }
        *trimmed = first;
        Ok(())
    }
}
