//! Numbers in values: 64-bit signed integers, stored as decimal text, so that they can be read and written like any other
//! value.

use synod_types::{ErrorCode, Feature};

use crate::engine::context::{Environment, Failure, Outcome};

/// The number in a value. A missing value counts as 0. Rejects with `Invalid` if the value is not a number.
pub(crate) fn parse(value: Option<&[u8]>) -> Outcome<i64> {
    let number = value.map_or(Some(0), |value| std::str::from_utf8(value).ok()?.parse::<i64>().ok());
    number.ok_or_else(|| {
        let message = "the value is not a 64-bit signed integer in decimal text: replace it first";
        Failure::rejected(ErrorCode::Invalid, message)
    })
}

/// The result of an `overflowing_add` or `overflowing_sub`. Rejects an overflow with `Invalid`, unless the request asks to `wrap`.
/// The Atomix gateways recognize that error by its field.
pub(crate) fn checked(
    environment: &Environment<'_>,
    (value, overflows): (i64, bool),
    wrap: bool,
) -> Outcome<i64> {
    if overflows && !wrap && environment.has(Feature::CheckedCounters) {
        let message =
            "the result does not fit in a 64-bit signed integer: use another delta, or set the value";
        return Err(Failure::invalid_field("delta", message));
    }
    Ok(value)
}
