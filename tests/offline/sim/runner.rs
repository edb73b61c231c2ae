//! Runs seeds in parallel and summarizes the results.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use synod_protocol::ProtocolKind;
use synod_testkit::Inputs;
use synod_testkit::sim::{Fault, Report, run_with};

use crate::number;

/// Stop after this many failed seeds, unless `SYNOD_SIM_FAILURES` sets another limit.
const FAILURES_MAX: u64 = 10;

/// The combined results of many runs.
#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) injected: BTreeMap<Fault, u64>,
    pub(crate) inputs: Inputs,
    /// How to repeat the seed N.
    replay: String,
    runs: u64,
    simulated: Duration,
    /// Total CPU time of all threads.
    spent: Duration,
    events: u64,
    entries: u64,
    pub(crate) answers: u64,
    membership_changes: u64,
    undecided: u64,
    pub(crate) failures: Vec<(u64, String)>,
}

impl Summary {
    fn add(&mut self, report: Report, inputs: Inputs, spent: Duration) {
        self.inputs.include(inputs);
        self.runs += 1;
        self.spent += spent;
        self.simulated += report.simulated;
        self.events += report.events;
        self.entries += report.entries;
        self.answers += report.answers;
        self.membership_changes += report.membership_changes;
        self.undecided += report.undecided;
        for (fault, times) in report.injected {
            *self.injected.entry(fault).or_default() += times;
        }
        if let Some(violation) = report.violation {
            self.failures.push((report.seed, violation.to_string()));
        }
    }

    /// Asserts that no run violated a guarantee.
    #[track_caller]
    pub(crate) fn assert_no_violation(&self) {
        let failures: Vec<_> = self
            .failures
            .iter()
            .map(|(seed, why)| {
                format!(
                    "seed {seed} (replay it with {}): {why}",
                    self.replay.replace("=N ", &format!("={seed} "))
                )
            })
            .collect();
        assert!(failures.is_empty(), "{} seeds failed:\n{}", failures.len(), failures.join("\n"));
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (hours, core_hours) =
            (self.simulated.as_secs_f64() / 3_600.0, self.spent.as_secs_f64() / 3_600.0);
        writeln!(
            f,
            "{} runs, {hours:.2} simulated hours in {core_hours:.4} core-hours: {:.0} simulated hours per core-hour",
            self.runs,
            hours / core_hours
        )?;
        writeln!(
            f,
            "{} events, {} entries, {} replies, {} membership changes, {} undecided",
            self.events, self.entries, self.answers, self.membership_changes, self.undecided
        )?;
        for (fault, times) in &self.injected {
            writeln!(f, "  {times:>9} {}", fault.as_str())?;
        }
        Ok(())
    }
}

/// Runs seeds on all cores.
pub(crate) fn run_all(
    protocol: ProtocolKind,
    seeds: impl IntoIterator<Item = u64, IntoIter: Send>,
) -> Summary {
    let replay = format!("`make sim SEED=N SYNOD_SIM_PROTOCOL={}`", format!("{protocol:?}").to_lowercase());
    run_each(&replay, seeds, |seed| run_with(protocol, seed, false))
}

/// Runs seeds on all cores with this function. `replay` tells how to repeat the seed N.
pub(crate) fn run_each(
    replay: &str,
    seeds: impl IntoIterator<Item = u64, IntoIter: Send>,
    run: impl Fn(u64) -> Report + Sync,
) -> Summary {
    let summary = Summary { replay: replay.to_owned(), ..Summary::default() };
    let (seeds, summary) = (Mutex::new(seeds.into_iter()), Mutex::new(summary));
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(seed) = take(&seeds, &summary) {
                    let begin = processor_time();
                    let (report, inputs) = Inputs::during(|| run_one(&run, seed));
                    summary.lock().unwrap().add(report, inputs, processor_time() - begin);
                }
            });
        }
    });
    summary.into_inner().unwrap()
}

/// CPU time used by this thread.
fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

fn take(seeds: &Mutex<impl Iterator<Item = u64>>, summary: &Mutex<Summary>) -> Option<u64> {
    if summary.lock().unwrap().failures.len() as u64 >= number("SYNOD_SIM_FAILURES").unwrap_or(FAILURES_MAX) {
        return None;
    }
    seeds.lock().unwrap().next()
}

/// Runs one seed. A panic of the product counts as a violation.
fn run_one(run: impl Fn(u64) -> Report, seed: u64) -> Report {
    catch_unwind(AssertUnwindSafe(|| run(seed))).unwrap_or_else(|_| panicked(seed))
}

fn panicked(seed: u64) -> Report {
    let what = "a panic occurred; see the message above".to_owned();
    let violation = Some(synod_testkit::sim::Violation { invariant: "no panic", what });
    Report { seed, violation, ..Report::default() }
}

/// Prints the event log of a run.
pub(crate) fn replay(report: Report) {
    println!("{}", report.trace.as_deref().unwrap_or_default());
    if let Some(violation) = report.violation {
        panic!("seed {}: {violation}", report.seed);
    }
}
