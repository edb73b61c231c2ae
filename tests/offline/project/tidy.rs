//! Checks of the code layout.

use std::path::Path;

use super::{files_below, root};

pub(super) fn rust_files() -> Vec<(String, String)> {
    let below = |dir: &str| files_below(&root().join(dir));
    let files = below("src").into_iter().chain(below("tests"));
    files
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .map(|path| (relative(&path), std::fs::read_to_string(&path).unwrap()))
        .collect()
}

fn relative(path: &Path) -> String {
    path.strip_prefix(root()).unwrap().to_string_lossy().into_owned()
}

pub(super) fn assert_none(what: &str, problems: &[String]) {
    assert!(problems.is_empty(), "{what}:\n{}", problems.join("\n"));
}

#[test]
fn root_contains_only_expected_files() {
    let allowed = [
        "Cargo.toml",
        "Cargo.lock",
        "src",
        "crds",
        "charts",
        "config",
        "docs",
        "tests",
        "README.md",
        "LICENSE",
        "Makefile",
        "Dockerfile",
        "target",
    ];
    let unexpected: Vec<_> = std::fs::read_dir(root())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
        .filter(|name| !name.starts_with('.') && !allowed.contains(&name.as_str()))
        .collect();
    assert_none("unexpected files in the root directory", &unexpected);
}

#[test]
fn file_names_are_meaningful() {
    let vague = ["util", "utils", "helper", "helpers", "common", "misc", "manager"];
    let bad: Vec<_> = rust_files()
        .into_iter()
        .map(|(path, _)| path)
        .filter(|path| path.split(['/', '.']).any(|part| vague.contains(&part)))
        .collect();
    assert_none("meaningless file names", &bad);
}

#[test]
fn no_leftover_markers() {
    // Split in two, so that this file does not match.
    let markers = [
        ["TO", "DO"],
        ["FIX", "ME"],
        ["XX", "X"],
        ["todo", "!("],
        ["unimplemented", "!("],
        ["dbg", "!("],
        ["allow(dead", "_code)"],
        ["assert!(t", "rue)"],
    ]
    .map(|halves| halves.concat());
    let mut found = Vec::new();
    for (path, text) in rust_files() {
        for (number, line) in text.lines().enumerate() {
            if markers.iter().any(|marker| line.contains(marker)) {
                found.push(format!("{path}:{}: {}", number + 1, line.trim()));
            }
        }
    }
    assert_none("leftover markers", &found);
}

#[test]
fn only_the_linker_symbols_of_the_program_are_unsafe() {
    let files = rust_files().into_iter().filter(|(_, text)| text.contains(concat!("unsafe", "_code")));
    assert_eq!(files.map(|(path, _)| path).collect::<Vec<_>>(), ["src/synod/src/main.rs"]);
}

#[test]
fn quick_profile_inherits_no_optimization() {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let table = |name: &str| manifest.split_once(name).unwrap().1.split("\n\n").next().unwrap().trim();
    assert_eq!(table("[profile.release.package]").replace("\"s\"", "0"), table("[profile.quick.package]"));
}

#[test]
fn every_module_has_documentation() {
    let undocumented: Vec<_> = rust_files()
        .into_iter()
        .filter(|(_, text)| !text.starts_with("//!") && !text.starts_with("#![doc"))
        .map(|(path, _)| path)
        .collect();
    assert_none("modules without documentation", &undocumented);
}

#[test]
fn no_developer_paths_in_files() {
    let homes =
        [["/wo", "rk/"], ["/ro", "ot/"], ["/ho", "me/"], ["/Us", "ers/"]].map(|halves| halves.concat());
    let mut found = Vec::new();
    for path in files_below(root()) {
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        let name = relative(&path);
        if name == "Cargo.lock" || name.starts_with("target/") {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            if homes.iter().any(|home| line.contains(home)) {
                found.push(format!("{name}:{}: {}", number + 1, line.trim()));
            }
        }
    }
    assert_none("paths of a developer's machine", &found);
}

/// The files that contain a text, except those below the given paths.
fn files_with(text: &str, except: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for (path, content) in rust_files() {
        let is_exempt =
            path.ends_with("project/tidy.rs") || except.iter().any(|allowed| path.starts_with(allowed));
        if content.contains(text) && !is_exempt {
            found.push(path);
        }
    }
    found
}

#[test]
fn only_the_state_machine_knows_the_behavior_of_levels_that_are_not_served() {
    let state_machine = ["src/types/src/feature.rs", "src/primitives/", "src/replica/src/machine/"];
    assert_none("no client meets these levels", &files_with("replays_before", &state_machine));
}

#[test]
fn only_the_crates_that_users_import_hide_items() {
    assert_none(
        "make the items private or plain",
        &files_with("doc(hidden)", &["src/client/", "src/paxos/"]),
    );
}

#[test]
fn no_item_is_kept_only_for_old_programs() {
    assert_none("delete the items, and give the step in the changelog", &files_with("#[deprecated", &[]));
}
