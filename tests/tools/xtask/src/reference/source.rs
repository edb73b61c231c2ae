//! Doc comments in the sources of the crate `synod-types`.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Context as _;

use super::root;

/// The doc comments of the fields and variants in a file of `src/types/src`, by name.
pub(super) fn comments(file: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let path = root().join("src/types/src").join(file);
    let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    Ok(comments_in(&text))
}

fn comments_in(text: &str) -> BTreeMap<String, String> {
    let mut comments = BTreeMap::new();
    let mut lines = Vec::new();
    for line in text.lines().map(str::trim) {
        if let Some(comment) = line.strip_prefix("///") {
            lines.push(comment.trim());
            continue;
        }
        // A field is `pub name: type,`, and a variant `Name = 1,`.
        let name = line.trim_start_matches("pub ").split([':', ' ']).next().unwrap_or_default();
        if !lines.is_empty() && line.ends_with(',') {
            comments.insert(name.to_owned(), lines.join(" "));
        }
        lines.clear();
    }
    comments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_belong_to_the_next_field_or_variant() {
        let text = "/// Type.\nstruct A {\n  /// First\n  /// field.\n  pub one: u64,\n  two: u8,\n  /// Variant.\n  Three = 3,\n}";
        let expected = [("one", "First field."), ("Three", "Variant.")];
        assert_eq!(comments_in(text), expected.map(|(name, text)| (name.into(), text.into())).into());
    }
}
