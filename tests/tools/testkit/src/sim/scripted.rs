//! Scripted runs: a test decides which faults occur, and when. Clients, operator and invariant checker work as in
//! random runs.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_protocol::{ProtocolKind, Role, raft};
use synod_replica::Admin;
use synod_types::Limits;

use super::Report;
use super::invariants::Violation;
use super::network::Endpoint;
use super::node::{Pace, Stage};
use super::plan::{NetworkConditions, Plan};
use super::random::SeededRandom;
use super::world::World;

/// Maximum time to wait for a condition.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval at which conditions are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The configuration of a scripted run.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The seed for everything that the script does not determine: the requests of the clients, and their times.
    pub seed: u64,
    /// The replication protocol.
    pub protocol: ProtocolKind,
    /// Number of replicas.
    pub replicas: usize,
    /// Number of additional nodes without a replica.
    pub spares: usize,
    /// Size of the log applied between two snapshots, in bytes.
    pub snapshot_log_bytes: u64,
}

impl Default for Scenario {
    fn default() -> Self {
        Self { seed: 1, protocol: ProtocolKind::Raft, replicas: 3, spares: 0, snapshot_log_bytes: 1 << 30 }
    }
}

/// A scripted run. It starts when the partition is available.
pub struct ScriptedRun {
    world: World,
}

/// The status of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The member ID.
    pub member: u64,
    /// The current term.
    pub term: u64,
    /// Whether the replica is the leader.
    pub leads: bool,
    /// The log index of the last applied entry.
    pub applied: u64,
    /// The log index of its last snapshot.
    pub snapshot: u64,
}

/// The result of a step, or the invariant that it violated.
pub type StepResult<T = ()> = Result<T, Violation>;

impl ScriptedRun {
    /// Starts a partition, with clients that use all primitives.
    ///
    /// # Errors
    /// The first violation.
    pub fn start(scenario: Scenario) -> StepResult<Self> {
        let random = SeededRandom::new(scenario.seed);
        let mut world = World::of(plan(scenario), random, false)?;
        world.run_until_set_up()?;
        Ok(Self { world })
    }

    /// Advances time.
    ///
    /// # Errors
    /// The first violation.
    pub fn run(&mut self, time: Duration) -> StepResult {
        self.world.run_until(self.world.now + time)
    }

