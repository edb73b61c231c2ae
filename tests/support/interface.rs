//! An interface of this build as sorted text, and its comparison with the releases in `compat/interfaces/`.
//!
//! The text has one line per item: `NAME: FACT FACT …`. Every item and fact of a release must still exist. A restriction,
//! such as `maximum=10` or `requires=name`, can be relaxed but not added. `exceptions.txt` of a release lists the accepted
//! differences.
//!
//! `.ci/compat record` sets `SYNOD_RECORD` and runs the same tests, which then describe a release and write the text.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::running::binary;

/// The items of an interface, and the facts about each. A fact has no spaces.
#[derive(Debug, Default)]
pub struct Interface(pub BTreeMap<String, BTreeSet<String>>);

/// Whether the tests describe a release instead of this build.
pub fn is_recording() -> bool {
    std::env::var_os("SYNOD_RECORD").is_some()
}

/// The `synod` program to describe.
pub fn program() -> PathBuf {
    if is_recording() { variable("SYNOD_RECORD_PROGRAM") } else { binary().to_owned() }
}

/// The root of the sources to describe.
pub fn sources() -> PathBuf {
    if is_recording() {
        variable("SYNOD_RECORD_SOURCES")
    } else {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
    }
}

fn variable(name: &str) -> PathBuf {
    std::env::var_os(name).unwrap_or_else(|| panic!("{name} is not set: use `.ci/compat record`")).into()
}

/// The directory of each release, oldest first.
pub fn releases() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/interfaces");
    lines(include_str!("../compat/releases.txt")).map(|name| root.join(name)).collect()
}

/// The lines of a list, without empty ones and comments.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The facts about a table. Each has the position of a column, so columns can only be appended.
pub fn columns<'a>(names: impl Iterator<Item = &'a str>) -> impl Iterator<Item = String> {
    names.zip(1..).map(|(name, position)| format!("{position:02}={}", name.replace(' ', "_")))
}

/// One line for each difference that `exceptions.txt` of a release does not accept, and for each unused exception.
pub fn unexpected(directory: &Path, name: &str, differences: &BTreeSet<String>) -> Vec<String> {
    let (release, prefix) = (directory.file_name().unwrap().display(), format!("{name}: "));
    let exceptions = std::fs::read_to_string(directory.join("exceptions.txt")).unwrap();
    let exceptions = exceptions.lines().filter_map(|line| line.strip_prefix(&prefix));
    let exceptions: BTreeSet<_> = exceptions.map(str::to_owned).collect();
    let new = differences.difference(&exceptions).map(|line| format!("since {release}: {prefix}{line}"));
    let unused = exceptions.difference(differences);
    new.chain(unused.map(|line| format!("delete this line of {release}/exceptions.txt: {prefix}{line}")))
        .collect()
}

impl Interface {
    /// Adds an item, or more facts about it.
    pub fn add(&mut self, item: impl Into<String>, facts: impl IntoIterator<Item = String>) {
        self.0.entry(item.into()).or_default().extend(facts);
    }

    /// Adds a series of metrics, such as `name{label="value"}`, with the names of its labels.
    pub fn add_series(&mut self, series: &str) {
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let labels = labels.split("\",").filter_map(|label| label.split_once('='));
        self.add(name, labels.map(|(label, _)| format!("label={label}")));
    }

    /// Reads the text that recording writes.
    pub fn parse(text: &str) -> Self {
        let mut interface = Self::default();
        for line in text.lines() {
            let (item, facts) = line.split_once(": ").unwrap_or((line, ""));
            interface.add(item, facts.split_whitespace().map(str::to_owned));
        }
        interface
    }

    fn text(&self) -> String {
        let line = |(item, facts): (&String, &BTreeSet<String>)| match Vec::from_iter(facts.iter().cloned()) {
            facts if facts.is_empty() => format!("{item}\n"),
            facts => format!("{item}: {}\n", facts.join(" ")),
        };
        self.0.iter().map(line).collect()
    }

    /// Compares the interface with the file `NAME.txt` of every release. When recording, writes that file.
    ///
    /// # Panics
    /// If a difference is not an exception, or an exception is not a difference.
    pub fn check(&self, name: &str) {
        assert!(!self.0.is_empty(), "{name}: nothing found");
        if is_recording() {
            return std::fs::write(variable("SYNOD_RECORD").join(format!("{name}.txt")), self.text())
                .unwrap();
        }
        self.compare(name).unwrap_or_else(|problems| panic!("{problems}"));
    }

    /// The comparison of [`Interface::check`], for an interface that takes time to appear.
    ///
    /// # Errors
    /// One line for each problem.
    pub fn compare(&self, name: &str) -> Result<(), String> {
        let mut problems = Vec::new();
        for directory in releases() {
            let differences = match std::fs::read_to_string(directory.join(format!("{name}.txt"))) {
                Ok(text) => self.differences(&Self::parse(&text)),
                Err(_) => ["not recorded".to_owned()].into(),
            };
            problems.extend(unexpected(&directory, name, &differences));
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(problems.join("\n") + "\nKeep what a release had, and mark it as deprecated.")
        }
    }

    /// The changes that break a user of `release`.
    pub fn differences(&self, release: &Self) -> BTreeSet<String> {
        let mut differences = BTreeSet::new();
        for (item, before) in &release.0 {
            let Some(now) = self.0.get(item) else {
                differences.insert(format!("`{item}` is gone"));
                continue;
            };
            for fact in before.difference(now).filter(|fact| !is_restriction(fact)) {
                differences.insert(format!("`{item}` has lost `{fact}`"));
            }
            for fact in now.difference(before).filter(|fact| is_restriction(fact)) {
                if !before.iter().any(|old| is_wider(fact, old)) {
                    differences.insert(format!("`{item}` has the new restriction `{fact}`"));
                }
            }
        }
        differences
    }
}

/// The keywords of JSON Schema that limit a number or a size.
pub const BOUNDS: [&str; 8] = [
    "minimum",
    "maximum",
    "minLength",
    "maxLength",
    "minItems",
    "maxItems",
    "minProperties",
    "maxProperties",
];

fn is_restriction(fact: &str) -> bool {
    fact.split_once('=').is_some_and(|(name, _)| name == "requires" || BOUNDS.contains(&name))
}

/// Whether both facts are the same kind of bound, and `new` allows everything that `old` allows.
fn is_wider(new: &str, old: &str) -> bool {
    fn bound(fact: &str) -> Option<(&str, f64)> {
        let (name, value) = fact.split_once('=')?;
        Some((name, value.parse().ok()?))
    }
    bound(new).zip(bound(old)).is_some_and(|((name, new), (other, old))| {
        name == other && if name.starts_with("min") { new <= old } else { new >= old }
    })
}
