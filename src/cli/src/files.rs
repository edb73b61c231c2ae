//! The files that commands read and write. `-` and no name mean standard input or output.
//!
//! A regular file is written under a temporary name, and replaced when it is complete. It keeps its mode and owner, and links
//! to it stay. Pipes and devices are written directly.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, IsTerminal as _, Seek as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use crate::exit::{Exit, Failure};
use crate::output;

/// Maximum number of symbolic links in a row, as in Linux.
const LINKS_MAX: usize = 40;

fn named(path: Option<&Path>) -> Option<&Path> {
    path.filter(|path| path.as_os_str() != "-")
}

fn cannot(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot {action} \"{}\": {error}", path.display()))
}

/// Opens a file to read. Blocks until a named pipe has a writer.
pub(crate) fn open(path: Option<&Path>) -> Result<File, Failure> {
    let Some(path) = named(path) else {
        let input = std::os::fd::AsFd::as_fd(&io::stdin()).try_clone_to_owned();
        return input.map(File::from).map_err(|error| cannot("read", Path::new("-"), &error));
    };
    let opened = if path.is_dir() { Err(io::ErrorKind::IsADirectory.into()) } else { File::open(path) };
    opened.map_err(|error| cannot("read", path, &error))
}

/// A file that is being written. If it is dropped before [`Destination::finish`], a regular file stays as it was.
pub(crate) struct Destination {
    writer: Box<dyn AsyncWrite + Unpin>,
    /// `None` for standard output.
    path: Option<PathBuf>,
    staged: Option<Staged>,
    /// Standard output is a terminal, and the user has not selected it with `-`.
    escapes: bool,
}

/// The new content of a regular file.
struct Staged {
    temporary: NamedTempFile,
    /// The file, after all symbolic links.
    target: PathBuf,
    /// False if a new file cannot take its place unnoticed: it has more names, another owner, or a read-only directory.
    can_replace: bool,
}

impl Destination {
    /// Opens a file to write. Blocks until a named pipe has a reader.
    pub(crate) fn create(path: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = named(path) else {
            let escapes = path.is_none() && io::stdout().is_terminal();
            return Ok(Self { writer: Box::new(tokio::io::stdout()), path: None, staged: None, escapes });
        };
        let (file, staged) = open_or_stage(path).map_err(|error| cannot("write", path, &error))?;
        let writer = Box::new(tokio::fs::File::from_std(file));
        Ok(Self { writer, path: Some(path.to_owned()), staged, escapes: false })
    }

    /// Whether the content becomes visible only at the end.
    pub(crate) const fn is_regular_file(&self) -> bool {
        self.staged.is_some()
    }

    /// Whether a display of progress would mix with the content.
    pub(crate) fn is_terminal(&self) -> bool {
        self.path.is_none() && io::stdout().is_terminal()
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let escaped = self.escapes.then(|| output::printable_lines(&String::from_utf8_lossy(bytes)));
        let written = self.writer.write_all(escaped.as_ref().map_or(bytes, String::as_bytes)).await;
        written.map_err(|error| self.failed(error))
    }

    /// Completes the file. Once the replacement has started, dropping the future does not interrupt it.
    pub(crate) async fn finish(mut self) -> Result<(), Failure> {
        let flushed = self.writer.flush().await;
        let finished = flushed.and_then(|()| self.staged.take().map_or(Ok(()), Staged::commit));
        finished.map_err(|error| self.failed(error))
    }

    fn failed(&self, error: io::Error) -> Failure {
        match &self.path {
            Some(path) => cannot("write", path, &error),
            None => error.into(),
        }
    }
}

