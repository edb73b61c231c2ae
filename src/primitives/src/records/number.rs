//! Numbers in values: 64-bit signed integers, stored as decimal text, so that they can be read and written like any other
//! value.

use synod_types::ErrorCode;

use crate::engine::context::{Failure, Outcome};

/// The number in a value. A missing value counts as 0. Rejects with `Invalid` if the value is not a number.
pub(crate) fn parse(value: Option<&[u8]>) -> Outcome<i64> {
    let number = value.map_or(Some(0), |value| std::str::from_utf8(value).ok()?.parse::<i64>().ok());
    number.ok_or_else(|| {
        let message = "the value is not a 64-bit signed integer in decimal text: replace it first";
        Failure::rejected(ErrorCode::Invalid, message)
    })
}