    /// Advances time until a condition holds.
    ///
    /// # Errors
    /// The first violation, or a timeout after one minute.
    pub fn wait(&mut self, what: &str, mut condition: impl FnMut(&Self) -> bool) -> StepResult {
        let deadline = self.world.now + WAIT_TIMEOUT;
        while !condition(self) {
            if self.world.now > deadline {
                return Err(Violation::new("liveness", format!("not within {WAIT_TIMEOUT:?}: {what}")));
            }
            self.run(POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Waits until this many more entries are committed.
    ///
    /// # Errors
    /// As [`ScriptedRun::wait`].
    pub fn progress(&mut self, entries: u64) -> StepResult {
        let goal = self.committed() + entries;
        self.wait("entries are committed", |run| run.committed() >= goal)
    }

    /// Waits for a leader and returns its node.
    ///
    /// # Errors
    /// As [`ScriptedRun::wait`].
    pub fn leader(&mut self) -> StepResult<usize> {
        self.wait("state is a leader", |run| run.world.leader().is_some())?;
        Ok(self.world.leader().unwrap_or_default())
    }

    /// Number of committed entries.
    pub fn committed(&self) -> u64 {
        self.world.checker.committed_log.last().get()
    }

    /// Number of nodes.
    pub fn nodes(&self) -> usize {
        self.world.nodes.len()
    }

    /// The status of the replica on a node; `None` if no replica is running state.
    pub fn status(&self, node: usize) -> Option<ReplicaStatus> {
        let process = self.world.nodes[node].working()?;
        let leadership = process.replica.leadership();
        let status = process.replica.status();
        Some(ReplicaStatus {
            member: process.member.get(),
            term: leadership.term.get(),
            leads: leadership.role == Role::Leader,
            applied: process.replica.machine().applied().log_index.get(),
            snapshot: status.snapshot.get(),
        })
    }

    /// Whether the replica on a node has stopped permanently or could not start.
    pub fn has_failed(&self, node: usize) -> bool {
        match &self.world.nodes[node].stage {
            Stage::Running(process) => process.failed.is_some(),
            Stage::Failed => true,
            _ => false,
        }
    }

    /// The voters in the committed membership.
    pub fn voters(&self) -> BTreeSet<u64> {
        self.world.checker.membership().voters.iter().map(|voter| voter.get()).collect()
    }

    /// Cuts the link from one node to another.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.world.network.cut(Endpoint::Node(from), Endpoint::Node(to));
    }

    /// Isolates a node from all other nodes, but not from clients.
    pub fn isolate(&mut self, node: usize) {
        for other in (0..self.nodes()).filter(|other| *other != node) {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Drops everything that a node sends to clients. Requests still reach the node.
    pub fn drop_replies(&mut self, node: usize) {
        for client in 0..self.world.clients.len() + self.world.library_clients.len() {
            self.world.network.cut(Endpoint::Node(node), Endpoint::Client(client));
        }
    }

    /// Pauses a client.
    pub fn pause_client(&mut self, client: usize, time: Duration) {
        self.world.clients[client].paused_until = self.world.now + time;
    }

    /// Restores all links.
    pub fn heal(&mut self) {
        self.world.network.heal(|_, _| true);
    }

    /// Kills the process on a node after this many effects of its replica, or immediately for 0. The process restarts
    /// by itself.
    pub fn kill_after(&mut self, node: usize, effects: u64) {
        if effects == 0 {
            self.world.kill(node, "by the test");
        } else {
            self.world.nodes[node].effects_left = Some(effects);
        }
    }

    /// Cuts the power of a node after this many changes of its disk, or immediately for 0. The node restarts by itself.
    pub fn cut_power_after(&mut self, node: usize, changes: u64) {
        if changes == 0 {
            self.world.cut_power(node);
        } else {
            self.world.nodes[node].disk.power_off_after(changes);
        }
    }

    /// Pauses the process on a node.
    pub fn pause(&mut self, node: usize, time: Duration) {
        self.world.nodes[node].paused_until = Some(self.world.now + time);
    }

    /// Sets the duration of every sync on a node.
    pub fn slow_disk(&mut self, node: usize, sync: Duration) {
        let sync_us = u64::try_from(sync.as_micros()).unwrap_or(u64::MAX);
        self.world.nodes[node].pace = Pace { sync_us: (sync_us, sync_us), ..Pace::NORMAL };
    }

    /// Kills a node and flips a bit in the middle of each of its files that `selects` selects. Returns the number of
    /// damaged files.
    ///
    /// # Errors
    /// A file could not be damaged.
    pub fn damage(&mut self, node: usize, selects: impl Fn(&str) -> bool) -> StepResult<usize> {
        self.kill_after(node, 0);
        let state = &mut self.world.nodes[node];
        state.is_damaged = true;
        let files = self.world.files_of(node);
        let disk = self.world.nodes[node].disk.clone();
        let mut damaged = 0;
        for file in files.iter().filter(|file| selects(&file.to_string_lossy())) {
            let contents = disk.contents(file).unwrap_or_default();
            let Some(last) = contents.iter().rposition(|byte| *byte != 0) else { continue };
            // A zero can be padding between records, which is never read.
            let offset = (last / 2..last).find(|offset| contents[*offset] != 0).unwrap_or(last);
            let flipped = disk.flip_bit(file, offset as u64, 3);
            flipped.map_err(|error| Violation::new("damage", error.to_string()))?;
            damaged += 1;
        }
        Ok(damaged)
    }

    /// Replaces the volume of a node with an empty one.
    pub fn wipe(&mut self, node: usize) {
        self.world.wipe(node);
    }

    /// Moves a replica from one node to another.
    pub fn replace(&mut self, leaves: usize, comes: usize) {
        self.world.operator.desired.remove(&leaves);
        self.world.operator.desired.insert(comes);
    }

    /// Requests the removal of the member on a node, as an operator that does not know the current state.
    pub fn remove(&mut self, node: usize) {
        if let (Some(leader), Some(member)) = (self.world.leader(), self.world.nodes[node].member()) {
            self.world.send_admin_request(leader, Admin::Remove(member));
        }
    }

    /// Requests a leadership transfer.
    pub fn transfer(&mut self) {
        if let Some(leader) = self.world.leader() {
            self.world.send_admin_request(leader, Admin::Transfer(None));
        }
    }

    /// Ends all faults, waits until the partition has recovered, and checks the recorded history.
    ///
    /// # Errors
    /// The first violation.
    pub fn finish(mut self) -> StepResult<Report> {
        self.world.recover()?;
        self.world.answers = self.world.recorder.answers() as u64;
        let undecided = self.world.check_history()? as u64;
        Ok(Report { undecided, ..self.world.report() })
    }
}

impl ScriptedRun {
    /// The last committed membership entry, and whether a log has a later one.
    pub fn membership_step(&self) -> (u64, bool) {
        (self.world.checker.committed_log.last_change().get(), self.world.checker.is_membership_changing())
    }

    /// Whether the partition has the latest feature level.
    pub fn is_upgraded(&self) -> bool {
        self.world.is_upgraded()
    }

    /// Sets the zone of each node.
    pub fn set_zones(&mut self, zones: &[usize]) {
        self.world.operator.zones = zones.to_vec();
    }
}

pub(super) fn plan(scenario: Scenario) -> Plan {
    Plan {
        protocol: scenario.protocol,
        accept_quorum: 0,
        level: None,
        old_level: None,
        partition: 0,
        partitions: 1,
        replicas: scenario.replicas,
        spares: scenario.spares,
        clients: 4,
        faults: BTreeSet::new(),
        conditions: NetworkConditions::reliable(),
        fault_duration: Duration::ZERO,
        fault_interval_ms: (1_000, 1_000),
        think_ms: 60,
        drift_ppm: 0,
        raft: vec![raft::Options::default()],
        replica: synod_replica::Options {
            snapshot_log_bytes: scenario.snapshot_log_bytes,
            log_tail_bytes: 0,
            ..Default::default()
        },
        limits: Limits { request_bytes: 4_096, ..Limits::default() },
        segment_bytes: 4_096 * 16,
        damages_values: false,
        sync_delay: Duration::ZERO,
    }
}
