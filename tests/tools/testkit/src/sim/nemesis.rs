//! The nemesis: injects random faults of the types that the plan permits. It never destroys so much data that the
//! guarantees of the product no longer apply.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use prost::Message as _;
use synod_proto::session::v1::{Consistency, Query, Request, request};
use synod_replica::{Admin, Input};
use synod_storage::disk::{Disk as _, DiskErrorKind, Operation};
use synod_types::Monotonic;

use super::invariants::Check;
use super::network::Endpoint;
use super::node::{Mail, Pace, Stage};
use super::operations;
use super::plan::Fault;
use super::world::{Event, Heal, World};

/// Maximum number of replicas after a change of the desired nodes.
const REPLICAS_MAX: usize = 5;

impl World {
    pub(super) fn count_fault(&mut self, fault: Fault) {
        *self.injected.entry(fault).or_default() += 1;
    }

    pub(super) fn inject_random_fault(&mut self) -> Check {
        if self.faults_ended {
            return Ok(());
        }
        let (from, to) = self.plan.fault_interval_ms;
        let at = self.now + self.random.ms(from, to);
        self.schedule.at(at, Event::InjectFault);
        let kinds: Vec<_> = self.plan.faults.iter().copied().collect();
        let Some(fault) = self.random.pick(&kinds) else { return Ok(()) };
        if self.inject(fault) {
            self.count_fault(fault);
        }
        Ok(())
    }

    /// Injects a fault if that is possible now.
    pub(super) fn inject(&mut self, fault: Fault) -> bool {
        let node = self.random.below(self.nodes.len() as u64) as usize;
        match fault {
            // The network and the clients inject these faults themselves.
            Fault::Loss | Fault::Duplication | Fault::Reordering | Fault::Delay => true,
            Fault::Abandon | Fault::LateDuplicate | Fault::LostMajority => false,
            Fault::ClientPause => self.pause_client(),
            Fault::Partition | Fault::OneWayPartition | Fault::PartialPartition => self.partition(fault),
            Fault::Kill if self.random.one_in(4) => self.kill_followers(),
            Fault::Kill => self.plan_kill(node),
            Fault::PowerCut => self.cut_some_power(),
            Fault::TornWrite => self.plan_power_cut(node),
            Fault::WriteError => self.fail_disk(node, Operation::Write, DiskErrorKind::Io),
            Fault::SyncError => self.fail_disk(node, Operation::SyncData, DiskErrorKind::Io),
            Fault::FileError => {
                use Operation::{Create, CreateDir, List, Open, Read, Remove, Rename, Size, SyncDir};
                let operations = [Create, CreateDir, List, Open, Read, Remove, Rename, Size, SyncDir];
                let operation = self.random.pick(&operations).unwrap_or(Read);
                self.fail_disk(node, operation, DiskErrorKind::Io)
            }
            Fault::NoSpace => self.fill_disk(node),
            Fault::BitFlip | Fault::Truncation => self.damage(node, fault),
            Fault::SlowDisk => {
                let pace = Pace { sync_us: (20_000, 400_000), ..self.nodes[node].pace };
                self.slow_down(node, pace)
            }
            Fault::SlowNode => {
                let pace = Pace { turn_us: (5_000, 300_000), ..self.nodes[node].pace };
                self.slow_down(node, pace)
            }
            Fault::ClockDrift => {
                let most = i64::from(self.plan.drift_ppm);
                let drift = self.random.below(2 * self.plan.drift_ppm as u64 + 1) as i64 - most;
                self.nodes[node].clock.set_drift(self.now, drift);
                self.replan_turn(node);
                true
            }
            Fault::ClockJump => {
                let by_ms = self.random.below(8_000) as i64 - 4_000;
                self.nodes[node].clock.jump(self.now, by_ms);
                self.note(node, format_args!("'s clock jumps by {by_ms} ms"));
                self.replan_turn(node);
                true
            }
            Fault::Pause => self.pause(node),
            Fault::FalseAlarm => self.false_alarm(node),
            Fault::Transfer => self.transfer(),
            Fault::Membership => self.change_desired(),
            Fault::Wipe => self.wipe_if_possible(node),
            Fault::Upgrade => self.change_version(node),
            Fault::ReadFlood => self.flood_leader(),
            Fault::FullPartition => self.lower_state_limit(),
            // The invariant checker counts the evicted entries.
            Fault::Eviction => {
                self.fill_cache();
                false
            }
        }
    }

