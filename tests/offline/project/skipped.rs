//! `test = false` and `doctest = false` save build time, but Cargo then skips such tests without a warning.

use super::dependencies::packages;
use super::files_below;

fn has_tests(source: &str) -> bool {
    source.contains("#[test]") || source.contains("#[tokio::test")
}

fn has_doctests(source: &str) -> bool {
    let comments = source.lines().filter_map(|line| line.trim().strip_prefix("//")?.strip_prefix(['/', '!']));
    let mut languages = comments.filter_map(|line| line.trim().strip_prefix("```")).step_by(2);
    languages.any(|language| language != "text") || source.contains("doc = include_str!")
}

#[test]
fn no_library_skips_tests_that_it_has() {
    for library in packages().into_iter().flat_map(|package| package.targets).filter(|it| it.is_lib()) {
        let dir = library.src_path.parent().unwrap();
        for path in files_below(dir.as_ref()).iter().filter(|it| it.extension() == Some("rs".as_ref())) {
            let source = std::fs::read_to_string(path).unwrap();
            assert!(library.test || !has_tests(&source), "{path:?} has tests: remove `test = false`");
            assert!(
                library.doctest || !has_doctests(&source),
                "{path:?} has doctests: remove `doctest = false`"
            );
        }
    }
}
