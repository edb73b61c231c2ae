//! A seeded search with copies, restores, failovers, outages, the retention and wrong clocks.
//!
//! Invariants:
//! - A time within the retention that has restored to some state restores to the same state, or reports a fork. The exception is a
//!   time that the clocks have skipped: if they show it later, the backup cannot know that they were right the first time.
//! - The end of a backup has the state of the group that writes it, or reports a fork. Two groups that write it always do.
//! - A group that has never had a copy has no fork, and needs no epoch.
//! - The first fencing token of a leader is above all earlier ones of all groups, before it has read the store. Later ones rise.
//!   The wrong clocks are those of a minority, so the log has the right time.

use std::sync::atomic::AtomicI64;
use std::time::Duration;

use object_store::memory::InMemory;
use synod_effort::by_effort;
use synod_proto::lock::v1::{AcquireRequest, AcquireResponse, Mode, acquire_response};
use synod_proto::samples::SeededRandom;

use super::forks::with_clock;
use super::*;
use crate::format::names::Folder;
use crate::read::catalog::{Catalog, Timeline};

const RETENTION_MS: u64 = 300_000;
const CLOCK_ERRORS_MS: [i64; 7] = [-7_200_000, -90_000, -8_000, 8_000, 90_000, 7_200_000, 31_000_000_000];

struct Group {
    id: String,
    node: Node,
    clock_error_ms: Arc<AtomicI64>,
    /// The last fencing token.
    token: u64,
}

impl Node {
    /// Applies an entry with a log time.
    pub(super) fn propose_at(&self, time_ms: u64, leader_change: bool, proposal: Proposal) -> Bytes {
        let batch =
            Batch { time_ms, leader_change, proposals: vec![proposal], timers_max: 100, ..Batch::default() };
        let (data, mut machine) = (Bytes::from(batch.encode_to_vec()), lock(&self.machine));
        let (kind, index) = (EntryKind::Normal, machine.applied().log_index.next());
        let mut effects = machine.apply(&Entry { term: self.term, index, kind, data: data.clone() }).unwrap();
        let applied = machine.describe_applied(kind, data, effects.steps);
        drop(machine);
        self.change_queue(|queue| queue.push(&applied, (self.now_ms)(), true));
        effects.outcomes.remove(0).result.unwrap()
    }

    /// The fencing token of a new lock.
    fn token_at(&self, time_ms: u64, leader_change: bool) -> u64 {
        let (request_id, name) = ("request".into(), format!("{time_ms}-{leader_change}"));
        let acquire = AcquireRequest {
            request_id,
            mode: Mode::Write.into(),
            lease_ms: Some(100),
            ..Default::default()
        };
        let response = self.propose_at(time_ms, leader_change, command(&name, Write::LockAcquire(acquire)));
        match AcquireResponse::decode(response).unwrap().outcome {
            Some(acquire_response::Outcome::Granted(granted)) => granted.fence,
            other => panic!("{other:?}"),
        }
    }
}

struct Search {
    world: World,
    random: SeededRandom,
    groups: Vec<Group>,
    /// Snapshots of volumes, with the ID in their configuration.
    volumes: Vec<(String, Machine)>,
    /// The times that were restored, with the ID and the counter. Each write adds another number, so no two states have the same.
    restored: Vec<(String, u64, i64)>,
    /// The periods before the first group with an ID, and those in which its clocks were far from the truth.
    skipped: Vec<(String, Range<u64>)>,
    has_copied: bool,
    /// The highest fencing token of all groups.
    token: u64,
    /// How many checks have found the same state, and a fork.
    found: [u32; 2],
}

impl Search {
    fn start(&mut self, id: String, machine: Machine, clock_error_ms: Arc<AtomicI64>) {
        if self.skipped.iter().all(|(of, _)| *of != id) {
            self.skipped.push((id.clone(), 0..self.world.pass(0)));
        }
        self.world.settings.id.clone_from(&id);
        let node = with_clock(&self.world, machine, &clock_error_ms);
        self.groups.push(Group { id, node, clock_error_ms, token: 0 });
        let delta = self.random.between(1, 1 << 40) as i64;
        self.elect(self.groups.len() - 1, delta);
    }

    /// The first entries of a new leader of a group.
    fn elect(&mut self, at: usize, delta: i64) {
        let Group { node, token, .. } = &mut self.groups[at];
        node.term = node.term.next();
        *token = node.token_at(self.world.pass(0), true);
        assert!(*token > self.token, "the fencing token {token} follows {}", self.token);
        self.token = *token;
        node.propose(add(delta));
    }

