//! An operator for PostgreSQL also has the short name `pg`, so a command with it can delete a database.

use super::tidy::assert_none;
use super::{files_below, root};

#[test]
fn manual_and_samples_do_not_use_the_short_name_pg() {
    let files =
        ["docs", "config", "charts/synod/templates"].map(|dir| files_below(&root().join(dir))).concat();
    let mut found = Vec::new();
    for path in files.into_iter().chain(["README.md", "charts/synod/values.yaml"].map(|it| root().join(it))) {
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        let has_name = |line: &&str| line.split(|it: char| !it.is_alphanumeric()).any(|word| word == "pg");
        found.extend(text.lines().filter(has_name).map(|line| format!("{}: {line}", path.display())));
    }
    assert_none("write `pgroup` or `partitiongroup` instead of `pg`", &found);
}
