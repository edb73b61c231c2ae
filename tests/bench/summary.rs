//! Summarizes the measurements: medians, ratios, and ranges over all rounds.

use std::fmt::Write as _;

use serde_json::Value;

use crate::cases::{Case, PARTITIONS, PUTS_OF_1, PUTS_OF_8, PUTS_OF_64, RUST_PUT, TYPE};
use crate::counts::{COUNTS, MOST_SYNCS};
use crate::failover::WAITS;
use crate::probe::Probe;
use crate::servers::System;
use crate::{FIGURES, Measurement};

/// The minimum, median and maximum over all rounds.
#[derive(Clone, Copy)]
pub(crate) struct Spread {
    pub(crate) minimum: f64,
    pub(crate) median: f64,
    pub(crate) maximum: f64,
}

impl Spread {
    pub(crate) fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let (minimum, maximum) = (*values.first()?, *values.last()?);
        Some(Self { minimum, median: values[values.len() / 2], maximum })
    }
}

/// A one-line summary of a measurement.
pub(crate) fn line(result: &Value) -> String {
    let mut line = String::new();
    for (name, pointer) in FIGURES.into_iter().chain(WAITS) {
        if let Some(value) = result.pointer(pointer).and_then(Value::as_f64) {
            let _ = write!(line, "{value:12.1} {name}");
        }
    }
    if let Some(syncs) = result.get("syncsPerSecond") {
        let _ = write!(line, "  {syncs} syncs/s");
    }
    match result.pointer("/operations/0/failed").and_then(Value::as_u64) {
        Some(failed) if failed > 0 => line + &format!(", {failed} failed"),
        _ => line,
    }
}

/// The names of the measured loads, in order.
fn cases(measurements: &[Measurement]) -> Vec<&str> {
    let mut cases: Vec<&str> = Vec::new();
    for measurement in measurements {
        if !cases.contains(&measurement.case.as_str()) {
            cases.push(&measurement.case);
        }
    }
    cases
}

/// A figure of a load on one system, for each round.
fn figures(
    measurements: &[Measurement],
    case: &str,
    system: System,
    figure: impl Fn(&Value) -> Option<f64>,
) -> Vec<f64> {
    let measured = measurements.iter().filter(|one| one.case == case && one.system == system);
    measured.filter_map(|one| figure(&one.result)).collect()
}

/// The ratio of the medians, so that it agrees with them, and the range of the ratios of single rounds.
fn ratios(dividends: &[f64], divisors: &[f64]) -> Option<Spread> {
    let median = Spread::of(dividends.to_vec())?.median / Spread::of(divisors.to_vec())?.median;
    let rounds = dividends.iter().zip(divisors).map(|(dividend, divisor)| dividend / divisor);
    Some(Spread { median, ..Spread::of(rounds.collect())? })
}

/// The rate of Synod relative to that of another system.
pub(crate) fn rate_ratio(measurements: &[Measurement], case: &str, other: System) -> Option<f64> {
    let [(_, per_second), ..] = FIGURES;
    let of = |system| figures(measurements, case, system, |result| result.pointer(per_second)?.as_f64());
    Some(ratios(&of(System::Synod), &of(other))?.median)
}

/// All figures that are read from a result as they are.
fn all_figures() -> impl Iterator<Item = (&'static str, &'static str)> {
    FIGURES.into_iter().chain(COUNTS).chain([MOST_SYNCS]).chain(WAITS)
}

fn shown(spread: Option<Spread>, digits: usize) -> String {
    match spread {
        Some(Spread { minimum, median, maximum }) => {
            format!("{median:.digits$} ({minimum:.digits$}-{maximum:.digits$})")
        }
        None => "-".to_owned(),
    }
}

