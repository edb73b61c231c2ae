//! An interface of this build as sorted text, and its comparison with the last release in `compat/interfaces/`.
//!
//! The text has one line per item: `NAME: FACT FACT …`. Every item and fact of the release must still exist. A restriction,
//! such as `maximum=10` or `requires=name`, can be relaxed but not added. `compat/breaks.txt` lists the deliberate differences.
//!
//! `.ci/compat record` sets `SYNOD_RECORD` and runs the same tests, which then describe a release and write the text.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The items of an interface, and the facts about each. A fact has no spaces.
#[derive(Debug, Default)]
pub struct Interface(pub BTreeMap<String, BTreeSet<String>>);

/// Whether the tests describe a release instead of this build.
fn is_recording() -> bool {
    std::env::var_os("SYNOD_RECORD").is_some()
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

fn interfaces() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/interfaces")
}

/// The directory that describes the last release.
pub fn last_release() -> PathBuf {
    interfaces().join(include_str!("../compat/releases.txt").trim())
}

/// The directories with the sample manifests of all releases.
pub fn released_samples() -> Vec<PathBuf> {
    let entries = interfaces().read_dir().unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.is_dir()).map(|release| release.join("samples")).collect()
}

/// The lines of a list, without empty ones and comments.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// One line for each difference that `breaks.txt` does not list, and for each of its lines that is no difference.
pub fn unexpected(name: &str, differences: &BTreeSet<String>) -> Vec<String> {
    let breaks = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/breaks.txt");
    let breaks = std::fs::read_to_string(breaks).unwrap();
    let prefix = format!("{name}: ");
    let listed: BTreeSet<_> =
        lines(&breaks).filter_map(|line| line.strip_prefix(&prefix)).map(str::to_owned).collect();
    let mut problems = Vec::new();
    for line in differences.difference(&listed) {
        problems.push(format!("undo this break, or add it to tests/compat/breaks.txt: {prefix}{line}"));
    }
    for line in listed.difference(differences) {
        problems.push(format!("delete this line of tests/compat/breaks.txt: {prefix}{line}"));
    }
    problems
}

impl Interface {
    /// Adds an item, or more facts about it.
    pub fn add(&mut self, item: impl Into<String>, facts: impl IntoIterator<Item = String>) {
        self.0.entry(item.into()).or_default().extend(facts);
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

    /// Compares the interface with the file `NAME.txt` of the last release. When recording, writes that file.
    ///
    /// # Panics
    /// If the differences are not those in `breaks.txt`.
    pub fn check(&self, name: &str) {
        assert!(!self.0.is_empty(), "{name}: nothing found");
        let file = format!("{name}.txt");
        if is_recording() {
            return std::fs::write(variable("SYNOD_RECORD").join(file), self.text()).unwrap();
        }
        let release = Self::parse(&std::fs::read_to_string(last_release().join(file)).unwrap());
        let problems = unexpected(name, &self.differences(&release));
        assert!(problems.is_empty(), "{}", problems.join("\n"));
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
