//! Subjects and filters: tokens, separated by dots. In a filter, `*` matches one token, and `>` at the end one or more.

use synod_types::ErrorCode;

use crate::engine::bounds;
use crate::engine::context::{Failure, Outcome};
use crate::engine::meter::Meter;

/// Maximum size of a subject or filter.
const BYTES_MAX: u64 = 255;

/// The work of comparing a token, or of beginning to compare a filter.
const TOKEN_WORK: u64 = 20;

const ANY: &str = "*";
const REST: &str = ">";

/// Checks the subject of a message.
pub(super) fn check(subject: &str) -> Outcome<()> {
    bounds::name("subject", subject, BYTES_MAX)?;
    if has_valid_tokens(subject) && is_exact(subject) {
        return Ok(());
    }
    let message =
        format!("invalid subject \"{subject}\": use tokens without spaces, `*` and `>`, separated by dots");
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

/// Checks a filter.
pub(super) fn check_filter(filter: &str) -> Outcome<()> {
    bounds::name("filter", filter, BYTES_MAX)?;
    let mut tokens = filter.split('.').rev();
    let is_last_valid = tokens.next().is_some_and(|last| last == REST || last == ANY || is_exact(last));
    if has_valid_tokens(filter) && is_last_valid && tokens.all(|token| token == ANY || is_exact(token)) {
        return Ok(());
    }
    let message = format!(
        "invalid filter \"{filter}\": use tokens without spaces, separated by dots; `*` replaces a token, and `>` can be the \
         last token"
    );
    Err(Failure::rejected(ErrorCode::Invalid, message))
}

fn has_valid_tokens(text: &str) -> bool {
    text.split('.').all(|token| !token.is_empty())
        && !text.chars().any(|letter| letter.is_whitespace() || letter.is_control())
}

/// Whether a filter matches only one subject.
pub(super) fn is_exact(filter: &str) -> bool {
    !filter.contains(['*', '>'])
}

/// Whether a filter matches a subject. Both must be valid.
fn matches(meter: &Meter, filter: &str, subject: &str) -> bool {
    let (mut wanted, mut rest) = (filter.as_bytes(), subject.as_bytes());
    let is_match = loop {
        (wanted, rest) = match (wanted, rest) {
            ([b'>'], [_, ..]) | ([], []) => break true,
            ([b'*', wanted @ ..], [_, ..]) => {
                let dot = rest.iter().position(|byte| *byte == b'.');
                (wanted, dot.and_then(|dot| rest.get(dot..)).unwrap_or_default())
            }
            ([one, wanted @ ..], [other, rest @ ..]) if one == other => (wanted, rest),
            _ => break false,
        };
    };
    meter.charge(TOKEN_WORK + 2 * (subject.len() - rest.len()) as u64);
    is_match
}

/// Whether one of the filters matches a subject. No filters match all subjects.
pub(super) fn is_selected(meter: &Meter, filters: &[String], subject: &str) -> bool {
    filters.is_empty() || filters.iter().any(|filter| matches(meter, filter, subject))
}

/// Whether a subject can match both filters.
fn overlap(meter: &Meter, one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('.'), other.split('.'));
    loop {
        meter.charge(TOKEN_WORK);
        match (one.next(), other.next()) {
            (Some(REST), Some(_)) | (Some(_), Some(REST)) | (None, None) => return true,
            (Some(a), Some(b)) if a == b || a == ANY || b == ANY => {}
            _ => return false,
        }
    }
}

/// Whether a subject can be selected by both lists of filters.
pub(super) fn have_overlap(meter: &Meter, some: &[String], others: &[String]) -> bool {
    let overlaps = |one: &String| others.iter().any(|other| overlap(meter, one, other));
    some.is_empty() || others.is_empty() || some.iter().any(overlaps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_matches_token_by_token() {
        for (filter, subject, expected) in [
            ("a", "a", true),
            ("a", "A", false),
            ("a", "a.b", false),
            ("a.b", "a", false),
            ("*", "a", true),
            ("*", "a.b", false),
            ("a.*", "a", false),
            ("a.*", "a.b", true),
            ("a.*", "a.b.c", false),
            ("*.b", "a.b", true),
            ("*.*", "a.b", true),
            ("*.*", "a", false),
            ("a.*.c", "a.b.c", true),
            ("a.*.c", "a.b.d", false),
            (">", "a", true),
            (">", "a.b.c", true),
            ("a.>", "a", false),
            ("a.>", "a.b", true),
            ("a.>", "a.b.c", true),
            ("a.>", "ab.c", false),
            ("*.b.>", "a.b.c", true),
            ("*.b.>", "a.b", false),
        ] {
            assert_eq!(matches(&Meter::default(), filter, subject), expected, "{filter} {subject}");
        }
    }

    #[test]
    fn filters_overlap_if_a_subject_can_match_both() {
        for (one, other, expected) in [
            ("a", "a", true),
            ("a", "b", false),
            ("a", "*", true),
            ("a.*", "*.b", true),
            ("a.*", "b.*", false),
            ("a.*", "a", false),
            ("a.>", "a.b.c", true),
            ("a.>", "a", false),
            ("a.>", "*.b", true),
            ("a.>", "b.>", false),
            (">", "a.b", true),
        ] {
            assert_eq!(
                (overlap(&Meter::default(), one, other), overlap(&Meter::default(), other, one)),
                (expected, expected),
                "{one} {other}"
            );
        }
        assert!(have_overlap(&Meter::default(), &[], &["a".to_owned()]));
    }

    #[test]
    fn invalid_subjects_and_filters_are_rejected() {
        for (text, is_subject, is_filter) in [
            ("a", true, true),
            ("orders.eu-1.17", true, true),
            ("", false, false),
            (".a", false, false),
            ("a.", false, false),
            ("a..b", false, false),
            ("a b", false, false),
            ("a\0", false, false),
            ("*", false, true),
            ("a.*.b", false, true),
            ("a*", false, false),
            ("a.>", false, true),
            (">.a", false, false),
            ("a.>b", false, false),
        ] {
            assert_eq!(check(text).is_ok(), is_subject, "{text:?}");
            assert_eq!(check_filter(text).is_ok(), is_filter, "{text:?}");
        }
    }
}