    /// Reschedules the next turn after a change of the clock.
    fn replan_turn(&mut self, node: usize) {
        let Some(process) = self.nodes[node].process_mut() else { return };
        process.turn_at = None;
        self.plan_turn(node, self.now);
    }

    fn partition(&mut self, fault: Fault) -> bool {
        let mut endpoints: Vec<_> = (0..self.nodes.len()).map(Endpoint::Node).collect();
        endpoints.extend((0..self.clients.len() + self.library_clients.len()).map(Endpoint::Client));
        let side: BTreeSet<_> = endpoints.iter().copied().filter(|_| self.random.one_in(2)).collect();
        let mut cuts = 0;
        for from in &endpoints {
            for to in &endpoints {
                let is_cut = match fault {
                    Fault::Partition => side.contains(from) != side.contains(to),
                    Fault::OneWayPartition => side.contains(from) && !side.contains(to),
                    _ => from < to && self.random.one_in(3),
                };
                if is_cut && from != to {
                    self.network.cut(*from, *to);
                    if fault == Fault::PartialPartition {
                        self.network.cut(*to, *from);
                    }
                    cuts += 1;
                }
            }
        }
        let text: Vec<_> = side.iter().map(ToString::to_string).collect();
        self.note(0, format_args!("{} cuts {cuts} links; one side: {}", fault.as_str(), text.join(" ")));
        let end = self.now + self.random.ms(50, 6_000);
        self.schedule.at(end, Event::Heal(Heal::Links));
        cuts > 0
    }

    fn plan_kill(&mut self, node: usize) -> bool {
        let effects = self.random.between(1, 40);
        let state = &mut self.nodes[node];
        let is_running = state.process().is_some();
        if is_running {
            state.effects_left = Some(effects);
        }
        is_running
    }

    /// Kills all nodes except the leader and restarts them together: this includes every member that has granted the
    /// leader a lease.
    fn kill_followers(&mut self) -> bool {
        let leader = self.leader();
        let followers: Vec<_> = (0..self.nodes.len()).filter(|node| Some(*node) != leader).collect();
        let running: Vec<_> =
            followers.into_iter().filter(|node| self.nodes[*node].process().is_some()).collect();
        let wait = self.random.ms(2, 60);
        for node in &running {
            self.kill_for(*node, "together with others", wait);
        }
        leader.is_some() && !running.is_empty()
    }

    /// Cuts the power of any number of nodes at once, possibly of all.
    fn cut_some_power(&mut self) -> bool {
        let one_in = self.random.between(1, 4);
        let affected: Vec<_> = (0..self.nodes.len()).filter(|_| self.random.one_in(one_in)).collect();
        let running = affected.iter().filter(|node| self.nodes[**node].process().is_some()).count();
        for node in affected {
            if self.nodes[node].process().is_some() {
                self.cut_power(node);
            }
        }
        running > 0
    }

    fn plan_power_cut(&mut self, node: usize) -> bool {
        let changes = self.random.between(1, 25);
        let state = &self.nodes[node];
        let is_running = state.process().is_some();
        if is_running {
            state.disk.power_off_after(changes);
        }
        is_running
    }

    fn fail_disk(&mut self, node: usize, operation: Operation, kind: DiskErrorKind) -> bool {
        let nth = self.random.between(1, 20);
        self.nodes[node].disk.fail_nth(operation, nth, kind);
        self.nodes[node].has_disk_error = true;
        true
    }

    fn fill_disk(&mut self, node: usize) -> bool {
        let room = self.random.between(0, 300_000);
        self.nodes[node].disk.set_capacity_bytes(Some(room));
        self.nodes[node].has_disk_error = true;
        let end = self.now + self.random.ms(100, 4_000);
        self.schedule.at(end, Event::Heal(Heal::Space { node }));
        true
    }

    /// Damages a file on a node that can lose its data. The log is damaged only while it is sealed: damage at the end
    /// of an open log cannot be distinguished from an incomplete write.
    fn damage(&mut self, node: usize, fault: Fault) -> bool {
        let state = &self.nodes[node];
        // With a primary and backups, at most one replica is damaged at a time.
        let is_second = self.register.is_some() && self.nodes.iter().any(|other| other.is_damaged);
        if state.data_of.is_none() || !state.is_sealed() || is_second || !self.can_lose_data(node) {
            return false;
        }
        let files = self.files_of(node);
        let Some(file) = self.random.pick(&files) else { return false };
        let disk = self.nodes[node].disk.clone();
        let size = disk.contents(&file).map_or(0, |contents| contents.len() as u64);
        let offset = self.random.below(size);
        let done = match fault {
            Fault::Truncation => disk.truncate(&file, offset),
            _ => disk.flip_bit(&file, offset, self.random.below(8) as u8),
        };
        if done.is_err() {
            return false;
        }
        self.nodes[node].is_damaged = true;
        self.note(node, format_args!("{} in {} at {offset} of {size}", fault.as_str(), file.display()));
        // Damage is detected only when the file is read. Until then, a primary or backup could exclude all intact members.
        if self.nodes[node].process().is_some() && (self.register.is_some() || self.random.one_in(2)) {
            self.kill(node, "after the damage");
        }
        true
    }

