//! `cargo xtask mutants`: mutation testing. Inserts known bugs into a copy of the repository, one at a time, and checks that
//! the tests find them.
//!
//! A mutant is a patch in `tests/mutants`. Its first line explains the bug. Its second line names the test suite that must
//! find it: one of `SUITES`. A mutant that survives shows a gap in the tests.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Mutants to test: names of files in tests/mutants without `.patch` [default: all]
    names: Vec<String>,

    /// Number of seeds that the simulator runs for each mutant
    #[arg(long, default_value_t = 2_000)]
    seeds: u64,
}

/// A known bug.
struct Mutant {
    name: String,
    patch: PathBuf,
    /// The test suite that must find the bug: its name, and the arguments of `cargo test` that select it.
    suite: (&'static str, &'static [&'static str]),
}

const SUITES: [(&str, &[&str]); 3] = [
    ("linearizability", &["--package", "synod-testkit", "--test", "linearizability"]),
    ("sim", &["--package", "synod-testkit", "--test", "sim"]),
    ("protocol", &["--package", "synod-protocol", "--lib"]),
];

/// The result of the tests for a mutant.
enum Outcome {
    /// The simulator found the bug with this seed.
    CaughtAtSeed(u64),
    /// This test found the bug.
    CaughtBy(String),
    Survived,
}

/// Tests the mutants. Fails at the end if one has survived or could not be tested.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let mutants = mutants(&arguments.names)?;
    let scratch = Scratch::new()?;
    let mut survivors = Vec::new();
    print_line(format_args!(
        "{:<40} {:<12} {:>9}  seeds until caught, or test",
        "mutant", "tests", "seconds"
    ))?;
    for mutant in &mutants {
        let begin = Instant::now();
        let (is_caught, shown) = match scratch.test(mutant, arguments.seeds) {
            Ok(Outcome::CaughtAtSeed(seed)) => (true, (seed + 1).to_string()),
            Ok(Outcome::CaughtBy(test)) => (true, test),
            Ok(Outcome::Survived) => (false, "SURVIVED".to_owned()),
            Err(error) => (false, format!("ERROR: {error:#}")),
        };
        if !is_caught {
            survivors.push(mutant.name.as_str());
        }
        let took: Duration = begin.elapsed();
        print_line(format_args!(
            "{:<40} {:<12} {:>9.0}  {shown}",
            mutant.name,
            mutant.suite.0,
            took.as_secs_f64()
        ))?;
    }
    print_line(format_args!("{} of {} caught", mutants.len() - survivors.len(), mutants.len()))?;
    ensure!(survivors.is_empty(), "not caught, or not tested: {}", survivors.join(", "));
    Ok(())
}

fn print_line(line: std::fmt::Arguments<'_>) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

fn mutants(names: &[String]) -> anyhow::Result<Vec<Mutant>> {
    let dir = root().join("tests/mutants");
    let mut mutants = Vec::new();
    for file in fs::read_dir(&dir)? {
        let patch = file?.path();
        let Some(name) = patch.file_name().and_then(|name| name.to_str()?.strip_suffix(".patch")) else {
            continue;
        };
        let text = fs::read_to_string(&patch)?;
        let suite = text.lines().find_map(|line| line.strip_prefix("Caught by: "));
        let suite = SUITES.into_iter().find(|(known, _)| Some(*known) == suite);
        let suite = suite.with_context(|| {
            format!("{name}.patch needs \"Caught by:\" with sim, protocol or linearizability")
        })?;
        mutants.push(Mutant { name: name.to_owned(), patch: patch.clone(), suite });
    }
    let known: BTreeSet<_> = mutants.iter().map(|mutant| mutant.name.clone()).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(*name)) {
        bail!("mutant \"{unknown}\" not found in tests/mutants");
    }
    mutants.retain(|mutant| names.is_empty() || names.contains(&mutant.name));
    mutants.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(mutants)
}

/// A copy of the repository and its target directory.
struct Scratch {
    tree: PathBuf,
    target: PathBuf,
}

impl Scratch {
    /// Copies all tracked files with their content in the working tree.
    fn new() -> anyhow::Result<Self> {
        let base = root().canonicalize()?.join("target/mutants");
        let scratch = Self { tree: base.join("tree"), target: base.join("target") };
        fs::create_dir_all(&scratch.tree)?;
        let listed = checked(Command::new("git").args(["ls-files", "-z"]).current_dir(root()))?;
        for name in String::from_utf8(listed.stdout)?.split('\0').filter(|name| !name.is_empty()) {
            scratch.copy(name)?;
        }
        // `git apply` needs a repository here: otherwise it would use the outer one.
        checked(Command::new("git").args(["init", "--quiet"]).current_dir(&scratch.tree))?;
        Ok(scratch)
    }

