//! Keeps the start of a file, so that a pipe can be read again in another format.

use std::io::{self, Read};

pub(super) struct Replay<R> {
    file: R,
    kept: Vec<u8>,
    /// The position of the next byte in `kept`.
    at: usize,
    /// Maximum size of `kept`. `None` once it no longer has all bytes that were read.
    limit: Option<usize>,
}

impl<R> Replay<R> {
    pub(super) const fn new(file: R, limit: usize) -> Self {
        Self { file, kept: Vec::new(), at: 0, limit: Some(limit) }
    }

    /// Goes back to an earlier position. Returns whether that is still possible.
    pub(super) fn rewind(&mut self, to: usize) -> bool {
        if self.limit.is_some() {
            self.at = to;
        }
        self.limit.is_some()
    }

    /// Keeps no more bytes.
    pub(super) fn forget(&mut self) {
        self.limit = None;
    }
}

impl<R: Read> Read for Replay<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(mut again) = self.kept.get(self.at..).filter(|again| !again.is_empty()) {
            let count = again.read(buffer)?;
            self.at += count;
            return Ok(count);
        }
        let count = self.file.read(buffer)?;
        self.limit = self.limit.filter(|limit| self.kept.len() + count <= *limit);
        if self.limit.is_some() {
            self.kept.extend_from_slice(buffer.get(..count).unwrap_or_default());
        } else {
            self.kept = Vec::new();
        }
        self.at = self.kept.len();
        Ok(count)
    }
}
