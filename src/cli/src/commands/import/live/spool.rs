//! A queue of byte strings in temporary files. They have no names, so they disappear with the process.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use crate::exit::{Exit, Failure};

const FILES_MAX: usize = 128;

pub(super) struct Spool {
    directory: PathBuf,
    file_bytes: u64,
    /// The files with their sizes.
    files: VecDeque<(File, u64)>,
    /// The position in the first file.
    read: u64,
}

impl Spool {
    pub(super) const fn new(directory: PathBuf, bytes_max: u64) -> Self {
        Self { directory, file_bytes: bytes_max / FILES_MAX as u64, files: VecDeque::new(), read: 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.files.len() >= FILES_MAX
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.files.back().is_none_or(|(_, size)| *size >= self.file_bytes) {
            self.files.push_back((tempfile::tempfile_in(&self.directory)?, 0));
        }
        if let Some((file, size)) = self.files.back_mut() {
            let frame = [bytes.len().to_ne_bytes().as_slice(), bytes].concat();
            file.write_all_at(&frame, *size)?;
            *size += frame.len() as u64;
        }
        Ok(())
    }

    pub(super) fn pop(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some((file, _)) = self.files.front().filter(|(_, size)| self.read < *size) else {
            return Ok(None);
        };
        let mut length = [0; size_of::<usize>()];
        file.read_exact_at(&mut length, self.read)?;
        let mut bytes = vec![0; usize::from_ne_bytes(length)];
        file.read_exact_at(&mut bytes, self.read + length.len() as u64)?;
        self.read += (length.len() + bytes.len()) as u64;
        if self.read >= self.file_bytes {
            self.files.pop_front();
            self.read = 0;
        }
        Ok(Some(bytes))
    }
}

pub(super) fn unusable(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot use a temporary file: {error}"))
        .hint("name a writable directory with enough space in --temp-dir")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spool_keeps_the_order_and_frees_its_files() {
        let directory = tempfile::tempdir().unwrap();
        let (mut spool, mut expected) = (Spool::new(directory.path().to_owned(), 8_192), VecDeque::new());
        for number in 0..=u8::MAX {
            let bytes = vec![number; number.into()];
            spool.push(&bytes).unwrap();
            expected.push_back(bytes);
            if number % 5 == 0 {
                assert_eq!(spool.pop().unwrap(), expected.pop_front());
            }
        }
        assert!(spool.is_full());
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
        assert_eq!(std::iter::from_fn(|| spool.pop().unwrap()).collect::<VecDeque<_>>(), expected);
        assert!(spool.files.is_empty());
    }
}