    /// Updates a file. Does not touch unchanged files, so that cargo does not rebuild them.
    fn copy(&self, name: &str) -> anyhow::Result<()> {
        let (from, to) = (root().join(name), self.tree.join(name));
        let Ok(content) = fs::read(&from) else { return Ok(()) };
        if fs::read(&to).is_ok_and(|old| old == content) {
            return Ok(());
        }
        if let Some(parent) = to.parent() {
            fs::create_dir_all(parent)?;
        }
        fs::write(&to, content).with_context(|| format!("cannot write {}", to.display()))
    }

    /// Applies the patch, runs the tests and reverts the patch.
    fn test(&self, mutant: &Mutant, seeds: u64) -> anyhow::Result<Outcome> {
        let patch = mutant.patch.canonicalize()?;
        let apply = |how: &[&str]| {
            checked(Command::new("git").args(["apply", "-p0"]).args(how).arg(&patch).current_dir(&self.tree))
        };
        apply(&[])?;
        let outcome = self.run_tests(mutant, seeds);
        // Do not copy the original file again: it might have changed in the working tree.
        apply(&["--reverse"])?;
        outcome
    }

    /// Runs the tests of the suite at full effort, until one fails.
    fn run_tests(&self, mutant: &Mutant, seeds: u64) -> anyhow::Result<Outcome> {
        let mut build = Command::new("cargo");
        build.args(["test", "--profile=full", "--no-run", "--color=never"]).args(mutant.suite.1);
        build.current_dir(&self.tree).env("CARGO_TARGET_DIR", &self.target).env("CARGO_INCREMENTAL", "1");
        let built = String::from_utf8(checked(&mut build).context("does not compile")?.stderr)?;
        let program = built.lines().find_map(executable).context("Cargo names no test program")?;
        let listed = String::from_utf8(checked(Command::new(program).arg("--list"))?.stdout)?;
        let mut tests: Vec<_> = listed.lines().filter_map(|line| line.strip_suffix(": test")).collect();
        // The random searches find most bugs. The models take long, and share little code with the product.
        tests.sort_by_key(|test| (!test.contains("random_faults"), test.contains("_model::")));
        for test in tests {
            let mut run = Command::new(program);
            run.args(["--exact", test]).current_dir(&self.tree).stdin(Stdio::null());
            run.env("SYNOD_TEST_EFFORT", "full").env("SYNOD_SIM_SEEDS", seeds.to_string());
            // Other tests expect a number of failed seeds. With this limit, they would fail without a mutant.
            if test.contains("random_faults") {
                run.env("SYNOD_SIM_FAILURES", "1");
            }
            let tested = run.output()?;
            if !tested.status.success() {
                let seed = String::from_utf8_lossy(&tested.stdout).lines().filter_map(failed_seed).min();
                return Ok(seed.map_or_else(|| Outcome::CaughtBy(test.to_owned()), Outcome::CaughtAtSeed));
            }
        }
        Ok(Outcome::Survived)
    }
}

/// Parses the simulator's output: "seed 7 (replay it with …".
fn failed_seed(line: &str) -> Option<u64> {
    let (_, rest) = line.split_once("seed ")?;
    let (seed, _) = rest.split_once(" (replay it with")?;
    seed.parse().ok()
}

/// Parses Cargo's output: "  Executable SOURCE (PROGRAM)".
fn executable(line: &str) -> Option<&str> {
    line.trim().strip_prefix("Executable ")?.split_once(" (")?.1.strip_suffix(')')
}

fn checked(command: &mut Command) -> anyhow::Result<Output> {
    let output = command.output().with_context(|| format!("cannot run {:?}", command.get_program()))?;
    if !output.status.success() {
        bail!("{command:?} failed:\n{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_names_a_suite() {
        let mutants = mutants(&[]).unwrap();
        assert!(SUITES.iter().all(|suite| mutants.iter().any(|mutant| mutant.suite == *suite)));
    }

    #[test]
    fn parses_output_of_simulator_and_cargo() {
        assert_eq!(failed_seed("seed 17 (replay it with `make sim SEED=17`): election safety"), Some(17));
        assert_eq!(failed_seed("seed 17 is fine"), None);
        assert_eq!(executable("  Executable unittests src/lib.rs (/a (b)/sim-1f)"), Some("/a (b)/sim-1f"));
        assert_eq!(executable("   Compiling synod-types v0.1.2 (/a/src/types)"), None);
    }
}
