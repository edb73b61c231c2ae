//! Compares Synod with etcd and NATS JetStream: `make bench`.
//!
//! The systems run alternately and never at the same time. Each has three members, uses the same directory and
//! therefore the same disk, and acknowledges a write when it is durable on a majority. NATS also runs without syncs. A
//! turn starts the members with empty directories and runs its loads in order: for Synod with `synod bench`, for the
//! others with equivalent generators that use their Go clients. The output shows ratios of medians and the range over all
//! rounds. The complete results are saved in a new file in `results`.
//!
//! etcd, NATS and their load generators are built from Go modules. Without Go, only Synod is measured, and only with its
//! own client.

mod cases;
mod chart;
mod counts;
mod disturbance;
mod failover;
mod host;
mod page;
mod probe;
mod servers;
mod slow_disk;
mod summary;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use cases::{Case, MAP_PUT, ONE_PARTITION, PARTITIONS, SAME_ON_ETCD, Set, TYPE, Turn};
use clap::Parser;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use servers::{Binaries, Servers, System};

/// The version of the result format. Fields can be added, but not renamed.
const VERSION: u32 = 1;

/// Compare the performance of Synod with etcd and NATS JetStream.
#[derive(Parser)]
struct Arguments {
    /// Number of rounds for each system.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,

    /// Duration of the loads that need a steady state, in seconds. The others take a sixth of it.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,

    /// Number of keys.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,

    /// The sets of loads.
    #[arg(
        long,
        value_enum,
        value_name = "SET,...",
        value_delimiter = ',',
        default_values_t = DEFAULT_SETS
    )]
    set: Vec<Set>,

    /// Run only loads whose name contains this text. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,

    /// Leave out the loads whose name contains this text. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    skip: Vec<String>,

    /// Number of partitions of the Synod group.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    partitions: u32,

    /// Directory for the members' data, on the disk to measure.
    #[arg(long, value_name = "DIR", default_value = "target/bench")]
    dir: PathBuf,

    /// Path of the `synod` binary.
    #[arg(long, value_name = "FILE", default_value = "target/dist/synod")]
    synod: PathBuf,

    /// Further argument for the nodes of --synod, such as --node-argument=--reads=quorum. Can be repeated.
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true)]
    node_argument: Vec<String>,

    /// A second `synod` binary that runs in turn with the first, to measure a change.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,

    /// Further argument for the nodes of --baseline. Can be repeated.
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true, requires = "baseline")]
    baseline_argument: Vec<String>,

    /// Measure only Synod, and the baseline if there is one.
    #[arg(long)]
    alone: bool,

    /// Only regenerate the page from the saved results.
    #[arg(long)]
    page: bool,

    /// Do not save the results.
    #[arg(long)]
    no_file: bool,

    /// Passed by cargo to every benchmark.
    #[arg(long, hide = true)]
    bench: bool,
}

/// The sets of loads of `make bench`. The first two are adjacent, because they share results of etcd.
const DEFAULT_SETS: [Set; 10] = [
    Set::Compare,
    Set::Etcd,
    Set::Partitions,
    Set::Failover,
    Set::Kubernetes,
    Set::Memory,
    Set::Streams,
    Set::Types,
    Set::Sdks,
    Set::Protocols,
];

/// The compared figures, and where to find them in the output of a load generator.
const FIGURES: [(&str, &str); 4] = [
    ("per second", "/operations/0/perSecond"),
    ("p50 µs", "/operations/0/latencyUs/p50"),
    ("p99 µs", "/operations/0/latencyUs/p99"),
    ("server CPU µs", "/serverCpuUsPerOperation"),
];

/// One load on one system, in one round.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Measurement {
    case: String,
    system: System,
    round: u32,
    /// The output of the load generator, and the [counts].
    result: Value,
}

/// The saved results.
#[derive(Serialize)]
struct Results {
    version: u32,
    date: String,
    commit: String,
    host: host::Host,
    keys: u64,
    partitions: u32,
    seconds: u32,
    rounds: u32,
    /// The command-line arguments of each member.
    configurations: Vec<(System, Vec<String>)>,
    probes: Vec<probe::Probe>,
    measurements: Vec<Measurement>,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the repository has a root")?;
    std::env::set_current_dir(root)?;
    let dir = root.join("tests/bench/results");
    if arguments.page {
        return page::write(&dir);
    }
    for synod in std::iter::once(&arguments.synod).chain(&arguments.baseline) {
        ensure!(synod.exists(), "{} not found: run `make build`", synod.display());
    }
    let mut turns: Vec<_> = arguments.set.iter().flat_map(|set| set.turns(&arguments)).collect();
    ensure!(!turns.is_empty(), "no load matches --set, --only and --skip");
    turns.insert(0, Turn::floor());
    let binaries = Binaries::new(&arguments, &turns)?;
    turns.retain(|turn| binaries.has_go || !turn.needs_go());

