//! Splits a file into lines, rows or JSON items, and counts them. A line ends with LF, CRLF or CR.
//!
//! A row of CSV can span lines within quotes. Its quotes are checked here, because the parser of rows accepts wrong ones, and
//! would merge the following rows into one cell.

use std::io::{self, BufRead as _, BufReader, Read};

use super::BadLine;
use super::replay::Replay;
use crate::progress;

/// Maximum size of a line or row. In JSON, a value can be 6 times as large as its bytes.
const LINE_BYTES_MAX: usize = 32 << 20;

const BUFFER_BYTES: usize = 256 << 10;

const TOO_LARGE: &str = "the entry is larger than 32 MiB: check its quotes and line ends";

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

/// The place between two JSON items.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Array {
    Outside,
    BeforeItem,
    AfterItem,
}

pub(super) struct Lines<R> {
    reader: BufReader<Replay<R>>,
    /// Size of the byte order mark.
    mark: usize,
    /// The byte that ends a plain line.
    end: u8,
    /// The number of the line that the next byte is in, or of the next JSON item.
    line: u64,
    previous: u8,
    array: Array,
}

impl<R: Read> Lines<R> {
    /// Skips the byte order mark.
    pub(super) fn new(reader: R) -> Result<Self, BadLine> {
        let reader = Replay::new(reader, LINE_BYTES_MAX + 2 * BUFFER_BYTES);
        let mut reader = BufReader::with_capacity(BUFFER_BYTES, reader);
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
                return Ok(Self { reader, mark, end: b'\n', line: 1, previous: 0, array: Array::Outside });
            }
        };
        Err(BadLine { line: 1, problem: problem.to_owned() })
    }

    /// Goes back to the first line. Returns `false` if too much was read, or after [`Self::forget_start`].
    pub(super) fn rewind(&mut self) -> bool {
        if !self.reader.get_mut().rewind(self.mark) {
            return false;
        }
        let buffered = self.reader.buffer().len();
        self.reader.consume(buffered);
        (self.line, self.previous, self.array) = (1, 0, Array::Outside);
        true
    }

    pub(super) fn forget_start(&mut self) {
        self.reader.get_mut().forget();
    }

    /// Reads again up to the first line that is no comment, separator of YAML or blank, and returns it.
    pub(super) fn first_content(&mut self) -> Result<Vec<u8>, BadLine> {
        if !self.rewind() {
            return Err(BadLine { line: 1, problem: TOO_LARGE.to_owned() });
        }
        while let Some((_, text)) = self.next(None)? {
            if !matches!(text.trim_ascii(), [] | [b'#', ..] | b"---") {
                return Ok(text);
            }
        }
        Ok(Vec::new())
    }

    /// Whether the next line might have to wait for the writer of a pipe.
    pub(super) fn is_drained(&self) -> bool {
        matches!(self.reader.buffer(), [] | [b'\n'])
    }

    /// Whether the file starts like a JSON array or an indented object. A title such as "[Draft]" does not.
    pub(super) fn has_json_items(&self) -> bool {
        match self.reader.buffer().trim_ascii_start() {
            [b'[', rest @ ..] => !rest.first().is_some_and(u8::is_ascii_alphabetic),
            start => matches!(start, [b'{'] | [b'{', b'\r' | b'\n', ..]),
        }
    }

    /// The first bytes, before any were read.
    pub(super) fn start(&self) -> &[u8] {
        self.reader.buffer()
    }

    /// Returns the rest of the file, or `None` if that is larger than `bytes_max`.
    pub(super) fn rest(&mut self, bytes_max: usize) -> Result<Option<Vec<u8>>, BadLine> {
        let mut rest = Vec::new();
        let read = self.reader.by_ref().take(bytes_max as u64 + 1).read_to_end(&mut rest);
        read.map_err(|error| unreadable(self.line, &error))?;
        Ok((rest.len() <= bytes_max).then_some(rest))
    }

    /// The first line, before any was read. It can be incomplete.
    pub(super) fn first_line(&self) -> &[u8] {
        self.reader.buffer().split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default()
    }

    /// Returns the next line without its LF or CRLF, also if it is empty, and its number.
    pub(super) fn next_plain(&mut self) -> Result<Option<(u64, Vec<u8>)>, BadLine> {
        self.next_line(false)
    }

    /// Like [`Self::next_plain`], but in a file without LF, CR ends a line.
    pub(super) fn next_of_yaml(&mut self) -> Result<Option<(u64, Vec<u8>)>, BadLine> {
        self.next_line(true)
    }

    fn next_line(&mut self, can_end_with_cr: bool) -> Result<Option<(u64, Vec<u8>)>, BadLine> {
        let (line, mut text) = (self.line, Vec::new());
        let read = self.reader.by_ref().take(LINE_BYTES_MAX as u64 + 1).read_until(self.end, &mut text);
        let read = read.map_err(|error| unreadable(line, &error))?;
        let has_only_cr = line == 1 && text.last() != Some(&self.end) && text.contains(&b'\r');
        if has_only_cr && can_end_with_cr && self.rewind() {
            self.end = b'\r';
            return self.next_of_yaml();
        }
        if has_only_cr {
            progress::notice(
                r"warning: the file has no LF, so it is one line: to split it at each CR, pipe it through `tr '\r' '\n'`",
            );
        }
        if read > LINE_BYTES_MAX {
            return Err(BadLine { line, problem: TOO_LARGE.to_owned() });
        }
        if text.pop_if(|byte| *byte == self.end).is_some() {
            text.pop_if(|byte| *byte == b'\r');
        }
        self.line += 1;
        Ok((read > 0).then_some((line, text)))
    }

    /// Returns the next JSON value, or the next item if the value is an array, and its number. The caller validates it.
    pub(super) fn next_item(&mut self) -> Result<Option<(u64, Vec<u8>)>, BadLine> {
        let (line, mut text) = (self.line, Vec::new());
        let bad = |problem: &str| Err(BadLine { line, problem: problem.to_owned() });
        let (mut depth, mut is_quoted, mut is_escaped) = (0_usize, false, false);
        loop {
            let Some(&byte) = self.reader.fill_buf().map_err(|error| unreadable(line, &error))?.first()
            else {
                let is_complete = text.is_empty() && self.array == Array::Outside;
                return if is_complete {
                    Ok(None)
                } else {
                    bad("the JSON ends too early: check that the file is complete")
                };
            };
            // Only the next byte shows the end of a number.
            if !text.is_empty() && depth == 0 && !is_quoted && b",] \t\r\n".contains(&byte) {
                break;
            }
            self.reader.consume(1);
            if text.is_empty() {
                let between = match (self.array, byte) {
                    (array, _) if byte.is_ascii_whitespace() => Some(array),
                    (Array::Outside, b'[') | (Array::AfterItem, b',') => Some(Array::BeforeItem),
                    (Array::BeforeItem | Array::AfterItem, b']') => Some(Array::Outside),
                    (Array::AfterItem, _) => return bad("invalid JSON: put a comma before the item"),
                    _ => None,
                };
                if let Some(array) = between {
                    self.array = array;
                    continue;
                }
            }
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' if is_quoted => is_escaped = true,
                b'"' => is_quoted = !is_quoted,
                b'{' | b'[' if !is_quoted => depth += 1,
                b'}' | b']' if !is_quoted => depth = depth.saturating_sub(1),
                _ => {}
            }
            text.push(byte);
            if text.len() > LINE_BYTES_MAX {
                return bad(TOO_LARGE);
            }
            if depth == 0 && !is_quoted && b"\"}]".contains(&byte) {
                break;
            }
        }
        if self.array == Array::BeforeItem {
            self.array = Array::AfterItem;
        }
        self.line += 1;
        Ok(Some((line, text)))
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
                return bad(start, TOO_LARGE);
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
