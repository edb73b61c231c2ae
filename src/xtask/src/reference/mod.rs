//! `cargo xtask reference`: generates the reference of the primitive types from the `.proto` files, their comments, and the
//! limits and error codes in `src/types`. A new type needs no code here.

mod page;
mod protos;
mod source;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

use crate::difference::first_difference;

const PATH: &str = "docs/reference/operations.md";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Do not write the file; fail if it is outdated.
    #[arg(long)]
    check: bool,
}

/// Writes or checks the page.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let path = root().join(PATH);
    let expected = page::render(&protos::Protos::decode()?)?;
    if !arguments.check {
        return fs::write(&path, expected).with_context(|| format!("writing {PATH}"));
    }
    let found = fs::read_to_string(&path).with_context(|| format!("reading {PATH}"))?;
    match first_difference(&found, &expected) {
        None => Ok(()),
        Some(what) => {
            bail!("{PATH} is outdated: run `cargo xtask reference` and commit the result\n{what}")
        }
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_is_up_to_date() {
        run(&Arguments { check: true }).unwrap();
    }
}
