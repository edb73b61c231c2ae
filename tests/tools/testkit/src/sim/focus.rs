//! Runs that concentrate on one subject, at a chosen feature level.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_protocol::ProtocolKind;
use synod_types::{FeatureLevel, Limits};

use super::invariants::Violation;
use super::plan::{Fault, Plan};
use super::random::SeededRandom;
use super::transactions::Group;
use super::world::World;
use super::{Report, Scenario, expensive, moves, scripted};

/// The subject of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Focus {
    /// The usual workload, on a partition that is full most of the time.
    FullPartition,
    /// A small command that needs much work. Even and odd seeds use different ones.
    ExpensiveCommand,
    /// Map transactions over 2 or 3 partitions, during random faults. [`Report::answers`] counts the acknowledged ones.
    Transactions,
    /// The usual workload, while values are damaged on all replicas at once. [`Report::answers`] counts those that another one sent.
    DamagedValues,
    /// A move from etcd into a keyspace, and a freeze. [`Report::answers`] counts the rejected steps of replaced runs.
    KeyspaceMove,
    /// A partition that begins below the oldest served level. Twelve consecutive seeds cover these levels with all protocols.
    /// [`Report::answers`] counts the faults that have hit a leader before it had raised the level.
    Raise,
}

/// Runs a simulation whose partitions serve at this feature level, which must be at least [`FeatureLevel::OLDEST_SERVED`].
pub fn run_focused(focus: Focus, level: FeatureLevel, seed: u64) -> Report {
    let random = SeededRandom::new(seed);
    let report = match focus {
        Focus::FullPartition => full_partition(level, random),
        Focus::ExpensiveCommand => expensive_command(level, seed, random),
        Focus::Transactions => transactions(level, random),
        Focus::DamagedValues => damaged_values(level, random),
        Focus::KeyspaceMove => keyspace_move(level, random),
        Focus::Raise => raise(level, seed, random),
    };
    Report {
        seed,
        ..report.unwrap_or_else(|violation| Report { violation: Some(violation), ..Report::default() })
    }
}

fn full_partition(level: FeatureLevel, mut random: SeededRandom) -> Result<Report, Violation> {
    let faults = BTreeSet::from([Fault::FullPartition, Fault::Kill]);
    let plan = Plan { faults, level: Some(level), ..Plan::of(&mut random) };
    let mut world = World::of(plan, random, false)?;
    let undecided = world.run_to_end()? as u64;
    Ok(Report { undecided, ..world.report() })
}

fn raise(level: FeatureLevel, seed: u64, mut random: SeededRandom) -> Result<Report, Violation> {
    let protocol = [ProtocolKind::Raft, ProtocolKind::Paxos, ProtocolKind::Log][(seed % 3) as usize];
    let mut plan = Plan {
        level: Some(level),
        old_level: Some(FeatureLevel(1 + (seed % 4) as u32)),
        fault_duration: Duration::from_secs(3),
        ..Plan::with_protocol(protocol, &mut random)
    };
    // All nodes run the same version, and support the level of the run.
    plan.faults.remove(&Fault::Upgrade);
    let mut world = World::of(plan, random, false)?;
    let undecided = world.run_to_end()? as u64;
    Ok(Report { undecided, answers: world.interrupted_raises, ..world.report() })
}

fn damaged_values(level: FeatureLevel, mut random: SeededRandom) -> Result<Report, Violation> {
    use Fault::{Delay, Kill, Loss, Partition, Pause, PowerCut, SlowDisk, TornWrite, Transfer};
    let mut plan =
        Plan { level: Some(level), replicas: 3, spares: 0, damages_values: true, ..Plan::of(&mut random) };
    plan.faults.retain(|fault| {
        matches!(
            fault,
            Delay | Loss | Partition | Pause | PowerCut | SlowDisk | TornWrite | Transfer | Fault::ClockJump
        )
    });
    plan.faults.insert(Kill);
    // Snapshots refer to the files.
    plan.segment_bytes |= 4_096;
    let mut world = World::of(plan, random, false)?;
    let undecided = world.run_to_end()? as u64;
    Ok(Report { undecided, answers: world.repaired, ..world.report() })
}

fn expensive_command(level: FeatureLevel, seed: u64, random: SeededRandom) -> Result<Report, Violation> {
    let plan = Plan {
        clients: 0,
        level: Some(level),
        limits: Limits { request_bytes: expensive::REQUEST_BYTES, ..Limits::default() },
        segment_bytes: 4 * expensive::REQUEST_BYTES,
        ..scripted::plan(Scenario { snapshot_log_bytes: 256 << 10, ..Scenario::default() })
    };
    let mut world = World::of(plan, random, false)?;
    world.begin()?;
    world.execute_expensive_command(seed)?;
    world.recover()?;
    Ok(world.report())
}

fn keyspace_move(level: FeatureLevel, mut random: SeededRandom) -> Result<Report, Violation> {
    let scenario = Scenario { snapshot_log_bytes: random.between(500, 1_000), ..Scenario::default() };
    // With an odd number of pages, snapshots refer to files.
    let segment_bytes = 4_096 * random.between(4, 7);
    let plan = Plan { clients: 0, level: Some(level), segment_bytes, ..scripted::plan(scenario) };
    let mut world = World::of(plan, random, false)?;
    world.begin()?;
    let answers = moves::run(&mut world)?;
    world.recover()?;
    Ok(Report { answers, ..world.report() })
}

fn transactions(level: FeatureLevel, mut random: SeededRandom) -> Result<Report, Violation> {
    let partitions = random.between(2, 3) as u32;
    let mut worlds = Vec::new();
    for partition in 0..partitions {
        let mut plan =
            Plan { clients: 0, level: Some(level), partition, partitions, ..Plan::of(&mut random) };
        // The keys of caches belong to a group with one partition.
        plan.faults.retain(|fault| !matches!(fault, Fault::Eviction | Fault::Upgrade));
        worlds.push(World::of(plan, random.split(), false)?);
    }
    let mut group = Group::new(worlds, random);
    group.run()?;
    let first = group.worlds.first().map(World::report).unwrap_or_default();
    Ok(Report { answers: group.committed(), ..first })
}
