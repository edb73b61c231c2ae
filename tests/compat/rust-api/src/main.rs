//! Lists the public Rust API from rustdoc JSON, and compares it with the list of a release. `.ci/compat` runs it.
//!
//! `cargo-semver-checks` does not compare types, and neither it nor `cargo-public-api` follows a re-export into another
//! crate. So the crate `public-api` renders the signatures, and [`listing`] finds the paths that programs can use.
//!
//! A list has one line per path: `PATH FACT | FACT | …`. Every fact of a release must still hold.

mod listing;
mod signature;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use crate::listing::{Api, Workspace};

const SEPARATOR: &str = " | ";

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["list", docs, crates @ ..] => {
            for (path, facts) in Workspace::read(Path::new(docs))?.api(crates).items {
                println!("{path} {}", Vec::from_iter(facts).join(SEPARATOR));
            }
        }
        ["compare", docs, list] => {
            let list = std::fs::read_to_string(list).with_context(|| format!("cannot read {list}"))?;
            for difference in differences(&list, &Workspace::read(Path::new(docs))?.api(&[])) {
                println!("{difference}");
            }
        }
        _ => bail!("usage: rust-api list DOC_DIRECTORY [CRATE...] | rust-api compare DOC_DIRECTORY LIST"),
    }
    Ok(())
}

/// The items and facts of `release` that `now` lacks. The members of a missing item are not reported.
fn differences(release: &str, now: &Api) -> Vec<String> {
    let mut gone = BTreeSet::new();
    let mut differences = Vec::new();
    for (path, facts) in release.lines().filter_map(|line| line.split_once(' ')) {
        let Some(present) = now.items.get(path) else {
            gone.insert(path);
            if !path.rsplit_once("::").is_some_and(|(parent, _)| gone.contains(parent)) {
                differences.push(format!("`{path}` is gone"));
            }
            continue;
        };
        for fact in facts.split(SEPARATOR) {
            if !present.iter().any(|other| is_same(path, fact, other, now)) {
                differences.push(format!("`{path}` has lost `{fact}`"));
            }
        }
    }
    differences
}

/// Whether two facts differ only in names that are aliases of each other.
fn is_same(path: &str, old: &str, new: &str, now: &Api) -> bool {
    let is_alias = |alias: &str, name: &str| now.aliases.contains(&(alias.to_owned(), name.to_owned()));
    // After a type is renamed, another type with its new name also appears as `Self`.
    let own = path.rsplit("::").next().unwrap_or(path);
    let is_same_word = |old: &str, new: &str| {
        old == new || is_alias(old, new) || is_alias(new, old) || (new == "Self" && is_alias(own, old))
    };
    let (old, new) = (signature::words(old), signature::words(new));
    old.len() == new.len() && old.into_iter().zip(new).all(|(old, new)| is_same_word(old, new))
}