fn open_or_stage(path: &Path) -> io::Result<(File, Option<Staged>)> {
    // Without truncation, this only checks the permission.
    let existing = match OpenOptions::new().write(true).open(path) {
        Ok(file) => Some((file.metadata()?, file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    let staged = match (existing, follow_links(path)) {
        (Some((metadata, file)), _) if !metadata.is_file() => return Ok((file, None)),
        (_, None) => return Ok((File::create(path)?, None)),
        (existing, Some(target)) => Staged::new(target, existing.map(|(metadata, _)| metadata))?,
    };
    Ok((staged.temporary.as_file().try_clone()?, Some(staged)))
}

/// Returns the path at the end of all symbolic links, even if nothing is there. `None` if it names an open file of a process,
/// as `/dev/stdout` does: that process would not see a replacement.
fn follow_links(path: &Path) -> Option<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        if path.starts_with("/proc") || path.starts_with("/dev/fd") {
            return None;
        }
        let Ok(target) = fs::read_link(&path) else { break };
        path.pop();
        path.push(target);
    }
    Some(path)
}

impl Staged {
    fn new(target: PathBuf, existing: Option<Metadata>) -> io::Result<Self> {
        let directory =
            target.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let mut builder = tempfile::Builder::new();
        builder.prefix(".synod-").suffix(".partial");
        let Some(existing) = existing else {
            // The umask applies.
            let temporary = builder.permissions(Permissions::from_mode(0o666)).tempfile_in(directory)?;
            return Ok(Self { temporary, target, can_replace: true });
        };
        let Ok(temporary) = builder.tempfile_in(directory) else {
            return Ok(Self { temporary: builder.tempfile()?, target, can_replace: false });
        };
        let can_replace = existing.nlink() == 1
            && fchown(temporary.as_file(), Some(existing.uid()), Some(existing.gid())).is_ok()
            && temporary.as_file().set_permissions(Permissions::from_mode(existing.mode() & 0o777)).is_ok();
        Ok(Self { temporary, target, can_replace })
    }

    fn commit(self) -> io::Result<()> {
        let Self { mut temporary, target, can_replace } = self;
        if can_replace {
            temporary.as_file().sync_all()?;
            match temporary.persist(&target) {
                Ok(_) => return Ok(()),
                // The file is a mount point, as in a container.
                Err(failed) if failed.error.kind() == io::ErrorKind::ResourceBusy => temporary = failed.file,
                Err(failed) => return Err(failed.error),
            }
        }
        let mut file = OpenOptions::new().write(true).open(&target)?;
        // Concurrent downloads take turns.
        file.lock()?;
        file.set_len(0)?;
        temporary.rewind()?;
        io::copy(&mut temporary, &mut file)?;
        file.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn started(path: &Path, content: &str) -> Destination {
        let mut destination = Destination::create(Some(path)).unwrap();
        destination.write(content.as_bytes()).await.unwrap();
        destination
    }

    #[tokio::test]
    async fn file_keeps_its_mode_and_links() {
        let dir = tempfile::tempdir().unwrap();
        let [real, soft, hard, dangling] =
            ["real", "soft", "hard", "dangling"].map(|name| dir.path().join(name));
        fs::write(&real, "a longer old text").unwrap();
        fs::set_permissions(&real, Permissions::from_mode(0o640)).unwrap();
        std::os::unix::fs::symlink("real", &soft).unwrap();
        started(&soft, "through a link").await.finish().await.unwrap();
        assert_eq!(fs::read_to_string(&real).unwrap(), "through a link");
        fs::hard_link(&real, &hard).unwrap();
        started(&hard, "new").await.finish().await.unwrap();
        assert_eq!(fs::read_to_string(&real).unwrap(), "new");
        assert!(soft.is_symlink());
        assert_eq!(fs::metadata(&real).unwrap().mode() & 0o777, 0o640);
        std::os::unix::fs::symlink("missing", &dangling).unwrap();
        started(&dangling, "created").await.finish().await.unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("missing")).unwrap(), "created");
    }

    #[tokio::test]
    async fn interrupted_and_concurrent_writes_leave_a_whole_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let (first, second) = (started(&path, "the first").await, started(&path, "second").await);
        assert!(!path.exists());
        first.finish().await.unwrap();
        second.finish().await.unwrap();
        drop(started(&path, "interrupted").await);
        assert_eq!(fs::read_to_string(&path).unwrap(), "second");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn named_pipe_is_written_through() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        let pipe = path.clone();
        let reader = std::thread::spawn(move || fs::read_to_string(pipe).unwrap());
        started(&path, "content").await.finish().await.unwrap();
        assert_eq!(reader.join().unwrap(), "content");
        assert!(!path.is_file());
    }
}
