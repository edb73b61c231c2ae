//! Progress while faults last: a connected quorum acknowledges writes within a bound, although nothing is healed.
//!
//! Each disk and each link gets its own lasting delay. Then one node after another fails for good, as long as a quorum remains.
//! The victim is usually the leader or a candidate, and a later fault can hit the election that an earlier one has caused.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_proto::session::v1::reply;
use synod_protocol::{ProtocolKind, Role};
use synod_replica::Admin;

use super::direct::{pulse, write};
use super::invariants::{Check, Violation};
use super::network::Endpoint;
use super::node::Pace;
use super::plan::Plan;
use super::random::SeededRandom;
use super::world::World;
use super::{Report, Scenario, scripted};

/// The longest one-way delay between two sites, in microseconds: in a rack, a region, a continent, and across three continents.
const DISTANCES_US: [u64; 4] = [100, 2_000, 40_000, 170_000];
const SITES: u64 = 3;

/// The duration of a sync, in microseconds: of a local disk, a network volume, a throttled one, and an overloaded one.
const SYNCS_US: [(u64, u64); 4] = [(80, 1_500), (2_000, 20_000), (50_000, 500_000), (500_000, 3_000_000)];

/// The bound for a write: this many election timeouts, and this many syncs and round trips of the slowest disk and link.
const TIMEOUTS_MAX: u32 = 10;
const STEPS_MAX: u32 = 10;

/// After the last fault, this many writes in a row must succeed.
const WRITES: usize = 3;

const PULSE_INTERVAL: Duration = Duration::from_millis(200);

/// Longer than any run.
const NEVER: Duration = Duration::from_secs(86_400);

/// A fault of one node that does not end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    /// The others see their connections break.
    Crash,
    Pause,
    CutOff,
    Deaf,
    Mute,
    SomeLinksCut,
    HangingDisk,
}

const OUTAGES: [Outage; 9] = {
    use Outage::{Crash, CutOff, Deaf, HangingDisk, Mute, Pause, SomeLinksCut};
    [Crash, Crash, Crash, Pause, CutOff, Deaf, Mute, SomeLinksCut, HangingDisk]
};

/// Runs only the check of progress, on a new partition without clients. Such a run is short, so a search can have many.
/// [`Report::answers`] counts the nodes that have failed.
pub fn run_progress(protocol: ProtocolKind, seed: u64, trace: bool) -> Report {
    let mut random = SeededRandom::new(seed);
    let Plan { replicas, accept_quorum, raft, .. } = Plan::with_protocol(protocol, &mut random);
    let usual = scripted::plan(Scenario { protocol, replicas: replicas.max(2), ..Scenario::default() });
    let raft = if random.one_in(2) { raft } else { usual.raft.clone() };
    let world = World::of(Plan { clients: 0, accept_quorum, raft, ..usual }, random, trace);
    super::report_of(seed, world, |world| {
        world.begin()?;
        world.end_faults();
        world.pause_clients();
        world.answers = world.check_progress()? as u64;
        Ok(0)
    })
}

impl World {
    /// Ends a run: the partition does not recover from these faults. Returns the number of nodes that have failed.
    pub(super) fn check_progress(&mut self) -> Result<usize, Violation> {
        let step = self.slow_down_links() * 2 + self.slow_down_disks();
        let timeouts = self.plan.raft.iter().map(|it| it.tick * it.election_ticks as u32);
        let timeout = timeouts.max().unwrap_or_default();
        let bound = timeout * TIMEOUTS_MAX + step * STEPS_MAX;
        self.require_write(bound)?;

        let mut quorum = self.operator.desired.clone();
        while let Some(victim) = self.choose_victim(&quorum) {
            quorum.remove(&victim);
            let outage = self.random.pick(&OUTAGES).unwrap_or(Outage::Crash);
            self.begin_outage(victim, outage);
            let wait = self.random.duration(Duration::ZERO, timeout + step);
            self.run_until(self.now + wait)?;
            if self.random.one_in(4) {
                break;
            }
        }
        self.disturb(&quorum);
        (0..WRITES).try_for_each(|_| self.require_write(bound))?;
        Ok(self.operator.desired.len() - quorum.len())
    }

    /// Puts each node at a site, and gives each direction of each link its delay. Returns the longest one.
    fn slow_down_links(&mut self) -> Duration {
        let distance_us = self.random.pick(&DISTANCES_US).unwrap_or_default();
        let sites: Vec<_> = self.nodes.iter().map(|_| self.random.below(SITES)).collect();
        let mut longest = Duration::ZERO;
        for (from, from_site) in sites.iter().enumerate() {
            for (to, to_site) in sites.iter().enumerate().filter(|(to, _)| *to != from) {
                let most_us = if from_site == to_site { DISTANCES_US[0] } else { distance_us };
                let delay = Duration::from_micros(self.random.between(most_us / 4, most_us));
                self.network.add_delay(Endpoint::Node(from), Endpoint::Node(to), delay);
                self.note(from, format_args!("needs {delay:?} to reach node-{to}"));
                longest = longest.max(delay);
            }
        }
        longest
    }