/// Tables that compare two systems each. The first also has the loads that ran only on Synod, except the types.
pub(crate) fn comparisons(measurements: &[Measurement]) -> String {
    let ran = |case: &str, system| measurements.iter().any(|one| one.case == case && one.system == system);
    let mut tables = String::new();
    for (systems, [first, second]) in [
        ([System::Synod, System::Etcd], ["Synod (minimum-maximum)", "etcd (minimum-maximum)"]),
        ([System::Synod, System::Constant], ["Synod", "floor of the etcd API"]),
        ([System::Synod, System::Nats], ["Synod", "NATS, sync always"]),
        ([System::Synod, System::NatsNoSync], ["Synod", "NATS, no sync"]),
        ([System::Log, System::Synod], ["Log, 2 replicas", "Raft, 3 replicas"]),
    ] {
        let mut cases = cases(measurements);
        if systems.contains(&System::Etcd) {
            cases.retain(|case| {
                !case.starts_with(TYPE) && !case.starts_with(PARTITIONS) && *case != Case::FLOOR.name
            });
            cases.retain(|case| !ran(case, System::Nats) && !ran(case, System::Log));
        } else {
            cases.retain(|case| systems.iter().all(|&system| ran(case, system)));
        }
        if !cases.is_empty() {
            let ratio = "ratio (minimum-maximum)";
            let _ = writeln!(tables, "\n{:42}{:18}{first:>26}{second:>26}{ratio:>26}", "load", "figure");
        }
        for case in cases {
            for (name, pointer) in all_figures() {
                row(&mut tables, measurements, systems, case, name, |result| {
                    result.pointer(pointer)?.as_f64()
                });
            }
            row(&mut tables, measurements, systems, case, "client CPU µs", |result| {
                result.get("clientCpuUsPerOperation")?.as_f64()
            });
            row(&mut tables, measurements, systems, case, "events/s", events_per_second);
            row(&mut tables, measurements, systems, case, "resident MiB", resident_mebi);
            if case.ends_with("sessions") || case.ends_with("leases") {
                row(&mut tables, measurements, systems, case, "% of a core", busiest_percent);
            }
        }
    }
    tables
}

/// The least time that a put needs on this host, and the time that one client of Synod measures in the same round.
pub(crate) fn floor(probes: &[Probe], measurements: &[Measurement]) -> String {
    let floors: Vec<_> = probes.iter().map(Probe::floor_us).collect();
    let [_, (_, p50), ..] = FIGURES;
    let puts = figures(measurements, Case::FLOOR.name, System::Synod, |result| result.pointer(p50)?.as_f64());
    let ratio = shown(ratios(&puts, &floors), 2);
    let [floor, put] = [floors, puts].map(|figures| shown(Spread::of(figures), 0));
    format!("\ntwo hops and one sync: {floor} µs; median put of one client: {put} µs; ratio: {ratio}\n")
}

/// Adds a row, unless the figure is 0 on both systems.
fn row(
    table: &mut String,
    measurements: &[Measurement],
    systems: [System; 2],
    case: &str,
    name: &str,
    figure: impl Fn(&Value) -> Option<f64>,
) {
    let [first, second] = systems.map(|system| figures(measurements, case, system, &figure));
    if first.iter().chain(&second).all(|figure| *figure == 0.0) {
        return;
    }
    let ratio = shown(ratios(&first, &second), 2);
    let (first, second) = (shown(Spread::of(first), 0), shown(Spread::of(second), 0));
    let _ = writeln!(table, "{case:42}{name:18}{first:>26}{second:>26}{ratio:>26}");
}

/// A table of Synod relative to the baseline, with the ratio of each round.
pub(crate) fn baseline(measurements: &[Measurement]) -> String {
    let mut table = String::new();
    for case in cases(measurements) {
        for (name, pointer) in all_figures() {
            let [synod, baseline] = [System::Synod, System::Baseline].map(|system| {
                figures(measurements, case, system, |result| result.pointer(pointer)?.as_f64())
            });
            if baseline.iter().all(|figure| *figure == 0.0) {
                continue;
            }
            if table.is_empty() {
                let titles = format!("{:>12}{:>12}{:>20}  each round", "Synod", "baseline", "ratio");
                let _ = writeln!(table, "\n{:42}{:18}{titles}", "load", "figure");
            }
            let _ = write!(table, "{case:42}{name:18}");
            for Spread { median, .. } in [&synod, &baseline].into_iter().cloned().filter_map(Spread::of) {
                let _ = write!(table, "{median:12.1}");
            }
            let _ = write!(table, "{:>20} ", shown(ratios(&synod, &baseline), 2));
            for (synod, baseline) in synod.iter().zip(&baseline) {
                let _ = write!(table, " {:.2}", synod / baseline);
            }
            table.push('\n');
        }
    }
    table
}

