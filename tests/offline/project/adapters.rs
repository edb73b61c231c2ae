//! The product uses no adapter for the API of a release.
//!
//! Adapters are deprecated, so Clippy rejects each use. These tests close the two ways around that: an adapter without the
//! attribute, and product code that turns the warning off.

use super::tidy::{assert_none, rust_files};

/// These use a deprecated function of rustls, which is no adapter.
const FOREIGN: [&str; 2] = [
    "src/paxos/src/rpc/security.rs: let provider = Arc::new(rustls::crypto::ring::default_provider());",
    "src/proto/src/crypto.rs: pub fn provider() -> CryptoProvider {",
];

/// Each line of code, with the attributes that precede it.
fn attributed_lines(text: &str) -> Vec<(String, &str)> {
    let (mut lines, mut attributes) = (Vec::new(), String::new());
    for line in text.lines().filter(|line| !line.is_empty() && !line.trim_start().starts_with("//")) {
        let is_open = !attributes.is_empty() && !attributes.ends_with(']');
        if is_open || ["#[", "#!["].iter().any(|start| line.trim_start().starts_with(start)) {
            attributes.push_str(line.trim());
        } else {
            lines.push((std::mem::take(&mut attributes), line));
        }
    }
    lines
}

/// The lines that can use deprecated items, except for re-exports and tests.
fn silenced(text: &str) -> Vec<&str> {
    let (mut found, mut is_in_tests) = (Vec::new(), false);
    for (attributes, line) in attributed_lines(text) {
        let is_test = attributes.contains("#[cfg(test)]");
        is_in_tests =
            (is_in_tests && line != "}") || (is_test && line.starts_with("mod ") && line.ends_with('{'));
        let lists = ["allow(", "expect("].into_iter().flat_map(|level| attributes.split(level).skip(1));
        let mut lints = lists.filter_map(|list| list.split(')').next()).flat_map(|list| list.split(','));
        let is_export = line.trim_start().starts_with("pub use ") && !attributes.contains("#![");
        if lints.any(|lint| ["deprecated", "warnings"].contains(&lint.trim()))
            && !(is_export || is_test || is_in_tests)
        {
            found.push(line);
        }
    }
    found
}

/// The public definitions without `#[deprecated]`. The members of a deprecated item need none.
fn undeprecated(text: &str) -> Vec<&str> {
    let (mut found, mut names, mut is_covered) = (Vec::new(), Vec::new(), false);
    for (attributes, line) in attributed_lines(text) {
        let is_marked = attributes.contains("#[deprecated");
        let mut words = line.split(|c: char| !c.is_alphanumeric());
        if line.starts_with("impl") {
            is_covered = is_marked || words.any(|word| names.contains(&word));
        } else if line.starts_with("pub ") {
            is_covered = is_marked;
            names.extend(words.nth(2).filter(|_| is_marked));
        }
        let code = line.trim_start();
        if code.starts_with("pub ") && !code.starts_with("pub use ") && !is_marked && !is_covered {
            found.push(line);
        }
    }
    found
}

/// The paths and texts of the Rust files of the product and its adapters.
fn sources() -> Vec<(String, String)> {
    let is_source = |path: &str| !path.split(['/', '.']).any(|part| part == "tests");
    rust_files().into_iter().filter(|(path, _)| is_source(path)).collect()
}

/// The path of the module that declares `mod released`, if the file is part of such a module.
fn parent_of_adapter(path: &str) -> Option<&str> {
    path.strip_suffix("/released.rs").or_else(|| Some(path.split_once("/released/")?.0))
}

#[test]
fn only_adapters_exports_and_tests_use_deprecated_items() {
    let mut found = Vec::new();
    for (path, text) in sources().iter().filter(|(path, _)| parent_of_adapter(path).is_none()) {
        found.extend(silenced(text).iter().map(|line| format!("{path}: {}", line.trim_start())));
    }
    found.retain(|line| !FOREIGN.contains(&line.as_str()));
    assert_none("product code that allows deprecated items: use the working types", &found);
}

#[test]
fn every_adapter_is_deprecated() {
    let (sources, mut found) = (sources(), Vec::new());
    for (path, text) in &sources {
        let Some(parent) = parent_of_adapter(path) else { continue };
        let parents = sources
            .iter()
            .filter(|(path, _)| matches!(path.strip_prefix(parent), Some("/lib.rs" | "/mod.rs" | ".rs")));
        let mut lines = parents.flat_map(|(_, text)| attributed_lines(text));
        if !lines
            .any(|(attributes, line)| line.ends_with("mod released;") && attributes.contains("#[deprecated"))
        {
            found.extend(undeprecated(text).iter().map(|line| format!("{path}: {line}")));
        }
    }
    assert_none("adapters that the product could use: deprecate them, or their `mod released`", &found);
}

#[test]
fn checks_find_both_ways_around_the_warning() {
    for (text, expected) in [
        ("#[expect(deprecated)]\npub use released::A;", 0),
        ("#[cfg(test)]\nmod tests {\n    #[allow(deprecated)]\n    fn a() {}\n}", 0),
        ("#[cfg(test)]\nmod tests {\n}\n#[allow(deprecated)]\nfn a() {}", 1),
        ("#![allow(deprecated)]\npub use released::A;", 1),
        ("#[expect(\n    unused,\n    deprecated\n)]\nfn a() {}", 1),
    ] {
        assert_eq!(silenced(text).len(), expected, "{text}");
    }
    let adapter = "#[deprecated]\npub struct A;\nimpl A {\n pub fn a() {}\n}\nimpl B {\n pub fn b() {}\n}\npub struct C;";
    assert_eq!(undeprecated(adapter), [" pub fn b() {}", "pub struct C;"]);
}
