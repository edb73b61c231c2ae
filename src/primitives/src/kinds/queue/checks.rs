//! Validation of the records of messages.

use std::collections::BTreeSet;

use synod_proto::queue::v1::MessageRecord;
use synod_types::ErrorCode;

use crate::engine::bounds;
use crate::engine::context::{Failure, Outcome};

const NAME_BYTES_MAX: u64 = 255;
const HEADERS_MAX: u64 = 64;
const HEADER_BYTES_MAX: usize = 8 << 10;

/// The end of the year 9999, which all clients can show.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

pub(super) fn id(id: &str) -> Outcome<()> {
    name("id", id)
}

fn name(field: &str, text: &str) -> Outcome<()> {
    bounds::name(field, text, NAME_BYTES_MAX)?;
    if text.contains(char::is_control) {
        return Err(invalid(format!("the {field} contains a control character: remove it")));
    }
    Ok(())
}

pub(super) fn record(record: &MessageRecord) -> Outcome<()> {
    if !record.id.is_empty() {
        id(&record.id)?;
    }
    bounds::count("headers", record.headers.len(), HEADERS_MAX)?;
    let (mut names, mut bytes) = (BTreeSet::new(), 0);
    for header in &record.headers {
        name("name of a header", &header.name)?;
        if !names.insert(&header.name) {
            return Err(invalid(format!(
                "two headers have the name \"{}\": use different names",
                header.name
            )));
        }
        bytes += header.name.len() + header.value.len();
    }
    if bytes > HEADER_BYTES_MAX {
        return Err(invalid(format!(
            "the headers of a message have {bytes} bytes: use at most {HEADER_BYTES_MAX}"
        )));
    }
    bounds::number("excused", record.excused.into(), 0, record.deliveries.into())?;
    bounds::number("pushed_ms", record.pushed_ms, 0, TIME_MS_MAX)?;
    let failed_ms = record.last_failure.map_or(0, |failure| failure.time_ms);
    Ok(bounds::number("last_failure.time_ms", failed_ms, 0, TIME_MS_MAX)?)
}

/// Checks the delay of a push or a rejection.
pub(super) fn delay(delay_ms: Option<u64>, is_dead: bool) -> Outcome<u64> {
    bounds::delay(delay_ms)?;
    match delay_ms.unwrap_or(0) {
        1.. if is_dead => {
            Err(Failure::invalid_field("delay_ms", "a dead letter cannot be delayed: remove delay_ms"))
        }
        delay_ms => Ok(delay_ms),
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Failure {
    Failure::rejected(ErrorCode::Invalid, message)
}