    /// Gives each disk its speed. Returns the duration of the slowest sync.
    fn slow_down_disks(&mut self) -> Duration {
        let classes = &SYNCS_US[..=self.random.below(SYNCS_US.len() as u64) as usize];
        let mut slowest = Duration::ZERO;
        for node in 0..self.nodes.len() {
            let (least_us, most_us) = self.random.pick(classes).unwrap_or_default();
            let sync_us = self.random.between(least_us, most_us);
            self.nodes[node].pace = Pace { sync_us: (sync_us * 3 / 4, sync_us), ..Pace::NORMAL };
            self.note(node, format_args!("needs up to {sync_us} µs for a sync"));
            slowest = slowest.max(Duration::from_micros(sync_us));
        }
        slowest
    }

    /// A node without which the others are still a quorum.
    fn choose_victim(&mut self, quorum: &BTreeSet<usize>) -> Option<usize> {
        let spare: Vec<_> = quorum.iter().copied().filter(|node| self.can_spare(*node, quorum)).collect();
        let active = spare.iter().copied().filter(|node| self.role_on(*node) != Some(Role::Follower));
        let active: Vec<_> = active.collect();
        let candidates = if active.is_empty() || self.random.one_in(4) { spare } else { active };
        self.random.pick(&candidates)
    }

    fn can_spare(&self, node: usize, quorum: &BTreeSet<usize>) -> bool {
        let others = quorum.iter().filter(|other| **other != node);
        let members: BTreeSet<_> = others.filter_map(|other| self.nodes[*other].member()).collect();
        if self.plan.protocol == ProtocolKind::Log {
            return self.configurations_keep_data(&members);
        }
        members.len() >= self.checker.election_quorum(self.operator.desired.len())
    }

    fn role_on(&self, node: usize) -> Option<Role> {
        self.nodes[node].working().map(|process| process.replica.leadership().role)
    }

    fn begin_outage(&mut self, node: usize, outage: Outage) {
        self.note(node, format_args!("has the lasting fault {outage:?}"));
        match outage {
            Outage::Crash => self.kill_for(node, "permanently", NEVER),
            Outage::Pause => self.pause_until(node, self.now + NEVER),
            Outage::HangingDisk => {
                let never_us = NEVER.as_micros() as u64;
                self.nodes[node].pace.sync_us = (never_us, never_us);
            }
            Outage::CutOff | Outage::Deaf | Outage::Mute | Outage::SomeLinksCut => {
                for other in (0..self.nodes.len()).filter(|other| *other != node) {
                    if outage == Outage::SomeLinksCut && self.random.one_in(2) {
                        continue;
                    }
                    if outage != Outage::Deaf {
                        self.network.cut(Endpoint::Node(node), Endpoint::Node(other));
                    }
                    if outage != Outage::Mute {
                        self.network.cut(Endpoint::Node(other), Endpoint::Node(node));
                    }
                }
            }
        }
    }

    /// Sometimes causes an election within the quorum, by a transfer or by restarts.
    fn disturb(&mut self, quorum: &BTreeSet<usize>) {
        match self.random.below(6) {
            0 => {
                if let Some(leader) = self.leader() {
                    self.send_admin_request(leader, Admin::Transfer(None));
                }
            }
            1 => {
                for node in quorum {
                    let wait = self.random.ms(10, 500);
                    self.kill_for(*node, "with the whole quorum", wait);
                }
            }
            _ => {}
        }
    }

    /// Sends writes to all nodes that consider themselves leader, until one of these writes is acknowledged.
    fn require_write(&mut self, bound: Duration) -> Check {
        let deadline = self.now + bound;
        let mut sent = Vec::new();
        while self.now < deadline {
            for node in 0..self.nodes.len() {
                if self.role_on(node) == Some(Role::Leader) {
                    sent.push(self.send_direct(node, write(&pulse())));
                }
            }
            self.run_until(self.now + PULSE_INTERVAL)?;
            if sent.iter().any(|client| matches!(self.take_reply(*client), Some(reply::Body::Result(_)))) {
                return Ok(());
            }
        }
        let roles = self.nodes.iter().map(|node| {
            let leadership = node.working()?.replica.leadership();
            Some((leadership.role, leadership.term.get()))
        });
        let roles: Vec<_> = roles.collect();
        let what = format!("no write in {bound:.1?} with a connected quorum; roles and terms: {roles:?}");
        Err(Violation::new("progress", what))
    }
}
