//! The commands of the manual. The target `smoke` runs those of the README.

use synod_tests::manual::commands::{commands, run_commands};
use synod_tests::manual::pages::{self, Page, assert_none};
use synod_tests::running::binary;
use tokio::process::Command;

#[tokio::test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
async fn commands_print_what_the_pages_show() {
    let ran = run_commands(pages::all()).await;
    assert!(ran > 80, "only {ran} commands were found");
}

/// With `--help` at its end, a command only checks the arguments before.
#[tokio::test]
async fn commands_that_do_not_run_here_have_valid_arguments() {
    let mut problems = Vec::new();
    for page in pages::all() {
        for line in page.blocks("sh").flat_map(str::lines).filter(|line| line.starts_with("synod ")) {
            let words =
                line.split_whitespace().take_while(|word| !["--", "|", ">", "#", "\\", "&"].contains(word));
            let output = Command::new(binary()).args(words.skip(1)).arg("--help").output().await.unwrap();
            if !output.status.success() {
                problems.push(format!(
                    "{}: `{line}`: {}",
                    page.name,
                    String::from_utf8_lossy(&output.stderr)
                ));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn every_type_has_an_example() {
    let page = Page::read("docs/primitives.md");
    let commands = commands(&page);
    for kind in synod_types::PrimitiveKind::ALL {
        assert!(page.anchors.contains(&kind.to_string()), "{kind} has no section");
        let start = format!("synod {kind} ");
        assert!(commands.iter().any(|(command, _)| command.starts_with(&start)), "{kind} has no example");
    }
}
