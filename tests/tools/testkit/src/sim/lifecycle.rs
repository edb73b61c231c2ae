//! Starts and ends processes.

use std::time::Duration;

use synod_node::{LogWriter, restart};
use synod_replica::Replica;
use synod_storage::identity::{Identity, Stage as IdentityStage};
use synod_types::{Error, ErrorCode};

use super::invariants::{Check, Violation};
use super::node::{Mail, Node, Process, Stage};
use super::world::{Event, World};

impl World {
    /// Bootstraps the partition on its initial nodes, and schedules the first events.
    pub(super) fn begin(&mut self) -> Check {
        for node in 0..self.plan.replicas {
            let identity = self.nodes[node].replica_dir.identity().ok().flatten();
            let Some(identity) = identity else { continue };
            let bootstrapped = self.nodes[node].replica_dir.bootstrap(
                &identity,
                &self.bootstrap_configuration,
                &mut self.random,
            );
            bootstrapped.map_err(|error| Violation::new("bootstrap", error.to_string()))?;
            self.nodes[node].data_of = Some(identity.member);
        }
        for node in 0..self.nodes.len() {
            let at = self.now + self.random.ms(0, 300);
            self.schedule.at(at, Event::Start { node });
        }
        for client in 0..self.clients.len() + self.library_clients.len() {
            let at = self.now + self.random.ms(0, 100);
            self.schedule.at(at, Event::Client { client });
        }
        self.schedule.at(self.now + Duration::from_millis(500), Event::Operator);
        self.access_register();
        self.schedule.at(self.now + Duration::from_secs(1), Event::Readers);
        Ok(())
    }

    /// Schedules the restart of a node's process.
    pub(super) fn plan_start(&mut self, node: usize, wait: Duration) {
        self.schedule.at(self.now + wait, Event::Start { node });
    }

    pub(super) fn start(&mut self, node: usize) -> Check {
        if !matches!(self.nodes[node].stage, Stage::Down) {
            return Ok(());
        }
        self.nodes[node].incarnation += 1;
        self.choose_version(node);
        self.nodes[node].file_thresholds = self.plan.file_thresholds();
        self.nodes[node].reopen_replica_dir();
        match self.nodes[node].replica_dir.identity() {
            Ok(None) => self.nodes[node].stage = Stage::Uninitialized,
            Ok(Some(identity)) if identity.stage == IdentityStage::Waiting => {
                self.nodes[node].stage = Stage::Waiting(identity);
            }
            Ok(Some(identity)) => return self.open(node, &identity),
            Err(error) => return self.cannot_start(node, &error.into()),
        }
        self.note(node, format_args!("starts without data"));
        Ok(())
    }

    /// Starts a replica with existing data.
    pub(super) fn open(&mut self, node: usize, identity: &Identity) -> Check {
        let log_bytes_max = self.plan.start_log_bytes(self.nodes[node].incarnation);
        let (opened, replayed) = match restart(&self.nodes[node].replica_dir, identity, log_bytes_max) {
            Ok(restarted) => restarted,
            Err(error) => return self.cannot_start(node, &error.into()),
        };
        if self.cut_power_if_off(node) {
            return Ok(());
        }
        self.checker.started(identity.member, &opened.start)?;
        let local = self.nodes[node].clock.read(self.now);
        let (last, snapshot) = (opened.start.entries.last().map(|entry| entry.index), opened.snapshot.index);
        let member = identity.member;
        let applied = opened.start.snapshot.index;
        self.note(
            node,
            format_args!(
                "starts as member {member}: snapshot at {snapshot}, state at {applied}, log up to {last:?}"
            ),
        );
        let options = self.random.pick(&self.plan.raft).unwrap_or_default();
        let protocol = match self.plan.protocol.start(local, member, options, opened.start) {
            Ok(protocol) => protocol,
            Err(why) => {
                return self.cannot_start(node, &Error::new(ErrorCode::Corrupt, why.to_string()));
            }
        };
        let options =
            synod_replica::Options { features: self.nodes[node].features, ..self.plan.replica.clone() };
        let mut replica = Replica::new(
            local,
            member,
            options,
            protocol,
            opened.machine,
            opened.snapshot,
            opened.snapshot_bytes,
        );
        replica.continue_after(replayed);
        self.checker.fresh_reads.started(member, replica.commit());
        let process = Process::new(member, replica, LogWriter::new(opened.wal));
        self.nodes[node].data_of = Some(member);
        if self.register.is_some() {
            // The damage has hit nothing that the replica needs. It can now become the only member, so its volume must stay.
            self.nodes[node].is_damaged = false;
        }
        self.nodes[node].stage = Stage::Running(Box::new(process));
        self.plan_turn(node, self.now + Duration::from_micros(50));
        Ok(())
    }

