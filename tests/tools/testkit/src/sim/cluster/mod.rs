//! Several partitions on the same nodes. Each is a world with its own network and invariants, and one loop runs all their events.
//!
//! The replicas of a node start and end together. They share its disk, and the journal, the account of space and the balancer of the
//! product. Invariants with a bound in time are checked in runs without other faults, because these can delay anything.

mod balance;
mod bystander;
mod calls;
mod connection;
mod ends;
mod faults;
mod fences;
mod fitness;
mod flood;
mod flooder;
mod host;
mod logs;
mod requests;
mod space;
mod undo;

use std::time::Duration;

use synod_protocol::ProtocolKind;
use synod_storage::disk::SimDisk;
use synod_types::{Monotonic, Random as _};

use self::bystander::Bystander;
use self::calls::Pulse;
use self::flooder::{Flooder, Load};
use self::host::{Ailment, Host};
use super::invariants::{Check, Violation};
use super::plan::Plan;
use super::random::SeededRandom;
use super::world::{Event, World};
use super::{Report, Scenario, scripted};

const NODES: usize = 3;

/// The interval of the background work of nodes, and of all checks.
const TICK: Duration = Duration::from_millis(25);

/// The limit for what has no bound of its own.
const PATIENCE: Duration = Duration::from_secs(90);

/// The subject of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The usual workload during random faults.
    Faults,
    /// Disks that hang, are slow or are full.
    Fitness,
    /// Data fills small volumes.
    Volume,
    /// Data fills the common limit of a set.
    SharedLimit,
    /// Data fills the limit of an application.
    ApplicationLimit,
    /// An application floods a partition, or fills it, beside a bystander.
    Flood,
    /// A long lease and short-lived primitives under new leaders.
    Ends,
    /// More locks guard a primitive than it remembers.
    Fences,
    /// Requests that the usual clients and the operator do not send.
    Requests,
    /// Deleted primitives return from an earlier state.
    Undo,
}

/// Runs a simulation, optionally with event logs. [`Report::answers`] counts the writes that a journal has made durable.
pub fn run_cluster(subject: Subject, seed: u64, trace: bool) -> Report {
    let mut cluster = match Cluster::new(subject, seed, trace) {
        Ok(cluster) => cluster,
        Err(violation) => return Report { seed, violation: Some(violation), ..Report::default() },
    };
    let outcome = match subject {
        Subject::Faults => cluster.check_faults(seed),
        Subject::Fitness => cluster.check_fitness(seed),
        Subject::Volume => cluster.check_volume(seed),
        Subject::SharedLimit => cluster.check_shared_limit(),
        Subject::ApplicationLimit => cluster.check_application_limit(),
        Subject::Flood => cluster.check_flood(Load::of(seed)),
        Subject::Ends => cluster.check_ends(),
        Subject::Fences => cluster.check_fences(),
        Subject::Requests => cluster.check_requests(),
        Subject::Undo => cluster.check_undo(seed),
    };
    let first = cluster.worlds[0].report();
    let traces = cluster.worlds.into_iter().enumerate();
    let trace: Option<String> = traces
        .map(|(number, world)| Some(format!("partition {number}\n{}", world.trace.into_text()?)))
        .collect();
    Report {
        seed,
        violation: outcome.err(),
        answers: cluster.copies,
        undecided: cluster.undecided,
        trace,
        ..first
    }
}

struct Cluster {
    worlds: Vec<World>,
    hosts: Vec<Host>,
    random: SeededRandom,
    now: Monotonic,
    is_in_set: bool,
    /// Whether the run has no random faults, and only direct requests.
    is_scripted: bool,
    /// While this is set, the nemeses of the worlds wait.
    is_calm: bool,
    /// One for each partition, if they get regular writes.
    pulses: Vec<Pulse>,
    /// The clients of the first partition that act at each tick.
    bystander: Option<Bystander>,
    flooder: Option<Flooder>,
    copies: u64,
    undecided: u64,
}

fn scripted_plan(random: &mut SeededRandom) -> Plan {
    let protocol = if random.one_in(3) { ProtocolKind::Paxos } else { ProtocolKind::Raft };
    let scenario =
        Scenario { protocol, replicas: NODES, snapshot_log_bytes: 32 << 10, ..Scenario::default() };
    let mut plan = Plan { clients: 0, ..scripted::plan(scenario) };
    plan.replica.batch_bytes_max = 4 << 10;
    plan.replica.log_tail_bytes = 8 << 10;
    // As on a real volume, the history is a small part of a snapshot.
    plan.limits.history_changes = 10;
    plan
}

impl Cluster {
    fn new(subject: Subject, seed: u64, trace: bool) -> Result<Self, Violation> {
        let (mut random, is_scripted) = (SeededRandom::new(seed), subject != Subject::Faults);
        let plan = match subject {
            Subject::Faults => faults::plan(&mut random),
            Subject::Flood => flood::plan(Load::of(seed), &mut random),
            _ => scripted_plan(&mut random),
        };
        let partitions = match subject {
            Subject::ApplicationLimit
            | Subject::Ends
            | Subject::Fences
            | Subject::Flood
            | Subject::Requests
            | Subject::Undo => 1,
            Subject::Faults | Subject::Volume => 2,
            Subject::Fitness | Subject::SharedLimit => NODES,
        };
        let disks: Vec<_> = (0..NODES).map(|_| SimDisk::new(random.next_u64())).collect();
        let mut worlds = Vec::new();
        for number in 0..partitions {
            let mut world = World::on_disks(plan.clone(), random.split(), trace, &disks, number)?;
            if is_scripted {
                world.library_clients.clear();
                world.faults_ended = true;
            }
            world.begin()?;
            worlds.push(world);
        }
        Ok(Self {
            worlds,
            hosts: disks.into_iter().map(Host::new).collect(),
            random,
            now: Monotonic::default(),
            is_in_set: subject == Subject::SharedLimit || seed.is_multiple_of(2),
            is_scripted,
            is_calm: true,
            pulses: Vec::new(),
            bystander: None,
            flooder: None,
            copies: 0,
            undecided: 0,
        })
    }

