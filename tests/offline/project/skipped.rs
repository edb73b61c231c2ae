//! No test is skipped without a report.

use super::dependencies::packages;
use super::files_below;
use super::tidy::{assert_none, rust_files};

fn has_tests(source: &str) -> bool {
    source.contains("#[test]") || source.contains("#[tokio::test")
}

fn has_doctests(source: &str) -> bool {
    let comments = source.lines().filter_map(|line| line.trim().strip_prefix("//")?.strip_prefix(['/', '!']));
    let mut languages = comments.filter_map(|line| line.trim().strip_prefix("```")).step_by(2);
    languages.any(|language| language != "text") || source.contains("doc = include_str!")
}

/// `test = false` and `doctest = false` save build time, but Cargo then skips such tests without a warning.
#[test]
fn no_library_skips_tests_that_it_has() {
    for library in packages().into_iter().flat_map(|package| package.targets).filter(|it| it.is_lib()) {
        let dir = library.src_path.parent().unwrap();
        for path in files_below(dir.as_ref()).iter().filter(|it| it.extension() == Some("rs".as_ref())) {
            let source = std::fs::read_to_string(path).unwrap();
            assert!(library.test || !has_tests(&source), "{path:?} has tests: remove `test = false`");
            assert!(
                library.doctest || !has_doctests(&source),
                "{path:?} has doctests: remove `doctest = false`"
            );
        }
    }
}

/// The reasons to ignore a test at every effort, each with the part of a name by which CI selects such tests.
const NEEDS: [(&str, &str); 5] = [
    ("needs ETCD", "real_etcd"),
    ("needs the last release", "_of_release_"),
    ("needs IPv6", "ipv6"),
    ("needs ETCD and the full effort", ""),
    ("needs the local cluster", ""),
];

#[test]
fn ci_selects_every_ignored_test() {
    let mut problems = Vec::new();
    for (path, text) in rust_files() {
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        for (number, line) in lines.iter().enumerate().filter(|(_, line)| line.starts_with("#[ignore")) {
            // The name of the function, or of the module that a macro puts it in.
            let names = lines[number.saturating_sub(2)..number + 2].concat();
            let fits = |(reason, part): &(&str, &str)| {
                line.ends_with(&format!("\"{reason}\"]")) && names.contains(part)
            };
            if !NEEDS.iter().any(fits) {
                problems.push(format!("{path}:{}: {line}", number + 1));
            }
        }
    }
    assert_none(&format!("give these tests one of the reasons and its name in {NEEDS:?}"), &problems);
}

/// The ways to end a test without a check.
const RETURNS: [&str; 4] = ["return;", "return }", "return println!", "return eprintln!"];

/// A test that lacks its tool must be ignored, and fail if it runs.
#[test]
fn no_test_starts_with_a_way_to_pass_without_running() {
    let mut problems = Vec::new();
    for (path, text) in rust_files() {
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        let is_test = |line: &str| line == "#[test]" || line.starts_with("#[tokio::test");
        for start in (0..lines.len()).filter(|number| is_test(lines[*number])) {
            let body = lines[start..].iter().filter(|line| !line.starts_with("#[")).skip(1);
            let mut first = body.take_while(|line| **line != "}").take(2);
            if first.any(|line| RETURNS.iter().any(|form| line.contains(form))) {
                problems.push(format!("{path}:{}", start + 1));
            }
        }
    }
    assert_none("tests that can return at once", &problems);
}