    /// Records that a replica could not start. This is allowed only after damage or a disk error, or if its version is
    /// too old.
    fn cannot_start(&mut self, node: usize, error: &Error) -> Check {
        if self.cut_power_if_off(node) {
            return Ok(());
        }
        self.note(node, format_args!("cannot start: {error}"));
        let is_outdated = self.is_outdated(node, error);
        let state = &mut self.nodes[node];
        if !state.is_damaged && !state.has_disk_error && !is_outdated {
            let what = format!("node-{node} cannot start on an undamaged disk: {error}");
            return Err(Violation::new("restart", what));
        }
        state.stage = Stage::Failed;
        Ok(())
    }

    /// Kills the process of a node. Data in the page cache survives.
    pub(super) fn kill(&mut self, node: usize, how: &str) {
        let wait = self.random.ms(10, 3_000);
        self.kill_for(node, how, wait);
    }

    /// Kills the process of a node and restarts it after `wait`.
    pub(super) fn kill_for(&mut self, node: usize, how: &str, wait: Duration) {
        self.note(node, format_args!("is killed {how}"));
        self.end(node);
        // A cluster first ends the other replicas of the process.
        if self.nodes[node].share.is_none() {
            self.nodes[node].disk.kill();
        }
        // The operating system resets the connections to other nodes, unless that message is lost as well.
        for other in 0..self.nodes.len() {
            let endpoints = (super::network::Endpoint::Node(node), super::network::Endpoint::Node(other));
            if other != node
                && let [Some(delay), _] = self.network.send(endpoints.0, endpoints.1)
            {
                let mail = Mail::PeerLost(node);
                self.schedule.at(self.now + delay, Event::Arrival { node: other, incarnation: None, mail });
            }
        }
        self.plan_start(node, wait);
    }

    /// Cuts the power of a node: the process ends, and everything that was not synced is lost.
    pub(super) fn cut_power(&mut self, node: usize) {
        self.note(node, format_args!("loses its power"));
        self.end(node);
        match self.nodes[node].share {
            Some(_) => self.nodes[node].disk.power_off_after(0),
            None => self.nodes[node].disk.crash(),
        }
        let wait = self.random.ms(100, 5_000);
        self.plan_start(node, wait);
    }

    /// Ends the process if its disk has lost power. Returns whether that is the case.
    pub(super) fn cut_power_if_off(&mut self, node: usize) -> bool {
        let is_off = self.nodes[node].disk.is_off();
        if is_off {
            self.cut_power(node);
        }
        is_off
    }

    /// Replaces the volume of a node with an empty one.
    pub(super) fn wipe(&mut self, node: usize) {
        self.note(node, format_args!("is wiped"));
        self.end(node);
        let seed = self.random.below(u64::MAX);
        self.nodes[node].replace_disk(seed);
        let wait = self.random.ms(50, 2_000);
        self.plan_start(node, wait);
    }

    /// Ends the process of a node.
    pub(super) fn end(&mut self, node: usize) {
        let state: &mut Node = &mut self.nodes[node];
        if let Some(process) = state.process() {
            self.checker.ended(process.member);
        }
        state.was_sealed = state.is_sealed();
        state.stage = Stage::Down;
        state.incarnation += 1;
        state.paused_until = None;
        state.effects_left = None;
        self.break_streams_of(node);
    }
}
