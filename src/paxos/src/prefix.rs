//! Several logs in one place.

use std::io;

use crate::{ConfigError, Log};

const PREFIX_BYTES_MAX: usize = 64;

/// A log that contains further logs, each under a prefix. So one directory serves an acceptor, an ID generator and the program.
///
/// ```
/// use synod_paxos::{Acceptor, IdGenerator, MemoryLog, PrefixedLog};
///
/// let log = MemoryLog::default();
/// let acceptor = Acceptor::open(log.with_prefix("acceptor")?)?;
/// let ids = IdGenerator::open(1, log.with_prefix("ids")?)?;
/// # Ok::<(), std::io::Error>(())
/// ```
pub trait PrefixedLog: Log + Sized {
    /// Opens or creates the log with a prefix. It shares no records with this log, or with those of other prefixes.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] unless the prefix has 1 to 64 lowercase letters, digits, dashes and underscores.
    /// Otherwise, if the log cannot be opened.
    fn with_prefix(&self, prefix: &str) -> io::Result<Self>;
}

/// Accepts only prefixes that are distinct file names on every file system.
pub(crate) fn check_prefix(prefix: &str) -> Result<(), ConfigError> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    if (1..=PREFIX_BYTES_MAX).contains(&prefix.len()) && prefix.bytes().all(is_allowed) {
        return Ok(());
    }
    let rule = format!("use 1 to {PREFIX_BYTES_MAX} lowercase letters, digits, dashes and underscores");
    Err(ConfigError::new("prefix", rule))
}
