//! Lists the public Rust API from rustdoc JSON, and compares it with the list of a release. `.ci/compat` runs it.
//!
//! `cargo-semver-checks` does not compare types, and neither it nor `cargo-public-api` follows a re-export into another
//! crate. So the crate `public-api` renders the signatures, and [`listing`] finds the paths that programs can use.
//!
//! A list has one line per path: `PATH FACT | FACT | …`. Every fact of a release must still hold. `compare` prints one line per
//! problem: the list that it contradicts or `new`, a tab, and the text.

mod additions;
mod listing;
mod signature;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use crate::listing::{Api, Workspace};

const SEPARATOR: &str = " | ";

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let api = |docs: &str| Workspace::read(Path::new(docs)).map(|workspace| workspace.api());
    let read = |list: &&str| std::fs::read_to_string(list).with_context(|| format!("cannot read {list}"));
    let lines = match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["list", docs] => list(&api(docs)?),
        ["compare", docs, lists @ ..] => {
            let (now, texts) = (api(docs)?, lists.iter().map(read).collect::<Result<Vec<_>>>()?);
            let mut lines = Vec::new();
            for (list, text) in lists.iter().zip(&texts) {
                lines.extend(differences(text, &now).iter().map(|line| format!("{list}\t{line}")));
            }
            lines.extend(
                additions::forbidden(&texts.concat(), &now).iter().map(|line| format!("new\t{line}")),
            );
            lines
        }
        _ => bail!("usage: rust-api list DOC_DIRECTORY | rust-api compare DOC_DIRECTORY LIST..."),
    };
    lines.iter().for_each(|line| println!("{line}"));
    Ok(())
}

fn list(api: &Api) -> Vec<String> {
    let lines = api.items.iter().map(|(path, facts)| (path, Vec::from_iter(facts.clone()).join(SEPARATOR)));
    lines.map(|(path, facts)| format!("{path} {facts}")).collect()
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
