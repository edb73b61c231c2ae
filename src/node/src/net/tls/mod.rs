//! TLS between nodes and for clients, with certificates that are reloaded while the node runs.
//!
//! ```text
//!   directory (ca.crt, tls.crt, tls.key) ──polled──► Tls ──► each new connection, incoming and outgoing
//! ```
//!
//! Invariants:
//! - Files are loaded together or not at all: if one is invalid, the node logs an error and keeps the previous ones.
//! - New files apply only to new connections.
//! - On connections between nodes, both sides present certificates, which must have a partition in common.
//!   On the port for clients, the server must have one for the requested partition.
//! - Administrators present a certificate for a group or its administration. The second has no access to data.
//! - With certificates, only TLS 1.3 is accepted, even if the node's certificate has expired. A gateway with certificates
//!   of its own also accepts TLS 1.2, for the existing clients of another server.
//!
//! Certificates are not issued here.

mod common_name;
mod files;
mod handshake;
mod identity;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};

pub(crate) use files::Credentials;
pub use files::TlsError;
pub(crate) use handshake::{Port, ServerConnection, dial, serve};
pub(crate) use identity::{ETCD, Memberships, Peer, PeerIdentity};

/// Interval for checking the files. File system notifications are not reliable for mounted volumes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Minimum interval between log messages about failed handshakes, so that clients cannot fill the log.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Limits the rate of log messages about failed handshakes.
#[derive(Debug, Default)]
struct LogThrottle(Mutex<Option<Instant>>);

impl LogThrottle {
    fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= LOG_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// Checks the files for [`Node::add_tls_gateway`](crate::Node::add_tls_gateway).
///
/// # Errors
/// If a file is missing or invalid.
pub fn check_gateway_certificates(dir: &Path) -> Result<(), TlsError> {
    Tls::open_for_gateway(dir).map(drop)
}

/// The current certificates of a node.
#[derive(Debug)]
pub(crate) struct Tls {
    dir: PathBuf,
    current: RwLock<Arc<Credentials>>,
    throttle: LogThrottle,
}

impl Tls {
    /// Reads the certificate files.
    ///
    /// # Errors
    /// If a file is missing or invalid.
    pub(crate) fn open(dir: &Path) -> Result<Self, TlsError> {
        Self::read(dir, true)
    }

    /// As [`Tls::open`], for a certificate that only a gateway uses. It does not have to name a partition.
    pub(crate) fn open_for_gateway(dir: &Path) -> Result<Self, TlsError> {
        Self::read(dir, false)
    }

    fn read(dir: &Path, is_member: bool) -> Result<Self, TlsError> {
        let current = RwLock::new(Arc::new(Credentials::read(dir, is_member)?));
        Ok(Self { dir: dir.to_owned(), current, throttle: LogThrottle::default() })
    }

    /// The TLS configurations for the next connection.
    pub(crate) fn current(&self) -> Arc<Credentials> {
        self.current.read().clone()
    }

    /// Reads the files again. Returns whether they have changed.
    ///
    /// # Errors
    /// Like [`Tls::open`]. The previous certificates remain in use then.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let Some(reloaded) = self.current().reload(&self.dir)? else { return Ok(false) };
        *self.current.write() = Arc::new(reloaded);
        Ok(true)
    }

    /// Reloads the files whenever they change. Never returns.
    pub(crate) async fn watch_files(self: Arc<Self>) {
        let mut last_problem = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let problem = self.reload().map_err(|error| error.to_string());
            match &problem {
                Ok(false) => {}
                Ok(true) => tracing::info!(identity = %self.current().memberships(), "certificates reloaded"),
                Err(error) if problem.as_ref().err() == last_problem.as_ref() => {
                    tracing::debug!(error, "certificates are still invalid");
                }
                Err(error) => tracing::error!(error, "invalid certificates, keeping the previous ones"),
            }
            last_problem = problem.err();
        }
    }
}
