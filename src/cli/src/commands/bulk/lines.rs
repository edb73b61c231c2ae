//! Splits a file into lines and counts them. A line ends with LF, CRLF or CR.
//!
//! A row of CSV can span lines within quotes. Its quotes are checked here, because the parser of rows accepts wrong ones, and
//! would merge the following rows into one cell.

use std::io::{self, BufRead as _, BufReader, Read};

use super::BadLine;

/// Maximum size of a line or row. In JSON, a value can be 6 times as large as its bytes.
const LINE_BYTES_MAX: usize = 32 << 20;

pub(super) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The place in a row of CSV.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    StartOfCell,
    Unquoted,
    Quoted,
    /// After a quote that ends the cell, unless another one follows.
    AfterQuote,
}

pub(super) struct Lines<R> {
    reader: BufReader<R>,
    /// The number of the line that the next byte is in.
    line: u64,
    previous: u8,
}

impl<R: Read> Lines<R> {
    /// Skips the byte order mark.
    pub(super) fn new(reader: R) -> Result<Self, BadLine> {
        let mut reader = BufReader::with_capacity(256 << 10, reader);
        let start = reader.fill_buf().map_err(|error| unreadable(1, &error))?;
        let problem = match start {
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, _, 0, ..] | [0, _, 0, ..] => {
                "the file is UTF-16: save it as UTF-8"
            }
            [b'P', b'K', 3, 4, ..] => "the file is a workbook or an archive: save it as CSV",
            [0x1f, 0x8b, ..] => "the file is compressed: pipe it through `gunzip`",
            _ => {
                let mark = if start.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
                reader.consume(mark);
                return Ok(Self { reader, line: 1, previous: 0 });
            }
        };
        Err(BadLine { line: 1, problem: problem.to_owned() })
    }

    /// Whether the next line might have to wait for the writer of a pipe.
    pub(super) fn is_drained(&self) -> bool {
        matches!(self.reader.buffer(), [] | [b'\n'])
    }

    /// Returns the next line that is not empty, without its end, and its number. With a delimiter, returns a row of CSV.
    pub(super) fn next(&mut self, delimiter: Option<u8>) -> Result<Option<(u64, Vec<u8>)>, BadLine> {
        let (mut start, mut text, mut place) = (self.line, Vec::new(), Place::StartOfCell);
        let bad = |line, problem: &str| Err(BadLine { line, problem: problem.to_owned() });
        loop {
            let buffer = self.reader.fill_buf().map_err(|error| unreadable(start, &error))?;
            if buffer.is_empty() && place == Place::Quoted {
                return bad(start, "a quote is not closed: close it, or write it twice within quotes");
            }
            let (mut used, mut has_ended) = (0, buffer.is_empty());
            for &byte in buffer {
                used += 1;
                self.line += u64::from(byte == b'\r' || (byte == b'\n' && self.previous != b'\r'));
                self.previous = byte;
                place = match (place, byte) {
                    (Place::Quoted, b'"') => Place::AfterQuote,
                    (Place::Quoted, _) => Place::Quoted,
                    (_, b'\r' | b'\n') if text.is_empty() => {
                        start = self.line;
                        continue;
                    }
                    (_, b'\r' | b'\n') => {
                        has_ended = true;
                        break;
                    }
                    _ if Some(byte) == delimiter => Place::StartOfCell,
                    (Place::StartOfCell | Place::AfterQuote, b'"') if delimiter.is_some() => Place::Quoted,
                    (Place::AfterQuote, _) => {
                        return bad(start, "text follows a closing quote: write a quote twice within quotes");
                    }
                    (Place::StartOfCell | Place::Unquoted, _) => Place::Unquoted,
                };
                text.push(byte);
            }
            self.reader.consume(used);
            if text.len() > LINE_BYTES_MAX {
                return bad(start, "the entry is larger than 32 MiB: check its quotes and line ends");
            }
            if has_ended {
                return Ok((!text.is_empty()).then_some((start, text)));
            }
        }
    }
}

fn unreadable(line: u64, error: &io::Error) -> BadLine {
    BadLine { line, problem: format!("cannot read the file: {error}") }
}