    fn state_at(&self, id: &str, time_ms: Option<u64>) -> Result<i64> {
        let repository = self.world.repository();
        let plan = repository.plan(Some(id), time_ms)?;
        repository.replay(&plan, 0, MemoryStore::default(), &mut |_| {}).map(|machine| hits(&machine))
    }

    fn disturb(&mut self) -> &'static str {
        // No restart is faster.
        self.world.pass(2);
        let at = self.random.below(self.groups.len() as u64) as usize;
        match self.random.below(14) {
            0 => {
                self.volumes.push((self.groups[at].id.clone(), self.groups[at].node.volume()));
                "snapshot"
            }
            1 if self.groups.len() < 3 && !self.volumes.is_empty() => {
                let (id, volume) = &self.volumes[self.random.below(self.volumes.len() as u64) as usize];
                self.start(id.clone(), copy_of(volume), Arc::default());
                self.has_copied = true;
                if self.random.one_in(2) {
                    self.groups.remove(at);
                    return "older volumes";
                }
                "copy"
            }
            2 if self.groups.len() < 3 => {
                let repository = self.world.repository();
                let now_ms = self.world.pass(0);
                let Ok(plan) = repository.plan(Some(&self.groups[at].id), None) else { return "nothing" };
                let mut bootstrap = bootstrap(0, 1, now_ms);
                bootstrap.configuration.group.clone_from(&plan.group);
                let machine = repository.restore(&plan, &bootstrap, MemoryStore::default(), &mut |_| Ok(()));
                self.start(format!("restored-{now_ms}"), machine.unwrap(), Arc::default());
                if self.random.one_in(2) {
                    self.groups.remove(at);
                    return "restore";
                }
                self.has_copied = true;
                "rehearsal"
            }
            3 if self.groups.len() > 1 => {
                self.groups.remove(at);
                "loss"
            }
            4 => {
                self.elect(at, 1);
                "failover"
            }
            5 => {
                let Group { id, node, clock_error_ms, .. } = self.groups.remove(at);
                self.random.one_in(2).then(|| node.propose(add(1)));
                self.start(id, node.volume(), clock_error_ms);
                "restart"
            }
            6 => {
                self.groups[at].clock_error_ms.store(self.random.pick(&CLOCK_ERRORS_MS).unwrap(), SeqCst);
                "wrong clock"
            }
            7 | 8 => {
                self.groups.iter().for_each(|group| group.clock_error_ms.store(0, SeqCst));
                "right clocks"
            }
            9 => {
                self.world.store.is_unreachable.store(true, SeqCst);
                self.work();
                self.world.store.is_unreachable.store(false, SeqCst);
                "outage"
            }
            _ => "nothing",
        }
    }

    /// Each group writes and uploads.
    fn work(&mut self) {
        let period = self.world.pass(0)..self.world.pass(self.random.between(1_000, 10_000)) + 10_100;
        for Group { id, node, clock_error_ms, token } in &mut self.groups {
            if clock_error_ms.load(SeqCst).abs() > 8_000 {
                self.skipped.push((id.clone(), period.clone()));
            }
            let last = std::mem::replace(token, node.token_at(self.world.pass(1), false));
            assert!(*token > last, "the fencing token {token} follows {last} in {id}");
            self.token = self.token.max(*token);
            node.propose(add(self.random.between(1, 1 << 40) as i64));
            for _ in 0..3 {
                self.world.pass(1);
                let round = node.round();
                assert!(round.is_ok() || self.world.store.is_unreachable.load(SeqCst), "{round:?}");
                let needed = lock(&node.shared.status).needed_epoch;
                if let Some(begin) = needed {
                    assert!(self.has_copied);
                    let proposal = Proposal { body: Some(Body::BeginEpoch(begin)), ..Proposal::default() };
                    node.propose_at(self.world.pass(0), false, proposal);
                }
            }
        }
    }

    /// What a failure shows of a backup.
    fn timelines(&self, id: &str) -> String {
        let folder = Folder { id: id.to_owned(), partition: 0 };
        let catalog = Catalog::without_segments(&self.world.repository().bucket, folder).unwrap();
        let describe = |it: &Timeline| {
            format!(
                "\n{} until {}, entry {}, tip: {}, {:?}",
                it.id,
                it.until_ms,
                it.last,
                it.is_tip,
                it.origin()
            )
        };
        catalog.timelines.iter().map(describe).collect()
    }

    fn check_ends(&self) -> std::result::Result<(), String> {
        for Group { id, node, .. } in &self.groups {
            let is_alone = self.groups.iter().filter(|it| it.id == *id).count() == 1;
            match self.state_at(id, None) {
                Ok(state) if is_alone && state == hits(&lock(&node.machine)) => {}
                Err(error) if self.has_copied && error.message().contains("has forked") => {}
                other => return Err(format!("the end of {id} is {other:?}, with {}", self.timelines(id))),
            }
            if !self.has_copied && !node.status().fork.is_empty() {
                return Err(node.status().fork);
            }
        }
        Ok(())
    }

    fn check_times(&mut self, count: usize) -> std::result::Result<(), String> {
        let now_ms = self.world.pass(0);
        self.restored.retain(|(_, time_ms, _)| time_ms + RETENTION_MS >= now_ms);
        let id = self.groups[self.random.below(self.groups.len() as u64) as usize].id.clone();
        for age_ms in [self.random.below(20_000), self.random.below(RETENTION_MS)] {
            if self.skipped.iter().any(|(of, period)| *of == id && period.contains(&(now_ms - age_ms))) {
                continue;
            }
            let state = self.state_at(&id, Some(now_ms - age_ms));
            self.restored.extend(state.map(|state| (id.clone(), now_ms - age_ms, state)));
        }
        for _ in 0..count.min(self.restored.len()) {
            self.restored.rotate_left(1);
            let (id, time_ms, expected) = &self.restored[0];
            match self.state_at(id, Some(*time_ms)) {
                Ok(state) if state == *expected => self.found[0] += 1,
                Err(error) if error.code() == ErrorCode::Conflict => self.found[1] += 1,
                other => return Err(format!("{id} at {time_ms} was {expected}, and is {other:?}")),
            }
        }
        Ok(())
    }
}

