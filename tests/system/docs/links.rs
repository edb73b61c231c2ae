//! Everything that a page refers to exists: files, headings, metrics and targets of `make`.

use std::collections::BTreeSet;

use synod_tests::manual::pages::{self, Page, assert_none, root};

#[test]
fn relative_links_and_anchors_resolve() {
    let mut problems = Vec::new();
    for page in pages::all() {
        let path = root().join(&page.name);
        for link in page.links.iter().filter(|link| !link.starts_with("https://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            if !target.exists() {
                problems.push(format!("{}: {link}: no such file", page.name));
            } else if !anchor.is_empty()
                && !Page::read(target.to_str().unwrap()).anchors.iter().any(|found| found == anchor)
            {
                problems.push(format!("{}: {link}: no such heading", page.name));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn paths_of_the_repository_exist() {
    let folders = ["src/", "tests/", "docs/", "config/", "charts/", "crds/", ".ci/", ".github/"];
    let mut problems = Vec::new();
    for page in pages::all() {
        let commands = page.blocks("sh").chain(page.blocks("bash"));
        for word in page.code.iter().map(String::as_str).chain(commands).flat_map(str::split_whitespace) {
            // Capitals mark a placeholder.
            let is_path = folders.iter().any(|folder| word.starts_with(folder))
                && !word.contains(|letter: char| letter.is_ascii_uppercase() || letter == '*');
            if is_path && !root().join(word).exists() {
                problems.push(format!("{}: {word} does not exist", page.name));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn targets_of_make_exist() {
    let makefile = std::fs::read_to_string(root().join("Makefile")).unwrap();
    let mut problems = Vec::new();
    for page in pages::all() {
        let commands = page.code.iter().map(String::as_str).chain(page.blocks("sh").flat_map(str::lines));
        for target in commands.filter_map(|command| command.strip_prefix("make ")?.split(' ').next()) {
            if !makefile.contains(&format!("\n{target}:")) {
                problems.push(format!("{}: `make {target}` does not exist", page.name));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn metrics_are_in_the_reference() {
    let known = Page::read("docs/reference/metrics.md").code;
    let mut problems = Vec::new();
    for page in pages::all() {
        let words = page.text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let prefixes = ["synod_node_", "synod_replica_", "synod_operator_"];
        for metric in words.filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix))) {
            if !known.iter().any(|known| known == metric) {
                problems.push(format!("{}: there is no metric {metric}", page.name));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn index_lists_every_page() {
    let index = Page::read("docs/README.md");
    let listed: BTreeSet<_> = (index.text.lines())
        .filter_map(|row| row.strip_prefix("| [")?.split_once("](")?.1.split(')').next())
        .map(|link| format!("docs/{link}"))
        .collect();
    let pages = pages::all().into_iter().map(|page| page.name).filter(|name| !name.ends_with("README.md"));
    assert_eq!(listed, pages.collect());
}

#[test]
fn samples_are_only_yaml() {
    for entry in std::fs::read_dir(root().join("config/samples")).unwrap() {
        let path = entry.unwrap().path();
        assert_eq!(path.extension().unwrap_or_default(), "yaml", "move {} to docs/", path.display());
    }
}
