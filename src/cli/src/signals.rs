//! Signals of this process.

use std::future::pending;
use std::io;

use tokio::signal::unix::{self, SignalKind};

/// Receives a signal, unless the parent process has set it to be ignored. It then stays ignored, as in other programs:
/// `nohup` ignores SIGHUP, and scripts ignore SIGINT and SIGQUIT for commands in the background.
pub struct SignalReceiver(Option<unix::Signal>);

impl SignalReceiver {
    /// Starts to receive a signal.
    ///
    /// # Errors
    /// If the handler cannot be installed.
    pub fn new(kind: SignalKind) -> io::Result<Self> {
        // If the file cannot be read, no signal is treated as ignored.
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let is_ignored = is_ignored(&status, kind.as_raw_value());
        Ok(Self(if is_ignored { None } else { Some(unix::signal(kind)?) }))
    }

    /// Completes when the signal arrives. Cancel safe.
    pub async fn recv(&mut self) {
        match &mut self.0 {
            Some(signal) => drop(signal.recv().await),
            None => pending().await,
        }
    }
}

/// Whether a process ignores a signal, according to its status in `/proc`.
fn is_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    let bit = u32::try_from(signal).ok().and_then(|signal| signal.checked_sub(1));
    bit.and_then(|bit| mask.checked_shr(bit)).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_ignored_reads_the_mask_of_the_process() {
        let status = "SigBlk:\t0000000000000000\nSigIgn:\t0000000000001003\nSigCgt:\t00000001c00004ec\n";
        let ignored: Vec<_> = (-1..=65).filter(|signal| is_ignored(status, *signal)).collect();
        assert_eq!(ignored, [1, 2, 13], "SIGHUP, SIGINT and SIGPIPE");
        assert!(!is_ignored("", 1));
    }
}
