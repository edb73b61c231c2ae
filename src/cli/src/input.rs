//! Parsing of arguments and standard input: values and durations.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

use crate::exit::{Exit, Failure};

/// Maximum size of standard input. Every group has a lower limit for values.
const STDIN_BYTES_MAX: usize = 64 << 20;

/// Parses a duration with units, for example "5s", "1m 30s" or "500ms". A day has 24 hours.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let span = SpanParser::new().parse_span(text);
    let duration = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    duration.and_then(Duration::try_from).map_err(|_| {
        "use numbers with the units ms, s, m, h, d or w, for example \"500ms\", \"5s\", \"1m30s\" or \"30d\""
            .to_owned()
    })
}

/// Reads a text file.
pub(crate) fn text_of_file(path: &str) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|error| format!("cannot read the file: {error}"))
}

/// The option `--ttl`.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
#[group(skip)]
pub(crate) struct TimeToLive {
    /// Time to live, for example 5s. The next write replaces it [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) ttl: Option<Duration>,
}

/// The arguments for a value to write.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(crate) struct ValueArgument {
    /// Value to write, or - to read standard input unchanged.
    value: OsString,

    /// Decode the value from base64 before writing it.
    #[arg(long)]
    base64: bool,
}

impl ValueArgument {
    /// Returns the decoded value. Reads standard input if the argument is `-`.
    pub(crate) fn read(self) -> Result<Bytes, Failure> {
        let Self { value, base64 } = self;
        let bytes = if value == "-" { read_all(io::stdin().lock())? } else { value.into_vec() };
        if !base64 {
            return Ok(bytes.into());
        }
        let decoded = STANDARD.decode(bytes.trim_ascii());
        decoded.map(Bytes::from).map_err(|error| {
            Failure::usage(format!("invalid base64 value: {error}"))
                .hint("omit --base64 to write the value unchanged")
        })
    }
}

fn read_all(from: impl Read) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(STDIN_BYTES_MAX).unwrap_or(u64::MAX).saturating_add(1);
    from.take(limit)
        .read_to_end(&mut bytes)
        .map_err(|error| Failure::new(Exit::FAULT, format!("cannot read standard input: {error}")))?;
    if bytes.len() > STDIN_BYTES_MAX {
        let message = format!("standard input is larger than the maximum of {STDIN_BYTES_MAX} bytes");
        return Err(Failure::usage(message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_number_and_unit() {
        assert_eq!(duration("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("0s"), Ok(Duration::ZERO));
        assert_eq!(duration("182d"), Ok(Duration::from_secs(182 * 86_400)));
        assert_eq!(duration("1w 1d 1h"), Ok(Duration::from_secs((8 * 24 + 1) * 3_600)));
        for bad in ["", "5", "s", "-5s", "5 parsecs", "99999999999999999999h", "6 months", "1y"] {
            assert!(duration(bad).unwrap_err().contains("\"5s\""), "{bad}");
        }
    }

    #[test]
    fn value_is_unchanged_or_decoded_from_base64() {
        let value =
            |value: &[u8], base64| ValueArgument { value: OsString::from_vec(value.to_vec()), base64 };
        assert_eq!(value(b"\xff 1", false).read().unwrap(), &b"\xff 1"[..]);
        assert_eq!(value(b"", false).read().unwrap(), &b""[..]);
        assert_eq!(value(b"/w==", true).read().unwrap(), &b"\xff"[..]);
        assert_eq!(value(b"no!", true).read().unwrap_err().exit, Exit::USAGE);
    }

    #[test]
    fn standard_input_rejects_too_many_bytes() {
        let endless = read_all(io::repeat(b'x')).unwrap_err();
        assert_eq!(endless.exit, Exit::USAGE);
        assert_eq!(read_all(&b"to the end\n"[..]).unwrap(), b"to the end\n");
    }
}
