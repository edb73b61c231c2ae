//! `cargo xtask reference`: generates pages in `docs/reference`. A new type, field, command or metric needs no code here.

mod commands;
mod markdown;
mod metrics;
mod operations;
mod protos;
mod resources;
mod source;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

use crate::difference::first_difference;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Do not write the pages; fail if one is outdated.
    #[arg(long)]
    check: bool,
}

/// Writes or checks the pages.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    update(arguments, "docs/reference/operations.md", &operations::render(&protos::Protos::decode()?)?)?;
    update(arguments, "docs/reference/commands.md", &commands::render()?)?;
    update(arguments, "docs/reference/resources.md", &resources::render()?)?;
    update(arguments, "docs/reference/metrics.md", &metrics::render()?)
}

fn update(arguments: &Arguments, name: &str, expected: &str) -> anyhow::Result<()> {
    let path = root().join(name);
    if !arguments.check {
        return fs::write(&path, expected).with_context(|| format!("writing {name}"));
    }
    let found = fs::read_to_string(&path).with_context(|| format!("reading {name}"))?;
    match first_difference(&found, expected) {
        None => Ok(()),
        Some(what) => {
            bail!("{name} is outdated: run `cargo xtask reference` and commit the result\n{what}")
        }
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_is_up_to_date() {
        run(&Arguments { check: true }).unwrap();
    }
}