    /// Advances the time by one [`TICK`].
    fn tick(&mut self) -> Check {
        let end = self.now + TICK;
        while let Some((number, (at, event))) = self.next_event(end) {
            self.set_time(at);
            self.worlds[number].events += 1;
            self.handle(number, event)?;
            self.spread_faults();
        }
        self.set_time(end);
        for node in 0..NODES {
            self.tend_idle_logs(node)?;
            self.spread_faults();
            self.hosts[node].measure();
            self.balance(node);
        }
        self.send_pulses();
        if let Some(flooder) = &mut self.flooder {
            flooder.act(&mut self.worlds[0]);
        }
        let problem = self.bystander.as_mut().and_then(|it| it.act(&mut self.worlds[0]).err());
        self.require(bystander::INVARIANT, problem)
    }

    fn next_event(&mut self, end: Monotonic) -> Option<(usize, (Monotonic, Event))> {
        let worlds = self.worlds.iter().enumerate();
        let (_, number) =
            worlds.filter_map(|(number, world)| Some((world.schedule.next_time()?, number))).min()?;
        Some((number, self.worlds[number].schedule.next_until(end)?))
    }

    fn set_time(&mut self, at: Monotonic) {
        self.now = self.now.max(at);
        for world in &mut self.worlds {
            world.now = self.now;
        }
    }

    fn handle(&mut self, number: usize, event: Event) -> Check {
        let disk = match event {
            Event::Start { node }
            | Event::Write { node, .. }
            | Event::Sync { node, .. }
            | Event::Idle { node, .. }
            | Event::Save { node, .. }
            | Event::Offer { to: node, .. } => Some(node),
            _ => None,
        };
        let hangs = disk.is_some_and(|node| self.hosts[node].ailment == Some(Ailment::Hanging));
        if hangs || (self.is_calm && matches!(event, Event::InjectFault)) {
            self.worlds[number].schedule.at(self.now + TICK, event);
            return Ok(());
        }
        match event {
            Event::Start { node } => return self.start(node),
            Event::Turn { node, .. } => self.begin_turn(number, node),
            Event::Write { node, .. } => self.prepare_log(number, node)?,
            Event::Sync { node, .. } => self.write_round(node)?,
            _ => {}
        }
        self.worlds[number].handle(event)?;
        if let Some(node) = disk {
            self.hosts[node].measure();
        }
        Ok(())
    }

    fn run(&mut self, time: Duration) -> Check {
        self.hold("liveness", time, |_| None)
    }

    /// Advances the time. There must be no problem in between.
    fn hold(
        &mut self,
        invariant: &'static str,
        time: Duration,
        problem: impl Fn(&Self) -> Option<String>,
    ) -> Check {
        let end = self.now + time;
        while self.now < end {
            self.require(invariant, problem(self))?;
            self.tick()?;
        }
        Ok(())
    }

    /// Advances the time until there is no problem.
    fn wait(
        &mut self,
        invariant: &'static str,
        timeout: Duration,
        problem: impl Fn(&Self) -> Option<String>,
    ) -> Check {
        let deadline = self.now + timeout;
        while let Some(what) = problem(self) {
            self.require(invariant, (self.now >= deadline).then(|| format!("after {timeout:?}, {what}")))?;
            self.tick()?;
        }
        Ok(())
    }

    fn require(&self, invariant: &'static str, problem: Option<String>) -> Check {
        problem.map_or(Ok(()), |what| Err(Violation::new(invariant, format!("at {:?}, {what}", self.now))))
    }

    /// Waits until all replicas work and know a leader.
    fn wait_until_running(&mut self) -> Check {
        self.wait("liveness", PATIENCE, |cluster| {
            let mut nodes = cluster.worlds.iter().flat_map(|world| &world.nodes);
            let all_work = nodes.all(|node| {
                node.working().is_some_and(|it| {
                    it.log.is_some() && it.replica.leadership().leader.is_some() && !it.replica.needs_repair()
                })
            });
            (!all_work).then(|| "a replica does not work, or has no leader".to_owned())
        })
    }

    /// Waits for the leader of a partition, and returns its node.
    fn leader(&mut self, number: usize) -> Result<usize, Violation> {
        self.wait("liveness", PATIENCE, |it| {
            it.worlds[number].leader().is_none().then(|| format!("partition {number} has no leader"))
        })?;
        Ok(self.worlds[number].leader().unwrap_or_default())
    }

    fn any_node(&mut self) -> usize {
        self.random.below(NODES as u64) as usize
    }

    /// Cuts the power of nodes. They restart by themselves.
    fn cut_power(&mut self, nodes: impl IntoIterator<Item = usize>) {
        for node in nodes {
            if self.hosts[node].shared.is_some() {
                self.hosts[node].disk.power_off_after(0);
            }
        }
        self.spread_faults();
    }
}
