//! What the replicas of a node share: its volume, and the life of its process.

use std::sync::Arc;
use std::time::Duration;

use synod_node::LogWriter;
use synod_replica::Input;
use synod_storage::disk::SimDisk;
use synod_storage::{Journal, JournalSizes};
use synod_types::space::{Account, Logs, Measurement, Space, Volume};

use super::Cluster;
use super::balance::Balancing;
use crate::sim::invariants::Check;
use crate::sim::node::{Pace, Stage};

/// So small that a journal changes its segments, and refuses some copies.
const JOURNAL: JournalSizes =
    JournalSizes { segment_bytes: 16 << 10, first_bytes: 16 << 10, buffer_bytes: 8 << 10 };

/// The wall clocks at the start of a run.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// A fault of a disk that returns no error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ailment {
    Hanging,
    Slow,
    /// Another program leaves only the reserve free, and this many bytes more or less.
    Crowded(i64),
}

pub(super) struct Host {
    pub(super) disk: SimDisk,
    pub(super) ailment: Option<Ailment>,
    pub(super) measured: Measurement,
    /// `None` while no process runs.
    pub(super) shared: Option<Shared>,
}

/// The parts of a process that belong to no replica.
pub(super) struct Shared {
    pub(super) journal: Journal,
    pub(super) has_journal_failed: bool,
    account: Account,
    pub(super) is_space_short: bool,
    pub(super) balancing: Balancing,
}

impl Host {
    pub(super) const fn new(disk: SimDisk) -> Self {
        let measured = Measurement { total_bytes: 1 << 30, free_bytes: 1 << 30 };
        Self { disk, ailment: None, measured, shared: None }
    }

    /// The volume, as the views of the node show it.
    pub(super) fn volume(&self) -> Option<Volume> {
        self.shared.as_ref().map(|shared| shared.account.volume(self.measured))
    }

    pub(super) fn measure(&mut self) {
        self.measured.free_bytes = match self.ailment {
            Some(Ailment::Crowded(more)) => {
                self.volume().map_or(0, |it| it.reserve_bytes.saturating_add_signed(more))
            }
            _ => self.measured.total_bytes.saturating_sub(self.disk.used_bytes()),
        };
    }
}

impl Cluster {
    pub(super) fn set_ailment(&mut self, node: usize, ailment: Option<Ailment>) {
        self.hosts[node].ailment = ailment;
        self.hosts[node].measure();
        let sync_us = if ailment == Some(Ailment::Slow) { (100_000, 200_000) } else { Pace::NORMAL.sync_us };
        for world in &mut self.worlds {
            world.nodes[node].pace.sync_us = sync_us;
            world.note(node, format_args!("has the ailment {ailment:?}"));
        }
    }

    /// Replays the journal, and starts all replicas of a node.
    pub(super) fn start(&mut self, node: usize) -> Check {
        let (host, plan) = (&mut self.hosts[node], &self.worlds[0].plan);
        if host.shared.is_some() {
            return Ok(());
        }
        if !self.is_calm && self.random.one_in(4) {
            host.disk.power_off_after(self.random.between(1, 16));
        }
        let logs = Logs {
            segment_bytes: plan.segment_bytes,
            snapshot_log_bytes: plan.replica.snapshot_log_bytes,
            is_in_set: self.is_in_set,
        };
        let dirs: Vec<_> =
            self.worlds.iter().map(|it| it.nodes[node].replica_dir.path().join("log")).collect();
        let mut journal = Journal::new(Arc::new(host.disk.clone()), "/data/journal".into(), JOURNAL);
        let recovered = journal.recover(&dirs);
        host.shared = Some(Shared {
            journal,
            has_journal_failed: false,
            account: Account::new(logs, true),
            is_space_short: false,
            balancing: Balancing::default(),
        });
        self.check_journal(node, recovered)?;
        for world in &mut self.worlds {
            world.start(node)?;
            world.handle_now(node, Input::RecordEntries(node == 0));
        }
        self.hosts[node].measure();
        Ok(())
    }

    /// What a world has done to the process or the disk of a node happens to its other replicas, too.
    pub(super) fn spread_faults(&mut self) {
        for (node, host) in self.hosts.iter_mut().enumerate() {
            if self.worlds.iter().any(|world| world.nodes[node].has_disk_error) {
                self.worlds.iter_mut().for_each(|world| world.nodes[node].has_disk_error = true);
            }
            let is_off = host.disk.is_off();
            let has_ended =
                is_off || self.worlds.iter().any(|it| matches!(it.nodes[node].stage, Stage::Down));
            if !has_ended || host.shared.is_none() {
                continue;
            }
            host.shared = None;
            for world in &mut self.worlds {
                match world.nodes[node].stage {
                    Stage::Down => {}
                    _ if is_off => world.cut_power(node),
                    _ => world.kill_for(node, "with another replica", Duration::from_secs(3)),
                }
            }
            if is_off {
                host.disk.crash();
            } else {
                host.disk.kill();
            }
        }
    }

    /// Gives a replica the inputs with which each step of the server's driver begins.
    pub(super) fn begin_turn(&mut self, number: usize, node: usize) {
        let (world, host, now) = (&mut self.worlds[number], &mut self.hosts[node], self.now);
        let process = world.nodes[node].process().filter(|process| process.turn_at == Some(now));
        let (Some(process), Some(shared)) = (process, &mut host.shared) else { return };
        let claim = process.replica.claim(process.log.as_ref().map(LogWriter::space).unwrap_or_default());
        let allowance = shared.account.report(number as u64, claim, Some(host.measured));
        shared.is_space_short = allowance.space > Space::Ample;
        // After late messages, log time can catch up with the wall clocks faster than the check of timers allows.
        let wall_clock = self.is_scripted.then(|| Input::WallClock(EPOCH_MS + now.as_nanos() / 1_000_000));
        for input in wall_clock.into_iter().chain(Input::of_allowance(&allowance)) {
            world.handle_now(node, input);
        }
    }
}