/// A table of the loads of Synod whose names have a prefix. Their rates are also relative to that of the load `first`.
pub(crate) fn relative(measurements: &[Measurement], prefix: &str, first: &str) -> String {
    let mut table = String::new();
    let of = |case: &str, pointer: &str| {
        figures(measurements, case, System::Synod, |result| result.pointer(pointer)?.as_f64())
    };
    let [rate @ (_, per_second), _, p99, cpu] = FIGURES;
    let columns = || [rate, p99, cpu].into_iter().chain(COUNTS);
    for case in cases(measurements).into_iter().filter(|case| case.starts_with(prefix)) {
        if table.is_empty() {
            let titles: String = columns().map(|(title, _)| format!("{title:>22}")).collect();
            let _ = writeln!(table, "\n{:42}{:>22}{titles}", "load", "relative rate");
        }
        let relative = shown(ratios(&of(case, per_second), &of(first, per_second)), 2);
        let cells = columns().map(|(_, pointer)| format!("{:>22}", shown(Spread::of(of(case, pointer)), 0)));
        let _ = writeln!(table, "{case:42}{relative:>22}{}", cells.collect::<String>());
    }
    table
}

/// The main ratios of the set for production, for Synod and the baseline.
pub(crate) fn production(measurements: &[Measurement]) -> String {
    let [(_, rate), (_, p50), ..] = FIGURES;
    let mut table = String::new();
    let mut add = |case: &str, pointer: &str, name: &str, other_case: &str, other_system: Option<System>| {
        let of =
            |case, system| figures(measurements, case, system, |result| result.pointer(pointer)?.as_f64());
        let [synod, baseline] = [System::Synod, System::Baseline]
            .map(|system| ratios(&of(case, system), &of(other_case, other_system.unwrap_or(system))));
        if synod.is_some() {
            let _ = writeln!(table, "{case:42}{name:44}{:>20}{:>20}", shown(synod, 2), shown(baseline, 2));
        }
    };
    for case in PUTS_OF_64 {
        add(case, rate, "rate relative to etcd", case, Some(System::Etcd));
    }
    for (case, lone) in PUTS_OF_8.into_iter().zip(PUTS_OF_1) {
        add(case, p50, "p50 relative to 1 client", lone, None);
    }
    add(PUTS_OF_8[0], p50, "p50 relative to 1 client of 1 partition", PUTS_OF_1[1], None);
    if table.is_empty() {
        return table;
    }
    format!("\n{:42}{:44}{:>20}{:>20}\n{table}", "load", "figure", "Synod", "baseline")
}

/// The puts of each SDK, relative to those of Rust in the same round.
pub(crate) fn sdks(measurements: &[Measurement]) -> String {
    let [(_, per_second), ..] = FIGURES;
    let of = |case| figures(measurements, case, System::Synod, |result| result.pointer(per_second)?.as_f64());
    let mut table = String::new();
    for case in cases(measurements).into_iter().filter(|case| case.starts_with("sdk: ") && *case != RUST_PUT)
    {
        let _ = write!(table, "\n{case:42}relative to Rust: {}", shown(ratios(&of(case), &of(RUST_PUT)), 2));
    }
    if table.is_empty() { table } else { table + "\n" }
}

/// The number of events that all watchers received per second.
fn events_per_second(result: &Value) -> Option<f64> {
    Some(result.pointer("/events")?.as_f64()? / result.pointer("/seconds")?.as_f64()?)
}

/// The CPU usage of the busiest member, in percent of one core.
fn busiest_percent(result: &Value) -> Option<f64> {
    let servers = result.pointer("/servers")?.as_array()?.iter();
    let busiest =
        servers.filter_map(|server| server.pointer("/cpuSeconds")?.as_f64()).max_by(f64::total_cmp)?;
    Some(100.0 * busiest / result.pointer("/seconds")?.as_f64()?)
}

/// The memory usage of the largest member, in MiB.
fn resident_mebi(result: &Value) -> Option<f64> {
    let servers = result.pointer("/servers")?.as_array()?.iter();
    let bytes = servers.filter_map(|server| server.pointer("/residentBytes")?.as_f64());
    bytes.max_by(f64::total_cmp).map(|bytes| bytes / 1_048_576.0)
}
