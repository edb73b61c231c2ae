//! Parsing of arguments and standard input: values, durations and sizes.

use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::os::unix::ffi::OsStringExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::builder::{OsStringValueParser, TypedValueParser};
use jiff::fmt::friendly::SpanParser;
use jiff::{SpanRelativeTo, Timestamp};
use synod_api::decode_text;
use synod_client::PrimitiveKind;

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

/// Parses a default TTL. Zero looks like "none", but would remove everything that is written.
pub(crate) fn default_ttl(text: &str) -> Result<Duration, String> {
    let zero = || "use a time above zero, or remove the option with --unset default-ttl".to_owned();
    Some(duration(text)?).filter(|ttl| !ttl.is_zero()).ok_or_else(zero)
}

/// Parses a time with an offset, or a duration before now.
pub(crate) fn time(text: &str) -> Result<SystemTime, String> {
    let ago = || SystemTime::now().checked_sub(duration(text).ok()?);
    text.parse::<Timestamp>().ok().map(SystemTime::from).or_else(ago).ok_or_else(|| {
        "use a time with its offset, for example \"2026-03-01T12:00:00Z\", or a duration before now, for example \"2h\""
            .to_owned()
    })
}

/// Returns the parser of an option for a number of bytes in a range. It accepts units, as in `2Gi` and `100MB`.
pub fn size<T: TryFrom<u64>>(range: RangeInclusive<u64>) -> impl Fn(&str) -> Result<T, String> + Clone {
    move |text| {
        let bytes = Some(bytes_of(text)?).filter(|bytes| range.contains(bytes));
        let outside = || format!("use {} to {} bytes", range.start(), range.end());
        bytes.and_then(|bytes| T::try_from(bytes).ok()).ok_or_else(outside)
    }
}

fn bytes_of(text: &str) -> Result<u64, String> {
    let quantity = synod_api::Quantity::of(text.trim().trim_start_matches('+'));
    if quantity.unit == "m" {
        return Err("in Kubernetes, \"m\" means a thousandth: use \"M\" or \"Mi\"".to_owned());
    }
    quantity.option_bytes().ok_or_else(|| {
        "use a whole number of bytes, or a number with a unit, for example \"512Ki\", \"100MB\" or \"1.5GiB\"".to_owned()
    })
}

/// Parses the name of a primitive type in any letter case, as in `IndexedMap` and `indexed-map`.
pub(crate) fn kind(text: &str) -> Result<PrimitiveKind, synod_types::Error> {
    let letters = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
    let found = PrimitiveKind::ALL.into_iter().find(|kind| letters(kind.as_str()) == letters(text));
    found.map_or_else(|| text.parse(), Ok)
}

/// Reads a text file, without its byte order mark.
pub(crate) fn text_of_file(path: &str) -> Result<String, String> {
    synod_machines::read_text(path.as_ref()).map_err(|error| format!("cannot read the file: {error}"))
}

/// Returns the parser of an argument with data: its bytes, or standard input for `-`.
pub(crate) fn data() -> impl TypedValueParser<Value = Bytes> {
    OsStringValueParser::new().try_map(|argument| bytes_or_input(argument.into_vec()).map(Bytes::from))
}

/// As [`data`], for data that must be text.
pub(crate) fn text(argument: &str) -> Result<String, String> {
    String::from_utf8(bytes_or_input(argument.into())?)
        .map_err(|_| "standard input is not UTF-8 text".to_owned())
}

pub(crate) fn bytes_or_input(argument: Vec<u8>) -> Result<Vec<u8>, String> {
    static IS_READ: AtomicBool = AtomicBool::new(false);
    if argument != b"-" {
        return Ok(argument);
    }
    if IS_READ.swap(true, Ordering::Relaxed) {
        return Err("standard input is one value: use - only once".to_owned());
    }
    read_all(io::stdin().lock()).map_err(|failure| failure.message)
}

/// Decodes base64, also with line breaks or no padding.
pub(crate) fn base64(text: &[u8]) -> Result<Bytes, base64::DecodeError> {
    let mut symbols: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    symbols.resize(symbols.len().next_multiple_of(4), b'=');
    STANDARD.decode(symbols).map(Bytes::from)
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
    #[arg(value_parser = data())]
    value: Bytes,

    /// Decode the value from base64 before writing it.
    #[arg(long)]
    base64: bool,
}

impl ValueArgument {
    /// Returns the decoded value.
    pub(crate) fn read(self) -> Result<Bytes, Failure> {
        if !self.base64 {
            return Ok(self.value);
        }
        let invalid = |problem: String| {
            Failure::usage(format!("invalid base64 value: {problem}"))
                .hint("omit --base64 to write the value unchanged")
        };
        let text = decode_text(&self.value).map_err(invalid)?;
        base64(text.as_bytes()).map_err(|error| invalid(error.to_string()))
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
    fn size_has_decimal_or_binary_unit_in_any_case() {
        let sizes = [("7", 7), ("7B", 7), ("1k", 1_000), ("100MB", 100_000_000), ("100 mb", 100_000_000)];
        let binary =
            [("2Gi", 2 << 30), ("2GiB", 2 << 30), ("1.5ki", 1_536), ("1Ei", 1 << 60), ("12e3", 12_000)];
        for (text, bytes) in sizes.into_iter().chain(binary) {
            assert_eq!(bytes_of(text), Ok(bytes), "{text}");
        }
        for bad in ["", "Gi", "-1", "100m", "1.000", "1,5G", "1.2.3M", "16Ei", "1e99", "5 parsecs", "2i"] {
            assert!(bytes_of(bad).is_err(), "{bad}");
        }
        assert_eq!(size::<u16>(1..=4_096)("5k"), Err("use 1 to 4096 bytes".to_owned()));
    }

    #[test]
    fn time_requires_offset_or_unit() {
        assert_eq!(time("1970-01-01T01:00:05+01:00"), Ok(SystemTime::UNIX_EPOCH + Duration::from_secs(5)));
        assert!(time("1h").unwrap().elapsed().unwrap() >= Duration::from_secs(3_599));
        assert!(time("2026-03-01 12:00").is_err() && time("17").is_err());
    }

    #[test]
    fn value_is_unchanged_or_decoded_from_base64() {
        let value = |value: &[u8], base64| ValueArgument { value: Bytes::copy_from_slice(value), base64 };
        assert_eq!(value(b"\xff 1", false).read().unwrap(), &b"\xff 1"[..]);
        assert_eq!(value(b"", false).read().unwrap(), &b""[..]);
        assert_eq!(value(b"/w==", true).read().unwrap(), &b"\xff"[..]);
        assert_eq!(value(b"\xef\xbb\xbfYWJj\r\nZA\r\n", true).read().unwrap(), &b"abcd"[..]);
        assert_eq!(value(b"\xff\xfeY\0Q\0\r\0\n\0", true).read().unwrap(), &b"a"[..]);
        assert_eq!(value(b"no!", true).read().unwrap_err().exit, Exit::USAGE);
    }

    #[test]
    fn standard_input_rejects_too_many_bytes() {
        let endless = read_all(io::repeat(b'x')).unwrap_err();
        assert_eq!(endless.exit, Exit::USAGE);
        assert_eq!(read_all(&b"to the end\n"[..]).unwrap(), b"to the end\n");
    }
}