    pub(super) fn files_of(&self, node: usize) -> Vec<PathBuf> {
        let (disk, dir) = (&self.nodes[node].disk, self.nodes[node].replica_dir.path().to_owned());
        let list = |dir: &Path| {
            let names = disk.list(dir).unwrap_or_default();
            names.into_iter().map(|name| dir.join(name)).collect::<Vec<_>>()
        };
        let mut files = list(&dir.join("log"));
        files.extend(list(&dir.join("snapshots")));
        if self.plan.refers_to_files() {
            // Not all, so that the other kinds of files are still damaged often.
            files.extend(list(&dir.join("chunks")).into_iter().take(3));
        }
        files.push(dir.join("identity"));
        files
    }

    fn slow_down(&mut self, node: usize, pace: Pace) -> bool {
        self.nodes[node].pace = pace;
        let end = self.now + self.random.ms(200, 8_000);
        self.schedule.at(end, Event::Heal(Heal::Pace { node }));
        true
    }

    fn pause(&mut self, node: usize) -> bool {
        if self.nodes[node].process().is_none() {
            return false;
        }
        let until = self.now + self.random.ms(20, 6_000);
        self.pause_until(node, until);
        true
    }

    pub(super) fn pause_until(&mut self, node: usize, until: Monotonic) {
        let until = until.max(self.nodes[node].paused_until.unwrap_or_default());
        self.nodes[node].paused_until = Some(until);
        self.note(node, format_args!("is paused until {until:?}"));
        // Scheduled work runs after the pause.
        if let Some(process) = self.nodes[node].process_mut() {
            process.turn_at = None;
        }
        self.plan_turn(node, until);
    }

    fn false_alarm(&mut self, node: usize) -> bool {
        // A restarting switch breaks all connections to the leader at once.
        if let Some(leader) = self.leader().filter(|_| self.random.one_in(3)) {
            for other in (0..self.nodes.len()).filter(|other| *other != leader) {
                self.arrive(other, None, Mail::PeerLost(leader));
            }
            return true;
        }
        let lost = self.random.below(self.nodes.len() as u64) as usize;
        self.arrive(node, None, Mail::PeerLost(lost));
        true
    }

    fn transfer(&mut self) -> bool {
        let Some(leader) = self.leader() else { return false };
        self.send_admin_request(leader, Admin::Transfer(None));
        true
    }

    /// Adds a node to the partition, removes one, or exchanges one for another.
    fn change_desired(&mut self) -> bool {
        let desired: Vec<_> = self.operator.desired.iter().copied().collect();
        if desired.len() > 1 && self.random.one_in(3) {
            let leaves = self.random.pick(&desired).unwrap_or_default();
            self.operator.desired.remove(&leaves);
            self.note(leaves, format_args!("is no longer needed"));
            return true;
        }
        let others: Vec<_> = (0..self.nodes.len()).filter(|node| !desired.contains(node)).collect();
        let (Some(leaves), Some(comes)) = (self.random.pick(&desired), self.random.pick(&others)) else {
            return false;
        };
        // A node with a former member is wiped, and joins under a new member ID.
        if self.nodes[comes].process().is_some() {
            let is_member = self.nodes[comes]
                .member()
                .is_some_and(|member| self.checker.membership().all().contains(&member));
            if is_member || !self.checker.is_membership_durable() {
                return false;
            }
            self.wipe(comes);
        }
        self.operator.desired.insert(comes);
        if desired.len() >= REPLICAS_MAX || self.random.one_in(2) {
            self.operator.desired.remove(&leaves);
            self.note(leaves, format_args!("is no longer needed"));
        }
        self.note(comes, format_args!("is added"));
        true
    }

