//! `cargo xtask`: development tasks. Each task has its own module.
//!
//! A task that generates files has the option `--check`, which only fails if the files are outdated. A unit test does the
//! same, so that `cargo test` detects outdated files.

mod client_policy;
mod crds;
mod difference;
mod mutants;
mod primitive_policy;
mod reference;

use clap::{Parser, Subcommand};

/// Development tasks of Synod.
#[derive(Parser)]
#[command(name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Generate the custom resource definitions in crds/.
    Crds(crds::Arguments),
    /// Generate the pages in docs/reference.
    Reference(reference::Arguments),
    /// Insert known bugs into a copy of the repository and check that the tests find them.
    Mutants(mutants::Arguments),
}

fn main() -> anyhow::Result<()> {
    match Arguments::parse().task {
        Task::Crds(arguments) => crds::run(&arguments),
        Task::Reference(arguments) => reference::run(&arguments),
        Task::Mutants(arguments) => mutants::run(&arguments),
    }
}
