//! Replaces the fields of the protocol in error messages by the options that the user has typed.

use std::time::Duration;

use synod_types::{Error, OutOfRange};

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

/// Returns the message with options instead of the fields of the error, and with units instead of milliseconds.
pub(crate) fn replace(error: &Error) -> String {
    let mut message = error.message().to_owned();
    for field in error.fields() {
        let Some(option) = option_of(&field.name) else { continue };
        replace_last(&mut message, &field.name, &option);
        if let Some(range) = field.range.filter(|_| field.name.ends_with("_ms")) {
            let [value, min, max] = [range.value, range.min, range.max].map(duration);
            replace_last(&mut message, &range.to_string(), &OutOfRange { value, min, max }.to_string());
        }
    }
    message
}

/// The context at the start of a message has names and keys, which can contain the same text.
fn replace_last(message: &mut String, from: &str, to: &str) {
    if let Some(start) = message.rfind(from) {
        message.replace_range(start..start + from.len(), to);
    }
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
    use synod_types::ErrorCode;

    use super::*;

    #[test]
    fn fields_become_options_with_units() {
        let out_of_range = |fields: &[&str], [value, min, max]: [u64; 3]| {
            let range = OutOfRange { value, min, max };
            let error = Error::new(ErrorCode::Invalid, format!("{} {range}", fields.join(" or ")));
            fields.iter().fold(error, |error, field| error.with_field(*field, Some(range)))
        };
        let too_many =
            Error::new(ErrorCode::Invalid, "the request has 65 values of backoff_ms: use at most 64");
        for (error, expected) in [
            (out_of_range(&["ttl_ms"], [0, 1, 315_360_000_000]), "the time to live is 0s: use 1ms to 3650d"),
            (
                out_of_range(&["visibility_ms"], [172_800_000, 100, 86_400_000]),
                "--visibility is 2d: use 100ms to 24h",
            ),
            (
                out_of_range(&["max_consumers"], [2000, 0, 1000]).context("stream \"a_ms\""),
                "stream \"a_ms\": --max-consumers is 2000: use 0 to 1000",
            ),
            (
                too_many.with_field("backoff_ms", None),
                "the request has 65 values of --backoff: use at most 64",
            ),
            (Error::new(ErrorCode::Invalid, "key \"ttl_ms 5\" not found"), "key \"ttl_ms 5\" not found"),
            (
                out_of_range(&["backoff_ms", "inactive_ms"], [1, 100, 86_400_000]),
                "--backoff or --expires-after is 1ms: use 100ms to 24h",
            ),
        ] {
            assert_eq!(replace(&error), expected);
        }
    }

    #[test]
    fn only_the_fields_of_the_error_become_options() {
        let range = OutOfRange { value: 0, min: 1, max: 100 };
        let error = Error::new(ErrorCode::Invalid, format!("lease_ms {range}")).context("lock \"lease_ms\"");
        assert_eq!(replace(&error), error.message());
        let error = error.with_field("lease_ms", Some(range));
        assert_eq!(replace(&error), "lock \"lease_ms\": --lease is 0s: use 1ms to 100ms");
    }
}