    /// Sends the leader more reads than it accepts, from a client that takes no replies. Half of them wait for a command
    /// that never comes.
    fn flood_leader(&mut self) -> bool {
        let Some(leader) = self.leader() else { return false };
        self.last_stream += 1;
        let (client, incarnation) = (self.last_stream, Some(self.nodes[leader].incarnation));
        for tag in 0..2 * self.plan.replica.reads_in_flight_max as u64 {
            let (consistency, seen_index) = if tag % 2 == 0 {
                (Consistency::Sequential, u64::MAX / 2)
            } else {
                (Consistency::Linearizable, 0)
            };
            let query = operations::cheap_read().encode_to_vec().into();
            let body = Query { consistency: consistency as i32, seen_index, query };
            let request = Request { tag, body: Some(request::Body::Query(body)) };
            self.arrive(leader, incarnation, Mail::Request(client, request));
        }
        let at = self.now + self.random.ms(100, 10_000);
        let mail = Mail::Input(Input::Disconnected(client));
        self.schedule.at(at, Event::Arrival { node: leader, incarnation, mail });
        true
    }

    /// Makes the operator set the limit of the state to about its size: some commands still fit, or even the reserve is used up.
    fn lower_state_limit(&mut self) -> bool {
        if self.operator.state_bytes.is_some() {
            return false;
        }
        let bytes = self.checker.committed_log.machine().store().bytes();
        self.operator.state_bytes = Some(bytes * self.random.between(80, 110) / 100);
        let end = self.now + self.random.ms(1_000, 10_000);
        self.schedule.at(end, Event::Heal(Heal::StateLimit));
        true
    }

    fn wipe_if_possible(&mut self, node: usize) -> bool {
        let may = self.can_lose_data(node);
        if may {
            self.wipe(node);
        }
        may
    }

    /// Whether a node can lose its data. Enough voters for an election must keep their data. With a primary and
    /// backups, one of them must keep its data. No data can be lost during a membership change, or while these voters could
    /// still forget the last change.
    fn can_lose_data(&self, node: usize) -> bool {
        let membership = self.checker.membership();
        let is_changing = self.is_changing_members() || self.checker.is_membership_changing();
        if !membership.voters_outgoing.is_empty() || is_changing || !self.checker.is_membership_durable() {
            return false;
        }
        let whole: BTreeSet<_> = (0..self.nodes.len())
            .filter(|place| *place != node && !self.nodes[*place].is_damaged)
            .filter_map(|place| self.nodes[place].data_of)
            .collect();
        if self.register.is_some() {
            return self.configurations_keep_data(&whole);
        }
        let voters = &membership.voters;
        voters.iter().filter(|voter| whole.contains(voter)).count()
            >= self.checker.election_quorum(voters.len())
    }

    pub(super) fn heal(&mut self, heal: Heal) {
        match heal {
            Heal::Links => self.network.heal(|_, _| true),
            Heal::Pace { node } => self.nodes[node].pace = Pace::NORMAL,
            Heal::Space { node } => self.nodes[node].disk.set_capacity_bytes(None),
            Heal::StateLimit => self.operator.state_bytes = None,
        }
    }

    /// Ends all faults, and repairs or replaces everything that is broken.
    pub(super) fn end_faults(&mut self) {
        self.faults_ended = true;
        self.finish_upgrade();
        self.heal(Heal::StateLimit);
        self.network.reset();
        for node in 0..self.nodes.len() {
            let state = &mut self.nodes[node];
            state.pace = Pace::NORMAL;
            state.disk.clear_faults();
            // A planned power cut does not happen any more.
            state.disk.power_off_after(u64::MAX);
            state.disk.set_capacity_bytes(None);
            state.effects_left = None;
            state.has_disk_error = false;
            if state.paused_until.take().is_some()
                && let Some(process) = state.process_mut()
            {
                process.turn_at = None;
                self.plan_turn(node, self.now);
            }
        }
    }

    /// Does the work of the environment: restarts failed processes and replaces damaged volumes.
    pub(super) fn maintain_nodes(&mut self) -> Check {
        for node in 0..self.nodes.len() {
            self.damage_value(node);
            self.damage_chunk(node);
            self.check_files(node);
            self.repair(node)?;
            let state = &self.nodes[node];
            let has_failed = match &state.stage {
                Stage::Running(process) => process.failed.is_some(),
                Stage::Failed => true,
                _ => false,
            };
            let is_damaged = state.is_damaged;
            let must_replace = is_damaged && self.faults_ended;
            if !(has_failed || must_replace) {
                continue;
            }
            if is_damaged && (self.faults_ended || self.random.one_in(4)) {
                self.wipe(node);
            } else if self.faults_ended || self.random.one_in(4) {
                self.kill(node, "because it has failed");
            }
        }
        Ok(())
    }
}
