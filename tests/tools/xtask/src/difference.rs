//! Describes how a generated file differs from its expected content.

/// Describes the first line that differs between two texts.
pub(crate) fn first_difference(found: &str, expected: &str) -> Option<String> {
    if found == expected {
        return None;
    }
    let pairs = found.lines().chain(["(end)"]).zip(expected.lines().chain(["(end)"]));
    let mut numbered = (1..).zip(pairs);
    let difference = numbered.find(|(_, (found, expected))| found != expected);
    Some(match difference {
        Some((line, (found, expected))) => {
            format!("line {line} is\n    {}\n  but should be\n    {}", found.trim(), expected.trim())
        }
        None => "the line endings differ".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_difference_detects_shorter_text() {
        assert_eq!(first_difference("a\n", "a\n"), None);
        assert!(first_difference("a\n", "a\nb\n").unwrap().contains("line 2 is\n    (end)"));
        assert_eq!(first_difference("a", "a\n").unwrap(), "the line endings differ");
    }
}
