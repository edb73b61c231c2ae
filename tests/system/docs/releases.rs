//! Runs the `console` blocks of the manuals of the releases, unchanged. They are in `compat/interfaces/RELEASE/manual`.
//!
//! The short effort runs only the README of the last release, and those of its pages whose commands were edited since.

use std::collections::BTreeSet;
use std::path::Path;

use synod_tests::interface::{releases, unexpected};
use synod_tests::manual::commands::{Terminal, commands};
use synod_tests::manual::pages::{self, Page, assert_none};

#[tokio::test]
async fn commands_print_what_the_pages_of_the_releases_show() {
    let (current, mut problems) = (pages::all(), Vec::new());
    for release in releases().iter().rev().take(synod_effort::by_effort(1, usize::MAX)) {
        for file in release.join("manual").read_dir().unwrap().map(Result::unwrap) {
            let (name, page) =
                (file.file_name().into_string().unwrap(), Page::read(file.path().to_str().unwrap()));
            let is_edited = !current.iter().any(|now| commands(now).starts_with(&commands(&page)));
            if synod_effort::is_full() || is_edited || name == "README.md" {
                problems.extend(unexpected(release, &name, &differences(release, &page).await));
            }
        }
    }
    assert_none(&problems);
}

async fn differences(release: &Path, page: &Page) -> BTreeSet<String> {
    let (terminal, mut differences) = (Terminal::of_release(release).await, BTreeSet::new());
    for (command, shown) in commands(page) {
        if let Err(problem) = terminal.run(command, &shown).await {
            eprintln!("{}: `{command}`: {problem}", page.name);
            differences.insert(format!("`{command}` has another result"));
        }
    }
    differences
}
