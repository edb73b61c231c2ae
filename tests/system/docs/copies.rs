//! What the pages repeat from elsewhere agrees with its source.

use synod_tests::manual::pages::{self, Page, root};

#[test]
fn readme_has_the_command_for_the_tests() {
    let readme = Page::read("README.md");
    assert!(readme.blocks("sh").flat_map(str::lines).any(|line| line == "cargo test"));
}

#[test]
fn readme_has_one_block_for_kubernetes() {
    assert_eq!(Page::read("README.md").blocks("bash").count(), 1, "tests/e2e/run runs all of them");
}

/// The checks of the other SDKs compare their pages with their examples.
#[test]
fn rust_and_go_blocks_are_parts_of_the_examples() {
    let rust = ["src/client/examples", "src/paxos/examples"].map(|dir| root().join(dir).read_dir().unwrap());
    let rust = rust.into_iter().flatten().map(|file| file.unwrap().path());
    let go = [
        "example_test.go",
        "examples/readme/main.go",
        "examples/readme/main_test.go",
        "leaderlock/leaderlock_test.go",
    ];
    for (language, files) in
        [("rust", rust.collect()), ("go", Vec::from(go.map(|file| root().join("src/sdk/go").join(file))))]
    {
        let examples: String = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
        let examples: Vec<_> = examples.lines().map(str::trim).collect();
        assert!(pages::all().iter().any(|page| page.blocks(language).next().is_some()), "{language}");
        for page in pages::all() {
            for part in page.blocks(language).flat_map(|block| block.split("\n\n")) {
                let part: Vec<_> = part.lines().map(str::trim).collect();
                assert!(
                    examples.windows(part.len()).any(|window| window == part),
                    "{}: {part:#?}",
                    page.name
                );
            }
        }
    }
}

#[test]
fn figures_of_the_readme_are_those_of_the_performance_page() {
    let (readme, page) = (Page::read("README.md"), Page::read("docs/performance.md"));
    let table = readme.text.lines().skip_while(|line| !line.starts_with("| measure |"));
    let rows: Vec<_> = table.skip(2).take_while(|line| line.starts_with('|')).collect();
    assert_eq!(rows.len(), 7);
    for row in rows {
        // On the page, a heading names the client.
        let row = row.replace(", both with the etcd client", "");
        assert!(page.text.lines().any(|line| line.starts_with(&row)), "{row}");
    }
}
