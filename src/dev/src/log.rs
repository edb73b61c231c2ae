//! Logs of the nodes: written to a file of limited size, and to the terminal with `--verbose`.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

/// Maximum size of a log file. When it is exceeded, the file is renamed to `.log.1` and a new one is created.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Maximum length of a line. Longer lines are split.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// A thread that copies the log of a node.
#[derive(Debug)]
pub(crate) struct LogCopier(JoinHandle<String>);

impl LogCopier {
    /// Waits until the log ends, which happens when the node exits. Returns the last line, which usually has the
    /// reason.
    pub(crate) fn last_line(self) -> String {
        self.0.join().unwrap_or_default()
    }
}

/// Copies the log of a node to a file until the log ends. With a `label`, also prints each line, with the label as
/// prefix. Runs on its own thread, so that a slow disk or terminal does not block the supervisor.
pub(crate) fn copy(
    source: impl Read + Send + 'static,
    path: &Path,
    label: Option<String>,
) -> io::Result<LogCopier> {
    let mut log = Log::open(path)?;
    let thread = thread::Builder::new().name("node log".to_owned()).spawn(move || {
        let mut source = BufReader::new(source);
        let (mut line, mut last) = (Vec::new(), String::new());
        // An error ends the log, like the end of the file.
        while read_line(&mut source, &mut line).is_ok_and(|read| read > 0) {
            log.write(&line);
            let text = String::from_utf8_lossy(&line);
            let text = text.trim_end();
            if let Some(label) = &label {
                super::console::warn(format_args!("{label} | {text}"));
            }
            if !text.is_empty() {
                text.clone_into(&mut last);
            }
        }
        last
    })?;
    Ok(LogCopier(thread))
}

fn read_line(source: &mut impl io::BufRead, line: &mut Vec<u8>) -> io::Result<usize> {
    line.clear();
    source.take(LINE_BYTES_MAX).read_until(b'\n', line)
}

struct Log {
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl Log {
    fn open(path: &Path) -> io::Result<Self> {
        if let Some(dir) = path.parent() {
            std::fs::create_dir_all(dir)?;
        }
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let bytes = file.metadata()?.len();
        Ok(Self { path: path.to_owned(), file, bytes })
    }

    /// Writes a line. Errors are ignored, because a node must not stop if its log cannot be written.
    fn write(&mut self, line: &[u8]) {
        if self.bytes > FILE_BYTES_MAX {
            let kept = PathBuf::from(format!("{}.1", self.path.display()));
            if std::fs::rename(&self.path, kept).is_ok()
                && let Ok(log) = Self::open(&self.path)
            {
                *self = log;
            }
        }
        let _ = self.file.write_all(line);
        self.bytes += line.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_file_is_rotated_at_maximum_size() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deep/node-0.log");
        let mut log = Log::open(&path).unwrap();
        let line = [b'x'; 1 << 20];
        for _ in 0..20 {
            log.write(&line);
        }
        let size = |path: &Path| std::fs::metadata(path).unwrap().len();
        assert!(size(&path) <= FILE_BYTES_MAX + (1 << 20));
        assert!(size(&dir.path().join("deep/node-0.log.1")) <= FILE_BYTES_MAX + (1 << 20));
        assert_eq!(std::fs::read_dir(dir.path().join("deep")).unwrap().count(), 2);
    }

    #[test]
    fn copier_returns_last_line() {
        let dir = tempfile::tempdir().unwrap();
        let (source, mut sink) = io::pipe().unwrap();
        let copier = copy(source, &dir.path().join("log"), None).unwrap();
        sink.write_all(b"one\nerror: broken\n\n").unwrap();
        drop(sink);
        assert_eq!(copier.last_line(), "error: broken");
        assert_eq!(std::fs::read(dir.path().join("log")).unwrap(), b"one\nerror: broken\n\n");
    }
}
