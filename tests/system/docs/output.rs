//! The comparison of the output of a command with what a page shows.

use synod_tests::manual::output::matches;

#[test]
fn only_ellipses_and_spaces_hide_differences() {
    for (shown, printed, expected) in [
        ("", "", true),
        ("", "a\n", false),
        ("a\n", "", false),
        ("a\n", "a\nb\n", false),
        ("a   b\n", "a b\n", true),
        ("a b\n", "ab\n", false),
        ("a … c\n", "a 17 c\n", true),
        ("a … c\n", "a 17 d\n", false),
        ("a …\n", "a 1\nb\n", false),
        ("…\nb\n…\n", "a\na\nb\n", true),
        ("…\nb\n…\n", "a\nc\n", false),
    ] {
        assert_eq!(matches(shown, printed), expected, "{shown:?} {printed:?}");
    }
}
