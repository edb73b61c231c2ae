//! The journal of a node, and the space of its logs. It corresponds to the threads of the server's rounds and writers, but also uses the
//! journal for a single write, so that more crashes need a replay.

use synod_node::LogWriter;
use synod_storage::wal::WalError;
use synod_types::{Error, ErrorCode, Random as _};

use super::Cluster;
use super::host::Ailment;
use crate::sim::disk_work::SPARE_STEP_BYTES;
use crate::sim::invariants::Check;
use crate::sim::node::Appended;

/// An idle log leaves the journal at one in this many ticks.
const LEAVE_ONE_IN: u64 = 100;

impl Cluster {
    /// After an error of the journal, each log syncs itself. Only an injected fault can cause one.
    pub(super) fn check_journal(&mut self, node: usize, outcome: Result<(), WalError>) -> Check {
        let (Err(error), Some(shared)) = (outcome, &mut self.hosts[node].shared) else { return Ok(()) };
        shared.has_journal_failed = true;
        let error = Error::new(ErrorCode::Internal, format!("the journal failed: {error}"));
        self.worlds[0].note(node, format_args!("{error}"));
        self.worlds[0].check_failure(node, &error)
    }

    /// Changes a log, if it is open. An error stops its replica.
    pub(super) fn change_log(
        &mut self,
        number: usize,
        node: usize,
        change: impl FnOnce(&mut LogWriter) -> Result<(), WalError>,
    ) -> Check {
        let world = &mut self.worlds[number];
        let Some(log) = world.nodes[node].process_mut().and_then(|it| it.log.as_mut()) else { return Ok(()) };
        let changed = change(log);
        changed.or_else(|error| world.disk_failed(node, &error.to_string()))
    }

    /// Before a write, a log frees space or joins the journal.
    pub(super) fn prepare_log(&mut self, number: usize, node: usize) -> Check {
        let Some(is_short) = self.hosts[node].shared.as_ref().map(|it| it.is_space_short) else {
            return Ok(());
        };
        self.change_log(number, node, |log| log.set_space_short(is_short))?;
        let log = self.worlds[number].nodes[node].process_mut().and_then(|it| it.log.as_mut());
        let (Some(log), Some(shared)) = (log, &mut self.hosts[node].shared) else { return Ok(()) };
        if is_short || shared.has_journal_failed || log.wal_mut().is_in_journal() {
            return Ok(());
        }
        let joined =
            shared.journal.invite(self.random.next_u64()).and_then(|it| log.wal_mut().join_journal(it));
        self.check_journal(node, joined)
    }

    /// Makes the appended writes of all logs durable with one sync, as far as the journal takes them.
    pub(super) fn write_round(&mut self, node: usize) -> Check {
        let Some(shared) = self.hosts[node].shared.as_mut().filter(|it| !it.has_journal_failed) else {
            return Ok(());
        };
        let mut copied = Vec::new();
        for world in &mut self.worlds {
            if let Some(process) = world.nodes[node].process_mut()
                && process.appended == Appended::Plain
                && process.log.as_mut().is_some_and(|log| shared.journal.copy(log.wal_mut()))
            {
                copied.push(process);
            }
        }
        if copied.is_empty() {
            return Ok(());
        }
        let synced = shared.journal.sync();
        for process in copied {
            process.appended = if synced.is_ok() { Appended::Copied } else { Appended::ForLog };
            self.copies += u64::from(synced.is_ok());
        }
        let tidied = synced.and_then(|()| shared.journal.tidy(SPARE_STEP_BYTES));
        self.check_journal(node, tidied)
    }

    /// Logs without writes also free space. The journal ends when all have left it.
    pub(super) fn tend_idle_logs(&mut self, node: usize) -> Check {
        let host = &self.hosts[node];
        let shared = host.shared.as_ref().filter(|_| host.ailment != Some(Ailment::Hanging));
        let Some(is_short) = shared.map(|it| it.is_space_short) else { return Ok(()) };
        for number in 0..self.worlds.len() {
            if self.worlds[number].nodes[node].process().is_none_or(|it| it.is_writing) {
                continue;
            }
            let leaves = self.random.one_in(LEAVE_ONE_IN);
            self.change_log(number, node, |log| {
                log.set_space_short(is_short)?;
                if leaves {
                    log.wal_mut().leave_journal()?;
                }
                log.tidy(SPARE_STEP_BYTES).map(drop)
            })?;
        }
        let closed =
            self.hosts[node].shared.as_mut().filter(|_| is_short).map_or(Ok(()), |it| it.journal.close());
        self.check_journal(node, closed)
    }
}
