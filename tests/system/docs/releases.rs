//! Runs the `console` blocks of the manual of the last release, unchanged. They are in `compat/interfaces/RELEASE/manual`.
//!
//! The short effort runs only its README, and the pages whose commands were edited since.

use std::collections::BTreeSet;
use std::path::Path;

use synod_tests::interface::{last_release, unexpected};
use synod_tests::manual::commands::{Terminal, commands};
use synod_tests::manual::pages::{self, Page, assert_none};

#[tokio::test]
async fn commands_print_what_the_pages_of_the_last_release_show() {
    let current = pages::all();
    let release = last_release();
    let mut problems = Vec::new();
    for file in release.join("manual").read_dir().unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        let page = Page::read(file.path().to_str().unwrap());
        let is_edited = !current.iter().any(|now| commands(now).starts_with(&commands(&page)));
        if synod_effort::is_full() || is_edited || name == "README.md" {
            problems.extend(unexpected(&name, &differences(&release, &page).await));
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
