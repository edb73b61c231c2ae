//! Replaces the fields of the protocol in error messages by the options that the user has typed.

use std::time::Duration;

use crate::output;

/// The fields whose option has another name. For others, `max_age_ms` becomes `--max-age`.
const NAMES: [(&str, &str); 6] = [
    ("ttl_ms", "the time to live"),
    ("max_wait_ms", "--wait"),
    ("acknowledgment_wait_ms", "--ack-wait"),
    ("inactive_ms", "--expires-after"),
    ("request_timeout", "--timeout"),
    ("timeout_ms", "the timeout"),
];

/// Returns the message with options instead of fields, and with units instead of milliseconds. Quoted text stays as it is.
pub(crate) fn replace(message: &str) -> String {
    // Names and keys are quoted, and can contain quotes.
    let (quoted, rest) = message.split_at(message.rfind('"').map_or(0, |last| last + 1));
    let mut is_duration = false;
    let words = rest.split_inclusive([' ', ':', ',']).map(|word| {
        let (name, end) = word.split_at(word.trim_end_matches([' ', ':', ',']).len());
        if let Some(option) = option_of(name) {
            is_duration = name.ends_with("_ms") && rest.contains(" to ");
            return option + end;
        }
        match name.parse() {
            Ok(ms) if is_duration => duration(ms) + end,
            _ => word.to_owned(),
        }
    });
    words.fold(quoted.to_owned(), |message, word| message + &word)
}

fn option_of(field: &str) -> Option<String> {
    if let Some((_, option)) = NAMES.into_iter().find(|(name, _)| *name == field) {
        return Some(option.to_owned());
    }
    let is_option = field.ends_with("_ms") || field.starts_with("max_") || field == "session_timeout";
    is_option.then(|| format!("--{}", field.trim_end_matches("_ms").replace('_', "-")))
}

fn duration(ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    if ms > DAY_MS && ms.is_multiple_of(DAY_MS) {
        return format!("{}d", ms / DAY_MS);
    }
    output::duration(Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_become_options_with_units() {
        for (message, expected) in [
            ("ttl_ms is 0: use 1 to 315360000000", "the time to live is 0s: use 1ms to 3650d"),
            ("visibility_ms is 172800000: use 100 to 86400000", "--visibility is 2d: use 100ms to 24h"),
            (
                "stream \"a_ms\": max_consumers is 2000: use 0 to 1000",
                "stream \"a_ms\": --max-consumers is 2000: use 0 to 1000",
            ),
            (
                "the request has 65 values of backoff_ms: use at most 64",
                "the request has 65 values of --backoff: use at most 64",
            ),
            ("key \"ttl_ms 5\" not found", "key \"ttl_ms 5\" not found"),
        ] {
            assert_eq!(replace(message), expected);
        }
    }
}
