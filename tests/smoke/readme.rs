//! The steps of the README.

use synod_tests::manual::commands::run_commands;
use synod_tests::manual::pages::Page;

#[tokio::test]
async fn commands_print_what_the_readme_shows() {
    let ran = run_commands([Page::read("README.md")]).await;
    assert!(ran > 5, "only {ran} commands were found");
}
