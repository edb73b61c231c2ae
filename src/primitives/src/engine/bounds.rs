//! Validation of request fields. Every error names the field, the received value and the allowed values.

use synod_types::{Error, ErrorCode, Limits, OutOfRange};

use crate::Environment;

/// Maximum TTL and maximum wait time: ten years.
pub(crate) const LONGEST_MS: u64 = 10 * 365 * 86_400_000;

/// Checks the length of a key or element, and that this partition holds it.
pub(crate) fn key(environment: &Environment<'_>, field: &str, key: &str) -> Result<(), Error> {
    length(field, key.len(), 1, environment.limits.key_bytes)?;
    let placement = environment.placement;
    let owner = placement.slots.partition_of(key.as_bytes());
    if owner == placement.partition {
        return Ok(());
    }
    let message =
        format!("the {field} belongs to partition {owner}, not to partition {}", placement.partition);
    Err(Error::new(ErrorCode::WrongPartition, message))
}

/// Checks the length of a value.
pub(crate) fn value(limits: &Limits, value: &[u8]) -> Result<(), Error> {
    length("value", value.len(), 0, limits.value_bytes)
}

/// Checks a text that must not be empty.
pub(crate) fn name(field: &str, text: &str, max_bytes: u64) -> Result<(), Error> {
    length(field, text.len(), 1, max_bytes)
}

/// Checks a text that can be empty.
pub(crate) fn text(field: &str, text: &str, max_bytes: u64) -> Result<(), Error> {
    length(field, text.len(), 0, max_bytes)
}

/// Checks bytes that must not be empty.
pub(crate) fn bytes(field: &str, bytes: &[u8], max_bytes: u64) -> Result<(), Error> {
    length(field, bytes.len(), 1, max_bytes)
}

/// Checks the number of items in a request. `field` is the plural of what is counted.
pub(crate) fn count(field: &str, count: usize, max: u64) -> Result<(), Error> {
    if count as u64 <= max {
        return Ok(());
    }
    Err(Error::new(ErrorCode::Invalid, format!("the request has {count} {field}: use at most {max}")))
}

/// Checks a TTL.
pub(crate) fn ttl(ttl_ms: Option<u64>) -> Result<(), Error> {
    ttl_ms.map_or(Ok(()), |ttl_ms| duration("ttl_ms", ttl_ms, 1, LONGEST_MS))
}

/// Checks a delay.
pub(crate) fn delay(delay_ms: Option<u64>) -> Result<(), Error> {
    delay_ms.map_or(Ok(()), |delay_ms| duration("delay_ms", delay_ms, 0, LONGEST_MS))
}

/// Checks a maximum wait time.
pub(crate) fn wait(max_wait_ms: Option<u64>) -> Result<(), Error> {
    max_wait_ms.map_or(Ok(()), |wait_ms| duration("max_wait_ms", wait_ms, 0, LONGEST_MS))
}

/// Checks a duration. Both bounds are allowed.
pub(crate) fn duration(field: &str, sent_ms: u64, min_ms: u64, max_ms: u64) -> Result<(), Error> {
    number(field, sent_ms, min_ms, max_ms)
}

/// Checks a number. Both bounds are allowed.
pub(crate) fn number(field: &str, sent: u64, min: u64, max: u64) -> Result<(), Error> {
    number_in_any(&[field], sent, min, max)
}

/// Checks a number that comes from one of several fields.
pub(crate) fn number_in_any(fields: &[&str], sent: u64, min: u64, max: u64) -> Result<(), Error> {
    if (min..=max).contains(&sent) {
        return Ok(());
    }
    let range = OutOfRange { value: sent, min, max };
    let error = Error::new(ErrorCode::Invalid, format!("{} {range}", fields.join(" or ")));
    Err(fields.iter().fold(error, |error, field| error.with_field(*field, Some(range))))
}

pub(crate) fn length(field: &str, bytes: usize, min: u64, max: u64) -> Result<(), Error> {
    let bytes = bytes as u64;
    if (min..=max).contains(&bytes) {
        return Ok(());
    }
    let message = if bytes < min {
        format!("the {field} is empty: use 1 to {max} bytes")
    } else {
        format!("the {field} has {bytes} bytes: use at most {max}")
    };
    Err(Error::new(ErrorCode::Invalid, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_at_the_bounds_are_accepted_and_values_beyond_are_rejected() {
        for (ttl_ms, allowed) in [
            (None, true),
            (Some(0), false),
            (Some(1), true),
            (Some(LONGEST_MS), true),
            (Some(LONGEST_MS + 1), false),
        ] {
            assert_eq!(ttl(ttl_ms).is_ok(), allowed, "{ttl_ms:?}");
        }
        assert!(wait(Some(0)).is_ok());
        assert_eq!(ttl(Some(0)).unwrap_err().message(), "ttl_ms is 0: use 1 to 315360000000");
        for (bytes, allowed) in [(0, false), (1, true), (3, true), (4, false)] {
            assert_eq!(name("candidate", &"x".repeat(bytes), 3).is_ok(), allowed, "{bytes}");
        }
        assert_eq!(
            name("candidate", "", 3).unwrap_err().message(),
            "the candidate is empty: use 1 to 3 bytes"
        );
        assert_eq!(
            text("metadata", "four", 3).unwrap_err().message(),
            "the metadata has 4 bytes: use at most 3"
        );
    }

    #[test]
    fn number_out_of_range_carries_its_fields_and_bounds() {
        let error = number_in_any(&["a_ms", "b_ms"], 0, 1, 2).unwrap_err();
        let range = Some(OutOfRange { value: 0, min: 1, max: 2 });
        let fields: Vec<_> = error.fields().iter().map(|field| (&*field.name, field.range)).collect();
        assert_eq!(fields, [("a_ms", range), ("b_ms", range)]);
        assert_eq!(error.message(), "a_ms or b_ms is 0: use 1 to 2");
    }
}
