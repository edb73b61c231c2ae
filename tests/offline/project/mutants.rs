//! The mutants in `tests/mutants`: known bugs as patches for `make mutants`. This test only checks that each patch
//! still applies.

use std::fs;

use super::root;

/// A smaller number would not cover the known classes of bugs.
const MUTANTS_MIN: usize = 30;

/// Whether a hunk has the lengths that its header states, and the source has its original lines.
fn applies(hunk: &str, source: &str) -> bool {
    let without =
        |sign: char| hunk.trim_end_matches('\n').lines().skip(1).filter(move |line| !line.starts_with(sign));
    let lengths = hunk
        .split(' ')
        .take(2)
        .map(|range| range.split_once(',').map_or(1, |(_, length)| length.parse::<usize>().unwrap()));
    let original: Vec<_> = without('+').map(|line| line.get(1..).unwrap_or_default()).collect();
    lengths.eq([original.len(), without('-').count()])
        && source.contains(&format!("\n{}\n", original.join("\n")))
}

#[test]
fn every_mutant_has_a_reason_and_applies() {
    let mut problems = Vec::new();
    let dir = root().join("tests/mutants");
    let mut patches: Vec<_> = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path()).collect();
    patches.retain(|path| path.extension().is_some_and(|extension| extension == "patch"));
    assert!(patches.len() >= MUTANTS_MIN, "there are {} mutants", patches.len());
    for patch in patches {
        let text = fs::read_to_string(&patch).unwrap();
        let mut lines = text.lines();
        let why = lines.next().unwrap_or_default();
        let by = lines.next().unwrap_or_default();
        if !why.ends_with('.') || !by.starts_with("Caught by: ") {
            problems.push(format!("{}: start with the reason, then \"Caught by: …\"", patch.display()));
        }
        assert!(text.contains("\n--- ") && text.contains("\n@@ -"), "{} changes nothing", patch.display());
        for changes in text.split("\n--- ").skip(1) {
            let file = changes.split_whitespace().next().unwrap();
            let source = format!("\n{}", fs::read_to_string(root().join(file)).unwrap_or_default());
            if !changes.split("\n@@ -").skip(1).all(|hunk| applies(hunk, &source)) {
                problems.push(format!("{}: does not apply to {file}", patch.display()));
            }
        }
    }
    assert!(problems.is_empty(), "update these patches:\n{}", problems.join("\n"));
}