    let mut results = Results {
        version: VERSION,
        date: host::date()?,
        commit: host::commit()?,
        host: host::Host::current()?,
        keys: arguments.keys,
        partitions: arguments.partitions,
        seconds: arguments.seconds,
        rounds: 0,
        configurations: binaries.configurations(),
        probes: Vec::new(),
        measurements: Vec::new(),
    };
    let file = dir.join(format!("{}-{}.json", results.date, results.commit));
    for round in 1..=arguments.rounds {
        results.probes.push(probe::probe(&arguments.dir)?);
        for turn in &turns {
            for system in binaries.order(turn.set, round) {
                let measured = measure(&arguments, &binaries, turn, system, round, &results.measurements);
                results.measurements.extend(measured.with_context(|| format!("{system:?}, round {round}"))?);
            }
        }
        // A later round can fail or be interrupted.
        results.rounds = round;
        if !arguments.no_file {
            std::fs::create_dir_all(&dir)?;
            std::fs::write(&file, serde_json::to_string(&results)? + "\n")?;
        }
    }
    print!("{}", summary::comparisons(&results.measurements));
    print!("{}", summary::relative(&results.measurements, PARTITIONS, ONE_PARTITION));
    print!("{}", summary::relative(&results.measurements, TYPE, MAP_PUT));
    print!("{}", summary::sdks(&results.measurements));
    print!("{}", summary::baseline(&results.measurements));
    print!("{}", summary::production(&results.measurements));
    print!("{}", summary::floor(&results.probes, &results.measurements));
    if !arguments.no_file {
        page::write(&dir)?;
        chart::write(&file.with_extension("svg"), &results.measurements)?;
        println!("\nResults saved to {}; charts are in index.html in the same directory", file.display());
    }
    Ok(())
}

/// Starts a system with empty directories and runs the loads of a turn.
fn measure(
    arguments: &Arguments,
    binaries: &Binaries<'_>,
    turn: &Turn,
    system: System,
    round: u32,
    earlier: &[Measurement],
) -> anyhow::Result<Vec<Measurement>> {
    let set = turn.set;
    let loads = || turn.loads.iter().filter(|load| load.case.runs_on(system));
    let known = |case: &Case| {
        let same = same_on_etcd(earlier, case, round).filter(|_| system == System::Etcd)?;
        Some(Measurement { case: case.name.to_owned(), ..same.clone() })
    };
    if let Some(all) = loads().map(|load| known(load.case)).collect() {
        return Ok(all);
    }
    println!("round {round}: {system:?}, set {set:?}");
    let partitions = turn.loads.iter().find_map(|load| load.case.partitions).unwrap_or(arguments.partitions);
    let servers = Servers::start(binaries, system, &arguments.dir, partitions, turn)?;
    let mut measurements = Vec::new();
    for load in loads() {
        let case = load.case;
        if let Some(same) = known(case) {
            measurements.push(same);
            continue;
        }
        let running = case.disturbance.begin(binaries, &servers)?;
        let before = servers.store_writes_and_commands();
        let incomplete_polls = || servers.register.as_ref().map(|register| register.incomplete_polls());
        let incomplete_before = incomplete_polls();
        let mut result = match case.signal {
            Some(signal) => failover::measure(&servers, signal)?,
            None => counts::during(&arguments.dir, &servers.traces(), || {
                generate(load.command(binaries, &servers)?)
            })?,
        };
        drop(running);
        if incomplete_polls() != incomplete_before {
            println!("  warning: the backup was excluded during the next load, so its figures are too good");
        }
        if let Some([writes, commands]) = before.filter(|_| case.signal.is_none())
            && let Some([writes_now, commands_now]) = servers.store_writes_and_commands()
            && writes_now > writes
        {
            result["counts"]["storeWrites"] =
                (1_000.0 * (writes_now - writes) / (commands_now - commands)).into();
        }
        println!("  {:42} {}", case.name, summary::line(&result));
        let per_second = result.pointer("/operations/0/perSecond").and_then(Value::as_f64).unwrap_or(0.0);
        if set != Set::Bad && per_second < 0.9 * f64::from(case.rate) {
            println!("  warning: the system did not reach the rate, so its figures are not comparable");
        }
        let failed = result.pointer("/operations/0/failed").and_then(Value::as_u64).unwrap_or(0);
        let can_fail = set == Set::Bad || !system.is_synod();
        ensure!(failed == 0 || can_fail, "{failed} operations of \"{}\" failed: {result}", case.name);
        if set == Set::Compare || case.name != Case::FILL.name {
            measurements.push(Measurement { case: case.name.to_owned(), system, round, result });
        }
    }
    servers.stop()?;
    Ok(measurements)
}

/// The result of etcd for this load under another name, in this round.
fn same_on_etcd<'a>(earlier: &'a [Measurement], case: &Case, round: u32) -> Option<&'a Measurement> {
    let names = SAME_ON_ETCD.into_iter().find(|names| names.contains(&case.name))?;
    earlier
        .iter()
        .find(|one| one.system == System::Etcd && one.round == round && names.contains(&one.case.as_str()))
}

/// Runs a load generator and parses its output.
fn generate(mut command: Command) -> anyhow::Result<Value> {
    let output = command.stderr(Stdio::piped()).output()?;
    if !output.status.success() {
        bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