fn run(seed: u64, level: FeatureLevel) -> [u32; 2] {
    let mut world = World::new();
    world.store = Faulty::new(Objects::new(InMemory::new(), Vec::new()));
    world.settings.retention = Duration::from_millis(RETENTION_MS);
    world.settings.base_interval = Duration::from_secs(60);
    let (groups, volumes, restored, skipped) = Default::default();
    let random = SeededRandom::new(seed);
    let mut search = Search {
        world,
        random,
        groups,
        volumes,
        restored,
        skipped,
        has_copied: false,
        token: 0,
        found: [0; 2],
    };
    let mut first = bootstrap(0, 1, START_MS);
    first.configuration.feature_level = level;
    search.start(ID.to_owned(), state_of(&first), Arc::default());
    let mut steps = Vec::new();
    let count = by_effort(40, 100);
    search.work();
    for step in 1..=count {
        let name = search.disturb();
        let errors: Vec<_> = search.groups.iter().map(|it| it.clock_error_ms.load(SeqCst)).collect();
        steps.push(format!("{} {name} {errors:?}", search.world.pass(0)));
        search.work();
        search.work();
        let checked =
            search.check_ends().and_then(|()| search.check_times(if step == count { 200 } else { 4 }));
        if let Err(problem) = checked {
            panic!("seed {seed}: {problem}, after:\n{}", steps.join("\n"));
        }
    }
    search.found
}

/// `SYNOD_FORK_SEEDS=100..200` selects the runs.
#[test]
fn time_that_was_restored_keeps_its_state_or_reports_a_fork() {
    let seeds = std::env::var("SYNOD_FORK_SEEDS").map_or(0..by_effort(3, 30), |seeds| {
        let (first, end) = seeds.split_once("..").unwrap();
        first.parse().unwrap()..end.parse().unwrap()
    });
    let [same, forks] = seeds
        .map(|seed| run(seed, FeatureLevel::LATEST))
        .fold([0; 2], |sum, found| [sum[0] + found[0], sum[1] + found[1]]);
    assert!(same > forks && forks > 0, "{same} checks found the same state, and {forks} a fork");
}

#[test]
#[should_panic(expected = "the fencing token")]
fn search_finds_a_lower_fencing_token_at_level_5() {
    for seed in 0..3 {
        run(seed, FeatureLevel(5));
    }
}
